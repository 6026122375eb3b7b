//! Tests that an excused split brain, which few random schedules reach, occurs and is counted. If
//! it no longer occurs, its excuse can be removed.

use super::*;

/// Host 0 sees its lock end, and is frozen during a restore and the leadership of host 1, which
/// ends at the same index. It resumes after its wait is over, and takes the lock with that index
/// before reading anything (hazard H12).
#[test]
fn split_brain_is_tolerated_if_restored_etcd_reuses_a_revision_number() {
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
        .filter(|tally| tally.count("indexes that came a second time") > 0);
    assert!(reused.count() >= tallies.len() / 4);
    let mut excuses = tallies.iter().flat_map(|tally| tally.excused.keys());
    assert!(excuses.any(|(cause, _)| *cause == "index used again"));
}
