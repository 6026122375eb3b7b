//! Pure: the watches (blocking reads) that notice changes of the trigger key.
//!
//! There are two watches, one through any server and one through the raft leader, because each has
//! a weakness. A raft follower learns of an isolated commit only with the raft leader's next
//! message, up to 100 ms later. A read through a raft leader that has vanished hangs until its
//! timeout.
//!
//! A process with many groups runs both watches once for all groups, so each group needs only one
//! watch on their results.

use alloc::vec;
use alloc::vec::Vec;

use crate::election::backoff::Backoff;
use crate::election::call::{Answer, Call, Failure, OpId};
use crate::election::lock::{LockRead, LockState};
use crate::election::machine::attempt::Attempt;
use crate::election::machine::times::{WATCH_DELAY_AFTER_CHANGE, WATCH_INTERVAL};
use crate::election::machine::{DeadlineReason, MachineContext};
use crate::election::time::Timestamp;

#[derive(Debug)]
pub(crate) struct Watches {
    all: Vec<Watch>,
    /// The store index of the newest read of the lock. It can fall, for example when the store is
    /// restored from a snapshot. It is 0 until the first consistent read has completed, and
    /// watching starts only after that.
    seen: u64,
}

/// One blocking read, which is repeated.
#[derive(Debug)]
struct Watch {
    call: fn(u64) -> Call,
    attempt: Attempt,
    backoff: Backoff,
    /// The index after which this watch waits for a change.
    index: u64,
}

/// The result of a watch. It is only a hint, because it may be out of date.
pub(crate) enum Hint {
    /// The index has risen, so the key may have changed.
    MayHaveChanged(LockRead),
    /// The index has fallen. A snapshot was restored, or a lagging server has answered.
    Restored(LockRead),
    /// The watch returned no new index, but the key's content may still have changed. For example,
    /// the store may have been restored twice, and the second snapshot may happen to have the index
    /// that this host last saw.
    Same(LockRead),
}

impl Watches {
    pub(crate) fn new(core: &MachineContext, now: Timestamp) -> Self {
        let watch = |call: fn(u64) -> Call| Watch {
            call,
            attempt: Attempt::Due(now),
            backoff: Backoff::default(),
            index: 0,
        };
        let mut all = vec![watch(|index| Call::Watch { index })];
        if core.params.pacing.watches_through_leader {
            all.push(watch(|index| Call::WatchThroughLeader { index }));
        }
        Self { all, seen: 0 }
    }

    /// Makes the watches continue from the index that a consistent read has returned.
    pub(crate) fn confirmed(&mut self, index: u64) {
        self.seen = self.seen.max(index);
        for watch in &mut self.all {
            watch.index = watch.index.max(index);
        }
    }

    pub(crate) fn deadlines(&self, into: &mut Vec<(Timestamp, DeadlineReason)>) {
        if self.seen > 0 {
            let deadline = |watch: &Watch| watch.attempt.deadline(DeadlineReason::Retry);
            into.extend(self.all.iter().filter_map(deadline));
        }
    }

    pub(crate) fn send(&mut self, core: &mut MachineContext, now: Timestamp) {
        if self.seen == 0 {
            return;
        }
        let timeout = core.watch_timeout();
        for watch in &mut self.all {
            let (call, index) = (watch.call, watch.index);
            watch
                .attempt
                .send_if_due(&mut core.outbox, now, timeout, || call(index));
        }
    }

    /// Handles a response from the store. Returns `None` if `op` is not a watch, and `Some(None)`
    /// if the watch has failed.
    pub(crate) fn completed(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        op: OpId,
        result: &Result<Answer, Failure>,
    ) -> Option<Option<Hint>> {
        let (watch, sent) = self.all.iter_mut().find_map(|watch| {
            let sent = watch.attempt.answered_by(op)?;
            Some((watch, sent))
        })?;
        let Ok(Answer::Lock(read)) = result else {
            watch.attempt = Attempt::Due(now + watch.backoff.next(&mut core.rng));
            return Some(None);
        };
        watch.backoff.reset();
        // A response does not imply a higher index. The blocking read may just have timed out. Or
        // the change may already be known, because two watches run in parallel and the other one
        // reported it first.
        let risen = read.index > watch.index;
        let fallen = read.index < watch.index;
        watch.index = read.index.max(1);
        // Rate-limit the watch while the key is missing, because every write to any other key then
        // ends it.
        let at_once = risen && read.state != LockState::Missing;
        watch.attempt = Attempt::Due(if at_once {
            now + WATCH_DELAY_AFTER_CHANGE
        } else {
            sent.issued_at + WATCH_INTERVAL
        });
        let has_risen = read.index > self.seen;
        if has_risen || fallen {
            self.seen = watch.index;
        }
        Some(match (has_risen, fallen) {
            (true, _) => Some(Hint::MayHaveChanged(read.clone())),
            (false, true) => Some(Hint::Restored(read.clone())),
            (false, false) => Some(Hint::Same(read.clone())),
        })
    }
}
