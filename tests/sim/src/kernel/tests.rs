use vip_core::election::lease::{Lease, LeaseParams};

use super::*;

const CLOCK: Clock = Clock::new(Duration::ZERO, Duration::ZERO, 0);
const ADD: Step = Step::Add {
    prefix: PREFIX,
    lifetime: KernelLifetime::Seconds(1),
};
const REFRESH: Step = Step::Refresh {
    prefix: PREFIX,
    lifetime: KernelLifetime::Seconds(1),
};

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Returns a desired VIP state whose lease ends 2,920 ms after `at`.
fn desired_state(at: u64) -> DesiredVipState {
    let params = LeaseParams::managed(ms(3_000), ms(10_000));
    DesiredVipState::first(VipTarget::HeldUntil(Lease::new(params, CLOCK.read(ms(at)))))
}

fn leased(address_lifetime: u64) -> Kernel {
    let setup = Setup {
        hides_copy: false,
        has_fence: true,
        address_lifetime,
        broken: None,
    };
    let mut kernel = Kernel {
        setup,
        ..Kernel::default()
    };
    kernel.follow(ms(0), &desired_state(0), &CLOCK);
    kernel
}

fn take(kernel: &mut Kernel, at: u64, step: Step) -> Result<Option<Expiry>, String> {
    let request = kernel
        .prepare(ms(at), step, &desired_state(0), &CLOCK)
        .unwrap();
    kernel.carry_out(ms(at), request, &CLOCK, &mut Rng::with_seed(1))
}

fn answers(kernel: &Kernel, at: u64) -> bool {
    kernel.answers_since(ms(at)).is_some()
}

#[test]
fn simulated_kernel_models_adding_refreshing_and_expiry_of_an_ip_address() {
    let mut kernel = Kernel::default();
    let first = take(&mut kernel, 0, ADD).unwrap().unwrap();
    assert!((ms(980)..=ms(2_300)).contains(&first.at));
    assert!(take(&mut kernel, 0, ADD).is_err());
    let second = take(&mut kernel, 500, REFRESH).unwrap().unwrap();
    assert!(
        !kernel.expire(first.token),
        "another lifetime was set since"
    );
    assert!(kernel.expire(second.token));
    take(&mut kernel, 4_000, REFRESH).unwrap();
    assert_eq!(kernel.answers_since(ms(4_000)), Some(ms(4_000)));
}

#[test]
fn vip_with_expired_lease_is_reachable_as_long_as_nftables_rules_are_missing() {
    let mut kernel = leased(15);
    take(&mut kernel, 0, ADD).unwrap();
    assert!(answers(&kernel, 2_919) && !answers(&kernel, 2_920));
    kernel.fence.remove();
    assert!(answers(&kernel, 2_920));
    assert_eq!(kernel.unfenced_since(), None, "its daemon runs");
    kernel.fence.restore(ms(300));
    assert!(!answers(&kernel, 2_920));
    kernel.fence.forsake();
    assert_eq!(kernel.unfenced_since(), None, "the fence is there");

    kernel.fence.remove();
    kernel.fence.join();
    assert_eq!(kernel.unfenced_since(), Some(ms(2_920)));
    kernel.fence.restore(ms(300));
    assert!(!answers(&kernel, 300), "another daemon does not know it");
}

#[test]
fn vip_that_expires_before_the_lease_does_not_count_as_unprotected_without_nftables() {
    let mut kernel = leased(0);
    take(&mut kernel, 0, ADD).unwrap();
    kernel.fence.remove();
    kernel.fence.forsake();
    assert_eq!(kernel.unfenced_since(), None);
}

#[test]
fn fence_silences_vip_while_rtnl_lock_keeps_kernel_from_expiring_it() {
    let mut kernel = leased(0);
    let expiry = take(&mut kernel, 0, ADD).unwrap().unwrap();
    kernel.hold_rtnl();
    assert!(!kernel.expire(expiry.token));
    assert!(!answers(&kernel, 60_000) && !kernel.is_overdue(ms(60_000)));
    kernel.follow(ms(60_000), &desired_state(60_000), &CLOCK);
    kernel.fence.remove();
    assert!(!kernel.is_overdue(ms(61_000)) && kernel.is_overdue(ms(63_000)));
    assert_eq!(kernel.free_rtnl(ms(63_000)), Some(expiry.token));
    assert!(!kernel.is_overdue(ms(64_000)));
}
