//! Tests of the manual's scenarios: a failing `prefer` check, a key's first leader, a migration
//! from keepalived, a manually added VIP, and a restart without a session record.
//!
//! The sweeps of the other modules run these schedules too.

use vip_core::election::rules::Rule;
use vip_sim::StoreKind;
use vip_sim::rules::ModelRule;
use vip_sim::schedule::has_scenario;
use vip_sim::simulation::Simulation;
use vip_sim::tally::Tally;
use vip_sim::trace::Trace;
use vip_sim::world::RunOptions;

use crate::{assert_seen, reboots};

const STORES: [StoreKind; 2] = [StoreKind::Consul, StoreKind::Etcd];

const MUST_BE_SEEN: [(&str, u64); 14] = [
    ("handovers for a shared failure", 2),
    ("handovers to a passing host", 20),
    ("checks that fail on all hosts", 5),
    ("switchovers between failing hosts", 1),
    ("first waits in silence", 30),
    ("first waits after an answer", 15),
    ("first waits after a retraction", 5),
    ("migrations without an outage", 5),
    ("rivals heard by their claim", 5),
    ("rivals heard by a question", 1),
    ("first leaders that gave way", 5),
    ("tenures taken back", 5),
    ("sessions of a predecessor ended", 3),
    ("releases beside a foreign address", 10),
];

/// For each rule, the kind of violation that must occur when the rule is disabled.
const NOTICED_AS: [(Rule, &str); 10] = [
    (
        Rule::SuccessorWaitsForInterval,
        "a second move for a shared failure",
    ),
    (Rule::FailingLeaderHandsOver, "a failing leader stays"),
    (Rule::SuccessorPasses, "a handover to a failing host"),
    (Rule::FirstLeaderWaits, "a first wait cut short"),
    (Rule::AnswerLengthensWait, "a first wait cut short"),
    (Rule::NamedHostPrepares, "an outage in a migration"),
    (Rule::OnlyNamedHostPrepares, "a first wait cut short"),
    (
        Rule::PreparedLeaderStepsDown,
        "a first leader beside a rival",
    ),
    (Rule::TenureIsRetracted, "a tenure not taken back"),
    (Rule::PredecessorIsEnded, "a predecessor's entry stays"),
];

/// Returns whether a test here or in [`reboots`] disables `rule`, and expects a specific violation.
pub(crate) fn has_own_test(rule: Rule) -> bool {
    let mut tested = NOTICED_AS.iter().chain(&reboots::NOTICED_AS);
    tested.any(|(tested, _)| *tested == rule)
}

fn seeds() -> impl Iterator<Item = u64> {
    (0..).filter(|seed| has_scenario(*seed)).take(200)
}

#[test]
fn simulation_covers_the_scenarios_from_the_manual_without_violating_an_invariant() {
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
        assert_seen(&tally, (&["kill", "store silent"], 10), &MUST_BE_SEEN);
    }
}

#[test]
fn simulation_reports_the_expected_violation_for_each_injected_election_bug() {
    for store in STORES {
        let of_election = NOTICED_AS.map(|(rule, kind)| (RunOptions::breaking(rule), kind));
        let hides_copy = RunOptions {
            broken_in_model: Some(ModelRule::NoHandoverBesideCopy),
            ..RunOptions::default()
        };
        let of_model = (hides_copy, "a handover beside a foreign address");
        for (options, kind) in of_election.into_iter().chain([of_model]) {
            let options = RunOptions { store, ..options };
            let is_noticed = seeds()
                .filter_map(|seed| options.run_seed(seed, Trace::default()).violation)
                .any(|(_, violation)| violation.kind() == kind);
            assert!(is_noticed, "{options:?}");
        }
    }
}
