//! Tests of the schedules in which the hosts have `before-leader` and `before-standby`.

use vip_sim::simulation::Simulation;
use vip_sim::trace::Trace;
use vip_sim::world::{OperatorFeature, RunOptions};
use vip_sim::{StoreKind, rules};

use crate::violations::assert_no_violation;

fn options(store: StoreKind) -> RunOptions {
    RunOptions {
        store,
        feature: Some(OperatorFeature::Hooks),
        ..RunOptions::default()
    }
}

#[test]
fn moves_wait_for_hooks() {
    for store in [StoreKind::Consul, StoreKind::Etcd] {
        let tally = assert_no_violation(0..150, options(store));
        for what in [
            "handovers after a hook",
            "moves cancelled by a hook",
            "hooks killed",
        ] {
            assert!(tally.count(what) > 5, "{what}: {tally}");
        }
    }
}

#[test]
fn simulation_detects_each_disabled_rule_of_hooks() {
    let expected = [
        "a VIP before its hook",
        "a VIP before its hook",
        "a hook started too early",
        "a hook outlives its lease",
        "hooks of two hosts overlap",
        "a move after a failed hook",
        "a VIP before its hook",
    ];
    for (rule, expected) in rules::election::HOOKS.into_iter().zip(expected) {
        let options = RunOptions {
            broken: Some(rule),
            ..options(StoreKind::Consul)
        };
        let run = |seed| options.run_seed(seed, Trace::default()).violation;
        let mut violations = (0..500).filter_map(run);
        assert!(
            violations.any(|(_, violation)| violation.kind() == expected),
            "{rule:?}"
        );
    }
}
