//! Regression tests for schedules in which a host was misled by an etcd restore, or by what looked
//! like one.

use super::*;

/// A second restore brings back a released lock that the first restore had undone, with a higher
/// index than the current leader's lock. The bug: host 1 took the lock at once.
#[test]
fn snapshot_restore_is_detected_even_if_it_increases_the_etcd_revision() {
    let hosts = [bare_host(0), bare_host(1)];
    let faults = [
        (2_000, 9_000, Fault::Restore),
        (5_000, 5_000, Fault::OthersWrite),
        (6_000, 14_000, Fault::Unfit { whom: Host(1) }),
        (7_000, 10_000, Fault::Unfit { whom: Host(0) }),
        (8_000, 15_000, Fault::Restore),
        (15_000, 20_000, cut_from_etcd(0)),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}

/// Host 0 is frozen during a restore and the leadership of host 1, which ends at the same index as
/// its own did. The bug: host 0 mistook that abandoned lock for the one that it had already waited
/// out.
#[test]
fn lock_delay_restarts_for_a_different_lock_that_reuses_an_etcd_revision() {
    let hosts = [bare_host(0), bare_host(1)];
    let faults = [
        (2_000, 6_000, Fault::Restore),
        (5_000, 5_000, Fault::DeleteKeys(Keys::One(LockKey::Lock))),
        (5_000, 5_000, Fault::DeleteKey),
        (5_200, 11_000, Fault::Unfit { whom: Host(0) }),
        (5_500, 10_500, Fault::Freeze { whom: Host(0) }),
        (10_000, 15_000, cut_from_etcd(1)),
        (10_000, 10_000, Fault::DeleteKeys(Keys::One(LockKey::Lock))),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}

/// The leader rewrites an overwritten key, which drops the lock's reference to its voter list, and
/// is cut off before its next confirmation. The bug: host 0, which is not a voter, waited only one
/// lock-delay.
#[test]
fn etcd_data_loss_after_lock_key_is_overwritten_causes_no_split_brain() {
    let hosts = [
        HostPlan {
            starts: ms(1_500),
            ..host(0)
        },
        host(1),
        host(2),
    ];
    let faults = [
        (8_000, 8_000, Fault::Overwrite),
        (8_000, 16_000, cut_from_etcd(2)),
        (8_030, 16_000, cut_from_etcd(1)),
        (9_000, 9_000, Fault::LoseData),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}

/// The snapshot has no voter list, and host 1 keeps leading because its voter, host 2, extends its
/// lease. The bug: host 0 ended its long wait when it found the key missing.
#[test]
fn deleting_all_keys_after_a_snapshot_restore_causes_no_premature_takeover() {
    let hosts = [
        HostPlan {
            starts: ms(1_500),
            ..host(0)
        },
        host(1),
        host(2),
    ];
    let faults = [
        (2_000, 9_000, Fault::Restore),
        (8_000, 18_000, cut_from_etcd(1)),
        (8_000, 18_000, cut_from_etcd(2)),
        (10_000, 10_000, Fault::DeleteKeys(Keys::All)),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}

/// The deletion leaves only the snapshot's trigger key, which reads as a lock with a higher index.
/// The bug: host 0, which is not a voter, mistook that for a new leader and cut its wait short.
#[test]
fn stale_key_restored_from_snapshot_is_not_mistaken_for_a_new_leader() {
    let hosts = [
        HostPlan {
            starts: ms(5_000),
            ..host(0)
        },
        host(1),
        HostPlan {
            starts: ms(5_000),
            ..host(2)
        },
    ];
    let faults = [
        (4_500, 10_000, Fault::Restore),
        (9_000, 22_000, cut_from_etcd(1)),
        (9_000, 22_000, cut_from_etcd(2)),
        (11_000, 11_000, Fault::DeleteKeys(Keys::Below)),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}

/// A frozen etcd member holds back host 1's first acquire until a restore has made it valid again.
/// The bug: host 1, which is not a voter, assumed that the old leader had been waited out.
#[test]
fn lock_request_delayed_past_a_snapshot_restore_causes_no_premature_takeover() {
    let hosts = [
        HostPlan {
            liveness_ttl: None,
            starts: ms(1_000),
            ..host(0)
        },
        HostPlan {
            liveness_ttl: None,
            ..host(1)
        },
        HostPlan {
            liveness_ttl: None,
            starts: ms(2_000),
            ..host(2)
        },
    ];
    let faults = [
        (2_000, 9_000, Fault::Restore),
        (2_000, 20_000, cut_heartbeats(0, 1)),
        (3_300, 10_000, Fault::FreezeServer { whom: Host(1) }),
        (9_000, 20_000, cut_from_etcd(0)),
        (9_000, 20_000, cut_from_etcd(2)),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}

/// Host 0's first acquire is lost, so a later handover looks as if a restore had let that acquire
/// through. The bug: later leaders did not end host 0's ten-minute wait.
#[test]
fn host_that_wrongly_suspects_a_snapshot_restore_stops_waiting_once_another_host_leads() {
    let hosts = [host(0), host(1), host(2)];
    let faults = [
        (2_900, 3_200, cut_from_etcd(0)),
        (10_000, 10_000, Fault::Switchover { to: Some(0) }),
        (18_000, 45_000, Fault::Stop { whom: Host(1) }),
        (18_000, 45_000, Fault::Stop { whom: Host(2) }),
    ];
    assert_stays_right(&Schedule {
        is_shipped: true,
        ..schedule(Etcd, &hosts, &faults)
    });
}

/// Host 1 takes over, and a restore gives the lock back to host 0. The bug: while waiting for host
/// 1's lease to end, host 0 kept extending it as a voter.
#[test]
fn host_stops_supporting_current_leader_when_snapshot_restore_gives_it_the_lock() {
    let hosts = [host(0), host(1)];
    let faults = [
        (7_000, 12_000, Fault::Restore),
        (8_000, 9_500, Fault::Freeze { whom: Host(0) }),
        (12_000, 20_000, cut_from_etcd(1)),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}

/// Host 0's watches are lost, so it sees its successor only in a consistent read. The bug: when the
/// last deletion made it read its restored lock, it led at once.
#[test]
fn former_leader_waits_before_leading_when_snapshot_restore_makes_it_lock_holder_again() {
    let hosts = [
        HostPlan {
            lock_delay: ms(6_000),
            ..bare_host(0)
        },
        HostPlan {
            starts: ms(7_000),
            ..bare_host(1)
        },
    ];
    let faults = [
        (8_000, 19_000, Fault::Restore),
        (9_000, 12_500, cut_from_etcd(0)),
        (9_000, 9_000, Fault::DeleteKeys(Keys::One(LockKey::Lock))),
        (19_000, 25_000, cut_from_etcd(1)),
        (19_100, 19_100, Fault::DeleteKey),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}

/// Host 1 takes over, and neither daemon sees that a restore as a new cluster has given the lock
/// back to host 0. The bug: host 0 released the lock when it stopped, so the next daemon led at
/// once.
#[test]
fn stopping_host_does_not_release_a_lock_it_regained_through_snapshot_restore() {
    let hosts = [host(0), host(1)];
    let faults = [
        (7_000, 12_000, Fault::RestoreAsNewCluster),
        (8_000, 9_500, Fault::Freeze { whom: Host(0) }),
        (12_500, 12_500, restart(0)),
        (20_000, 20_000, restart(1)),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}

/// The leader loses contact with its voter and switches to a long lease. A restore then brings back
/// its voter list for a fast takeover. The bug: the voter took over after the short lock-delay.
#[test]
fn shorter_lock_delay_restored_from_snapshot_causes_no_premature_takeover() {
    let hosts = [host(0), host(1)];
    let faults = [
        (7_000, 9_000, Fault::Restore),
        (8_000, 9_700, cut_heartbeats(0, 1)),
        (8_500, 18_000, cut_from_etcd(0)),
        (13_000, 18_000, cut_heartbeats(0, 1)),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}

/// The leader's daemon is killed, and so is its successor's. A restore then gives the lock back to
/// the first leader's session, while that host's VIP is muted but not yet expired. The bug: its
/// restarted daemon unmuted the VIP without probing for the successor.
#[test]
fn restarted_leader_probes_before_it_unmutes_its_vip() {
    let hosts = [0, 1, 2].map(|number| HostPlan {
        direct: Some(ms(2_000)),
        liveness_ttl: Some(ms(4_000)),
        ..host(number)
    });
    let faults = [
        (9_000, 12_200, Fault::Restore),
        (10_000, 12_400, kill(0)),
        (12_100, 20_000, kill(1)),
        (12_100, 20_000, kill(2)),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}
