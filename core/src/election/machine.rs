//! Pure: the election state machine of one group. `step(now, event)` takes an event and returns the
//! actions that the driver must carry out.
//!
//! ```text
//! Adopting ──────────────────────────────┐
//!    │                                   ▼
//!    └► Clearing ─► Preflight ─► Joining ─► Standby ◄──► Leading
//!                                   ▲          │            │
//!                                   └──────────┴─ Resigning ┘─► Stopped
//! ```
//!
//! The diagram shows the life cycle of this host's session in the store. Independently of that
//! cycle, the host is a member of its group, whether or not it has a session.
//!
//! The states are the [`roles`]. Their shared state is in the [`context`], which consists of
//! components with private state: those of this [`host`], the [`store_state`], the [`voters`], the
//! [`heartbeats`] and the VIP [`probes`].
//!
//! Each event updates the machine's state. Then `settle` makes every transition that follows from
//! that state, and sends every request that is due. At most one request of each kind is in flight,
//! except for requests that are repeated without waiting for a response. A response to a request
//! that the machine has abandoned is dropped.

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
mod step_down;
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
pub use self::host::vip_manager::VipManagerState;
pub use self::params::{Options, Params};
pub use self::probes::new_addresses;
pub use self::probes::old_holder::HOLDER_ANSWER_TIME;
pub use self::probes::reachability::GiveUp;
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
pub use self::times::WATCH_DELAY_AFTER_CHANGE;
use crate::election::call::{Answer, Failure, OpId};
use crate::election::lease::Lease;
use crate::election::peer::{Datagram, Message, VoterAnswer};
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::session_record::PreviousSession;
use crate::election::status::{Feature, Outcome, StoreOperation};
use crate::election::target::{DesiredVipState, VipTarget};
use crate::election::time::Timestamp;
use crate::election::voters::VOUCH_GRACE;

/// The timeout of most store requests. Lock confirmations, session renewals, watches and a few
/// other requests have their own timeouts.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a host postpones its less urgent store requests after the lock has gone to a new
/// leader.
///
/// The new leader must read the lock before it can add the VIP. That read takes several times as
/// long if the store is handling another request at the same time.
const LOW_PRIORITY_DELAY: Duration = Duration::from_millis(50);

/// The election state machine of one group.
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
    /// Starts a machine, and returns it with its first actions.
    ///
    /// If the previous process has left a session that can be adopted, the machine first looks that
    /// session up. Otherwise, a daemon that manages the VIP sends no request until the VIP task has
    /// reported that the VIP is off this host.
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

    /// Applies one event, and returns the actions that the driver must carry out as a result.
    pub fn step(&mut self, now: Timestamp, event: Event) -> Vec<Action> {
        self.core.notes.begin_step();
        self.core.vip.set_left_behind(false);
        let has_permit = matches!(event, Event::Permit);
        let was_deaf = self.core.is_deaf(now);
        match event {
            Event::DeadlineReached | Event::Permit => {}
            Event::Completed { op, result } => self.completed(now, op, result),
            Event::Vip(report) => self.core.vip.record_report(report),
            Event::Remembered { op, kept } => {
                if let State::Resigning(resigning) = &mut self.state {
                    resigning.remembered(&self.core, now, op, kept);
                }
            }
            Event::Received {
                at,
                from,
                received: datagram,
            } => {
                // The datagram may have arrived after `now` was read. A promise not to take the
                // lock must not be dated earlier than the heartbeat that requested it.
                self.vouch(now.max(at), from, &datagram);
                let own = self.session();
                if let State::Resigning(resigning) = &mut self.state {
                    resigning.handle_datagram(&self.core, now, &datagram);
                }
                if self
                    .core
                    .accept_handover_notification(own.as_ref(), &datagram)
                {
                    self.member.read_again(now);
                } else {
                    self.core
                        .handle_datagram(now, (at.min(now), from), own.as_ref(), datagram);
                }
            }
            Event::Vouched(answers) => self.vouched(now, &answers),
            Event::Neighbours(neighbours) => {
                self.core.record_neighbours(now, neighbours, self.leads())
            }
            Event::Probed(Some(conflicting_host)) if self.heeds_claims() => {
                self.core.record_conflicting_host(now, conflicting_host)
            }
            Event::NewAddressesProbed(replies) => {
                let times = self.core.failover_times();
                self.core.new_addresses.probed(now, times, &replies);
            }
            Event::Probed(found) => self.core.probed(now, found),
            Event::HolderAnswer {
                requested_at: sent_at,
                found,
            } => {
                self.core.old_holder.answered(sent_at, found);
                if let Some(conflicting_host) = found {
                    self.core.record_conflicting_host(now, conflicting_host);
                }
            }
            Event::AddressChecked { stays_for, is_seen } => {
                if let State::Resigning(resigning) = &mut self.state {
                    resigning.address_checked(&mut self.core, now, stays_for, is_seen);
                } else if let Position::Leading(leading) = &mut self.member.position {
                    leading.address_checked(&mut self.core, now, stays_for, is_seen);
                }
            }
            Event::Reachability {
                leader,
                found,
                is_isolated,
                is_missed,
                is_lost,
            } => {
                let core = &mut self.core;
                let is_leader_heard = core.listener.receives_heartbeats();
                core.connectivity.set_isolated(is_isolated, is_leader_heard);
                core.reachability
                    .record_finding(now, leader, found, is_missed, is_lost);
            }
            Event::Moved(contact) => {
                self.core.moved(now, contact);
                if let State::InSession(session) = &mut self.state {
                    session.candidacy.rewrite(now);
                }
            }
            Event::Health(health) => self.core.health.record_checks(now, health),
            Event::VipManager(state) => self.core.vip_manager.record(now, state),
            Event::HookEnded { op, result } => self.core.hooks.ended(op, result),
            Event::Withdraw => self.core.departure.withdraw(),
            Event::Stop => {
                self.core.departure.stop();
                leave_members(&mut self.core, now);
            }
        }
        if was_deaf && !self.core.is_deaf(now) {
            self.member.beat_now(&mut self.core, now);
        }
        self.settle(now, has_permit);

        self.core.outbox.take()
    }

    /// Passes information to the state machine without running it, so nothing is decided or sent.
    /// The information takes effect in the next call of `step`.
    pub fn observe(&mut self, observation: Observation) {
        match observation {
            Observation::Fence { works } => self.core.vip.set_fence_works(works),
            Observation::VipMuted => self.core.vip.give_up_inherited(),
            Observation::Vouched { at } => {
                self.core.vouching.promise(at);
                self.core.listener.record_delegated_vouch(at);
            }
            Observation::Listened { until } => self.core.listener.was_running(until),
            Observation::Hooks(configured) => self.core.hooks.configure(configured),
        }
    }

    /// Returns whether the caller must report other machines' announcements of the VIP, as
    /// [`Event::Probed`]. Such a report makes this leader step down.
    ///
    /// This is needed only if a new group's first leader has taken over from another program on the
    /// same host, such as keepalived. That leader has probed the VIP in advance, and has skipped
    /// the wait that normally follows the program's removal of the VIP. It watches for a conflict
    /// until that wait would have ended.
    pub fn heeds_claims(&self) -> bool {
        self.core.first_leader.skips_wait() && self.leads()
    }

    /// Returns the session of the leader whose heartbeats this host is monitoring, or else of the
    /// last leader that it has followed.
    pub fn listens_to(&self) -> Option<&SessionId> {
        let listener = &self.core.listener;
        listener.listens_to().or(listener.last_followed())
    }

    /// Returns when, and why, [`step`](Self::step) must be called with [`Event::DeadlineReached`].
    pub fn deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        self.deadlines().into_iter().min()
    }

    /// Returns the next deadline, leaving out the timer that detects missing heartbeats from the
    /// leader. Use this if the caller monitors the heartbeats itself. The caller must then report
    /// [`Observation::Listened`] before the next step.
    pub fn deadline_without_heartbeats(&self) -> Option<(Timestamp, DeadlineReason)> {
        let mut deadlines = self.deadlines();
        deadlines.retain(|(_, reason)| *reason != DeadlineReason::Silence);
        deadlines.into_iter().min()
    }

    /// Returns whether this host's only reaction to a heartbeat would be to promise the leader not
    /// to take the lock. If so, the caller may send that reply itself instead of calling `step`. It
    /// must report such replies as [`Observation::Vouched`] before it next calls `step`.
    pub fn only_vouches(&self) -> bool {
        self.is_voter()
            && self.sees_leader()
            && self.core.receives_leader_heartbeats()
            && !self.core.vouching.is_suspended()
    }

    /// Returns whether this host must answer heartbeats quickly, because its replies extend the
    /// leader's lease and that lease is unusually short.
    pub fn vouches_for_short_lease(&self) -> bool {
        let Some(voters) = self.core.last_list_with_us() else {
            return false;
        };
        // A lease is short if its lock-delay is below the usual one. The leader's last heartbeat
        // gives the freshest evidence of that, but only candidates store heartbeats. Other hosts
        // use the lock-delay that the leader has published in the store.
        let is_quick = self.core.listener.leader_has_short_lease(&self.core.params);
        let is_quick =
            is_quick.unwrap_or(voters.lock_delay < self.core.params.lease_params.lock_delay());
        let stands_by =
            self.takes_part() && (self.core.listener.listens_to().is_some() || self.sees_leader());
        self.is_voter() && stands_by && is_quick
    }

    fn deadlines(&self) -> Vec<(Timestamp, DeadlineReason)> {
        let mut deadlines = Vec::new();
        if let Some(sessionless) = &self.core.sessionless {
            deadlines.push((sessionless.tenure.lease().end(), DeadlineReason::LeaseEnd));
            deadlines.extend(self.core.beat_deadline());
        }
        deadlines.extend(self.new_address_deadline());
        let answer_due_at = self.core.roll_call.deadline();
        deadlines.extend(answer_due_at.map(|at| (at, DeadlineReason::Retry)));
        deadlines.extend(self.core.hooks.deadline(&self.core.vip));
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

    /// Returns the desired state of the VIP, for the VIP task to apply. Returns `None` if this
    /// daemon does not manage the VIP.
    pub fn desired_vip_state(&self) -> Option<DesiredVipState> {
        self.core.vip.desired()
    }

    /// Returns whether this group wants to give up its lock or its candidacy, but is waiting for
    /// its turn ([`Event::Permit`]). Only a limited number of a process's groups may do so at a
    /// time.
    pub const fn wants_permit(&self) -> bool {
        self.core.departure.wants_permit()
    }

    /// Returns whether this group's handover or withdrawal is still in progress, and so counts
    /// against the process's limit on concurrent handovers.
    pub fn uses_permit(&self) -> bool {
        let leading = self.member.leading();
        matches!(&self.state, State::Resigning(resigning) if resigning.uses_permit())
            || leading.is_some_and(|leading| leading.moves.is_pending())
            || self.core.leaving.is_some()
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
            core.problems.record(StoreOperation::Living, &result);
            // A process that has adopted its session registers the check only now. As when it
            // creates a session, it goes without the check if the store refuses that.
            if !core.liveness.may_exist() {
                core.problems.disable_if_refused(Feature::Liveness, &result);
            }
            return;
        }
        if let Some(confirmation) = core.voter_support.completed(now, op, &result) {
            core.problems.record(StoreOperation::Locking, &result);
            core.problems.disable_if_refused(Feature::Voters, &result);
            if let (Some(sent), Some(tenure)) = (confirmation, self.member.tenure()) {
                tenure.confirm(core.tenure_params(), sent.issued_at, now);
            }
            return;
        }
        if let Some(deposed) = core.listener.completed(now, op, &result) {
            core.problems.record(StoreOperation::Deposing, &result);
            core.problems
                .disable_if_refused(Feature::PeerWatch, &result);
            if deposed.is_some() {
                core.notes.deposed = deposed;
                self.member.read_again(now);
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

    /// Returns whether this host is currently watching the lock and the other hosts in the store.
    ///
    /// It does so while it has a session, and also if it has tried and failed to get one. It pauses
    /// while it replaces its session in the normal way, as after a handover. That keeps the store
    /// free for the new leader's requests.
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
            // Each reply echoes the send time of the heartbeat that it answers. A time in the
            // future means that the reply is forged.
            let sent_at = Timestamp::from_sequence(answer.vouch_request);
            if sent_at <= now {
                let support = &mut self.core.voter_support;
                support.vouched(now, sent_at, &answer.by, answer.voter);
                is_answered = true;
            }
        }
        if !is_answered {
            return;
        }
        if !self.leads() {
            self.core.decline_vouching(now);
        } else {
            self.core.extend_by_voters(now, self.member.tenure());
        }
    }

    /// Makes every state transition that is now possible, then sends the requests that are due.
    fn settle(&mut self, now: Timestamp, has_permit: bool) {
        self.now = now;
        self.core.departure.reconsider(has_permit);
        self.core.flaps.update(now);
        self.core.update_roll_call(now);
        self.core.update_skipped_wait(now);
        self.core.update_new_addresses(now);
        self.core.reachability.forget_old_answers(now);
        let longest_wait = self.core.longest_wait();
        self.core.old_holder.forget_old_silence(now, longest_wait);
        self.core.check_sessionless_tenure(now);
        self.update_desired_state();
        while let Some(role) = self.next_state(now) {
            self.enter(now, role);
            self.update_desired_state();
        }
        self.update_desired_state();
        if self.core.sessions.is_lacking() && self.takes_part() {
            self.member.send(&mut self.core, now, None);
        }
        let core = &mut self.core;
        let sent_at = core.voter_support.requested_at();
        match &mut self.state {
            State::Clearing | State::Stopped(_) => {}
            State::Adopting(adopting) => adopting.send(core, now),
            State::Preflight(preflight) => preflight.send(core, now),
            State::Joining(joining) => joining.send(core, now),
            State::InSession(session) => self.member.send(core, now, Some(session)),
            State::Resigning(resigning) => resigning.send(core, now),
        }
        if let Some(sessionless) = &core.sessionless {
            let session = sessionless.session.clone();
            core.beat(now, &session);
        }
        if core.voter_support.requested_at() != sent_at
            && core
                .voter_support
                .lists_no_other_host(&core.params.lease_params)
        {
            core.extend_by_voters(now, self.member.tenure());
        }
        if self.new_address_deadline().is_some_and(|(at, _)| at <= now) {
            let probe = self.core.new_addresses.begin_probe(now);
            self.core.outbox.push(probe);
        }
        // Update the VIP's desired state again, because a leader may just have shortened its lease.
        self.update_desired_state();
    }

    fn update_desired_state(&mut self) {
        let is_kept = match self.state.live_session() {
            Some(_) => self.member.standby().is_some_and(Standby::keeps_address),
            None => matches!(self.state, State::Adopting(_)),
        };
        let lease = self.lease();
        self.core.update_hooks(self.now, lease);
        self.core.vip.set_target(match lease {
            Some(lease) if self.core.hooks.allow_vip() => VipTarget::HeldUntil(lease),
            // The first report will show whether the previous process has left its VIP up.
            Some(_) if self.core.vip.report().is_none() => VipTarget::Kept,
            Some(_) => VipTarget::Absent,
            None if is_kept => VipTarget::Kept,
            None => VipTarget::Absent,
        });
    }

    /// Returns this host's lease if it leads, even if its session has ended.
    fn lease(&self) -> Option<Lease> {
        let sessionless = self
            .core
            .sessionless
            .as_ref()
            .map(|sessionless| &sessionless.tenure);
        let leading = self.state.live_session().and(self.member.leading());
        let tenure = sessionless.or(leading.map(|leading| &leading.tenure))?;
        Some(tenure.lease())
    }

    const fn leads(&self) -> bool {
        self.member.leading().is_some() || self.core.sessionless.is_some()
    }

    const fn is_voter(&self) -> bool {
        self.core.params.options.machine.is_some() && self.core.sessionless.is_none()
    }

    /// Handles a leader's datagram as a voter. Replies to a vouch request with the promise not to
    /// take the lock, unless this host has to stop supporting that leader.
    fn vouch(&mut self, now: Timestamp, to: SocketAddr, datagram: &Datagram) {
        // A leader that is shutting down ignores its successor's heartbeats. If it replied, the
        // successor would come to rely on its replies to extend the lease, and would wait for them
        // for seconds after this process has exited.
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
        if datagram.message == (Message::SteppingDown { group }) {
            standby.review_leader(core, now, &datagram.leader, RECOVERY);
            let session = self.state.live_session();
            if session.is_some_and(|session| session.reaches_store_for(core, now, RECOVERY)) {
                standby.suspend_holder(core, now, &datagram.leader);
            }
        } else if let Message::Heartbeat {
            vouch_request: vouch_request @ 1..,
            ..
        } = datagram.message
        {
            if let Some(session) = self.state.live_session() {
                standby.review_port(core, now, &session.id, &datagram.leader);
            }
            standby.review_leader(core, now, &datagram.leader, VOUCH_GRACE);
            if core.vouching.is_for(&datagram.leader) {
                core.vouching.promise(now);
                core.outbox.push(Action::Vouch { to, vouch_request });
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
            State::Clearing if core.params.confirmed_lock.is_some() => {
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
