//! Runs the store-dependent scenarios on etcd: handovers, failovers, and the store faults that a
//! leader must survive.

use std::error::Error;
use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use nix::sys::signal::Signal;
use vip_lab::cluster::{Cluster, Fault, LOCAL_URL, Program, Setup, Store};
use vip_lab::runner::ALONE;
use vip_lab::time::until;
use vip_lab::{chain, drill, parts};

use crate::daemon::adoption::{lock, restartable, restarted};
use crate::failover::fast_takeover::{until_backed, until_leader_sees_all};
use crate::failover::lock_delay::until_direct;
use crate::{DAEMON, site_daemon};

type TestResult<T = ()> = Result<T, Box<dyn Error>>;
type Test = fn(&mut Cluster, &str) -> TestResult;

const LIMIT: Duration = Duration::from_secs(30);

/// A wait that outlasts both the leader's lease on the VIP and an etcd lease that is not kept
/// alive.
const WHILE: Duration = Duration::from_secs(6);

pub(crate) fn trials() -> Vec<Trial> {
    let on_etcd = |program| Setup::new().store(Store::Etcd).daemon(program);
    let plain = || on_etcd(site_daemon());
    let tests: [(&str, Setup, Test); 7] = [
        (
            "on_etcd_stop_and_switchover_hand_over_lock",
            plain(),
            handed_over,
        ),
        (
            "on_etcd_standby_takes_over_after_leader_fails_health_check",
            on_etcd(site_daemon().args([format!("--health-url={LOCAL_URL}")])),
            |cluster, leader| replaced(cluster, leader, Fault::LocalHealth).map(drop),
        ),
        (
            "on_etcd_standby_takes_over_after_leader_is_killed",
            plain(),
            |cluster, leader| replaced(cluster, leader, Fault::Kill).map(drop),
        ),
        (
            "on_etcd_standby_takes_over_after_leader_freezes",
            plain(),
            |cluster, leader| replaced(cluster, leader, Fault::Freeze).map(drop),
        ),
        (
            "on_etcd_standby_takes_over_after_leader_crashes",
            plain(),
            |cluster, leader| replaced(cluster, leader, Fault::Crash).map(drop),
        ),
        (
            "on_etcd_standby_takes_over_after_leader_is_partitioned",
            plain(),
            |cluster, leader| replaced(cluster, leader, Fault::Partition).map(drop),
        ),
        (
            "on_etcd_killed_and_restarted_leader_keeps_leading",
            on_etcd(restartable()).supervised(Duration::from_millis(200)),
            restarted,
        ),
    ];
    let short = || on_etcd(Program::manager(DAEMON));
    let of_the_lease: [(&str, Setup, Test); 4] = [
        (
            "on_etcd_short_lease_of_partitioned_leader_ends_before_takeover",
            short(),
            |cluster, leader| replaced(cluster, leader, Fault::Partition).map(drop),
        ),
        (
            "on_etcd_rolling_restart_of_members_does_not_move_vip",
            short(),
            |cluster, leader| ridden_out(cluster, leader, restart_in_turn),
        ),
        (
            "on_etcd_unresponsive_members_do_not_move_vip",
            short(),
            |cluster, leader| ridden_out(cluster, leader, fall_silent),
        ),
        (
            "on_etcd_revoked_etcd_lease_does_not_move_vip",
            short(),
            |cluster, leader| ridden_out(cluster, leader, revoke),
        ),
    ];
    let trial = |(name, setup, test): (&str, Setup, Test)| {
        Trial::test(name, move || setup.run(test).map_err(Failed::from))
    };
    // Run these tests with no others in parallel. Three etcd members use most of a CPU core, and a
    // leader does not switch to the short lease while etcd responds slowly.
    let alone = of_the_lease.map(|test| trial(test).with_kind(ALONE));
    let beside = Trial::test("on_etcd_vip_manager_follows_elected_leader", move || {
        let vip_manager = parts::vip_manager2().map_err(|error| chain(&error))?;
        let setup = on_etcd(Program::elector(DAEMON).args(["--lock-delay=2s"]))
            .companion(Program::new(vip_manager).args(["--config={config}"]));
        setup.run(followed).map_err(Failed::from)
    });
    tests
        .map(trial)
        .into_iter()
        .chain(alone)
        .chain([beside])
        .collect()
}

fn handed_over(cluster: &mut Cluster, leader: &str) -> TestResult {
    let mut leader = leader.to_owned();
    for fault in [Fault::Stop, Fault::Switchover] {
        until("all hosts to stand ready", LIMIT, || cluster.ready())?;
        until_leader_sees_all(cluster, &leader)?;
        let log = cluster.host(&leader)?.log().clone();
        let from = log.len();
        leader = replaced(cluster, &leader, fault)?;
        log.wait_for("lock handed over", from, LIMIT)?;
    }
    Ok(())
}

/// Injects `fault` on the leader, checks the failover, and returns the new leader's name.
fn replaced(cluster: &mut Cluster, leader: &str, fault: Fault) -> TestResult<String> {
    let outcome = drill::run(cluster, fault, leader, |_| {})?;
    assert!(outcome.is_good(), "{outcome:?}");
    Ok(outcome.settled?)
}

/// Checks that vip-manager moves the VIP after the leader stops. Overlap is not checked, because
/// vip-manager does not guarantee its absence.
fn followed(cluster: &mut Cluster, leader: &str) -> TestResult {
    let outcome = drill::run(cluster, Fault::Stop, leader, |_| {})?;
    assert!(outcome.after.is_some(), "{outcome:?}");
    Ok(outcome.settled.map(drop)?)
}

/// Checks that the leader keeps the VIP and keeps answering on it while `trouble` runs.
fn ridden_out(cluster: &mut Cluster, leader: &str, trouble: Test) -> TestResult {
    until_direct(cluster)?;
    until_backed(cluster, leader)?;
    let start = Instant::now();
    trouble(cluster, leader)?;
    assert_eq!(cluster.settle(LIMIT)?, leader);
    let window = start..Instant::now();
    assert_eq!(cluster.removals(window.clone())?, 0);
    assert_eq!(cluster.breach(window.clone())?, Duration::ZERO);
    // A busy test machine can cause shorter outages by itself.
    let outage = cluster.outage(window);
    assert!(
        outage < Duration::from_secs(1),
        "{outage:?} without an answer"
    );
    Ok(())
}

fn restart_in_turn(cluster: &mut Cluster, _: &str) -> TestResult {
    for host in ["web1", "web2", "web3"] {
        cluster.stop_store(host)?;
        cluster.start_store(host)?;
        cluster.wait_for_store(LIMIT)?;
    }
    Ok(())
}

fn fall_silent(cluster: &mut Cluster, _: &str) -> TestResult {
    cluster.signal_every_store(Signal::SIGSTOP)?;
    sleep(WHILE);
    Ok(cluster.signal_every_store(Signal::SIGCONT)?)
}

fn revoke(cluster: &mut Cluster, leader: &str) -> TestResult {
    let before = lock(cluster, leader)?.session;
    cluster.destroy_session()?;
    cluster.settle(LIMIT)?;
    assert_ne!(lock(cluster, leader)?.session, before);
    Ok(())
}
