//! Tests of reaching Consul by host name while DNS servers are down or the name's addresses change.

mod places;
mod server;

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use vip_core::election::call::{Answer, Call, Failure, FailureKind};
use vip_core::election::lock::LockState;

use self::places::{Answering, HEALTH, Hanging};
use self::server::{NAME, NameServers};
use crate::agent::{Agent, GENEROUS, eventually};
use crate::daemon::Site;
use crate::{Host, access, trial};

const HERE: Ipv4Addr = Ipv4Addr::LOCALHOST;
const THERE: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);

/// The minimum interval between two DNS lookups of the same name by the client.
const INTERVAL: Duration = Duration::from_secs(1);

/// Text that appears in an error message if DNS, not Consul, has failed.
const DNS: &str = "cannot resolve consul.test";

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        trial(
            "dns_lookup_may_outlast_request_timeout",
            a_look_up_takes_its_time,
        ),
        trial(
            "last_dns_result_is_used_while_dns_is_down",
            what_dns_said_last_counts,
        ),
        trial(
            "each_resolved_address_is_tried_within_one_call",
            each_address_is_tried,
        ),
        trial("client_follows_consul_to_new_address", consul_may_move),
        // Run with no other tests in parallel. The error names DNS only if the request times out
        // before the election's own timeout, which is just a few milliseconds later.
        trial(
            "daemon_leads_although_first_name_server_is_dead",
            a_daemon_leads,
        )
        .with_kind(vip_lab::runner::ALONE),
        trial(
            "host_stays_healthy_although_no_name_server_responds",
            a_host_stays_healthy,
        ),
        trial(
            "daemon_stops_although_no_name_server_responds",
            a_daemon_stops,
        ),
    ]
}

async fn a_look_up_takes_its_time() {
    let servers = NameServers::start("timeout:2 attempts:2", &[HERE]);
    let consul = Answering::at(HERE, 0);
    let host = host(consul.port());
    let short = Duration::from_millis(100);
    let begun = Instant::now();
    let mut calls = 0;
    let message = loop {
        calls += 1;
        let failure = read(&host, short).await.unwrap_err();
        if begun.elapsed() > Duration::from_secs(1) {
            break failure.message;
        }
    };
    assert!(message.contains(DNS), "{message}");
    // All calls share one lookup, which sends one DNS query per address family.
    assert!(
        servers.query_count() <= 2,
        "{} in {calls} calls",
        servers.query_count()
    );
    while let Err(failure) = read(&host, short).await {
        assert!(begun.elapsed() < GENEROUS, "{}", failure.message);
    }
}

async fn what_dns_said_last_counts() {
    let servers = NameServers::start("timeout:1 attempts:1", &[HERE]);
    servers.revive();
    let consul = Answering::at(HERE, 0);
    let port = consul.port();
    let host = host(port);
    read(&host, GENEROUS).await.unwrap();
    servers.stop_replying();
    tokio::time::sleep(INTERVAL).await;
    // The server closes each connection, so every read must reconnect using the cached address.
    for _ in 0..5 {
        read(&host, Duration::from_secs(2)).await.unwrap();
    }
    drop(consul);
    let failure = read(&host, Duration::from_secs(2)).await.unwrap_err();
    for says in ["Connection refused", DNS] {
        assert!(failure.message.contains(says), "{}", failure.message);
    }
    let _again = Answering::at(HERE, port);
    read(&host, Duration::from_secs(2)).await.unwrap();
}

async fn each_address_is_tried() {
    let consul = Answering::at(THERE, 0);
    let _hanging = Hanging::at(HERE, consul.port());
    let servers = NameServers::start("timeout:1", &[HERE, THERE]);
    servers.revive();
    let host = host(consul.port());
    read(&host, Duration::from_secs(6)).await.unwrap();
}

/// Changes the name's address, once with the old address refusing connections and once with it
/// hanging.
async fn consul_may_move() {
    let servers = NameServers::start("timeout:1", &[HERE]);
    servers.revive();
    for hangs in [false, true] {
        servers.set_addresses(&[HERE]);
        let before = Answering::at(HERE, 0);
        let port = before.port();
        let host = host(port);
        read(&host, GENEROUS).await.unwrap();
        let _after = Answering::at(THERE, port);
        drop(before);
        let _hanging = hangs.then(|| Hanging::at(HERE, port));
        servers.set_addresses(&[THERE]);
        tokio::time::sleep(INTERVAL).await;
        read(&host, Duration::from_secs(6)).await.unwrap();
    }
}

async fn a_daemon_leads() {
    // The first name server's timeout of 3 s exceeds the timeout of any of the daemon's requests.
    let _servers = NameServers::start("timeout:3 attempts:2", &[HERE]);
    let agent = Agent::server();
    let site = site(agent.ports.http());
    let daemon = site.start();
    daemon.wait_for_log(DNS, 1);
    daemon.wait_for_log("LOCK ACQUIRED", 1);
    daemon.stop();
}

/// A DNS outage must not fail a `health-url` that contains a host name.
async fn a_host_stays_healthy() {
    let servers = NameServers::start("timeout:1 attempts:1", &[HERE]);
    servers.revive();
    let agent = Agent::server();
    let asked = Answering::at(HERE, 0);
    let url = format!("http://{NAME}:{}{HEALTH}", asked.port());
    let site = Site::new("service/pg/leader", "host1")
        .flag(&format!("--addr={}", agent.url()))
        .flag(&format!("--health-url={url}"))
        .flag("--health-interval=200ms")
        .flag("--health-timeout=200ms");
    let daemon = site.start();
    daemon.wait_for_log("LOCK ACQUIRED", 1);
    servers.stop_replying();
    let before = asked.answers();
    eventually("it is asked on", || {
        let answers = asked.answers() - before;
        let enough = answers >= 20;
        enough.then_some(()).ok_or(format!("{answers} answers"))
    });
    let output = daemon.stop();
    assert!(!output.contains("not healthy"), "{output}");
}

async fn a_daemon_stops() {
    // With these options, a lookup blocks for two minutes in a thread that cannot be cancelled.
    let servers = NameServers::start("timeout:30 attempts:2", &[HERE]);
    servers.stop_replying();
    let site = site(8500);
    let daemon = site.start();
    daemon.wait_for_log(DNS, 1);
    daemon.stop();
}

fn site(port: u16) -> Site {
    Site::new("service/pg/leader", "host1").flag(&format!("--addr=http://{NAME}:{port}"))
}

fn host(port: u16) -> Host {
    let access = access(&[format!("http://{NAME}:{port}")]);
    Host::new(&access, "host1", Duration::ZERO)
}

/// Reads the trigger key, and asserts that it is either reported missing or the store is
/// unavailable.
async fn read(host: &Host, timeout: Duration) -> Result<(), Failure> {
    match host.binding.call(Call::Read, timeout).await {
        Ok(Answer::Lock(read)) => {
            assert_eq!(read.state, LockState::Missing);
            Ok(())
        }
        Ok(other) => panic!("{other:?}"),
        Err(failure) => {
            assert_eq!(failure.kind, FailureKind::Unavailable);
            Err(failure)
        }
    }
}
