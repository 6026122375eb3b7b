//! Tests that the simulation exercises every input that the daemon passes to the election.

use std::time::Duration;

use vip_sim::StoreKind;
use vip_sim::fault::{Fault, Symptom};
use vip_sim::schedule::Schedule;
use vip_sim::simulation::Simulation;
use vip_sim::sweep::sweep;
use vip_sim::tally::{Given, Tally};
use vip_sim::trace::Trace;
use vip_sim::world::{OperatorFeature, RunOptions};

#[test]
fn random_simulations_cover_all_state_machine_inputs_that_lack_a_dedicated_test() {
    let several = RunOptions {
        has_several_groups: true,
        ..RunOptions::default()
    };
    let mut tally = sweep(0..200, RunOptions::default(), 1).tally;
    tally.add(&sweep(0..50, several, 1).tally);
    let hooks = RunOptions {
        feature: Some(OperatorFeature::Hooks),
        ..RunOptions::default()
    };
    tally.add(&sweep(0..1, hooks, 1).tally);
    let missing = Given::ALL
        .iter()
        .copied()
        .filter(|input| !tally.has_given(*input));
    // Other tests cover these inputs: the module `companion` the first and the last,
    // `standby_withdraws_from_extending_the_leader_lease_before_it_shuts_down` the second, and the next test the third.
    let expected = [
        Given::Looked,
        Given::Withdraw,
        Given::AddressLost,
        Given::VipManager,
    ];
    assert_eq!(Vec::from_iter(missing), expected);
}

/// Runs the first 40 random schedules that `adapt` accepts and modifies, asserts that none violates
/// an invariant, and returns their statistics.
fn assert_adapted_stay_right(store: StoreKind, adapt: impl Fn(&mut Schedule) -> bool) -> Tally {
    let options = RunOptions {
        store,
        ..RunOptions::default()
    };
    let drawn = (0..10_000).map(|seed| Schedule::draw_on(store, seed));
    let adapted = drawn.filter_map(|mut schedule| adapt(&mut schedule).then_some(schedule));
    let mut tally = Tally::default();
    for schedule in adapted.take(40) {
        let ended = options.run(&schedule, Trace::default());
        if ended.violation.is_some() {
            let trace = options.run(&schedule, Trace::kept()).trace.join("\n");
            panic!("{schedule}{trace}");
        }
        tally.add(&ended.tally);
    }
    assert_eq!(tally.schedules, 40);
    tally
}

#[test]
fn invariants_hold_when_a_host_temporarily_loses_its_own_ip_address() {
    for store in [StoreKind::Consul, StoreKind::Etcd] {
        let tally = assert_adapted_stay_right(store, |schedule| {
            let duration = Duration::from_millis(500 << (schedule.seed % 6));
            schedule.surroundings.lacks_address_after_freeze = Some(duration);
            let mut faults = schedule.faults.iter().map(|timed| timed.fault);
            // Skip schedules with a calm network, which check time limits that depend on
            // heartbeats.
            !schedule.has_calm_network()
                && faults.any(|fault| matches!(fault, Fault::Freeze { .. }))
        });
        assert!(tally.has_given(Given::AddressLost), "{tally}");
    }
}

#[test]
fn leader_hands_over_to_healthy_host_when_its_check_script_warns() {
    let tally = assert_adapted_stay_right(StoreKind::Consul, |schedule| {
        let mut has_warning = false;
        for timed in &mut schedule.faults {
            if let Fault::ServiceDown { symptom, .. } = &mut timed.fault {
                (*symptom, has_warning) = (Symptom::Warning, true);
            }
        }
        has_warning
    });
    assert!(tally.count("handovers to a passing host") >= 5, "{tally}");
}
