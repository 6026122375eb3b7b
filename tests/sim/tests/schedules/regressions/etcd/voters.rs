//! Tests of the schedules in which a leader went on for too long by the word of its voters.

use super::*;

/// The new daemon of host 1 has never seen host 0 in the lock. It refused it while the lock was vacant, but vouched
/// again once host 2 held it.
#[test]
fn a_restarted_voter_vouched_for_a_leader_whose_list_was_deleted() {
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
    // If the network lost the first read of the new daemon, that voter would still be cut off, which is H17.
    assert_stays_right(&calm(Etcd, &hosts, &faults));
}

/// The leader shortens its lease for a direct list that it cannot write. It misses its voter just before a host that is
/// no voter may lead, and the long lease lasted beyond that.
#[test]
fn a_lease_that_became_long_again_passed_the_limit_of_its_voters() {
    let hosts = [host(0), host(1)];
    let faults = [
        (8_000, 9_700, cut_heartbeats(0, 1)),
        (8_500, 36_000, Fault::Silence),
        (31_500, 36_000, cut_heartbeats(0, 1)),
    ];
    assert_stays_right(&schedule(Etcd, &hosts, &faults));
}
