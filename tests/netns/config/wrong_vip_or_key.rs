//! Tests in which one host's config file has the wrong VIP or the wrong trigger key.

use std::net::IpAddr;
use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use vip_lab::cluster::{Cluster, Network, Program, Setup};
use vip_lab::time::until;

use crate::failover::fast_takeover::{until_agent_syncs, until_voter};
use crate::failover::forced::{FORCE, LIMIT, Outcome, run, set_address};
use crate::{DAEMON, site_daemon};

/// A test function. Its arguments are the cluster and the names of the leader, the misconfigured
/// host and the third host.
type Test = fn(&mut Cluster, [&str; 3]) -> Outcome;

const IN_USE: &str = "its VIP is already in use";

pub(crate) fn trials() -> Vec<Trial> {
    let of = |daemon| Setup::new().servers(1).store_apart().daemon(daemon);
    let three = |arguments: &[&str]| of(site_daemon().args(arguments.iter().copied()));
    let slow = || Program::manager(DAEMON).args(["--lock-delay=3s"]);
    let tests: [(&str, Setup, Test); 6] = [
        (
            "host_with_wrong_vip_is_last_choice_as_leader",
            three(&["--preempt", "--preempt-delay=1s"]),
            wrong_address,
        ),
        (
            "host_with_wrong_trigger_key_does_not_take_vip_during_failover",
            of(slow()),
            wrong_key,
        ),
        (
            "host_with_wrong_trigger_key_waits_if_started_during_failover",
            of(slow()).ipv6(),
            starts_in_failover,
        ),
        (
            "host_with_wrong_trigger_key_does_not_take_vip_during_slow_failover",
            of(slow().args(["--peer-watch=off"])),
            starts_in_slow_failover,
        ),
        (
            "wrong_trigger_key_is_detected_although_gateway_answers_arp_for_every_ip",
            three(&[]),
            gateway,
        ),
        (
            "forced_failover_ends_wait_of_host_with_wrong_trigger_key",
            three(&[]),
            forced,
        ),
    ];
    let trial = |(name, setup, test): (&str, Setup, Test)| {
        Trial::test(name, move || {
            Ok(setup.run(|cluster, leader| {
                let others =
                    Vec::from_iter(cluster.others(leader).map(|host| host.name().to_owned()));
                cluster.stop_daemon(&others[0])?;
                test(cluster, [leader, &others[0], &others[1]])
            })?)
        })
    };
    tests.map(trial).into()
}

fn wrong_address(cluster: &mut Cluster, [leader, wrong, right]: [&str; 3]) -> Outcome {
    let (vip, typo) = (cluster.vip().to_string(), IpAddr::from([10, 77, 0, 222]));
    let began = Instant::now();
    cluster.install_daemon(wrong, site_daemon().args(["--priority=200"]))?;
    start_with(cluster, wrong, &vip, &typo.to_string())?;
    let log = cluster.host(wrong)?.log();
    log.wait_for("VIPs differ from the last leader's", 0, LIMIT)?;
    // Wait longer than the misconfigured host, with its higher priority, would need to preempt the
    // leader.
    sleep(Duration::from_secs(3));
    for output in [log.tail(20), run(cluster, right, &["status"])?.1] {
        assert!(
            output.contains(&vip) && output.contains(&typo.to_string()),
            "{output}"
        );
    }
    let (_, output) = run(cluster, wrong, &["doctor"])?;
    assert!(
        output.contains("this host is configured with the VIP"),
        "{output}"
    );
    assert_eq!(cluster.removals(began..Instant::now())?, 0);
    die(cluster, leader)?;
    cluster.wait_for_successor(began, leader, LIMIT)?;
    assert!(!has_added(cluster, wrong, began)?);
    let (is_done, output) = run(cluster, right, &["drain", "--unless-last"])?;
    assert!(
        !is_done && output.contains("configured with different VIPs"),
        "{output}"
    );
    cluster.stop_daemon(right)?;
    wait_until_added(cluster, wrong, began)
}

fn wrong_key(cluster: &mut Cluster, [leader, wrong, right]: [&str; 3]) -> Outcome {
    until_voter(cluster, right)?;
    let began = start_with_key(cluster, wrong, "typo")?;
    wait_until_named(cluster, wrong, leader)?;
    // Stall the failover for longer than a host with a new trigger key initially waits for the VIP
    // to stay silent.
    cluster.freeze_daemon(right)?;
    die(cluster, leader)?;
    sleep(Duration::from_secs(8));
    cluster.thaw_daemon(right)?;
    wait_until_named(cluster, wrong, right)?;
    assert!(!has_added(cluster, wrong, began)?);
    Ok(())
}

fn starts_in_failover(cluster: &mut Cluster, [leader, wrong, right]: [&str; 3]) -> Outcome {
    // Give the standby time to receive the leader's heartbeats and become a voter.
    sleep(Duration::from_secs(3));
    die(cluster, leader)?;
    let began = start_with_key(cluster, wrong, "typo")?;
    wait_until_named(cluster, wrong, right)?;
    assert!(!has_added(cluster, wrong, began)?);
    Ok(())
}

fn starts_in_slow_failover(cluster: &mut Cluster, [leader, wrong, right]: [&str; 3]) -> Outcome {
    until_agent_syncs(cluster.host(leader)?)?;
    cluster.kill_daemon(leader)?;
    // Remove the VIP now; otherwise it would keep answering probes until its lifetime ends.
    let vip = cluster.vip().to_string();
    let flush = ["address", "flush", "dev", "eth0", "to", &vip];
    cluster.host(leader)?.namespace().ip(&flush)?;
    let began = start_with_key(cluster, wrong, "typo")?;
    wait_until_named(cluster, wrong, right)?;
    assert!(!has_added(cluster, wrong, began)?);
    Ok(())
}

fn gateway(cluster: &mut Cluster, [leader, wrong, right]: [&str; 3]) -> Outcome {
    // Make the client's machine answer ARP for most of the subnet, but not for the hosts' own
    // addresses.
    for network in ["10.77.0.24/29", "10.77.0.96/27", "10.77.0.128/25"] {
        cluster
            .client()
            .ip(&["route", "add", "local", network, "dev", "lo"])?;
    }
    start_with_key(cluster, wrong, "typo")?;
    wait_until_named(cluster, wrong, leader)?;
    for host in [wrong, right, leader] {
        cluster.stop_daemon(host)?;
    }
    let began = start_with_key(cluster, right, "new")?;
    wait_until_added(cluster, right, began)?;
    assert!(!cluster.host(right)?.log().tail(100).contains(IN_USE));
    Ok(())
}

fn forced(cluster: &mut Cluster, [leader, wrong, right]: [&str; 3]) -> Outcome {
    cluster.stop_daemon(right)?;
    cluster.stop_daemon(leader)?;
    set_address(cluster, leader, "add")?;
    let began = start_with_key(cluster, wrong, "new")?;
    let mac = wait_until_named(cluster, wrong, leader)?;
    for command in ["status", "doctor", "failover"] {
        let (is_well, output) = run(cluster, wrong, &[command])?;
        assert!(
            !is_well && output.contains(&mac) && output.contains("--force"),
            "{output}"
        );
    }
    set_address(cluster, leader, "del")?;
    assert!(!has_added(cluster, wrong, began)?);
    let (is_done, output) = run(cluster, wrong, &FORCE)?;
    assert!(is_done && output.contains("leads now"), "{output}");
    wait_until_added(cluster, wrong, began)
}

/// Simulates the death of `host` without stopping the Consul server that may run there. The link
/// keeps its carrier, because the test harness could not otherwise observe that the VIP is muted.
fn die(cluster: &mut Cluster, host: &str) -> Outcome {
    cluster.kill_daemon(host)?;
    Ok(cluster.cut_off(host, Network::Clients)?)
}

pub(crate) fn start_with_key(cluster: &mut Cluster, host: &str, key: &str) -> Outcome<Instant> {
    let (began, right) = (Instant::now(), cluster.key().to_owned());
    start_with(cluster, host, &right, key).map(|()| began)
}

fn start_with(cluster: &mut Cluster, host: &str, right: &str, wrong: &str) -> Outcome {
    let file = cluster.host(host)?.directory().join(cluster.group().file());
    std::fs::write(&file, std::fs::read_to_string(&file)?.replace(right, wrong))?;
    Ok(cluster.start_daemon(host)?)
}

/// Waits until `host` logs that it is waiting because the MAC address of `holder` answered for the
/// VIP. Returns that MAC address.
fn wait_until_named(cluster: &Cluster, host: &str, holder: &str) -> Outcome<String> {
    let link = cluster
        .host(holder)?
        .namespace()
        .ip(&["-brief", "link", "show", "eth0"])?;
    let mac = link.split_whitespace().nth(2).ok_or("no MAC address")?;
    cluster
        .host(host)?
        .log()
        .wait_for(&format!("{mac} has answered"), 0, LIMIT)?;
    Ok(mac.to_owned())
}

fn has_added(cluster: &Cluster, host: &str, since: Instant) -> Outcome<bool> {
    let events = cluster.addresses().events()?;
    Ok(events
        .iter()
        .any(|event| *event.host == *host && event.at > since))
}

pub(crate) fn wait_until_added(cluster: &Cluster, host: &str, since: Instant) -> Outcome {
    Ok(until("the address", LIMIT, || {
        match has_added(cluster, host, since) {
            Ok(true) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })?)
}
