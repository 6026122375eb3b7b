//! Pure: the blocking `?stale` read of the keys below the trigger key.

use crate::election::backoff::Backoff;
use crate::election::call::{Answer, Call, Failure, OpId};
use crate::election::lock::LockState;
use crate::election::machine::attempt::Attempt;
use crate::election::machine::times::{WATCH_DELAY_AFTER_CHANGE, WATCH_INTERVAL};
use crate::election::machine::{CALL_TIMEOUT, DeadlineReason, MachineContext};
use crate::election::status::Feature;
use crate::election::time::Timestamp;

/// After this many failed reads of the group's keys, a host assumes that it is not drained. It
/// cannot lead while it does not know, and a group without a leader is worse than a drained leader.
///
/// The limit does not apply until the process has read which VIPs were removed from the group.
/// Without that list, it might add an address that now belongs to another server.
const FIRST_READ_ATTEMPTS: u32 = 3;

#[derive(Debug, Default)]
pub(crate) struct GroupWatch {
    watch: Attempt,
    backoff: Backoff,
    index: u64,
    /// How many reads have failed since the watch was created.
    unseen: u32,
    /// Whether the last read of the trigger key has shown that the key is missing.
    is_key_missing: bool,
    /// Whether the last read of the trigger key has shown an abandoned lock.
    is_abandoned: bool,
}

impl GroupWatch {
    pub(crate) fn new(now: Timestamp) -> Self {
        Self {
            watch: Attempt::Due(now),
            ..Self::default()
        }
    }

    pub(crate) fn deadline(&self, core: &MachineContext) -> Option<(Timestamp, DeadlineReason)> {
        let due = self.watch.deadline(DeadlineReason::Retry);
        due.filter(|_| core.watches_group())
    }

    pub(crate) fn send(&mut self, core: &mut MachineContext, now: Timestamp) {
        if !core.watches_group() {
            return;
        }
        if core.pause.take_read() {
            (self.watch, self.index) = (Attempt::Due(now), 0);
        }
        let index = self.index;
        // The first read does not wait for a change.
        let timeout = if index == 0 {
            core.queued_timeout(CALL_TIMEOUT)
        } else {
            core.watch_timeout()
        };
        self.watch
            .send_if_due(&mut core.outbox, now, timeout, || Call::WatchGroup {
                index,
            });
    }

    /// Handles a response from the store. Returns whether the group was read successfully, or
    /// `None` if `op` is another request.
    pub(crate) fn completed(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        op: OpId,
        result: &Result<Answer, Failure>,
    ) -> Option<bool> {
        if let Ok(Answer::Lock(read)) = result {
            self.restart_if_deleted(core, now, &read.state);
            self.restart_if_abandoned(core, now, &read.state);
        }
        let sent_at = self.watch.answered_by(op)?.issued_at;
        let read = match result {
            Ok(Answer::Group(read)) => read.clone(),
            // The store has refused the read, so stop reading the other hosts' entries. The next
            // session enables that again. A host without a session keeps retrying instead: if it is
            // unhealthy, it may never get a next session. So does a host that knows of a pause.
            Err(failure)
                if failure.is_final()
                    && !core.sessions.is_lacking()
                    && core.current_pause().is_none() =>
            {
                core.problems.disable(Feature::Candidates, failure);
                // The watch starts over if the feature is enabled again.
                (self.watch, self.index) = (Attempt::Due(now), 0);
                return Some(false);
            }
            Ok(_) | Err(_) => {
                self.watch = Attempt::Due(now + self.backoff.next(&mut core.rng));
                self.unseen = self.unseen.saturating_add(1);
                core.pause.record_failed_read();
                if self.unseen >= FIRST_READ_ATTEMPTS && !core.lacks_tombstones() {
                    core.health.assume_not_drained();
                }
                return Some(false);
            }
        };
        self.backoff.reset();
        if read.index < self.index {
            // The index has gone down, so the responding server is lagging or was restored from a
            // snapshot. Its response may lack keys that really exist. Discard it, and read again
            // through the store's Raft leader.
            self.index = 0;
            self.watch = Attempt::Due(sent_at + WATCH_INTERVAL);
            return Some(false);
        }
        // While no candidate is registered, the watched keys may not exist at all. A blocking read
        // of missing keys returns after every write anywhere in the store, so rate-limit the watch
        // in that case.
        let at_once = read.index > self.index && !read.candidates.is_empty();
        self.index = read.index.max(1);
        self.watch = Attempt::Due(if at_once {
            now + WATCH_DELAY_AFTER_CHANGE
        } else {
            sent_at + WATCH_INTERVAL
        });
        core.record_group_read(now, read);
        Some(true)
    }

    /// Restarts the watch on the group's keys if the leader lost the lock while this host could not
    /// reach the store.
    ///
    /// A watch that was sent before such an outage may hang for longer than the lock-delay. This
    /// host would then not see that the last leader has registered as a candidate again, and would
    /// take the lock instead of letting that leader take it back.
    fn restart_if_abandoned(&mut self, core: &MachineContext, now: Timestamp, key: &LockState) {
        let is_abandoned = matches!(key, LockState::Abandoned { .. });
        let is_new = !core::mem::replace(&mut self.is_abandoned, is_abandoned);
        if is_abandoned && is_new && core.listener.has_lost_store() && self.index > 0 {
            (self.watch, self.index) = (Attempt::Due(now), 0);
        }
    }

    /// Restarts the watch on the group's keys when the trigger key has disappeared. The voter list
    /// may have been deleted with it, and this host cannot recreate the trigger key until it knows:
    /// that transaction fails if it expects a voter list that is gone.
    ///
    /// The running watch might never report the deletion. A watch returns early only if the index
    /// rises. But when a whole tree is deleted, Consul's index for a prefix inside it may fall, to
    /// the index of an earlier deletion.
    fn restart_if_deleted(&mut self, core: &MachineContext, now: Timestamp, key: &LockState) {
        let was_missing = core::mem::replace(&mut self.is_key_missing, *key == LockState::Missing);
        if self.is_key_missing && !was_missing && core.group.voters().is_some() {
            (self.watch, self.index) = (Attempt::Due(now), 0);
        }
    }
}
