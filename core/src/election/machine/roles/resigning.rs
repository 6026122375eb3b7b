//! Pure: giving everything up in the only safe order: first the address, then the lock, then the
//! session.
//!
//! A session that gets here is **spent**. A release that was sent may take effect at any later
//! time. So whatever the store answers, the session is destroyed, and it never leads again, in any
//! process. That it is spent is written down before the release is sent. If it cannot be written
//! down, no release is sent. The session is destroyed at once instead, and everybody waits out its
//! lock-delay.
//!
//! The same happens if a busy kernel does not remove an address that the fence has muted: other groups may keep the session
//! alive for ever. The host then only vouches until the address is off. A process that has started without a fence does
//! nothing to end the session, because its address still answers. A fence that was lost since is hazard H25.

use alloc::borrow::ToOwned;
use alloc::string::String;
use core::time::Duration;

use super::joining::Joining;
use super::notice::Notice;
use super::planned_move::HandoverPlan;
use super::session::Session;
use super::vacating::Vacating;
use crate::election::backoff::Backoff;
use crate::election::call::{Answer, Call, Change, Failure, FailureKind, OpId, Successor};
use crate::election::machine::attempt::Attempt;
use crate::election::machine::{
    CALL_TIMEOUT, DeadlineReason, LOW_PRIORITY_DELAY, MachineContext, State,
};
use crate::election::note::SessionRecord;
use crate::election::pacing::Pacing;
use crate::election::peer::Datagram;
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::{Ending, Outcome, StoreOperation};
use crate::election::target::Blocker;
use crate::election::time::Timestamp;

/// How long a stop waits for the liveness check to be removed. Consul would do that by itself
/// later.
pub(crate) const DEREGISTER_TIMEOUT: Duration = Duration::from_millis(300);

/// How long one of several groups usually waits for the answer to its handover or release. It sends heartbeats for
/// no longer, and no withdrawal waits longer.
const MANY_TIMEOUT: Duration = Pacing::SEVERAL.handover_timeout;

/// How long the lock is kept for a mute address that the kernel does not remove. That is longer than a takeover by a direct
/// list takes, which the end of the session would delay, and shorter than a stop may take.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(3);

/// How often a process that is stopping tries to destroy its session.
const STOPPING_TRIES: u32 = 2;

/// How often a first leader tries to take its tenure back. A list of voters that is under way makes one try fail.
const RETRACTIONS: u8 = 3;

#[derive(Debug)]
pub(crate) struct Resigning {
    pub(crate) session: SessionId,
    /// Whether the session's candidate entry exists.
    registered: bool,
    /// Who should get the lock.
    plan: HandoverPlan,
    /// Since when this host has led, if it has.
    led_since: Option<Timestamp>,
    step: Step,
    backoff: Backoff,
    /// How often the session could not be destroyed. Counted anew when the process begins to stop.
    tries: u32,
    hurried: bool,
    /// Until when heartbeats tell the other hosts that the process is alive, if it sends any.
    heard_until: Option<Timestamp>,
    /// Whether the store has carried out the handover or the release.
    has_given_away: bool,
    /// Whether the session is given up although the address may still be there.
    is_address_stuck: bool,
    /// How many tries are left to mark the lock as vacant, which then takes the place of a release.
    retractions: u8,
    /// Whether the leader has already waited for vip-manager before it resigned.
    has_vacated: bool,
}

#[derive(Debug)]
enum Step {
    /// Leaving the candidates, so that no leader hands over to the session any more.
    Withdraw {
        name: String,
        attempt: Attempt,
    },
    /// Reading whether a leader has handed over to the session before that.
    Look {
        name: String,
        attempt: Attempt,
    },
    /// Waiting until the kernel has said that the address is off.
    AddressOff {
        /// The name of the session, to be written down.
        name: String,
        since: Timestamp,
    },
    /// Waiting until it is written down that the session is spent.
    Spend(OpId),
    /// Waiting until vip-manager has taken the address off.
    Vacate(Vacating),
    HandOver(Successor, Attempt),
    /// Waiting until the successor says that it leads.
    Receipt(Notice),
    Release(Attempt),
    /// Reading the index of the lock, and then marking it as vacant at that index.
    Retract(Option<u64>, Attempt),
    Destroy(Attempt),
    /// The session is gone, and the address is not. A host that cannot change it must not get the lock again.
    Stuck,
    /// The process is stopping, and removes its liveness check.
    Deregister(Attempt),
}

impl Step {
    /// Returns the request of a step that consists of one.
    const fn attempt(&self) -> Option<&Attempt> {
        match self {
            Self::Withdraw { attempt, .. }
            | Self::Look { attempt, .. }
            | Self::HandOver(_, attempt)
            | Self::Release(attempt)
            | Self::Retract(_, attempt)
            | Self::Destroy(attempt)
            | Self::Deregister(attempt) => Some(attempt),
            Self::AddressOff { .. }
            | Self::Spend(_)
            | Self::Vacate(_)
            | Self::Receipt(_)
            | Self::Stuck => None,
        }
    }
}

impl Resigning {
    /// Gives up a session that may hold the lock. Starts with the address.
    pub(crate) fn holding_the_lock(
        name: &str,
        session: &SessionId,
        registered: bool,
        plan: HandoverPlan,
        led_since: Option<Timestamp>,
        now: Timestamp,
    ) -> Self {
        Self {
            session: session.clone(),
            registered,
            heard_until: Some(now + MANY_TIMEOUT),
            plan,
            led_since,
            step: Step::AddressOff {
                name: name.to_owned(),
                since: now,
            },
            backoff: Backoff::default(),
            tries: 0,
            hurried: false,
            has_given_away: false,
            is_address_stuck: false,
            retractions: 0,
            has_vacated: false,
        }
    }

    /// Skips the wait for vip-manager, which a planned move has already completed.
    pub(crate) const fn after_vacating(mut self) -> Self {
        self.has_vacated = true;
        self
    }

    /// Gives up a session that may hold the lock, but leaves the key as if nobody had led. After a
    /// release, the next host would not wait as a first leader.
    pub(crate) fn retracting(session: &Session, now: Timestamp) -> Self {
        let (registered, plan) = (session.candidacy.registered, HandoverPlan::default());
        Self {
            retractions: RETRACTIONS,
            ..Self::holding_the_lock(&session.name, &session.id, registered, plan, None, now)
        }
    }

    /// Gives up a session that holds nothing, or is said to be gone. Starts with the session.
    pub(crate) fn holding_nothing(session: SessionId, now: Timestamp) -> Self {
        let step = Step::Destroy(Attempt::Due(now));
        Self {
            session,
            registered: false,
            plan: HandoverPlan::default(),
            led_since: None,
            step,
            backoff: Backoff::default(),
            tries: 0,
            hurried: false,
            has_given_away: false,
            is_address_stuck: false,
            heard_until: None,
            retractions: 0,
            has_vacated: false,
        }
    }

    /// Gives up the session of a candidate that does not hold the lock, as far as it knows. A leader
    /// may be handing over to it at this moment. If the session ended with the lock, everybody would
    /// have to wait for the lock-delay. So the host leaves the candidates, and then looks.
    pub(crate) fn of_a_candidate(name: &str, session: SessionId, now: Timestamp) -> Self {
        let step = Step::Withdraw {
            name: name.to_owned(),
            attempt: Attempt::Due(now),
        };
        Self {
            step,
            ..Self::holding_nothing(session, now)
        }
    }

    pub(crate) fn deadline(&self, core: &MachineContext) -> Option<(Timestamp, DeadlineReason)> {
        let next = match &self.step {
            Step::AddressOff { since, .. } => {
                removal_deadline(core, *since).map(|at| (at, DeadlineReason::Retry))
            }
            Step::Spend(_) | Step::Stuck => None,
            Step::Vacate(vacating) => vacating.deadline(),
            Step::Receipt(notice) => Some((notice.due, DeadlineReason::Retry)),
            Step::Withdraw { attempt, .. }
            | Step::Look { attempt, .. }
            | Step::HandOver(_, attempt)
            | Step::Release(attempt)
            | Step::Retract(_, attempt)
            | Step::Destroy(attempt)
            | Step::Deregister(attempt) => attempt.deadline(DeadlineReason::Retry),
        };
        let beat = core
            .beat_deadline()
            .filter(|(at, _)| self.is_heard(core, *at));
        [next, beat].into_iter().flatten().min()
    }

    /// Returns whether heartbeats should tell the other hosts at `at` that the process is alive. A
    /// process with many groups gives their locks away one after the other. A host that considered
    /// it dead meanwhile would end the session of all of them. This is limited in time, because
    /// this host may be cut off. The wait for vip-manager has its own limit.
    fn is_heard(&self, core: &MachineContext, at: Timestamp) -> bool {
        let until = self.heard_until.filter(|_| self.holds_the_lock());
        core.params.pacing.shares_heartbeats && until.is_some_and(|until| at < until)
            || matches!(self.step, Step::Vacate(_))
    }

    /// Returns whether the session still has the lock, as far as it knows.
    pub(crate) fn holds_the_lock(&self) -> bool {
        match &self.step {
            Step::AddressOff { .. }
            | Step::Spend(_)
            | Step::Vacate(_)
            | Step::HandOver(..)
            | Step::Retract(..)
            | Step::Release(_) => true,
            Step::Withdraw { .. }
            | Step::Look { .. }
            | Step::Receipt(_)
            | Step::Destroy(_)
            | Step::Stuck
            | Step::Deregister(_) => false,
        }
    }

    /// Returns whether this host has led until it began to give the session up.
    pub(crate) const fn has_led(&self) -> bool {
        self.led_since.is_some()
    }

    /// Returns whether other groups should wait: the store or the successor is still busy with this one. Nobody
    /// waits for a group that has to try again.
    pub(crate) fn uses_turn(&self) -> bool {
        matches!(self.step, Step::Receipt(_)) || !self.has_given_away && self.tries == 0
    }

    /// Goes on if this datagram is the successor's receipt.
    pub(crate) fn heard(&mut self, core: &MachineContext, now: Timestamp, said: &Datagram) {
        if matches!(&self.step, Step::Receipt(notice) if notice.is_answered_by(core, said)) {
            self.step = Step::Destroy(Attempt::Due(now));
        }
    }

    pub(crate) fn next_state(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
    ) -> Option<State> {
        let terms = core.params.terms;
        if let Step::AddressOff { name, .. } = &self.step
            && (core.vip.is_off() || !terms.keeps(Rule::ReleaseAfterAddressOff))
        {
            self.step = if terms.keeps(Rule::SpentSessionNeverLeads) {
                Step::Spend(core.outbox.remember(SessionRecord::Spent {
                    name: name.clone(),
                    session: self.session.clone(),
                }))
            } else {
                self.give_away(core, now)
            };
        }
        if let Step::AddressOff { since, .. } = self.step
            && removal_deadline(core, since).is_some_and(|at| at <= now)
        {
            self.is_address_stuck = true;
            self.step = Step::Destroy(Attempt::Due(now));
        }
        if matches!(self.step, Step::Stuck) && (core.vip.is_off() || core.departure.is_stopping()) {
            return Some(State::Joining(Joining::new(core, now)));
        }
        if core.departure.is_stopping() && !self.hurried {
            self.hurried = true;
            self.tries = 0;
            if let Step::Destroy(Attempt::Due(_)) = self.step {
                self.step = Step::Destroy(Attempt::Due(now));
            }
        }
        None
    }

    pub(crate) fn send(&mut self, core: &mut MachineContext, now: Timestamp) {
        if self.is_heard(core, now) {
            core.beat(now, &self.session);
        } else {
            // A process that was frozen may have missed the last heartbeat. It is not due any more.
            self.heard_until = None;
        }
        if let Step::Receipt(notice) = &mut self.step
            && !notice.repeat(core, now, &self.session)
        {
            self.step = Step::Destroy(Attempt::Due(now));
        }
        let (session, registered) = (&self.session, self.registered);
        let timeout = core.queued_timeout(core.params.pacing.handover_timeout);
        let withdraw_timeout = core.queued_timeout(core.params.pacing.withdraw_timeout);
        let withdraw_timeout = withdraw_timeout.min(MANY_TIMEOUT);
        match &mut self.step {
            Step::AddressOff { .. } | Step::Spend(_) | Step::Receipt(_) | Step::Stuck => {}
            Step::Vacate(vacating) => {
                vacating.send(core, now, session, timeout);
                vacating.keep_session_alive(core, now, session);
            }
            Step::Withdraw { attempt, .. } => {
                attempt.send_if_due(&mut core.outbox, now, withdraw_timeout, || {
                    Call::Change(Change::UnregisterCandidate(session.clone()))
                });
            }
            Step::Look { attempt, .. } => {
                attempt.send_if_due(&mut core.outbox, now, withdraw_timeout, || Call::Read);
            }
            Step::HandOver(successor, attempt) => {
                attempt.send_if_due(&mut core.outbox, now, timeout, || {
                    Call::Change(Change::HandOver {
                        session: session.clone(),
                        registered,
                        successor: successor.clone(),
                        requested: self.plan.requested,
                    })
                });
            }
            Step::Release(attempt) => {
                attempt.send_if_due(&mut core.outbox, now, timeout, || {
                    Call::Change(Change::Release {
                        session: session.clone(),
                        registered,
                    })
                });
            }
            Step::Retract(index, attempt) => {
                let (index, voters) = (*index, core.voters_when_taken(true, false));
                attempt.send_if_due(&mut core.outbox, now, timeout, || match index {
                    Some(_) => Call::Change(Change::MarkAbandoned { index, voters }),
                    None => Call::Read,
                });
            }
            Step::Deregister(attempt) => {
                attempt.send_if_due(&mut core.outbox, now, DEREGISTER_TIMEOUT, || {
                    Call::DeregisterLivenessCheck
                });
            }
            Step::Destroy(attempt) => {
                let timeout = self.backoff.patience(CALL_TIMEOUT / 2);
                attempt.send_if_due(&mut core.outbox, now, timeout, || {
                    Call::DestroySession(session.clone())
                });
            }
        }
    }

    /// Returns the step that gives the lock to the successor in one transaction or, without a
    /// successor, to the first host that asks for it.
    fn give_away(&self, core: &MachineContext, now: Timestamp) -> Step {
        if self.retractions > 0 && core.keeps(Rule::TenureIsRetracted) {
            return Step::Retract(None, Attempt::Due(now));
        }
        let to = self.plan.to.as_deref();
        // A successor does not ask the network, so only a host hands over that has had the address, and now has no copy of it.
        let was_refused = matches!(
            core.departure.reason(),
            Some(Ending::Blocked(Blocker::Refused(_)))
        );
        let has_had_it = !was_refused && (self.led_since.is_some() || !core.asks_for_old_holder());
        let may_hand_over = has_had_it && !core.vip.has_foreign_copy();
        let successor =
            (core.has_candidates() && may_hand_over).then(|| core.successor(&self.session, to));
        match successor.flatten() {
            Some(successor) => Step::HandOver(successor, Attempt::Due(now)),
            None => Step::Release(Attempt::Due(now)),
        }
    }

    /// Returns what follows from a failed request if the rule is broken that a spent session never
    /// leads again.
    fn lead_again(
        &self,
        core: &MachineContext,
        now: Timestamp,
        result: &Result<Answer, Failure>,
    ) -> Option<State> {
        let broken = !core.params.terms.keeps(Rule::SpentSessionNeverLeads);
        (broken && result.is_err() && !core.departure.is_stopping()).then(|| {
            // Nothing is written down about this session, so it needs no name.
            State::InSession(Session::adopted(
                core,
                String::new(),
                self.session.clone(),
                now,
            ))
        })
    }

    pub(crate) fn remembered(
        &mut self,
        core: &MachineContext,
        now: Timestamp,
        op: OpId,
        kept: bool,
    ) {
        if !matches!(self.step, Step::Spend(waiting) if waiting == op) {
            return;
        }
        let must_vacate = core.is_beside_manager() && !self.has_vacated;
        // A release says that no address is up, and a leader that the store has forgotten may still have one.
        let may_release = kept && now >= core.history.forgotten_until();
        self.step = match (may_release, must_vacate) {
            (true, true) => Step::Vacate(Vacating::new(now, self.led_since.unwrap_or(now))),
            (true, false) => self.give_away(core, now),
            (false, _) => Step::Destroy(Attempt::Due(now)),
        };
    }

    pub(crate) fn looked(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        stays_for: Option<Duration>,
        is_seen: bool,
    ) {
        if let Step::Vacate(vacating) = &mut self.step
            && vacating.looked(now, stays_for)
        {
            core.vip.set_left_behind(is_seen);
            self.heard_until = Some(now + MANY_TIMEOUT);
            self.step = self.give_away(core, now);
        }
    }

    pub(crate) fn completed(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        op: OpId,
        result: Result<Answer, Failure>,
    ) -> Option<State> {
        let destroy = Step::Destroy(Attempt::Due(now));
        if let Step::Vacate(vacating) = &mut self.step {
            if !vacating.completed(core, now, op, &result) {
                // The lock-delay gives vip-manager its time instead.
                self.step = destroy;
            }
            return None;
        }
        self.step.attempt()?.answered_by(op)?;
        let failure = result.as_ref().err().map(|failure| failure.kind);
        self.step = match &self.step {
            Step::AddressOff { .. }
            | Step::Spend(_)
            | Step::Vacate(_)
            | Step::Receipt(_)
            | Step::Stuck => return None,
            Step::Withdraw { .. } if failure == Some(FailureKind::Unavailable) => destroy,
            Step::Withdraw { name, .. } => Step::Look {
                name: name.clone(),
                attempt: Attempt::Due(now),
            },
            Step::Look { name, .. } => {
                let own_index = self.own_lock_index(core, &result);
                self.heard_until = own_index.map(|_| now + MANY_TIMEOUT);
                own_index.map_or(destroy, |_| Step::AddressOff {
                    name: name.clone(),
                    since: now,
                })
            }
            Step::Retract(..) => match self.own_lock_index(core, &result) {
                Some(index) => Step::Retract(Some(index), Attempt::Due(now)),
                None if failure.is_some() && self.retractions > 1 => {
                    self.retractions -= 1;
                    Step::Retract(None, Attempt::Due(now))
                }
                None => destroy,
            },
            Step::HandOver(..) | Step::Release(_) => {
                core.problems.record(StoreOperation::Locking, &result);
                self.has_given_away = result.is_ok();
                if let Some(role) = self.lead_again(core, now, &result) {
                    return Some(role);
                }
                self.after_giving_away(core, now, failure)
            }
            Step::Destroy(_) => {
                core.problems.record(StoreOperation::Leaving, &result);
                let is_gone = failure.is_none_or(|kind| kind == FailureKind::SessionGone);
                return self.after_destroying(core, now, is_gone);
            }
            // If this has failed, Consul removes the check by itself after a while.
            Step::Deregister(_) => return Some(State::Stopped(Outcome::Stopped)),
        };
        None
    }

    /// Returns the index of the lock if a read shows that this session holds it.
    fn own_lock_index(
        &self,
        core: &MachineContext,
        result: &Result<Answer, Failure>,
    ) -> Option<u64> {
        let Ok(Answer::Lock(read)) = result else {
            return None;
        };
        let is_ours = read.state.holder() == Some(&self.session) && !core.history.is_old(read);
        read.state.index().filter(|_| is_ours)
    }

    /// Returns the step that follows the response to a handover or a release.
    fn after_giving_away(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        failure: Option<FailureKind>,
    ) -> Step {
        let destroy_later = Step::Destroy(Attempt::Due(now + LOW_PRIORITY_DELAY));
        match (&self.step, failure) {
            (Step::HandOver(successor, _), None) => {
                core.notes.record_handover(successor.value.clone());
                Notice::send(core, now, &self.session, &successor.session)
                    .map_or(destroy_later, Step::Receipt)
            }
            (_, None) => destroy_later,
            // After `Unavailable`, the handover may have been carried out, or may still be.
            (Step::HandOver(..), Some(kind)) if kind != FailureKind::Unavailable => {
                Step::Release(Attempt::Due(now))
            }
            // We may have lost the rights to the candidate entry, but not those to the lock.
            (_, Some(FailureKind::Denied)) if self.registered => {
                self.registered = false;
                Step::Release(Attempt::Due(now))
            }
            // The end of the session gives the lock up too, but the next leader must then wait out
            // the lock-delay.
            (_, Some(_)) => Step::Destroy(Attempt::Due(now)),
        }
    }

    /// Handles the response to the request that destroys the session.
    fn after_destroying(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        is_gone: bool,
    ) -> Option<State> {
        self.tries += 1;
        if !is_gone {
            core.sessions.record_lack();
        }
        self.step = match (is_gone, core.departure.is_stopping()) {
            (true, true) => {
                core.outbox.remember(SessionRecord::Nothing);
                if !core.liveness.may_exist() {
                    return Some(State::Stopped(Outcome::Stopped));
                }
                Step::Deregister(Attempt::Due(now))
            }
            (true, false) if self.is_address_stuck => {
                core.sessions.record_lack();
                Step::Stuck
            }
            (true, false) => return Some(State::Joining(Joining::new(core, now))),
            (false, true) if self.tries >= STOPPING_TRIES => {
                return Some(State::Stopped(Outcome::SessionLeft));
            }
            (false, _) => Step::Destroy(Attempt::Due(now + self.backoff.next(&mut core.rng))),
        };
        None
    }
}

/// Returns when to stop waiting for a removal that was ordered at `since`, if ever.
fn removal_deadline(core: &MachineContext, since: Timestamp) -> Option<Timestamp> {
    let is_mute = core.params.terms.is_muted_until_gone();
    is_mute.then(|| since + core.queued_timeout(REMOVAL_TIMEOUT))
}
