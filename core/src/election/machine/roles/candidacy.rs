//! Pure: maintains this host's candidate entry, the key in the store which shows that the host is
//! fit to lead.

use alloc::format;
use core::time::Duration;

use crate::election::backoff::{Backoff, jitter};
use crate::election::call::{Answer, Call, Change, Failure, FailureKind, OpId};
use crate::election::candidate::{Demotion, GroupRead};
use crate::election::machine::attempt::Attempt;
use crate::election::machine::{DeadlineReason, MachineContext};
use crate::election::session::SessionId;
use crate::election::status::{Feature, StoreOperation};
use crate::election::time::Timestamp;

/// The pause before trying again to write our entry, if another session still holds it.
const ENTRY_PAUSE: Duration = Duration::from_millis(500);

/// The candidate entry of one session.
#[derive(Debug, Default)]
pub(crate) struct Candidacy {
    entry: Attempt,
    /// What the request in flight does: `true` if it writes the entry, `false` if it deletes the
    /// entry.
    is_registering: bool,
    entry_backoff: Backoff,
    /// Whether the session holds its entry, as far as we know.
    pub(crate) registered: bool,
    /// Whether the last write of the entry failed because another session holds it.
    pub(crate) is_taken: bool,
    /// Whether the entry's content is out of date.
    outdated: bool,
    /// The reasons for a lowered priority that applied at the last request.
    demotion: Demotion,
    /// Whether the group already has the maximum number of candidates, so that reads would not show
    /// this host's entry.
    left_out: bool,
}

impl Candidacy {
    pub(crate) fn new(now: Timestamp) -> Self {
        Self {
            entry: Attempt::Due(now),
            ..Self::default()
        }
    }

    pub(crate) fn deadline(&self, core: &MachineContext) -> Option<(Timestamp, DeadlineReason)> {
        let due = self.entry.deadline(DeadlineReason::Retry);
        due.filter(|_| core.has_candidates() && self.is_wrong(core))
    }

    pub(crate) fn send(&mut self, core: &mut MachineContext, now: Timestamp, own: &SessionId) {
        if self.deadline(core).is_none_or(|(due, _)| now < due) {
            return;
        }
        (self.is_registering, self.demotion) = (self.stands(core), core.demotion());
        self.outdated = false;
        let change = match (self.is_registering, self.demotion.is_none()) {
            (true, false) => Change::RegisterDemoted(own.clone(), self.demotion),
            (true, true) => Change::RegisterCandidate(own.clone()),
            (false, _) => Change::UnregisterCandidate(own.clone()),
        };
        let timeout = core.queued_timeout(core.params.pacing.entry_timeout);
        self.entry = Attempt::Sent(core.outbox.call(now, timeout, Call::Change(change)));
    }

    /// Schedules another write of the key that advertises this host as a candidate, because its
    /// content has changed.
    pub(crate) fn rewrite(&mut self, now: Timestamp) {
        self.outdated = true;
        if let Attempt::Due(_) = self.entry {
            self.entry = Attempt::Due(now);
        }
    }

    fn stands(&self, core: &MachineContext) -> bool {
        core.stands() && !self.left_out
    }

    /// Returns whether this host's candidate entry in the store must be written or deleted now.
    ///
    /// The change is postponed while the group waits for its turn to hand over. If all groups of a
    /// process deleted their entries at once, the first handovers would queue behind those
    /// requests, and their VIPs would be down meanwhile.
    fn is_wrong(&self, core: &MachineContext) -> bool {
        let outdated = self.outdated || self.demotion != core.demotion();
        let differs = self.stands(core) != self.registered || outdated && self.registered;
        differs && !core.departure.wants_permit()
    }

    /// Handles the store's response to registering or unregistering this host as a candidate.
    /// Returns `false` if `op` is a different request.
    pub(crate) fn completed(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        op: OpId,
        own: &SessionId,
        result: &Result<Answer, Failure>,
    ) -> bool {
        if self.entry.answered_by(op).is_none() {
            return false;
        }
        if !self.left_out {
            core.problems.record(StoreOperation::Standing, result);
        }
        self.entry_changed(core, now, result);
        self.is_taken = matches!(result, Err(failure) if failure.kind == FailureKind::Held);
        if self.is_taken {
            core.end_restored_candidate(now, own);
        }
        true
    }

    /// Compares this host's candidate entry, as the latest read from the store shows it, with what
    /// this host believes it has written. If they differ, arranges for the entry to be written
    /// again or deleted.
    pub(crate) fn compare(&mut self, core: &mut MachineContext, now: Timestamp, own: &SessionId) {
        let is_full = core.group.is_full(core.params.options.witness);
        let entry = core.group.by_session(own);
        // The store may have applied a timed-out request after a later one.
        self.outdated |= entry.is_some_and(|entry| Demotion::of(entry.priority) != self.demotion);
        let is_listed = entry.is_some();
        let left_out = is_full && !is_listed;
        if core::mem::replace(&mut self.left_out, left_out) != left_out {
            core.problems
                .record(StoreOperation::Standing, &self.check_capacity());
        }
        if is_listed {
            self.entry_backoff.reset();
            // A request that seemed to fail may have written the entry anyway. If this host should
            // not be a candidate, the entry then has to be deleted.
            self.registered |= !self.stands(core);
        } else if self.registered && !self.left_out {
            // We have written our entry, but this read does not show it. It was deleted, or the
            // read is stale. Write it again, which is harmless either way. Back off, in case reads
            // never show it.
            self.registered = false;
            if let Attempt::Due(_) = self.entry {
                self.entry = Attempt::Due(now + self.entry_backoff.next(&mut core.rng));
            }
        }
    }

    /// Returns an error if the group already has the maximum number of candidates, and so has no
    /// room for this host. The operator sees the error in the daemon's status. This host deletes
    /// its candidate entry in that case, and registers again when another host has left.
    fn check_capacity(&self) -> Result<Answer, Failure> {
        let max = GroupRead::MAX_CANDIDATES;
        match self.left_out {
            false => Ok(Answer::Done),
            true => Err(Failure::new(
                FailureKind::Refused,
                format!(
                    "the group already has the maximum of {max} hosts; remove some hosts from \
                     the group"
                ),
            )),
        }
    }

    fn entry_changed(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        result: &Result<Answer, Failure>,
    ) {
        let is_registering = self.is_registering;
        self.outdated |= is_registering && result.is_err();
        let pause = match result {
            Ok(_) => {
                self.registered = is_registering;
                Duration::ZERO
            }
            Err(failure) => match failure.kind {
                FailureKind::Denied | FailureKind::Refused => {
                    core.problems.disable(Feature::Candidates, failure);
                    Duration::ZERO
                }
                // The deletion has failed because this session holds no entry, which is the desired
                // result. If another session holds the entry, it disappears with that session.
                FailureKind::Changed if !is_registering => {
                    self.registered = false;
                    Duration::ZERO
                }
                FailureKind::Held | FailureKind::LockDelayed | FailureKind::Changed => {
                    jitter(ENTRY_PAUSE, &mut core.rng)
                }
                FailureKind::SessionGone
                | FailureKind::CheckMissing
                | FailureKind::CheckCritical
                | FailureKind::CheckRemoved
                | FailureKind::CheckPending
                | FailureKind::Unavailable => self.entry_backoff.next(&mut core.rng),
            },
        };
        self.entry = Attempt::Due(now + pause);
    }
}
