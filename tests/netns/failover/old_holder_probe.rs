//! Tests the probe that a standby sends to the VIP before taking over. A host of the group that
//! still has the VIP must delay the takeover, and nothing else may.

use std::net::IpAddr;
use std::os::fd::AsRawFd;
use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use nix::sys::socket::{
    AddressFamily, LinkAddr, MsgFlags, SockFlag, SockProtocol, SockType, recvfrom, sendto, socket,
};
use vip_lab::cluster::{Cluster, Program, Setup};

use crate::failover::fast_takeover::until_voter;
use crate::failover::forced::{LIMIT, Outcome, run};
use crate::{DAEMON, site_daemon};

/// A test function. Its arguments are the cluster and the names of the leader, the standby, and a
/// machine whose IP the standby has never seen.
type Test = fn(&mut Cluster, [&str; 3]) -> Outcome;

const WAITS: &str = "the VIP is still in use";

pub(crate) fn trials() -> Vec<Trial> {
    let with = |daemon| Setup::new().servers(1).store_apart().daemon(daemon);
    // With `--kernel-lease=off`, the VIP stays up after the daemon is killed.
    let lasting = || with(Program::manager(DAEMON).args(["--kernel-lease=off"]));
    let tests: [(&str, Setup, Test); 5] = [
        (
            "takeover_waits_while_kernel_of_dead_leader_answers_for_vip",
            lasting(),
            left_behind,
        ),
        (
            "takeover_waits_while_kernel_of_dead_leader_answers_for_ipv6_vip",
            lasting().ipv6(),
            left_behind,
        ),
        (
            "foreign_machine_using_vip_delays_daemon_startup_but_not_failover",
            with(site_daemon()),
            unknown_host,
        ),
        (
            "switch_answering_from_arp_cache_does_not_delay_failover",
            with(site_daemon()),
            cached,
        ),
        (
            "host_with_vip_on_loopback_does_not_delay_takeover",
            with(site_daemon()),
            on_loopback,
        ),
    ];
    let trial = |(name, setup, test): (&str, Setup, Test)| {
        Trial::test(name, move || {
            Ok(setup.run(|cluster, leader| {
                let others =
                    Vec::from_iter(cluster.others(leader).map(|host| host.name().to_owned()));
                cluster.stop_daemon(&others[1])?;
                cluster.renumber(&others[1], [10, 77, 0, 77].into())?;
                until_voter(cluster, &others[0])?;
                test(cluster, [leader, &others[0], &others[1]])
            })?)
        })
    };
    tests.map(trial).into()
}

fn left_behind(cluster: &mut Cluster, [leader, standby, _]: [&str; 3]) -> Outcome {
    let began = Instant::now();
    cluster.kill_daemon(leader)?;
    cluster.host(standby)?.log().wait_for(WAITS, 0, LIMIT)?;
    for command in ["status", "doctor"] {
        let (is_well, output) = run(cluster, standby, &[command])?;
        assert!(
            !is_well && output.contains(&mac_of(cluster, leader)?),
            "{output}"
        );
    }
    let removed = Instant::now();
    let flush = [
        "address",
        "flush",
        "dev",
        "eth0",
        "to",
        &cluster.vip().to_string(),
    ];
    cluster.host(leader)?.namespace().ip(&flush)?;
    let taken = cluster.wait_for_successor(began, leader, LIMIT)?.at;
    assert!(taken >= removed + Duration::from_secs(3));
    assert_eq!(cluster.breach(began..Instant::now())?, Duration::ZERO);
    Ok(())
}

fn unknown_host(cluster: &mut Cluster, [leader, standby, unknown_host]: [&str; 3]) -> Outcome {
    cluster.provoke_overlap(unknown_host);
    add_address(cluster, unknown_host, "eth0")?;
    fails_over(cluster, leader, standby)?;
    cluster.stop_daemon(standby)?;
    cluster.start_daemon(standby)?;
    cluster.host(standby)?.log().wait_for(WAITS, 0, LIMIT)?;
    Ok(())
}

fn on_loopback(cluster: &mut Cluster, [leader, standby, _]: [&str; 3]) -> Outcome {
    cluster
        .host(leader)?
        .namespace()
        .sysctl("net/ipv4/conf/all/arp_ignore", "1")?;
    cluster.provoke_overlap(leader);
    add_address(cluster, leader, "lo")?;
    // Stop the leader cleanly. After a kill, the nftables fence would also mute the copy of the VIP
    // on loopback.
    cluster.stop_daemon(standby)?;
    cluster.stop_daemon(leader)?;
    let from = cluster.host(standby)?.log().len();
    cluster.start_daemon(standby)?;
    leads_without_waiting(cluster, standby, from)
}

fn cached(cluster: &mut Cluster, [leader, standby, switch]: [&str; 3]) -> Outcome {
    let IpAddr::V4(vip) = cluster.vip() else {
        return Err("ARP needs an IPv4 address".into());
    };
    let mac = mac_of(cluster, leader)?;
    let mac: Vec<u8> = mac
        .split(':')
        .map(|byte| u8::from_str_radix(byte, 16))
        .collect::<Result<_, _>>()?;
    let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
    let open = || {
        socket(
            AddressFamily::Packet,
            SockType::Raw,
            flags,
            SockProtocol::EthAll,
        )
    };
    let port = cluster.host(switch)?.namespace().enter(open)??;
    let (answered_tx, answered) = std::sync::mpsc::channel();
    let end = Instant::now() + LIMIT * 2;
    std::thread::spawn(move || {
        let mut asked = [0; 42];
        while Instant::now() < end {
            let Ok((_, Some(from))) = recvfrom::<LinkAddr>(port.as_raw_fd(), &mut asked) else {
                sleep(Duration::from_millis(2));
                continue;
            };
            if asked[12..14] == [8, 6] && asked[21] == 1 && asked[38..] == vip.octets() {
                let reply = [
                    &asked[6..12],
                    &[2, 0, 0, 0, 0, 99],
                    &asked[12..21],
                    &[2],
                    &mac,
                    &vip.octets(),
                    &asked[22..32],
                ];
                let _ = answered_tx.send(sendto(
                    port.as_raw_fd(),
                    &reply.concat(),
                    &from,
                    MsgFlags::empty(),
                ));
            }
        }
    });
    answered.recv_timeout(LIMIT)??;
    fails_over(cluster, leader, standby)
}

fn fails_over(cluster: &mut Cluster, leader: &str, standby: &str) -> Outcome {
    let from = cluster.host(standby)?.log().len();
    cluster.kill_daemon(leader)?;
    leads_without_waiting(cluster, standby, from)
}

fn leads_without_waiting(cluster: &Cluster, host: &str, from: usize) -> Outcome {
    let log = cluster.host(host)?.log();
    log.wait_for("LOCK ACQUIRED", from, LIMIT)?;
    assert!(!log.tail(200).contains(WAITS));
    Ok(())
}

fn add_address(cluster: &Cluster, host: &str, interface: &str) -> Outcome {
    let add = [
        "address",
        "add",
        &cluster.vip().to_string(),
        "dev",
        interface,
    ];
    cluster.host(host)?.namespace().ip(&add)?;
    Ok(())
}

fn mac_of(cluster: &Cluster, host: &str) -> Result<String, Box<dyn std::error::Error>> {
    let link = cluster
        .host(host)?
        .namespace()
        .ip(&["-brief", "link", "show", "eth0"])?;
    Ok(link.split_whitespace().nth(2).ok_or("no MAC")?.to_owned())
}
