//! Driver: how long a member may be silent before the next one is asked, too.
//!
//! The member of a dead leader's host must not hold up the takeover. But one that answers is only busy or slow, and asking all
//! members would add to their load just then: each of them writes a proof to every disk.

use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};
use vip_base::lock::lock;

use super::member::Member;

/// The head start of a member that answers quickly.
pub(super) const HEAD_START: Duration = Duration::from_millis(50);

/// For how long answers show how slow a member is. Then one call tries whether another member is quicker.
const RECENT: Duration = Duration::from_secs(5);

/// Records how long a member has taken for a call. The slowest counts, because only some calls wait for a disk.
pub(super) fn record_answer(member: &Member, took: Duration) {
    let mut slowest = lock(&member.slowest);
    slowest.took = slowest.since.map_or(took, |_| took.max(slowest.took));
    slowest.since.get_or_insert_with(Instant::now);
}

/// Returns a member's head start for one call, with room for a store that is getting slower.
pub(super) fn of(member: &Member) -> Duration {
    let mut slowest = lock(&member.slowest);
    match slowest.since.take_if(|since| since.elapsed() >= RECENT) {
        Some(_) => HEAD_START,
        None => HEAD_START.max(slowest.took * 2),
    }
}

/// Returns whether a member has answered a transaction within [`HEAD_START`].
pub(super) fn is_busy(member: &Member) -> bool {
    lock(&member.answered_at).is_some_and(|at| at.elapsed() < HEAD_START)
}

/// Waits until a member that was just asked has had its head start, and is not busy.
pub(super) async fn silence_of(member: Option<&Member>, head_start: Duration) {
    sleep(head_start).await;
    let silent_at = || Some((*lock(&member?.answered_at))? + HEAD_START);
    while let Some(at) = silent_at().filter(|at| *at > Instant::now()) {
        sleep_until(at).await;
    }
}
