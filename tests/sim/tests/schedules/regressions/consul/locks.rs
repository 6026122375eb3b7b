//! Regression tests for bugs that concern the lock and its voter list.

use vip_core::election::status::Feature;
use vip_sim::StoreKind::Consul;
use vip_sim::fault::Target::Host;
use vip_sim::fault::{Fault, NetworkConditions, Record, Ways};
use vip_sim::schedule::HostPlan;

use super::{bare_host, cut_agent, cut_peers, kill};
use crate::regressions::{assert_stays_right, host, schedule};

/// Host 1's acquire is stuck in its frozen server while host 0 takes the lock and loses it. Only
/// the index check reveals that the key has changed.
#[test]
fn delayed_acquire_fails_if_key_changed_meanwhile() {
    let hosts = [bare_host(0), bare_host(1)];
    let faults = [
        (10_000, 10_000, Fault::DestroySession),
        (12_500, 14_100, Fault::FreezeServer { whom: Host(1) }),
        (12_500, 14_100, cut_agent(Host(1), Ways::In)),
        (14_000, 20_000, kill(Host(0), Record::Kept)),
        (14_000, 14_000, Fault::WriteValue),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// The write that adds host 2 to the voter list arrives twice, and the duplicate's rejection is the
/// first response. The bug: the leader assumed that the write had failed, and relied on host 1
/// alone.
#[test]
fn leader_assumes_that_rejected_write_of_voter_list_may_have_been_committed() {
    let hosts = [host(0), host(1), host(2)];
    let doubling = NetworkConditions {
        twice: 1.0,
        ..NetworkConditions::default()
    };
    let faults = [
        (0, 10_000, cut_peers(0, 2)),
        (10_000, 10_400, Fault::FreezeServer { whom: Host(0) }),
        (10_000, 10_300, Fault::BadNetwork(doubling)),
        (10_300, 15_000, cut_agent(Host(0), Ways::Out)),
        (10_300, 15_000, cut_peers(0, 2)),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// An overwrite removes the lock's reference to its voter list, and the write of a new list with a
/// short lock-delay is delayed. The bug: the restarted leader found no list, and took a long lease.
#[test]
fn overwriting_the_lock_key_during_slow_consul_writes_causes_no_split_brain() {
    let hosts = [host(0), host(1)];
    let faults = [
        (10_000, 10_000, Fault::Overwrite),
        (10_000, 12_000, Fault::SlowWrites),
        (11_500, 11_600, kill(Host(0), Record::Kept)),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// An overwrite removes the lock's reference to its voter list, so the leader takes a long lease
/// again. The bug: host 1 restored the reference, and waited only for that list's short lock-delay.
#[test]
fn standby_uses_the_longer_takeover_delay_after_lock_key_is_overwritten() {
    let hosts = [host(0), host(1)];
    let faults = [
        (10_000, 10_000, Fault::Overwrite),
        (10_000, 10_300, Fault::SlowWrites),
        (10_300, 15_000, Fault::Freeze { whom: Host(0) }),
        (10_300, 10_300, Fault::DestroySession),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// The dead leader's session ends only after the operator's clean-up, and no voter list shows that
/// the overwritten key was a lock. The bug: no host ever took the lock.
#[test]
fn manually_overwritten_lock_key_is_acquired_once_dead_leaders_session_ends() {
    let hosts = [0, 1].map(|number| HostPlan {
        denied: Some(Feature::Candidates),
        liveness_ttl: None,
        ..host(number)
    });
    let faults = [
        (10_000, 10_100, kill(Host(0), Record::Lost)),
        (10_000, 10_000, Fault::Overwrite),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// The replacement host never sees the lock flag, only that a candidate's session holds the key.
/// The bug: it did not take the key after that session had ended.
#[test]
fn replacement_host_can_acquire_a_lock_whose_key_was_manually_overwritten() {
    let hosts = [HostPlan {
        liveness_ttl: None,
        ..host(0)
    }];
    let faults = [
        (9_900, 10_000, Fault::Freeze { whom: Host(0) }),
        (9_900, 9_900, Fault::Overwrite),
        (10_000, 10_200, Fault::Replace { whom: Host(0) }),
        (10_100, 10_100, Fault::Rename { whom: Host(0) }),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}
