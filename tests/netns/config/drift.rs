//! Tests that mistakes in the hosts' config files are reported right away, instead of surfacing
//! only at the next fault.

use std::error::Error;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::{Cluster, Program, Setup, Store};
use vip_lab::time::until;
use vip_lab::verdict_check::{Verdict, read};

use crate::health::changed_checks::configure;
use crate::{DAEMON, site_daemon};

type TestResult = Result<(), Box<dyn Error>>;

/// A test function. Its arguments are the cluster and the names of the leader and of one standby.
type Test = fn(&mut Cluster, &str, &str) -> TestResult;

const LIMIT: Duration = Duration::from_secs(45);

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 5] = [
        (
            "config_drift_after_refused_reload_gets_specific_advice",
            refused_edit,
        ),
        ("config_edit_without_reload_is_reported_by_all_hosts", edit),
        ("differing_settings_are_reported_by_all_hosts", settings),
        ("config_typo_is_reported_without_reload", typo),
        (
            "duplicate_host_name_is_reported_by_host_with_copied_config",
            copied_name,
        ),
    ];
    let trials = [Store::Consul, Store::Etcd].map(|store| {
        tests.map(|(name, test)| {
            Trial::test(format!("{name}_on_{}", store.name()), move || {
                let setup = Setup::new().store(store).daemon(site_daemon());
                let tried = setup.run(|cluster, leader| {
                    let standby = cluster.others(leader).next().ok_or("no standby")?;
                    let standby = standby.name().to_owned();
                    until_ready(cluster)?;
                    test(cluster, leader, &standby)
                });
                tried.map_err(Failed::from)
            })
        })
    });
    trials.into_iter().flatten().collect()
}

fn settings(cluster: &mut Cluster, leader: &str, standby: &str) -> TestResult {
    reload(cluster, leader, "health-command: sleep 0")?;
    let lack = format!("{standby} lacks health-command, which {leader} has");
    until_all(cluster, |verdict| {
        let mut notes = verdict.notes.iter();
        verdict.state == "ready" && notes.any(|note| note.what.starts_with(&lack))
    })?;
    assert_check(cluster, standby, 0, &lack)?;
    reload(cluster, leader, "")?;

    let asked = format!("{}:81", cluster.vip());
    let options = format!("health-url: 'http://{asked}/SECRET', health-mode: prefer");
    // A reload refuses this check, but a daemon starts with it.
    configure(cluster.host(standby)?, &options)?;
    restart(cluster, standby, site_daemon())?;
    let what = format!("{standby}: health-url checks the VIP itself ({asked}),");
    until_all(cluster, |verdict| {
        has_risk(verdict, "checks-address", &what)
    })?;
    reload(cluster, standby, "")?;

    restart(cluster, standby, site_daemon().args(["--lock-delay=4s"]))?;
    let what = format!("but 4s on {standby}");
    until_all(cluster, |verdict| {
        has_risk(verdict, "other-lock-delay", &what)
    })?;
    restart(cluster, standby, site_daemon())?;
    until_ready(cluster)
}

fn typo(cluster: &mut Cluster, _: &str, standby: &str) -> TestResult {
    configure(cluster.host(standby)?, "helth-command: SECRET")?;
    let what =
        format!("{standby}: the configuration is invalid, so the daemon would fail to restart");
    assert_check(cluster, standby, 1, &what)?;
    let host = cluster.host(standby)?;
    for other in cluster.others(standby) {
        until("the verdict of another host", LIMIT, || {
            std::thread::sleep(Duration::from_millis(500));
            let (_, printed) = other
                .output(&["status", "--check"])
                .map_err(|error| error.to_string())?;
            let is_right = printed.starts_with("AT RISK")
                && printed.contains(&what)
                && printed.contains("helth-command");
            assert!(!printed.contains("SECRET"), "{printed}");
            is_right.then_some(()).ok_or(printed)
        })?;
    }
    configure(host, "")?;
    until_ready(cluster)
}

/// Tests the advice after a refused reload. The daemon refuses because the new health check fails
/// on the only host that could lead.
fn refused_edit(cluster: &mut Cluster, leader: &str, _: &str) -> TestResult {
    let others = Vec::from_iter(cluster.others(leader).map(|host| host.name().to_owned()));
    for host in others {
        cluster.stop_daemon(&host)?;
    }
    let advises = |cluster: &Cluster, words: &str| {
        until_all(cluster, |verdict| {
            let mut reasons = verdict.reasons.iter();
            reasons.any(|reason| reason.code == "edited-file" && reason.remedy.starts_with(words))
        })
    };
    configure(cluster.host(leader)?, "health-command: exit 1")?;
    cluster.reload_daemon(leader)?;
    advises(cluster, "the reload was refused")?;
    configure(cluster.host(leader)?, "health-command: exit 0")?;
    advises(cluster, "run `sudo vip-elector reload")
}

fn edit(cluster: &mut Cluster, leader: &str, standby: &str) -> TestResult {
    let file = cluster.host(leader)?.directory().join("vip-manager.yml");
    fs::write(&file, fs::read_to_string(&file)? + "# only a comment\n")?;
    configure(cluster.host(standby)?, "health-command: true SECRET")?;
    assert_check(cluster, standby, 0, "READY")?;
    let what = "vip-manager.yml was changed but not applied";
    until_all(cluster, |verdict| has_risk(verdict, "edited-file", what))?;
    let (_, printed) = cluster.host(standby)?.output(&["doctor"])?;
    assert!(
        printed.contains(what) && printed.contains("vip-elector reload"),
        "{printed}"
    );
    let (_, printed) = cluster.host(leader)?.output(&["status"])?;
    assert!(!printed.contains("SECRET"), "{printed}");
    reload(cluster, standby, "health-command: true SECRET")?;
    // Wait until the leader has reread its own file, where only a comment has changed.
    std::thread::sleep(Duration::from_secs(16));
    assert_check(cluster, leader, 0, "READY")
}

/// Simulates a host cloned from the leader. The clone also has the leader's `peer-listen`, so it
/// cannot bind its heartbeat port.
fn copied_name(cluster: &mut Cluster, leader: &str, copy: &str) -> TestResult {
    // All test hosts share one `/etc/machine-id`, so bind-mount a different one for the clone.
    let directory = cluster.host(copy)?.directory().to_owned();
    let (id, program) = (directory.join("machine-id"), directory.join("elsewhere"));
    fs::write(&id, "0123456789abcdef0123456789abcdef\n")?;
    let mount = format!("mount --bind {} /etc/machine-id", id.display());
    let script =
        format!("#!/bin/sh\nexec unshare -m sh -c '{mount} && exec \"$@\"' - {DAEMON} \"$@\"\n");
    fs::write(&program, script)?;
    fs::set_permissions(&program, Permissions::from_mode(0o755))?;
    let original = format!("{}:8547", cluster.host(leader)?.address());
    let program = Program::manager(program)
        .with_site_times()
        .args([format!("--peer-listen={original}")])
        .env("VIP_TRIGGER_VALUE", leader);
    restart(cluster, copy, program)?;
    let what = format!("two hosts use the name {leader}: this host and the host at {original}");
    until("the verdict of the copy", LIMIT, || {
        std::thread::sleep(Duration::from_millis(500));
        let mut readings = read(cluster);
        readings.retain(|reading| reading.host == copy);
        let says = |verdict: &Verdict| has_risk(verdict, "same-name", &what);
        let agree = readings.len() == 2
            && readings
                .iter()
                .all(|reading| reading.verdict.as_ref().is_ok_and(says));
        agree.then_some(()).ok_or(format!("{readings:?}"))
    })?;
    Ok(())
}

fn reload(cluster: &Cluster, host: &str, options: &str) -> TestResult {
    let host = cluster.host(host)?;
    configure(host, options)?;
    let output = host.command(DAEMON).arg("reload").output()?;
    assert!(output.status.success(), "{output:?}");
    Ok(())
}

fn restart(cluster: &mut Cluster, host: &str, program: Program) -> TestResult {
    cluster.stop_daemon(host)?;
    cluster.install_daemon(host, program)?;
    Ok(cluster.start_daemon(host)?)
}

fn assert_check(cluster: &Cluster, host: &str, status: i32, what: &str) -> TestResult {
    let (exit, printed) = cluster.host(host)?.output(&["status", "--check"])?;
    assert!(
        exit.code() == Some(status) && printed.contains(what),
        "{printed}"
    );
    Ok(())
}

fn has_risk(verdict: &Verdict, code: &str, what: &str) -> bool {
    let mut reasons = verdict.reasons.iter();
    verdict.state == "at-risk"
        && reasons.any(|reason| reason.code == code && reason.what.contains(what))
}

fn until_ready(cluster: &Cluster) -> TestResult {
    until_all(cluster, |verdict| {
        verdict.state == "ready" && verdict.notes.is_empty()
    })
}

/// Waits until, on every host, both the daemon and the `status` command give a verdict that
/// satisfies `is_right`.
fn until_all(cluster: &Cluster, is_right: impl Fn(&Verdict) -> bool) -> TestResult {
    Ok(until("the verdict", LIMIT, || {
        std::thread::sleep(Duration::from_millis(500));
        let mut readings = read(cluster).into_iter();
        let wrong = readings.find(|reading| !reading.verdict.as_ref().is_ok_and(&is_right));
        wrong.map_or(Ok(()), |reading| Err(reading.to_string()))
    })?)
}
