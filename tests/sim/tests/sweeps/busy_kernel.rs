//! Tests that the simulation detects each disabled rule for coping with a held rtnl or nftables
//! lock.
//!
//! The other modules run these schedules too, with all rules enabled.

use vip_sim::kernel::KernelRule;
use vip_sim::rules::ModelRule;
use vip_sim::schedule::has_busy_kernel;
use vip_sim::simulation::Simulation;
use vip_sim::tally::Tally;
use vip_sim::trace::Trace;
use vip_sim::world::CountedViolations;
use vip_sim::{StoreKind, follow, world};

/// Asserts that each kind of request has waited for a kernel lock, and that hazard H25 (rtnl held
/// without a fence) has occurred.
pub(crate) fn assert_kernels_were_busy(tally: &Tally) {
    for what in [
        "adds that waited for nftables",
        "adds that waited for rtnl",
        "refreshes that waited for rtnl",
        "removals that waited for rtnl",
        "expiries that waited for rtnl",
        "late requests without a daemon",
    ] {
        assert!(tally.count(what) > 0, "{what}");
    }
    assert!(
        tally
            .excused
            .keys()
            .any(|entry| entry.0 == "rtnl without a fence")
    );
}

fn electors(broken: KernelRule) -> world::RunOptions {
    world::RunOptions {
        broken_in_model: Some(ModelRule::Kernel(broken)),
        ..world::RunOptions::default()
    }
}

fn followers(broken: KernelRule) -> follow::RunOptions {
    follow::RunOptions {
        broken_kernel_rule: Some(broken),
        ..follow::RunOptions::default()
    }
}

fn shows<S: Simulation>(simulation: S, kind: &str) -> bool {
    (0..10_000)
        .filter(|seed| has_busy_kernel(*seed))
        .filter_map(|seed| simulation.run_seed(seed, Trace::default()).violation)
        .any(|(_, violation)| S::kind(&violation) == kind)
}

fn assert_two_holders_without(rule: KernelRule) {
    for store in [StoreKind::Consul, StoreKind::Etcd] {
        for has_several_groups in [false, true] {
            let options = world::RunOptions {
                store,
                has_several_groups,
                counted_violations: CountedViolations::Overlap,
                ..electors(rule)
            };
            assert!(shows(options, "two holders"), "{options:?}");
        }
    }
    assert!(shows(followers(rule), "two holders"));
}

fn assert_address_lost_without(rule: KernelRule) {
    assert!(shows(electors(rule), "address lost to a busy kernel"));
    assert!(shows(followers(rule), "a primary without its address"));
}

#[test]
fn simulation_detects_split_brain_if_all_safeguards_against_slow_netlink_calls_are_disabled() {
    assert_two_holders_without(KernelRule::EveryKernelRule);
}

#[test]
fn simulation_detects_split_brain_if_firewall_unblocks_vip_before_its_removal() {
    assert_two_holders_without(KernelRule::MuteUntilGone);
}

#[test]
fn simulation_detects_split_brain_if_long_leases_are_not_enforced_by_nftables() {
    assert_two_holders_without(KernelRule::FenceAtEveryLockDelay);
}

#[test]
fn simulation_detects_vip_loss_if_nftables_updates_wait_for_slow_address_changes() {
    assert_address_lost_without(KernelRule::FenceFollowsOrders);
}

#[test]
fn simulation_detects_vip_loss_if_daemon_applies_outdated_desired_state() {
    assert_address_lost_without(KernelRule::NewestOrder);
}

#[test]
fn simulation_detects_outage_if_timeout_for_adding_the_vip_is_disabled() {
    assert!(shows(electors(KernelRule::Watchdog), "nobody answers"));
}
