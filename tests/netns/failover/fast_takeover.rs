//! Tests of the mechanisms that make a takeover fast: handover, local health checks, the liveness
//! check, and heartbeats between the hosts. They check what happens and in which order; the
//! benchmark measures the speed.

use std::error::Error;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use serde_json::Value;
use vip_lab::cluster::{Cluster, Fault, Host, Program, Setup};
use vip_lab::drill;
use vip_lab::time::until;

use crate::DAEMON;
use crate::status::http_endpoints::{get_from_socket, report};

type Test = fn(&mut Cluster, &str) -> Result<(), Box<dyn Error>>;

const LIMIT: Duration = Duration::from_secs(30);

/// The daemon's default lock-delay with `--manage-vip`. A planned move does not wait for it.
const LOCK_DELAY: Duration = Duration::from_secs(3);

/// Turns heartbeats off in the tests that are not about them, because a busy machine could delay
/// them.
const DEAF: &str = "--peer-watch=off";

/// A health command that fails once the test has created the file `sick`.
const SICK: &str = "--health-command=test ! -e {directory}/sick";

/// The message that a standby logs when it has received no heartbeat from the leader for too long.
const SILENT: &str = "no heartbeat received from the leader";

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, &'static [&str], Test); 6] = [
        ("stop_and_switchover_hand_over_lock", &[DEAF], handed_over),
        (
            "leader_hands_over_when_local_health_check_fails",
            &[DEAF, "--health-interval=50ms", "--health-fall=2", SICK],
            ill,
        ),
        (
            "flapping_host_is_skipped_as_successor",
            &[DEAF, "--health-interval=50ms", "--health-fall=2", SICK],
            flapping,
        ),
        (
            "killed_daemon_is_detected_by_liveness_check",
            &[DEAF, "--liveness-ttl=2s"],
            killed,
        ),
        ("crashed_leader_is_detected_by_peers", &[], lost),
        (
            "one_way_heartbeat_loss_does_not_move_vip",
            &["--peer-interval=200ms"],
            one_way,
        ),
    ];
    tests
        .map(|(name, arguments, test)| Trial::test(name, move || run(arguments, test)))
        .into()
}

fn run(arguments: &[&str], test: Test) -> Result<(), Failed> {
    let program = Program::manager(DAEMON).args(arguments.iter().copied());
    Setup::new().daemon(program).run(test).map_err(Failed::from)
}

/// Waits until every host except the leader is registered in the store as a candidate for the lock.
pub(crate) fn until_all_stand(cluster: &Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let store = cluster.host(leader)?.store_client();
    Ok(until("all others to be candidates", LIMIT, || {
        for host in cluster.others(leader) {
            let key = format!("{}/candidates/{}", cluster.key(), host.name());
            match store.key(&key) {
                Ok(Some(key)) if key.session.is_some() => {}
                Ok(_) => return Err(format!("{} is none", host.name())),
                Err(error) => return Err(error.to_string()),
            }
        }
        Ok(())
    })?)
}

/// Waits until the leader has read that every other host is a candidate. The leader's view can lag
/// the store by 200 ms after a cold start, and a leader that knows of no candidate releases the lock
/// instead of handing it over.
pub(crate) fn until_leader_sees_all(cluster: &Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    until_all_stand(cluster, leader)?;
    let host = cluster.host(leader)?;
    let expected = format!("}} {}", cluster.hosts().len());
    Ok(until("the leader to see all candidates", LIMIT, || {
        let metrics = get_from_socket(host, cluster.key(), "/metrics");
        let metrics = metrics.map_err(|error| error.to_string())?.body;
        let mut lines = metrics.lines();
        match lines.find(|line| line.starts_with("vip_elector_candidates{")) {
            Some(line) if line.ends_with(&expected) => Ok(()),
            line => Err(format!("its metric is {line:?}")),
        }
    })?)
}

/// Waits until `host` is in the leader's voter list. A test that leaves only one standby running
/// needs this: the first list may name only the host that replied first, and a host that has never
/// received a heartbeat cannot detect the leader's death.
pub(crate) fn until_voter(cluster: &Cluster, host: &str) -> Result<(), Box<dyn Error>> {
    let store = cluster.host(host)?.store_client();
    Ok(until(&format!("{host} to be a voter"), LIMIT, || {
        let list = store.key(&format!("{}/voters", cluster.key()));
        let list = list.map_err(|error| error.to_string())?;
        let list = list.and_then(|key| key.value).unwrap_or_default();
        list.contains(&format!("{host:?}"))
            .then_some(())
            .ok_or(list)
    })?)
}

/// Waits until the leader reports voters that extend its lease. It does so only after a lock
/// confirmation has shown the voter list in the store.
pub(crate) fn until_backed(cluster: &Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let host = cluster.host(leader)?;
    Ok(until("the leader to have voters", LIMIT, || {
        let report = report(host, cluster.key()).map_err(|error| error.to_string())?;
        match report.groups[0].voters.as_deref() {
            Some([_, ..]) => Ok(()),
            Some([]) | None => Err(format!("{report:?}")),
        }
    })?)
}

fn holder(cluster: &Cluster, through: &str) -> Result<Option<String>, Box<dyn Error>> {
    let key = cluster.host(through)?.agent().key(cluster.key())?;
    Ok(key.and_then(|key| key.value))
}

fn handed_over(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    until_leader_sees_all(cluster, leader)?;
    let from = cluster.host(leader)?.log().len();
    let outcome = drill::run(cluster, Fault::Stop, leader, |_| {})?;
    assert!(outcome.is_good(), "{outcome:?}");
    let log = cluster.host(leader)?.log();
    log.wait_for("lock handed over", from, LIMIT)?;

    let leader = cluster.settle(LIMIT)?;
    until_all_stand(cluster, &leader)?;
    let to = cluster
        .others(&leader)
        .last()
        .ok_or("nobody")?
        .name()
        .to_owned();
    let request = format!("{}/switchover", cluster.key());
    let start = Instant::now();
    let agent = cluster.host(&leader)?.agent();
    request_switchover(cluster, &leader, &to)?;
    let answer = cluster.wait_for_successor(start, &leader, LIMIT)?;
    let taken = answer.at.duration_since(start);
    assert!(taken < LOCK_DELAY, "{taken:?}");
    assert_eq!(holder(cluster, &leader)?, Some(to));
    assert!(agent.key(&request)?.is_none(), "it was carried out");
    assert_eq!(cluster.breach(start..Instant::now())?, Duration::ZERO);

    // A switchover request for an unknown host is deleted, and the lock stays where it is.
    let leader = cluster.settle(LIMIT)?;
    let log = cluster.host(&leader)?.log();
    let from = log.len();
    request_switchover(cluster, &leader, "nobody")?;
    log.wait_for("nobody is not a standby", from, LIMIT)?;
    until("the request to go", LIMIT, || match agent.key(&request) {
        Ok(None) => Ok(()),
        Ok(Some(_)) => Err("it is there".to_owned()),
        Err(error) => Err(error.to_string()),
    })?;
    assert_eq!(holder(cluster, &leader)?, Some(leader));
    Ok(())
}

fn ill(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    until_leader_sees_all(cluster, leader)?;
    let host = cluster.host(leader)?;
    let start = Instant::now();
    std::fs::write(host.directory().join("sick"), "")?;
    let answer = cluster.wait_for_successor(start, leader, LIMIT)?;
    let taken = answer.at.duration_since(start);
    assert!(taken < LOCK_DELAY, "{taken:?}");
    host.log().wait_for("lock handed over", 0, LIMIT)?;
    assert_eq!(cluster.breach(start..Instant::now())?, Duration::ZERO);
    // The host becomes a candidate again only when it is healthy.
    let key = format!("{}/candidates/{leader}", cluster.key());
    let sessions = host.agent().sessions()?;
    assert!(!sessions.is_empty());
    assert!(host.agent().key(&key)?.is_none());
    std::fs::remove_file(host.directory().join("sick"))?;
    let now = cluster.settle(LIMIT)?;
    assert_ne!(now, leader, "nobody moves back by itself");
    until_all_stand(cluster, &now)
}

/// Checks that a handover skips a standby whose health is flapping. As the most recently registered
/// candidate, that host would otherwise get the lock.
fn flapping(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    /// How often the standby turns unhealthy and recovers. Three flaps are enough, but a busy
    /// leader may miss some.
    const FLAPS: usize = 6;

    until_all_stand(cluster, leader)?;
    let raft = cluster.raft_leader()?;
    let flapping = cluster.others(leader).find(|host| host.name() != raft);
    let flapping = flapping.ok_or("nobody")?;
    let (agent, sick) = (flapping.agent(), flapping.directory().join("sick"));
    let flapping = flapping.name().to_owned();
    let key = format!("{}/candidates/{flapping}", cluster.key());
    for _ in 0..FLAPS {
        std::fs::write(&sick, "")?;
        until("its entry to go", LIMIT, || match agent.key(&key) {
            Ok(None) => Ok(()),
            Ok(Some(_)) => Err("it is there".to_owned()),
            Err(error) => Err(error.to_string()),
        })?;
        std::fs::remove_file(&sick)?;
        until_all_stand(cluster, leader)?;
    }
    let start = Instant::now();
    request_switchover(cluster, leader, "")?;
    cluster.wait_for_successor(start, leader, LIMIT)?;
    assert_ne!(cluster.settle(LIMIT)?, flapping);
    Ok(())
}

/// Waits until the host's Consul agent promptly reports an expired check to the servers. A freshly
/// started agent may not do so until its next full sync.
pub(crate) fn until_agent_syncs(host: &Host) -> Result<(), Box<dyn Error>> {
    let agent = host.agent();
    let check = r#"{"Name": "expires", "TTL": "100ms", "Status": "passing"}"#;
    agent.put("/v1/agent/check/register", check)?;
    until("the agent to report a check", LIMIT * 2, || {
        let critical: Value = agent
            .get("/v1/health/state/critical")
            .map_err(|error| error.to_string())?;
        let critical = critical.to_string();
        critical
            .contains(r#""expires""#)
            .then_some(())
            .ok_or(critical)
    })?;
    agent.put("/v1/agent/check/deregister/expires", "")?;
    Ok(())
}

fn killed(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    until_agent_syncs(cluster.host(leader)?)?;
    let start = Instant::now();
    cluster.kill_daemon(leader)?;
    let answer = cluster.wait_for_successor(start, leader, LIMIT)?;
    let taken = answer.at.duration_since(start);
    // Without the liveness check, the session would live at least as long as its TTL of 10 s.
    assert!(taken < Duration::from_secs(10), "{taken:?}");
    assert!(taken > LOCK_DELAY, "{taken:?}");
    assert_eq!(cluster.breach(start..Instant::now())?, Duration::ZERO);
    Ok(())
}

/// Tests a crash of the leader's host. If that host is also Consul's raft leader, the lock is first
/// moved elsewhere: during a raft election, Consul's own failure detection would end the session
/// before a standby could.
fn lost(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    until_all_stand(cluster, leader)?;
    let raft = cluster.raft_leader()?;
    let start = Instant::now();
    let leader = if leader == raft {
        request_switchover(cluster, leader, "")?;
        cluster.wait_for_successor(start, leader, LIMIT)?;
        cluster.settle(LIMIT)?
    } else {
        leader.to_owned()
    };
    until_all_stand(cluster, &leader)?;
    let outcome = drill::run(cluster, Fault::Crash, &leader, |_| {})?;
    assert!(outcome.is_good(), "{outcome:?}");
    let missed = |host: &Host| host.log().tail(200).contains(SILENT);
    assert!(cluster.others(&leader).any(missed), "{}", cluster.logs());
    Ok(())
}

/// Requests a switchover to a host, or to any host if `to` is empty.
fn request_switchover(cluster: &Cluster, leader: &str, to: &str) -> Result<(), Box<dyn Error>> {
    let agent = cluster.host(leader)?.agent();
    agent.put(&format!("/v1/kv/{}/switchover", cluster.key()), to)?;
    Ok(())
}

/// Blocks the leader's heartbeats to one of the other hosts. That host asks the third host, which
/// still hears the leader.
fn one_way(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    until_all_stand(cluster, leader)?;
    let deaf = cluster.others(leader).next().ok_or("nobody")?;
    let address = deaf.address().to_string();
    let start = Instant::now();
    let rule = [
        "rule",
        "add",
        "to",
        &address,
        "ipproto",
        "udp",
        "dport",
        "8547",
        "blackhole",
    ];
    cluster.host(leader)?.namespace().ip(&rule)?;
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!(holder(cluster, leader)?.as_deref(), Some(leader));
    let missed = |host: &Host| host.log().tail(200).contains(SILENT);
    assert!(!cluster.others(leader).any(missed), "{}", cluster.logs());
    assert_eq!(cluster.breach(start..Instant::now())?, Duration::ZERO);
    Ok(())
}
