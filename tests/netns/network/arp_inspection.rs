//! Tests for networks whose switches inspect ARP: they limit the ARP rate of each port, and may
//! drop probes with the sender IP 0.0.0.0.

use std::error::Error;
use std::os::fd::AsRawFd;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use nix::sys::socket::{
    AddressFamily, LinkAddr, SockFlag, SockProtocol, SockType, recvfrom, socket,
};
use vip_lab::cluster::{Cluster, Network, Program, Setup};
use vip_lab::runner::ALONE;

use crate::failover::fast_takeover::{until_all_stand, until_voter};
use crate::failover::forced;
use crate::operate::doctor::doctor;
use crate::single_host::LIMIT;
use crate::{DAEMON, site_daemon};

type TestResult<T> = Result<T, Box<dyn Error>>;

const DROP_PROBES: &str =
    "table arp t { chain c { type filter hook input priority 0; arp saddr ip 0.0.0.0 drop; }; }";

const SILENT: &str = "no heartbeat received from the leader";

pub(crate) fn trials() -> Vec<Trial> {
    let setup = || Setup::new().daemon(site_daemon());
    let rate = Trial::test("hosts_send_at_most_ten_arp_frames_per_second", move || {
        // The rate limit must hold with the default timings, which are shorter than those that
        // `init` configures.
        Setup::new()
            .daemon(Program::manager(DAEMON))
            .hosts(4)
            .groups(16)
            .without_roll_call()
            .run(rate)
            .map_err(Failed::from)
    })
    .with_kind(ALONE);
    let probes = Trial::test(
        "failover_still_distinguishes_dead_from_live_leader_if_switch_drops_arp_probes",
        move || setup().store_apart().run(no_probes).map_err(Failed::from),
    );
    let forced = Trial::test(
        "forced_failover_detects_live_vip_if_switch_drops_arp_probes",
        move || {
            let setup = setup().hosts(2).servers(1).store_apart();
            Ok(setup.run(|cluster, leader| {
                let mut nft = cluster.host(leader)?.namespace().command("nft");
                assert!(nft.arg(DROP_PROBES).status()?.success());
                forced::start(cluster, leader, forced::address_answers)
            })?)
        },
    );
    let kernel = Trial::test(
        "leader_keeps_neighbour_entries_of_live_standbys_reachable",
        move || Ok(setup().servers(1).store_apart().run(confirmed)?),
    );
    let proxy = Trial::test(
        "proxy_arp_does_not_make_dead_leader_look_alive",
        move || Ok(setup().store_apart().run(proxy_arp)?),
    );
    let lacks_nft = Command::new("nft").arg("--version").output().is_err();
    let with_nft = |trial: Trial| {
        trial
            .with_kind("needs nftables")
            .with_ignored_flag(lacks_nft)
    };
    vec![rate, kernel, proxy, with_nft(probes), with_nft(forced)]
}

fn rate(cluster: &mut Cluster, leader: &str) -> TestResult<()> {
    until_all_stand(cluster, leader)?;
    for _ in 0..3 {
        let since = Instant::now();
        // Wait until the new leader's gratuitous ARPs and the kernels' initial ARP requests are
        // over.
        sleep(Duration::from_secs(8));
        let sent = arp_frames(cluster)?;
        // On a busy machine, a delayed daemon may lose its VIPs and announce them again. That is
        // not a steady state, so retry.
        if cluster.has_lost_an_address(since..Instant::now())? {
            continue;
        }
        return match sent.iter().flatten().max() {
            Some(1..=10) => Ok(()),
            _ => Err(format!("frames of each host in each second: {sent:?}").into()),
        };
    }
    Err("an address was lost in each of three periods of rest".into())
}

/// Counts the ARP frames that each host sends in each of the next four seconds.
fn arp_frames(cluster: &Cluster) -> TestResult<Vec<[u32; 4]>> {
    let mut ports = Vec::new();
    for host in cluster.hosts() {
        let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
        let open = || {
            socket(
                AddressFamily::Packet,
                SockType::Raw,
                flags,
                SockProtocol::EthAll,
            )
        };
        ports.push((host.namespace().enter(open)??, [0; 4]));
    }
    let start = Instant::now();
    while let second @ 0..4 = start.elapsed().as_secs() as usize {
        for (port, sent) in &mut ports {
            let mut frame = [0; 14];
            while let Ok((_, Some(from))) = recvfrom::<LinkAddr>(port.as_raw_fd(), &mut frame) {
                // Count only `PACKET_OUTGOING` (4) frames on Ethernet (1). This excludes the
                // fence's own frames, which stay on loopback.
                let is_sent = from.pkttype() == 4 && from.hatype() == 1;
                sent[second] += u32::from(is_sent && frame[12..] == [8, 6]);
            }
        }
        sleep(Duration::from_millis(5));
    }
    Ok(ports.into_iter().map(|(_, sent)| sent).collect())
}

fn confirmed(cluster: &mut Cluster, leader: &str) -> TestResult<()> {
    until_all_stand(cluster, leader)?;
    let namespace = cluster.host(leader)?.namespace();
    // With this setting, an unconfirmed neighbour entry goes stale after 1 to 3 s, and the kernel
    // sends an ARP request for it 5 s later.
    namespace.sysctl("net/ipv4/neigh/eth0/base_reachable_time_ms", "2000")?;
    namespace.ip(&["neighbour", "flush", "dev", "eth0"])?;
    sleep(Duration::from_millis(4500));
    for standby in cluster.others(leader) {
        let entry = namespace.ip(&["neighbour", "show", &standby.address().to_string()])?;
        assert!(entry.contains("REACHABLE"), "{entry}");
    }
    Ok(())
}

/// Checks that a dead leader is replaced although a machine other than the gateway answers for it
/// by proxy ARP. There is no third daemon to confirm that the leader is dead.
fn proxy_arp(cluster: &mut Cluster, leader: &str) -> TestResult<()> {
    until_all_stand(cluster, leader)?;
    let others = Vec::from_iter(cluster.others(leader).map(|host| host.name().to_owned()));
    cluster.stop_daemon(&others[1])?;
    until_voter(cluster, &others[0])?;
    sleep(Duration::from_secs(1));
    let proxy = cluster.host(&others[1])?.namespace();
    proxy.sysctl("net/ipv4/neigh/eth0/proxy_delay", "1")?;
    for setting in ["forwarding", "proxy_arp_pvlan"] {
        proxy.sysctl(&format!("net/ipv4/conf/eth0/{setting}"), "1")?;
    }
    cluster.kill_daemon(leader)?;
    cluster.cut_off(leader, Network::Clients)?;
    cluster.host(&others[0])?.log().wait_for(SILENT, 0, LIMIT)?;
    Ok(())
}

/// Drops ARP probes on all machines. Only one standby is left and Consul is on another network, so
/// ARP is the standby's only way to tell which machines are up.
fn no_probes(cluster: &mut Cluster, leader: &str) -> TestResult<()> {
    until_all_stand(cluster, leader)?;
    let others: Vec<_> = cluster
        .others(leader)
        .map(|host| host.name().to_owned())
        .collect();
    cluster.stop_daemon(&others[1])?;
    let hosts = cluster.hosts().iter().map(|host| host.namespace());
    for namespace in hosts.chain([cluster.client()]) {
        assert!(
            namespace
                .command("nft")
                .arg(DROP_PROBES)
                .status()?
                .success()
        );
        // Disable IPv6, or neighbours would still be reachable at their link-local addresses.
        namespace.sysctl("net/ipv6/conf/eth0/disable_ipv6", "1")?;
    }
    let since = Instant::now();
    let standby = cluster.host(&others[0])?;
    let (_, findings) = doctor(standby)?;
    let mut about_address = findings.iter().filter(|one| one["about"] == "address");
    assert!(
        about_address.all(|one| one["level"] == "ok"),
        "{findings:?}"
    );
    cluster.cut_all_heartbeats(leader)?;
    sleep(Duration::from_secs(3));
    cluster.heal_heartbeats()?;
    sleep(Duration::from_secs(3));
    let printed = cluster.host(&others[0])?.log().tail(200);
    if [
        SILENT,
        "no machine on the VIP's network responds",
        "the VIP on the leader does not respond",
    ]
    .iter()
    .any(|alarm| printed.contains(alarm))
    {
        return Err(printed.into());
    }
    let crashed = Instant::now();
    cluster.crash(leader)?;
    cluster.host(&others[0])?.log().wait_for(SILENT, 0, LIMIT)?;
    cluster.wait_for_successor(crashed, leader, LIMIT)?;
    assert_eq!(cluster.breach(since..Instant::now())?, Duration::ZERO);
    Ok(())
}
