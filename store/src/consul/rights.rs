//! Driver: creates a client that tests whether its token has the permissions for an election.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join;
use vip_base::runtime_thread::RuntimeThread;

use crate::consul::client::Client;
use crate::consul::client::borrowed_token::KEYS;
use crate::consul::probe::Verdict;
use crate::consul::transport::Transport;
use crate::consul::txn::split::{is_refusal, splitting_if_refused};

/// The timeout of one permission test.
const TIMEOUT: Duration = Duration::from_secs(3);

impl Client {
    /// Creates a Consul client that sends its requests over `transport`.
    ///
    /// A token taken from vip-manager's config file is often read-only, so the client tests it
    /// first. If it may not create a session or write the lock, the client tries requests without a
    /// token, to which Consul applies the agent's default token. If that one has the permissions,
    /// the client continues without a token.
    pub fn of(transport: Transport, thread: Option<RuntimeThread>) -> Self {
        Self::over(
            transport,
            thread,
            Some(|transport, keys| may_elect(transport, keys).boxed()),
        )
    }
}

/// Tests whether the transport's token may create a session and write `keys`; `None` if Consul does
/// not respond. Changes nothing in Consul.
async fn may_elect(transport: Transport, keys: &[String]) -> Option<bool> {
    let client = Client::over(transport, None, None);
    let keys = may_write_valid_keys(&client, keys);
    let (keys, (session, _)) = join(keys, client.try_session(None, TIMEOUT)).await;
    match (keys, session) {
        (Verdict::Denied(_), _) | (_, Verdict::Denied(_)) => Some(false),
        (Verdict::Unknown(_), _) => None,
        // The permission to create sessions is tested by requesting an invalid session, and seeing
        // which error Consul returns. Another Consul version may word that error in a way that we
        // do not recognise (`Unknown`). It is not a denial, so count it as allowed.
        (Verdict::Allowed, Verdict::Allowed | Verdict::Unknown(_)) => Some(true),
    }
}

/// Tests the permission to write `keys`, except those that Consul refuses with any token. The
/// result is `Unknown` if Consul refuses all of them.
async fn may_write_valid_keys(client: &Client, keys: &[String]) -> Verdict {
    let (mut refusal, mut is_tested) = (None, false);
    for some in keys.chunks(KEYS) {
        let tested = splitting_if_refused(some, |some| async move {
            client.try_writing(some, TIMEOUT).await?;
            Ok(vec![(); some.len()])
        });
        for result in tested.await {
            match result {
                Ok(()) => is_tested = true,
                Err(failure) if is_refusal(&failure) => refusal = Some(failure),
                Err(failure) => return Verdict::of(failure),
            }
        }
    }
    refusal
        .filter(|_| !is_tested)
        .map_or(Verdict::Allowed, Verdict::of)
}
