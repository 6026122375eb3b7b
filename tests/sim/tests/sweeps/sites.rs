//! Tests of events that affect a whole site: an operator changes the VIP, or the entire network
//! fails.
//!
//! The sweeps of the other modules run these schedules too.

use vip_sim::StoreKind;
use vip_sim::rules::ModelRule;
use vip_sim::schedule::{has_edits, has_outage};
use vip_sim::simulation::Simulation;
use vip_sim::tally::Tally;
use vip_sim::trace::Trace;
use vip_sim::world::RunOptions;

use crate::assert_seen;
use crate::neighbours::is_noticed;

const STORES: [StoreKind; 2] = [StoreKind::Consul, StoreKind::Etcd];

fn seeds(has: fn(u64) -> bool) -> impl Iterator<Item = u64> {
    (0..).filter(move |seed| has(*seed)).take(100)
}

fn play(store: StoreKind, has: fn(u64) -> bool) -> Tally {
    let options = RunOptions {
        store,
        ..RunOptions::default()
    };
    let mut tally = Tally::default();
    for seed in seeds(has) {
        let ended = options.run_seed(seed, Trace::default());
        assert_eq!(ended.violation, None, "{}", options.replay(seed, &[]));
        tally.add(&ended.tally);
    }
    tally
}

#[test]
fn vip_change_never_takes_address_used_by_another_server() {
    for store in STORES {
        let seen = [
            ("records taken back", 50),
            ("new addresses that were taken", 100),
            ("single probes of new addresses", 50),
            ("empty records of contested addresses", 5),
        ];
        let faults = ["address edited", "address retired", "address given away"];
        assert_seen(&play(store, has_edits), (&faults, 100), &seen);
    }
}

#[test]
fn simulation_detects_ip_conflict_if_removed_vip_stays_registered_in_the_store() {
    for store in STORES {
        let (rule, kind) = (
            ModelRule::RecordIsTakenBack,
            "address added beside a stranger",
        );
        assert!(is_noticed(store, rule, kind, seeds(has_edits)), "{store:?}");
    }
}

#[test]
fn last_leader_resumes_after_total_network_outage() {
    for store in STORES {
        let seen = [("leaders that went first after an outage", 5)];
        assert_seen(
            &play(store, has_outage),
            (&["whole network out"], 100),
            &seen,
        );
    }
}
