//! Driver: waits until keys have changed.
//!
//! etcd's events are only a reason to read. The watch begins before the first read, so no change is missed, and no old
//! revision is asked for, which etcd may have dropped, and delivers up to a tenth of a second late.

use std::time::Duration;

use tokio::time::{sleep_until, timeout_at};
use vip_core::election::call::Failure;

use super::client::Client;
use super::keys::Found;
use super::member::decode;
use super::seen::Keys;
use super::transport::Route;
use super::wire;
use crate::deadline::Deadline;

/// How long the watch of an election waits at most.
pub(super) const WATCH_WAIT: Duration = Duration::from_secs(10);

/// How much of its timeout a watch leaves for the read after its last event.
const SLACK: Duration = Duration::from_secs(1);

impl Client {
    /// Returns the keys when their index is another one, or after `wait`; at once if `index` is 0. The watch is on the member
    /// that is `skipped` places behind the preferred one.
    pub(super) async fn watch(
        &self,
        keys: &Keys,
        index: u64,
        skipped: usize,
        wait: Duration,
        timeout: Duration,
    ) -> Result<Found, Failure> {
        if index == 0 {
            return self.read(keys, timeout).await;
        }
        let deadline = Deadline::within(timeout);
        let waits = Deadline::within(wait.min(timeout.saturating_sub(SLACK)));
        let watches = keys
            .ranges()
            .into_iter()
            .map(|it| wire::Watch { create: Some(it) });
        let watches = Vec::from_iter(watches);
        let (doing, route) = (format!("watch {}", keys.name()), Route::Any { skipped });
        let mut events = self
            .call(&doing, route, wire::WATCH, wire::frames(&watches), timeout)
            .await?;
        let mut preferred = self.transport().preferred();
        // If etcd refuses the watch, the read says why.
        let mut goes_on = is_open(&events.first);
        for _ in 1..watches.len() {
            let created = timeout_at(waits.at, events.next());
            goes_on = goes_on && matches!(created.await, Ok(Ok(message)) if is_open(&message));
        }
        loop {
            let found = self.read(keys, deadline.left()).await?;
            if !goes_on || found.index != index {
                return Ok(found);
            }
            goes_on = tokio::select! {
                event = events.next() => event.is_ok_and(|event| is_open(&event)),
                // The member of this watch may be the one that has failed.
                _ = preferred.changed() => false,
                () = sleep_until(waits.at) => return Ok(found),
            };
        }
    }
}

fn is_open(message: &[u8]) -> bool {
    decode::<wire::WatchAnswer>(message).is_ok_and(|answer| !answer.canceled)
}
