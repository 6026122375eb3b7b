//! Tests that an overlap which few drawn schedules reach is counted. If it no longer happens, its excuse may go.

use super::*;

/// Host 0 sees its own tenure end, and sleeps through a restore and the tenure of host 1, which ends at the same index. It
/// wakes when its wait is over, and takes the lock by that index before it has read anything (H12).
#[test]
fn an_index_comes_a_second_time() {
    let hosts = [bare_host(0), bare_host(1)];
    let faults = [
        (2_000, 6_000, Fault::Restore),
        (5_000, 5_000, Fault::DeleteKeys(Keys::One(LockKey::Lock))),
        (5_500, 10_500, Fault::Freeze { whom: Host(0) }),
        (5_500, 10_400, cut_from_etcd(0)),
        (10_000, 15_000, cut_from_etcd(1)),
        (10_000, 10_000, Fault::DeleteKeys(Keys::One(LockKey::Lock))),
    ];
    let tallies = assert_stays_right(&schedule(Etcd, &hosts, &faults));
    let reused = tallies
        .iter()
        .filter(|it| it.count("indexes that came a second time") > 0);
    assert!(reused.count() >= tallies.len() / 4);
    let mut excuses = tallies.iter().flat_map(|tally| tally.excused.keys());
    assert!(excuses.any(|(cause, _)| *cause == "index used again"));
}
