//! Tests of the daemons' reactions to a dead switch port, a VIP conflict and a previous leader that
//! still answers, and of `reclaim-after`.
//!
//! The sweeps of the other modules run these schedules too.

use vip_sim::StoreKind;
use vip_sim::rules::ModelRule;
use vip_sim::schedule::has_neighbours;
use vip_sim::simulation::Simulation;
use vip_sim::tally::Tally;
use vip_sim::trace::Trace;
use vip_sim::world::RunOptions;

use crate::assert_seen;

const STORES: [StoreKind; 2] = [StoreKind::Consul, StoreKind::Etcd];

const MUST_BE_SEEN: [(&str, u64); 5] = [
    ("standbys that found their port dead", 100),
    ("addresses that missed a question", 30),
    ("addresses withheld", 10),
    ("reclaims", 20),
    ("reclaims after a rest", 5),
];

/// For each rule, the kind of violation that must occur when the rule is disabled.
const NOTICED_AS: [(ModelRule, &str); 8] = [
    (ModelRule::OnlyRepliesCount, "nobody answers"),
    (ModelRule::DeadPortEndsVouching, "nobody answers"),
    (
        ModelRule::SilenceNeedsThirdMachine,
        "address lost with the store",
    ),
    (ModelRule::StandbyAsksForAddress, "nobody answers"),
    (ModelRule::DeadPortWithdraws, "a candidate with a dead port"),
    (ModelRule::TakenAddressStaysOff, "a taken address added"),
    (
        ModelRule::PreferredHostReclaims,
        "a preferred host waits in vain",
    ),
    (
        ModelRule::ReclaimRestsAfterExpiry,
        "a reclaim without a rest",
    ),
];

fn seeds() -> impl Iterator<Item = u64> {
    (0..).filter(|seed| has_neighbours(*seed)).take(300)
}

pub(crate) fn is_noticed(
    store: StoreKind,
    rule: ModelRule,
    kind: &str,
    seeds: impl Iterator<Item = u64>,
) -> bool {
    let options = RunOptions {
        store,
        broken_in_model: Some(rule),
        ..RunOptions::default()
    };
    let mut violations =
        seeds.filter_map(|seed| options.run_seed(seed, Trace::default()).violation);
    violations.any(|(_, violation)| violation.kind() == kind)
}

#[test]
fn simulated_link_failures_and_ip_conflicts_violate_no_safety_invariant() {
    for store in STORES {
        let options = RunOptions {
            store,
            ..RunOptions::default()
        };
        let mut tally = Tally::default();
        for seed in seeds() {
            let ended = options.run_seed(seed, Trace::default());
            assert_eq!(ended.violation, None, "{}", options.replay(seed, &[]));
            tally.add(&ended.tally);
        }
        assert_seen(
            &tally,
            (&["port cut", "second address taken"], 20),
            &MUST_BE_SEEN,
        );
    }
}

#[test]
fn simulation_detects_bugs_injected_into_network_probing_and_leader_preemption() {
    for store in STORES {
        for (rule, kind) in NOTICED_AS {
            assert!(
                is_noticed(store, rule, kind, seeds()),
                "{rule:?} on {store:?}"
            );
        }
        // A previous leader still answers only after one of the documented hazards, so this rule
        // needs the general schedules.
        let rule = ModelRule::OldHolderIsRecognised;
        assert!(
            is_noticed(store, rule, "two holders", 0..2_000),
            "{rule:?} on {store:?}"
        );
    }
}
