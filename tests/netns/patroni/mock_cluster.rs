//! Tests which host has the VIP after various faults, with several followers (daemons in Patroni
//! mode), a real kernel, a real etcd and a mock Patroni.
//!
//! web1 starts as the primary. Every test also fails if two hosts ever answer for the VIP at once.

mod replicas;
mod site;
mod stand_in;
mod used_address;
mod verdicts;

use std::error::Error;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use nix::sys::signal::Signal;
use vip_lab::cluster::{Cluster, Program, ProxyFault, Setup, Store};
use vip_lab::time::until;

use self::site::Site;
use self::stand_in::{Patroni, Settings};
use crate::DAEMON;
use crate::single_host::LIMIT;

type TestResult = Result<(), Box<dyn Error>>;
type Test = fn(&mut Cluster, &mut Patroni) -> TestResult;

const HOSTS: [&str; 3] = ["web1", "web2", "web3"];

/// A wait that outlasts a follower's default lease of 4 s.
const LEASE: Duration = Duration::from_secs(5);

/// A wait that outlasts the interval at which a follower rereads Patroni's member list and `config`
/// key.
const LOOK: Duration = Duration::from_secs(7);

/// The time limit for an early takeover. It is below the 4 s that a follower normally waits before
/// adding the VIP.
const EARLY: Duration = Duration::from_millis(3500);

/// The shortest Patroni `ttl`, in seconds, at which a replica's promise not to take the VIP
/// comfortably outlasts the primary's lease.
const SHORT_TTL: u64 = 8;

pub(crate) fn trials() -> Vec<Trial> {
    let patroni = Settings {
        ttl: 20,
        is_paused: false,
        is_nameless: false,
    };
    let pair = Site {
        members: 2,
        store: Store::Etcd,
        is_proxied: false,
        path: None,
        patroni,
    };
    let three = Site { members: 3, ..pair };
    let with_ttl = |ttl| Site {
        patroni: Settings { ttl, ..patroni },
        ..pair
    };
    let by_api = Site {
        path: Some("/leader"),
        ..pair
    };
    let replicas = Site {
        path: Some("/replica"),
        ..three
    };
    let (mut paused, mut nameless) = (with_ttl(SHORT_TTL), replicas);
    (paused.patroni.is_paused, nameless.patroni.is_nameless) = (true, true);
    let tests: [(&str, Site, Test); 29] = [
        (
            "without_member_list_do_not_mistake_primary_for_unknown_host",
            Site { members: 1, ..pair },
            used_address::without_member_list,
        ),
        (
            "started_before_patroni_do_not_take_address_of_server",
            Site { members: 1, ..pair },
            used_address::before_patroni,
        ),
        (
            "take_vip_with_published_arp_entry_once_probes_are_off",
            pair,
            used_address::published_entry,
        ),
        (
            "do_not_take_address_of_server_that_drops_pings",
            pair,
            used_address::server,
        ),
        (
            "ignore_other_machines_once_a_member_has_held_vip",
            pair,
            used_address::after_member,
        ),
        (
            "take_vip_for_which_only_a_proxy_answers",
            pair,
            used_address::proxy,
        ),
        (
            "report_at_risk_while_daemon_on_replica_is_down",
            pair,
            verdicts::replica_gone,
        ),
        (
            "report_at_risk_while_patroni_port_is_closed",
            pair,
            verdicts::closed_port,
        ),
        (
            "report_down_while_daemon_on_primary_is_down",
            pair,
            verdicts::primary_gone,
        ),
        (
            "restore_vip_immediately_after_short_lease_expires",
            with_ttl(SHORT_TTL),
            short_pause,
        ),
        (
            "behind_firewall_leave_vip_to_first_replica",
            replicas,
            replicas::firewall,
        ),
        (
            "keep_vip_when_replica_dies_during_store_outage",
            three,
            dead_replica,
        ),
        (
            "keep_vip_during_store_outage_while_replica_is_unreachable",
            pair,
            blink,
        ),
        (
            "keep_vip_through_upgrade_during_store_outage",
            pair,
            upgrade_without_store,
        ),
        (
            "keep_vip_when_keys_of_paused_patroni_are_removed",
            paused,
            removed_in_pause,
        ),
        (
            "keep_vip_through_upgrade_while_paused_patroni_has_no_key",
            paused,
            upgrade_in_pause,
        ),
        (
            "of_paused_patroni_restore_vip_when_store_recovers",
            paused,
            silence_in_pause,
        ),
        (
            "of_paused_patroni_give_vip_to_newer_of_two_primaries",
            paused,
            two_primaries,
        ),
        (
            "wait_for_partitioned_primary_whose_key_is_deleted",
            with_ttl(14),
            deleted_key,
        ),
        (
            "wait_less_than_lock_delay_after_primary_dies",
            with_ttl(SHORT_TTL),
            death,
        ),
        (
            "watching_the_leader_key_take_over_promptly_when_patroni_is_killed",
            pair,
            killed,
        ),
        (
            "polling_the_rest_api_take_over_promptly_when_patroni_is_killed",
            by_api,
            killed,
        ),
        (
            "do_not_adopt_vip_that_nftables_fence_has_blocked",
            with_ttl(SHORT_TTL),
            muted,
        ),
        (
            "skip_replica_whose_daemon_is_stopped",
            replicas,
            replicas::stopped,
        ),
        (
            "skip_replica_whose_patroni_api_is_down",
            replicas,
            replicas::dead_api,
        ),
        (
            "skip_replica_that_is_unhealthy",
            replicas,
            replicas::unhealthy,
        ),
        (
            "without_peer_contact_agree_on_one_replica",
            replicas,
            replicas::closed_port,
        ),
        (
            "without_peer_contact_tolerate_lost_pings",
            replicas,
            replicas::lost_pings,
        ),
        (
            "recognise_own_host_by_name_resolving_to_loopback",
            nameless,
            replicas::own_name,
        ),
    ];
    let slow = [Store::Etcd, Store::Consul].map(|store| Site {
        store,
        is_proxied: true,
        ..pair
    });
    let spare: Test = |cluster, _| crate::store::slow_store::is_spared(cluster);
    let tests = tests.into_iter().chain([
        ("send_no_extra_requests_to_slow_etcd", slow[0], spare),
        ("send_no_extra_requests_to_slow_consul", slow[1], spare),
        (
            "restore_vip_after_pause_with_slow_store",
            slow[0],
            slow_return,
        ),
    ]);
    let trial = |(name, site, test): (&str, Site, Test)| {
        Trial::test(format!("followers_{name}"), move || {
            let setup = Setup::new()
                .store(site.store)
                .key(match site.store {
                    Store::Etcd => "/service/pg/leader",
                    Store::Consul => "service/pg/leader",
                })
                .lockless();
            setup
                .run_unsettled(|cluster| site.run(cluster, test))
                .map_err(Failed::from)
        })
    };
    let lacks_strace = Command::new("strace").arg("-V").output().is_err();
    let busy = trial((
        "on_busy_host_do_not_miss_ping_reply",
        replicas,
        replicas::busy_host,
    ));
    let busy = busy.with_ignored_flag(lacks_strace);
    tests.map(trial).chain([busy]).collect()
}

fn slow_return(cluster: &mut Cluster, _: &mut Patroni) -> TestResult {
    cluster.set_proxy_fault("web1", ProxyFault::LateAnswers(Duration::from_secs(2)))?;
    cluster.freeze_daemon("web1")?;
    sleep(LEASE);
    cluster.wait_for_removal("web1", LIMIT)?;
    cluster.thaw_daemon("web1")?;
    until_only(cluster, "web1")
}

fn dead_replica(cluster: &mut Cluster, _: &mut Patroni) -> TestResult {
    let start = Instant::now();
    cluster.signal_every_store(Signal::SIGSTOP)?;
    cluster.crash("web3")?;
    stays(cluster, start, LEASE)
}

fn blink(cluster: &mut Cluster, _: &mut Patroni) -> TestResult {
    let start = lose_store(cluster)?;
    cluster.partition("web2")?;
    sleep(LEASE);
    cluster.reconnect("web2")?;
    stays(cluster, start, Duration::from_secs(1))
}

fn upgrade_without_store(cluster: &mut Cluster, _: &mut Patroni) -> TestResult {
    let start = lose_store(cluster)?;
    cluster.upgrade_daemon("web1")?;
    stays(cluster, start, LEASE)
}

fn removed_in_pause(cluster: &mut Cluster, patroni: &mut Patroni) -> TestResult {
    let start = stop_patroni(patroni)?;
    patroni.set_key("config", None)?;
    stays(cluster, start, LOOK)
}

fn upgrade_in_pause(cluster: &mut Cluster, patroni: &mut Patroni) -> TestResult {
    let start = stop_patroni(patroni)?;
    cluster.upgrade_daemon("web1")?;
    stays(cluster, start, LEASE)
}

fn silence_in_pause(cluster: &mut Cluster, patroni: &mut Patroni) -> TestResult {
    stop_patroni(patroni)?;
    cluster.signal_every_store(Signal::SIGSTOP)?;
    sleep(LEASE);
    cluster.wait_for_removal("web1", LIMIT)?;
    cluster.signal_every_store(Signal::SIGCONT)?;
    until_only(cluster, "web1")
}

/// Creates two primaries: web1 loses the store while it is the only Patroni member, and is never
/// demoted when web2 is promoted.
fn two_primaries(cluster: &mut Cluster, patroni: &mut Patroni) -> TestResult {
    patroni.end("web2")?;
    sleep(LOOK);
    ip(cluster, "web1", "rule add ipproto tcp dport 2379 blackhole")?;
    cluster.kill_store("web1")?;
    patroni.start(cluster.host("web2")?)?;
    patroni.set_key("leader", None)?;
    patroni.choose("web2")?;
    until_only(cluster, "web2")
}

fn deleted_key(cluster: &mut Cluster, patroni: &mut Patroni) -> TestResult {
    let start = Instant::now();
    cluster.partition("web1")?;
    patroni.set_key("leader", None)?;
    patroni.choose("web2")?;
    until_only(cluster, "web2")?;
    // web1 must have kept the VIP beyond its normal lease, relying on web2's promise. Otherwise
    // web2's default wait would have sufficed, and the test would prove nothing.
    assert_eq!(
        cluster.removals(start..start + LEASE)?,
        0,
        "web1 has not used the promise"
    );
    Ok(())
}

fn death(cluster: &mut Cluster, patroni: &mut Patroni) -> TestResult {
    cluster.crash("web1")?;
    sleep(Duration::from_secs(SHORT_TTL));
    patroni.end("web1")?;
    moves_early(cluster, patroni)?;
    crate::operate::history::moved(cluster, Some("web1"), "web2", "Patroni").map(drop)
}

/// web2's promises not to take the VIP last longer than this test. web2 can therefore take over
/// early only if web1's daemon reports that it has given the VIP up.
fn killed(cluster: &mut Cluster, patroni: &mut Patroni) -> TestResult {
    patroni.end("web1")?;
    sleep(LEASE);
    moves_early(cluster, patroni)
}

fn muted(cluster: &mut Cluster, _: &mut Patroni) -> TestResult {
    // Use a long lifetime, so that the VIP is still there when the next daemon starts, even on a
    // busy machine.
    let follower = Program::follower(DAEMON.as_ref()).args(["--address-lifetime=15s"]);
    cluster.install_daemon("web1", follower)?;
    cluster.upgrade_daemon("web1")?;
    sleep(LEASE);
    until_only(cluster, "web1")?;
    // Without web2's promises, web1 falls back to short leases, and the nftables fence mutes the
    // VIP when one expires.
    cluster.cut_all_heartbeats("web2")?;
    sleep(LEASE);
    let start = Instant::now();
    cluster.kill_daemon("web1")?;
    sleep(Duration::from_millis(1200));
    until("web1 to fall silent", LIMIT, || {
        cluster
            .probe()
            .now()
            .map_or(Ok(()), |_| Err("it answers".to_owned()))
    })?;
    assert_eq!(
        cluster.removals(start..Instant::now())?,
        0,
        "the address is gone, and was never muted"
    );
    let restart = Instant::now();
    cluster.start_daemon("web1")?;
    until_only(cluster, "web1")?;
    assert!(restart.elapsed() > EARLY, "it answers without a wait");
    Ok(())
}

fn short_pause(cluster: &mut Cluster, _: &mut Patroni) -> TestResult {
    // Without web2's promises, web1 falls back to short leases.
    cluster.crash("web2")?;
    sleep(LEASE);
    let from = cluster.host("web1")?.log().len();
    cluster.freeze_daemon("web1")?;
    sleep(Duration::from_millis(1200));
    cluster.thaw_daemon("web1")?;
    let log = cluster.host("web1")?.log();
    log.wait_for("releasing the VIP", from, LIMIT)?;
    // Every wait before adding the VIP lasts at least a second, so this timeout shows that the
    // daemon did not wait.
    log.wait_for("adding the VIP", from, Duration::from_millis(900))?;
    until_only(cluster, "web1")
}

/// Kills etcd, and waits until web1 logs that it keeps the VIP without the store. Returns the time
/// just before the kill.
fn lose_store(cluster: &mut Cluster) -> Result<Instant, Box<dyn Error>> {
    let (start, from) = (Instant::now(), cluster.host("web1")?.log().len());
    cluster.kill_every_store()?;
    cluster
        .host("web1")?
        .log()
        .wait_for("without the store", from, LIMIT)?;
    Ok(start)
}

/// Stops Patroni on both members, and gives the daemons time to notice that its keys are gone.
/// Returns the time just before the first stop.
fn stop_patroni(patroni: &mut Patroni) -> Result<Instant, Box<dyn Error>> {
    let start = Instant::now();
    patroni.end("web2")?;
    patroni.end("web1")?;
    sleep(Duration::from_secs(2));
    Ok(start)
}

/// Runs ip(8) on a host.
fn ip(cluster: &Cluster, host: &str, command: &str) -> TestResult {
    cluster
        .host(host)?
        .namespace()
        .ip(&Vec::from_iter(command.split(' ')))?;
    Ok(())
}

/// Sleeps for `time`, and then checks that the VIP has been neither removed nor muted since
/// `start`.
fn stays(cluster: &Cluster, start: Instant, time: Duration) -> TestResult {
    sleep(time);
    let window = start..Instant::now();
    assert_eq!(
        cluster.removals(window.clone())?,
        0,
        "the address was removed"
    );
    let outage = cluster.outage(window);
    assert!(outage < Duration::from_secs(1), "no answer for {outage:?}");
    Ok(())
}

fn moves_early(cluster: &Cluster, patroni: &Patroni) -> TestResult {
    let start = Instant::now();
    patroni.choose("web2")?;
    let took = cluster.wait_for_successor(start, "web1", LIMIT)?.at - start;
    assert!(took < EARLY, "web2 answered after {took:?}");
    Ok(())
}

/// Waits until `host` is the only one with the VIP, and the client gets its replies from that host.
fn until_only(cluster: &Cluster, host: &str) -> TestResult {
    Ok(until(
        &format!("only {host} to have the address"),
        LIMIT,
        || match (
            &cluster.addresses().holders(cluster.vip())[..],
            cluster.probe().now(),
        ) {
            ([only], Some(by)) if **only == *host && by == *only => Ok(()),
            (holders, by) => Err(format!("it is on {holders:?}, and {by:?} answers")),
        },
    )?)
}
