//! Driver: decides whether to use the Consul token found in vip-manager's config file, or to send
//! no token.
//!
//! vip-manager only reads the trigger key, so its `consul-token` is often too weak for an election.
//! Without a token, the agent's default token applies, which is what the Go implementation of
//! vip-elector relies on.
//!
//! The choice is made before the first request, because Consul silently hides sessions, checks and
//! entries from a token that lacks permissions. The choice is made again after a denied request.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, timeout};
use tracing::warn;
use vip_core::sharing::OPERATIONS;

use super::Client;
use crate::consul::transport::Transport;

/// A callback that tests whether a transport's token may create a session and write the given keys;
/// `None` if Consul does not respond. It is injected into the client, because it is built on the
/// client's own calls.
pub(in crate::consul) type MayElect =
    for<'a> fn(Transport, &'a [String]) -> BoxFuture<'a, Option<bool>>;

/// How many keys one transaction can test for write permission. Two of Consul's permitted
/// operations per transaction are reserved for contradictory checks, which guarantee that the test
/// rolls back and changes nothing.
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

    /// Chooses between vip-manager's token and no token, waiting at most `max_wait` for the result.
    /// `refused` is the key or node of a request that Consul has just denied, if any.
    pub(super) fn choose_token(
        &self,
        refused: Option<&str>,
        max_wait: Duration,
    ) -> BoxFuture<'static, ()> {
        let (client, refused, requested_at) =
            (self.clone(), refused.map(str::to_owned), Instant::now());
        // Use a separate task, so that the choice completes even if Consul is slower than any
        // request's timeout.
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

    /// Tests whether Consul grants the election's permissions with the current choice, which is
    /// either vip-manager's token or no token. If it does not, tests the other choice, and switches
    /// to it if that one has all the permissions.
    async fn try_both(&self, refused: Option<String>) {
        let transport = self.transport();
        let (Some(borrowed), Some(may_elect)) = (transport.borrowed(), self.shared.may_elect)
        else {
            return;
        };
        // Test only one batch of keys, so that thousands of groups do not delay startup. Other keys
        // are tested when Consul denies them.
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
