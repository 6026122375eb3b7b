//! Regression tests for bugs after Consul was restored from a snapshot, or lost all data.

use vip_sim::StoreKind::Consul;
use vip_sim::fault::Target::Host;
use vip_sim::fault::{Fault, Record, Ways};
use vip_sim::group::Identity;
use vip_sim::schedule::HostPlan;

use super::{assert_each_play, bare_host, cut_agent, cut_peers, kill, shipped, shipped_host};
use crate::regressions::{assert_stays_right, calm, host, ms, schedule};

/// Host 0 has lost the lock, but kept its session. A restore gives it the lock back, and an
/// overwrite gives the lock a new index. The bug: host 0 led at once.
#[test]
fn consul_snapshot_restore_is_detected_even_if_lock_key_is_then_overwritten() {
    let hosts = [host(0), host(1)];
    let faults = [
        (8_000, 14_000, Fault::Restore),
        (10_000, 11_500, Fault::Freeze { whom: Host(0) }),
        (14_000, 20_000, cut_agent(Host(1), Ways::Both)),
        (14_100, 14_100, Fault::Overwrite),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// Host 1 sees the first leader at 5 s, but its query for that leader's lock-delay is lost. The
/// bug: after the restore, it waited only for its own shorter lock-delay.
#[test]
fn standby_assumes_longest_possible_lock_delay_if_snapshot_restore_left_it_unknown() {
    let hosts = [
        HostPlan {
            lock_delay: ms(5_000),
            liveness_ttl: Some(ms(3_000)),
            ..bare_host(0)
        },
        HostPlan {
            lock_delay: ms(1_000),
            starts: ms(3_000),
            liveness_ttl: Some(ms(3_000)),
            ..bare_host(1)
        },
    ];
    let faults = [
        (0, 5_500, Fault::Unfit { whom: Host(1) }),
        (2_000, 5_500, Fault::Restore),
        (4_800, 5_300, cut_agent(Host(1), Ways::Out)),
        (5_500, 15_000, kill(Host(0), Record::Kept)),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// Host 2 is removed from the voter list after the snapshot, and notices the restore when its
/// server resumes. The bug: it waited only as long as a voter, while host 1 kept extending the
/// leader's lease.
#[test]
fn host_that_notices_restore_distrusts_restored_voter_list() {
    let hosts = [host(0), host(1), host(2)];
    let faults = [
        (8_000, 16_000, Fault::Restore),
        (9_000, 25_000, cut_peers(0, 2)),
        (16_000, 25_000, cut_agent(Host(0), Ways::Both)),
        (16_500, 16_600, Fault::FreezeServer { whom: Host(2) }),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// Host 2 is removed from the voter list after the snapshot, and misses the restore because the
/// leader's session then ends. The bug: it waited only as long as a voter.
#[test]
fn outdated_voter_list_restored_from_snapshot_causes_no_premature_takeover() {
    let hosts = [host(0), host(1), host(2)];
    let faults = [
        (8_000, 16_000, Fault::Restore),
        (9_000, 25_000, cut_peers(0, 2)),
        (16_000, 25_000, cut_agent(Host(0), Ways::Both)),
        (16_100, 16_100, Fault::DestroySession),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// Host 2 misses the first restore, and notices the second. The bug: it mistook the voter list from
/// the first restore for the current leader's list.
#[test]
fn restoring_a_consul_snapshot_twice_causes_no_premature_takeover() {
    let hosts = [host(0), host(1), host(2)];
    let faults = [
        (8_000, 16_000, Fault::Restore),
        (8_000, 17_000, Fault::Restore),
        (9_000, 25_000, cut_peers(0, 2)),
        (16_000, 25_000, cut_agent(Host(0), Ways::Both)),
        (16_100, 16_100, Fault::DestroySession),
        (17_500, 17_600, Fault::FreezeServer { whom: Host(2) }),
    ];
    assert_each_play(&calm(Consul, &hosts, &faults), |tally| {
        tally.excused.is_empty()
    });
}

/// The snapshot contains host 0's voter list for a fast takeover. The bug: host 2 waited only for
/// that list's short lock-delay, although host 1 had since led with a long one.
#[test]
fn standby_honours_lock_delay_of_latest_leader_after_consul_snapshot_restore() {
    let hosts = [
        host(0),
        HostPlan {
            direct: None,
            lock_delay: ms(5_000),
            ..host(1)
        },
        host(2),
    ];
    let faults = [
        (8_000, 14_000, Fault::Restore),
        (10_000, 10_000, Fault::Switchover { to: Some(1) }),
        (14_000, 20_000, kill(Host(1), Record::Kept)),
        (14_100, 14_100, Fault::DestroySession),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// Host 1's acquire is stuck in its frozen server while host 0 takes the lock. A restore brings
/// back the index that the acquire checks. The bug: host 1 led at once.
#[test]
fn lock_request_delayed_past_a_snapshot_restore_causes_no_split_brain() {
    let hosts = [bare_host(0), bare_host(1)];
    let faults = [
        (10_000, 10_000, Fault::DestroySession),
        (12_000, 14_000, Fault::Restore),
        (12_500, 13_200, Fault::Freeze { whom: Host(0) }),
        (12_500, 14_100, Fault::FreezeServer { whom: Host(1) }),
        (14_000, 20_000, kill(Host(0), Record::Kept)),
    ];
    assert_each_play(&calm(Consul, &hosts, &faults), |tally| {
        tally.excused.is_empty()
    });
}

/// Host 2's first acquire is lost, so a later handover looks like a restore, under a voter list
/// that omits host 2. The bug: it waited for ten minutes, although another host had led since.
#[test]
fn wait_after_suspected_restore_ends_once_another_host_leads() {
    let hosts = [
        HostPlan {
            starts: ms(500),
            ..shipped_host(0)
        },
        HostPlan {
            starts: ms(1_000),
            ..shipped_host(1)
        },
        HostPlan {
            starts: ms(0),
            ..shipped_host(2)
        },
    ];
    let faults = [
        (0, 12_000, cut_peers(0, 2)),
        (2_500, 4_000, cut_agent(Host(2), Ways::Out)),
        (9_000, 12_000, Fault::Lag { whom: Host(2) }),
        (10_000, 10_000, Fault::Switchover { to: Some(2) }),
        (30_000, 55_000, Fault::Stop { whom: Host(0) }),
        (30_000, 55_000, Fault::Stop { whom: Host(1) }),
    ];
    assert_stays_right(&shipped(&hosts, &faults));
}

/// Two cloned hosts share one candidate entry. The bug: each mistook the other's session for its
/// own revived one, and destroyed it.
#[test]
fn cloned_hosts_do_not_destroy_each_others_sessions() {
    let hosts = [
        host(0),
        HostPlan {
            identity: Identity::of(0),
            ..host(1)
        },
    ];
    let faults = [(8_000, 8_000, Fault::LoseData)];
    // Expect one registration before the data loss, and one after it.
    assert_each_play(&calm(Consul, &hosts, &faults), |tally| {
        tally.count("candidates registered") == 2
    });
}

/// Host 0 has no daemon while host 1 leads, but its muted VIP stays on the interface. A restore
/// gives it its session and lock back. The bug: the new daemon assumed that the VIP had been
/// answering all along, and skipped the probe for other holders.
#[test]
fn restarted_leader_checks_for_ip_conflict_before_reusing_a_leftover_vip() {
    let hosts = [0, 1].map(|number| HostPlan {
        address_lifetime: 15,
        ..host(number)
    });
    let faults = [
        (8_000, 16_000, Fault::Restore),
        (8_300, 16_020, kill(Host(0), Record::Kept)),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}
