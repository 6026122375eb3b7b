//! Tests of what happens to TCP connections to the VIP when it moves. A third of the clients are
//! idle, a third wait for a response, and a third are busy.

use std::error::Error;
use std::io::{ErrorKind, Read};
use std::net::{TcpListener, TcpStream};
use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::{Cluster, Fault, Setup};
use vip_lab::netns::Namespace;

use crate::failover::fast_takeover::until_all_stand;
use crate::site_daemon;

const LIMIT: Duration = Duration::from_secs(30);

/// The time within which clients must reconnect to the new leader. A client whose connection is not
/// reset would hang for about 15 minutes.
const SOON: Duration = Duration::from_secs(5);

pub(crate) fn trials() -> Vec<Trial> {
    let follow = Trial::test("clients_follow_moved_vip_immediately", || {
        let program = site_daemon();
        Setup::new()
            .daemon(program)
            .run(follow)
            .map_err(Failed::from)
    });
    let stay = Trial::test(
        "connections_survive_if_host_also_has_vip_on_loopback",
        || {
            let program = site_daemon();
            Setup::new().daemon(program).run(stay).map_err(Failed::from)
        },
    );
    let forwarded = Trial::test(
        "clients_of_published_container_port_are_notified_of_move",
        || {
            let program = site_daemon();
            Setup::new()
                .daemon(program)
                .run(published)
                .map_err(Failed::from)
        },
    );
    let newest = Trial::test(
        "leader_sends_its_newest_tcp_connections_to_successor_during_handover",
        || {
            let program = site_daemon();
            Setup::new()
                .daemon(program)
                .run(newest)
                .map_err(Failed::from)
        },
    );
    vec![follow, stay, forwarded, newest]
}

/// The clients connect just before the fault, so they are unlikely to be in the connection list
/// that the leader periodically sends to its standbys.
fn newest(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let mut leader = leader.to_owned();
    for fault in [Fault::Partition, Fault::CheckFailure, Fault::Freeze] {
        until_all_stand(cluster, &leader)?;
        let clients = cluster.connect_clients(3, &leader)?;
        let start = Instant::now();
        cluster.inject(fault, &leader)?;
        let answer = cluster.wait_for_successor(start, &leader, LIMIT)?;
        cluster.repair(fault, &leader)?;
        clients.wait_for(&answer.by, LIMIT)?;
        leader = cluster.settle(LIMIT)?;
    }
    Ok(())
}

/// Tests a port that is forwarded to a container with DNAT, so that the host itself has no socket
/// for the connection.
fn published(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    until_all_stand(cluster, leader)?;
    let (host, container) = (
        cluster.host(leader)?.namespace(),
        Namespace::new("container")?,
    );
    for (namespace, command) in [
        (
            host,
            "link add docker0 type veth peer name eth0 netns container",
        ),
        (host, "address add 172.17.0.1/24 dev docker0"),
        (host, "link set docker0 up"),
        (&container, "address add 172.17.0.2/24 dev eth0"),
        (&container, "link set eth0 up"),
        (&container, "route add default via 172.17.0.1"),
    ] {
        namespace.ip(&Vec::from_iter(command.split(' ')))?;
    }
    host.sysctl("net/ipv4/ip_forward", "1")?;
    let rule = "table ip nat { chain in { type nat hook prerouting priority -100; tcp dport 5432 dnat to 172.17.0.2; }; }";
    assert!(host.command("nft").arg(rule).status()?.success());
    let _server = container.enter(|| TcpListener::bind("0.0.0.0:5432"))??;
    let address = (cluster.vip(), 5432).into();
    let mut client = cluster
        .client()
        .enter(|| TcpStream::connect_timeout(&address, SOON))??;
    client.set_read_timeout(Some(SOON))?;
    cluster.inject(Fault::Stop, leader)?;
    assert_eq!(
        client.read(&mut [0]).map_err(|error| error.kind()),
        Err(ErrorKind::ConnectionReset)
    );
    Ok(())
}

fn follow(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let mut leader = leader.to_owned();
    for fault in [
        Fault::Stop,
        Fault::Switchover,
        Fault::Kill,
        Fault::Crash,
        Fault::Freeze,
    ] {
        until_all_stand(cluster, &leader)?;
        let clients = cluster.connect_clients(300, &leader)?;
        if fault.is_silent() {
            sleep(Cluster::LISTED);
        }
        let (start, before) = (Instant::now(), clients.contacts().len());
        let log = cluster.host(&leader)?.log().clone();
        let mark = log.len();
        cluster.inject(fault, &leader)?;
        let answer = cluster.wait_for_successor(start, &leader, LIMIT)?;
        clients.wait_for(&answer.by, SOON)?;
        let mut after = clients.contacts().split_off(before).into_iter();
        let old = leader.as_str();
        let back = after.find(|contact| contact.by.as_deref() == Some(old));
        assert_eq!(back, None, "a client went back to {old} ({fault})");
        cluster.repair(fault, &leader)?;
        if fault != Fault::Crash {
            log.wait_for("closed the remaining connections", mark, SOON)?;
        }
        leader = cluster.settle(LIMIT)?;
    }
    Ok(())
}

/// Tests a host that also has the VIP on its loopback interface, like a server behind a load
/// balancer. The balancer keeps sending it packets for the VIP after a handover, so its connections
/// must stay open.
fn stay(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let vip = cluster.vip().to_string();
    let host = cluster.host(leader)?.namespace().clone();
    cluster.provoke_overlap(leader);
    host.ip(&["address", "add", &vip, "dev", "lo"])?;
    let clients = cluster.connect_clients(30, leader)?;
    let next = cluster.others(leader).next().ok_or("one host")?;
    let next = next.name().to_owned();
    let start = Instant::now();
    cluster.switch_over(&next)?;
    cluster.wait_for_successor(start, leader, LIMIT)?;
    // Give both hosts enough time to reset the connections, if they were going to.
    sleep(Cluster::LISTED);
    let sockets = host.command("ss").args(["-Htn", "src", &vip]).output()?;
    let sockets = String::from_utf8_lossy(&sockets.stdout).into_owned();
    // Only the 20 clients that send nothing remain. The busy clients have already reconnected to
    // the new leader.
    assert!(sockets.lines().count() >= 20, "{sockets}");
    drop(clients);
    Ok(())
}
