//! Tests of many VIP groups in one process. After any fault of a host or a group, each VIP must be
//! on at most one host, and every group must get a leader again. The load that many groups put on
//! Consul is also measured.

use std::error::Error;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use nix::sys::signal::Signal;
use vip_lab::chaos::{self, Fault, Kind, Target, Verdicts};
use vip_lab::cluster::{
    Cluster, Group, LOCAL_URL, Program, ProxyFault, SETTLE_LIMIT, Setup, Store,
};
use vip_lab::exodus::{self, Ending};
use vip_lab::observer::AddressEvent;
use vip_lab::runner::ALONE;
use vip_lab::time::until;
use vip_lab::usage::{self, all_requests, connections};

use crate::{DAEMON, site_daemon};

/// The timeout for a group to get a leader, or for its leader to stop cleanly.
const LIMIT: Duration = Duration::from_secs(20);
/// The most connections that one daemon may have open to its Consul agent.
const CONNECTIONS: usize = 32;
/// The number of groups in the test of the load on Consul.
const MANY: u16 = 20;
/// The length of the idle period over which requests to Consul are counted.
const REST: Duration = Duration::from_secs(3);

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        Trial::test(
            "many_groups_recover_from_faults_without_split_brain",
            || borne(Store::Consul).map_err(|error| Failed::from(error.to_string())),
        )
        .with_kind(ALONE),
        Trial::test(
            "on_etcd_many_groups_recover_from_faults_without_split_brain",
            || borne(Store::Etcd).map_err(|error| Failed::from(error.to_string())),
        )
        .with_kind(ALONE),
        Trial::test(
            "adding_and_removing_group_does_not_disturb_other_groups",
            || reloaded().map_err(|error| Failed::from(error.to_string())),
        )
        .with_kind(ALONE),
        Trial::test("many_groups_load_consul_little_more_than_one_group", || {
            cost().map_err(|error| Failed::from(error.to_string()))
        }),
        Trial::test("restart_with_different_default_timings_keeps_lock", || {
            restarted_with_more().map_err(|error| Failed::from(error.to_string()))
        }),
        Trial::test(
            "leader_with_long_lease_keeps_vip_when_supporting_peer_stops",
            || notice().map_err(|error| Failed::from(error.to_string())),
        ),
    ]
}

/// Checks that the leader keeps the VIP when a peer that extends its lease (a voter) stops. The
/// leader then depends on Consul, which here responds too slowly for the short lease.
fn notice() -> Result<(), Box<dyn Error>> {
    let program = Program::manager(DAEMON).proxied();
    Ok(Setup::new()
        .groups(4)
        .daemon(program)
        .run(|cluster, leader| {
            let (agent, key) = (cluster.host(leader)?.agent(), cluster.key().to_owned());
            let voter = until("a voter of a quick leader", LIMIT, || {
                let list = agent.key(&format!("{key}/voters")).ok().flatten();
                let list = list.and_then(|key| key.value).unwrap_or_default();
                let is_quick = list.contains(r#""direct":true"#);
                let mut hosts = cluster.hosts().iter().map(|host| host.name().to_owned());
                let voter = hosts.find(|host| is_quick && host != leader && list.contains(host));
                voter.ok_or(list)
            })?;
            // Give the voter time to read the voter list too.
            std::thread::sleep(Duration::from_secs(1));
            let start = Instant::now();
            assert!(cluster.stop_daemon(&voter)?.success());
            cluster.set_proxy_fault(leader, ProxyFault::LateAnswers(Duration::from_millis(500)))?;
            std::thread::sleep(Duration::from_millis(800));
            let address = cluster.group().address();
            let moved = |event: &&AddressEvent| event.at >= start && event.address == address;
            match cluster.addresses().events()?.iter().find(moved) {
                None => Ok(()),
                Some(event) => {
                    let after = event.at - start;
                    Err(format!("{after:?} after {voter} was asked to stop: {event:?}").into())
                }
            }
        })?)
}

/// Restarts the leader with so many groups that the default lease is longer, as it might also be
/// after an upgrade. The new process must still adopt the old session.
fn restarted_with_more() -> Result<(), Box<dyn Error>> {
    // Without heartbeats and the liveness check, nothing ends the session early, however long the
    // restart takes.
    let program = Program::manager(DAEMON).args(["--peer-watch=off", "--liveness-ttl=0s"]);
    let setup = Setup::new().groups(2).daemon(program);
    Ok(setup.run(|cluster, leader| {
        let host = cluster.host(leader)?;
        for group in (3..=251).map(Group::numbered) {
            std::fs::write(host.directory().join(group.file()), group.yaml(leader))?;
        }
        let (log, agent) = (host.log().clone(), host.agent());
        let before = agent.key(cluster.key())?.and_then(|key| key.session);
        let mark = log.len();
        cluster.kill_daemon(leader)?;
        cluster.start_daemon(leader)?;
        log.wait_for("lock_delay=5s", mark, LIMIT)?;
        log.wait_for("resumed the previous process's session", mark, LIMIT)?;
        assert_eq!(
            agent.key(cluster.key())?.and_then(|key| key.session),
            before
        );
        Ok(())
    })?)
}

/// A small version of `cargo lab chaos --groups 200`.
fn borne(store: Store) -> Result<(), Box<dyn Error>> {
    let faults = [
        (Kind::KillSupervised, Target::Leader),
        (Kind::SessionDestroyed, Target::Leader),
        (Kind::Drain, Target::Leader),
        (Kind::AgentRestart, Target::Other(0)),
    ];
    let program = site_daemon().args([
        format!("--health-url={LOCAL_URL}"),
        "--health-interval=100ms".to_owned(),
    ]);
    let setup = Setup::new().store(store).groups(12).daemon(program);
    let setup = setup.supervised(Duration::from_millis(200));
    Ok(setup.run(|cluster, _| {
        let start = Instant::now();
        for (number, (kind, target)) in faults.into_iter().enumerate() {
            // Target a different group for each fault. Consecutive groups alternate between IPv4
            // and IPv6.
            cluster.select_group(number);
            let leader = cluster.settle(SETTLE_LIMIT)?;
            let fault = Fault {
                kind,
                target,
                after: 0,
                pace: 100,
            };
            let outcome = chaos::run(cluster, &[fault], &leader, Verdicts::Unread, |_, _| {})?;
            if !outcome.is_good() {
                return Err(format!("{kind}: {outcome:?}").into());
            }
        }
        assert_eq!(cluster.breaches(start..Instant::now())?, []);
        Ok(())
    })?)
}

/// Adds a group's file on every host and reloads, then removes the file and reloads again. The
/// other groups must not be affected.
fn reloaded() -> Result<(), Box<dyn Error>> {
    let setup = Setup::new().groups(4).daemon(site_daemon());
    Ok(setup.run(|cluster, _| {
        let news = Group::numbered(5);
        let holders = || cluster.addresses().holders(news.address());
        let start = Instant::now();
        for host in cluster.hosts() {
            let file = host.directory().join(news.file());
            std::fs::write(file, news.yaml(host.name()))?;
        }
        hang_up(cluster)?;
        until(
            "somebody to lead the new group",
            LIMIT,
            || match &*holders() {
                [_] => Ok(()),
                holders => Err(format!("its address is on {holders:?}")),
            },
        )?;
        for host in cluster.hosts() {
            std::fs::remove_file(host.directory().join(news.file()))?;
        }
        hang_up(cluster)?;
        until("nobody to lead it", LIMIT, || match &*holders() {
            [] => Ok(()),
            holders => Err(format!("its address is on {holders:?}")),
        })?;
        // Allow time for any delayed effect on the other groups to show.
        std::thread::sleep(Duration::from_secs(1));
        assert_eq!(cluster.outage(start..Instant::now()), Duration::ZERO);
        let others: Vec<IpAddr> = cluster.groups().iter().map(Group::address).collect();
        let moved = |event: &&AddressEvent| event.at >= start && others.contains(&event.address);
        let events = cluster.addresses().events()?;
        assert_eq!(events.iter().find(moved), None);
        Ok(())
    })?)
}

fn hang_up(cluster: &Cluster) -> Result<(), Box<dyn Error>> {
    for host in cluster.hosts() {
        host.daemon().signal(Signal::SIGHUP)?;
    }
    Ok(())
}

/// Compares the load on Consul from one group and from many. This is a small version of
/// `cargo lab bench --groups`, which also measures how long moves take.
fn cost() -> Result<(), Box<dyn Error>> {
    let (one, many) = (costs_of(1)?, costs_of(MANY)?);
    // Groups share blocking queries, session renewals and lock confirmations. Otherwise the request
    // rate would grow in proportion to the number of groups.
    assert!(
        many.asked < f64::from(MANY) * one.asked / 3.0,
        "{} requests a second, and {} with {MANY} groups",
        one.asked,
        many.asked
    );
    assert!(many.connections <= CONNECTIONS, "{}", many.connections);
    Ok(())
}

struct Costs {
    connections: usize,
    /// The total number of requests per second to all Consul agents.
    asked: f64,
}

fn costs_of(groups: u16) -> Result<Costs, Box<dyn Error>> {
    let counters = serde_json::from_str(usage::COUNTERS)?;
    let setup = Setup::new().groups(groups).consul(counters);
    let mut costs = None;
    setup.daemon(site_daemon()).run(|cluster, leader| {
        exodus::gather(cluster, leader)?;
        let (start, before) = (Instant::now(), all_requests(cluster)?);
        std::thread::sleep(REST);
        let asked = (all_requests(cluster)? - before) / start.elapsed().as_secs_f64();
        let connections = cluster.hosts().iter().map(connections);
        let connections = connections.collect::<Result<Vec<_>, _>>()?;
        let exodus = exodus::run(cluster, leader, Ending::Stop)?;
        let all = usize::from(groups);
        assert_eq!((exodus.moved, exodus.lost.len()), (all, 0), "{exodus:?}");
        assert_eq!(exodus.overlap, Duration::ZERO);
        let connections = connections.into_iter().max().unwrap_or_default();
        costs = Some(Costs { connections, asked });
        Ok(())
    })?;
    costs.ok_or_else(|| "nothing was measured".into())
}
