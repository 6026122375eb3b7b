//! A machine under test. The test answers its requests, and decides when time passes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use super::*;
use crate::election::candidate::{Candidate, GroupRead, Request};
use crate::election::pacing::Pacing;
use crate::election::rules::Rule;

/// A machine, its clock, and the requests that it waits for.
pub(super) struct Bench {
    pub(super) machine: Machine,
    pub(super) now: Timestamp,
    pub(super) under_way: Vec<(OpId, Call)>,
    /// The timeout of each request. A test may answer later than that.
    pub(super) timeouts: BTreeMap<OpId, Duration>,
    /// The datagrams that were sent to other hosts, in order.
    pub(super) sent: Vec<Datagram>,
    /// Where each of them was sent.
    pub(super) sent_to: Vec<SocketAddr>,
    /// The questions to which it has answered that it vouches.
    pub(super) vouched: Vec<u64>,
    /// How often the machine asked whether this host is cut off.
    pub(super) asked_neighbours: u32,
    /// The question who has the address, until a test takes it.
    pub(super) probe: Option<Action>,
    /// Whether the probe of new VIPs is urgent, until a test takes it.
    pub(super) new_address_probe: Option<bool>,
    /// The notes that were written, in order.
    pub(super) notes: Vec<SessionRecord>,
    /// Whether notes can be written into the runtime directory.
    pub(super) remembers: bool,
}

impl Bench {
    pub(super) fn start(terms: LeaseTerms) -> Self {
        Self::after(terms, PreviousSession::Nothing)
    }

    pub(super) fn after(terms: LeaseTerms, before: PreviousSession) -> Self {
        Self::of(Params {
            previous_session: before,
            ..params(terms)
        })
    }

    /// Returns a standby with the session `ours`, which sees `theirs` lead and these candidates.
    pub(super) fn with(options: Options, candidates: Vec<Candidate>) -> Self {
        Self::paced_with(Pacing::SINGLE, options, candidates)
    }

    pub(super) fn paced_with(pacing: Pacing, options: Options, candidates: Vec<Candidate>) -> Self {
        Self::with_terms(LeaseTerms::managed(D, T), pacing, options, candidates)
    }

    fn with_terms(
        terms: LeaseTerms,
        pacing: Pacing,
        options: Options,
        candidates: Vec<Candidate>,
    ) -> Self {
        let params = Params {
            options,
            pacing: pacing.into(),
            ..params(terms)
        };
        let mut bench = Self::of(params);
        bench.off();
        bench.answer_read(held(5, "theirs"));
        if bench.asks(Kind::RegisterLivenessCheck) {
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

    /// Returns the same host, which has just started to lead.
    pub(super) fn leading(options: Options, candidates: Vec<Candidate>) -> Self {
        Self::leading_by(LeaseTerms::managed(D, T), options, candidates)
    }

    pub(super) fn leading_by(
        terms: LeaseTerms,
        options: Options,
        candidates: Vec<Candidate>,
    ) -> Self {
        Self::with_terms(terms, Pacing::SINGLE, options, candidates).elected()
    }

    /// Lets a standby take the lock that its leader has released.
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
            under_way: Vec::new(),
            timeouts: BTreeMap::new(),
            sent: Vec::new(),
            sent_to: Vec::new(),
            vouched: Vec::new(),
            asked_neighbours: 0,
            probe: None,
            new_address_probe: None,
            notes: Vec::new(),
            remembers: true,
        };
        bench.take(actions);
        bench
    }

    /// Returns a standby with the session `ours` that has asked for its first proof.
    pub(super) fn standby(terms: LeaseTerms) -> Self {
        let mut bench = Self::start(terms);
        bench.off();
        bench.answer_read(held(5, "theirs"));
        bench.answer(
            Kind::CreateSession,
            Ok(Answer::Created(SessionId::new("ours"))),
        );
        bench
    }

    /// Returns a leader that has just started to lead. Its acquire took no time.
    pub(super) fn leader(terms: LeaseTerms) -> Self {
        let mut bench = Self::standby(terms);
        bench.answer_read(released(6));
        bench.answer(Kind::Acquire, Ok(Answer::Done));
        assert!(bench.leads());
        bench.on();
        bench
    }

    /// Returns the pacing, so that a test can change it from now on.
    pub(super) fn pacing(&mut self) -> &mut Pacing {
        Arc::make_mut(&mut self.machine.core.params.pacing)
    }

    /// Breaks a rule from now on, so that a test can show that it would notice.
    pub(super) fn break_rule(&mut self, rule: Option<Rule>) {
        let terms = &mut self.machine.core.params.terms;
        *terms = rule.map_or(*terms, |rule| terms.breaking(rule));
    }

    /// Forgets the selected requests, as if their answers were lost.
    pub(super) fn lose(&mut self, request: impl Selector) {
        self.under_way.retain(|(_, call)| !request.selects(call));
    }

    /// Passes an event on. A datagram that says that it comes at the end of time comes now.
    pub(super) fn step(&mut self, mut event: Event) {
        if let Event::Heard { at, .. } = &mut event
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
                    self.under_way.push((op, call));
                    self.timeouts.insert(op, timeout);
                }
                Action::Send { contact, datagram } => {
                    self.sent_to.push(contact.address);
                    self.sent.push(datagram);
                }
                Action::Vouch { question, .. } => self.vouched.push(question),
                Action::ProbeNewAddresses { is_urgent, .. } => {
                    self.new_address_probe = Some(is_urgent)
                }
                Action::AskNeighbours { .. } => self.asked_neighbours += 1,
                Action::Probe { .. } | Action::AskForHolder { .. } | Action::LookForAddress => {
                    self.probe = Some(action)
                }
                Action::Remember { op, note } => {
                    let kept = self.remembers;
                    if kept {
                        self.notes.push(note);
                    }
                    self.step(Event::Remembered { op, kept });
                }
            }
        }
    }

    /// Lets time pass, and stops at every deadline on the way.
    pub(super) fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some((at, _)) = self.machine.deadline().filter(|(at, _)| *at <= end) {
            self.now = self.now.max(at);
            self.step(Event::DeadlineReached);
        }
        self.now = end;
        self.step(Event::DeadlineReached);
    }

    /// Answers the selected request, which is in flight or is sent within 50 ms.
    pub(super) fn answer(&mut self, request: impl Selector, result: Result<Answer, Failure>) {
        if !self.asks(request.clone()) {
            self.pass(ms(50));
        }
        let op = self.remove(request.clone());
        let op = op.unwrap_or_else(|| panic!("no {request:?} among {:?}", self.under_way));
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
            .under_way
            .iter()
            .position(|(_, call)| request.selects(call))?;
        Some(self.under_way.remove(at).0)
    }

    pub(super) fn asks(&self, request: impl Selector) -> bool {
        self.under_way.iter().any(|(_, call)| request.selects(call))
    }

    pub(super) fn report(&mut self, held: bool, blocker: Option<Blocker>) {
        if let Some(order) = self.machine.vip_order() {
            self.step(Event::Vip(VipReport {
                version: order.version,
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
