//! Tests of when the VIP is added again after another program has removed it, on an interface that
//! also has the host's own address.

use super::*;

/// Returns a leader whose configured lock-delay is `lock_delay` milliseconds. Its current lease
/// outlasts each test.
fn leader(lock_delay: u64) -> World {
    let lease_params = LeaseParams::managed(ms(30_000), ms(30_000)).with_fence();
    let mut world = World::new();
    world.has_own_address = true;
    world.hold(lease_params.with_direct_lock_delay(ms(lock_delay)));
    world
}

/// Returns a leader whose interface has lost all addresses, in NetworkManager's order: the VIP
/// first, then the host's own.
fn emptied(lock_delay: u64) -> World {
    let mut world = leader(lock_delay);
    world.ours_until = None;
    world.settle();
    world.advance(ms(5));
    world.has_own_address = false;
    world.settle();
    world
}

/// Returns whether the VIP is up, and whether the host reports a blocker.
fn state(world: &mut World) -> (bool, bool) {
    let report = world.report();
    (report.held, report.blocker.is_some())
}

#[test]
fn externally_removed_vip_is_added_again_if_hosts_own_address_remains() {
    let mut world = leader(250);
    world.ours_until = None;
    world.settle();
    world.advance(RETRY_PAUSE);
    assert_eq!(state(&mut world), (true, false));
}

#[test]
fn leader_restores_vip_after_interface_briefly_loses_all_addresses() {
    let mut world = emptied(250);
    world.advance(ms(290));
    assert_eq!(state(&mut world), (false, false));
    world.has_own_address = true;
    assert_eq!(state(&mut world), (true, false));
}

#[test]
fn leader_reports_loss_of_all_interface_addresses_only_after_a_grace_period() {
    for (lock_delay, waits) in [(250, 300), (850, 850), (2_000, 2_000)] {
        let mut world = emptied(lock_delay);
        world.advance(ms(waits - 10));
        assert_eq!(state(&mut world), (false, false), "{lock_delay}");
        world.advance(ms(10));
        assert_eq!(state(&mut world), (false, true), "{lock_delay}");
    }
}

#[test]
fn host_is_temporarily_unfit_when_interface_loses_all_addresses() {
    let mut world = emptied(250);
    world.advance(ms(300));
    assert_eq!(state(&mut world), (false, true));
    world.let_go();
    world.advance(REFUSED_PAUSE - ms(100));
    assert_eq!(state(&mut world), (false, true));
    world.advance(ms(100));
    world.hold(strict());
    assert_eq!(state(&mut world), (true, false));
}

#[test]
fn leader_keeps_polling_interface_after_it_loses_all_addresses() {
    for (after, within) in [(ms(100), RETRY_PAUSE), (ms(1_000), POLL_INTERVAL)] {
        let mut world = emptied(250);
        world.advance(after);
        let (_, wake_at) = world.rest.clone().unwrap();
        assert!(wake_at.is_some_and(|at| at <= world.now + within));
    }
}

#[test]
fn vip_stays_up_when_interface_loses_its_primary_address() {
    let mut world = leader(250);
    world.has_own_address = false;
    for _ in 0..12 {
        assert_eq!(state(&mut world), (true, false));
        world.advance(ms(500));
    }
    world.ours_until = None;
    assert_eq!(state(&mut world), (true, false), "the loss is long ago");
}

/// An address that seems to be the host's own may be another VIP of the keepalived that is being
/// replaced, and so never return.
#[test]
fn new_leader_adds_vip_even_if_interface_has_lost_its_primary_address() {
    let mut world = World::new();
    world.has_own_address = true;
    world.settle();
    world.has_own_address = false;
    world.settle();
    world.hold(strict());
    assert_eq!(state(&mut world), (true, false));
}
