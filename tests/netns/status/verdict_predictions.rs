//! Checks that the failover-readiness verdict predicts what clients see when a machine then fails.
//! `cargo lab verdicts` covers all states.

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::Store;
use vip_lab::runner::ALONE;
use vip_lab::verdict_check::State;

use crate::DAEMON;

pub(crate) fn trials() -> Vec<Trial> {
    let tests = [
        (
            "takeover_happens_within_the_time_that_ready_status_predicted",
            "witness",
            Store::Consul,
        ),
        (
            "verdict_is_at_risk_while_third_machine_is_off",
            "third-machine-off",
            Store::Etcd,
        ),
        (
            "verdict_is_down_while_no_host_is_healthy",
            "no-healthy-host",
            Store::Etcd,
        ),
    ];
    let trial = |(name, state, store)| Trial::test(name, move || run(state, store));
    let [ready, at_risk, down] = tests.map(trial);
    let partial_faults = [
        (
            "partial_fault_standbys_report_that_leader_cannot_reach_store",
            "leader-without-store",
            Store::Consul,
        ),
        (
            "partial_fault_new_host_reports_vip_in_use_while_nobody_holds_lock",
            "newcomer-without-lock",
            Store::Etcd,
        ),
        (
            "partial_fault_stopped_vip_manager_is_reported",
            "leader-vip-manager-stopped",
            Store::Etcd,
        ),
    ];
    // Run the `ready` test with no others in parallel. On a loaded machine, the leader may lose its
    // short lease, and the verdict would then rightly not be `ready`.
    let mut trials = vec![at_risk, down, ready.with_kind(ALONE)];
    trials.extend(partial_faults.map(trial));
    trials
}

fn run(state: &str, store: Store) -> Result<(), Failed> {
    let state = State::named(state)?;
    Ok(state.setup(store)?.run_unsettled(|cluster| {
        match &state.play(cluster, DAEMON.as_ref())?.mistakes[..] {
            [] => Ok(()),
            mistakes => Err(mistakes.join("\n").into()),
        }
    })?)
}
