//! Tests of the lock-delay: a pause shorter than it must not move the VIP, and a dead leader must
//! be replaced once it has passed.

use std::error::Error;
use std::net::UdpSocket;
use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use nix::sys::signal::Signal;
use serde_json::json;
use vip_lab::cluster::{Cluster, Host, Program, SETTLE_LIMIT, Setup};
use vip_lab::time::until;

use crate::DAEMON;
use crate::failover::fast_takeover::until_all_stand;
use crate::single_host::LIMIT;

type Test = fn(&mut Cluster, &str) -> Result<(), Box<dyn Error>>;

/// The longest lock-delay that still allows the fast takeover. It gives a busy test machine the
/// most slack.
const LONG: Duration = Duration::from_secs(2);

/// The lock-delay that applies when the fast takeover is unavailable.
const WITHOUT_VOTERS: Duration = Duration::from_secs(3);

pub(crate) fn trials() -> Vec<Trial> {
    let with = |arguments: &[&str]| {
        let program = Program::manager(DAEMON).args(arguments.iter().copied());
        Setup::new().servers(1).daemon(program)
    };
    let tests: [(&str, Setup, Test); 7] = [
        (
            "longer_lock_delay_keeps_vip_when_peer_and_store_pause_together",
            with(&["--lock-delay=3s"]).hosts(2),
            voter_and_store,
        ),
        (
            "consul_agent_pause_beyond_check_timeout_ends_leadership",
            with(&["--lock-delay=3s"])
                .hosts(2)
                .consul(json!({ "service": { "check": { "timeout": "1s" } } })),
            check_times_out,
        ),
        (
            "short_pause_keeps_vip_and_crash_fails_over_after_one_lock_delay",
            with(&["--lock-delay=2s"]),
            pause_and_death,
        ),
        (
            "crash_right_after_handover_fails_over_after_one_lock_delay",
            with(&[]),
            early_death,
        ),
        (
            "leader_keeps_vip_when_heartbeats_to_each_peer_are_lost_in_turn",
            with(&[]),
            firewall,
        ),
        (
            "daemon_restart_is_faster_than_failover_with_default_lock_delay",
            with(&[]).supervised(Duration::ZERO),
            restart,
        ),
        (
            "port_in_use_at_startup_is_bound_once_free",
            with(&[]).hosts(2),
            port_in_use,
        ),
    ];
    let trial = |(name, setup, test): (&str, Setup, Test)| {
        Trial::test(name, move || setup.run(test).map_err(Failed::from))
    };
    tests.map(trial).into()
}

/// Waits until the leader has published a voter list that enables the fast takeover.
pub(crate) fn until_direct(cluster: &Cluster) -> Result<(), Box<dyn Error>> {
    Ok(until("a direct list", LIMIT, || {
        match cluster.direct_lists() {
            Ok(1) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })?)
}

/// Returns the leader's name, after moving the lock to another host if the leader runs Consul's
/// only server.
fn apart_from_server(cluster: &mut Cluster, leader: &str) -> Result<String, Box<dyn Error>> {
    let server = cluster.raft_leader()?;
    if leader != server {
        return Ok(leader.to_owned());
    }
    let start = Instant::now();
    cluster.switch_over("")?;
    cluster.wait_for_successor(start, leader, LIMIT)?;
    Ok(cluster.settle(SETTLE_LIMIT)?)
}

fn pause_and_death(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let leader = apart_from_server(cluster, leader)?;
    let clients = cluster.connect_clients(3, &leader)?;
    let (start, contacts) = (Instant::now(), clients.contacts());
    // Each pause lasts at least as long as the shortest address lifetime (1 s).
    for pause in [LONG / 2, LONG * 7 / 10] {
        until_direct(cluster)?;
        cluster.stun(&leader, pause)?;
        sleep(LONG);
    }
    assert!(!cluster.has_lost_an_address(start..Instant::now())?);
    assert_eq!(clients.contacts(), contacts, "a connection has ended");

    let file = cluster.host(&leader)?.directory().join("vip-manager.yml");
    let mut doctor = cluster.host(&leader)?.command(DAEMON);
    let printed = doctor
        .args(["doctor", "--manage-vip", "--config"])
        .arg(file)
        .output()?
        .stdout;
    let printed = String::from_utf8_lossy(&printed);
    assert!(
        printed.contains("set lock-delay: "),
        "the pause is too long for the default: {printed}"
    );

    until_direct(cluster)?;
    let died = Instant::now();
    cluster.crash(&leader)?;
    let took = cluster.wait_for_successor(died, &leader, LIMIT)?.at - died;
    assert!(took > LONG * 3 / 4 && took < LONG * 3 / 2, "{took:?}");
    assert_eq!(cluster.breach(start..Instant::now())?, Duration::ZERO);
    Ok(())
}

/// Kills a new leader just after a handover, and expects a fast takeover. On a busy machine the
/// leader may die before the store has its voter list, so one success in six attempts is enough.
fn early_death(cluster: &mut Cluster, _: &str) -> Result<(), Box<dyn Error>> {
    // How long the new leader lives. This is less than the interval between two lock confirmations.
    const LIVES: Duration = Duration::from_millis(200);
    let mut slow = Vec::new();
    for _ in 0..6 {
        let first = cluster.settle(SETTLE_LIMIT)?;
        until_all_stand(cluster, &first)?;
        let start = Instant::now();
        cluster.begin_to_stop_daemon(&first)?;
        let since = cluster.wait_for_successor(start, &first, LIMIT)?.at;
        let lock = cluster.host(&first)?.agent().key(cluster.key())?;
        let second = lock.and_then(|key| key.value).ok_or("nobody leads")?;
        sleep(LIVES.saturating_sub(since.elapsed()));
        let died = Instant::now();
        cluster.kill_daemon(&second)?;
        let took = cluster.wait_for_successor(died, &second, LIMIT)?.at - died;
        assert_eq!(cluster.breach(start..Instant::now())?, Duration::ZERO);
        cluster.wait_for_daemon(&first)?;
        cluster.start_daemon(&first)?;
        cluster.start_daemon(&second)?;
        if took < WITHOUT_VOTERS {
            return Ok(());
        }
        slow.push(took);
    }
    Err(format!("each takeover has waited for the long lock-delay: {slow:?}").into())
}

/// Suspends the standby's daemon and every Consul agent at the worst moment: while the leader's
/// agent is running its health check.
fn pause_during_check(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let voter = cluster.others(leader).next().ok_or("no voter")?;
    let voter = voter.name().to_owned();
    let check = cluster.host(leader)?.delay_check(LIMIT);
    let _unanswered = check.ok_or("Consul does not run its check")?;
    cluster.freeze_daemon(&voter)?;
    cluster.signal_every_store(Signal::SIGSTOP)?;
    sleep(Duration::from_millis(1900));
    cluster.signal_every_store(Signal::SIGCONT)?;
    cluster.thaw_daemon(&voter)?;
    // Wait for any response from the agent. It shows that the agent has processed its expired
    // timers before the health check is allowed to complete.
    let _ = cluster.host(leader)?.agent().key(cluster.key());
    Ok(())
}

/// A paused Consul agent times out its health check and marks the service critical. The leader must
/// then step down, however long the lock-delay is.
fn check_times_out(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let log = cluster.host(leader)?.log().clone();
    let (mark, start) = (log.len(), Instant::now());
    pause_during_check(cluster, leader)?;
    // Delay the next check too, because a busy agent may take more than one interval to report the
    // failure.
    let _unanswered = cluster.host(leader)?.delay_check(LIMIT);
    for words in ["*** LOCK LOST ***", "critical"] {
        log.wait_for(words, mark, LIMIT)?;
    }
    cluster.settle(SETTLE_LIMIT)?;
    assert_eq!(cluster.breach(start..Instant::now())?, Duration::ZERO);
    Ok(())
}

fn voter_and_store(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let start = Instant::now();
    for _ in 0..2 {
        pause_during_check(cluster, leader)?;
        sleep(LONG);
    }
    assert!(!cluster.has_lost_an_address(start..Instant::now())?);
    let outage = cluster.outage(start..Instant::now());
    assert!(
        outage < LONG / 2,
        "the address has stayed mute for {outage:?}"
    );
    Ok(())
}

fn firewall(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    until_direct(cluster)?;
    let others = cluster.others(leader).map(|host| host.name().to_owned());
    let start = Instant::now();
    for other in others.collect::<Vec<_>>() {
        cluster.cut_heartbeats(leader, &other)?;
        sleep(Duration::from_secs(1));
    }
    sleep(WITHOUT_VOTERS);
    let has_deposed = |host: &Host| {
        host.log()
            .tail(200)
            .contains("no heartbeat received from the leader")
    };
    assert!(!cluster.others(leader).any(has_deposed));
    assert!(!cluster.has_lost_an_address(start..Instant::now())?);
    cluster.heal_heartbeats()?;
    until_direct(cluster)
}

/// Kills and immediately restarts the leader's daemon, as a package upgrade does. The lease
/// outlasts the restart unless the machine is busy.
fn restart(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    until_direct(cluster)?;
    let log = cluster.host(leader)?.log().clone();
    let (mark, start) = (log.len(), Instant::now());
    cluster.kill_supervised_daemon(leader)?;
    log.wait_for("*** LOCK ACQUIRED ***", mark, LIMIT)?;
    sleep(WITHOUT_VOTERS);
    assert_eq!(cluster.settle(SETTLE_LIMIT)?, leader);
    let outage = cluster.outage(start..Instant::now());
    assert!(outage < Duration::from_millis(500), "{outage:?}");
    until_direct(cluster)
}

fn port_in_use(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let standby = cluster.others(leader).next().ok_or("no standby")?;
    let (name, log) = (standby.name().to_owned(), standby.log().clone());
    cluster.stop_daemon(&name)?;
    let namespace = cluster.host(&name)?.namespace();
    let other = namespace.enter(|| UdpSocket::bind("0.0.0.0:8547"))??;
    let mark = log.len();
    cluster.start_daemon(&name)?;
    log.wait_for("cannot open the UDP port for heartbeats", mark, LIMIT)?;
    until("the leader to rely on nobody", LIMIT, || {
        match cluster.direct_lists() {
            Ok(0) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })?;
    drop(other);
    log.wait_for("the UDP port is free now", mark, LIMIT)?;
    until_direct(cluster)
}
