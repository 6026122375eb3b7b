//! Driver: computes the hedge delay, which is how long to wait for one etcd member before also
//! sending a request to the next.
//!
//! The delay must be short for a dead member, because a member that died together with the leader's
//! host must not delay the takeover. It must be longer for a member that is only busy or slow,
//! because hedging would add load at the worst time. The read that confirms a lock goes through the
//! raft log, so each copy of it causes a disk write on every member.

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

/// Waits until it is time to also send a request to the next etcd member. That is after
/// `hedge_delay`, or later if `member` keeps answering other transactions and so is evidently
/// alive.
pub(super) async fn silence_of(member: Option<&Member>, hedge_delay: Duration) {
    sleep(hedge_delay).await;
    let silent_at = || Some((*lock(&member?.answered_at))? + MIN_HEDGE_DELAY);
    while let Some(at) = silent_at().filter(|at| *at > Instant::now()) {
        sleep_until(at).await;
    }
}
