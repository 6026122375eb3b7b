//! Tests of followers that start while another machine answers ARP for the VIP, but no pings.

use std::thread::sleep;

use vip_lab::cluster::{Cluster, Program};
use vip_lab::time::until;

use super::stand_in::Patroni;
use super::{LEASE, LIMIT, TestResult, ip};
use crate::DAEMON;

const WARNING: &str = "is not a known Patroni member";

/// Neither the primary nor a replica that is promoted later takes the address, until it is free.
pub(super) fn server(cluster: &mut Cluster, patroni: &mut Patroni) -> TestResult {
    stop_followers(cluster)?;
    answer_arp(cluster, "add", &cluster.vip().to_string())?;
    for host in ["web1", "web2"] {
        cluster.start_daemon(host)?;
    }
    sleep(LEASE * 2);
    assert!(cluster.addresses().holders(cluster.vip()).is_empty());
    cluster.host("web1")?.log().wait_for(WARNING, 0, LIMIT)?;
    promote_replica(patroni)?;
    sleep(LEASE * 2);
    assert!(cluster.addresses().holders(cluster.vip()).is_empty());
    answer_arp(cluster, "delete", &cluster.vip().to_string())?;
    until_on(cluster, "web2")
}

/// The primary has the VIP without a follower, as with vip-manager, and drops pings.
pub(super) fn after_member(cluster: &mut Cluster, patroni: &mut Patroni) -> TestResult {
    stop_followers(cluster)?;
    let primary = cluster.host("web1")?.namespace();
    primary.sysctl("net/ipv4/icmp_echo_ignore_all", "1")?;
    let route = format!("local {} dev lo", cluster.vip());
    ip(cluster, "web1", &format!("route add {route}"))?;
    cluster.start_daemon("web2")?;
    sleep(LEASE);
    ip(cluster, "web1", &format!("route delete {route}"))?;
    answer_arp(cluster, "add", &cluster.vip().to_string())?;
    promote_replica(patroni)?;
    until_on(cluster, "web2")
}

pub(super) fn proxy(cluster: &mut Cluster, _: &mut Patroni) -> TestResult {
    stop_followers(cluster)?;
    // The other two are the unused IPs with which a daemon detects a proxy.
    let [first, second] = vip_core::vip::proxy::far_from(cluster.vip(), |_| false);
    for address in [cluster.vip(), first, second] {
        answer_arp(cluster, "add", &address.to_string())?;
    }
    cluster.start_daemon("web1")?;
    until_on(cluster, "web1")
}

/// The primary has the VIP, and the replica's follower can learn no member's address.
pub(super) fn without_member_list(cluster: &mut Cluster, patroni: &mut Patroni) -> TestResult {
    end_only_member(cluster, patroni)?;
    patroni.choose("web1")?;
    let route = format!("local {} dev lo", cluster.vip());
    ip(cluster, "web1", &format!("route add {route}"))?;
    cluster.start_daemon("web2")?;
    sleep(LEASE * 2);
    assert!(!cluster.logs().contains(WARNING));
    ip(cluster, "web1", &format!("route delete {route}"))?;
    promote_replica(patroni)?;
    until_on(cluster, "web2")
}

/// The empty member list from before Patroni's start must not end the probes.
pub(super) fn before_patroni(cluster: &mut Cluster, patroni: &mut Patroni) -> TestResult {
    end_only_member(cluster, patroni)?;
    answer_arp(cluster, "add", &cluster.vip().to_string())?;
    cluster.start_daemon("web2")?;
    cluster.host("web2")?.log().wait_for(WARNING, 0, LIMIT)?;
    for host in ["web1", "web2"] {
        patroni.start(cluster.host(host)?)?;
    }
    patroni.choose("web1")?;
    sleep(LEASE);
    promote_replica(patroni)?;
    sleep(LEASE * 2);
    assert!(cluster.addresses().holders(cluster.vip()).is_empty());
    Ok(())
}

/// A router that answers for the VIP alone looks like a server. The warning's advice must work.
pub(super) fn published_entry(cluster: &mut Cluster, _: &mut Patroni) -> TestResult {
    stop_followers(cluster)?;
    answer_arp(cluster, "add", &cluster.vip().to_string())?;
    cluster.start_daemon("web1")?;
    let log = cluster.host("web1")?.log();
    log.wait_for("`probe-before-takeover: 0s`", 0, LIMIT)?;
    cluster.stop_daemon("web1")?;
    let follower = Program::follower(DAEMON.as_ref()).args(["--probe-before-takeover=0s"]);
    cluster.install_daemon("web1", follower)?;
    cluster.start_daemon("web1")?;
    until_on(cluster, "web1")
}

/// Ends the only member, web1, and installs a follower on web2, which has never seen a member list.
fn end_only_member(cluster: &mut Cluster, patroni: &mut Patroni) -> TestResult {
    cluster.stop_daemon("web1")?;
    cluster.install_daemon("web2", Program::follower(DAEMON.as_ref()))?;
    patroni.end("web1")
}

fn stop_followers(cluster: &mut Cluster) -> TestResult {
    for host in ["web2", "web1"] {
        cluster.stop_daemon(host)?;
    }
    Ok(())
}

fn promote_replica(patroni: &Patroni) -> TestResult {
    patroni.set_key("leader", None)?;
    patroni.choose("web2")
}

/// Makes web3, which is no Patroni member, start or stop (as `verb` says) answering ARP for
/// `address`.
fn answer_arp(cluster: &Cluster, verb: &str, address: &str) -> TestResult {
    let server = cluster.host("web3")?.namespace();
    server.sysctl("net/ipv4/icmp_echo_ignore_all", "1")?;
    ip(
        cluster,
        "web3",
        &format!("route {verb} local {address} dev lo"),
    )
}

fn until_on(cluster: &Cluster, host: &str) -> TestResult {
    Ok(until(
        &format!("{host} to add the VIP"),
        LIMIT,
        || match &cluster.addresses().holders(cluster.vip())[..] {
            [only] if **only == *host => Ok(()),
            holders => Err(format!("it is on {holders:?}")),
        },
    )?)
}
