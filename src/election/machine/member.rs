//! Pure: a host with a live session, either as a standby or as the leader.

use std::sync::Arc;
use std::time::Duration;

use super::attempt::Series;
use super::candidacy::Candidacy;
use super::leading::{HandoverPlan, Leading};
use super::resigning::Resigning;
use super::standby::Standby;
use super::tenure::Tenure;
use super::watch::{Hint, Watches};
use super::{Core, DeadlineReason, State};
use crate::election::backoff::{Backoff, jitter};
use crate::election::call::{Answer, Call, Failure, FailureKind, OpId, Pending};
use crate::election::lock::{LockProof, NotALock};
use crate::election::session::SessionId;
use crate::election::status::{Doing, Ending, Holder, LockDelay};
use crate::election::target::Blocker;
use crate::election::time::Timestamp;

/// How long a watch may stay open before it is sent again. This covers the seconds of Consul's
/// `wait`, its jitter of a sixteenth, and the way there and back.
pub(super) const WATCH_TIMEOUT: Duration = Duration::from_secs(13);

/// The shortest time between sending a watch that returns without news and sending the next one.
pub(super) const WATCH_PACE: Duration = Duration::from_millis(200);

/// The pause before the next watch if the last one returned with news. The requests that follow
/// from the news go first, and meet less traffic that way. A change during the pause is not missed.
pub(super) const WATCH_DELAY_AFTER_NEWS: Duration = Duration::from_millis(10);

/// How long a host that could not hold the address lets others go first.
pub(super) const DELAY_AFTER_SETBACK: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Member {
    pub(super) session: Session,
    watches: Watches,
    pub(super) candidacy: Candidacy,
    pub(super) position: Position,
}

/// Our session, kept alive by renewals, which prove nothing about the lock.
#[derive(Debug)]
pub(super) struct Session {
    pub(super) id: SessionId,
    name: String,
    /// When the last answered renewal was sent, or the request that created the session.
    proven_at: Option<Timestamp>,
    renewal: Series,
    backoff: Backoff,
}

#[derive(Debug)]
pub(super) enum Position {
    Standby(Standby),
    Leading(Leading),
}

impl Member {
    /// Returns a standby with a session that was requested at `made_at`, if that is known.
    pub(super) fn new(
        core: &Core,
        name: String,
        session: SessionId,
        made_at: Option<Timestamp>,
        now: Timestamp,
    ) -> Self {
        let renew_at = made_at.map_or(now, |at| at + core.renewal_interval());
        Self {
            session: Session {
                id: session,
                name,
                proven_at: made_at,
                renewal: Series::due(renew_at),
                backoff: Backoff::default(),
            },
            watches: Watches::new(core, now),
            candidacy: Candidacy::new(now),
            position: Position::Standby(Standby::unknown(now)),
        }
    }

    /// Does the same for a lock that was proven to be abandoned before the machine ran.
    pub(super) fn after(
        core: &mut Core,
        name: String,
        session: SessionId,
        made_at: Option<Timestamp>,
        now: Timestamp,
        proven: LockProof,
    ) -> Self {
        let mut member = Self::new(core, name, session, made_at, now);
        member.watches.proven(proven.read.index);
        member.position = Position::Standby(Standby::after(core, proven));
        member
    }

    /// Returns a standby that goes on with the session of the previous process.
    pub(super) fn adopted(core: &Core, name: String, session: SessionId, now: Timestamp) -> Self {
        Self {
            position: Position::Standby(Standby::adopted(now)),
            ..Self::new(core, name, session, None, now)
        }
    }

    pub(super) fn holder(&self) -> Option<Holder> {
        match &self.position {
            Position::Standby(standby) => standby.holder().filter(|h| h.session != self.session.id),
            Position::Leading(_) => None,
        }
    }

    /// Returns the time for which this host leads, if it does.
    pub(super) const fn tenure(&mut self) -> Option<&mut Tenure> {
        match &mut self.position {
            Position::Leading(leading) => Some(&mut leading.tenure),
            Position::Standby(_) => None,
        }
    }

    /// Looks at the key at once, unless this host leads.
    pub(super) fn look_again(&mut self, now: Timestamp) {
        if let Position::Standby(standby) = &mut self.position {
            standby.look_again(now);
        }
    }

    pub(super) fn sees_other_leader(&self) -> bool {
        matches!(&self.position, Position::Standby(standby) if standby.sees_leader())
    }

    pub(super) fn vouches_for(&self, core: &Core) -> Option<String> {
        match &self.position {
            Position::Standby(standby) => standby.vouches_for(core),
            Position::Leading(_) => None,
        }
    }

    pub(super) fn not_a_lock(&self) -> Option<&Arc<NotALock>> {
        match &self.position {
            Position::Standby(standby) => standby.not_a_lock(),
            Position::Leading(_) => None,
        }
    }

    pub(super) fn lock_delay(&self, core: &Core) -> Option<LockDelay> {
        match &self.position {
            Position::Standby(standby) => standby.lock_delay(core),
            Position::Leading(_) => None,
        }
    }

    pub(super) fn deadlines(&self, core: &Core, into: &mut Vec<(Timestamp, DeadlineReason)>) {
        into.push(self.session.renewal.deadline(DeadlineReason::Renew));
        into.extend(core.question.deadline());
        into.extend(core.setback_deadline());
        self.watches.deadlines(into);
        self.candidacy.deadlines(core, into);
        match &self.position {
            Position::Standby(standby) => {
                standby.deadlines(core, &self.session.id, into);
                core.listen_deadlines(into);
                into.extend(core.reachability_deadline(standby.holder().as_ref()));
            }
            Position::Leading(leading) => {
                leading.deadlines(core, &self.session.id, into);
                into.extend(core.beat_deadline());
            }
        }
    }

    pub(super) fn send(&mut self, core: &mut Core, now: Timestamp) {
        let id = &self.session.id;
        match &self.position {
            Position::Leading(_) => {
                core.beat(now, id);
                core.send_receipt(now, id);
            }
            Position::Standby(_) if core.carried.is_some() => {}
            Position::Standby(standby) => {
                core.listen(now, id, standby.seen_leader());
                core.look_for_neighbours(now);
                core.tell_reachability(now, id, standby.holder().as_ref());
            }
        }
        if core.peers.wants_proof() {
            self.look_again(now);
        }
        let id = &self.session.id;
        // The requests that a takeover waits for go first.
        match &mut self.position {
            Position::Standby(standby) => standby.send(core, now, id),
            Position::Leading(leading) => leading.send(core, now, id),
        }
        self.session.renew(core, now);
        let leads = matches!(self.position, Position::Leading(_)) || core.carried.is_some();
        core.feed(now, leads);
        self.watches.send(core, now);
        core.send_question(now);
        self.candidacy.send(core, now, &self.session.id);
    }

    pub(super) fn next_state(&mut self, core: &mut Core, now: Timestamp) -> Option<State> {
        let registered = self.candidacy.registered;
        let give_up = |plan: HandoverPlan| {
            State::Resigning(Resigning::holding_the_lock(
                &self.session.name,
                &self.session.id,
                registered,
                plan,
                now,
            ))
        };
        match &self.position {
            Position::Leading(leading) if !leading.tenure.lease.is_live(now) => {
                // The lock may well still be ours. If a proof shows that, this host leads again.
                core.ending = Some(Ending::LeaseExpired);
                core.record_lapse();
                core.peers.hold_off(now);
                self.position = Position::Standby(Standby::in_doubt(now));
                self.next_state(core, now)
            }
            Position::Leading(leading) if core.stopping => {
                core.take_turn(leading.is_proof_old(now))?;
                core.ending = Some(Ending::Stopping);
                Some(give_up(HandoverPlan::default()))
            }
            Position::Leading(leading) => {
                let (ending, plan) = leading.reason_to_resign(core, now, &self.session.id)?;
                core.take_turn(leading.is_proof_old(now))?;
                if let Ending::Blocked(blocker) = &ending {
                    core.record_setback(now, leading.tenure.since, blocker.clone());
                }
                // A host that was not fit may try again as soon as it is fit. By then, the others
                // have had their turn.
                if !matches!(ending, Ending::Drained | Ending::Unhealthy(_)) {
                    core.campaign_after = now + jitter(DELAY_AFTER_SETBACK, &mut core.rng);
                }
                core.ending = Some(ending);
                Some(give_up(plan))
            }
            Position::Standby(standby)
                if !core.stopping
                    && standby.proofs_come_too_late()
                    && core.successor(&self.session.id, None).is_some() =>
            {
                core.record_setback(now, now, Blocker::SlowConsul);
                core.ending = Some(Ending::Blocked(Blocker::SlowConsul));
                core.campaign_after = now + jitter(DELAY_AFTER_SETBACK, &mut core.rng);
                Some(give_up(HandoverPlan::default()))
            }
            Position::Standby(standby) if core.stopping => {
                if core.params.options.in_crowd {
                    core.take_turn(self.session.is_proof_old(core, now))?;
                }
                core.ending = Some(Ending::Stopping);
                if standby.may_hold() {
                    return Some(give_up(HandoverPlan::default()));
                }
                let session = self.session.id.clone();
                Some(State::Resigning(match registered {
                    true => Resigning::of_a_candidate(&self.session.name, session, now),
                    false => Resigning::holding_nothing(session, now),
                }))
            }
            Position::Standby(_) => None,
        }
    }

    pub(super) fn completed(
        &mut self,
        core: &mut Core,
        now: Timestamp,
        op: OpId,
        result: Result<Answer, Failure>,
    ) -> Option<State> {
        if let Some(sent) = self.session.renewal.answered_by(op) {
            let outdated = self.session.proven_at > Some(sent.issued_at);
            if outdated
                && matches!(&result, Err(failure) if failure.kind == FailureKind::Unavailable)
            {
                // A renewal that was sent later has already been answered.
                return None;
            }
            core.note(Doing::Renewing, &result);
            return self.renewed(core, now, sent, result);
        }
        if let Some(hint) = self.watches.completed(core, now, op, &result) {
            core.note(Doing::Watching, &result);
            let next = self.on_watch_result(core, now, hint?);
            return self.next(core, now, next?);
        }
        let session = self.session.id.clone();
        if self.candidacy.completed(core, now, op, &session, &result) {
            return None;
        }
        let next = match &mut self.position {
            Position::Standby(standby) => standby.completed(core, now, op, &session, result),
            Position::Leading(leading) => leading.completed(core, now, op, &session, result),
        };
        self.next(core, now, next?)
    }

    fn next(&mut self, core: &mut Core, now: Timestamp, next: Next) -> Option<State> {
        match next {
            Next::Seen(index) => self.watches.proven(index),
            Next::Lead(leading) => {
                core.begin_to_be_reached();
                self.position = Position::Leading(leading);
            }
            Next::StandBy(standby, ending) => {
                core.ending = Some(ending);
                core.peers.hold_off(now);
                // The session may have died together with the lock. Find out now, not at the next
                // renewal.
                if !self.session.renewal.is_under_way() {
                    self.session.renewal.hurry(now);
                }
                self.position = Position::Standby(standby);
            }
            Next::SessionGone => return Some(self.session_gone(core, now)),
        }
        None
    }

    fn renewed(
        &mut self,
        core: &mut Core,
        now: Timestamp,
        sent: Pending,
        result: Result<Answer, Failure>,
    ) -> Option<State> {
        let next = match result {
            Ok(_) => {
                self.session.backoff.reset();
                core.record_sign_of_life();
                self.session.proven_at = self.session.proven_at.max(Some(sent.issued_at));
                let interval = self.renewal_interval(core);
                match core.params.options.in_crowd {
                    // Groups that renew at the same instant share a request, whenever they got their sessions.
                    true => core.shared_instant(sent.issued_at + interval, interval),
                    false => sent.issued_at + interval,
                }
            }
            Err(failure) if failure.kind == FailureKind::SessionGone => {
                return Some(self.session_gone(core, now));
            }
            Err(_) => {
                self.session.handle_late_renewal(core, now);
                now + self.session.backoff.next(&mut core.rng)
            }
        };
        self.session.renewal.schedule_next(sent, next);
        None
    }

    /// Returns the interval between two renewals. A leader's confirms prove as well as renewals
    /// that it is alive.
    fn renewal_interval(&self, core: &Core) -> Duration {
        match &self.position {
            // This holds as long as they come often enough for the liveness check.
            Position::Leading(_)
                if core.params.terms.confirm_interval() <= core.renewal_interval() =>
            {
                core.params.terms.ttl() / 3
            }
            Position::Standby(_) | Position::Leading(_) => core.renewal_interval(),
        }
    }

    /// Destroys the session, although it is said to be gone. If that were wrong, the session would
    /// live on and keep the lock from everybody, including us. The address need not be off first:
    /// unlike a release, the end of a session is followed by its lock-delay, and our lease is over
    /// before that ends.
    ///
    /// A leader goes on until then, and longer if its voters vouch for it.
    fn session_gone(&mut self, core: &mut Core, now: Timestamp) -> State {
        let standby = Position::Standby(Standby::unknown(now));
        match std::mem::replace(&mut self.position, standby) {
            Position::Leading(leading) if core.params.options.machine.is_some() => {
                core.carry(now, &self.session.id, leading.tenure);
            }
            Position::Leading(_) => {
                core.peers.hold_off(now);
                core.ending = Some(Ending::SessionGone);
            }
            Position::Standby(_) => core.ending = Some(Ending::SessionGone),
        }
        State::Resigning(Resigning::holding_nothing(self.session.id.clone(), now))
    }

    /// Handles what a watch shows. That never decides anything: it only makes us look.
    fn on_watch_result(&mut self, core: &mut Core, now: Timestamp, hint: Hint) -> Option<Next> {
        let own = &self.session.id;
        if let Hint::News(read) = &hint {
            core.record_lock_state(now, read);
        }
        match (&mut self.position, hint) {
            (Position::Standby(standby), Hint::Same(read)) => {
                standby.compare(now, &read);
                None
            }
            (Position::Leading(_), Hint::Same(_)) => None,
            (Position::Standby(standby), Hint::News(read)) => {
                standby.on_watch_result(core, now, own, &read)
            }
            (Position::Standby(standby), Hint::Restored(_)) => {
                standby.restored(now);
                None
            }
            (Position::Leading(leading), Hint::News(read) | Hint::Restored(read)) => {
                leading.on_watch_result(core, now, own, &read);
                None
            }
        }
    }
}

impl Session {
    /// Returns whether another renewal should have been answered by now.
    fn is_proof_old(&self, core: &Core, now: Timestamp) -> bool {
        self.proven_at
            .is_none_or(|at| now >= at + core.renewal_interval() * 2)
    }

    /// Renews the session if that is due. A renewal may take as long as a leader's confirm, so that
    /// a host which is able to lead can keep its session, too.
    fn renew(&mut self, core: &mut Core, now: Timestamp) {
        let terms = core.params.terms;
        let pace = (terms.ttl() / 5).min(core.renewal_interval());
        let renewal = || Call::RenewSession(self.id.clone());
        let counts = terms.longest_answer();
        if self.renewal.send_if_due(core, now, pace, counts, renewal) {
            self.handle_late_renewal(core, now);
        }
    }

    /// Handles a renewal that has failed or is overdue. The liveness check may still be passed as
    /// long as the session's TTL has not run out since the last successful renewal.
    fn handle_late_renewal(&self, core: &mut Core, now: Timestamp) {
        let ttl = core.params.terms.ttl();
        if self.proven_at.is_some_and(|at| now < at + ttl) {
            core.record_sign_of_life();
        }
    }
}

/// What the member must do after one of its parts has handled an answer.
pub(super) enum Next {
    /// A proof was read at this index, which the watches continue from.
    Seen(u64),
    Lead(Leading),
    StandBy(Standby, Ending),
    SessionGone,
}
