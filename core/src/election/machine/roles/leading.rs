//! Pure: holding the lock, and proving again and again that it is still ours.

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

use crate::election::machine::voters::tenure::Tenure;
use crate::election::machine::{CALL_TIMEOUT, DeadlineReason, MachineContext};
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::{Ending, Holder, StoreOperation};
use crate::election::time::Timestamp;

/// How old what a new leader knows of the group may be. For so long, it leaves a switchover request
/// alone that is older than its own tenure, because the handover that followed the request may have
/// deleted it already. And it gives way to nobody: the better candidate may be the host that has just
/// handed over because it stops.
const NEWS_DELAY: Duration = Duration::from_secs(1);

/// The pause before the key is restored or a request is deleted again, if that has not worked.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Leading {
    pub(crate) tenure: Tenure,
    /// How many proofs in a row were too late to be followed up, including the one with which this host has begun to lead.
    pub(crate) late: u32,
    confirm: Series,
    /// Since when the store has confirmed the lock without a break.
    confirmed_since: Timestamp,
    /// Whether the next confirm is due later, because the voters answer.
    relaxed: bool,
    /// Whether a confirm was hurried because nobody is heard.
    may_be_deaf: bool,
    /// Whether a hint came while a confirm was under way. The answer to that confirm may be older
    /// than the hint, so another confirm follows at once.
    again: bool,
    /// The request that restores the key after somebody has overwritten it, or after a refused move.
    restore: Option<Attempt>,
    /// The index of the last switchover request that is not followed, and the request to the store
    /// that deletes it, until that is answered.
    dropping: Option<(u64, Option<Attempt>)>,
    pub(crate) moves: PlannedMoves,
}

impl Leading {
    pub(crate) fn new(tenure: Tenure) -> Self {
        let interval = tenure.lease().terms().confirm_interval();
        Self {
            confirm: Series::due(tenure.proven_at() + interval),
            confirmed_since: tenure.proven_at(),
            late: 0,
            relaxed: false,
            may_be_deaf: false,
            tenure,
            again: false,
            restore: None,
            dropping: None,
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
        // For a check that fails, each confirm and each heartbeat is soon enough.
        let challenged_at =
            challenged_at.filter(|_| !core.departure.wants_permit() && !core.health.is_failing());
        let is_moving = self.moves.is_pending() || self.moves.is_drain_paused();
        let challenged_at = challenged_at.filter(|_| !is_moving);
        into.extend(self.moves.deadline());
        // A leader that stands on its voters gives way to nobody. It looks again with each heartbeat.
        let (beat_at, _) = core
            .beat_deadline()
            .unwrap_or((Timestamp::ZERO, DeadlineReason::Heartbeat));
        into.extend(challenged_at.map(|at| (at.max(beat_at), DeadlineReason::Preempt)));
        let unwanted = self.unwanted(core, own);
        into.extend(unwanted.map(|(_, at, _)| (at, DeadlineReason::Retry)));
        into.push((self.tenure.lease().end(), DeadlineReason::LeaseEnd));
        let (at, reason) = self.confirm.deadline(DeadlineReason::Confirm);
        into.push((self.shared_confirm_time(core, at), reason));
        let voter_due_at = core.backing.deadline(&core.params, core.identity.address());
        into.extend(voter_due_at.map(|at| (at, reason)));
        if self.relaxed {
            into.extend(core.backed().map(|at| (self.missed_at(core, at), reason)));
        }
        let restore = self.restore.as_ref();
        into.extend(restore.and_then(|restore| restore.deadline(DeadlineReason::Retry)));
    }

    pub(crate) fn send(&mut self, core: &mut MachineContext, now: Timestamp, own: &SessionId) {
        let request = self.new_request(core);
        let warning = request.and_then(|request| request.is_warning().then_some(request.index));
        core.backing.heed_warning(now, warning, &core.params.terms);
        let basis = core.list_basis(own);
        core.backing
            .choose_terms(now, &core.params, &basis, &self.tenure.lease());
        if self.tenure.follow(core.tenure_terms()) {
            self.relaxed = false;
            self.confirm.hurry(now);
        }
        let terms = *self.tenure.lease().terms();
        let often = terms.confirm_interval() * core.params.pacing.confirm_patience;
        let by_read = terms.keeps(Rule::ConfirmByConsistentRead);
        let (at, _) = self.confirm.deadline(DeadlineReason::Confirm);
        if self.shared_confirm_time(core, at) <= now {
            self.confirm.hurry(now);
        }
        if core.backing.wants_proof() {
            self.confirm_again(now);
        }
        let may_be_deaf = core.backing.may_be_deaf(now, &core.params);
        if !core::mem::replace(&mut self.may_be_deaf, may_be_deaf) && may_be_deaf {
            self.confirm.hurry(now);
        }
        let backed = core.backed();
        let misses_voter = backed.is_none_or(|at| now >= self.missed_at(core, at));
        if self.relaxed && misses_voter {
            self.relaxed = false;
            self.confirm.hurry(now);
        }
        // While all voters answer, the lease needs no proof, and a slow store is asked no more often than a quick one.
        let is_slow = core.backing.proof_took() > often || self.is_proof_old(now);
        let pace = match self.relaxed && is_slow {
            true => often.max(terms.relaxed_interval()),
            false => often,
        };
        // Beside the answers of the voters, a proof is of use however late it comes.
        let counts = match backed {
            Some(_) => CALL_TIMEOUT,
            None => core.vip.longest_answer(&terms),
        };
        let confirm = || match by_read {
            true => Call::Read,
            false => Call::RenewSession(own.clone()),
        };
        if self
            .confirm
            .send_if_due(&mut core.outbox, now, pace, counts, confirm)
        {
            // An overdue confirm counts like one that has failed.
            core.liveness.record_sign_of_life();
        }
        let is_late = now >= self.tenure.proven_at() + terms.confirm_interval() * 2;
        core.heartbeats
            .rely_on_voters(now, is_late, &core.params.pacing);
        // A restore that is carried out after a list would take its guard off.
        if self.restore.is_none() && !self.is_proof_old(now) {
            let (rng, outbox) = (&mut core.rng, &mut core.outbox);
            core.backing
                .write_list(now, own, &core.params, &basis, rng, outbox);
        }
        self.moves.send(core, now, own);
        self.drop_request(core, now, own);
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

    /// Handles what a watch shows. That is a reason to look, and no more.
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

    /// Returns whether the trigger key says that this host is leaving although no move is pending.
    /// A delayed write causes that, and so does a process that ended during a planned move. No
    /// vip-manager adds the VIP until the key is restored.
    fn is_left_vacated(&self, core: &MachineContext, state: &LockState) -> bool {
        state.is_leaving() && !self.moves.is_pending() && core.keeps(Rule::VacatedKeyIsRestored)
    }

    /// Makes sure that a confirm is sent from now on.
    fn confirm_again(&mut self, now: Timestamp) {
        if self.confirm.is_under_way() {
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
            if result.is_err() && sent.issued_at < self.tenure.proven_at() {
                // A confirm that was sent later has already been answered.
                return None;
            }
            if matches!(&result, Ok(Answer::Lock(read)) if core.backing.is_overtaken(sent, &read.state, &core.params.terms))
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
            // No leader follows this request, but no other one can be made while it stands.
            let is_lost = result.is_err_and(|failure| failure.kind == FailureKind::Unavailable);
            *attempt = is_lost.then_some(Attempt::Due(now + RETRY_PAUSE));
            return None;
        }
        self.restore.as_ref()?.answered_by(op)?;
        core.problems.record(StoreOperation::Locking, &result);
        // The next confirm will show whether that worked.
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
        let interval = self.tenure.lease().terms().confirm_interval();
        let again = core::mem::take(&mut self.again);
        let Ok(Answer::Lock(read)) = result else {
            if result.is_ok() && !core.params.terms.keeps(Rule::ConfirmByConsistentRead) {
                self.prolong(core, sent, now, again, true);
                return None;
            }
            core.liveness.record_sign_of_life();
            // A confirm that timed out has used up its interval. One that failed at once is
            // repeated after a part of the interval.
            let retry = now + jitter(interval / 4, &mut core.rng);
            self.confirm
                .schedule_next(sent, retry.max(sent.issued_at + interval / 2));
            return None;
        };
        core.record_lock_state(now, &read);
        let state = &read.state;
        if core.backing.is_left_to_us(now, state, &core.params.value) {
            // Our session has ended, and nobody else has had the lock.
            return Some(Next::SessionGone);
        }
        if let LockState::Held {
            by, index, list, ..
        } = state
            && by == own
        {
            // A list of the previous process has arrived late, and may say a shorter lock-delay than
            // any lease of ours.
            if core.backing.is_foreign_list(*list, &core.params.terms) {
                return Some(Next::StandBy(Standby::in_doubt(now), Ending::LeaseExpired));
            }
            core.backing.observe(now, *index, *list);
            core.backing.record_proof_time(now.since(sent.issued_at));
            let gives_lease = core.backing.read_gives_lease(*list, &core.params.terms);
            self.prolong(core, sent, now, again, gives_lease);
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
        let ending = ending_of(state);
        // Otherwise a store that is restored to this tenure would not seem to have gone back.
        core.record_proof(now, sent.issued_at, Some(own), &read);
        Some(Next::StandBy(
            Standby::seeing(core, now, read.state),
            ending,
        ))
    }

    /// Returns when to send a confirm that is due at `at`. With several groups, that is a little
    /// earlier, at an instant at which the other groups of the process can confirm, too.
    fn shared_confirm_time(&self, core: &MachineContext, at: Timestamp) -> Timestamp {
        if !core.params.pacing.aligns_confirms {
            return at;
        }
        core.shared_instant(at, self.tenure.lease().terms().confirm_interval())
    }

    /// Returns whether the lease no longer rests on a proof of the store, although there should have
    /// been one.
    pub(crate) fn stands_on_voters(&self, now: Timestamp) -> bool {
        let terms = *self.tenure.lease().terms();
        self.is_proof_old(now) && !Lease::new(terms, self.tenure.proven_at()).is_live(now)
    }

    /// Returns whether there should have been another proof of the store by now.
    pub(crate) fn is_proof_old(&self, now: Timestamp) -> bool {
        now >= self.tenure.proven_at() + self.tenure.lease().terms().relaxed_interval() * 2
    }

    /// Returns when a voter has missed a question, if the oldest answer is to one sent at `at`.
    fn missed_at(&self, core: &MachineContext, at: Timestamp) -> Timestamp {
        let interval = self.tenure.lease().terms().confirm_interval();
        at.max(self.tenure.proven_at()) + interval.max(core.params.voter_timeout())
    }

    /// Records a read that has shown the lock as ours. Unless it `gives_lease`, it only counts for the time that a
    /// leader may rely on its voters.
    fn prolong(
        &mut self,
        core: &MachineContext,
        sent: Pending,
        now: Timestamp,
        again: bool,
        gives_lease: bool,
    ) {
        self.late = 0;
        if self.is_proof_old(now) {
            self.confirmed_since = now;
        }
        match gives_lease {
            true => self.tenure.prove(core.tenure_terms(), sent.issued_at, now),
            false => self.tenure.record_read(sent.issued_at),
        }
        let terms = *self.tenure.lease().terms();
        let is_backed = core
            .backed()
            .is_some_and(|at| now < self.missed_at(core, at));
        self.relaxed = is_backed && core.params.pacing.relaxes_confirms;
        let interval = match self.relaxed {
            true => terms.relaxed_interval(),
            false => terms.confirm_interval(),
        };
        self.confirm.schedule_next(sent, sent.issued_at + interval);
        if again {
            self.confirm.hurry(now);
        }
    }
}

/// Returns why a leader leads no more whose lock is in this state.
pub(crate) fn ending_of(state: &LockState) -> Ending {
    match state {
        LockState::Held { by, value, .. } => Ending::TakenBy(Holder {
            session: by.clone(),
            value: value.clone(),
        }),
        LockState::Missing => Ending::KeyDeleted,
        LockState::Released { .. } | LockState::Abandoned { .. } | LockState::NotALock { .. } => {
            Ending::Unlocked
        }
    }
}

/// Returns whether our session holds the lock, and the key says what we write into it.
fn is_ours(core: &MachineContext, own: &SessionId, state: &LockState) -> bool {
    matches!(state, LockState::Held { by, value, is_marked: true, .. } if by == own && *value == core.params.value)
}
