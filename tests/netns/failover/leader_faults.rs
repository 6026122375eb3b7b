//! Tests of `--manage-vip`: after each kind of fault another host takes over, and two hosts never
//! have the VIP at once.

use std::error::Error;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::{Cluster, Fault, Setup};
use vip_lab::drill;
use vip_lab::time::until;

use crate::{LOCK_FLAG, site_daemon};

type Test = fn(&mut Cluster, &str) -> Result<(), Box<dyn Error>>;

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, u8, Test); 8] = [
        ("standby_takes_over_after_leader_stops", 3, |c, l| {
            takeover(c, l, Fault::Stop)
        }),
        (
            "standby_takes_over_after_leader_fails_consul_check",
            3,
            |c, l| takeover(c, l, Fault::CheckFailure),
        ),
        ("standby_takes_over_after_leader_is_killed", 3, |c, l| {
            takeover(c, l, Fault::Kill)
        }),
        ("standby_takes_over_after_leader_freezes", 3, |c, l| {
            takeover(c, l, Fault::Freeze)
        }),
        ("standby_takes_over_after_leader_crashes", 3, |c, l| {
            takeover(c, l, Fault::Crash)
        }),
        (
            "standby_takes_over_after_leader_is_partitioned",
            3,
            |c, l| takeover(c, l, Fault::Partition),
        ),
        ("critical_check_ends_session", 3, critical_check),
        ("clean_stop_leaves_only_empty_lock_key", 1, clean_stop),
    ];
    tests
        .map(|(name, hosts, test)| Trial::test(name, move || run(hosts, test)))
        .into()
}

fn run(hosts: u8, test: Test) -> Result<(), Failed> {
    let setup = Setup::new().hosts(hosts).daemon(site_daemon());
    setup.run(test).map_err(Failed::from)
}

fn takeover(cluster: &mut Cluster, leader: &str, fault: Fault) -> Result<(), Box<dyn Error>> {
    let outcome = drill::run(cluster, fault, leader, |_| {})?;
    if outcome.is_good() {
        Ok(())
    } else {
        Err(format!("{outcome:?}").into())
    }
}

fn critical_check(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let (agent, key) = (cluster.host(leader)?.agent(), cluster.key().to_owned());
    let session = agent
        .key(&key)?
        .and_then(|key| key.session)
        .ok_or("nobody holds the lock")?;
    let start = Instant::now();
    cluster.fail_check(leader)?;
    let limit = Fault::CheckFailure.limit();
    until("the session to end", limit, || match agent.sessions() {
        Ok(sessions) if sessions.iter().all(|other| other.id != session) => Ok(()),
        Ok(_) => Err("it is still there".to_owned()),
        Err(error) => Err(error.to_string()),
    })?;
    cluster.wait_for_removal(leader, limit)?;
    cluster.wait_for_successor(start, leader, limit)?;
    // Consul refuses the lock to a host whose check is critical.
    let value = agent
        .key(&key)?
        .and_then(|key| key.value)
        .ok_or("the key has no value")?;
    assert_ne!(value, leader);
    assert_eq!(cluster.breach(start..Instant::now())?, Duration::ZERO);
    Ok(())
}

fn clean_stop(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let (agent, key) = (cluster.host(leader)?.agent(), cluster.key().to_owned());
    assert_eq!(
        agent.key(&key)?.map(|key| key.value),
        Some(Some(leader.to_owned()))
    );
    let status = cluster.stop_daemon(leader)?;
    assert!(status.success(), "the daemon ended with {status}");
    // The daemon has exited, so the VIP must already be gone; the timeout only covers event
    // delivery.
    cluster.wait_for_removal(leader, Duration::from_secs(1))?;
    let left = agent.key(&key)?.ok_or("the key is gone")?;
    assert_eq!(left.session, None);
    assert_eq!(left.value.unwrap_or_default(), "");
    assert_eq!(left.flags, LOCK_FLAG);
    assert_eq!(agent.sessions()?, []);
    Ok(())
}
