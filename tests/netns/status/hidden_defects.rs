//! Tests that the failover-readiness verdict reports faults which neither the store nor the
//! heartbeats reveal, because both run on a network separate from the clients'.

use std::error::Error;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use vip_elector::status::verdict::{State, Verdict};
use vip_lab::cluster::{Cluster, Network, Setup, Store};
use vip_lab::time::until;

use crate::network::unreachable_vip::silence_service;
use crate::site_daemon;
use crate::status::http_endpoints::report;

type TestResult<T = ()> = Result<T, Box<dyn Error>>;

/// A test function. Its arguments are the cluster and the names of the leader and the two standbys.
type Test = fn(&mut Cluster, [&str; 3]) -> TestResult;

const LIMIT: Duration = Duration::from_secs(30);

pub(crate) fn trials() -> Vec<Trial> {
    let service = &["--listen=0.0.0.0:8548", "--service-port=8548"];
    let tests: [(&str, &'static [&str], Test); 6] = [
        (
            "dead_standby_port_is_reported_despite_working_heartbeats",
            &[],
            standbys_port,
        ),
        (
            "dead_leader_port_is_detected_despite_missing_standby",
            &[],
            last_port,
        ),
        (
            "leader_with_dead_port_is_replaced_despite_proxy_arp",
            &[],
            proxy,
        ),
        (
            "vip_failure_during_store_outage_is_reported_even_though_vip_replied_earlier",
            &[],
            survivor,
        ),
        ("broken_hook_is_reported_although_vip_is_up", &[], hook),
        (
            "firewall_on_standby_is_reported_despite_healthy_service",
            service,
            firewall,
        ),
    ];
    let trial = |(name, arguments, test)| Trial::test(name, move || run(arguments, test));
    let lacks_nft = Command::new("nft").arg("-v").output().is_err();
    let link = Trial::test(
        "broken_link_between_etcd_followers_is_reported_although_writes_succeed",
        link,
    );
    tests
        .map(trial)
        .into_iter()
        .chain([link.with_ignored_flag(lacks_nft)])
        .collect()
}

fn run(arguments: &[&str], test: Test) -> Result<(), Failed> {
    let setup = Setup::new().store_apart().daemon(site_daemon());
    let tried = setup.run(|cluster, _| {
        let mut hosts = Vec::from_iter(cluster.hosts().iter().map(|host| host.name().to_owned()));
        for name in &hosts {
            let host = cluster.host(name)?;
            let own = [
                format!("--peer-listen={}:8547", host.store_address()),
                format!("--on-leader={}/hook", host.directory().display()),
            ];
            write_hook(cluster, name, "true", 0o755)?;
            let program = site_daemon().args(own);
            cluster.install_daemon(name, program.args(arguments.iter().copied()))?;
            cluster.stop_daemon(name)?;
            cluster.start_daemon(name)?;
        }
        let (leader, since) = (cluster.settle(LIMIT)?, Instant::now());
        hosts.sort_by_key(|host| *host != leader);
        let hosts = [&*hosts[0], &*hosts[1], &*hosts[2]];
        until_ready(cluster, hosts)?;
        test(cluster, hosts)?;
        assert_eq!(cluster.breach(since..Instant::now())?, Duration::ZERO);
        Ok(())
    });
    tried.map_err(Failed::from)
}

fn write_hook(cluster: &Cluster, host: &str, command: &str, mode: u32) -> TestResult {
    let file = cluster.host(host)?.directory().join("hook");
    fs::write(&file, format!("#!/bin/sh\n{command}\n"))?;
    Ok(fs::set_permissions(file, Permissions::from_mode(mode))?)
}

fn until_verdict(
    cluster: &Cluster,
    hosts: &[&str],
    is_right: impl Fn(&Verdict) -> bool,
) -> TestResult {
    for name in hosts {
        let host = cluster.host(name)?;
        until("the verdict", LIMIT, || {
            // Each poll spawns curl, so limit the rate.
            std::thread::sleep(Duration::from_millis(200));
            let mut report = report(host, cluster.key()).map_err(|error| error.to_string())?;
            match report.groups.pop().and_then(|group| group.verdict) {
                Some(verdict) if is_right(&verdict) => Ok(()),
                other => Err(format!("{name} says {other:?}")),
            }
        })?;
    }
    Ok(())
}

fn until_reason(cluster: &Cluster, hosts: &[&str], state: State, code: &str) -> TestResult {
    until_verdict(cluster, hosts, |verdict| {
        verdict.state == state && verdict.reasons.iter().any(|reason| reason.code == code)
    })
}

/// Waits until the verdict on all `hosts` is `ready`, with no notes and no outstanding check about
/// any of them.
fn until_ready(cluster: &Cluster, hosts: [&str; 3]) -> TestResult {
    until_verdict(cluster, &hosts, |verdict| {
        let unchecked = verdict.unchecked.concat();
        verdict.state == State::Ready
            && verdict.notes.is_empty()
            && !hosts.iter().any(|host| unchecked.contains(host))
    })
}

fn standbys_port(cluster: &mut Cluster, hosts @ [leader, standby, other]: [&str; 3]) -> TestResult {
    cluster.stop_daemon(other)?;
    cluster.cut_off(standby, Network::Clients)?;
    until_reason(cluster, &[leader, standby], State::AtRisk, "no-standby")?;
    cluster.reconnect(standby)?;
    cluster.start_daemon(other)?;
    until_ready(cluster, hosts)?;
    assert_eq!(cluster.settle(LIMIT)?, leader);
    Ok(())
}

fn last_port(cluster: &mut Cluster, [leader, one, other]: [&str; 3]) -> TestResult {
    for standby in [one, other] {
        cluster.stop_daemon(standby)?;
    }
    until_reason(cluster, &[leader], State::AtRisk, "no-standby")?;
    cluster.cut_off(leader, Network::Clients)?;
    until_reason(cluster, &[leader], State::Unknown, "cut-off")
}

fn proxy(cluster: &mut Cluster, [leader, ..]: [&str; 3]) -> TestResult {
    let gateway = cluster.client();
    gateway.sysctl("net/ipv4/ip_forward", "1")?;
    gateway.sysctl("net/ipv4/conf/eth0/proxy_arp_pvlan", "1")?;
    gateway.sysctl("net/ipv4/neigh/eth0/proxy_delay", "0")?;
    cluster.cut_off(leader, Network::Clients)?;
    cluster.wait_for_successor(Instant::now(), leader, LIMIT)?;
    Ok(())
}

fn survivor(cluster: &mut Cluster, [leader, standby, _]: [&str; 3]) -> TestResult {
    cluster.kill_every_store()?;
    until_reason(cluster, &[standby], State::AtRisk, "store-silent")?;
    cluster.crash(leader)?;
    until_reason(cluster, &[standby], State::Down, "no-address")
}

fn hook(cluster: &mut Cluster, hosts @ [leader, standby, _]: [&str; 3]) -> TestResult {
    write_hook(cluster, standby, "false", 0o644)?;
    until_reason(cluster, &hosts, State::AtRisk, "hook")?;
    let (is_drained, printed) =
        crate::failover::forced::run(cluster, leader, &["drain", "--unless-last"])?;
    assert!(
        !is_drained && printed.contains("cannot be run"),
        "{printed}"
    );
    write_hook(cluster, standby, "false", 0o755)?;
    cluster.switch_over(standby)?;
    until_reason(cluster, &hosts, State::Unknown, "hook")
}

fn firewall(cluster: &mut Cluster, hosts @ [_, standby, _]: [&str; 3]) -> TestResult {
    silence_service(cluster.host(standby)?, "add")?;
    until_reason(cluster, &hosts, State::AtRisk, "firewall")?;
    silence_service(cluster.host(standby)?, "delete")?;
    until_ready(cluster, hosts)
}

fn link() -> Result<(), Failed> {
    let setup = Setup::new().store(Store::Etcd).daemon(site_daemon());
    let tried = setup.run(|cluster, _| {
        let hosts = Vec::from_iter(cluster.hosts().iter().map(|host| host.name()));
        let is_proven = |verdict: &Verdict| {
            verdict.state == State::Ready && !verdict.unchecked.concat().contains("links")
        };
        until_verdict(cluster, &hosts, is_proven)?;
        let raft_leader = cluster.raft_leader()?;
        let followers = Vec::from_iter(
            cluster
                .hosts()
                .iter()
                .filter(|host| host.name() != raft_leader),
        );
        let nft = |rules: &str| {
            followers[0]
                .namespace()
                .command("nft")
                .arg(format!("add table ip link; delete table ip link; {rules}"))
                .status()
        };
        // The second rule lets new TCP connections open but stalls the existing ones, as just after
        // a firewall has been fixed.
        for (packets, advice) in [
            ("", "open the TCP port between all servers"),
            ("tcp flags & (syn|rst) == 0", "existing connections recover"),
        ] {
            let rule = format!(
                "ip saddr {} tcp dport 2380 {packets} drop",
                followers[1].store_address()
            );
            assert!(
                nft(&format!(
                    "table ip link {{ chain c {{ type filter hook input priority 0; {rule}; }}; }}"
                ))?
                .success()
            );
            until_verdict(cluster, &hosts, |verdict| {
                verdict.state == State::AtRisk && verdict.reasons[0].remedy.contains(advice)
            })?;
        }
        assert!(nft("")?.success());
        until_verdict(cluster, &hosts, is_proven)
    });
    tried.map_err(Failed::from)
}
