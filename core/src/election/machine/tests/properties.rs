//! Property tests of the invariants that hold for any sequence of events.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;
use crate::election::candidate::GroupRead;
use crate::election::lock::LockState;

#[derive(Clone, Debug)]
enum Op {
    Pass(u16),
    /// Responds to the n-th request in flight with the k-th possible response.
    Answer(u8, u8),
    /// Sends a duplicate response to a request that has already completed.
    AnswerAgain(u8, u8),
    Report {
        held: bool,
        blocked: bool,
        stale: bool,
    },
    /// Sets whether writing a session record to the runtime directory succeeds.
    Remembers(bool),
    Stop,
}

fn ops() -> impl Strategy<Value = Vec<Op>> {
    let op = prop_oneof![
        6 => (0u16..2000).prop_map(Op::Pass),
        20 => (any::<u8>(), any::<u8>()).prop_map(|(n, k)| Op::Answer(n, k)),
        1 => (any::<u8>(), any::<u8>()).prop_map(|(n, k)| Op::AnswerAgain(n, k)),
        6 => (any::<bool>(), prop::bool::weighted(0.1), prop::bool::weighted(0.1))
            .prop_map(|(held, blocked, stale)| Op::Report { held, blocked, stale }),
        1 => any::<bool>().prop_map(Op::Remembers),
        1 => Just(Op::Stop),
    ];
    prop::collection::vec(op, 1..200)
}

/// Returns a response that Consul might give to `call`. Most responses are successes, so that the
/// machine makes progress.
fn answer(call: &Call, index: u64, choice: u8) -> Result<Answer, Failure> {
    let choice = choice % 16;
    let unkind = [
        FailureKind::Unavailable,
        FailureKind::SessionGone,
        FailureKind::Denied,
        FailureKind::Changed,
        FailureKind::Held,
        FailureKind::LockDelayed,
    ];
    if let Some(kind) = unkind.get(usize::from(choice)) {
        return Err(failure(*kind));
    }
    Ok(match call {
        Call::CreateSession { .. } => Answer::Created(SessionId::new(format!("ours-{index}"))),
        Call::FindSession { name, .. } => {
            Answer::Found((name == "before-0" && choice < 14).then(|| SessionId::new("ours")))
        }
        Call::SessionLockDelay(_) => Answer::LockDelay(Some(D)),
        Call::Read | Call::Watch { .. } | Call::WatchThroughLeader { .. } => {
            Answer::Lock(match choice {
                6 => held(index, "theirs"),
                7 => missing(index),
                8 => abandoned(index),
                9 => released(index),
                // `Watcher::complete` replaces this placeholder with our newest session, if there
                // is one.
                _ => held(index, "newest"),
            })
        }
        Call::RenewSession(_)
        | Call::DestroySession(_)
        | Call::Change(Change::MarkAbandoned { .. })
        | Call::Change(Change::SetVoters { .. })
        | Call::Change(Change::Free { .. })
        | Call::Change(Change::Acquire { .. } | Change::TakeOver { .. })
        | Call::Change(Change::Restore(_) | Change::Vacate(_))
        | Call::Change(Change::Release { .. })
        | Call::Change(Change::HandOver { .. })
        | Call::RegisterLivenessCheck { .. }
        | Call::PassLivenessCheck
        | Call::DeregisterLivenessCheck
        | Call::Change(Change::RegisterCandidate(_) | Change::RegisterDemoted(..))
        | Call::Change(Change::UnregisterCandidate(_))
        | Call::Change(
            Change::DropSwitchover { .. }
            | Change::RecordPausedLeader { .. }
            | Change::RegisterMember
            | Change::UnregisterMember { .. },
        )
        | Call::Depose(_)
        | Call::Change(Change::DetachSession { .. }) => Answer::Done,
        Call::WatchGroup { .. } => Answer::Group(GroupRead {
            index,
            candidates: Vec::new(),
            request: None,
            drained: Vec::new(),
            voters: None,
            witnesses: Vec::new(),
            versions: Vec::new(),
            reports: Vec::new(),
            vip_keys: Default::default(),
            pause: Default::default(),
            known: Vec::new(),
            members: Vec::new(),
            vips: Default::default(),
        }),
    })
}

/// A machine, and what is needed to check its invariants.
struct Watcher {
    bench: Bench,
    issued: BTreeMap<OpId, Timestamp>,
    confirmations: BTreeSet<Timestamp>,
    spent: BTreeSet<SessionId>,
    answered: Vec<(OpId, Call)>,
    index: u64,
    off_since_version: Option<u64>,
}

impl Watcher {
    fn new(lease_params: LeaseParams, before: PreviousSession) -> Self {
        Self {
            bench: Bench::after(lease_params, before),
            issued: BTreeMap::new(),
            confirmations: BTreeSet::new(),
            spent: BTreeSet::new(),
            answered: Vec::new(),
            index: 10,
            off_since_version: None,
        }
    }

    fn own(&self) -> Option<SessionId> {
        self.bench.machine.status().session
    }

    fn complete(&mut self, op: OpId, call: &Call, choice: u8) {
        self.index += 1;
        let mut result = answer(call, self.index, choice);
        let own = self.own();
        if let Ok(Answer::Lock(read)) = &mut result
            && let LockState::Held { by, .. } = &mut read.state
            && *by == SessionId::new("newest")
            && let Some(own) = &own
        {
            by.clone_from(own);
        }
        let proves = match (call, &result) {
            (Call::Change(Change::Acquire { .. } | Change::SetVoters { .. }), Ok(_)) => true,
            (Call::Read, Ok(Answer::Lock(read))) => {
                read.state != LockState::Missing && read.state.holder() == own.as_ref()
            }
            _ => false,
        };
        if proves {
            self.confirmations.insert(self.issued[&op]);
        }
        self.bench.step(Event::Completed { op, result });
    }

    fn apply(&mut self, op: Op) {
        match op {
            Op::Pass(millis) => {
                self.bench.now = self.bench.now + ms(u64::from(millis));
                self.bench.step(Event::DeadlineReached);
            }
            Op::Answer(n, choice) => {
                let count = self.bench.in_flight.len();
                if count > 0 {
                    let (op, call) = self.bench.in_flight.remove(usize::from(n) % count);
                    self.answered.push((op, call.clone()));
                    self.complete(op, &call, choice);
                }
            }
            Op::AnswerAgain(n, choice) => {
                if let Some((op, call)) = self
                    .answered
                    .get(usize::from(n) % self.answered.len().max(1))
                    .cloned()
                {
                    let before = self.bench.machine.status();
                    let mut result = answer(&call, self.index, choice);
                    if let Ok(Answer::Lock(key)) = &mut result {
                        *key = held(key.index, "ours");
                    }
                    self.bench.step(Event::Completed { op, result });
                    let after = self.bench.machine.status();
                    // The step may have acted on a deadline and stopped leading, but a duplicate
                    // response must never start or extend a lease.
                    if matches!(after.phase, Phase::Leading(_)) {
                        assert_eq!(before.phase, after.phase);
                    }
                }
            }
            Op::Report {
                held,
                blocked,
                stale,
            } => {
                let desired = self.bench.machine.desired_vip_state().unwrap();
                let version = desired.version.saturating_sub(u64::from(stale));
                if version == desired.version {
                    self.off_since_version = (!held).then_some(version);
                }
                let blocker = blocked.then_some(Blocker::InterfaceDown);
                self.bench.step(Event::Vip(VipReport {
                    version,
                    held,
                    is_fenced: false,
                    is_bypassed: false,
                    blocker,
                }));
            }
            Op::Remembers(remembers) => self.bench.remembers = remembers,
            Op::Stop => self.bench.step(Event::Stop),
        }
        self.check();
    }

    fn check(&mut self) {
        let now = self.bench.now;
        let desired = self.bench.machine.desired_vip_state().unwrap();
        if let VipTarget::HeldUntil(lease) = desired.target {
            assert!(lease.is_live(now), "held without a live lease");
            assert!(
                self.confirmations.contains(&lease.confirmed_at()),
                "a lease that nothing proves"
            );
            assert!(self.bench.leads());
            assert!(
                !self.spent.contains(&self.own().unwrap()),
                "led by a spent session"
            );
        }
        let mut kinds = BTreeMap::<String, u32>::new();
        for (op, call) in self.bench.in_flight.clone() {
            if self.issued.contains_key(&op) {
                continue;
            }
            self.issued.insert(op, now);
            match &call {
                Call::Change(Change::Release { session, .. })
                | Call::Change(Change::HandOver { session, .. }) => {
                    assert_eq!(desired.target, VipTarget::Absent);
                    assert_eq!(
                        self.off_since_version,
                        Some(desired.version),
                        "released too early"
                    );
                    let spent = |record: &SessionRecord| matches!(record, SessionRecord::Spent { session: id, .. } if id == session);
                    assert!(
                        self.bench.notes.last().is_some_and(spent),
                        "released unremembered"
                    );
                    self.spent.insert(session.clone());
                }
                Call::DestroySession(session) => {
                    self.spent.insert(session.clone());
                }
                Call::Change(Change::Acquire { session, .. })
                | Call::Change(Change::Restore(session) | Change::Vacate(session)) => {
                    assert!(
                        !self.spent.contains(session),
                        "asked for by a spent session"
                    );
                }
                Call::CreateSession { .. }
                | Call::FindSession { .. }
                | Call::RenewSession(_)
                | Call::SessionLockDelay(_)
                | Call::Read
                | Call::Watch { .. }
                | Call::WatchThroughLeader { .. }
                | Call::Change(Change::MarkAbandoned { .. })
                | Call::Change(Change::SetVoters { .. })
                | Call::Change(Change::Free { .. } | Change::TakeOver { .. })
                | Call::RegisterLivenessCheck { .. }
                | Call::PassLivenessCheck
                | Call::DeregisterLivenessCheck
                | Call::WatchGroup { .. }
                | Call::Change(Change::RegisterCandidate(_) | Change::RegisterDemoted(..))
                | Call::Change(Change::UnregisterCandidate(_))
                | Call::Change(
                    Change::DropSwitchover { .. }
                    | Change::RecordPausedLeader { .. }
                    | Change::RegisterMember
                    | Change::UnregisterMember { .. },
                )
                | Call::Depose(_)
                | Call::Change(Change::DetachSession { .. }) => {}
            }
            let name = call.to_string();
            *kinds.entry(name).or_default() += 1;
        }
        assert!(
            kinds.values().all(|count| *count == 1),
            "asked twice in one step: {kinds:?}"
        );
        if let Some((at, reason)) = self.bench.machine.deadline() {
            assert!(at > now, "{reason:?} is due and was not acted on");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, ..ProptestConfig::default() })]

    #[test]
    fn random_events_never_leave_vip_up_without_lease_or_during_lock_release(
        ops in ops(),
        lock_delay in prop_oneof![Just(ms(1000)), Just(ms(3000)), Just(ms(12_000))],
        before in prop_oneof![Just(PreviousSession::Nothing), Just(adoptable()), Just(PreviousSession::Leftover { name: "before-0".into(), session: None })],
    ) {
        let mut watcher = Watcher::new(LeaseParams::managed(lock_delay, T), before);
        watcher.check();
        for op in ops {
            watcher.apply(op);
        }
    }
}
