//! Tests of faults on the clients' network that heartbeats cannot reveal, because the heartbeats
//! use the store's network. The hosts use the timing options that `init` writes.

use std::error::Error;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::{Cluster, Group, Network, Program, ProxyFault, Setup, Store};
use vip_lab::exodus;
use vip_lab::netns::Losses;
use vip_lab::runner::ALONE;
use vip_lab::time::until;

use crate::DAEMON;
use crate::health::changed_checks::configure;
use crate::status::http_endpoints::report;

type Outcome = Result<(), Box<dyn Error>>;
type Test = fn(&mut Cluster, &str) -> Outcome;

const LIMIT: Duration = Duration::from_secs(30);

/// So many groups that a standby needs more than 10 s to probe each VIP once.
const GROUPS: u16 = 48;

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 5] = [
        ("leader_with_dead_port_hands_over_when_asked", dead),
        ("leader_steps_down_when_its_switch_port_only_receives", mute),
        (
            "leader_with_dead_port_and_no_store_is_replaced",
            dead_without_store,
        ),
        (
            "leader_keeps_vip_during_store_outage_if_standby_cannot_transmit",
            mute_standby,
        ),
        (
            "leader_tolerates_brief_loss_of_host_address",
            own_address_blinks,
        ),
    ];
    let mut trials = Vec::from(tests.map(|(name, test)| Trial::test(name, move || run(1, test))));
    let name = "leader_with_dead_port_hands_over_all_groups_together";
    trials.push(Trial::test(name, || run(GROUPS, dead_with_groups)).with_kind(ALONE));
    trials
}

fn run(groups: u16, test: Test) -> Result<(), Failed> {
    let program = Program::manager(DAEMON).with_site_times().proxied();
    let mut setup = Setup::new()
        .store(Store::Etcd)
        .store_apart()
        .daemon(program.clone());
    if groups > 1 {
        setup = setup.groups(groups);
    }
    Ok(setup.run(|cluster, _| {
        let hosts = cluster.hosts().iter();
        for (host, address) in
            Vec::from_iter(hosts.map(|host| (host.name().to_owned(), host.store_address())))
        {
            let listen = format!("--peer-listen={address}:8547");
            cluster.install_daemon(&host, program.clone().args([listen]))?;
            // Announce so often that a gratuitous ARP arrives during every probe of the VIP.
            if groups == 1 {
                let options = "announce-count: 100, announce-interval: 100ms";
                configure(cluster.host(&host)?, options)?;
            }
            cluster.stop_daemon(&host)?;
            cluster.start_daemon(&host)?;
        }
        let leader = cluster.settle(LIMIT)?;
        if groups > 1 {
            exodus::gather(cluster, &leader)?;
        }
        until_ready(cluster, &leader)?;
        test(cluster, &leader)
    })?)
}

/// Waits until every standby's verdict is `ready`, which means that its probe of the VIP was
/// answered and that the leader has voters.
fn until_ready(cluster: &Cluster, leader: &str) -> Outcome {
    for host in cluster.others(leader) {
        until("the verdict to be ready", LIMIT, || {
            let report = report(host, cluster.key()).map_err(|error| error.to_string())?;
            let report = serde_json::to_value(report).map_err(|error| error.to_string())?;
            let verdict = &report["groups"][0]["verdict"];
            (verdict["state"] == "ready")
                .then_some(())
                .ok_or(verdict.to_string())
        })?;
    }
    Ok(())
}

fn mute(cluster: &mut Cluster, leader: &str) -> Outcome {
    let from = cluster.host(leader)?.log().len();
    cluster.degrade_in(leader, Network::Clients, Losses::MUTE)?;
    cluster.wait_for_successor(Instant::now(), leader, LIMIT)?;
    let log = cluster.host(leader)?.log();
    log.wait_for("no machine on the VIP's network responds", from, LIMIT)?;
    // The old leader still receives its successor's heartbeats and announcements. They do not prove
    // that it can transmit, so it must not become a candidate again.
    let again = log.wait_for("the VIP's network again", from, Duration::from_secs(8));
    assert!(again.is_err(), "it has stood again");
    Ok(())
}

fn dead(cluster: &mut Cluster, leader: &str) -> Outcome {
    let (start, from) = (Instant::now(), cluster.host(leader)?.log().len());
    cluster.cut_off(leader, Network::Clients)?;
    cluster.wait_for_successor(start, leader, LIMIT)?;
    let log = cluster.host(leader)?.log();
    log.wait_for("no standby could reach the VIP on this host", from, LIMIT)?;
    Ok(())
}

fn dead_with_groups(cluster: &mut Cluster, leader: &str) -> Outcome {
    let moved = |cluster: &Cluster| {
        let present = cluster.addresses().present();
        let is_elsewhere = |group: &&Group| {
            let mut holders = present.get(&group.address()).into_iter().flatten();
            holders.any(|holder| **holder != *leader)
        };
        cluster.groups().iter().filter(is_elsewhere).count()
    };
    cluster.cut_off(leader, Network::Clients)?;
    for (wanted, limit) in [(1, LIMIT), (GROUPS.into(), Duration::from_secs(5))] {
        until(&format!("{wanted} VIPs to move"), limit, || {
            let moved = moved(cluster);
            (moved >= wanted)
                .then_some(())
                .ok_or(format!("{moved} have"))
        })?;
    }
    Ok(())
}

fn dead_without_store(cluster: &mut Cluster, leader: &str) -> Outcome {
    cluster.set_proxy_fault(leader, ProxyFault::Silence)?;
    cluster.cut_off(leader, Network::Clients)?;
    cluster.wait_for_successor(Instant::now(), leader, LIMIT)?;
    Ok(())
}

fn mute_standby(cluster: &mut Cluster, leader: &str) -> Outcome {
    let since = Instant::now();
    let standby = cluster
        .others(leader)
        .next()
        .ok_or("no standby")?
        .name()
        .to_owned();
    cluster.set_proxy_fault(leader, ProxyFault::Silence)?;
    cluster.degrade_in(&standby, Network::Clients, Losses::MUTE)?;
    // A leader whose own switch port was dead would have lost the VIP after 10 s.
    std::thread::sleep(Duration::from_secs(15));
    assert!(!cluster.has_lost_an_address(since..Instant::now())?);
    Ok(())
}

fn own_address_blinks(cluster: &mut Cluster, leader: &str) -> Outcome {
    let host = cluster.host(leader)?;
    let (from, own) = (host.log().len(), format!("{}/24", host.address()));
    host.namespace()
        .ip(&["-4", "address", "flush", "dev", "eth0"])?;
    std::thread::sleep(Duration::from_secs(1));
    host.namespace()
        .ip(&["address", "add", &own, "dev", "eth0"])?;
    host.log().wait_for("address added", from, LIMIT)?;
    let successor = cluster.wait_for_successor(Instant::now(), leader, Duration::from_secs(5));
    assert!(successor.is_err(), "the address has moved");
    Ok(())
}
