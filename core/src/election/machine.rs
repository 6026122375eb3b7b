//! Pure: the election machine of one group. `step(now, event)` takes an event and returns actions.
//!
//! ```text
//! Adopting ──────────────────────────────┐
//!    │                                   ▼
//!    └► Clearing ─► Preflight ─► Joining ─► Standby ◄──► Leading
//!                                   ▲          │            │
//!                                   └──────────┴─ Resigning ┘─► Stopped
//! ```
//!
//! That is the life of the session. Beside it, the host is a member of its group, with a session or without.
//!
//! The states are the [`roles`]. What they share is in the [`context`], which consists of
//! components with private state: those of this [`host`], the [`store_state`], the [`voters`], the
//! [`heartbeats`] and the VIP [`probes`].
//!
//! Each event changes what the machine knows. Then `settle` makes every transition that follows
//! from it, and sends every request that is due. At most one request of a kind is under way, except
//! for those that are repeated without waiting for an answer. An answer to a request that is no
//! longer waited for is dropped.

mod attempt;
mod context;
mod exchange;
mod heartbeats;
pub(crate) mod host;
mod outbox;
mod params;
mod probes;
mod report;
mod roles;
mod status_notes;
mod store_state;
#[cfg(test)]
mod tests;
mod times;
mod voters;

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use self::context::MachineContext;
pub use self::exchange::{Action, DeadlineReason, Event, Observation};
pub use self::heartbeats::monitor::doubted_at;
pub use self::heartbeats::sender::LONGEST_SPARSE_BEAT;
pub use self::params::{Options, Params};
pub use self::probes::new_addresses;
pub use self::probes::old_holder::HOLDER_ANSWER_TIME;
use self::roles::adopting::Adopting;
use self::roles::joining::Joining;
use self::roles::member::{Member, Position};
use self::roles::member_entry::leave_members;
use self::roles::preflight::Preflight;
use self::roles::resigning::Resigning;
use self::roles::session::Session;
use self::roles::standby::Standby;
pub use self::store_state::removed;
use self::times::RECOVERY;
pub use self::times::WATCH_DELAY_AFTER_NEWS;
use crate::election::call::{Answer, Failure, OpId};
use crate::election::lease::Lease;
use crate::election::note::PreviousSession;
use crate::election::peer::{Datagram, Message, VoterAnswer};
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::{Feature, Outcome, StoreOperation};
use crate::election::target::{VipOrder, VipTarget};
use crate::election::time::Timestamp;
use crate::election::voters::LOYALTY;

/// The timeout of most requests. Confirms, renewals, watches and a few others have their own.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long less urgent requests wait when the lock goes to another leader. They would delay the
/// read with which that leader proves the lock: a read that meets another request on its way takes
/// several times as long.
const LOW_PRIORITY_DELAY: Duration = Duration::from_millis(50);

/// The election of one group.
#[derive(Debug)]
pub struct Machine {
    core: MachineContext,
    state: State,
    member: Box<Member>,
    /// The time of the last step.
    now: Timestamp,
}

#[derive(Debug)]
pub(crate) enum State {
    Adopting(Adopting),
    Clearing,
    Preflight(Preflight),
    Joining(Joining),
    InSession(Session),
    Resigning(Resigning),
    Stopped(Outcome),
}

impl State {
    const fn live_session(&self) -> Option<&Session> {
        if let Self::InSession(session) = self {
            Some(session)
        } else {
            None
        }
    }
}

impl Machine {
    /// Starts a machine, and returns it with its first actions. If there is a session to adopt, the
    /// machine looks for that first. Otherwise, if this daemon manages the address, it sends
    /// nothing before a report says that no address of ours is up.
    pub fn start(params: Params, now: Timestamp, seed: u64) -> (Self, Vec<Action>) {
        let state = match params.previous_session.clone() {
            PreviousSession::Nothing | PreviousSession::Leftover { .. } => State::Clearing,
            PreviousSession::Adoptable { name, session } => {
                State::Adopting(Adopting::new(name, session, now))
            }
        };
        let mut core = MachineContext::new(params, now, seed);
        let member = Box::new(Member::new(&mut core, now));
        let mut machine = Self {
            core,
            state,
            member,
            now,
        };
        machine.settle(now, false);
        let actions = machine.core.outbox.take();
        (machine, actions)
    }

    /// Applies one event and returns everything the driver must do because of it.
    pub fn step(&mut self, now: Timestamp, event: Event) -> Vec<Action> {
        self.core.notes.begin_step();
        self.core.vip.set_left_behind(false);
        let has_permit = matches!(event, Event::Turn);
        match event {
            Event::DeadlineReached | Event::Turn => {}
            Event::Completed { op, result } => self.completed(now, op, result),
            Event::Vip(report) => self.core.vip.record_report(report),
            Event::Remembered { op, kept } => {
                if let State::Resigning(resigning) = &mut self.state {
                    resigning.remembered(&self.core, now, op, kept);
                }
            }
            Event::Heard { at, from, said } => {
                // A promise must not count from before its question.
                self.vouch(now.max(at), from, &said);
                let own = self.session();
                if let State::Resigning(resigning) = &mut self.state {
                    resigning.heard(&self.core, now, &said);
                }
                if self.core.accept_notice(own.as_ref(), &said) {
                    self.member.look_again(now);
                } else {
                    self.core
                        .heard(now, (at.min(now), from), own.as_ref(), said);
                }
            }
            Event::Vouched(answers) => self.vouched(now, &answers),
            Event::Neighbours(neighbours) => {
                self.core.record_neighbours(now, neighbours, self.leads())
            }
            Event::Probed(Some(rival)) if self.heeds_claims() => self.core.meet_rival(now, rival),
            Event::NewAddressesProbed(replies) => {
                let times = self.core.failover_times();
                self.core.new_addresses.probed(now, times, &replies);
            }
            Event::Probed(found) => self.core.probed(now, found),
            Event::HolderAnswer { asked_at, found } => {
                self.core.old_holder.answered(asked_at, found);
                if let Some(rival) = found {
                    self.core.meet_rival(now, rival);
                }
            }
            Event::Looked { stays_for, is_seen } => {
                if let State::Resigning(resigning) = &mut self.state {
                    resigning.looked(&mut self.core, now, stays_for, is_seen);
                } else if let Position::Leading(leading) = &mut self.member.position {
                    leading.looked(&mut self.core, now, stays_for, is_seen);
                }
            }
            Event::Reachability {
                leader,
                found,
                is_isolated,
                is_missed,
            } => {
                let core = &mut self.core;
                let is_leader_heard = core.listener.is_leader_heard();
                core.connectivity.set_isolated(is_isolated, is_leader_heard);
                core.reachability
                    .record_finding(now, leader, found, is_missed);
            }
            Event::Moved(contact) => {
                self.core.moved(now, contact);
                if let State::InSession(session) = &mut self.state {
                    session.candidacy.rewrite(now);
                }
            }
            Event::Health(health) => self.core.health.record_checks(now, health),
            Event::Withdraw => self.core.departure.withdraw(),
            Event::Stop => {
                self.core.departure.stop();
                leave_members(&mut self.core, now);
            }
        }
        self.settle(now, has_permit);

        self.core.outbox.take()
    }

    /// Records a fact for the next step. Unlike a step, this decides nothing and sends nothing.
    pub fn observe(&mut self, observation: Observation) {
        match observation {
            Observation::Fence { works } => self.core.vip.set_fence_works(works),
            Observation::Vouched { at } => {
                self.core.vouching.promise(at);
                self.core.listener.record_delegated_vouch(at);
            }
            Observation::Listened { until } => self.core.listener.was_running(until),
        }
    }

    /// Returns whether this host would give way to a machine that claims the address. The caller reports one as [`Event::Probed`].
    pub fn heeds_claims(&self) -> bool {
        self.core.first_leader.skips_wait() && self.leads()
    }

    /// Returns the session of the leader whose heartbeats the machine waits for, if there is one.
    pub fn listens_to(&self) -> Option<&SessionId> {
        let listener = &self.core.listener;
        listener.listens_to().or(listener.last_followed())
    }

    /// Returns when, and why, [`step`](Self::step) must be called with [`Event::DeadlineReached`].
    pub fn deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        self.deadlines().into_iter().min()
    }

    /// Does the same for a caller that makes sure itself that the leader is not silent, and reports
    /// [`Observation::Listened`] before the next step.
    pub fn deadline_while_heard(&self) -> Option<(Timestamp, DeadlineReason)> {
        let mut deadlines = self.deadlines();
        deadlines.retain(|(_, reason)| *reason != DeadlineReason::Silence);
        deadlines.into_iter().min()
    }

    /// Returns whether the leader's heartbeats would change nothing until the next step, except that this host
    /// vouches. The caller may then do that instead, and reports [`Observation::Vouched`] before that step.
    pub fn only_vouches(&self) -> bool {
        self.is_voter()
            && self.sees_leader()
            && self.core.hears_leader()
            && !self.core.vouching.is_suspended()
    }

    /// Returns whether the leader's short lease rests on the answers of this host.
    pub fn backs_quick_leader(&self) -> bool {
        let Some(voters) = self.core.last_list_with_us() else {
            return false;
        };
        // A heartbeat is newer than the list, but a host that is no candidate keeps none.
        let is_quick = self.core.listener.hears_quick_leader(&self.core.params);
        let is_quick = is_quick.unwrap_or(voters.lock_delay < self.core.params.terms.lock_delay());
        let stands_by =
            self.takes_part() && (self.core.listener.listens_to().is_some() || self.sees_leader());
        self.is_voter() && stands_by && is_quick
    }

    fn deadlines(&self) -> Vec<(Timestamp, DeadlineReason)> {
        let mut deadlines = Vec::new();
        if let Some(carried) = &self.core.carried {
            deadlines.push((carried.tenure.lease().end(), DeadlineReason::LeaseEnd));
            deadlines.extend(self.core.beat_deadline());
        }
        deadlines.extend(self.new_address_deadline());
        if self.takes_part() {
            self.member
                .deadlines(&self.core, self.state.live_session(), &mut deadlines);
        }
        match &self.state {
            State::Clearing | State::InSession(_) | State::Stopped(_) => {}
            State::Adopting(adopting) => deadlines.extend(adopting.deadline(&self.core)),
            State::Preflight(preflight) => deadlines.extend(preflight.deadline()),
            State::Joining(joining) => deadlines.extend(joining.deadline()),
            State::Resigning(resigning) => deadlines.extend(resigning.deadline(&self.core)),
        }
        deadlines
    }

    /// Returns what the VIP task should make true now, or `None` if this daemon does not manage the
    /// address.
    pub fn vip_order(&self) -> Option<VipOrder> {
        self.core.vip.order()
    }

    /// Returns whether this host wants to give up the lock or its candidacy, and waits for [`Event::Turn`].
    /// It keeps both until then.
    pub const fn wants_turn(&self) -> bool {
        self.core.departure.wants_permit()
    }

    /// Returns whether this host is still doing what it has waited for its turn for.
    pub fn uses_turn(&self) -> bool {
        let leading = self.member.leading();
        matches!(&self.state, State::Resigning(resigning) if resigning.uses_turn())
            || leading.is_some_and(|leading| leading.moves.is_pending())
    }

    fn session(&self) -> Option<SessionId> {
        match &self.state {
            State::InSession(session) => Some(session.id.clone()),
            State::Resigning(resigning) => Some(resigning.session.clone()),
            State::Adopting(adopting) => Some(adopting.session.clone()),
            State::Clearing | State::Preflight(_) | State::Joining(_) | State::Stopped(_) => None,
        }
    }

    fn completed(&mut self, now: Timestamp, op: OpId, result: Result<Answer, Failure>) {
        let core = &mut self.core;
        if core.lock_delays.completed(now, op, &result, &mut core.rng) {
            return;
        }
        if core.liveness.completed(op, &result) {
            return core.problems.record(StoreOperation::Living, &result);
        }
        if let Some(proof) = core.backing.completed(now, op, &result) {
            core.problems.record(StoreOperation::Locking, &result);
            core.problems.disable_if_refused(Feature::Voters, &result);
            if let (Some(sent), Some(tenure)) = (proof, self.member.tenure()) {
                tenure.prove(core.tenure_terms(), sent.issued_at, now);
            }
            return;
        }
        if let Some(deposed) = core.listener.completed(now, op, &result) {
            core.problems.record(StoreOperation::Deposing, &result);
            core.problems
                .disable_if_refused(Feature::PeerWatch, &result);
            if deposed.is_some() {
                core.notes.deposed = deposed;
                self.member.look_again(now);
            }
            return;
        }
        if core.sessions.is_lacking() {
            self.member.completed(core, now, op, None, result.clone());
        }
        let next = match &mut self.state {
            State::Clearing | State::Stopped(_) => None,
            State::Adopting(adopting) => adopting.completed(core, now, op, result),
            State::Preflight(preflight) => preflight.completed(core, now, op, result),
            State::Joining(joining) => joining.completed(core, now, op, result),
            State::InSession(session) => {
                self.member.completed(core, now, op, Some(session), result)
            }
            State::Resigning(resigning) => resigning.completed(core, now, op, result),
        };
        if let Some(role) = next {
            self.enter(now, role);
        }
    }

    fn enter(&mut self, now: Timestamp, state: State) {
        let begins = state.live_session();
        let is_adopted = begins.is_some_and(|session| session.is_adopted);
        let has_lacked = begins.is_some() && self.core.sessions.end_lack();
        if self.state.live_session().is_some() || is_adopted || has_lacked {
            self.member.change_session(&self.core, now, is_adopted);
        }
        self.state = state;
    }

    /// Returns whether this host watches its group. It only pauses for the moment that it takes to get another
    /// session if nothing goes wrong: its requests would delay the next leader's.
    fn takes_part(&self) -> bool {
        let core = &self.core;
        self.state.live_session().is_some()
            || core.sessions.is_lacking()
                && !core.departure.is_stopping()
                && core.keeps(Rule::MemberNeedsNoSession)
    }

    fn sees_leader(&self) -> bool {
        self.member.standby().is_some_and(Standby::sees_leader)
    }

    fn vouched(&mut self, now: Timestamp, answers: &[VoterAnswer]) {
        let mut is_answered = false;
        for answer in answers {
            // A question that was not asked yet is forged.
            let asked_at = Timestamp::from_sequence(answer.question);
            if asked_at <= now {
                let backing = &mut self.core.backing;
                backing.vouched(asked_at, &answer.by, answer.voter);
                is_answered = true;
            }
        }
        if !is_answered {
            return;
        }
        if !self.leads() {
            self.core.decline_vouching(now);
        } else {
            self.core.prolong_by_voters(now, self.member.tenure());
        }
    }

    /// Makes every transition that follows from what is known, then sends the requests that are
    /// due.
    fn settle(&mut self, now: Timestamp, has_permit: bool) {
        self.now = now;
        self.core.departure.reconsider(has_permit);
        self.core.flaps.update(now);
        self.core.update_skipped_wait(now);
        self.core.update_new_addresses(now);
        self.core.reachability.forget_old_answers(now);
        let longest_wait = self.core.longest_wait();
        self.core.old_holder.forget_old_silence(now, longest_wait);
        self.core.check_carried(now);
        self.order();
        while let Some(role) = self.next_state(now) {
            self.enter(now, role);
            self.order();
        }
        self.order();
        if self.core.sessions.is_lacking() && self.takes_part() {
            self.member.send(&mut self.core, now, None);
        }
        let core = &mut self.core;
        let asked_at = core.backing.asked_at();
        match &mut self.state {
            State::Clearing | State::Stopped(_) => {}
            State::Adopting(adopting) => adopting.send(core, now),
            State::Preflight(preflight) => preflight.send(core, now),
            State::Joining(joining) => joining.send(core, now),
            State::InSession(session) => self.member.send(core, now, Some(session)),
            State::Resigning(resigning) => resigning.send(core, now),
        }
        if let Some(carried) = &core.carried {
            let session = carried.session.clone();
            core.beat(now, &session);
        }
        if core.backing.asked_at() != asked_at && core.backing.lists_nobody_else(&core.params.terms)
        {
            core.prolong_by_voters(now, self.member.tenure());
        }
        if self.new_address_deadline().is_some_and(|(at, _)| at <= now) {
            let probe = self.core.new_addresses.begin_probe(now);
            self.core.outbox.push(probe);
        }
        // A leader may just have shortened its lease.
        self.order();
    }

    fn order(&mut self) {
        let is_kept = match self.state.live_session() {
            Some(_) => self.member.standby().is_some_and(Standby::keeps_address),
            None => matches!(self.state, State::Adopting(_)),
        };
        self.core.vip.set_target(match self.lease() {
            Some(lease) => VipTarget::HeldUntil(lease),
            None if is_kept => VipTarget::Kept,
            None => VipTarget::Absent,
        });
    }

    /// Returns the lease of this host while it leads, with a session or without.
    fn lease(&self) -> Option<Lease> {
        let carried = self.core.carried.as_ref().map(|carried| &carried.tenure);
        let leading = self.state.live_session().and(self.member.leading());
        let tenure = carried.or(leading.map(|leading| &leading.tenure))?;
        Some(tenure.lease())
    }

    const fn leads(&self) -> bool {
        self.member.leading().is_some() || self.core.carried.is_some()
    }

    const fn is_voter(&self) -> bool {
        self.core.params.options.machine.is_some() && self.core.carried.is_none()
    }

    /// Vouches for a leader that asks for it, or finds out that this has to end.
    fn vouch(&mut self, now: Timestamp, to: SocketAddr, said: &Datagram) {
        // The successor of a leader that stops would list it, and then miss it for seconds.
        let has_led = matches!(&self.state, State::Resigning(resigning) if resigning.has_led());
        let is_gone =
            has_led && self.core.departure.is_stopping() || matches!(self.state, State::Stopped(_));
        if !self.is_voter() || is_gone {
            return;
        }
        let (core, Position::Standby(standby)) = (&mut self.core, &mut self.member.position) else {
            return;
        };
        let group = core.params.group;
        if said.message == (Message::GivingWay { group }) {
            standby.review_leader(core, now, &said.leader, RECOVERY);
            let session = self.state.live_session();
            if session.is_some_and(|session| session.reaches_store_for(core, now, RECOVERY)) {
                standby.suspend_holder(core, now, &said.leader);
            }
        } else if let Message::Heartbeat {
            question: question @ 1..,
            ..
        } = said.message
        {
            if let Some(session) = self.state.live_session() {
                standby.review_port(core, now, &session.id, &said.leader);
            }
            standby.review_leader(core, now, &said.leader, LOYALTY);
            if core.vouching.is_for(&said.leader) {
                core.vouching.promise(now);
                core.outbox.push(Action::Vouch { to, question });
            }
        }
    }

    fn next_state(&mut self, now: Timestamp) -> Option<State> {
        let core = &mut self.core;
        match &mut self.state {
            State::Stopped(_) => None,
            State::Adopting(adopting) => adopting.next_state(core),
            State::Clearing if !core.vip.is_off() => None,
            State::Clearing | State::Preflight(_) if core.departure.is_stopping() => {
                Some(State::Stopped(match core.sessions.has_leftover() {
                    true => Outcome::SessionLeft,
                    false => Outcome::Stopped,
                }))
            }
            State::Clearing if core.params.proven.is_some() => {
                Some(State::Joining(Joining::new(core, now)))
            }
            State::Clearing => Some(State::Preflight(Preflight::new(now))),
            State::Preflight(_) => None,
            State::Joining(joining) => joining.next_state(core),
            State::InSession(session) => self.member.next_state(core, now, session),
            State::Resigning(resigning) => resigning.next_state(core, now),
        }
    }

    fn new_address_deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        let due = self.core.next_new_address_probe()?;
        (!matches!(self.state, State::Stopped(_))).then_some((due, DeadlineReason::Retry))
    }
}
