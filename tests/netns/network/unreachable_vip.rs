//! Tests of a leader that holds the lock and the VIP, but that no other host can reach on the VIP.

use std::error::Error;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::{Cluster, Host, Network, Setup, Store};
use vip_lab::time::until;

use crate::failover::fast_takeover::until_all_stand;
use crate::site_daemon;
use crate::status::http_endpoints::{fetch, report};

type TestResult<T> = Result<T, Box<dyn Error>>;

const LIMIT: Duration = Duration::from_secs(40);

/// A wait that exceeds the time after which a leader steps down once all standbys report the VIP as
/// unreachable.
const WHILE: Duration = Duration::from_secs(6);

/// A wait that exceeds the time from a VIP's first unanswered probe to its handover.
const UNTIL_HANDOVER: Duration = Duration::from_secs(16);

/// Daemon options that use its own status port as the service that standbys probe on the VIP.
const ARGUMENTS: [&str; 3] = [
    "--give-up-when-unreachable",
    "--listen=0.0.0.0:8548",
    "--service-port=8548",
];

pub(crate) fn trials() -> Vec<Trial> {
    let name = "unreachable_vip_is_reported_and_fails_over_only_once";
    let test = || {
        let program = site_daemon().args(ARGUMENTS);
        let setup = Setup::new().daemon(program);
        setup.run(moves_once).map_err(Failed::from)
    };
    let by_default = || {
        let program = site_daemon().args(ARGUMENTS[1..].iter().copied());
        let setup = Setup::new().daemon(program);
        setup.run(moves_if_lost).map_err(Failed::from)
    };
    let apart = |name, hosts, test: fn(&mut Cluster, &str) -> TestResult<()>| {
        Trial::test(name, move || {
            let setup = Setup::new().store(Store::Etcd).hosts(hosts).store_apart();
            let setup = setup.daemon(site_daemon());
            setup.run(test).map_err(Failed::from)
        })
    };
    vec![
        apart(
            "unreachable_vip_stays_if_standbys_are_cut_off_from_gateway",
            3,
            stays_if_standbys_are_cut_off,
        ),
        apart(
            "unreachable_vip_stays_if_standbys_are_cut_off_and_there_is_no_gateway",
            3,
            |cluster, leader| {
                remove_gateway(cluster)?;
                stays_if_standbys_are_cut_off(cluster, leader)
            },
        ),
        apart(
            "unreachable_vip_stays_if_standby_reaches_only_the_leaders_host",
            2,
            stays_without_third_machine,
        ),
        Trial::test(name, test),
        Trial::test(
            "unreachable_vip_moves_by_default_only_if_it_stops_answering_arp",
            by_default,
        ),
    ]
}

/// Adds or deletes (as `verb` says) a routing rule that drops the service's replies to other hosts.
/// Other traffic is unaffected.
pub(crate) fn silence_service(host: &Host, verb: &str) -> TestResult<()> {
    let rule = ["rule", verb, "priority", "8548", "ipproto", "tcp"];
    let which = ["sport", "8548", "blackhole"];
    host.namespace().ip(&[&rule[..], &which].concat())?;
    Ok(())
}

/// Waits until the metric `vip_elector_address_answers` equals `answers` on every standby.
fn until_standbys_report(cluster: &Cluster, leader: &str, answers: bool) -> TestResult<()> {
    let sample = format!(
        "vip_elector_address_answers{{group=\"{}\"}} {}",
        cluster.key(),
        u8::from(answers)
    );
    Ok(until("all standbys to agree", LIMIT, || {
        for host in cluster.others(leader) {
            let metrics = fetch(host, "/metrics").map_err(|error| error.to_string())?;
            if !metrics.body.contains(&sample) {
                return Err(format!("{} does not say {sample}", host.name()));
            }
        }
        Ok(())
    })?)
}

fn moves_once(cluster: &mut Cluster, leader: &str) -> TestResult<()> {
    until_all_stand(cluster, leader)?;
    until_standbys_report(cluster, leader, true)?;
    let since = Instant::now();
    silence_service(cluster.host(leader)?, "add")?;
    let log = cluster.host(leader)?.log();
    log.wait_for("no standby could reach the VIP", 0, LIMIT)?;
    let answer = cluster.wait_for_successor(since, leader, LIMIT)?;
    let next = answer.by.to_string();
    until_standbys_report(cluster, &next, true)?;

    // Move the fault to the new leader. It must report the problem, but not hand over a second
    // time.
    silence_service(cluster.host(leader)?, "delete")?;
    silence_service(cluster.host(&next)?, "add")?;
    let key = cluster.key().to_owned();
    until("the leader to say that nobody reaches it", LIMIT, || {
        let host = cluster.host(&next).map_err(|error| error.to_string())?;
        let report = report(host, &key).map_err(|error| error.to_string())?;
        let group = report.groups.first().ok_or("no group")?;
        let unanswered = group.unanswered.as_ref();
        match unanswered.map(|counts| (counts.silent, counts.asking)) {
            Some((Some(2), Some(2))) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })?;
    std::thread::sleep(WHILE);
    let holder = cluster.host(&next)?.agent().key(&key)?;
    assert_eq!(holder.and_then(|key| key.value).as_ref(), Some(&next));

    // Restore the service, and then stop the leader from answering ARP for the VIP.
    silence_service(cluster.host(&next)?, "delete")?;
    until_standbys_report(cluster, &next, true)?;
    let namespace = cluster.host(&next)?.namespace();
    namespace.sysctl("net/ipv4/conf/eth0/arp_ignore", "8")?;
    until_standbys_report(cluster, &next, false)?;
    assert_eq!(cluster.breach(since..Instant::now())?, Duration::ZERO);
    Ok(())
}

fn moves_if_lost(cluster: &mut Cluster, leader: &str) -> TestResult<()> {
    until_all_stand(cluster, leader)?;
    until_standbys_report(cluster, leader, true)?;
    let host = cluster.host(leader)?;
    silence_service(host, "add")?;
    until_standbys_report(cluster, leader, false)?;
    std::thread::sleep(WHILE);
    let holder = host.agent().key(cluster.key())?;
    assert_eq!(holder.and_then(|key| key.value).as_deref(), Some(leader));

    let since = Instant::now();
    ignore_arp_for_vip(cluster, host)?;
    host.log()
        .wait_for("no standby could reach the VIP", 0, LIMIT)?;
    let next = cluster.wait_for_successor(since, leader, LIMIT)?.by;
    until_standbys_report(cluster, &next, true)
}

/// Makes `host` ignore requests for the VIP, while its own address keeps working.
fn ignore_arp_for_vip(cluster: &Cluster, host: &Host) -> TestResult<()> {
    let rule = format!(
        "rule add priority 0 to {} iif eth0 blackhole",
        cluster.vip()
    );
    let commands = [
        "rule add priority 1 table local",
        "rule delete priority 0",
        &rule,
    ];
    for command in commands {
        host.namespace().ip(&Vec::from_iter(command.split(' ')))?;
    }
    Ok(())
}

fn remove_gateway(cluster: &Cluster) -> TestResult<()> {
    for host in cluster.hosts() {
        host.namespace().ip(&["route", "delete", "default"])?;
    }
    Ok(())
}

/// Moves the heartbeats to the store's network, and puts every host into the neighbour tables of
/// the others. Returns the leader, once all standbys have reached its VIP.
fn separate_heartbeats(cluster: &mut Cluster) -> TestResult<String> {
    let hosts = cluster.hosts().iter();
    let hosts = Vec::from_iter(hosts.map(|host| (host.name().to_owned(), host.store_address())));
    for (host, address) in hosts {
        let listen = format!("--peer-listen={address}:8547");
        let program = site_daemon().args([ARGUMENTS[1], &listen]);
        cluster.install_daemon(&host, program)?;
        cluster.stop_daemon(&host)?;
        cluster.start_daemon(&host)?;
    }
    let leader = cluster.settle(LIMIT)?;
    until_all_stand(cluster, &leader)?;
    until_standbys_report(cluster, &leader, true)?;
    // A leader that a restart has produced may refuse to hand over at all, so choose another one.
    let next = cluster.others(&leader).next().ok_or("no standby")?;
    let (next, since) = (next.name().to_owned(), Instant::now());
    cluster.switch_over(&next)?;
    let leader = cluster.wait_for_successor(since, &leader, LIMIT)?.by;
    until_standbys_report(cluster, &leader, true)?;
    // Let the standbys learn the leader's MAC address, and report that they reach the VIP.
    std::thread::sleep(WHILE);
    for host in cluster.hosts() {
        for other in cluster.others(host.name()) {
            let connect = || TcpStream::connect((other.address(), 8548));
            host.namespace().enter(connect)??;
        }
    }
    Ok(leader.to_string())
}

/// Checks that the standbys report the VIP as unreachable, and that the leader keeps it anyway.
fn stays(cluster: &Cluster, leader: &str) -> TestResult<()> {
    let since = Instant::now();
    until_standbys_report(cluster, leader, false)?;
    std::thread::sleep(UNTIL_HANDOVER.saturating_sub(since.elapsed()));
    assert!(!cluster.has_lost_an_address(since..Instant::now())?);
    Ok(())
}

/// The standbys share a switch that loses its uplink, so they still reach each other.
fn stays_if_standbys_are_cut_off(cluster: &mut Cluster, _: &str) -> TestResult<()> {
    let leader = separate_heartbeats(cluster)?;
    for standby in Vec::from_iter(cluster.others(&leader).map(|host| host.name().to_owned())) {
        cluster.cut_off(&standby, Network::Clients)?;
    }
    stays(cluster, &leader)
}

fn stays_without_third_machine(cluster: &mut Cluster, _: &str) -> TestResult<()> {
    remove_gateway(cluster)?;
    let leader = separate_heartbeats(cluster)?;
    for host in ["web1", "web2"] {
        cluster.cut_off(host, Network::Clients)?;
    }
    ignore_arp_for_vip(cluster, cluster.host(&leader)?)?;
    stays(cluster, &leader)
}
