//! Tests with a store that takes up to a second for every response. The sweeps of the other modules
//! run these schedules too.

use vip_sim::StoreKind;
use vip_sim::rules::ModelRule;
use vip_sim::schedule::has_slow_store;
use vip_sim::simulation::Simulation;
use vip_sim::tally::Tally;
use vip_sim::trace::Trace;
use vip_sim::world::RunOptions;

use crate::assert_seen;

const STORES: [StoreKind; 2] = [StoreKind::Consul, StoreKind::Etcd];

fn seeds() -> impl Iterator<Item = u64> {
    (0..).filter(|seed| has_slow_store(*seed)).take(100)
}

#[test]
fn leader_is_stable_if_store_responds_within_one_second() {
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
        let seen = [
            ("looks at a leader beside a slow store", 500),
            ("failovers", 30),
        ];
        assert_seen(&tally, (&["host crash", "freeze"], 10), &seen);
    }
}

#[test]
fn simulation_detects_unstable_leadership_if_daemon_is_made_to_ignore_slow_responses() {
    for store in STORES {
        let options = RunOptions {
            store,
            broken_in_model: Some(ModelRule::SlowGrantCounts),
            ..RunOptions::default()
        };
        let is_noticed = seeds()
            .filter_map(|seed| options.run_seed(seed, Trace::default()).violation)
            .any(|(_, violation)| violation.kind() == "no steady leader beside a slow store");
        assert!(is_noticed, "on {store:?}");
    }
}
