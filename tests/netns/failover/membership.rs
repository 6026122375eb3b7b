//! Tests of group membership with hosts that are unhealthy, renamed, or clones of another host.

use std::error::Error;
use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use nix::sys::signal::Signal;
use serde_json::Value;
use vip_lab::cluster::{Cluster, Program, Setup};
use vip_lab::time::until;

use crate::failover::fast_takeover::{until_all_stand, until_backed};
use crate::{DAEMON, site_daemon};

type TestResult<T = ()> = Result<T, Box<dyn Error>>;
type Test = fn(&mut Cluster) -> TestResult;

/// The general timeout. It is far below the 10 minutes that a host outside the leader's voter list
/// must wait before taking over.
const LIMIT: Duration = Duration::from_secs(30);

/// A wait that outlasts both any lease and the time that a voter waits before taking a lost lock.
const WHILE: Duration = Duration::from_secs(6);

/// The host that runs the only Consul server. The leader does not choose it as a voter while other
/// hosts are available.
const SERVER: &str = "web1";
const LEADER: &str = "web2";
const VOTER: &str = "web3";
const CLONE: &str = "web4";

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, u8, Program, Test); 6] = [
        (
            "clone_of_leader_causes_no_split_brain",
            4,
            unchecked(),
            |cluster| cloned(cluster, LEADER),
        ),
        (
            "clone_of_standby_causes_no_split_brain",
            4,
            unchecked(),
            |cluster| cloned(cluster, VOTER),
        ),
        (
            "dead_leader_is_replaced_although_its_only_supporting_peer_is_unhealthy",
            3,
            site_daemon(),
            only_voter_is_ill,
        ),
        (
            "renamed_standby_replaces_dead_leader",
            3,
            unchecked(),
            renamed,
        ),
        (
            "replicas_extend_lease_of_primary_although_their_health_checks_fail",
            3,
            database(),
            replicas_vouch,
        ),
        (
            "clients_follow_replica_promoted_after_crash",
            3,
            database(),
            promoted,
        ),
    ];
    let trials = tests.map(|(name, hosts, program, test)| {
        let setup = Setup::new().hosts(hosts).servers(1).daemon(program);
        Trial::test(name, move || {
            let run = setup.run(|cluster, first| {
                make_lead(cluster, first)?;
                test(cluster)
            });
            run.map_err(Failed::from)
        })
    });
    trials.into()
}

/// Starts a clone of the host `twin`, and checks that no split brain results. All test hosts share
/// one machine ID, so using the same name is enough to make a clone.
fn cloned(cluster: &mut Cluster, twin: &str) -> TestResult {
    cluster.stop_daemon(SERVER)?;
    cluster.stop_daemon(CLONE)?;
    until_listed(cluster, &[LEADER, VOTER])?;
    let start = Instant::now();
    // Use a fresh runtime directory. With its old signing secret, this host would still get the
    // leader's heartbeats.
    let clone = named(twin).env("RUNTIME_DIRECTORY", "{directory}/clone");
    cluster.install_daemon(CLONE, clone)?;
    cluster.start_daemon(CLONE)?;
    until_session(cluster, CLONE, true)?;
    // The leader loses its session and the lock, but keeps the VIP because its voter still extends
    // its lease.
    cluster.make_consul_leave(LEADER)?;
    until_session(cluster, LEADER, false)?;
    sleep(WHILE);
    cluster.wait_for_answers(Instant::now(), LIMIT)?;
    assert_eq!(cluster.breach(start..Instant::now())?, Duration::ZERO);
    Ok(())
}

fn only_voter_is_ill(cluster: &mut Cluster) -> TestResult {
    until_listed(cluster, &[LEADER, VOTER])?;
    cluster.fail_check(VOTER)?;
    until_session(cluster, VOTER, false)?;
    // Give the voter time to notice that its session is gone, and the leader time to rewrite the
    // voter list.
    sleep(WHILE);
    is_replaced_by(cluster, SERVER)
}

fn renamed(cluster: &mut Cluster) -> TestResult {
    cluster.stop_daemon(SERVER)?;
    until_listed(cluster, &[LEADER, VOTER])?;
    // The runtime directory is kept, so the renamed voter still signs its datagrams with the same
    // secret.
    cluster.stop_daemon(VOTER)?;
    cluster.install_daemon(VOTER, named("renamed"))?;
    cluster.start_daemon(VOTER)?;
    until_listed(cluster, &["renamed", LEADER])?;
    is_replaced_by(cluster, VOTER)
}

fn replicas_vouch(cluster: &mut Cluster) -> TestResult {
    until_listed(cluster, &[LEADER, VOTER])?;
    until_backed(cluster, LEADER)?;
    let (start, consul) = (Instant::now(), cluster.host(SERVER)?.store());
    consul.signal(Signal::SIGSTOP)?;
    sleep(WHILE);
    consul.signal(Signal::SIGCONT)?;
    assert_eq!(cluster.settle(LIMIT)?, LEADER);
    assert_eq!(cluster.removals(start..Instant::now())?, 0);
    Ok(())
}

fn promoted(cluster: &mut Cluster) -> TestResult {
    let clients = cluster.connect_clients(30, LEADER)?;
    sleep(Cluster::LISTED);
    let start = Instant::now();
    cluster.crash(LEADER)?;
    until_session(cluster, LEADER, false)?;
    std::fs::write(cluster.host(VOTER)?.directory().join("promoted"), "")?;
    cluster.wait_for_successor(start, LEADER, LIMIT)?;
    // Clients that are idle or waiting for a response reconnect only if the new leader resets their
    // connections.
    clients.wait_for(VOTER, WHILE)?;
    Ok(())
}

/// Returns the daemon command without a health check, so that its host is always healthy.
fn unchecked() -> Program {
    Program::new(DAEMON)
        .args(["--vip-manager-config={config}", "--manage-vip"])
        .with_site_times()
}

/// Returns the `unchecked` daemon command, with `name` as its trigger value instead of the host
/// name.
fn named(name: &str) -> Program {
    unchecked().env("VIP_TRIGGER_VALUE", name)
}

/// Returns a daemon command whose health check simulates a database: only `LEADER`, or a host with
/// the file `promoted`, is healthy.
fn database() -> Program {
    let is_primary = format!("test {{host}} = {LEADER} || test -e {{directory}}/promoted");
    unchecked().args([format!("--health-command={is_primary}")])
}

/// Moves the VIP from the initial leader `first` to [`LEADER`].
fn make_lead(cluster: &mut Cluster, first: &str) -> TestResult {
    if first != LEADER {
        until_all_stand(cluster, first)?;
        let start = Instant::now();
        cluster.switch_over(LEADER)?;
        cluster.wait_for_successor(start, first, LIMIT)?;
    }
    assert_eq!(cluster.settle(LIMIT)?, LEADER);
    Ok(())
}

/// Crashes the leader's host, and checks that `next` takes over without a split brain.
fn is_replaced_by(cluster: &mut Cluster, next: &str) -> TestResult {
    let start = Instant::now();
    cluster.crash(LEADER)?;
    assert_eq!(&*cluster.wait_for_successor(start, LEADER, LIMIT)?.by, next);
    assert_eq!(cluster.breach(start..Instant::now())?, Duration::ZERO);
    Ok(())
}

/// Waits until the voter list contains exactly `names`, which must be sorted.
fn until_listed(cluster: &Cluster, names: &[&str]) -> TestResult {
    let agent = cluster.host(SERVER)?.agent();
    let path = format!("/v1/kv/{}/voters?raw", cluster.key());
    Ok(until(&format!("a list of {names:?}"), LIMIT, || {
        let list: Value = agent.get(&path).map_err(|error| error.to_string())?;
        match list["hosts"].as_object() {
            Some(hosts) if hosts.keys().eq(names) => Ok(()),
            Some(_) | None => Err(list.to_string()),
        }
    })?)
}

/// Waits until `host` has a Consul session or, if `exists` is false, until it has none.
fn until_session(cluster: &Cluster, host: &str, exists: bool) -> TestResult {
    let agent = cluster.host(SERVER)?.agent();
    let what = format!("{host} to have {} session", if exists { "a" } else { "no" });
    Ok(until(&what, LIMIT, || match agent.sessions() {
        Ok(all) if all.iter().any(|session| session.node == host) == exists => Ok(()),
        other => Err(format!("{other:?}")),
    })?)
}
