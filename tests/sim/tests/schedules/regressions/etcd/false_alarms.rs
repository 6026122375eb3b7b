//! Regression tests for schedules in which the simulation reported a violation although the daemons
//! were correct.

use super::*;

/// A delayed read shows host 0 as the holder after it has seen its lock end. The checker's bug: it
/// treated that read as the newest state, and so did not excuse host 0's acquire with a reused
/// index.
#[test]
fn no_false_violation_when_etcd_read_response_arrives_out_of_order() {
    let hosts = [0, 1].map(|number| HostPlan {
        lock_delay: ms(1_500),
        ..bare_host(number)
    });
    let late = NetworkConditions {
        late: 1.0,
        by: ms(1_200),
        ..NetworkConditions::default()
    };
    let faults = [
        (1_000, 7_000, Fault::Restore),
        (4_500, 5_500, Fault::BadNetwork(late)),
        (5_500, 5_500, Fault::DeleteKeys(Keys::One(LockKey::Lock))),
        (6_800, 10_100, Fault::Freeze { whom: Host(0) }),
        (10_000, 13_000, cut_from_etcd(1)),
        (10_000, 10_000, Fault::DeleteKeys(Keys::One(LockKey::Lock))),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}

/// etcd raises the 1 s TTL to 2 s. The session then ends just before the fast takeover, and the
/// voters restart their wait.
#[test]
fn failover_deadline_accounts_for_etcd_raising_short_ttls_to_its_minimum() {
    let hosts = [0, 1, 2].map(|number| HostPlan {
        lock_delay: ms(2_000),
        direct: Some(ms(2_000)),
        liveness_ttl: Some(ms(1_000)),
        ..host(number)
    });
    let faults = [(8_000, 16_000, kill(0))];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}

/// Host 1 cannot know host 0's lock-delay, leads too early, and releases the lock. The checker's
/// bug: it blamed host 2 for trusting that release.
#[test]
fn tolerated_split_brain_does_not_become_a_violation_when_leader_changes() {
    let hosts = [
        HostPlan {
            lock_delay: ms(6_000),
            ..bare_host(0)
        },
        HostPlan {
            lock_delay: ms(1_000),
            starts: ms(7_000),
            ..bare_host(1)
        },
        HostPlan {
            lock_delay: ms(6_000),
            starts: ms(7_000),
            ..bare_host(2)
        },
    ];
    let faults = [
        (9_000, 16_000, cut_from_etcd(0)),
        (9_000, 9_000, Fault::DeleteKeys(Keys::One(LockKey::Lock))),
        (11_000, 16_000, Fault::Stop { whom: Host(1) }),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}

/// The split brain of hosts 0 and 2 is excused, because host 0's voter list was deleted. The
/// checker's bug: it dropped the excuse when host 0 added its removed VIP again.
#[test]
fn tolerated_split_brain_does_not_become_a_violation_when_vip_is_added_again() {
    let hosts = [
        host(0),
        host(1),
        HostPlan {
            starts: ms(10_000),
            ..host(2)
        },
    ];
    let faults = [
        (8_000, 18_000, cut_from_etcd(0)),
        (8_000, 18_000, cut_from_etcd(1)),
        (9_000, 9_000, Fault::DeleteKeys(Keys::All)),
        (16_000, 16_000, Fault::RemoveAddress { whom: Host(0) }),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}

/// Host 1 loses its candidate entry in a takeover, and so gets no heartbeats. Its watch stays at an
/// unreachable member until it has deposed host 0, which happens only in the model.
#[test]
fn no_false_violation_when_watch_is_stuck_on_an_unreachable_etcd_member() {
    let hosts = [
        HostPlan {
            starts: ms(1_000),
            ..host(0)
        },
        host(1),
    ];
    let cut = Fault::CutPair {
        whom: Host(1),
        with: 0,
        ways: Ways::Out,
    };
    let faults = [(4_500, 20_000, cut)];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}

/// Host 0 resumes, and acquires the lock with an index that etcd has reused (hazard H12). The
/// checker's bug: it assumed that host 0 already knew a watch response that it handled only
/// afterwards.
#[test]
fn no_false_violation_when_host_acquires_lock_before_processing_a_watch_event() {
    let hosts = [
        HostPlan {
            lock_delay: ms(12_000),
            ..bare_host(0)
        },
        HostPlan {
            lock_delay: ms(1_000),
            starts: ms(28_000),
            ..bare_host(1)
        },
    ];
    let faults = [
        (2_000, 27_500, Fault::Restore),
        (14_000, 14_000, Fault::DeleteKeys(Keys::One(LockKey::Lock))),
        (15_000, 27_000, Fault::Unfit { whom: Host(0) }),
        (27_010, 29_600, Fault::Freeze { whom: Host(0) }),
        (27_200, 27_200, Fault::WriteValue),
        (29_500, 32_000, cut_from_etcd(1)),
        (29_500, 29_500, Fault::DeleteKeys(Keys::One(LockKey::Lock))),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}

/// After a restore, host 0 handles a VIP report just before its first lock confirmation, and writes
/// a voter list with an index that etcd has forgotten (hazard H12). The checker's bug: it assumed
/// that host 0 already knew the confirmation, because that had arrived.
#[test]
fn no_false_violation_when_host_writes_before_processing_a_read_response() {
    let hosts = [0, 1].map(|number| HostPlan {
        direct: Some(ms(2_000)),
        liveness_ttl: Some(ms(4_000)),
        peer_interval: Some(ms(150)),
        ..host(number)
    });
    let cut = Fault::CutPeers {
        whom: Host(1),
        with: 0,
        ways: Ways::Out,
    };
    let faults = [(6_750, 7_660, cut), (6_750, 7_805, Fault::Restore)];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}

/// The lock is overwritten, so a slow read gives the leader a long lease. Meanwhile the lock is
/// deleted, and a standby repairs it with the stored voter list, which states the short lock-delay.
/// The checker's bug: it assumed that standbys then wait for only that lock-delay.
#[test]
fn no_false_violation_when_repaired_lock_refers_to_list_with_short_lock_delay() {
    let hosts = [0, 1, 2].map(|number| HostPlan {
        direct: Some(ms(2_000)),
        ..host(number)
    });
    let slow = NetworkConditions {
        loss: 0.0,
        twice: 0.0,
        late: 0.6,
        by: ms(800),
    };
    let faults = [
        (10_000, 12_000, Fault::BadNetwork(slow)),
        (10_010, 12_000, Fault::OverwriteKey(LockKey::Holder)),
        (10_300, 10_300, Fault::DeleteKeys(Keys::One(LockKey::Lock))),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}
