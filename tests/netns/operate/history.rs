//! Tests that `vip-elector history` on any host reports why the VIP moved.

use std::error::Error;
use std::thread::sleep;
use std::time::Duration;

use libtest_mimic::Trial;
use serde_json::Value;
use vip_lab::cluster::{Cluster, Setup, Store};
use vip_lab::time::until;

use crate::daemon::adoption::restartable;
use crate::failover::lock_delay::until_direct;
use crate::operate::host_list::run;
use crate::site_daemon;

type TestResult<T = ()> = Result<T, Box<dyn Error>>;
type Test = fn(&mut Cluster, &str) -> TestResult;

const LIMIT: Duration = Duration::from_secs(30);

/// A hook that hangs while the file `hold` exists, and shows that by creating the file `held`.
const HANGING_HOOK: &str =
    "--before-leader=cd {directory}; while [ -e hold ]; do touch held; sleep 0.05; done";

pub(crate) fn trials() -> Vec<Trial> {
    let two = |store, flags: &[&str]| {
        let program = site_daemon().args(flags.iter().copied());
        Setup::new()
            .hosts(2)
            .store(store)
            .store_apart()
            .daemon(program)
    };
    let sick = ["--health-command=test ! -e {directory}/sick"];
    let patient = two(Store::Consul, &[]).daemon(restartable());
    let hook = ["--before-leader=test ! -e {directory}/broken"];
    let tests: [(&str, Setup, Test); 10] = [
        (
            "history_omits_host_whose_before_leader_failed",
            two(Store::Consul, &hook),
            failed_hook,
        ),
        (
            "on_etcd_history_omits_host_whose_before_leader_failed",
            two(Store::Etcd, &hook),
            failed_hook,
        ),
        (
            "history_omits_successor_that_died_before_adding_vip",
            two(Store::Consul, &[HANGING_HOOK]),
            dead_successor,
        ),
        (
            "on_etcd_history_omits_successor_that_died_before_adding_vip",
            two(Store::Etcd, &[HANGING_HOOK]),
            dead_successor,
        ),
        (
            "history_records_cause_of_each_move",
            two(Store::Consul, &sick),
            causes,
        ),
        (
            "on_etcd_history_records_cause_of_each_move",
            two(Store::Etcd, &sick),
            causes,
        ),
        (
            "history_replaces_corrupt_value_and_survives_restart_of_all_hosts",
            two(Store::Consul, &[]),
            outlasts,
        ),
        (
            "on_etcd_history_replaces_corrupt_value_and_survives_restart_of_all_hosts",
            two(Store::Etcd, &[]),
            outlasts,
        ),
        (
            "history_names_failed_consul_check",
            two(Store::Consul, &[]),
            consul_check,
        ),
        (
            "history_records_no_move_for_session_adoption",
            patient.supervised(Duration::from_millis(200)),
            adoption,
        ),
    ];
    tests
        .map(|(name, setup, test)| Trial::test(name, move || Ok(setup.run(test)?)))
        .into()
}

fn other(cluster: &Cluster, leader: &str) -> TestResult<String> {
    Ok(cluster
        .others(leader)
        .next()
        .ok_or("one host")?
        .name()
        .to_owned())
}

fn ready(cluster: &Cluster) -> TestResult {
    until("every host to be a standby", LIMIT, || cluster.ready())?;
    Ok(())
}

/// Waits until the latest move in the history is from `from` to `to`, with a cause that contains
/// `cause`. Returns all recorded moves.
pub(crate) fn moved(
    cluster: &Cluster,
    from: Option<&str>,
    to: &str,
    cause: &str,
) -> TestResult<Vec<Value>> {
    Ok(until(cause, LIMIT, || {
        let output = run(cluster, to, &["history", "--json"])?;
        let json: Value = serde_json::from_str(&output).map_err(|_| output.clone())?;
        let is_expected = |entry: &Value| {
            entry["from"].as_str() == from
                && entry["to"] == to
                && entry["cause"].to_string().contains(cause)
        };
        let moves = json["groups"][0]["moves"].as_array();
        moves
            .filter(|all| all.last().is_some_and(is_expected))
            .cloned()
            .ok_or(output)
    })?)
}

fn causes(cluster: &mut Cluster, a: &str) -> TestResult {
    let b = &other(cluster, a)?;
    moved(cluster, None, a, "first leader")?;

    let sick = cluster.host(a)?.directory().join("sick");
    std::fs::write(&sick, "")?;
    moved(cluster, Some(a), b, "health-command exited with status 1")?;
    let unhealthy = format!("{a} was unhealthy");
    cluster.host(b)?.log().wait_for(&unhealthy, 0, LIMIT)?;
    std::fs::remove_file(sick)?;
    ready(cluster)?;
    for words in [
        &["status"][..],
        &["status", "--json"],
        &["history", "--wide"],
    ] {
        let output = run(cluster, b, words)?;
        assert!(output.contains(&unhealthy), "{output}");
    }

    run(cluster, a, &["switchover", a])?;
    moved(cluster, Some(b), a, "a switchover was requested by ")?;
    ready(cluster)?;

    // Write switchover requests directly, without an author. They must not be attributed to the
    // previous request's author, who is still recorded in the store.
    let request = format!("{}/switchover", cluster.key());
    for (from, to) in [(a, b.as_str()), (b.as_str(), a)] {
        cluster.host(a)?.store_client().write(&request, to)?;
        moved(cluster, Some(from), to, "\"a switchover was requested\"")?;
        ready(cluster)?;
    }

    run(cluster, a, &["drain"])?;
    moved(cluster, Some(a), b, &format!("{a} was drained by "))?;
    run(cluster, a, &["resume"])?;
    ready(cluster)?;

    cluster.stop_daemon(b)?;
    moved(cluster, Some(b), a, &format!("on {b} was stopped"))?;
    cluster.start_daemon(b)?;
    ready(cluster)?;

    until_direct(cluster)?;
    cluster.kill_daemon(a)?;
    moved(cluster, Some(a), b, &format!("{a} fell silent")).map(drop)
}

/// Waits until the history says that `host` got the VIP back because of `cause`, and asserts that
/// no move names another host.
fn assert_only_holder(cluster: &Cluster, host: &str, cause: &str) -> TestResult {
    let moves = moved(cluster, Some(host), host, cause)?;
    assert!(moves.iter().all(|entry| entry["to"] == host), "{moves:?}");
    Ok(())
}

fn failed_hook(cluster: &mut Cluster, a: &str) -> TestResult {
    let b = &other(cluster, a)?;
    moved(cluster, None, a, "first leader")?;
    std::fs::write(cluster.host(b)?.directory().join("broken"), "")?;
    cluster.switch_over(b)?;
    assert_only_holder(cluster, a, &format!("was requested; {b} got the lock"))?;
    assert_only_holder(cluster, a, "before-leader failed: exited with status 1")
}

fn dead_successor(cluster: &mut Cluster, a: &str) -> TestResult {
    let b = &other(cluster, a)?;
    moved(cluster, None, a, "first leader")?;
    let directory = cluster.host(b)?.directory().to_owned();
    std::fs::write(directory.join("hold"), "")?;
    cluster.switch_over(b)?;
    until("the successor's hook to run", LIMIT, || {
        std::fs::metadata(directory.join("held")).map_err(|error| error.to_string())
    })?;
    cluster.kill_daemon(b)?;
    assert_only_holder(cluster, a, &format!("was requested; {b} got the lock"))
}

fn outlasts(cluster: &mut Cluster, a: &str) -> TestResult {
    let b = &other(cluster, a)?;
    moved(cluster, None, a, "first leader")?;
    let key = format!("{}/history", cluster.key());
    cluster.host(a)?.store_client().write(&key, "garbage")?;
    let output = run(cluster, b, &["history"]);
    assert!(
        output
            .as_ref()
            .is_err_and(|error| error.contains("contains no valid history")),
        "{output:?}"
    );
    run(cluster, a, &["switchover", b])?;
    let before = moved(cluster, Some(a), b, "switchover")?;

    cluster.stop_daemon(a)?;
    cluster.stop_daemon(b)?;
    cluster.start_daemon(a)?;
    assert!(moved(cluster, Some(b), a, "was stopped")?.starts_with(&before));
    Ok(())
}

fn consul_check(cluster: &mut Cluster, a: &str) -> TestResult {
    cluster.fail_check(a)?;
    moved(
        cluster,
        Some(a),
        &other(cluster, a)?,
        vip_lab::cluster::CHECK_ID,
    )
    .map(drop)
}

fn adoption(cluster: &mut Cluster, a: &str) -> TestResult {
    let before = moved(cluster, None, a, "first leader")?;
    let log = cluster.host(a)?.log().clone();
    let mark = log.len();
    cluster.kill_supervised_daemon(a)?;
    log.wait_for("LOCK ACQUIRED", mark, LIMIT)?;
    // A move would be recorded after half a second, so wait well beyond that.
    sleep(Duration::from_secs(3));
    assert_eq!(moved(cluster, None, a, "first leader")?, before);
    Ok(())
}
