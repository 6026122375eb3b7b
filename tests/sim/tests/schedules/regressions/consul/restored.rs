//! Tests of the faults that concern a Consul that was restored from a snapshot, or has lost everything.

use vip_sim::StoreKind::Consul;
use vip_sim::fault::Target::Host;
use vip_sim::fault::{Fault, Record, Ways};
use vip_sim::group::Identity;
use vip_sim::schedule::HostPlan;

use super::{assert_each_play, bare_host, cut_agent, cut_peers, kill, shipped, shipped_host};
use crate::regressions::{assert_stays_right, calm, host, ms, schedule};

/// Host 0 has lost its lock, and kept its session. The restore gives the lock back, and the write gives it a
/// new index, so host 0 led at once.
#[test]
fn an_overwritten_key_hid_that_a_lock_was_restored() {
    let hosts = [host(0), host(1)];
    let faults = [
        (8_000, 14_000, Fault::Restore),
        (10_000, 11_500, Fault::Freeze { whom: Host(0) }),
        (14_000, 20_000, cut_agent(Host(1), Ways::Both)),
        (14_100, 14_100, Fault::Overwrite),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// Host 1 sees the first leader at 5 s, but its question for the lock-delay is lost. After the restore, it
/// waited only for its own.
#[test]
fn a_forgotten_leader_had_a_longer_lock_delay_than_was_known() {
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

/// Host 2 is taken off the list after the snapshot, and notices the restore when its server thaws. It waited
/// as a voter, while host 1 kept the leader going.
#[test]
fn a_host_that_noticed_a_restore_went_by_the_restored_list() {
    let hosts = [host(0), host(1), host(2)];
    let faults = [
        (8_000, 16_000, Fault::Restore),
        (9_000, 25_000, cut_peers(0, 2)),
        (16_000, 25_000, cut_agent(Host(0), Ways::Both)),
        (16_500, 16_600, Fault::FreezeServer { whom: Host(2) }),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// Host 2 is taken off the list after the snapshot. The end of the session hides the restore from it, and it
/// waited as a voter.
#[test]
fn a_host_that_missed_a_restore_went_by_the_restored_list() {
    let hosts = [host(0), host(1), host(2)];
    let faults = [
        (8_000, 16_000, Fault::Restore),
        (9_000, 25_000, cut_peers(0, 2)),
        (16_000, 25_000, cut_agent(Host(0), Ways::Both)),
        (16_100, 16_100, Fault::DestroySession),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// Host 2 misses the first restore, and notices the second. It took the list of the first one for that of the
/// forgotten leader.
#[test]
fn a_second_restore_made_an_unlisted_host_a_voter() {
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

/// The snapshot has the direct list of host 0. Host 2 went by its short lock-delay, although host 1 had led
/// since with a long one.
#[test]
fn a_restored_list_shortened_the_wait_for_another_leader() {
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

/// The acquire of host 1 waits in its server while host 0 takes the lock. The restore brings back the index
/// that it checks, and host 1 led at once.
#[test]
fn a_late_acquire_succeeded_on_a_restored_key() {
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

/// The first acquire of host 2 is lost, so the handover looks like a restore under a list that it is not on.
/// It waited for ten minutes, although another host had led since.
#[test]
fn a_host_that_suspected_a_restore_stayed_out_after_the_next_leader() {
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

/// Each took the session in their common entry for one of its own that the store had brought back.
#[test]
fn clones_ended_each_others_sessions() {
    let hosts = [
        host(0),
        HostPlan {
            identity: Identity::of(0),
            ..host(1)
        },
    ];
    let faults = [(8_000, 8_000, Fault::LoseData)];
    // Once before the loss, and once after it.
    assert_each_play(&calm(Consul, &hosts, &faults), |tally| {
        tally.count("candidates registered") == 2
    });
}

/// Host 0 has no daemon while host 1 leads, and its mute address outlasts that. The restore gives it its session
/// and its lock back. It took the address for one that had answered all along, and asked nobody.
#[test]
fn an_adopted_address_that_had_long_been_mute_spared_the_question() {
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
