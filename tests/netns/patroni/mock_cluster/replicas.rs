//! Tests of a VIP that belongs on one of Patroni's replicas. It starts on web2, and web3 is the
//! other replica.

use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use vip_lab::cluster::{Cluster, VIP};
use vip_lab::process::{Log, Process};

use super::stand_in::Patroni;
use super::{HOSTS, LEASE, TestResult, ip, stays, until_only};
use crate::single_host::LIMIT;

pub(super) fn stopped(cluster: &mut Cluster, _: &mut Patroni) -> TestResult {
    cluster.stop_daemon("web2")?;
    cluster
        .host("web2")?
        .log()
        .wait_for("the daemon was stopped", 0, LIMIT)?;
    until_only(cluster, "web3")
}

pub(super) fn dead_api(cluster: &mut Cluster, patroni: &mut Patroni) -> TestResult {
    patroni.close_api("web2");
    until_only(cluster, "web3")
}

pub(super) fn unhealthy(cluster: &mut Cluster, _: &mut Patroni) -> TestResult {
    cluster.fail_local_health("web2")?;
    until_only(cluster, "web3")?;
    cluster.heal_local_health("web2")?;
    until_only(cluster, "web2")
}

pub(super) fn closed_port(cluster: &mut Cluster, patroni: &mut Patroni) -> TestResult {
    let start = Instant::now();
    leave_only_the_ping(cluster)?;
    stays(cluster, start, Duration::from_secs(2))?;
    stopped(cluster, patroni)
}

/// A firewall blocks both web2's heartbeats and its ping replies, so web3 cannot see that web2 has
/// the VIP. web3 must still not add it.
pub(super) fn firewall(cluster: &mut Cluster, _: &mut Patroni) -> TestResult {
    let start = Instant::now();
    cluster
        .host("web2")?
        .namespace()
        .sysctl("net/ipv4/icmp_echo_ignore_all", "1")?;
    let from = cluster.host("web3")?.log().len();
    cluster.cut_all_heartbeats("web2")?;
    let log = cluster.host("web3")?.log();
    log.wait_for("no response from a follower on this member", from, LIMIT)?;
    // Wait long enough that web3 would have added the VIP if it were merely waiting out its delay.
    stays(cluster, start, LEASE + Duration::from_secs(1))?;
    until_only(cluster, "web2")
}

/// Checks that each daemon recognises itself in Patroni's member list by host name. web2 already
/// has, since it holds the VIP, so stop it to test web3.
pub(super) fn own_name(cluster: &mut Cluster, patroni: &mut Patroni) -> TestResult {
    patroni.end("web2")?;
    until_only(cluster, "web3")
}

/// While the heartbeat port is blocked, web3 pings the VIP four times a second indefinitely. Some
/// replies are bound to be lost, which must not move the VIP.
pub(super) fn lost_pings(cluster: &mut Cluster, _: &mut Patroni) -> TestResult {
    let start = Instant::now();
    leave_only_the_ping(cluster)?;
    let web3 = cluster.host("web3")?.address();
    let rule = format!("from {VIP} to {web3} ipproto icmp blackhole");
    ip(cluster, "web2", &format!("rule add {rule}"))?;
    sleep(Duration::from_millis(600));
    ip(cluster, "web2", &format!("rule delete {rule}"))?;
    stays(cluster, start, LEASE)
}

/// Uses strace to delay each wake-up of web3's daemon for longer than the ping timeout. The daemon
/// then often sees the timeout before a reply that arrived in time.
pub(super) fn busy_host(cluster: &mut Cluster, _: &mut Patroni) -> TestResult {
    let start = Instant::now();
    leave_only_the_ping(cluster)?;
    let web3 = cluster.host("web3")?;
    let (daemon, from) = (web3.daemon().id().ok_or("no daemon")?, web3.log().len());
    let mut strace = Command::new("strace");
    strace.args([
        "--trace=/^epoll_p?wait",
        "--inject=/^epoll_p?wait:delay_exit=35ms",
    ]);
    strace.arg(format!("--attach={daemon}"));
    let calls = Log::default();
    let _strace = Process::start(strace, &calls, Path::new("/dev/null"))?;
    calls.wait_for("(DELAYED)", 0, LIMIT)?;
    // A single missed reply would not move the VIP, but web3 would log a different reason for
    // waiting.
    let missed = web3
        .log()
        .wait_for("no other host can still have", from, 2 * LEASE);
    assert!(missed.is_err(), "web3 has missed a reply");
    stays(cluster, start, Duration::ZERO)
}

/// Blocks all heartbeats, and waits until web3 has lost contact with web2's daemon, waited out its
/// delay, and received a reply to its ping of the VIP.
fn leave_only_the_ping(cluster: &mut Cluster) -> TestResult {
    let from = cluster.host("web3")?.log().len();
    for name in HOSTS {
        cluster.cut_all_heartbeats(name)?;
    }
    let log = cluster.host("web3")?.log();
    log.wait_for("another machine still responds", from, LIMIT)?;
    Ok(())
}
