//! Tests without `--manage-vip`: the daemon only elects a leader, and a real vip-manager moves the
//! VIP.

mod stalled_manager;
mod stopped_manager;
mod without_manager;

use std::error::Error;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::{Cluster, Fault, Program, SETTLE_LIMIT, Setup};
use vip_lab::time::until;
use vip_lab::{chain, drill, parts};

use crate::DAEMON;

type Test = fn(&mut Cluster, &str) -> Result<(), Box<dyn Error>>;

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 4] = [
        ("handover_waits_for_slow_vip_manager", waits),
        ("vip_manager_moves_vip_after_elector_stops", |c, l| {
            follows(c, l, Fault::Stop)
        }),
        ("vip_manager_moves_vip_after_check_failure", |c, l| {
            follows(c, l, Fault::CheckFailure)
        }),
        (
            "elector_alongside_vip_manager_never_touches_vip",
            touches_nothing,
        ),
    ];
    let trials = tests.map(|(name, test)| Trial::test(name, move || run(test)));
    let more = [
        stalled_manager::trials(),
        stopped_manager::trials(),
        without_manager::trials(),
    ];
    Vec::from_iter(trials.into_iter().chain(more.into_iter().flatten()))
}

fn run(test: Test) -> Result<(), Failed> {
    let vip_manager = parts::vip_manager().map_err(|error| chain(&error))?;
    let setup = Setup::new()
        .daemon(Program::elector(DAEMON).args(["--lock-delay=2s"]))
        .companion(Program::new(vip_manager).args(["--config={config}"]));
    setup.run(test).map_err(Failed::from)
}

fn follows(cluster: &mut Cluster, leader: &str, fault: Fault) -> Result<(), Box<dyn Error>> {
    let outcome = drill::run(cluster, fault, leader, |_| {})?;
    if outcome.after.is_some() {
        Ok(())
    } else {
        Err(format!("{outcome:?}").into())
    }
}

/// Checks that a handover waits for the old leader's vip-manager, which reads the trigger key later
/// than the successor's does, but still within its polling interval.
fn waits(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let file = cluster
        .host(leader)?
        .directory()
        .join(cluster.group().file());
    let slow = std::fs::read_to_string(&file)?.replace("interval: 1000", "interval: 9000");
    // `--lock-delay` is set explicitly, so reloading the new interval does not restart the
    // election.
    std::fs::write(&file, slow)?;
    cluster.reload_daemon(leader)?;
    cluster
        .host(leader)?
        .log()
        .wait_for("reloaded", 0, SETTLE_LIMIT)?;
    // The group's task applies the reload only after it is logged. Wait, so that the stop cannot
    // arrive first.
    std::thread::sleep(Duration::from_secs(1));
    let start = Instant::now();
    cluster.freeze_companion(leader)?;
    cluster.begin_to_stop_daemon(leader)?;
    // Wait longer than both the liveness check's TTL and the usual time limit for a shutdown.
    std::thread::sleep(Duration::from_secs(6));
    cluster.thaw_companion(leader)?;
    assert!(cluster.wait_for_daemon(leader)?.success());
    cluster.wait_for_successor(start, leader, SETTLE_LIMIT)?;
    assert_eq!(cluster.overlap(start..Instant::now())?, Duration::ZERO);
    cluster
        .host(leader)?
        .log()
        .wait_for("lock handed over", 0, SETTLE_LIMIT)?;
    Ok(())
}

/// Freezes every vip-manager, and checks that the lock moves while the VIP stays where it is.
fn touches_nothing(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let names: Vec<String> = cluster
        .hosts()
        .iter()
        .map(|host| host.name().to_owned())
        .collect();
    for name in &names {
        cluster.freeze_companion(name)?;
    }
    let mark = cluster.addresses().events()?.len();
    let start = Instant::now();
    cluster.stop_daemon(leader)?;
    let agent = cluster.host(leader)?.agent();
    let successor = until("the lock to move", Duration::from_secs(10), || match agent
        .key(cluster.key())
    {
        Ok(Some(key)) if key.session.is_some() => key.value.ok_or_else(|| "no value".into()),
        Ok(key) => Err(format!("the key is {key:?}")),
        Err(error) => Err(chain(&error)),
    })?;
    assert_ne!(successor, leader);
    let log = cluster.host(&successor)?.log();
    log.wait_for("LOCK ACQUIRED", 0, Duration::from_secs(10))?;
    assert_eq!(cluster.addresses().events()?[mark..], []);
    // The old leader still has the VIP, and its vip-manager races with the successor's, so an
    // overlap is expected.
    cluster.provoke_overlap(leader);
    for name in &names {
        cluster.thaw_companion(name)?;
    }
    cluster.wait_for_successor(start, leader, Duration::from_secs(15))?;
    cluster.start_daemon(leader)?;
    cluster.settle(SETTLE_LIMIT)?;
    Ok(())
}
