//! Regression tests for bugs that concern heartbeats and probes between hosts.

use vip_sim::StoreKind::Consul;
use vip_sim::fault::Target::{Host, Leader};
use vip_sim::fault::{Fault, Record, Ways};
use vip_sim::schedule::HostPlan;

use super::{assert_each_play, cut_agent, shipped, shipped_host};
use crate::regressions::{assert_stays_right, calm, host, ms, schedule};

/// The leader gets no store responses, but its renewals arrive, so it neither hands over nor loses
/// its session. The bug: it kept the VIP with unknown health although another host was healthy.
#[test]
fn leader_that_gets_no_replies_from_consul_gives_up_vip_if_another_host_is_healthy() {
    let hosts = [0, 1].map(|number| HostPlan {
        has_check_id: true,
        ..shipped_host(number)
    });
    let faults = [(10_000, 35_000, cut_agent(Host(0), Ways::In))];
    assert_stays_right(&shipped(&hosts, &faults));
}

/// A watch shows host 0 the result of its fast takeover before the response arrives. The bug: with
/// the voter list gone, host 0 also destroyed the old leader's session.
#[test]
fn new_leader_does_not_destroy_previous_session_after_it_already_has_the_lock() {
    let hosts = [
        HostPlan {
            direct: Some(ms(2_000)),
            starts: ms(1_000),
            ..host(0)
        },
        HostPlan {
            direct: Some(ms(2_000)),
            ..host(1)
        },
    ];
    let cut = Fault::CutPair {
        whom: Leader,
        with: 0,
        ways: Ways::Both,
    };
    let faults = [(10_000, 20_000, cut)];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// A leader with a dead port is deposed before it has checked its own connectivity. The bug: its
/// fast clock ended its wait first, so it won the lock again.
#[test]
fn deposed_leader_with_dead_network_link_does_not_reacquire_lock() {
    let hosts = [
        HostPlan {
            direct: None,
            drift_ppm: 5_000,
            ..host(0)
        },
        HostPlan {
            direct: None,
            ..host(1)
        },
        HostPlan {
            direct: None,
            ..host(2)
        },
    ];
    let faults = [(10_000, 30_000, Fault::CutPort { whom: Leader })];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// The leader's port receives but does not send. The bug: it took its successor's heartbeats as
/// evidence that the port works, so preemption gave it the lock back.
#[test]
fn former_leader_does_not_reclaim_lock_while_it_can_receive_packets_but_not_send_them() {
    let hosts = [0, 1, 2].map(|number| HostPlan {
        lock_delay: ms(2_000),
        priority: if number == 0 { 2 } else { 0 },
        preempt_after: Some(ms(2_500)),
        ..host(number)
    });
    let faults = [(10_000, 40_000, Fault::CutPort { whom: Leader })];
    let mut schedule = schedule(Consul, &hosts, &faults);
    schedule.surroundings.probes_leader = true;
    schedule.surroundings.one_way_ports = Some(Ways::Out);
    assert_stays_right(&schedule);
}

/// The deposed leader learns that it is cut off while it still leads without the lock. The bug:
/// that left a deadline that was never cleared, and so a busy loop.
#[test]
fn deposed_leader_with_dead_network_link_does_not_busy_loop() {
    let hosts = [0, 1].map(|number| HostPlan {
        direct: None,
        ..host(number)
    });
    let faults = [(10_000, 20_000, Fault::CutPort { whom: Leader })];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// After migrating to the second store, host 1 still receives heartbeats from the first store's
/// leader. The bug: it assumed that it knew its group, and ignored probe replies from that store's
/// next leader.
#[test]
fn host_migrated_to_new_store_detects_that_vip_is_still_held_by_host_using_old_store() {
    let hosts = [
        host(0),
        host(1),
        HostPlan {
            starts: ms(12_000),
            ..host(2)
        },
    ];
    let moves = |number| Fault::Move {
        whom: Host(number),
        record: Record::Kept,
    };
    let faults = [
        (7_000, 7_000, Fault::CopyKeys),
        (10_000, 10_000, moves(1)),
        (15_000, 15_000, Fault::Switchover { to: Some(2) }),
        (25_000, 25_000, moves(0)),
    ];
    assert_each_play(&calm(Consul, &hosts, &faults), |tally| {
        tally
            .excused
            .keys()
            .all(|(_, why)| *why == "a lost question")
    });
}

/// Host 0 has led, but does not know the other hosts' addresses. The bug: it ignored the probe
/// reply from the frozen leader's kernel.
#[test]
fn standby_does_not_take_vip_while_kernel_of_hung_leader_still_answers_for_it() {
    let hosts = [0, 1].map(|number| HostPlan {
        direct: None,
        peer_interval: None,
        kernel_lease: false,
        has_fence: false,
        ..host(number)
    });
    let faults = [
        (8_000, 8_000, Fault::Switchover { to: Some(1) }),
        (10_000, 20_000, Fault::Freeze { whom: Host(1) }),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}
