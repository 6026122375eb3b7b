//! Tests of a leader that lists only itself as voter, because a reboot is about to cost the store
//! its quorum.
//!
//! The sweeps of the other modules run these schedules too, and those with quorum warnings that no
//! shutdown follows.

use vip_core::election::rules::Rule;
use vip_sim::StoreKind;
use vip_sim::invariants::Violation;
use vip_sim::schedule::{has_reboot, has_stray_warnings};
use vip_sim::simulation::Simulation;
use vip_sim::tally::Tally;
use vip_sim::trace::Trace;
use vip_sim::world::{CountedViolations, RunOptions};

use crate::assert_seen;

const MUST_BE_SEEN: [(&str, u64); 6] = [
    ("lone lists", 60),
    ("undisturbed reboots, leader alone", 15),
    ("undisturbed reboots beside a voter", 4),
    ("lone leases used up beside a quorum", 4),
    ("lone leases used up without a quorum", 2),
    ("lone leaders that fell ill", 2),
];

/// For each rule, the kind of violation that must occur when the rule is disabled.
pub(crate) const NOTICED_AS: [(Rule, &str); 8] = [
    (Rule::WarningIsHandled, "a warning answered too early"),
    (Rule::WarnedLeaderListsItself, "address lost to a reboot"),
    (
        Rule::LeaderOnlyListNeedsWarning,
        "a lone list without a warning",
    ),
    (Rule::LeaderOnlyListIsNotFast, "a direct lone list"),
    (Rule::LeaderOnlyListIsConfirmed, "lease beyond its proof"),
    (Rule::WarningWaitsForList, "a warning answered too early"),
    (Rule::WarningExpires, "a lone list stays"),
    (Rule::VoterEndsWarning, "a lone list without a warning"),
];

fn on_both_stores() -> [RunOptions; 2] {
    [StoreKind::Consul, StoreKind::Etcd].map(|store| RunOptions {
        store,
        ..RunOptions::default()
    })
}

fn reboots() -> impl Iterator<Item = u64> {
    (0..).filter(|seed| has_reboot(*seed)).take(200)
}

#[test]
fn reboot_that_breaks_store_quorum_causes_no_outage_or_split_brain() {
    for options in on_both_stores() {
        let mut tally = Tally::default();
        for seed in reboots() {
            let ended = options.run_seed(seed, Trace::default());
            assert_eq!(ended.violation, None, "{}", options.replay(seed, &[]));
            tally.add(&ended.tally);
        }
        let faults = ["kill", "freeze", "host unfit", "pair of hosts cut"];
        assert_seen(&tally, (&faults, 5), &MUST_BE_SEEN);
    }
}

#[test]
fn simulation_detects_bugs_injected_into_the_handling_of_imminent_quorum_loss() {
    for mut options in on_both_stores() {
        for (rule, kind) in NOTICED_AS {
            options.broken = Some(rule);
            let is_noticed = (0..20_000)
                .filter(|seed| has_reboot(*seed) || has_stray_warnings(*seed))
                .filter_map(|seed| options.run_seed(seed, Trace::default()).violation)
                .any(|(_, violation)| violation.kind() == kind);
            assert!(is_noticed, "{rule:?} on {:?}", options.store);
        }
    }
}

#[test]
fn simulation_detects_split_brain_during_reboot_if_takeover_timing_rules_are_disabled() {
    for mut options in on_both_stores() {
        options.counted_violations = CountedViolations::Overlap;
        for rule in [Rule::UnlistedWaitsLonger, Rule::LeaseWithinUnlistedWait] {
            options.broken = Some(rule);
            let is_noticed = reboots()
                .map(|seed| options.run_seed(seed, Trace::default()))
                .filter(|ended| ended.tally.count("lone lists") > 0)
                .any(|ended| matches!(ended.violation, Some((_, Violation::TwoHolders(..)))));
            assert!(is_noticed, "{rule:?} on {:?}", options.store);
        }
    }
}
