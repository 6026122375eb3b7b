//! Benchmarks of the pure core, which measure the time from an event to the resulting actions.

use std::time::Duration;

use divan::Bencher;
use vip_core::election::call::{Answer, Call, OpId};
use vip_core::election::lease::{Lease, LeaseParams};
use vip_core::election::machine::{Action, Event, Machine, Options, Params};
use vip_core::election::pacing::Pacing;
use vip_core::election::peer::GroupId;
use vip_core::election::session::SessionId;
use vip_core::election::session_record::PreviousSession;
use vip_core::election::store_nouns::StoreNouns;
use vip_core::election::target::{DesiredVipState, VipTarget};
use vip_core::election::time::Timestamp;
use vip_core::vip::announce::Announcing;
use vip_core::vip::reconcile::{Observed, ObservedLink, OwnAddress, Reconciler};
use vip_store::consul::kv::{Entry, KeyRead};
use vip_store::consul::lock::LOCK_FLAG;

const LEASE_PARAMS: LeaseParams =
    LeaseParams::companion(Duration::from_secs(1), Duration::from_secs(10));
const NOW: Timestamp = Timestamp::from_boot(Duration::from_secs(1000));

fn main() {
    divan::main();
}

fn key(index: u64, session: Option<&str>) -> Answer {
    let session = session.map(SessionId::new);
    let value = session.is_some().then(|| b"web2".to_vec());
    let entry = Entry {
        value,
        flags: LOCK_FLAG,
        session,
        create_index: 1,
        modify_index: index,
    };
    let entry = Some(entry);
    Answer::Lock(KeyRead { index, entry }.lock("key"))
}

/// Returns the id of the first store call in `actions` that matches `is_wanted`.
fn op(actions: &[Action], is_wanted: fn(&Call) -> bool) -> OpId {
    let named = actions.iter().find_map(|action| match action {
        Action::Call { op, call, .. } => is_wanted(call).then_some(*op),
        Action::Remember { .. }
        | Action::Send { .. }
        | Action::Vouch { .. }
        | Action::Probe { .. }
        | Action::ProbeNewAddresses { .. }
        | Action::ProbeForHolder { .. }
        | Action::RunHook { .. }
        | Action::KillHook
        | Action::CheckAddress
        | Action::ProbeNeighbours { .. } => None,
    });
    named.unwrap_or(OpId(0))
}

/// Returns a standby that watches another host's lock, and the id of its pending watch.
fn standby() -> (Machine, OpId) {
    let params = Params {
        pacing: Pacing::SINGLE.into(),
        nouns: &StoreNouns::CONSUL,
        lease_params: LEASE_PARAMS,
        value: "web1".into(),
        session_name: "bench".into(),
        group: GroupId(1),
        previous_session: PreviousSession::Nothing,
        confirmed_lock: None,
        options: Options::default(),
    };
    let (mut machine, actions) = Machine::start(params, NOW, 1);
    let mut answer = |actions: &[Action], is_wanted: fn(&Call) -> bool, answer| {
        let op = op(actions, is_wanted);
        machine.step(
            NOW,
            Event::Completed {
                op,
                result: Ok(answer),
            },
        )
    };
    let actions = answer(&actions, |call| *call == Call::Read, key(5, Some("theirs")));
    let actions = answer(
        &actions,
        |call| matches!(call, Call::CreateSession { .. }),
        Answer::Created(SessionId::new("ours")),
    );
    let actions = answer(&actions, |call| *call == Call::Read, key(5, Some("theirs")));
    (machine, op(&actions, Call::is_watch))
}

/// Measures the time from a watch response that shows a released lock to the request that acquires
/// it.
#[divan::bench]
fn watch_to_acquire(bencher: Bencher) {
    bencher
        .with_inputs(standby)
        .bench_values(|(mut machine, op)| {
            machine.step(
                NOW,
                Event::Completed {
                    op,
                    result: Ok(key(6, None)),
                },
            )
        });
}

/// Measures the time from the start of a lease to the step that adds the VIP.
#[divan::bench]
fn lease_to_add(bencher: Bencher) {
    let terms = LeaseParams::managed(Duration::from_secs(3), Duration::from_secs(10));
    let target = VipTarget::HeldUntil(Lease::new(terms, NOW));
    let desired = DesiredVipState { version: 1, target };
    let link = Some(ObservedLink {
        up: true,
        mac: None,
        moves: 0,
    });
    let seen = Observed {
        link,
        vips: Vec::new(),
        prefix: 32,
        ..Observed::default()
    };
    bencher
        .with_inputs(|| {
            let mut reconciler = Reconciler::new(Announcing::of([192, 0, 2, 1].into()));
            reconciler.record_observed(NOW, seen.clone(), OwnAddress::default());
            reconciler
        })
        .bench_values(|mut reconciler| reconciler.next(NOW, &desired));
}
