//! Tests of a leader whose vip-manager is frozen, and so does not remove the VIP.

use std::error::Error;
use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::{Cluster, LOCAL_URL, Program, Setup, Store};
use vip_lab::time::until;
use vip_lab::{chain, parts};

use crate::DAEMON;
use crate::operate::host_list::run;

type TestResult = Result<(), Box<dyn Error>>;

/// A test function. Its arguments are the cluster and the names of the leader and the standby.
type Test = fn(&mut Cluster, &str, &str) -> TestResult;

const LIMIT: Duration = Duration::from_secs(30);

pub(super) fn trials() -> Vec<Trial> {
    use Store::{Consul, Etcd};
    let trial = |name: &str, store, manager_type: &'static str, test: Test| {
        let name = format!("stalled_manager_{name}");
        Trial::test(name, move || run_on(store, manager_type, test))
    };
    vec![
        trial(
            "causes_switchover_and_drain_to_be_refused_on_consul",
            Consul,
            "basic",
            refuses_moves,
        ),
        trial(
            "causes_switchover_and_drain_to_be_refused_on_etcd",
            Etcd,
            "basic",
            refuses_moves,
        ),
        trial(
            "is_reported_as_split_brain_on_consul",
            Consul,
            "basic",
            fails,
        ),
        trial("is_reported_as_split_brain_on_etcd", Etcd, "basic", fails),
        trial("is_ignored_with_hetzner", Consul, "hetzner", with_hetzner),
        trial(
            "is_not_reported_for_vip_copy_on_loopback",
            Consul,
            "basic",
            with_copy_on_lo,
        ),
    ]
}

/// Runs `test` on two hosts. `manager_type` is passed only to vip-elector, not to vip-manager.
fn run_on(store: Store, manager_type: &str, test: Test) -> Result<(), Failed> {
    let vip_manager = match store {
        Store::Consul => parts::vip_manager(),
        Store::Etcd => parts::vip_manager2(),
    };
    let vip_manager = Program::new(vip_manager.map_err(|error| chain(&error))?);
    let flags = ["--lock-delay=2s", &format!("--health-url={LOCAL_URL}")];
    let setup = Setup::new()
        .hosts(2)
        .store(store)
        .store_apart()
        .daemon(
            Program::elector(DAEMON)
                .args(flags)
                .env("VIP_MANAGER_TYPE", manager_type),
        )
        .companion(vip_manager.args(["--config={config}"]));
    let with_standby = |cluster: &mut Cluster, leader: &str| {
        let standby = cluster.others(leader).next().ok_or("no standby")?;
        let standby = standby.name().to_owned();
        until("a standby", LIMIT, || {
            let status = output(cluster, leader, &["status", "--json"]);
            let has_standby = status.contains(r#""role": "candidate""#);
            has_standby.then_some(()).ok_or(status)
        })?;
        test(cluster, leader, &standby)
    };
    setup.run(with_standby).map_err(Failed::from)
}

fn refuses_moves(cluster: &mut Cluster, leader: &str, standby: &str) -> TestResult {
    cluster.freeze_companion(leader)?;
    for command in [["switchover", standby], ["drain", leader]] {
        let error = run(cluster, standby, &command).err().ok_or("it moved")?;
        let remedy = format!("restart vip-manager on {leader}");
        assert!(error.contains(&remedy), "{error}");
        let is_withdrawn = error.contains("the drain was cancelled");
        assert_eq!(is_withdrawn, command[0] == "drain", "{error}");
    }
    let status = output(cluster, standby, &["status", "--json"]);
    assert!(status.contains(&format!(r#""leader": "{leader}""#)));
    let resumed = run(cluster, standby, &["resume", leader])?;
    assert!(resumed.contains("is not drained"), "{resumed}");

    // Once thawed, vip-manager keeps the VIP only if the refused moves have restored the leader's
    // name in the trigger key.
    cluster.thaw_companion(leader)?;
    sleep(Duration::from_secs(3));
    cluster.wait_for_answers(Instant::now(), LIMIT)?;
    let start = Instant::now();
    run(cluster, standby, &["switchover", standby])?;
    cluster.wait_for_successor(start, leader, LIMIT)?;
    Ok(())
}

fn fails(cluster: &mut Cluster, leader: &str, standby: &str) -> TestResult {
    cluster.freeze_companion(leader)?;
    cluster.provoke_overlap(leader);
    match cluster.store() {
        // A failed Consul check leaves the host with neither a candidate entry nor a session.
        Store::Consul => cluster.fail_check(leader)?,
        Store::Etcd => cluster.fail_local_health(leader)?,
    }
    for host in [leader, standby] {
        until("two-holders", LIMIT, || has_verdict(cluster, host, true))?;
        let check = output(cluster, host, &["status", "--check"]);
        assert!(
            check.contains("DOWN") && check.contains("is still on this host"),
            "{check}"
        );
    }
    cluster.thaw_companion(leader)?;
    for host in [leader, standby] {
        until("its end", LIMIT, || has_verdict(cluster, host, false))?;
    }
    Ok(())
}

fn with_hetzner(cluster: &mut Cluster, leader: &str, standby: &str) -> TestResult {
    cluster.freeze_companion(leader)?;
    cluster.provoke_overlap(leader);
    moves_without_alarm(cluster, leader, standby)
}

fn with_copy_on_lo(cluster: &mut Cluster, leader: &str, standby: &str) -> TestResult {
    cluster.provoke_overlap(leader);
    let (namespace, copy) = (cluster.host(leader)?.namespace(), cluster.vip().to_string());
    namespace.ip(&["address", "add", &copy, "dev", "lo"])?;
    moves_without_alarm(cluster, leader, standby)
}

fn moves_without_alarm(cluster: &Cluster, leader: &str, standby: &str) -> TestResult {
    run(cluster, standby, &["switchover", standby])?;
    // Wait longer than the daemon takes to report a VIP that vip-manager has left behind.
    sleep(Duration::from_secs(7));
    Ok(has_verdict(cluster, leader, false)?)
}

/// Succeeds if the verdict on `host` contains the code `two-holders` exactly when `has_two_holders`
/// is set. Otherwise returns the whole status output as the error.
fn has_verdict(cluster: &Cluster, host: &str, has_two_holders: bool) -> Result<(), String> {
    let status = output(cluster, host, &["status", "--json"]);
    let matches = status.contains("verdict") && status.contains("two-holders") == has_two_holders;
    matches.then_some(()).ok_or(status)
}

/// Returns what a command prints, whatever its exit status.
fn output(cluster: &Cluster, host: &str, command: &[&str]) -> String {
    run(cluster, host, command).unwrap_or_else(|output| output)
}
