//! Pure: this host as a member of its group, either as a standby or as the leader.
//!
//! Every running daemon is a member, even without a session in the store. A member watches the lock
//! and the other hosts. It can also mark a failed leader's lock as released, so that another host
//! can take over. A session is needed only to be a candidate, and to take the lock.

use alloc::vec::Vec;

use super::group_watch::GroupWatch;
use super::leading::Leading;
use super::member_entry::MemberEntry;
use super::pause_record::PauseRecord;
use super::resigning::Resigning;
use super::session::Session;
use super::standby::Standby;
use super::watch::{Hint, Watches};
use crate::election::call::{Answer, Failure, OpId};
use crate::election::machine::probes::first_leader::conflict_reason;
use crate::election::machine::step_down::{HandoverPlan, StepDown};
use crate::election::machine::voters::tenure::Tenure;
use crate::election::machine::{DeadlineReason, MachineContext, State};
use crate::election::session::SessionId;
use crate::election::status::{StepDownReason, StoreOperation};
use crate::election::target::Blocker;
use crate::election::time::Timestamp;

#[derive(Debug)]
pub(crate) struct Member {
    watches: Watches,
    group_watch: GroupWatch,
    entry: MemberEntry,
    pause_record: PauseRecord,
    pub(crate) position: Position,
}

#[derive(Debug)]
pub(crate) enum Position {
    Standby(Standby),
    Leading(Leading),
}

impl Member {
    /// Returns a member that starts as a standby. If the daemon has already read the lock during
    /// startup, the standby uses that result instead of reading it again.
    pub(crate) fn new(core: &mut MachineContext, now: Timestamp) -> Self {
        let mut watches = Watches::new(core, now);
        let standby = match core.params.confirmed_lock.clone() {
            Some(confirmed) => {
                watches.confirmed(confirmed.read.index);
                Standby::after(core, confirmed)
            }
            None => Standby::unknown(now),
        };
        Self {
            watches,
            group_watch: GroupWatch::new(now),
            entry: MemberEntry::new(now),
            pause_record: PauseRecord::default(),
            position: Position::Standby(standby),
        }
    }

    /// Restarts the watches and reads the lock again. Call this when this host gets or loses its
    /// session.
    ///
    /// If a standby is waiting out the lock-delay after a leader has lost the lock, that wait
    /// continues and does not start over.
    pub(crate) fn change_session(
        &mut self,
        core: &MachineContext,
        now: Timestamp,
        is_adopted: bool,
    ) {
        self.watches = Watches::new(core, now);
        self.group_watch = GroupWatch::new(now);
        self.position = Position::Standby(match self.standby() {
            _ if is_adopted => Standby::adopted(now),
            Some(standby) => standby.waiting_on(now),
            None => Standby::unknown(now),
        });
    }

    pub(crate) const fn standby(&self) -> Option<&Standby> {
        match &self.position {
            Position::Standby(standby) => Some(standby),
            Position::Leading(_) => None,
        }
    }

    pub(crate) const fn leading(&self) -> Option<&Leading> {
        match &self.position {
            Position::Leading(leading) => Some(leading),
            Position::Standby(_) => None,
        }
    }

    /// Returns this host's tenure if it leads.
    pub(crate) const fn tenure(&mut self) -> Option<&mut Tenure> {
        match &mut self.position {
            Position::Leading(leading) => Some(&mut leading.tenure),
            Position::Standby(_) => None,
        }
    }

    /// Makes a standby read the lock again at once. Does nothing for a leader.
    pub(crate) fn read_again(&mut self, now: Timestamp) {
        if let Position::Standby(standby) = &mut self.position {
            standby.read_again(now);
        }
    }

    /// Makes the next heartbeat due at once, if this host leads or tries to regain its lease.
    pub(crate) fn beat_now(&mut self, core: &mut MachineContext, now: Timestamp) {
        core.heartbeats.beat_now(now);
        if let Position::Standby(standby) = &mut self.position {
            standby.beat_now(now);
        }
    }

    pub(crate) fn deadlines(
        &self,
        core: &MachineContext,
        session: Option<&Session>,
        into: &mut Vec<(Timestamp, DeadlineReason)>,
    ) {
        into.extend(core.lock_delays.deadline());
        into.extend(core.flaps.deadline());
        self.watches.deadlines(into);
        into.extend(self.group_watch.deadline(core));
        into.extend(self.entry.deadline(core, session));
        into.extend(
            self.pause_record
                .deadline(core, self.serving(core, session)),
        );
        if let Some(standby) = self.standby() {
            standby.deadlines(core, session.map(|session| &session.id), into);
        }
        let Some(session) = session else { return };
        session.deadlines(core, into);
        match &self.position {
            Position::Standby(_) if core.sessionless.is_some() => {}
            Position::Standby(standby) => {
                into.extend(core.listener.deadline());
                into.extend(core.neighbours_due().map(|at| (at, DeadlineReason::CutOff)));
                into.extend(
                    core.reachability
                        .deadline(standby.holder().as_ref(), &core.group),
                );
            }
            Position::Leading(leading) => {
                leading.deadlines(core, &session.id, into);
                into.extend(core.beat_deadline());
            }
        }
    }

    pub(crate) fn send(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        mut session: Option<&mut Session>,
    ) {
        let own = session.as_ref().map(|session| &session.id);
        // Send the datagrams and requests on the critical path of a takeover first.
        match (&mut self.position, own) {
            (Position::Leading(leading), Some(own)) => {
                core.beat(now, own);
                core.check_leader_connectivity(now, leading.tenure.since());
                core.acknowledge_handover(now, own);
                leading.send(core, now, own);
                core.probe_for_conflicting_host(now);
                self.entry
                    .delete_unreachable(core, now, leading.tenure.since());
            }
            (Position::Leading(_), None) => {}
            (Position::Standby(standby), own) => {
                match own {
                    _ if core.sessionless.is_some() => {}
                    Some(own) => {
                        core.listen(now, own, standby.knows_lock(), standby.holder());
                        core.check_standby_connectivity(now, own);
                        core.reachability.report_to_leader(
                            now,
                            own,
                            standby.holder().as_ref(),
                            &core.group,
                            core.params.group,
                            &mut core.outbox,
                        );
                    }
                    None => core.listener.follow(standby.holder()),
                }
                if core.listener.wants_confirmation() && !standby.is_about_to_take_over(core, now) {
                    standby.read_again(now);
                }
                standby.send(core, now, own);
            }
        }
        if let Some(session) = &mut session {
            session.renew(core, now);
            core.refresh_liveness(now, self.leading().is_some() || core.sessionless.is_some());
        }
        self.watches.send(core, now);
        core.lock_delays.send(now, &mut core.outbox);
        self.group_watch.send(core, now);
        if let Some(session) = &mut session {
            session.candidacy.send(core, now, &session.id);
        }
        self.entry.send(core, now, session.as_deref());
        let serving = self.serving(core, session.as_deref());
        self.pause_record.send(core, now, serving);
    }

    /// Returns the ID of `session` if this host leads with it, and may record itself as the paused
    /// leader. While a hook holds the VIP back, it may only if no other leader is recorded.
    fn serving<'a>(
        &self,
        core: &MachineContext,
        session: Option<&'a Session>,
    ) -> Option<&'a SessionId> {
        let is_first = core
            .current_pause()
            .is_some_and(|pause| pause.leader.is_none());
        let serves = self.leading().is_some() && (core.hooks.allow_vip() || is_first);
        session.filter(|_| serves).map(|session| &session.id)
    }

    pub(crate) fn next_state(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        session: &Session,
    ) -> Option<State> {
        if let Some(conflicting_host) = core.first_leader.take_conflicting_host() {
            core.departure
                .record_reason(conflict_reason(conflicting_host));
            return Some(State::Resigning(Resigning::retracting(session, now)));
        }
        if let Position::Standby(standby) = &mut self.position {
            standby.record_successor(&session.id);
        }
        let led_since = self.leading().map(|leading| leading.tenure.since());
        let (reason, plan) = match &mut self.position {
            Position::Leading(leading) if !leading.tenure.lease().is_live(now) => {
                // The lease has expired, but our session may well still hold the lock. This host
                // leads again if the store confirms that.
                core.departure.record_reason(StepDownReason::LeaseExpired);
                core.listener.hold_off(now);
                self.position = Position::Standby(Standby::lapsed(core, now, leading.late));
                return self.next_state(core, now, session);
            }
            Position::Leading(leading) => {
                let StepDown { reason, plan } = leading.resigns_now(core, now, &session.id)?;
                if let StepDownReason::Blocked(blocker) = &reason {
                    core.flaps
                        .record_flap(now, leading.tenure.since(), blocker.clone());
                }
                // Let other hosts acquire the lock first. A stopping, drained or unhealthy host
                // needs no such delay: by the time it is fit again, they have had their chance.
                if !matches!(
                    reason,
                    StepDownReason::Stopping
                        | StepDownReason::Drained
                        | StepDownReason::Unhealthy(_)
                ) {
                    core.flaps.delay_next_acquire(now, &mut core.rng);
                }
                (reason, plan)
            }
            Position::Standby(standby)
                if !core.departure.is_stopping()
                    && standby.confirmations_are_late()
                    && !core.stays_for_pause()
                    && core.eligible(&session.id, None).next().is_some() =>
            {
                core.flaps.record_flap(now, now, Blocker::SlowConsul);
                core.flaps.delay_next_acquire(now, &mut core.rng);
                (
                    StepDownReason::Blocked(Blocker::SlowConsul),
                    HandoverPlan::default(),
                )
            }
            Position::Standby(standby) if core.departure.is_stopping() => {
                if core.params.pacing.leaving_needs_permit {
                    core.departure
                        .take_permit(&core.params.pacing, session.is_renewal_overdue(core, now))?;
                }
                if !standby.may_hold() {
                    core.departure.record_reason(StepDownReason::Stopping);
                    return Some(State::Resigning(Resigning::of_standby(session, now)));
                }
                (StepDownReason::Stopping, HandoverPlan::default())
            }
            Position::Standby(_) => return None,
        };
        core.departure.record_reason(reason);
        let resigning = Resigning::holding_the_lock(session, plan, led_since, now);
        Some(State::Resigning(resigning))
    }

    pub(crate) fn completed(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        op: OpId,
        mut session: Option<&mut Session>,
        result: Result<Answer, Failure>,
    ) -> Option<State> {
        if let Some(session) = &mut session {
            if let Some(is_gone) = session.renewed(core, now, op, self.leading().is_some(), &result)
            {
                return is_gone.then(|| self.session_gone(core, now, session));
            }
            if session
                .candidacy
                .completed(core, now, op, &session.id, &result)
            {
                return None;
            }
        }
        if let Some(is_read) = self.group_watch.completed(core, now, op, &result) {
            if is_read && let Some(session) = session {
                core.end_predecessor(now, &session.id);
                session.candidacy.compare(core, now, &session.id);
            }
            return None;
        }
        let own = session.as_ref().map(|session| &session.id);
        let next = if let Some(hint) = self.watches.completed(core, now, op, &result) {
            core.problems.record(StoreOperation::Watching, &result);
            self.on_watch_result(core, now, own, hint?)
        } else {
            match &mut self.position {
                Position::Standby(standby) => standby.completed(core, now, op, own, result),
                Position::Leading(leading) => leading.completed(core, now, op, own?, result),
            }
        };
        match next? {
            Next::Seen(index) => self.watches.confirmed(index),
            Next::Lead(leading) => {
                if core.hooks.has_before_standby() {
                    core.reachability.excuse_short_silence(now);
                }
                core.reachability.begin_tenure();
                core.old_holder.begin_tenure();
                core.vouching.begin_tenure();
                core.pause.begin_tenure(&core.params.value);
                self.position = Position::Leading(leading);
            }
            Next::StandBy(standby, reason) => {
                core.probe_after_lock_loss(now);
                core.departure.record_reason(reason);
                core.listener.hold_off(now);
                self.position = Position::Standby(standby);
                // This host may have lost the lock because its session has expired. Renew the
                // session now to find out.
                session?.renew_now(now);
            }
            Next::SessionGone => return Some(self.session_gone(core, now, session?)),
        }
        None
    }

    /// Handles the store's report that our session is gone, and destroys the session anyway. If the
    /// report were wrong, the session would live on and block the lock for all hosts, including
    /// this one. The VIP need not be removed first: unlike a release, the end of a session makes
    /// the standbys wait for the lock-delay, and our lease ends before that wait does.
    ///
    /// If peers can extend its lease (vouching), a leader keeps the VIP without a session until the
    /// lease ends. But a leader that is cut off from the VIP's network steps down, because a
    /// standby may have ended the session to replace it. That cannot have happened if the store was
    /// unreachable, so the leader then continues.
    fn session_gone(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        session: &Session,
    ) -> State {
        if self.leading().is_some() {
            core.probe_after_lock_loss(now);
        }
        let standby = Position::Standby(Standby::unknown(now));
        match core::mem::replace(&mut self.position, standby) {
            Position::Leading(leading)
                if core.params.options.machine.is_some()
                    && (!core.connectivity.is_cut_off() || leading.is_confirmation_old(now)) =>
            {
                core.begin_sessionless_tenure(now, &session.id, leading.tenure);
            }
            Position::Leading(_) => {
                core.listener.hold_off(now);
                core.departure.record_reason(StepDownReason::SessionGone);
            }
            standby @ Position::Standby(_) => {
                self.position = standby;
                core.departure.record_reason(StepDownReason::SessionGone);
            }
        }
        State::Resigning(Resigning::holding_nothing(session.id.clone(), now))
    }

    /// Handles the result of a watch on the lock.
    ///
    /// A watch may be stale, so it never starts or extends a lease. At most, it prompts a
    /// consistent read, or an attempt to acquire the lock with a compare-and-swap.
    fn on_watch_result(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        own: Option<&SessionId>,
        hint: Hint,
    ) -> Option<Next> {
        if let Hint::MayHaveChanged(read) = &hint {
            core.record_lock_state(now, read);
        }
        match (&mut self.position, hint) {
            (Position::Standby(standby), Hint::Same(read)) => {
                standby.compare(now, &read);
                None
            }
            (Position::Leading(_), Hint::Same(_)) => None,
            (Position::Standby(standby), Hint::MayHaveChanged(read)) => {
                standby.on_watch_result(core, now, own, &read)
            }
            (Position::Standby(standby), Hint::Restored(_)) => {
                standby.restored(now);
                None
            }
            (Position::Leading(leading), Hint::MayHaveChanged(read) | Hint::Restored(read)) => {
                leading.on_watch_result(core, now, own?, &read);
                None
            }
        }
    }
}

/// What the member must do after the standby or leader has handled a response from the store.
pub(crate) enum Next {
    /// A consistent read has returned this index. The watches continue from it.
    Seen(u64),
    Lead(Leading),
    StandBy(Standby, StepDownReason),
    SessionGone,
}
