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

mod requests;

use alloc::string::String;
use core::time::Duration;

use self::requests::Request;
use super::joining::Joining;
use super::notice::Notice;
use super::planned_move::HandoverPlan;
use super::session::Session;
use super::vacating::Vacating;
use crate::election::backoff::Backoff;
use crate::election::call::OpId;
use crate::election::machine::attempt::Attempt;
use crate::election::machine::{DeadlineReason, MachineContext, State};
use crate::election::note::SessionRecord;
use crate::election::pacing::Pacing;
use crate::election::peer::Datagram;
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::Ending;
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

/// How often a first leader tries to take its tenure back. A list of voters that is under way makes one try fail.
const RETRACTIONS: u8 = 3;

#[derive(Debug)]
pub(crate) struct Resigning {
    pub(crate) session: SessionId,
    /// The session's name for the session record. Empty if the session cannot hold the lock.
    name: String,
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
}

#[derive(Debug)]
enum Step {
    /// Waiting since this instant until the kernel has said that the VIP is off.
    AddressOff(Timestamp),
    /// Waiting until it is written down that the session is spent.
    Spend(OpId),
    /// Waiting until vip-manager has removed the VIP.
    Vacate(Vacating),
    /// Waiting for the store.
    Store(Request, Attempt),
    /// Waiting until the successor says that it leads.
    Receipt(Notice),
    /// The session is gone, and the VIP is not. A host that cannot change its addresses must not
    /// get the lock again.
    Stuck,
}

impl Step {
    /// Returns the step that sends a request at `at`.
    const fn send(request: Request, at: Timestamp) -> Self {
        Self::Store(request, Attempt::Due(at))
    }
}

impl Resigning {
    /// Gives up a session that may hold the lock. Starts with the address.
    pub(crate) fn holding_the_lock(
        session: &Session,
        plan: HandoverPlan,
        led_since: Option<Timestamp>,
        now: Timestamp,
    ) -> Self {
        Self {
            name: session.name.clone(),
            registered: session.candidacy.registered,
            heard_until: Some(now + MANY_TIMEOUT),
            plan,
            led_since,
            step: Step::AddressOff(now),
            ..Self::holding_nothing(session.id.clone(), now)
        }
    }

    /// Gives up a session that may hold the lock, but leaves the key as if nobody had led. After a
    /// release, the next host would not wait as a first leader.
    pub(crate) fn retracting(session: &Session, now: Timestamp) -> Self {
        Self {
            retractions: RETRACTIONS,
            ..Self::holding_the_lock(session, HandoverPlan::default(), None, now)
        }
    }

    /// Gives up a session that holds nothing, or is said to be gone. Starts with the session.
    pub(crate) fn holding_nothing(session: SessionId, now: Timestamp) -> Self {
        Self {
            session,
            name: String::new(),
            registered: false,
            plan: HandoverPlan::default(),
            led_since: None,
            step: Step::send(Request::Destroy, now),
            backoff: Backoff::default(),
            tries: 0,
            hurried: false,
            has_given_away: false,
            is_address_stuck: false,
            heard_until: None,
            retractions: 0,
        }
    }

    /// Gives up the session of a standby that does not hold the lock, as far as it knows. A leader
    /// may be handing over to a candidate at this moment. If the session ended with the lock, all
    /// hosts would have to wait for the lock-delay. So a candidate withdraws, and then reads the lock.
    pub(crate) fn of_standby(session: &Session, now: Timestamp) -> Self {
        let mut resigning = Self::holding_nothing(session.id.clone(), now);
        if session.candidacy.registered {
            resigning.name.clone_from(&session.name);
            resigning.step = Step::send(Request::Withdraw, now);
        }
        resigning
    }

    pub(crate) fn deadline(&self, core: &MachineContext) -> Option<(Timestamp, DeadlineReason)> {
        let next = match &self.step {
            Step::AddressOff(since) => {
                removal_deadline(core, *since).map(|at| (at, DeadlineReason::Retry))
            }
            Step::Spend(_) | Step::Stuck => None,
            Step::Vacate(vacating) => vacating.deadline(),
            Step::Receipt(notice) => Some((notice.due, DeadlineReason::Retry)),
            Step::Store(_, attempt) => attempt.deadline(DeadlineReason::Retry),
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
    fn holds_the_lock(&self) -> bool {
        match &self.step {
            Step::AddressOff(_) | Step::Spend(_) | Step::Vacate(_) => true,
            Step::Store(request, _) => matches!(
                request,
                Request::HandOver(_) | Request::Retract(_) | Request::Release
            ),
            Step::Receipt(_) | Step::Stuck => false,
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
            self.step = Step::send(Request::Destroy, now);
        }
    }

    pub(crate) fn next_state(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
    ) -> Option<State> {
        let terms = core.params.terms;
        if let Step::AddressOff(_) = self.step
            && (core.vip.is_off() || !terms.keeps(Rule::ReleaseAfterAddressOff))
        {
            self.step = if terms.keeps(Rule::SpentSessionNeverLeads) {
                Step::Spend(core.outbox.remember(SessionRecord::Spent {
                    name: self.name.clone(),
                    session: self.session.clone(),
                }))
            } else {
                self.give_away(core, now)
            };
        }
        if let Step::AddressOff(since) = self.step
            && removal_deadline(core, since).is_some_and(|at| at <= now)
        {
            self.is_address_stuck = true;
            self.step = Step::send(Request::Destroy, now);
        }
        if matches!(self.step, Step::Stuck) && (core.vip.is_off() || core.departure.is_stopping()) {
            return Some(State::Joining(Joining::new(core, now)));
        }
        if core.departure.is_stopping() && !self.hurried {
            self.hurried = true;
            self.tries = 0;
            if let Step::Store(Request::Destroy, Attempt::Due(due)) = &mut self.step {
                *due = now;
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
            self.step = Step::send(Request::Destroy, now);
        }
        if let Step::Vacate(vacating) = &mut self.step {
            vacating.send(core, now, &self.session);
            vacating.keep_session_alive(core, now, &self.session);
        }
        self.send_request(core, now);
    }

    /// Returns the step that gives the lock to the successor in one transaction or, without a
    /// successor, to the first host that asks for it.
    fn give_away(&self, core: &MachineContext, now: Timestamp) -> Step {
        if self.retractions > 0 && core.keeps(Rule::TenureIsRetracted) {
            return Step::send(Request::Retract(None), now);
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
            Some(successor) => Step::send(Request::HandOver(successor), now),
            None => Step::send(Request::Release, now),
        }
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
        let must_vacate = core.is_beside_manager() && !self.plan.has_vacated;
        // A release says that no address is up, and a leader that the store has forgotten may still have one.
        let may_release = kept && now >= core.history.forgotten_until();
        self.step = match (may_release, must_vacate) {
            (true, true) => Step::Vacate(Vacating::new(now, self.led_since.unwrap_or(now))),
            (true, false) => self.give_away(core, now),
            (false, _) => Step::send(Request::Destroy, now),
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
}

/// Returns when to stop waiting for a removal that was ordered at `since`, if ever.
fn removal_deadline(core: &MachineContext, since: Timestamp) -> Option<Timestamp> {
    let is_mute = core.params.terms.is_muted_until_gone();
    is_mute.then(|| since + core.queued_timeout(REMOVAL_TIMEOUT))
}
