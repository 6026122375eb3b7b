//! Tests in which a host loses the clients' network but still reaches the store. Such a standby
//! must not take over, and such a leader must step down.

use std::error::Error;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use vip_lab::cluster::{Cluster, Host, Network, Program, ProxyFault, Setup, Store};
use vip_lab::time::until;

use crate::failover::fast_takeover::{until_all_stand, until_voter};
use crate::{DAEMON, site_daemon};

type Test = fn(&mut Cluster, &str) -> Result<(), Box<dyn Error>>;

const LIMIT: Duration = Duration::from_secs(30);

/// A wait that exceeds six heartbeat intervals plus one lock-delay, which is the time a takeover
/// would need.
const WHILE: Duration = Duration::from_secs(5);

/// The message that a standby logs after ending an unresponsive leader's session.
const SILENT: &str = "no heartbeat received from the leader";

pub(crate) fn trials() -> Vec<Trial> {
    let with = |daemon: Program| Setup::new().store_apart().daemon(daemon.proxied());
    let site = || with(site_daemon());
    // Use the default short lease, because a longer one would hide the effect of these brief
    // faults.
    let short = || with(Program::manager(DAEMON));
    let tests: [(&str, Setup, Test); 11] = [
        (
            "on_etcd_standby_cut_off_from_clients_does_not_take_over",
            site().store(Store::Etcd),
            cut_off,
        ),
        (
            "on_etcd_leader_cut_off_from_clients_steps_down",
            site().store(Store::Etcd),
            |cluster, leader| {
                until_all_stand(cluster, leader)?;
                cluster.cut_off(leader, Network::Clients)?;
                Ok(cluster
                    .wait_for_successor(Instant::now(), leader, LIMIT)
                    .map(drop)?)
            },
        ),
        (
            "standby_cut_off_from_clients_does_not_take_over",
            site(),
            cut_off,
        ),
        (
            "switchover_does_not_move_vip_to_standby_cut_off_from_clients",
            site(),
            asked_for,
        ),
        ("renumbered_standby_still_hears_leader", site(), renumbered),
        ("leader_keeps_vip_while_carrier_flickers", short(), flickers),
        (
            "leader_cut_off_from_clients_steps_down_even_if_peers_never_received_its_heartbeats",
            site(),
            never_heard,
        ),
        (
            "leader_cut_off_from_clients_steps_down_even_if_reachable_on_another_network",
            site(),
            heard_elsewhere,
        ),
        (
            "client_arp_requests_let_two_hosts_detect_cut_off_leader",
            site(),
            pair,
        ),
        (
            "only_remaining_standby_replaces_crashed_leader",
            site(),
            one_of_two,
        ),
        (
            "consistently_slow_consul_does_not_cost_leader_its_vip",
            short(),
            always_late,
        ),
    ];
    tests
        .map(|(name, setup, test)| Trial::test(name, move || Ok(setup.run(test)?)))
        .into()
}

fn another(cluster: &Cluster, leader: &str) -> Result<String, Box<dyn Error>> {
    let other = cluster.others(leader).next().ok_or("nobody else")?;
    Ok(other.name().to_owned())
}

/// Checks that `leader` still holds the lock, that no standby has declared it dead, and that there
/// was no split brain after `since`.
fn it_led(cluster: &Cluster, leader: &str, since: Instant) -> Result<(), Box<dyn Error>> {
    let key = cluster.host(leader)?.store_client().key(cluster.key())?;
    assert_eq!(key.and_then(|key| key.value).as_deref(), Some(leader));
    let missed = |host: &Host| host.log().tail(200).contains(SILENT);
    assert!(!cluster.others(leader).any(missed), "{}", cluster.logs());
    assert_eq!(cluster.breach(since..Instant::now())?, Duration::ZERO);
    Ok(())
}

/// Checks that `leader` has led without interruption, and that clients saw no outage of a second or
/// more.
fn nothing_happened(cluster: &Cluster, leader: &str, since: Instant) -> Result<(), Box<dyn Error>> {
    it_led(cluster, leader, since)?;
    // Losing the lock would cause an outage of a whole lock-delay. A busy test machine causes only
    // shorter ones.
    let outage = cluster.outage(since..Instant::now());
    assert!(outage < Duration::from_secs(1), "{outage:?}");
    Ok(())
}

fn cut_off(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    until_all_stand(cluster, leader)?;
    let other = another(cluster, leader)?;
    let since = Instant::now();
    let from = cluster.host(&other)?.log().len();
    cluster.cut_off(&other, Network::Clients)?;
    let log = cluster.host(&other)?.log();
    log.wait_for("no machine on the VIP's network responds", from, LIMIT)?;
    std::thread::sleep(WHILE);
    nothing_happened(cluster, leader, since)?;
    cluster.reconnect(&other)?;
    let log = cluster.host(&other)?.log();
    log.wait_for("can reach the VIP's network again", from, LIMIT)?;
    until_all_stand(cluster, leader)?;
    nothing_happened(cluster, leader, since)
}

/// Tests a switchover to a host that is cut off from the clients. Consul is on a separate network,
/// so it would still grant that host the lock.
fn asked_for(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    until_all_stand(cluster, leader)?;
    let other = another(cluster, leader)?;
    cluster.cut_off(&other, Network::Clients)?;
    let log = cluster.host(&other)?.log();
    log.wait_for("no machine on the VIP's network responds", 0, LIMIT)?;
    let agent = cluster.host(leader)?.agent();
    let entry = format!("{}/candidates/{other}", cluster.key());
    until("it to be no candidate", LIMIT, || match agent.key(&entry) {
        Ok(None) => Ok(()),
        Ok(Some(_)) => Err("it is one".to_owned()),
        Err(error) => Err(error.to_string()),
    })?;
    let since = Instant::now();
    cluster.switch_over(&other)?;
    std::thread::sleep(Duration::from_secs(2));
    nothing_happened(cluster, leader, since)
}

fn never_heard(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let others = Vec::from_iter(cluster.others(leader).map(|host| host.name().to_owned()));
    for other in &others {
        cluster.stop_daemon(other)?;
    }
    cluster.cut_off(leader, Network::Clients)?;
    let since = Instant::now();
    for other in &others {
        // With empty neighbour tables, the restarted hosts know only of each other, and only
        // through the store.
        cluster
            .host(other)?
            .namespace()
            .ip(&["neighbour", "flush", "dev", "eth0"])?;
        cluster.start_daemon(other)?;
    }
    gives_way(cluster, leader, since)
}

fn pair(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let others = Vec::from_iter(cluster.others(leader).map(|host| host.name().to_owned()));
    for other in &others {
        cluster.stop_daemon(other)?;
    }
    cluster.cut_off(leader, Network::Clients)?;
    let since = Instant::now();
    for namespace in [cluster.host(&others[0])?.namespace(), cluster.client()] {
        namespace.sysctl("net/ipv6/conf/eth0/disable_ipv6", "1")?;
        namespace.ip(&["neighbour", "flush", "dev", "eth0"])?;
    }
    cluster.start_daemon(&others[0])?;
    gives_way(cluster, leader, since)
}

fn heard_elsewhere(cluster: &mut Cluster, _: &str) -> Result<(), Box<dyn Error>> {
    let hosts = cluster
        .hosts()
        .iter()
        .map(|host| (host.name().to_owned(), host.store_address()));
    for (host, address) in Vec::from_iter(hosts) {
        let listen = format!("--peer-listen={address}:8547");
        cluster.install_daemon(&host, site_daemon().args([listen]))?;
        cluster.stop_daemon(&host)?;
        cluster.start_daemon(&host)?;
    }
    let leader = cluster.settle(LIMIT)?;
    until_all_stand(cluster, &leader)?;
    cluster.cut_off(&leader, Network::Clients)?;
    gives_way(cluster, &leader, Instant::now())
}

fn gives_way(cluster: &Cluster, leader: &str, since: Instant) -> Result<(), Box<dyn Error>> {
    cluster.wait_for_successor(since, leader, LIMIT)?;
    cluster
        .host(leader)?
        .log()
        .wait_for("this host hands over to a standby", 0, LIMIT)?;
    assert_eq!(cluster.breach(since..Instant::now())?, Duration::ZERO);
    Ok(())
}

fn renumbered(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    until_all_stand(cluster, leader)?;
    let other = another(cluster, leader)?;
    let since = Instant::now();
    let address = Ipv4Addr::new(10, 77, 0, 77);
    cluster.renumber(&other, address)?;
    let agent = cluster.host(leader)?.agent();
    let entry = format!("{}/candidates/{other}", cluster.key());
    until("its entry to say where it is", LIMIT, || {
        let key = agent.key(&entry).map_err(|error| error.to_string())?;
        let value = key.and_then(|key| key.value).unwrap_or_default();
        match value.contains(&address.to_string()) {
            true => Ok(()),
            false => Err(value),
        }
    })?;
    std::thread::sleep(WHILE);
    nothing_happened(cluster, leader, since)
}

/// Tests a Consul that responds to every request, but always takes more than a tenth of the lease
/// to do so.
fn always_late(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    until_all_stand(cluster, leader)?;
    let since = Instant::now();
    for host in cluster.hosts() {
        let late = ProxyFault::LateAnswers(Duration::from_millis(400));
        host.proxy().set(late);
    }
    std::thread::sleep(2 * WHILE);
    nothing_happened(cluster, leader, since)
}

/// Tests a carrier that is lost repeatedly, each time for less than `--carrier-delay`.
fn flickers(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    until_all_stand(cluster, leader)?;
    let since = Instant::now();
    for _ in 0..4 {
        cluster.take_carrier(leader)?;
        std::thread::sleep(Duration::from_millis(200));
        cluster.give_carrier(leader)?;
        std::thread::sleep(Duration::from_secs(3));
    }
    it_led(cluster, leader, since)
}

/// Crashes the leader when only one other host is left. The survivor has no third host to test its
/// connectivity against, but a reply from any machine shows that its network works.
fn one_of_two(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    until_all_stand(cluster, leader)?;
    let third = another(cluster, leader)?;
    cluster.stop_daemon(&third)?;
    let last = cluster.others(leader).find(|host| host.name() != third);
    let last = last.ok_or("nobody is left")?.name().to_owned();
    until_voter(cluster, &last)?;
    let since = Instant::now();
    cluster.crash(leader)?;
    let log = cluster.host(&last)?.log();
    log.wait_for(SILENT, 0, LIMIT)?;
    let answer = cluster.wait_for_successor(since, leader, LIMIT)?;
    assert_eq!(&*answer.by, last);
    assert_eq!(cluster.breach(since..Instant::now())?, Duration::ZERO);
    Ok(())
}
