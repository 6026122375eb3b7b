//! Tests of the schedules in which an operator pauses a group.

use vip_sim::sweep::sweep;
use vip_sim::world::{OperatorFeature, RunOptions};
use vip_sim::{StoreKind, rules};

use crate::violations::assert_no_violation;

fn options(store: StoreKind) -> RunOptions {
    RunOptions {
        store,
        feature: Some(OperatorFeature::Pause),
        ..RunOptions::default()
    }
}

#[test]
fn pause_keeps_vip_on_its_host_unless_operator_moves_it() {
    for store in [StoreKind::Consul, StoreKind::Etcd] {
        let tally = assert_no_violation(0..150, options(store));
        for what in [
            "acquires by an unfit paused leader",
            "requested moves in a pause",
        ] {
            assert!(tally.count(what) > 5, "{what}: {tally}");
        }
    }
}

#[test]
fn simulation_detects_each_disabled_rule_of_pause() {
    for rule in rules::election::PAUSE {
        let options = RunOptions {
            broken: Some(rule),
            ..options(StoreKind::Consul)
        };
        let failures = sweep(0..3_000, options, 1).failures;
        assert!(!failures.is_empty(), "{rule:?}");
    }
}
