//! Driver: computes the hedge delay, which is how long to wait for one etcd member before also
//! sending a request to the next.
//!
//! A member that has died with the leader's host must not delay the takeover. But a member that
//! still responds is only busy or slow, and hedging would add load at the worst time: each member
//! that gets a lock confirmation writes it to the raft log on every disk.

use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};
use vip_base::lock::lock;

use super::member::Member;

/// The minimum hedge delay: how long to wait for a fast etcd member before also trying the next.
pub(super) const MIN_HEDGE_DELAY: Duration = Duration::from_millis(50);

/// How long a member's measured latency stays valid. After that, one call uses the minimum hedge
/// delay, to find out whether another member is faster.
const RECENT: Duration = Duration::from_secs(5);

/// Records the latency of a call to a member. The maximum is kept, because only some calls wait for
/// a disk.
pub(super) fn record_answer(member: &Member, took: Duration) {
    let mut slowest = lock(&member.slowest);
    slowest.took = slowest.since.map_or(took, |_| took.max(slowest.took));
    slowest.since.get_or_insert_with(Instant::now);
}

/// Returns how long the next call waits for this member before also trying another: twice its
/// highest recent latency, to allow for a further slowdown, and at least `MIN_HEDGE_DELAY`.
pub(super) fn of(member: &Member) -> Duration {
    let mut slowest = lock(&member.slowest);
    match slowest.since.take_if(|since| since.elapsed() >= RECENT) {
        Some(_) => MIN_HEDGE_DELAY,
        None => MIN_HEDGE_DELAY.max(slowest.took * 2),
    }
}

/// Returns whether the member has answered a transaction within the last [`MIN_HEDGE_DELAY`], and so is
/// evidently alive.
pub(super) fn is_busy(member: &Member) -> bool {
    lock(&member.answered_at).is_some_and(|at| at.elapsed() < MIN_HEDGE_DELAY)
}

/// Sleeps for the hedge delay `hedge_delay`, and then for as long as the member keeps answering
/// other transactions.
pub(super) async fn silence_of(member: Option<&Member>, hedge_delay: Duration) {
    sleep(hedge_delay).await;
    let silent_at = || Some((*lock(&member?.answered_at))? + MIN_HEDGE_DELAY);
    while let Some(at) = silent_at().filter(|at| *at > Instant::now()) {
        sleep_until(at).await;
    }
}
