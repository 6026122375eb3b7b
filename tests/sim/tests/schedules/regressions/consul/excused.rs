//! Tests that each excused kind of VIP outage occurs and is counted. If one no longer occurs, its
//! excuse can be removed.

use vip_sim::StoreKind::Consul;
use vip_sim::fault::Target::{Host, Leader};
use vip_sim::fault::{Fault, Record, Ways};
use vip_sim::schedule::{HostPlan, Schedule};

use super::{bare_host, cut_agent, kill};
use crate::regressions::{assert_stays_right, ms, schedule};

fn assert_counted(schedule: &Schedule, outage: &str) {
    let tallies = assert_stays_right(schedule);
    assert!(
        tallies.iter().any(|tally| tally.count(outage) > 0),
        "no play has {outage}"
    );
}

/// The leader receives no responses, but its session renewals still reach the store, and no host
/// monitors heartbeats.
#[test]
fn simulation_tolerates_outage_if_lock_holder_gets_no_store_responses() {
    let hosts = [bare_host(0), bare_host(1)];
    let faults = [(10_000, 70_000, cut_agent(Leader, Ways::In))];
    assert_counted(
        &schedule(Consul, &hosts, &faults),
        "outages: a holder without answers",
    );
}

/// The restarted daemon refreshes the liveness check of the old session, which it does not know of,
/// and which no candidate entry names.
#[test]
fn outage_is_tolerated_while_repeated_raft_elections_delay_session_expiry() {
    let hosts = [0, 1, 2].map(|number| HostPlan {
        liveness_ttl: Some(ms(3_000)),
        ..bare_host(number)
    });
    let mut faults = vec![(10_000, 10_100, kill(Leader, Record::Lost))];
    faults.extend((2..8).map(|nth| (nth * 9_000, nth * 9_000, Fault::ChangeRaftLeader)));
    assert_counted(
        &schedule(Consul, &hosts, &faults),
        "outages: a forgotten session",
    );
}

/// Host 1 has seen a leader, but its query for that leader's lock-delay was lost. So it waits for
/// the maximum possible lock-delay.
#[test]
fn outage_is_tolerated_while_standby_waits_after_consul_is_restored_from_backup() {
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
        (5_500, 70_000, kill(Host(0), Record::Kept)),
    ];
    assert_counted(
        &schedule(Consul, &hosts, &faults),
        "outages: a wait after a restore",
    );
}
