//! Pure: the blocking reads that tell us to look at the trigger key.
//!
//! There are two, because each is strong where the other is weak. A server that follows the raft
//! leader learns of a lone commit only with the leader's next message, up to a tenth of a second
//! later. A read through a raft leader that has vanished hangs until its timeout.
//!
//! The groups of a large process share both, so each group needs only one watch of what they have shown.

use alloc::vec;
use alloc::vec::Vec;

use crate::election::backoff::Backoff;
use crate::election::call::{Answer, Call, Failure, OpId};
use crate::election::lock::{LockRead, LockState};
use crate::election::machine::attempt::Attempt;
use crate::election::machine::times::{WATCH_DELAY_AFTER_NEWS, WATCH_PACE};
use crate::election::machine::{DeadlineReason, MachineContext};
use crate::election::time::Timestamp;

#[derive(Debug)]
pub(crate) struct Watches {
    all: Vec<Watch>,
    /// The newest index that was seen. 0 until a proof has been read.
    seen: u64,
}

/// One blocking read, which is repeated.
#[derive(Debug)]
struct Watch {
    call: fn(u64) -> Call,
    attempt: Attempt,
    backoff: Backoff,
    /// The index that it continues from.
    index: u64,
}

/// What the answer to a watch shows.
pub(crate) enum Hint {
    /// Something has happened to the key.
    News(LockRead),
    /// The index has fallen. A snapshot was restored, or a lagging server has answered.
    Restored(LockRead),
    /// The index is the same, but the key may still be different. If two snapshots are restored one
    /// after the other, the newer one may bring the index back.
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

    /// Continues from the index that a proof has shown.
    pub(crate) fn proven(&mut self, index: u64) {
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

    /// Handles an answer. Returns `None` if `op` is not the id of a watch, and `Some(None)` if the
    /// watch failed.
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
        // An index that has not risen is no news: the watch's time was over, or the other watch was
        // first.
        let risen = read.index > watch.index;
        let fallen = read.index < watch.index;
        watch.index = read.index.max(1);
        // While there is no key, every write to any other key ends the watch.
        let at_once = risen && read.state != LockState::Missing;
        watch.attempt = Attempt::Due(if at_once {
            now + WATCH_DELAY_AFTER_NEWS
        } else {
            sent.issued_at + WATCH_PACE
        });
        let news = read.index > self.seen;
        if news || fallen {
            self.seen = watch.index;
        }
        Some(match (news, fallen) {
            (true, _) => Some(Hint::News(read.clone())),
            (false, true) => Some(Hint::Restored(read.clone())),
            (false, false) => Some(Hint::Same(read.clone())),
        })
    }
}
