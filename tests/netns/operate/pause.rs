//! Tests that the VIP of a paused group stays on its host, whatever happens to that host.

mod commands;

use std::error::Error;
use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use serde_json::Value;
use vip_lab::cluster::{Cluster, LOCAL_URL, Program, SETTLE_LIMIT, Setup, Store};
use vip_lab::observer::Change;
use vip_lab::time::until;
use vip_lab::{chain, parts};

use crate::operate::host_list::run;
use crate::{DAEMON, site_daemon};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;
type Test = fn(&mut Cluster, &str) -> Outcome;

const LIMIT: Duration = Duration::from_secs(60);

/// Longer than a standby would need to take over from a leader whose session has ended.
const PAST_FAILOVER: Duration = Duration::from_secs(6);

/// Which program adds the VIP.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mover {
    Daemon,
    VipManager,
}

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 3] = [
        ("vip_stays_while_service_and_daemon_restart", restarts),
        ("vip_returns_to_rebooted_leader", reboot),
        ("vip_returns_to_leader_after_switch_reboots", switch),
    ];
    let mut trials = commands::trials();
    for store in [Store::Consul, Store::Etcd] {
        for (mover, beside) in [
            (Mover::Daemon, ""),
            (Mover::VipManager, "beside_vip_manager_"),
        ] {
            trials.extend(tests.map(|(name, test)| {
                trial(store, &format!("{beside}{name}"), move || {
                    setup(store, mover)?.run(test)
                })
            }));
        }
    }
    trials.push(trial(
        Store::Consul,
        "vip_is_down_while_bound_check_is_critical",
        || setup(Store::Consul, Mover::Daemon)?.run(bound_check),
    ));
    trials
}

fn trial(
    store: Store,
    name: &str,
    test: impl FnOnce() -> Result<(), String> + Send + 'static,
) -> Trial {
    let name = format!("pause::on_{}_{name}", store.name());
    Trial::test(name, || test().map_err(Failed::from))
}

/// Returns three hosts with a local health check, whose hooks append their role to the file `hooks`.
fn setup(store: Store, mover: Mover) -> Result<Setup, String> {
    let hook = "echo $VIP_ELECTOR_ROLE >>{directory}/hooks";
    let flags = [
        format!("--health-url={LOCAL_URL}"),
        format!("--on-standby={hook}"),
        format!("--on-fault={hook}"),
    ];
    let setup = Setup::new().store(store);
    Ok(match mover {
        Mover::Daemon => setup.daemon(site_daemon().args(flags)),
        Mover::VipManager => {
            let vip_manager = match store {
                Store::Consul => parts::vip_manager(),
                Store::Etcd => parts::vip_manager2(),
            };
            let vip_manager = vip_manager.map_err(|error| chain(&error))?;
            setup
                .daemon(
                    Program::elector(DAEMON)
                        .args(["--lock-delay=2s"])
                        .args(flags),
                )
                .companion(Program::new(vip_manager).args(["--config={config}"]))
        }
    })
}

fn standbys(cluster: &Cluster, leader: &str) -> Vec<String> {
    cluster
        .others(leader)
        .map(|host| host.name().to_owned())
        .collect()
}

/// Runs a command that must fail, and returns its output.
fn refused(cluster: &Cluster, host: &str, words: &[&str]) -> Outcome<String> {
    match run(cluster, host, words) {
        Ok(printed) => Err(format!("{words:?} succeeded: {printed}").into()),
        Err(printed) => Ok(printed),
    }
}

/// Pauses the group from a standby once all hosts can lead, and returns that standby.
fn pause(cluster: &Cluster, leader: &str) -> Outcome<String> {
    until("every host to be a standby", LIMIT, || cluster.ready())?;
    let standby = standbys(cluster, leader).remove(0);
    let printed = run(cluster, &standby, &["pause", "--reason", "disk swap"])?;
    assert!(
        printed.contains(&format!("the VIP stays on {leader}")),
        "{printed}"
    );
    Ok(standby)
}

/// Waits until the verdict on `host` has this `state`, and a reason `paused` whose text contains
/// `text`.
fn until_verdict(cluster: &Cluster, host: &str, state: &str, text: &str) -> Outcome {
    Ok(until(&format!("the verdict {state}"), LIMIT, || {
        let printed = run(cluster, host, &["status", "--json"]).unwrap_or_else(|printed| printed);
        let mut values = serde_json::Deserializer::from_str(&printed).into_iter::<Value>();
        let json = values.next().and_then(Result::ok).ok_or(printed.clone())?;
        let verdict = &json["groups"][0]["verdict"];
        let mut reasons = verdict["reasons"].as_array().into_iter().flatten();
        let is_paused = reasons.any(|reason| {
            reason["code"] == "paused"
                && reason["state"] == state
                && reason["what"].to_string().contains(text)
        });
        (verdict["state"] == state && is_paused)
            .then_some(())
            .ok_or(verdict.to_string())
    })?)
}

/// Waits until `host` holds the lock, and is the only one that has the VIP.
fn until_served_by(cluster: &Cluster, host: &str) -> Outcome {
    Ok(until(&format!("{host} to have the VIP"), LIMIT, || {
        let holders = cluster.addresses().holders(cluster.vip());
        let store = cluster
            .host(host)
            .map_err(|error| chain(&error))?
            .store_client();
        let key = store.key(cluster.key()).map_err(|error| chain(&error))?;
        let is_held = key
            .as_ref()
            .is_some_and(|key| key.session.is_some() && key.value.as_deref() == Some(host));
        match &*holders {
            [one] if **one == *host && is_held => Ok(()),
            _ => Err(format!("the VIP is on {holders:?}, and the key is {key:?}")),
        }
    })?)
}

/// Checks that the VIP ends on `leader`, and has been added on no other host since `start`.
fn assert_stayed(cluster: &Cluster, leader: &str, start: Instant) -> Outcome {
    until_served_by(cluster, leader)?;
    let mut events = cluster.addresses().events()?;
    events.retain(|event| {
        event.at >= start
            && event.address == cluster.vip()
            && event.change == Change::Appeared
            && *event.host != *leader
    });
    assert_eq!(events, []);
    Ok(())
}

fn restarts(cluster: &mut Cluster, leader: &str) -> Outcome {
    let standby = &pause(cluster, leader)?;
    let hooks = cluster.host(leader)?.directory().join("hooks");
    let (start, hooks_before) = (Instant::now(), fs::read_to_string(&hooks).ok());
    cluster.fail_local_health(leader)?;
    cluster
        .host(leader)?
        .log()
        .wait_for("although it is not healthy", 0, LIMIT)?;
    sleep(PAST_FAILOVER);
    until_verdict(cluster, standby, "at-risk", "disk swap")?;
    assert_eq!(cluster.removals(start..Instant::now())?, 0);
    assert_eq!(fs::read_to_string(&hooks).ok(), hooks_before);

    cluster.stop_daemon(leader)?;
    sleep(PAST_FAILOVER);
    until_verdict(cluster, standby, "down", "because the group is paused")?;
    cluster.start_daemon(leader)?;
    assert_stayed(cluster, leader, start)?;

    // The service is still down, so the end of the pause would move the VIP.
    until_verdict(cluster, standby, "at-risk", "disk swap")?;
    let refusal = refused(cluster, standby, &["unpause"])?;
    assert!(
        refusal.contains("would move") && refusal.contains("--force"),
        "{refusal}"
    );
    cluster.heal_local_health(leader)?;
    until("unpause to agree", LIMIT, || {
        run(cluster, standby, &["unpause"])
    })?;
    sleep(PAST_FAILOVER);
    assert_stayed(cluster, leader, start)?;

    let failed = Instant::now();
    cluster.fail_local_health(leader)?;
    cluster.wait_for_successor(failed, leader, LIMIT)?;
    Ok(())
}

fn reboot(cluster: &mut Cluster, leader: &str) -> Outcome {
    let standby = &pause(cluster, leader)?;
    let start = Instant::now();
    cluster.crash(leader)?;
    until_verdict(cluster, standby, "down", "because the group is paused")?;
    sleep(PAST_FAILOVER);
    cluster.fail_local_health(leader)?;
    cluster.reboot(leader)?;
    cluster.reconnect(leader)?;
    assert_stayed(cluster, leader, start)?;
    until_verdict(cluster, standby, "at-risk", "disk swap")
}

/// All hosts lose their carrier, and the leader's port comes back last.
fn switch(cluster: &mut Cluster, leader: &str) -> Outcome {
    let standby = &pause(cluster, leader)?;
    let (start, others) = (Instant::now(), standbys(cluster, leader));
    cluster.take_carrier(leader)?;
    others
        .iter()
        .try_for_each(|host| cluster.take_carrier(host))?;
    sleep(2 * PAST_FAILOVER);
    others
        .iter()
        .try_for_each(|host| cluster.give_carrier(host))?;
    cluster.reconnect(standby)?;
    until_verdict(cluster, standby, "down", "because the group is paused")?;
    sleep(PAST_FAILOVER);
    cluster.give_carrier(leader)?;
    cluster.reconnect(leader)?;
    assert_stayed(cluster, leader, start)?;
    assert_eq!(cluster.settle(SETTLE_LIMIT)?, leader);
    until_verdict(cluster, standby, "at-risk", "disk swap")
}

fn bound_check(cluster: &mut Cluster, leader: &str) -> Outcome {
    let standby = &pause(cluster, leader)?;
    let printed = run(cluster, leader, &["pause"])?;
    assert!(
        printed.contains("`check-mode: watch`") && printed.contains("was already paused by"),
        "{printed}"
    );
    let start = Instant::now();
    cluster.fail_check(leader)?;
    cluster.wait_for_removal(leader, LIMIT)?;
    sleep(PAST_FAILOVER);
    for host in [standby, leader] {
        until_verdict(cluster, host, "down", "because the group is paused")?;
    }
    cluster.heal_check(leader)?;
    assert_stayed(cluster, leader, start)
}
