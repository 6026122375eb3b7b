//! Regression tests for bugs that concern the Consul check in `--check-id`.

use vip_sim::fault::Target::{Host, Leader};
use vip_sim::fault::{Fault, Symptom};
use vip_sim::schedule::{HostPlan, Schedule};

use super::{assert_each_play, shipped, shipped_host};

/// Returns a schedule for three hosts with `--check-id`, whose agents are busy during an outage.
fn with_busy_agents(faults: &[(u64, u64, Fault)]) -> Schedule {
    let hosts = [0, 1, 2].map(|number| HostPlan {
        has_check_id: true,
        ..shipped_host(number)
    });
    let mut schedule = shipped(&hosts, faults);
    schedule.surroundings.has_busy_agents = true;
    schedule
}

const fn freeze_server(host: usize) -> Fault {
    Fault::FreezeServer { whom: Host(host) }
}

/// The bug: the agent's silence during the outage counted against the leader, which stepped down if
/// another host's agent listed its checks sooner afterwards.
#[test]
fn leader_keeps_vip_if_its_agent_is_busy_during_and_after_outage() {
    let faults = [1, 2].map(|host| (10_000, 46_000, freeze_server(host)));
    assert_each_play(&with_busy_agents(&faults), |play| {
        play.count("polls of a busy agent") > 60 && play.count("leaderships") == 1
    });
}

/// The leader's agent is the raft leader, so the other agents are busy for a while too.
#[test]
fn leader_with_frozen_agent_steps_down_although_servers_lose_their_leader() {
    let faults = [(10_000, 50_000, freeze_server(0))];
    assert_each_play(&with_busy_agents(&faults), |play| {
        play.count("leaderships") > 1
    });
}

/// The bug: the daemon left a missing check to the session, which the catalog's copy kept alive.
#[test]
fn leader_steps_down_if_its_removed_check_stays_in_catalog() {
    let (whom, symptom) = (Leader, Symptom::LeftInCatalog);
    let faults = [(10_000, 30_000, Fault::ServiceDown { whom, symptom })];
    assert_each_play(&with_busy_agents(&faults), |play| {
        play.count("leaderships") > 1
    });
}
