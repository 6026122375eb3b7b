use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn off() -> Seen {
    Seen {
        up: false,
        since: Duration::ZERO,
        running_since: Some(Duration::ZERO),
        gone: Duration::ZERO,
        known_lock_delay: Duration::ZERO,
        kernel_lease: true,
        has_fence: false,
        unfenced_since: None,
        gone_by: None,
        is_overdue: false,
        is_moved: false,
    }
}

fn up(since: Duration) -> Seen {
    Seen {
        up: true,
        since,
        ..off()
    }
}

/// Returns the invariants for two hosts whose locks were last confirmed by requests sent at 10 s.
fn confirmed(lock_delays: [Duration; 2]) -> Invariants {
    let mut invariants = Invariants::new(2, crate::schedule::UNLISTED_WAIT);
    for (host, lock_delay) in lock_delays.into_iter().enumerate() {
        invariants.record_confirmation(host, 10 * SECOND, lock_delay);
    }
    invariants
}

#[test]
fn invariant_check_fails_when_two_hosts_have_the_vip() {
    let (invariants, now) = (confirmed([3 * SECOND; 2]), 11 * SECOND);
    let check = |hosts: [Seen; 2]| invariants.check(now, &hosts, CountedViolations::All);
    assert_eq!(check([off(), up(10 * SECOND)]), Ok(Excused::Nothing));
    assert_eq!(
        check([up(10 * SECOND), up(11 * SECOND)]),
        Err(Violation::TwoHolders(0, 1))
    );
}

#[test]
fn keeping_vip_after_lease_expiry_is_reported_as_invariant_violation() {
    let invariants = confirmed([3 * SECOND; 2]);
    let hosts = [up(10 * SECOND), off()];
    let check = |now| invariants.check(now, &hosts, CountedViolations::All);
    assert_eq!(check(13 * SECOND), Ok(Excused::Nothing));
    let late = Duration::from_millis(1);
    assert_eq!(check(13 * SECOND + late), Err(Violation::NoLease(0, late)));
}

#[test]
fn vip_left_by_dead_daemon_is_tolerated_only_with_a_short_lock_delay() {
    let dead = Seen {
        running_since: None,
        ..up(10 * SECOND)
    };
    let after = |lock_delay: Duration| 10 * SECOND + lock_delay + SECOND;
    let check = |lock_delay: Duration, seen| {
        let invariants = confirmed([lock_delay; 2]);
        let hosts = [seen, up(after(lock_delay))];
        invariants
            .check(after(lock_delay), &hosts, CountedViolations::Overlap)
            .is_ok()
    };
    assert!(check(2 * SECOND, dead));
    assert!(!check(2 * SECOND, up(10 * SECOND)), "its daemon runs");
    assert!(!check(STRICT_LOCK_DELAY, dead), "the kernel alone suffices");
}

#[test]
fn checker_rejects_split_brain_caused_by_store_expiring_dead_daemons_session_too_soon() {
    let (lock_delay, gone) = (2 * SECOND, 10 * SECOND + SECOND / 10);
    let now = 10 * SECOND + lock_delay + SECOND;
    let dead = Seen {
        running_since: None,
        gone,
        ..up(10 * SECOND)
    };
    let check = |cause: Option<Cause>| {
        let mut invariants = confirmed([lock_delay; 2]);
        if let Some(cause) = cause {
            invariants.died(now - lock_delay, 0, cause);
        }
        invariants
            .check(now, &[dead, up(now)], CountedViolations::Overlap)
            .is_ok()
    };
    assert!(check(None));
    assert!(check(Some(Cause::Other)), "somebody else ended it");
    let silent = Cause::silence(10 * SECOND, SECOND);
    assert!(!check(Some(silent)), "it was missed, and too soon");
    let before = Cause::silence(8 * SECOND, SECOND);
    assert!(check(Some(before)), "it was silent before it died");
}

#[test]
fn split_brain_is_tolerated_if_deleted_lock_key_hid_the_previous_lock_delay() {
    let mut invariants = confirmed([10 * SECOND, 3 * SECOND]);
    let younger = |told| Seen {
        known_lock_delay: told,
        ..up(12 * SECOND)
    };
    let check = |invariants: &Invariants, told| {
        invariants.check(
            12 * SECOND,
            &[up(10 * SECOND), younger(told)],
            CountedViolations::All,
        )
    };
    assert!(check(&invariants, 3 * SECOND).is_err(), "nobody deleted it");
    invariants.deleted(11 * SECOND);
    assert_eq!(
        check(&invariants, 3 * SECOND),
        Ok(Excused::LockDelayUnknown)
    );
    assert!(check(&invariants, 10 * SECOND).is_err(), "it was told");
}

#[test]
fn split_brain_is_tolerated_if_hosts_cannot_detect_a_restore_from_backup() {
    let (restored, early, late) = (11 * SECOND, 10 * SECOND, 12 * SECOND);
    let check = |shows, gets: &dyn Fn(&mut Restored)| {
        let mut invariants = confirmed([3 * SECOND; 2]);
        gets(invariants.restored.insert(Restored::new(restored, shows)));
        let hosts = [early, late].map(|since| Seen {
            known_lock_delay: 3 * SECOND,
            ..up(since)
        });
        invariants.check(late, &hosts, CountedViolations::All)
    };
    let excused = Ok(Excused::Restored);
    assert_eq!(
        check(Shows::Free, &|restored| restored.acquired(false)),
        excused
    );
    assert_eq!(
        check(Shows::Free, &|restored| restored.passed_on(2, early, true)),
        excused
    );
    assert_eq!(
        check(Shows::LockOf(1), &|restored| restored
            .record_confirmation(1, false)),
        excused
    );
    for (shows, knew) in [
        (Shows::Free, true),
        (Shows::Nothing, false),
        (Shows::LockOf(2), false),
    ] {
        let gets = |restored: &mut Restored| {
            restored.acquired(knew);
            restored.record_confirmation(1, knew);
        };
        assert!(check(shows, &gets).is_err(), "{shows:?} {knew}");
    }
}

#[test]
fn split_brain_is_tolerated_if_data_loss_erased_all_trace_of_the_old_leader() {
    let lost = 11 * SECOND;
    let check = |now, knew| {
        let mut invariants = confirmed([3 * SECOND; 2]);
        invariants.vouched(0, 12 * SECOND);
        invariants.record_confirmation(1, 12 * SECOND, 3 * SECOND);
        let restored = invariants
            .restored
            .insert(Restored::new(lost, Shows::NoData));
        restored.acquired(knew);
        let hosts = [10 * SECOND, now].map(|since| Seen {
            known_lock_delay: 3 * SECOND,
            ..up(since)
        });
        invariants.check(now, &hosts, CountedViolations::All)
    };
    assert_eq!(check(14 * SECOND, false), Ok(Excused::Restored));
    assert!(check(14 * SECOND, true).is_err(), "it knew the leader");
    assert!(
        check(13 * SECOND, false).is_err(),
        "a missing key is waited out"
    );
}

#[test]
fn split_brain_is_tolerated_after_store_index_reuse_or_deletion_of_voter_list() {
    let check = |happen: fn(&mut Invariants, Duration), at: u32, now: u32| {
        let mut invariants = confirmed([3 * SECOND; 2]);
        happen(&mut invariants, at * SECOND);
        let hosts = [10, now].map(|since| Seen {
            known_lock_delay: 3 * SECOND,
            ..up(since * SECOND)
        });
        let checked = invariants.check(now * SECOND, &hosts, CountedViolations::Overlap);
        checked.ok()
    };
    let (reuse, delete) = (Invariants::index_reused, Invariants::list_deleted);
    assert_eq!(check(reuse, 11, 12), Some(Excused::IndexReused));
    assert_eq!(check(reuse, 9, 12), None);
    assert_eq!(check(delete, 11, 14), Some(Excused::ListDeleted));
    assert_eq!(check(delete, 9, 14), None);
    assert_eq!(check(delete, 11, 12), None, "everybody waits for so long");
}

#[test]
fn split_brain_is_tolerated_only_until_standby_notices_that_store_key_was_deleted() {
    let check = |added: u32, read: u32| {
        let mut invariants = confirmed([3 * SECOND; 2]);
        invariants.list_deleted(11 * SECOND);
        invariants.record_confirmation(1, 15 * SECOND, 3 * SECOND);
        invariants.vouches_after(0, read * SECOND);
        let hosts = [added, 15].map(|since| Seen {
            known_lock_delay: 3 * SECOND,
            ..up(since * SECOND)
        });
        let checked = invariants.check(16 * SECOND, &hosts, CountedViolations::Overlap);
        checked.ok()
    };
    assert_eq!(check(10, 10), Some(Excused::ListDeleted));
    assert_eq!(check(16, 10), Some(Excused::ListDeleted), "added again");
    assert_eq!(check(10, 12), None);
}

#[test]
fn split_brain_caused_by_deleted_nftables_rules_is_tolerated_until_vip_expires() {
    let invariants = confirmed([SECOND; 2]);
    let end = 11 * SECOND;
    let check = |now, unfenced_since| {
        let elder = Seen {
            running_since: None,
            has_fence: true,
            unfenced_since,
            ..up(10 * SECOND)
        };
        let younger = Seen {
            has_fence: true,
            ..up(now)
        };
        invariants.check(now, &[elder, younger], CountedViolations::Overlap)
    };
    assert_eq!(check(end, Some(end)), Ok(Excused::FenceRemoved));
    assert!(check(end, None).is_err(), "it was put back");
    assert!(check(end, Some(end + SECOND)).is_err(), "its lease lasts");
    assert!(
        check(end + 3 * SECOND, Some(end)).is_err(),
        "its lifetime is over"
    );
}

#[test]
fn invariant_check_tolerates_split_brain_between_hosts_using_different_stores() {
    let check = |are_moved: [bool; 2]| {
        let hosts = are_moved.map(|is_moved| Seen {
            is_moved,
            ..up(10 * SECOND)
        });
        confirmed([3 * SECOND; 2]).check(11 * SECOND, &hosts, CountedViolations::All)
    };
    assert_eq!(check([false, true]), Ok(Excused::TwoStores));
    assert_eq!(check([true, true]), Err(Violation::TwoHolders(0, 1)));
}
