//! Tests of the VIP reconciler's edge cases, on a small simulated kernel.

mod properties;
mod put_back;
mod world;

use self::world::{UP, World};
use super::*;
use crate::election::lease::{KERNEL_LATENESS, LeaseParams};

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn strict() -> LeaseParams {
    LeaseParams::managed(ms(3000), ms(10_000))
}

#[test]
fn vip_is_added_announced_and_removed() {
    let mut world = World::new();
    world.settle();
    assert_eq!(world.steps, []);
    world.hold(strict());
    assert_eq!(
        world.steps,
        [
            Step::Add {
                prefix: 32,
                lifetime: KernelLifetime::Seconds(1)
            },
            Step::Announce
        ]
    );
    assert!(world.report().held);
    world.steps.clear();
    world.let_go();
    assert_eq!(world.steps, [Step::Remove { prefix: 32 }]);
    assert_eq!(
        world.report(),
        VipReport {
            version: 2,
            held: false,
            is_fenced: false,
            is_bypassed: false,
            blocker: None
        }
    );
}

#[test]
fn leftover_vip_is_removed_at_startup() {
    let mut world = World::new();
    world.ours_until = Some(world.now + ms(10_000));
    world.settle();
    assert_eq!(world.steps, [Step::Remove { prefix: 32 }]);
}

#[test]
fn restarted_daemon_neither_refreshes_nor_removes_existing_vip_at_first() {
    let mut world = World::new();
    world.desired = DesiredVipState::first(VipTarget::Kept);
    world.ours_until = Some(world.now + ms(2000));
    world.settle();
    assert!(world.report().held);
    world.advance(ms(2001));
    assert_eq!(world.steps, [], "the kernel alone has ended it");
    assert!(!world.report().held);
}

#[test]
fn adopted_vip_is_refreshed_in_place_and_announced() {
    let mut world = World::new();
    world.desired = DesiredVipState::first(VipTarget::Kept);
    world.ours_until = Some(world.now + ms(2000));
    world.settle();
    world.hold(strict());
    assert_eq!(
        world.steps,
        [
            Step::Refresh {
                prefix: 32,
                lifetime: KernelLifetime::Seconds(1)
            },
            Step::Announce
        ]
    );
}

#[test]
fn vip_has_infinite_lifetime_when_kernel_expiry_is_disabled() {
    let mut world = World::new();
    let lease_params = strict().without_kernel_lease();
    let lease = world.hold(lease_params);
    let add = Step::Add {
        prefix: 32,
        lifetime: KernelLifetime::Unlimited,
    };
    assert_eq!(world.steps, [add, Step::Announce]);
    world.steps.clear();
    for _ in 0..4 {
        world.advance(ms(500));
        world.hold(lease_params);
    }
    let quiet = |step: &Step| *step == Step::Announce;
    assert!(world.steps.iter().all(quiet), "{:?}", world.steps);
    assert!(world.now < lease.end());
    world.advance(ms(3000));
    assert_eq!(world.steps.last(), Some(&Step::Remove { prefix: 32 }));
}

#[test]
fn each_lease_extension_refreshes_short_vip_lifetime() {
    let mut world = World::new();
    world.hold(strict());
    world.steps.clear();
    world.advance(ms(333));
    world.hold(strict());
    assert_eq!(
        world.steps,
        [Step::Refresh {
            prefix: 32,
            lifetime: KernelLifetime::Seconds(1)
        }]
    );
}

/// With thousands of VIPs, a refresh after every confirmation would keep the kernel busy.
#[test]
fn vip_address_lifetime_is_refreshed_less_often_than_a_long_lease() {
    let mut world = World::new();
    let lease_params = LeaseParams::managed(ms(10_000), ms(10_000));
    world.hold(lease_params);
    world.steps.clear();
    for _ in 0..8 {
        world.advance(ms(2500));
        world.hold(lease_params);
        assert!(world.report().held);
    }
    let steps = world.steps.iter();
    let refreshed = steps.filter(|step| matches!(step, Step::Refresh { .. }));
    assert!((3..=5).contains(&refreshed.count()), "{:?}", world.steps);
}

#[test]
fn vip_stays_up_for_the_whole_lease_if_nftables_enforces_the_deadline() {
    for (lock_delay, lacks_fence) in [(2500, false), (3000, false), (10_000, false), (3000, true)] {
        let mut world = World::new();
        world.lacks_fence = lacks_fence;
        let lease_params = LeaseParams::managed(ms(lock_delay), ms(10_000)).with_fence();
        let end = world.hold(lease_params).end();
        let fenced = Step::Refresh {
            prefix: 32,
            lifetime: KernelLifetime::MutedAt(end),
        };
        world.advance(end.since(world.now) - ms(1700));
        assert!(!world.steps.contains(&fenced));
        world.advance(ms(300));
        assert_eq!(world.steps.contains(&fenced), !lacks_fence, "{lock_delay}");
        let next = world.hold(lease_params);
        assert!(
            world.ours_until <= Some(next.end()),
            "the kernel removes it in time again"
        );
    }
}

/// The VIP's lifetime should cover about the lock-delay minus the margin and the kernel's lateness
/// of 1.3 s, although lifetimes are whole seconds and timers fire late.
#[test]
fn vip_lifetime_is_refreshed_at_the_last_safe_moment_before_lease_expires() {
    for late in [0, 1, 40] {
        for (lock_delay, last_refresh) in [(3000, 570), (10_000, 7500)] {
            let mut world = World::new();
            world.late = ms(late);
            let start = world.now;
            world.hold(LeaseParams::managed(ms(lock_delay), ms(10_000)));
            world.advance(ms(last_refresh + late));
            let until = start + ms(last_refresh + late + 1000) + KERNEL_LATENESS;
            assert_eq!(
                world.ours_until,
                Some(until),
                "{lock_delay} ms, {late} ms late"
            );
        }
    }
}

#[test]
fn repeated_reconciling_near_lease_expiry_refreshes_vip_lifetime_only_once() {
    let mut world = World::new();
    world.hold(strict());
    world.steps.clear();
    world.advance(ms(570));
    // Run the reconciler repeatedly, as each notification from the kernel would.
    for _ in 0..50 {
        world.advance(ms(1));
    }
    let refreshes = world
        .steps
        .iter()
        .filter(|step| matches!(step, Step::Refresh { .. }));
    assert_eq!(refreshes.count(), 1, "{:?}", world.steps);
}

#[test]
fn daemon_removes_vip_at_lease_end_with_short_lock_delay() {
    let mut world = World::new();
    let lease = world.hold(LeaseParams::managed(ms(1000), ms(10_000)));
    world.advance(lease.end().since(world.now) - ms(1));
    assert!(world.ours_until.is_some());
    world.advance(ms(1));
    assert!(world.ours_until.is_none());
    assert!(
        matches!(world.desired.target, VipTarget::HeldUntil(_)),
        "nobody had to say so"
    );
}

#[test]
fn externally_removed_vip_is_added_again_and_announced() {
    let mut world = World::new();
    world.hold(LeaseParams::managed(ms(10_000), ms(10_000)));
    world.steps.clear();
    world.ours_until = None;
    world.advance(ms(10));
    assert_eq!(
        world.steps,
        [
            Step::Add {
                prefix: 32,
                lifetime: KernelLifetime::Seconds(8)
            },
            Step::Announce
        ]
    );
}

#[test]
fn repairs_of_repeated_external_vip_changes_are_rate_limited() {
    let mut world = World::new();
    let lease_params = LeaseParams::managed(ms(10_000), ms(10_000));
    world.hold(lease_params);
    // Each case is a change that another program makes every millisecond for ten seconds, and the
    // expected number of steps in response.
    type Fight = fn(&mut World);
    let fights: [(Fight, std::ops::Range<usize>); 2] = [
        (|world| world.ours_until = None, 20..80),
        (World::last_for_ever, 100..250),
    ];
    for (number, (fight, answers)) in fights.into_iter().enumerate() {
        world.steps.clear();
        for millis in 0..10_000 {
            if millis % 1000 == 0 {
                world.hold(lease_params);
            }
            fight(&mut world);
            world.advance(ms(1));
        }
        let steps = world.steps.len();
        assert!(answers.contains(&steps), "{number}: {steps}");
    }
}

#[test]
fn vip_is_removed_if_it_is_still_up_after_lease_expiry() {
    let mut world = World::new();
    let lease = world.hold(strict());
    // The daemon froze between the lease check and the refresh, so the refresh took effect after
    // the lease had ended.
    world.now = lease.end() + ms(1);
    world.ours_until = Some(world.now + ms(2300));
    world.steps.clear();
    world.settle();
    assert_eq!(world.steps, [Step::Remove { prefix: 32 }]);
}

#[test]
fn vip_is_removed_and_reason_reported_when_interface_goes_down() {
    let mut world = World::new();
    world.hold(strict());
    world.steps.clear();
    world.link = Some(ObservedLink {
        up: false,
        mac: None,
        moves: 0,
    });
    world.settle();
    assert_eq!(world.steps, [Step::Remove { prefix: 32 }]);
    let report = world.report();
    assert!(!report.held && report.blocker == Some(Blocker::InterfaceDown));
    world.link = None;
    assert_eq!(world.report().blocker, Some(Blocker::InterfaceMissing));
    world.link = UP;
    world.foreign = Some(24);
    world.settle();
    assert_eq!(world.report().blocker, Some(Blocker::Foreign));
}

#[test]
fn disabled_ipv6_is_reported_before_host_leads() {
    let mut world = World::new();
    world.lacks_ipv6 = true;
    world.settle();
    assert_eq!(world.report().blocker, Some(Blocker::Ipv6Disabled));
    // The kernel sends no notification for this setting, so the reconciler must poll.
    world.lacks_ipv6 = false;
    world.advance(ms(1100));
    assert_eq!(world.report().blocker, None);
}

#[test]
fn vip_added_by_another_program_is_an_error_only_on_a_standby() {
    let mut world = World::new();
    world.hold(strict());
    world.foreign = Some(24);
    world.settle();
    assert!(world.report().held && world.report().blocker.is_none());
    // Another program replaces the daemon's VIP with its own copy.
    world.ours_until = None;
    world.advance(ms(100));
    assert_eq!(world.report().blocker, None);
    world.let_go();
    assert_eq!(
        world.report().blocker,
        Some(Blocker::Foreign),
        "but no reason to campaign"
    );
}

#[test]
fn host_is_temporarily_unfit_after_adding_vip_fails_three_times() {
    let mut world = World::new();
    world.refuses = true;
    world.hold(strict());
    assert_eq!(world.report().blocker, None);
    world.advance(ms(200));
    assert_eq!(
        world.steps,
        [Step::Add {
            prefix: 32,
            lifetime: KernelLifetime::Seconds(1)
        }; 3]
    );
    assert_eq!(
        world.report().blocker,
        Some(Blocker::Refused("no".to_owned()))
    );
    world.let_go();
    world.advance(ms(5000));
    assert_eq!(world.report().blocker, None);
}

#[test]
fn mac_address_change_triggers_announcement() {
    let mut world = World::new();
    world.hold(LeaseParams::managed(ms(60_000), ms(60_000)));
    world.advance(ms(10_000));
    world.steps.clear();
    world.link = Some(ObservedLink {
        up: true,
        mac: Some([2, 0, 0, 0, 0, 2]),
        moves: 0,
    });
    world.settle();
    assert_eq!(world.steps, [Step::Announce]);
}

#[test]
fn network_path_change_triggers_announcement_burst() {
    let mut world = World::new();
    world.hold(LeaseParams::managed(ms(60_000), ms(60_000)));
    world.advance(ms(10_000));
    world.steps.clear();
    world.link = UP.map(|link| ObservedLink { moves: 1, ..link });
    world.settle();
    assert_eq!(world.steps, [Step::Announce]);
    world.advance(ms(4400));
    assert_eq!(world.steps, [Step::Announce; 5]);
}

#[test]
fn tentative_vip_is_announced_after_duplicate_address_detection() {
    let mut world = World::new();
    world.detects = true;
    world.state = VipState::Tentative;
    world.hold(LeaseParams::managed(ms(10_000), ms(10_000)));
    world.advance(ms(1500));
    assert!(
        matches!(world.steps[..], [Step::Add { .. }]),
        "{:?}",
        world.steps
    );
    assert!(world.report().held);
    world.state = VipState::Usable;
    world.settle();
    assert_eq!(world.steps.last(), Some(&Step::Announce));
}

#[test]
fn host_is_temporarily_unfit_after_duplicate_address_is_detected() {
    let duplicate = |world: &mut World| {
        let Some(Blocker::Refused(why)) = world.report().blocker else {
            panic!("{:?}", world.report())
        };
        assert!(why.contains("another machine has the VIP"), "{why}");
        assert!(!world.report().held);
        world.let_go();
        world.advance(ms(5000));
        assert_eq!(world.report().blocker, None);
    };
    // On a duplicate, the kernel removes a VIP that has a limited lifetime, and flags a permanent
    // one.
    for marks in [false, true] {
        let mut world = World::new();
        world.detects = true;
        world.state = VipState::Tentative;
        world.hold(LeaseParams::managed(ms(10_000), ms(10_000)));
        if marks {
            world.state = VipState::Duplicate;
        } else {
            world.ours_until = None;
            world.duplicates += 1;
        }
        world.settle();
        duplicate(&mut world);
        let removes = world
            .steps
            .iter()
            .any(|step| matches!(step, Step::Remove { .. }));
        assert_eq!(removes, marks, "{:?}", world.steps);
    }
}

#[test]
fn lease_is_checked_again_between_probe_and_add() {
    let mut world = World::new();
    world.probes = true;
    world.probe_duration = ms(200);
    world.hold(strict());
    let expected = Step::Add {
        prefix: 32,
        lifetime: KernelLifetime::Seconds(1),
    };
    assert_eq!(world.steps, [Step::Probe, expected, Step::Announce]);
    // Adding the VIP again after another program has removed it needs no new probe.
    world.steps.clear();
    world.ours_until = None;
    world.settle();
    assert!(!world.steps.contains(&Step::Probe), "{:?}", world.steps);

    // If the probe takes longer than the lease, the VIP is not added.
    let mut world = World::new();
    world.probes = true;
    world.probe_duration = ms(4000);
    world.hold(strict());
    assert_eq!(world.steps, [Step::Probe]);
    assert!(!world.report().held);
}

#[test]
fn vip_is_not_added_if_another_machine_answers_the_probe() {
    let mut world = World::new();
    world.probes = true;
    world.answered = true;
    world.hold(strict());
    assert_eq!(world.steps, [Step::Probe]);
    let report = world.report();
    assert_eq!(
        report.blocker,
        Some(Blocker::Refused("somebody has it".to_owned()))
    );
    world.let_go();
    world.advance(ms(5000));
    assert_eq!(world.report().blocker, None);
    world.answered = false;
    world.hold(strict());
    assert!(world.report().held);
}

#[test]
fn adding_vip_uses_cached_kernel_state_but_removing_it_triggers_a_reread() {
    let mut world = World::new();
    world.settle();
    world.reads = 0;
    world.hold(strict());
    assert_eq!((world.steps.len(), world.reads), (2, 0));
    world.let_go();
    assert_eq!((world.steps.len(), world.reads), (3, 1));
    // Reporting that nothing has changed needs a fresh read of the kernel, and so does refreshing a
    // VIP that may be gone.
    world.settle();
    assert_eq!(world.reads, 2);
    world.hold(strict());
    world.now = world.now + ms(333);
    world.hold(strict());
    assert_eq!(world.reads, 3);
}

#[test]
fn conflict_is_reported_when_adding_a_vip_that_already_exists() {
    let mut world = World::new();
    world.settle();
    world.foreign = Some(32);
    world.hold(strict());
    assert_eq!(world.steps.len(), 1);
    assert_eq!(world.report().blocker, Some(Blocker::Foreign));
}

#[test]
fn address_added_by_another_program_after_vip_expired_is_not_removed() {
    let mut world = World::new();
    let lease = world.hold(strict());
    world.steps.clear();
    // The daemon is frozen past the end of the VIP's lifetime and lease, while an operator adds the
    // VIP manually.
    world.now = lease.end() + ms(1);
    world.ours_until = None;
    world.foreign = Some(32);
    world.settle();
    assert_eq!(world.steps, []);
    assert_eq!(world.report().blocker, Some(Blocker::Foreign));
}

#[test]
fn vip_added_by_another_program_during_retry_backoff_is_not_removed() {
    let mut world = World::new();
    world.hold(LeaseParams::managed(ms(10_000), ms(10_000)));
    world.ours_until = None;
    world.duplicates += 1;
    world.settle();
    world.steps.clear();
    // Just when the host may retry, another program adds the VIP with the subnet's prefix length.
    world.now = world.now + ms(5000);
    world.foreign = Some(24);
    world.settle();
    assert_eq!(world.steps, []);
    assert_eq!(world.report().blocker, Some(Blocker::Foreign));
}

#[test]
fn vip_made_permanent_gets_limited_lifetime_again_immediately() {
    let mut world = World::new();
    world.hold(strict());
    world.steps.clear();
    world.last_for_ever();
    world.settle();
    let expected = Step::Refresh {
        prefix: 32,
        lifetime: KernelLifetime::Seconds(1),
    };
    assert_eq!(world.steps, [expected]);
    assert!(world.report().held);
}

#[test]
fn daemon_removes_vip_with_infinite_lifetime_shortly_before_lease_expires() {
    let mut world = World::new();
    let lease = world.hold(strict());
    world.advance(lease.last_refresh().since(world.now) + ms(200));
    assert!(world.report().held);
    assert_eq!(lease.kernel_lifetime(world.now), None);
    world.steps.clear();
    world.last_for_ever();
    world.settle();
    assert_eq!(world.steps, [Step::Remove { prefix: 32 }]);
    // The next confirmation adds the VIP again.
    world.hold(strict());
    assert!(world.report().held);
}

#[test]
fn non_leader_removes_vip_whose_lifetime_another_program_set_to_forever() {
    for target in [VipTarget::Absent, VipTarget::Kept] {
        let mut world = World::new();
        world.desired = DesiredVipState::first(target);
        world.ours_until = Some(world.now + ms(2000));
        world.last_for_ever();
        world.settle();
        assert_eq!(world.steps, [Step::Remove { prefix: 32 }], "{target:?}");
    }
}

#[test]
fn misconfigured_vip_is_repaired_by_removing_and_adding_it_again() {
    let mut world = World::new();
    let lease = world.hold(strict());
    world.steps.clear();
    world.state = VipState::Misplaced;
    world.settle();
    let add = Step::Add {
        prefix: 32,
        lifetime: KernelLifetime::Seconds(1),
    };
    let expected = [Step::Remove { prefix: 32 }, add, Step::Announce];
    assert_eq!(world.steps, expected);
    assert!(world.report().held);
    // A misplaced VIP is not removed if too little of the lease is left to add it again.
    world.advance(lease.last_refresh().since(world.now) + ms(200));
    world.steps.clear();
    world.state = VipState::Misplaced;
    world.settle();
    assert_eq!(world.steps, []);
    assert!(world.report().held);
}

/// The rate limit must never leave the VIP removed, however often another program misplaces it.
#[test]
fn rate_limit_never_leaves_vip_removed_halfway_through_a_repair() {
    let mut world = World::new();
    world.hold(strict());
    for _ in 0..20 {
        world.steps.clear();
        world.state = VipState::Misplaced;
        world.settle();
        assert_ne!(world.steps.last(), Some(&Step::Remove { prefix: 32 }));
        assert!(world.report().held);
    }
}

#[test]
fn misconfigured_vip_is_not_repaired_if_another_program_also_added_it() {
    let mut world = World::new();
    world.hold(strict());
    world.steps.clear();
    world.foreign = Some(24);
    world.state = VipState::Misplaced;
    world.settle();
    assert_eq!(world.steps, []);
    assert!(world.report().held);
}

#[test]
fn vip_is_reported_as_fenced_only_while_fence_exists() {
    let mut world = World::new();
    world.hold(LeaseParams::managed(ms(500), ms(10_000)).with_fence());
    assert!(world.report().is_fenced);
    world.lacks_fence = true;
    world.settle();
    assert!(world.report().held);
    assert!(!world.report().is_fenced);
    world.lacks_fence = false;
    world.settle();
    assert!(world.report().is_fenced);
}

#[test]
fn vip_is_added_near_lease_expiry_only_if_nftables_can_enforce_the_deadline() {
    for (lease_params, lacks_fence, is_added) in [
        (strict().with_fence(), false, true),
        (strict().with_fence(), true, false),
        (strict(), false, false),
    ] {
        let mut world = World::new();
        let lease = Lease::new(lease_params, world.now.before(ms(1000)));
        world.lacks_fence = lacks_fence;
        world.settle();
        (world.desired.version, world.desired.target) = (1, VipTarget::HeldUntil(lease));
        world.settle();
        let (prefix, lifetime) = (32, KernelLifetime::MutedAt(lease.end()));
        let add = Step::Add { prefix, lifetime };
        assert_eq!(world.steps.first(), is_added.then_some(&add));
    }
}
