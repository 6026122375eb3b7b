//! A test bench for the election state machine. The test responds to the machine's requests, and
//! controls its clock.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use super::*;
use crate::election::candidate::{Candidate, GroupRead, Request};
use crate::election::pacing::Pacing;
use crate::election::rules::Rule;

/// A machine under test, its clock, and its store requests that are in flight.
pub(super) struct Bench {
    /// The actions that have started or killed a hook, and that no test has taken yet.
    pub(super) hooks: Vec<Action>,
    pub(super) machine: Machine,
    pub(super) now: Timestamp,
    pub(super) in_flight: Vec<(OpId, Call)>,
    /// The timeout of each request. The bench does not enforce it, so a test may respond later.
    pub(super) timeouts: BTreeMap<OpId, Duration>,
    /// The datagrams that were sent to other hosts, in order.
    pub(super) sent: Vec<Datagram>,
    /// The destination of each datagram in `sent`.
    pub(super) sent_to: Vec<SocketAddr>,
    /// The IDs of the leader's vouch requests that the machine has answered.
    pub(super) vouched: Vec<u64>,
    /// How many times the machine has probed its neighbours to find out whether it is cut off.
    pub(super) neighbour_probes: u32,
    /// The machine's last request to find out which host has the VIP, until a test takes it.
    pub(super) probe: Option<Action>,
    /// Whether the last probe of new VIPs is urgent. `None` if there was no such probe, or a test
    /// has taken it.
    pub(super) new_address_probe: Option<bool>,
    /// The session records that were written, in order.
    pub(super) notes: Vec<SessionRecord>,
    /// Whether writing a session record to the runtime directory succeeds.
    pub(super) remembers: bool,
}

impl Bench {
    pub(super) fn start(lease_params: LeaseParams) -> Self {
        Self::after(lease_params, PreviousSession::Nothing)
    }

    pub(super) fn after(lease_params: LeaseParams, before: PreviousSession) -> Self {
        Self::of(Params {
            previous_session: before,
            ..params(lease_params)
        })
    }

    /// Returns a standby with the session `ours`. It sees `candidates`, and the session `theirs`
    /// holding the lock.
    pub(super) fn with(options: Options, candidates: Vec<Candidate>) -> Self {
        Self::paced_with(Pacing::SINGLE, options, candidates)
    }

    pub(super) fn paced_with(pacing: Pacing, options: Options, candidates: Vec<Candidate>) -> Self {
        Self::with_lease_params(LeaseParams::managed(D, T), pacing, options, candidates)
    }

    pub(super) fn with_lease_params(
        lease_params: LeaseParams,
        pacing: Pacing,
        options: Options,
        candidates: Vec<Candidate>,
    ) -> Self {
        let params = Params {
            options,
            pacing: pacing.into(),
            ..params(lease_params)
        };
        let mut bench = Self::of(params);
        bench.off();
        bench.answer_read(held(5, "theirs"));
        if bench.has_request(Kind::RegisterLivenessCheck) {
            bench.answer(Kind::RegisterLivenessCheck, Ok(Answer::Done));
        }
        bench.answer(
            Kind::CreateSession,
            Ok(Answer::Created(SessionId::new("ours"))),
        );
        bench.answer_read(held(5, "theirs"));
        bench.answer_group(6, candidates, None);
        bench
    }

    /// Returns a host like `with` does, but one that has just become the leader.
    pub(super) fn leading(options: Options, candidates: Vec<Candidate>) -> Self {
        Self::leading_by(LeaseParams::managed(D, T), options, candidates)
    }

    pub(super) fn leading_by(
        lease_params: LeaseParams,
        options: Options,
        candidates: Vec<Candidate>,
    ) -> Self {
        Self::with_lease_params(lease_params, Pacing::SINGLE, options, candidates).elected()
    }

    /// Makes this standby the leader, by letting it acquire a released lock.
    pub(super) fn elected(mut self) -> Self {
        self.answer(Kind::Watch, Ok(Answer::Lock(released(7))));
        self.answer(Kind::Acquire, Ok(Answer::Done));
        self.on();
        assert!(self.leads());
        self
    }

    pub(super) fn of(params: Params) -> Self {
        let now = Timestamp::from_boot(Duration::from_secs(1000));
        let (machine, actions) = Machine::start(params, now, 7);
        let mut bench = Self {
            machine,
            now,
            in_flight: Vec::new(),
            timeouts: BTreeMap::new(),
            sent: Vec::new(),
            sent_to: Vec::new(),
            vouched: Vec::new(),
            neighbour_probes: 0,
            probe: None,
            new_address_probe: None,
            notes: Vec::new(),
            hooks: Vec::new(),
            remembers: true,
        };
        bench.take(actions);
        bench
    }

    /// Returns a standby with the session `ours` whose first consistent read is in flight.
    pub(super) fn standby(lease_params: LeaseParams) -> Self {
        let mut bench = Self::start(lease_params);
        bench.off();
        bench.answer_read(held(5, "theirs"));
        bench.answer(
            Kind::CreateSession,
            Ok(Answer::Created(SessionId::new("ours"))),
        );
        bench
    }

    /// Returns a leader that has just started to lead. Its acquire took no time.
    pub(super) fn leader(lease_params: LeaseParams) -> Self {
        let mut bench = Self::standby(lease_params);
        bench.answer_read(released(6));
        bench.answer(Kind::Acquire, Ok(Answer::Done));
        assert!(bench.leads());
        bench.on();
        bench
    }

    /// Returns the machine's pacing settings, so that a test can change them midway.
    pub(super) fn pacing(&mut self) -> &mut Pacing {
        Arc::make_mut(&mut self.machine.core.params.pacing)
    }

    /// Disables a rule of the protocol from now on, so that a test can show that the rule matters.
    pub(super) fn break_rule(&mut self, rule: Option<Rule>) {
        let lease_params = &mut self.machine.core.params.lease_params;
        *lease_params = rule.map_or(*lease_params, |rule| lease_params.breaking(rule));
    }

    /// Drops the selected requests, as if their responses were lost.
    pub(super) fn lose(&mut self, request: impl Selector) {
        self.in_flight.retain(|(_, call)| !request.selects(call));
    }

    /// Passes an event to the machine. A datagram's arrival time of `Duration::MAX` is replaced by
    /// the current time.
    pub(super) fn step(&mut self, mut event: Event) {
        if let Event::Received { at, .. } = &mut event
            && at.since_boot() == Duration::MAX
        {
            *at = self.now;
        }
        let actions = self.machine.step(self.now, event);
        self.take(actions);
    }

    fn take(&mut self, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Call { op, call, timeout } => {
                    self.in_flight.push((op, call));
                    self.timeouts.insert(op, timeout);
                }
                Action::Send { contact, datagram } => {
                    self.sent_to.push(contact.address);
                    self.sent.push(datagram);
                }
                Action::Vouch { vouch_request, .. } => self.vouched.push(vouch_request),
                Action::ProbeNewAddresses { is_urgent, .. } => {
                    self.new_address_probe = Some(is_urgent)
                }
                Action::RunHook { .. } | Action::KillHook => self.hooks.push(action),
                Action::ProbeNeighbours { .. } => self.neighbour_probes += 1,
                Action::Probe { .. } | Action::ProbeForHolder { .. } | Action::CheckAddress => {
                    self.probe = Some(action)
                }
                Action::Remember { op, record: note } => {
                    let kept = self.remembers;
                    if kept {
                        self.notes.push(note);
                    }
                    self.step(Event::Remembered { op, kept });
                }
            }
        }
    }

    /// Advances time, and steps the machine at every deadline on the way.
    pub(super) fn advance(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some((at, _)) = self.machine.deadline().filter(|(at, _)| *at <= end) {
            self.now = self.now.max(at);
            self.step(Event::DeadlineReached);
        }
        self.now = end;
        self.step(Event::DeadlineReached);
    }

    /// Responds to the selected request, which must be in flight or be sent within 50 ms.
    pub(super) fn answer(&mut self, request: impl Selector, result: Result<Answer, Failure>) {
        if !self.has_request(request.clone()) {
            self.advance(ms(50));
        }
        let op = self.remove(request.clone());
        let op = op.unwrap_or_else(|| panic!("no {request:?} among {:?}", self.in_flight));
        self.step(Event::Completed { op, result });
    }

    pub(super) fn answer_read(&mut self, key: LockRead) {
        self.answer(Kind::Read, Ok(Answer::Lock(key)));
    }

    pub(super) fn answer_group(
        &mut self,
        index: u64,
        candidates: Vec<Candidate>,
        request: Option<Request>,
    ) {
        let read = GroupRead {
            index,
            request,
            ..fixtures::group_read(candidates)
        };
        self.answer(Kind::WatchGroup, Ok(Answer::Group(read)));
    }

    pub(super) fn answer_drained(
        &mut self,
        index: u64,
        candidates: Vec<Candidate>,
        drained: &[&str],
    ) {
        let read = GroupRead {
            index,
            drained: drained.iter().map(ToString::to_string).collect(),
            ..fixtures::group_read(candidates)
        };
        self.answer(Kind::WatchGroup, Ok(Answer::Group(read)));
    }

    pub(super) fn remove(&mut self, request: impl Selector) -> Option<OpId> {
        let at = self
            .in_flight
            .iter()
            .position(|(_, call)| request.selects(call))?;
        Some(self.in_flight.remove(at).0)
    }

    pub(super) fn has_request(&self, request: impl Selector) -> bool {
        self.in_flight.iter().any(|(_, call)| request.selects(call))
    }

    pub(super) fn report(&mut self, held: bool, blocker: Option<Blocker>) {
        if let Some(desired) = self.machine.desired_vip_state() {
            self.step(Event::Vip(VipReport {
                version: desired.version,
                held,
                is_fenced: false,
                is_bypassed: false,
                blocker,
            }));
        }
    }

    pub(super) fn on(&mut self) {
        self.report(true, None);
    }

    pub(super) fn off(&mut self) {
        self.report(false, None);
    }

    pub(super) fn blocked(&mut self) {
        self.report(false, Some(Blocker::InterfaceDown));
    }

    pub(super) fn leads(&self) -> bool {
        matches!(self.machine.status().phase, Phase::Leading(_))
    }

    pub(super) fn lease(&self) -> Lease {
        let status = self.machine.status();
        if let Phase::Leading(lease) = status.phase {
            return lease;
        }
        panic!("not leading: {status:?}");
    }
}
