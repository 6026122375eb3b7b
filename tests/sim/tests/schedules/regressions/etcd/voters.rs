//! Regression tests for schedules in which voters extended a leader's lease for too long.

use super::*;

/// Host 1's restarted daemon has never seen host 0 hold the lock. The bug: it refused to extend
/// host 0's lease while the lock was vacant, but did so again once host 2 held the lock.
#[test]
fn restarted_standby_does_not_help_a_superseded_leader_keep_the_vip() {
    let hosts = [
        HostPlan {
            direct: None,
            ..host(0)
        },
        HostPlan {
            direct: None,
            ..host(1)
        },
        HostPlan {
            direct: None,
            starts: ms(10_000),
            ..host(2)
        },
    ];
    let faults = [
        (8_000, 18_000, cut_from_etcd(0)),
        (8_000, 12_000, cut_from_etcd(1)),
        (9_000, 9_000, Fault::DeleteKeys(Keys::All)),
        (12_000, 12_000, kill(1)),
    ];
    // The network must be calm: if the restarted voter's first read were lost, it would still be
    // cut off from the store, which is hazard H17.
    assert_stays_right(&calm(Etcd, &hosts, &faults));
}

/// The leader shortens its lease for a fast takeover, but cannot write the voter list. It loses
/// contact with its voter just before a non-voter may lead. The bug: it switched back to a long
/// lease, which lasted beyond that time.
#[test]
fn lease_of_leader_cut_off_from_etcd_ends_before_another_host_may_take_over() {
    let hosts = [host(0), host(1)];
    let faults = [
        (8_000, 9_700, cut_heartbeats(0, 1)),
        (8_500, 36_000, Fault::Silence),
        (31_500, 36_000, cut_heartbeats(0, 1)),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}
