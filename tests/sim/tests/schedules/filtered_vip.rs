//! Tests of the schedules in which a switch port drops the frames of the VIP.

use vip_sim::StoreKind;
use vip_sim::rules::ModelRule;
use vip_sim::schedule::has_filter;
use vip_sim::simulation::Simulation;
use vip_sim::tally::Tally;
use vip_sim::trace::Trace;
use vip_sim::world::RunOptions;

fn seeds() -> impl Iterator<Item = u64> {
    (0..).filter(|seed| has_filter(*seed)).take(40)
}

#[test]
fn vip_moves_once_and_only_if_it_has_stopped_answering() {
    for store in [StoreKind::Consul, StoreKind::Etcd] {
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
        assert!(
            tally.count("handovers of an unreachable address") > 10,
            "{tally}"
        );
    }
}

#[test]
fn simulation_detects_leader_that_keeps_lost_vip() {
    let options = RunOptions {
        broken_in_model: Some(ModelRule::LostVipIsReported),
        ..RunOptions::default()
    };
    let mut violations =
        seeds().filter_map(|seed| options.run_seed(seed, Trace::default()).violation);
    assert!(violations.any(|(_, violation)| violation.kind() == "an unreachable address stays"));
}
