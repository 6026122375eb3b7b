//! Tests of electors alongside vip-managers that may stop or lag.

use vip_sim::StoreKind;
use vip_sim::companion::{RunOptions, Violation};
use vip_sim::rules;
use vip_sim::simulation::Simulation;
use vip_sim::trace::Trace;

use crate::violations::assert_no_violation;

const STORES: [StoreKind; 2] = [StoreKind::Consul, StoreKind::Etcd];

#[test]
fn planned_handover_never_happens_while_old_leader_still_has_vip() {
    for store in STORES {
        let broken = None;
        let tally = assert_no_violation(0..200, RunOptions { store, broken });
        for (what, at_least) in [
            ("refused moves", 50),
            ("handovers", 200),
            ("forced moves that left the VIP", 10),
            ("writes that timed out", 50),
            ("handovers for a stopped vip-manager", 10),
        ] {
            assert!(tally.count(what) >= at_least, "{what}: {tally}");
        }
    }
}

#[test]
fn simulation_detects_bugs_injected_into_the_integration_with_vip_manager() {
    let expected = [
        Violation::MovedWithVip(0),
        Violation::Unsettled,
        Violation::LeadsWithoutManager(0),
        Violation::StaysWithoutVip(0),
    ];
    for store in STORES {
        for (rule, expected) in rules::election::COMPANION.into_iter().zip(expected) {
            let broken = Some(rule);
            let run = |seed| RunOptions { store, broken }.run_seed(seed, Trace::default());
            let mut violations = (0..500).filter_map(|seed| run(seed).violation);
            let is_expected = |(_, seen)| RunOptions::kind(&seen) == RunOptions::kind(&expected);
            assert!(violations.any(is_expected), "{rule:?}");
        }
    }
}
