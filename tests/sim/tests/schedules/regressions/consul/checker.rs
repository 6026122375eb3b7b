//! Regression tests for bugs in the simulation's own checks, which reported a violation although
//! the daemons were correct.

use vip_sim::StoreKind::Consul;
use vip_sim::fault::Target::Host;
use vip_sim::fault::{Fault, NetworkConditions, Record, Ways};
use vip_sim::schedule::HostPlan;

use super::{bare_host, cut_agent, kill, shipped, shipped_host};
use crate::regressions::{assert_stays_right, host, ms, schedule};

/// The agent reports the liveness check as critical at 11.2 s, just as the daemon refreshes it. The
/// daemon is killed only after its session has ended, so the split brain is excused as hazard H1.
#[test]
fn split_brain_is_tolerated_if_daemon_is_killed_just_after_losing_its_session() {
    let hosts = [
        HostPlan {
            direct: None,
            peer_interval: None,
            has_fence: false,
            lock_delay: ms(2_000),
            liveness_ttl: Some(ms(1_000)),
            starts: ms(1_000),
            ..host(0)
        },
        HostPlan {
            direct: None,
            peer_interval: None,
            has_fence: false,
            lock_delay: ms(2_000),
            liveness_ttl: Some(ms(1_000)),
            ..host(1)
        },
    ];
    let restart = Fault::RestartAgent {
        whom: Host(1),
        leave: false,
        forgets: false,
    };
    let faults = [
        (10_000, 11_000, restart),
        (10_000, 11_199, Fault::Freeze { whom: Host(1) }),
        (11_201, 15_000, cut_agent(Host(1), Ways::Both)),
        (11_500, 15_000, kill(Host(1), Record::Kept)),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// Host 0 misses both its successor and the restore, which is hazard H12. The resulting split brain
/// must stay excused when the store then loses its data.
#[test]
fn later_data_loss_does_not_turn_a_tolerated_split_brain_into_a_violation() {
    let hosts = [bare_host(0), bare_host(1)];
    let faults = [
        (8_000, 15_000, Fault::Restore),
        (9_000, 15_100, Fault::Freeze { whom: Host(0) }),
        (9_000, 15_100, cut_agent(Host(0), Ways::Both)),
        (9_500, 9_500, Fault::DeleteKey),
        (15_000, 20_000, kill(Host(1), Record::Kept)),
        (15_500, 15_500, Fault::LoseData),
    ];
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// The replacement machine refreshes the liveness check of the old machine's session. That session
/// keeps the lock for up to twice its TTL, which a new raft leader restarts.
#[test]
fn failover_may_be_delayed_until_session_of_replaced_machine_expires() {
    let hosts = [shipped_host(0)];
    let faults = [
        (10_000, 10_200, Fault::Replace { whom: Host(0) }),
        (10_100, 10_100, Fault::Rename { whom: Host(0) }),
        (15_000, 15_000, Fault::ChangeRaftLeader),
    ];
    assert_stays_right(&shipped(&hosts, &faults));
}

/// After a quorum warning, the leader lists only itself as voter, and is frozen beyond its lease.
/// Its next lease comes from a new lock confirmation, so it is no violation.
#[test]
fn leader_resuming_from_a_pause_may_get_a_new_lease_from_consul() {
    let hosts = [0, 1, 2].map(|number| HostPlan {
        lock_delay: ms(2_000),
        direct: Some(ms(2_000)),
        ..shipped_host(number)
    });
    let slow = NetworkConditions {
        loss: 0.0,
        twice: 0.0,
        late: 1.0,
        by: ms(20),
    };
    let deaf_to = |with| Fault::CutPeers {
        whom: Host(0),
        with,
        ways: Ways::In,
    };
    let mut faults = vec![
        (8_000, 36_000, deaf_to(1)),
        (8_000, 36_000, deaf_to(2)),
        (11_400, 11_400, Fault::StrayWarning),
        (14_000, 36_000, Fault::BadNetwork(slow)),
    ];
    let freeze = |at| (at, at + 2_200, Fault::Freeze { whom: Host(0) });
    faults.extend((14_000..33_000).step_by(3_010).map(freeze));
    assert_stays_right(&schedule(Consul, &hosts, &faults));
}

/// The leader's `prefer` check passes for 50 ms, so the leader correctly restarts its wait before
/// handing over.
#[test]
fn brief_recovery_of_health_check_restarts_handover_deadline() {
    let hosts = [0, 1, 2].map(shipped_host);
    let failure = Fault::FailPreferredCheck { whom: Host(0) };
    let faults = [(9_190, 11_180, failure), (11_230, 30_000, failure)];
    assert_stays_right(&shipped(&hosts, &faults));
}
