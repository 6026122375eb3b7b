//! Driver: decides whether to use the Consul token found in vip-manager's config file, or to send
//! no token.
//!
//! vip-manager only reads the trigger key, so its `consul-token` is often too weak for an election.
//! Without a token, the agent's default token applies, which is what the Go implementation of
//! vip-elector relies on.
//!
//! The choice is made before the first request, because Consul silently hides sessions, checks and
//! entries from a token that lacks permissions. The choice is made again after a denied request.
//!
//! Testing the tokens leaves a harmless `Invalid Session TTL` or `Permission denied` in the agent's
//! log.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, timeout};
use tracing::warn;
use vip_core::sharing::OPERATIONS;

use super::Client;
use crate::consul::transport::Transport;

/// A function that tests whether a transport's ACL token may create a session and write the given
/// keys. It returns `None` if Consul does not respond.
///
/// The test is implemented on top of `Client`. Passing it in as a function pointer keeps the client
/// from depending on that higher layer.
pub(in crate::consul) type MayElect =
    for<'a> fn(Transport, &'a [String]) -> BoxFuture<'a, Option<bool>>;

/// The maximum number of keys whose write permission can be tested in one Consul transaction.
///
/// The test must change nothing, so it forces a rollback with two contradictory conditions: that a
/// key exists, and that it does not. Those take up two of the operations that Consul allows per
/// transaction.
pub(in crate::consul) const KEYS: usize = OPERATIONS - 2;

/// The warning and the advice that the log and `doctor` print when vip-manager's token is not used.
pub const GOES_WITHOUT_TOKEN: (&str, &str) = (
    "vip-manager's consul-token may not create a session or use the trigger key, so vip-elector \
     continues without a token",
    "to give vip-elector its own token, use --token-file",
);

/// The state of the permission tests that choose between vip-manager's token and no token.
#[derive(Default)]
pub(super) struct Trials {
    last_ended: Option<Instant>,
    has_warned: bool,
}

impl Client {
    /// Returns whether requests are sent without the token from vip-manager's config file. That is
    /// the case if the token lacks the election's permissions, while the agent's default token has
    /// them.
    pub fn goes_without_token(&self) -> bool {
        let transport = self.transport();
        transport.borrowed().is_some() && transport.token().is_none()
    }

    /// Decides whether requests should carry the Consul token from vip-manager's config file, or no
    /// token. vip-manager's token may lack permissions that the agent's default token has. Waits at
    /// most `max_wait` for the decision.
    ///
    /// If Consul has just denied a request, `refused` is the name of the key or node that the
    /// request tried to access.
    pub(super) fn choose_token(
        &self,
        refused: Option<&str>,
        max_wait: Duration,
    ) -> BoxFuture<'static, ()> {
        let (client, refused, requested_at) =
            (self.clone(), refused.map(str::to_owned), Instant::now());
        // Test the token's permissions in a separate task. The test then finishes even if Consul is
        // so slow that the calling request times out.
        let choice = self.spawn(async move {
            let mut trials = client.shared.token_trials.lock().await;
            if trials.last_ended > Some(requested_at) {
                return;
            }
            client.try_both(refused).await;
            trials.last_ended = Some(Instant::now());
            if client.goes_without_token() && !std::mem::replace(&mut trials.has_warned, true) {
                let (what, remedy) = GOES_WITHOUT_TOKEN;
                warn!("{what}; {remedy}");
            }
        });
        timeout(max_wait, choice).map(drop).boxed()
    }

    /// Chooses between sending the token from vip-manager's config file and sending no token.
    ///
    /// The option in use is tested first: may it create a session and write the groups' keys? If
    /// not, the other option is tested, and is used from then on if it passes.
    async fn try_both(&self, refused: Option<String>) {
        let transport = self.transport();
        let (Some(borrowed), Some(may_elect)) = (transport.borrowed(), self.shared.may_elect)
        else {
            return;
        };
        // Test write permission for only as many keys as fit in one transaction, so that thousands
        // of groups do not delay startup. If Consul later denies access to another key, this
        // function runs again with that key in `refused`.
        let refused = refused.filter(|key| borrowed.keys.contains(key));
        let some = refused.into_iter().chain(borrowed.keys.iter().cloned());
        let some: Vec<String> = some.take(KEYS).collect();
        let present = transport.token().cloned();
        let other = present.is_none().then(|| borrowed.token.clone());
        let chosen = match may_elect(transport.only_with(present.clone()), &some).await {
            Some(true) => present,
            Some(false) => {
                match may_elect(transport.only_with(other.clone()), &borrowed.keys).await {
                    Some(true) => other,
                    Some(false) => present,
                    None => return,
                }
            }
            None => return,
        };
        let mut now = self.writing();
        // A reload may have brought another token meanwhile.
        if Arc::ptr_eq(&now, &transport) {
            *now = Arc::new(transport.with_choice(chosen));
        }
    }
}
