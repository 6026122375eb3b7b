//! Tests of the schedules in which a host was misled by a restore of etcd, or by what looked like one.

use super::*;

/// The second restore brings back a released lock that the first has undone. Its index is higher than that of the
/// present leader, so host 1 took it at once.
#[test]
fn a_second_restore_that_led_forward_was_not_noticed() {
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

/// Host 0 sleeps through a restore and the tenure of host 1, which ends at the same index as its own did. It read that
/// ending, and took it for the one that it had waited out.
#[test]
fn another_ending_at_the_same_index_was_not_waited_out() {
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

/// The leader puts an overwritten key back, which takes the guard off, and is cut off before its next proof. Host 0 is
/// no voter, but waited only for a lock-delay.
#[test]
fn a_list_without_its_guard_did_not_count_after_a_loss_of_all_data() {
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

/// The snapshot has no list, and host 1 goes on leading by the word of host 2. Host 0 gave up its long wait when it
/// found the key missing.
#[test]
fn a_deleted_key_ended_the_wait_of_a_host_that_was_no_voter() {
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

/// The deletion leaves only the trigger key of the snapshot, which reads as a lock with a higher index. Host 0, which
/// is no voter, took that for a new tenure and cut its wait short.
#[test]
fn an_old_lock_that_a_deletion_uncovered_passed_for_a_new_one() {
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

/// A frozen member keeps the first acquire of host 1 until the restore has made it valid again. Host 1, which is no
/// voter, took the lock for one that somebody had waited out.
#[test]
fn a_late_acquire_ended_the_wait_of_its_own_host() {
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

/// The first acquire of host 0 is lost, so the handover looks as if a restore had let it through. No later leader ended
/// the wait that follows.
#[test]
fn a_handover_that_passed_for_a_restore_kept_a_host_out_for_ten_minutes() {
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

/// Host 1 takes over, and the restore gives the lock back to host 0. While that waited for the lease of host 1 to end,
/// it prolonged it.
#[test]
fn a_voter_that_got_its_lock_back_went_on_vouching() {
    let hosts = [host(0), host(1)];
    let faults = [
        (7_000, 12_000, Fault::Restore),
        (8_000, 9_500, Fault::Freeze { whom: Host(0) }),
        (12_000, 20_000, cut_from_etcd(1)),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}

/// The watches of host 0 are lost, so only a confirm shows it its successor. When the last deletion made it look at its
/// restored lock, it led at once.
#[test]
fn a_loss_that_only_a_confirm_had_shown_was_forgotten() {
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

/// Host 1 takes over, and neither daemon sees that a new cluster has given the lock back to host 0. After the release,
/// the next daemon led at once.
#[test]
fn a_former_leader_released_its_restored_lock_when_it_stopped() {
    let hosts = [host(0), host(1)];
    let faults = [
        (7_000, 12_000, Fault::RestoreAsNewCluster),
        (8_000, 9_500, Fault::Freeze { whom: Host(0) }),
        (12_500, 12_500, restart(0)),
        (20_000, 20_000, restart(1)),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}

/// The leader misses its voter and changes to a long lease, and the restore brings its direct list back. The voter took
/// over after the short lock-delay.
#[test]
fn a_restored_direct_list_was_believed_beside_a_long_lease() {
    let hosts = [host(0), host(1)];
    let faults = [
        (7_000, 9_000, Fault::Restore),
        (8_000, 9_700, cut_heartbeats(0, 1)),
        (8_500, 18_000, cut_from_etcd(0)),
        (13_000, 18_000, cut_heartbeats(0, 1)),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}
