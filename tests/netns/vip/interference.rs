//! Tests in which another program changes the leader's interface, by adding a copy of the VIP or by
//! flushing all addresses.

use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, socket};
use vip_lab::cluster::{Cluster, Host, Setup};
use vip_lab::time::until;

use crate::failover::fast_takeover::until_voter;
use crate::failover::forced::{LIMIT, Outcome, run};
use crate::site_daemon;

/// A test function. Its arguments are the cluster and the names of the leader and the standby.
type Test = fn(&mut Cluster, [&str; 2]) -> Outcome;

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 4] = [
        (
            "leader_does_not_hand_over_while_another_program_has_added_vip_on_its_host",
            |cluster, hosts| with_foreign_copy(cluster, hosts, "eth0"),
        ),
        (
            "leader_with_vip_copy_on_other_interface_does_not_hand_over",
            |cluster, hosts| {
                ip(cluster, hosts[0], "link add eth7 type veth peer name eth8")?;
                ip(cluster, hosts[0], "link set eth7 up")?;
                with_foreign_copy(cluster, hosts, "eth7")
            },
        ),
        (
            "flushed_interface_gets_vip_back_only_after_host_address",
            emptied,
        ),
        (
            "peers_do_not_probe_host_address_that_leader_has_lost",
            unprobed,
        ),
    ];
    let trial = |(name, test): (&str, Test)| {
        Trial::test(name, move || {
            // The longer delay gives the test time to restore the host's own address before the
            // leader steps down.
            let daemon = site_daemon().args(["--carrier-delay=3s"]);
            let setup = Setup::new()
                .hosts(2)
                .servers(1)
                .store_apart()
                .daemon(daemon);
            Ok(setup.run(|cluster, leader| {
                let standby = cluster
                    .others(leader)
                    .next()
                    .ok_or("no standby")?
                    .name()
                    .to_owned();
                until_voter(cluster, &standby)?;
                test(cluster, [leader, &standby])
            })?)
        })
    };
    tests.map(trial).into()
}

fn with_foreign_copy(
    cluster: &mut Cluster,
    [leader, standby]: [&str; 2],
    interface: &str,
) -> Outcome {
    let copy = format!("{}/31 dev {interface} noprefixroute", cluster.vip());
    let (began, from) = (Instant::now(), cluster.host(standby)?.log().len());
    ip(cluster, leader, &format!("address add {copy}"))?;
    if interface == "eth0" {
        refuses_to_move(cluster, [leader, standby])?;
    }
    cluster.stop_daemon(leader)?;
    let log = cluster.host(standby)?.log();
    log.wait_for("the VIP is still in use", from, LIMIT)?;
    assert!(!has_address(cluster, standby)?);
    ip(cluster, leader, &format!("address delete {copy}"))?;
    cluster.wait_for_successor(began, leader, LIMIT)?;
    Ok(())
}

fn refuses_to_move(cluster: &Cluster, [leader, standby]: [&str; 2]) -> Outcome {
    let cure = format!("ip address del {}/31 dev eth0", cluster.vip());
    until("the verdict to name the copy", LIMIT, || {
        let (_, output) =
            run(cluster, standby, &["status", "--check"]).map_err(|error| error.to_string())?;
        output.contains(&cure).then_some(()).ok_or(output)
    })?;
    for words in [&["switchover"][..], &["drain", "--unless-last", leader]] {
        let (is_done, output) = run(cluster, standby, words)?;
        assert!(!is_done && output.contains(&cure), "{output}");
    }
    assert!(!cluster.host(leader)?.log().tail(200).contains("LOCK LOST"));
    Ok(())
}

fn emptied(cluster: &mut Cluster, [leader, standby]: [&str; 2]) -> Outcome {
    let host = cluster.host(leader)?;
    let (log, own) = (
        host.log(),
        format!("address add {}/24 dev eth0", host.address()),
    );
    let empty = || -> Outcome<usize> {
        let from = log.len();
        ip(cluster, leader, "-4 address flush dev eth0")?;
        log.wait_for("the VIP disappeared", from, LIMIT)?;
        assert!(!has_address(cluster, leader)?);
        Ok(from)
    };

    let from = empty()?;
    ip(cluster, leader, &own)?;
    log.wait_for("address added", from, LIMIT)?;
    assert!(!log.tail(200).contains("LOCK LOST"));

    let from = empty()?;
    log.wait_for("has just lost this host's own IP address", from, LIMIT)?;
    assert!(!has_address(cluster, leader)?);
    cluster
        .host(standby)?
        .log()
        .wait_for("address added", 0, LIMIT)?;
    Ok(())
}

/// Checks that no host sends an ARP probe (sender 0.0.0.0) for the leader's own address.
/// NetworkManager checks for conflicts before re-adding that address, and treats such a probe as
/// one.
fn unprobed(cluster: &mut Cluster, [leader, standby]: [&str; 2]) -> Outcome {
    let host = cluster.host(leader)?;
    let senders = arp_requests_for(host, || {
        ip(cluster, leader, "-4 address flush dev eth0")?;
        cluster
            .host(standby)?
            .log()
            .wait_for("address added", 0, LIMIT)?;
        Ok(())
    })?;
    assert!(
        !senders.is_empty(),
        "nobody has asked for the leader's host"
    );
    assert!(!senders.contains(&[0; 4]), "{senders:?}");
    Ok(())
}

/// Runs `act`, and returns the sender IPs of all ARP requests for the host's own address in that
/// time.
fn arp_requests_for(host: &Host, act: impl FnOnce() -> Outcome) -> Outcome<Vec<[u8; 4]>> {
    let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
    let open = || {
        socket(
            AddressFamily::Packet,
            SockType::Raw,
            flags,
            SockProtocol::EthAll,
        )
    };
    let port = host.namespace().enter(open)??;
    let (own, end) = (host.address().octets(), Instant::now() + LIMIT * 2);
    let is_done = AtomicBool::new(false);
    let listen = || {
        let (mut frame, mut senders) = ([0; 42], Vec::new());
        while !is_done.load(Ordering::Relaxed) && Instant::now() < end {
            if recv(port.as_raw_fd(), &mut frame, MsgFlags::empty()).is_err() {
                sleep(Duration::from_millis(2));
            } else if frame[12..14] == [8, 6] && frame[21] == 1 && frame[38..] == own {
                senders.push([frame[28], frame[29], frame[30], frame[31]]);
            }
        }
        senders
    };
    std::thread::scope(|scope| {
        let listening = scope.spawn(listen);
        let result = act();
        is_done.store(true, Ordering::Relaxed);
        result.map(|()| listening.join().unwrap_or_default())
    })
}

fn has_address(cluster: &Cluster, host: &str) -> Outcome<bool> {
    let shown = ip(cluster, host, "-brief address show eth0")?;
    Ok(shown.contains(&format!("{}/", cluster.vip())))
}

pub(crate) fn ip(cluster: &Cluster, host: &str, words: &str) -> Outcome<String> {
    let words = Vec::from_iter(words.split(' '));
    Ok(cluster.host(host)?.namespace().ip(&words)?)
}
