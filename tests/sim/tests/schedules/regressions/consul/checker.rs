//! Tests of the faults that concern the simulation's own checks, which blamed a daemon that had kept to the rules.

use vip_sim::StoreKind::Consul;
use vip_sim::fault::Target::Host;
use vip_sim::fault::{Fault, Record, Ways};
use vip_sim::schedule::HostPlan;

use super::{bare_host, cut_agent, kill, shipped, shipped_host};
use crate::regressions::{assert_stays_right, host, ms, schedule};

/// The agent reports the liveness check as critical at 11.2 s, just as the daemon passes it again. The kill
/// comes later, so the overlap is hazard H1.
#[test]
fn a_session_that_ended_before_its_daemon_was_blamed_on_the_kill() {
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

/// Host 0 has missed both its successor and the restore, which is hazard H12. That overlap still lasts when
/// the data is lost.
#[test]
fn a_loss_of_data_ended_the_excuse_of_a_restore() {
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

/// The new machine passes the liveness check of the old one's session. That keeps the lock for up to twice
/// its TTL, which a new raft leader begins anew.
#[test]
fn an_outage_was_not_given_the_life_of_a_session_that_nobody_ends() {
    let hosts = [shipped_host(0)];
    let faults = [
        (10_000, 10_200, Fault::Replace { whom: Host(0) }),
        (10_100, 10_100, Fault::Rename { whom: Host(0) }),
        (15_000, 15_000, Fault::ChangeRaftLeader),
    ];
    assert_stays_right(&shipped(&hosts, &faults));
}
