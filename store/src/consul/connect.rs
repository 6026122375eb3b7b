//! Driver: limits the opening of each connection to its share of the call's time.
//!
//! Only here can "could not connect" be distinguished from "no answer". In the first case nothing
//! has reached a server, so any call may go to the next endpoint. In the second case it may not.

use std::error::Error;
use std::future::{Future, pending};
use std::iter::successors;
use std::time::Duration;

use tower::BoxError;

use crate::names::NamedHost;

tokio::task_local! {
    static SHARE: Duration;
}

/// Runs a request. If it has to open a connection, this may take no longer than `share`.
pub(super) async fn with_share<F: Future>(share: Duration, request: F) -> F::Output {
    SHARE.scope(share, request).await
}

/// Limits the opening of one connection (TCP and TLS) to the share of the request that needs it.
/// The attempt also ends when the host's name gets another address meanwhile.
pub(super) fn bounded<F, C>(
    connecting: F,
    host: Option<NamedHost>,
) -> impl Future<Output = Result<C, BoxError>> + Send
where
    F: Future<Output = Result<C, BoxError>> + Send,
{
    // The share is read here and not in the future below, because the pool may finish a connection
    // in its own task, outside the scope.
    let share = SHARE.try_with(Duration::clone).unwrap_or(Duration::MAX);
    let moves = async move {
        match host {
            Some(host) => host.wait_until_moved().await,
            None => pending().await,
        }
    };
    async move {
        tokio::select! {
            biased;
            result = connecting => result,
            () = moves => Err(NotOpened::Moved.into()),
            () = tokio::time::sleep(share) => Err(NotOpened::TooSlow(share).into()),
        }
    }
}

/// Why an attempt to open a connection was given up.
#[derive(Debug, thiserror::Error)]
pub(super) enum NotOpened {
    /// Its share of the time was over.
    #[error("no connection within {} ms", .0.as_millis())]
    TooSlow(Duration),
    /// The host's name has another address now.
    #[error("no connection before DNS named another address")]
    Moved,
}

/// Returns why a connection was given up, if the error says so.
pub(super) fn given_up(error: &reqwest::Error) -> Option<&NotOpened> {
    let mut causes = successors(error.source(), |&cause| cause.source());
    causes.find_map(|cause| cause.downcast_ref())
}
