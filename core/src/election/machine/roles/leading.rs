//! Pure: the leader's role. The leader holds the lock, and extends its lease by having the store
//! confirm the lock again and again.

mod step_down;
mod switchover;

use alloc::vec::Vec;
use core::time::Duration;

use super::member::Next;
use super::planned_move::PlannedMoves;
use super::standby::Standby;
use crate::election::backoff::jitter;
use crate::election::call::{Answer, Call, Change, Failure, FailureKind, OpId, Pending};

use crate::election::lease::Lease;
use crate::election::lock::{LockRead, LockState};
use crate::election::machine::attempt::{Attempt, Series};

use crate::election::machine::voters::support::ListBasis;
use crate::election::machine::voters::tenure::Tenure;
use crate::election::machine::{CALL_TIMEOUT, DeadlineReason, MachineContext};
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::{Holder, StepDownReason, StoreOperation};
use crate::election::time::Timestamp;

/// How long it may take a new leader to see the latest changes to the group's keys in the store.
/// Until then, the leader postpones two actions:
///
/// - Deleting a switchover request from before it became leader. The handover may already have
///   deleted that request.
/// - Handing over to a better candidate. That may be the previous leader, which is shutting down
///   but still appears as a candidate.
const MAX_VIEW_AGE: Duration = Duration::from_secs(1);

/// The pause before another attempt to rewrite the trigger key or to delete a switchover request.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Leading {
    pub(crate) tenure: Tenure,
    /// How many times in a row the store was too slow in confirming the lock, up to and including
    /// the response that made this host leader. A response is too slow if it took longer than the
    /// lease has left, because the next one would then come after the lease has expired.
    pub(crate) late: u32,
    confirm: Series,
    /// Since when the store has confirmed the lock without a break.
    confirmed_since: Timestamp,
    /// Whether the leader checks its lock in the store less often, because its peers' replies to
    /// heartbeats are extending the lease.
    relaxed: bool,
    /// Whether the leader suspects that it can send but not receive, because all peers have stopped
    /// replying. It then checks the lock in the store at once, but only once.
    may_not_receive: bool,
    /// Whether to read the lock again as soon as the read in flight completes. Set if the lock may
    /// have changed since that read was sent, for example according to a watch.
    again: bool,
    /// The request that rewrites the trigger key after another program has overwritten it, or after
    /// a planned move was refused.
    restore: Option<Attempt>,
    /// The index of the last rejected switchover request, and the progress of deleting it from the
    /// store (`None` once the store has responded).
    dropping: Option<(u64, Option<Attempt>)>,
    /// Whether this leader has asked its possible successors about the current step-down.
    has_called_roll: bool,
    pub(crate) moves: PlannedMoves,
}

impl Leading {
    pub(crate) fn new(tenure: Tenure) -> Self {
        let interval = tenure.lease().params().confirm_interval();
        Self {
            confirm: Series::due(tenure.confirmed_at() + interval),
            confirmed_since: tenure.confirmed_at(),
            late: 0,
            relaxed: false,
            may_not_receive: false,
            tenure,
            again: false,
            restore: None,
            dropping: None,
            has_called_roll: false,
            moves: PlannedMoves::default(),
        }
    }

    pub(crate) fn deadlines(
        &self,
        core: &MachineContext,
        own: &SessionId,
        into: &mut Vec<(Timestamp, DeadlineReason)>,
    ) {
        let challenged_at = self.challengers(core, own).map(|(_, at)| at).min();
        // An unhealthy leader (`health-mode: prefer`) needs no timer for handing over: it looks for
        // a successor after every read of the lock and every heartbeat.
        let challenged_at =
            challenged_at.filter(|_| !core.departure.wants_permit() && !core.health.is_failing());
        let is_moving = self.is_busy(core) || self.moves.is_drain_paused();
        let challenged_at = challenged_at.filter(|_| !is_moving && !core.stays_for_pause());
        into.extend(self.moves.deadline());
        // A handover cannot happen while the store is unreachable, so its deadline may be long
        // past. Postpone it to the next heartbeat, or the timer would fire in a busy loop.
        let (beat_at, _) = core
            .beat_deadline()
            .unwrap_or((Timestamp::ZERO, DeadlineReason::Heartbeat));
        into.extend(challenged_at.map(|at| (at.max(beat_at), DeadlineReason::Preempt)));
        let unwanted = self.unwanted(core, own);
        into.extend(unwanted.map(|(_, at, _)| (at, DeadlineReason::Retry)));
        into.push((self.tenure.lease().end(), DeadlineReason::LeaseEnd));
        let (at, reason) = self.confirm.deadline(DeadlineReason::Confirm);
        into.push((self.shared_confirm_time(core, at), reason));
        let voter_due_at = core
            .voter_support
            .deadline(&core.params, core.identity.address());
        into.extend(voter_due_at.map(|at| (at, reason)));
        if self.relaxed {
            into.extend(
                core.vouched_at()
                    .map(|at| (self.missed_at(core, at), reason)),
            );
        }
        let restore = self.restore.as_ref();
        into.extend(restore.and_then(|restore| restore.deadline(DeadlineReason::Retry)));
    }

    pub(crate) fn send(&mut self, core: &mut MachineContext, now: Timestamp, own: &SessionId) {
        let basis = self.choose_lease_params(core, now, own);
        self.hurry_confirmation(core, now);
        self.send_confirmation(core, now, own);
        self.rely_on_voters(core, now, own, &basis);
        self.moves.send(core, now, own);
        self.drop_request(core, now, own);
        self.send_repairs(core, now, own);
    }

    /// Switches between the short and the long lease. Returns the facts that the choice was based
    /// on, which the voter list must be based on too.
    fn choose_lease_params(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        own: &SessionId,
    ) -> ListBasis {
        let request = self.new_request(core);
        let warning = request.and_then(|request| request.is_warning().then_some(request.index));
        core.voter_support
            .heed_warning(now, warning, &core.params.lease_params);
        let basis = core.list_basis(own);
        core.voter_support
            .choose_params(now, &core.params, &basis, &self.tenure.lease());
        if self.tenure.follow(core.tenure_params()) {
            self.relaxed = false;
            self.confirm.hurry(now);
        }
        basis
    }

    /// Makes the next confirmation of the lock due now, if there is a reason not to wait for it.
    fn hurry_confirmation(&mut self, core: &mut MachineContext, now: Timestamp) {
        let (at, _) = self.confirm.deadline(DeadlineReason::Confirm);
        if self.shared_confirm_time(core, at) <= now {
            self.confirm.hurry(now);
        }
        if core.voter_support.wants_confirmation() {
            self.confirm_again(now);
        }
        let may_not_receive = core.voter_support.may_not_receive(now, &core.params);
        if !core::mem::replace(&mut self.may_not_receive, may_not_receive) && may_not_receive {
            self.confirm.hurry(now);
        }
        let vouched_at = core.vouched_at();
        let misses_voter = vouched_at.is_none_or(|at| now >= self.missed_at(core, at));
        if self.relaxed && misses_voter {
            self.relaxed = false;
            self.confirm.hurry(now);
        }
    }

    /// Asks the store to confirm the lock, if that is due.
    fn send_confirmation(&mut self, core: &mut MachineContext, now: Timestamp, own: &SessionId) {
        let lease_params = *self.tenure.lease().params();
        let often = lease_params.confirm_interval() * core.params.pacing.confirm_timeout_intervals;
        // While the peers' replies extend the lease, reads of the lock are not urgent. So if the
        // store is slow, do not send it extra reads while earlier ones are outstanding.
        let is_slow =
            core.voter_support.confirmation_took() > often || self.is_confirmation_old(now);
        let period = match self.relaxed && is_slow {
            true => often.max(lease_params.relaxed_interval()),
            false => often,
        };
        // Choose the timeout for the read of the lock. A lease counts from the request, so a slow
        // response is normally useless. But allow more time while peers extend the lease. They may
        // do so for only a limited time after the last successful read, so even a slow read helps.
        let counts = match core.vouched_at() {
            Some(_) => CALL_TIMEOUT,
            None => core.vip.longest_answer(&lease_params),
        };
        let confirm = || match lease_params.keeps(Rule::ConfirmByConsistentRead) {
            true => Call::Read,
            false => Call::RenewSession(own.clone()),
        };
        if self
            .confirm
            .send_if_due(&mut core.outbox, now, period, counts, confirm)
        {
            // The previous read of the lock is still unanswered. The store is slow, but this daemon
            // is alive, so keep its liveness check passing.
            core.liveness.record_sign_of_life();
        }
    }

    /// Adapts the heartbeats to a late confirmation, and keeps the voter list up to date.
    fn rely_on_voters(
        &self,
        core: &mut MachineContext,
        now: Timestamp,
        own: &SessionId,
        basis: &ListBasis,
    ) {
        let interval = self.tenure.lease().params().confirm_interval();
        let is_late = now >= self.tenure.confirmed_at() + interval * 2;
        core.heartbeats
            .rely_on_voters(now, is_late, &core.params.pacing);
        // Write no new voter list while the lock's key is being repaired. The repair overwrites the
        // key's flags, and could erase their reference to the new list.
        if self.restore.is_none() && !self.is_confirmation_old(now) {
            let (rng, outbox) = (&mut core.rng, &mut core.outbox);
            core.voter_support
                .write_list(now, own, &core.params, basis, rng, outbox);
        }
    }

    /// Deletes a rejected switchover request, and rewrites a damaged trigger key.
    fn send_repairs(&mut self, core: &mut MachineContext, now: Timestamp, own: &SessionId) {
        if let Some((index, Some(attempt))) = &mut self.dropping {
            let index = *index;
            attempt.send_if_due(&mut core.outbox, now, CALL_TIMEOUT, || {
                Call::Change(Change::DropSwitchover { index })
            });
        }
        if let Some(restore) = &mut self.restore {
            restore.send_if_due(&mut core.outbox, now, CALL_TIMEOUT, || {
                Call::Change(Change::Restore(own.clone()))
            });
        }
    }

    /// Handles the result of a watch. A watch may be out of date, so it only prompts a consistent
    /// read.
    pub(crate) fn on_watch_result(
        &mut self,
        core: &MachineContext,
        now: Timestamp,
        own: &SessionId,
        read: &LockRead,
    ) {
        if !is_ours(core, own, &read.state) || self.is_left_vacated(core, &read.state) {
            self.confirm_again(now);
        }
    }

    /// Returns whether the trigger key is wrongly still marked `(leaving)`.
    ///
    /// A leader sets that mark before a handover, to make vip-manager remove the VIP. The mark can
    /// be left over if its write was delayed, or if a process ended in the middle of a handover. No
    /// vip-manager adds the VIP until the key is rewritten.
    fn is_left_vacated(&self, core: &MachineContext, state: &LockState) -> bool {
        state.is_leaving() && !self.moves.is_pending() && core.keeps(Rule::VacatedKeyIsRestored)
    }

    /// Schedules a read of the lock: now, or as soon as the read in flight completes. That read is
    /// not enough, because it may predate the change that the caller wants to see.
    fn confirm_again(&mut self, now: Timestamp) {
        if self.confirm.is_in_flight() {
            self.again = true;
        } else {
            self.confirm.hurry(now);
        }
    }

    pub(crate) fn completed(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        op: OpId,
        own: &SessionId,
        result: Result<Answer, Failure>,
    ) -> Option<Next> {
        self.moves.completed(core, now, op, &result);
        if let Some(sent) = self.confirm.answered_by(op) {
            if result.is_err() && sent.issued_at < self.tenure.confirmed_at() {
                // Ignore the failure, because a request that was sent later has already confirmed
                // the lock.
                return None;
            }
            if matches!(&result, Ok(Answer::Lock(read)) if core.voter_support.is_overtaken(sent, &read.state, &core.params.lease_params))
            {
                return None;
            }
            core.problems.record(StoreOperation::Reading, &result);
            return self.confirmed(core, now, sent, own, result);
        }
        if let Some((_, attempt)) = &mut self.dropping
            && attempt
                .as_ref()
                .is_some_and(|attempt| attempt.answered_by(op).is_some())
        {
            // Retry the deletion if it got no response. The rejected switchover request will never
            // be carried out, but an operator cannot submit a new one while its key exists.
            let is_lost = result.is_err_and(|failure| failure.kind == FailureKind::Unavailable);
            *attempt = is_lost.then_some(Attempt::Due(now + RETRY_PAUSE));
            return None;
        }
        self.restore.as_ref()?.answered_by(op)?;
        core.problems.record(StoreOperation::Locking, &result);
        // Assume that the repair of the lock's key needs a retry. The next read of the lock cancels
        // the retry if the key is correct.
        self.restore = Some(Attempt::Due(now + RETRY_PAUSE));
        None
    }

    fn confirmed(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        sent: Pending,
        own: &SessionId,
        result: Result<Answer, Failure>,
    ) -> Option<Next> {
        let interval = self.tenure.lease().params().confirm_interval();
        let again = core::mem::take(&mut self.again);
        let Ok(Answer::Lock(read)) = result else {
            if result.is_ok()
                && !core
                    .params
                    .lease_params
                    .keeps(Rule::ConfirmByConsistentRead)
            {
                self.extend_lease(core, sent, now, again, true);
                return None;
            }
            core.liveness.record_sign_of_life();
            // Retry after a fraction of the usual interval, so that a read that fails immediately
            // causes no tight loop. A read that has timed out is not delayed like this, because its
            // successor has already been sent.
            let retry = now + jitter(interval / 4, &mut core.rng);
            self.confirm
                .schedule_next(sent, retry.max(sent.issued_at + interval / 2));
            return None;
        };
        core.record_lock_state(now, &read);
        let state = &read.state;
        if core
            .voter_support
            .is_left_to_us(now, state, &core.params.value)
        {
            // Our session has ended, but no other host has held the lock since.
            return Some(Next::SessionGone);
        }
        if let LockState::Held {
            by, index, list, ..
        } = state
            && by == own
        {
            // The lock refers to a voter list that this process did not write, so the store has
            // applied a delayed write of the previous process. That list may state a shorter
            // lock-delay than ours, which would let another host take over during our lease. Give
            // up the lease.
            if core
                .voter_support
                .is_foreign_list(*list, &core.params.lease_params)
            {
                return Some(Next::StandBy(
                    Standby::in_doubt(now),
                    StepDownReason::LeaseExpired,
                ));
            }
            core.voter_support.observe(now, *index, *list);
            core.voter_support
                .record_confirmation_time(now.since(sent.issued_at));
            let gives_lease = core
                .voter_support
                .read_gives_lease(*list, &core.params.lease_params);
            self.extend_lease(core, sent, now, again, gives_lease);
            core.liveness.record_sign_of_life();
            core.heartbeats.beat_now(now);
            self.tenure.record_index(*index);
            let is_vacated = self.is_left_vacated(core, state);
            match &self.restore {
                None if self.moves.is_pending() => {}
                None if !is_ours(core, own, state) => {
                    core.notes.overwritten += 1;
                    self.restore = Some(Attempt::Due(now));
                }
                None if is_vacated => self.restore = Some(Attempt::Due(now)),
                Some(Attempt::Due(_)) if is_ours(core, own, state) && !is_vacated => {
                    self.restore = None;
                }
                None | Some(_) => {}
            }
            return Some(Next::Seen(read.index));
        }
        let step_down = step_down_reason(state);
        // Remember that we have lost the lock, so that a restored snapshot in which we still hold
        // it is recognized as old.
        core.record_confirmation(now, sent.issued_at, Some(own), &read);
        Some(Next::StandBy(
            Standby::seeing(core, now, read.state),
            step_down,
        ))
    }

    /// Returns when to send a confirmation request that is due at `at`. With several groups, that
    /// is slightly earlier, at an instant at which the process can batch the requests of its
    /// groups.
    fn shared_confirm_time(&self, core: &MachineContext, at: Timestamp) -> Timestamp {
        if !core.params.pacing.aligns_confirms {
            return at;
        }
        core.shared_instant(at, self.tenure.lease().params().confirm_interval())
    }

    /// Returns whether the lease is alive only because peers keep promising not to take the lock.
    /// That is so if the store is overdue in confirming the lock, and the lease from its last
    /// response has expired.
    pub(crate) fn stands_on_voters(&self, now: Timestamp) -> bool {
        let lease_params = *self.tenure.lease().params();
        self.is_confirmation_old(now)
            && !Lease::new(lease_params, self.tenure.confirmed_at()).is_live(now)
    }

    /// Returns whether the store's next confirmation of the lock is overdue.
    pub(crate) fn is_confirmation_old(&self, now: Timestamp) -> bool {
        now >= self.tenure.confirmed_at() + self.tenure.lease().params().relaxed_interval() * 2
    }

    /// Returns when the peers' next replies to heartbeats are overdue. From then on, the leader no
    /// longer counts on them to extend its lease, and reads the lock at the full rate again.
    ///
    /// `at` is the send time of the last heartbeat that all of them have answered.
    fn missed_at(&self, core: &MachineContext, at: Timestamp) -> Timestamp {
        let interval = self.tenure.lease().params().confirm_interval();
        at.max(self.tenure.confirmed_at()) + interval.max(core.params.voter_timeout())
    }

    /// Records a consistent read which shows that our session holds the lock, and schedules the
    /// next read.
    ///
    /// The read extends the lease only if `gives_lease` is set. Either way, it restarts the time
    /// limit on how long peers may extend the lease without the store.
    fn extend_lease(
        &mut self,
        core: &MachineContext,
        sent: Pending,
        now: Timestamp,
        again: bool,
        gives_lease: bool,
    ) {
        self.late = 0;
        if self.is_confirmation_old(now) {
            self.confirmed_since = now;
        }
        match gives_lease {
            true => self
                .tenure
                .confirm(core.tenure_params(), sent.issued_at, now),
            false => self.tenure.record_read(sent.issued_at),
        }
        let lease_params = *self.tenure.lease().params();
        let is_vouched = core
            .vouched_at()
            .is_some_and(|at| now < self.missed_at(core, at));
        self.relaxed = is_vouched && core.params.pacing.relaxes_confirms;
        let interval = match self.relaxed {
            true => lease_params.relaxed_interval(),
            false => lease_params.confirm_interval(),
        };
        self.confirm.schedule_next(sent, sent.issued_at + interval);
        if again {
            self.confirm.hurry(now);
        }
    }
}

/// Returns why a leader has lost the lock, given the state in which it found the lock.
pub(crate) fn step_down_reason(state: &LockState) -> StepDownReason {
    match state {
        LockState::Held { by, value, .. } => StepDownReason::TakenBy(Holder {
            session: by.clone(),
            value: value.clone(),
        }),
        LockState::Missing => StepDownReason::KeyDeleted,
        LockState::Released { .. } | LockState::Abandoned { .. } | LockState::NotALock { .. } => {
            StepDownReason::Unlocked
        }
    }
}

/// Returns whether our session holds the lock, and the key still has our trigger value and the lock
/// flag.
fn is_ours(core: &MachineContext, own: &SessionId, state: &LockState) -> bool {
    matches!(state, LockState::Held { by, value, is_marked: true, .. } if by == own && *value == core.params.value)
}
