//! Driver: applies a per-request connect timeout, which is a share of the call's total timeout.
//!
//! Only this layer can distinguish a failure to connect from a missing response. After a failure to
//! connect, nothing has reached a server, so the call may safely be retried at the next endpoint.
//! After a missing response, it may not.

use std::error::Error;
use std::future::{Future, pending};
use std::iter::successors;
use std::time::Duration;

use tower::BoxError;

use crate::names::NamedHost;

tokio::task_local! {
    static SHARE: Duration;
}

/// Runs `request`, with `share` as the connect timeout for any connection that it has to open.
pub(super) async fn with_share<F: Future>(share: Duration, request: F) -> F::Output {
    SHARE.scope(share, request).await
}

/// Applies the current request's connect timeout to one connection attempt (TCP and TLS). Also
/// aborts the attempt if the host name resolves to different addresses meanwhile.
pub(super) fn bounded<F, C>(
    connecting: F,
    host: Option<NamedHost>,
) -> impl Future<Output = Result<C, BoxError>> + Send
where
    F: Future<Output = Result<C, BoxError>> + Send,
{
    // Read the task-local timeout here rather than in the future below, because the pool may finish
    // connecting in its own task, where the value is not set.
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
    /// The connect timeout has elapsed.
    #[error("no connection within {} ms", .0.as_millis())]
    TooSlow(Duration),
    /// The host's name has another address now.
    #[error("the host's DNS address changed while connecting")]
    Moved,
}

/// Returns why the connection attempt was aborted, if `error` was caused by `bounded`.
pub(super) fn abort_reason(error: &reqwest::Error) -> Option<&NotOpened> {
    let mut causes = successors(error.source(), |&cause| cause.source());
    causes.find_map(|cause| cause.downcast_ref())
}
