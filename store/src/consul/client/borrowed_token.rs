//! Driver: chooses between vip-manager's token and none.
//!
//! `consul-token` in the shared file often may only read the trigger key. The Go tool ignores it, and so acts
//! with the agent's default token. The choice is made before the first request, because Consul hides sessions,
//! checks and entries from a weak token without refusing anything. It is made again after a refusal.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, timeout};
use tracing::warn;
use vip_core::sharing::OPERATIONS;

use super::Client;
use crate::consul::transport::Transport;

/// Returns whether Consul allows a session and these keys; `None` if it does not answer. It is passed to the client,
/// because it is built on the client's own calls.
pub(in crate::consul) type MayElect =
    for<'a> fn(Transport, &'a [String]) -> BoxFuture<'a, Option<bool>>;

/// How many keys are tried in one transaction. Two more operations make sure that it fails.
pub(in crate::consul) const KEYS: usize = OPERATIONS - 2;

/// What the log and the doctor say, and what to do about it.
pub const GOES_WITHOUT_TOKEN: (&str, &str) = (
    "consul refuses vip-manager's consul-token a session or the trigger key, so vip-elector goes on without a token",
    "to give it one of its own, use --token-file",
);

/// What has been tried so far.
#[derive(Default)]
pub(super) struct Trials {
    last_ended: Option<Instant>,
    has_warned: bool,
}

impl Client {
    /// Returns whether vip-manager's token is left out, because only requests without it work.
    pub fn goes_without_token(&self) -> bool {
        let way = self.transport();
        way.borrowed().is_some() && way.token().is_none()
    }

    /// Makes the choice, and waits for it no longer than `patience`. `refused` may be a trigger key that Consul
    /// has just refused.
    pub(super) fn choose_token(
        &self,
        refused: Option<&str>,
        patience: Duration,
    ) -> BoxFuture<'static, ()> {
        let (client, refused, asked_at) =
            (self.clone(), refused.map(str::to_owned), Instant::now());
        // A task of its own comes to an end even if Consul is slower than any request can wait.
        let choice = self.spawn(async move {
            let mut trials = client.shared.token_trials.lock().await;
            if trials.last_ended > Some(asked_at) {
                return;
            }
            client.try_both(refused).await;
            trials.last_ended = Some(Instant::now());
            if client.goes_without_token() && !std::mem::replace(&mut trials.has_warned, true) {
                let (what, remedy) = GOES_WITHOUT_TOKEN;
                warn!("{what}; {remedy}");
            }
        });
        timeout(patience, choice).map(drop).boxed()
    }

    /// Changes to the other choice if Consul refuses the present one, and allows the other one everything.
    async fn try_both(&self, refused: Option<String>) {
        let way = self.transport();
        let (Some(borrowed), Some(may_elect)) = (way.borrowed(), self.shared.may_elect) else {
            return;
        };
        // Further keys are tried when they are refused, so that thousands of groups start no later.
        let refused = refused.filter(|key| borrowed.keys.contains(key));
        let some = refused.into_iter().chain(borrowed.keys.iter().cloned());
        let some: Vec<String> = some.take(KEYS).collect();
        let present = way.token().cloned();
        let other = present.is_none().then(|| borrowed.token.clone());
        let chosen = match may_elect(way.only_with(present.clone()), &some).await {
            Some(true) => present,
            Some(false) => match may_elect(way.only_with(other.clone()), &borrowed.keys).await {
                Some(true) => other,
                Some(false) => present,
                None => return,
            },
            None => return,
        };
        let mut now = self.writing();
        // A reload may have brought another token meanwhile.
        if Arc::ptr_eq(&now, &way) {
            *now = Arc::new(way.with_choice(chosen));
        }
    }
}
