//! Tests how each state of the Consul check named by `--check-id` affects the VIP, and how the
//! commands report that state on other hosts.

use std::error::Error;
use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use serde_json::{Value, json};
use vip_lab::cluster::{CHECK_ID, Cluster, Program, Setup};
use vip_lab::time::until;
use vip_lab::{chain, parts};

use crate::operate::host_list::run;
use crate::{DAEMON, site_daemon};

type Outcome = Result<(), Box<dyn Error>>;
type Test = fn(&mut Cluster, &str, &str) -> Outcome;

const LIMIT: Duration = Duration::from_secs(30);

/// A wait that exceeds both the time before a failing leader hands over to a healthier host and the
/// TTL of the liveness check.
const A_WHILE: Duration = Duration::from_secs(6);

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Value, Test); 5] = [
        (
            "history_names_critical_check_without_its_output",
            manual_check(),
            ill_leader,
        ),
        (
            "standby_with_missing_check_cannot_lead",
            manual_check(),
            standby_without_check,
        ),
        (
            "check_script_exiting_with_1_lowers_preference_without_disqualifying_host",
            script(0),
            script_warns,
        ),
        (
            "warning_from_non_script_check_is_reported_without_moving_vip",
            manual_check(),
            other_warns,
        ),
        (
            "unhealthy_standby_shows_check_output_only_on_its_host",
            manual_check(),
            ill_standby,
        ),
    ];
    let modes = [
        ("", "session", true),
        ("_if_watched", "watch", true),
        ("_beside_vip_manager", "session", false),
    ];
    let trials = tests.into_iter().flat_map(|(name, check, test)| {
        modes.map(|(suffix, mode, manages)| {
            let check = check.clone();
            Trial::test(format!("{name}{suffix}"), move || {
                play(check, mode, manages, test)
            })
        })
    });
    trials.collect()
}

fn play(check: Value, mode: &str, manages: bool, test: Test) -> Result<(), Failed> {
    let (setup, mode) = (
        Setup::new().hosts(2).servers(1).consul(check),
        [format!("--check-mode={mode}")],
    );
    let setup = if manages {
        setup.daemon(site_daemon().args(mode))
    } else {
        let vip_manager = parts::vip_manager().map_err(|error| chain(&error))?;
        setup
            .daemon(Program::elector(DAEMON).args(mode))
            .companion(Program::new(vip_manager).args(["--config={config}"]))
    };
    Ok(setup.run(|cluster, leader| {
        let standby = cluster
            .others(leader)
            .next()
            .ok_or("one host")?
            .name()
            .to_owned();
        until_output(
            cluster,
            leader,
            &["status"],
            &[&format!("{standby} standby")],
        )?;
        test(cluster, leader, &standby)
    })?)
}

fn script(status: u8) -> Value {
    let args = [
        "/bin/sh",
        "-c",
        &format!("echo said-{status}; exit {status}"),
    ];
    json!({ "enable_local_script_checks": true, "service": { "check": { "http": "", "args": args } } })
}

/// Returns the Consul configuration of a TTL check, whose state the test sets manually.
fn manual_check() -> Value {
    json!({ "service": { "check": { "http": "", "interval": "0s", "ttl": "24h", "status": "passing" } } })
}

fn set(cluster: &Cluster, host: &str, state: &str) -> Outcome {
    let path = format!("/v1/agent/check/{state}/{CHECK_ID}?note=said-{state}");
    Ok(cluster.host(host)?.agent().put(&path, "").map(drop)?)
}

fn exit_with(cluster: &mut Cluster, host: &str, status: u8) -> Outcome {
    cluster.configure_consul(host, script(status))?;
    Ok(cluster.reload_consul(host)?)
}

/// Reruns `command` until its output contains all of `words`, whatever its exit status. Returns
/// that output.
fn until_output(
    cluster: &Cluster,
    host: &str,
    command: &[&str],
    words: &[&str],
) -> Result<String, Box<dyn Error>> {
    Ok(until(
        &format!("{command:?} on {host} to say {words:?}"),
        LIMIT,
        || {
            let output = run(cluster, host, command).unwrap_or_else(|output| output);
            match words.iter().all(|part| output.contains(part)) {
                true => Ok(output),
                false => Err(output),
            }
        },
    )?)
}

/// Like `until_output`, but also asserts that the output of no check is shown.
fn until_state_only(cluster: &Cluster, host: &str, command: &[&str], words: &[&str]) -> Outcome {
    let output = until_output(cluster, host, command, words)?;
    assert!(!output.contains("said-"), "{output}");
    Ok(())
}

fn script_warns(cluster: &mut Cluster, leader: &str, standby: &str) -> Outcome {
    let (since, why) = (Instant::now(), format!("check '{CHECK_ID}' warns"));
    exit_with(cluster, leader, 1)?;
    cluster.wait_for_successor(since, leader, LIMIT)?;
    until_state_only(
        cluster,
        standby,
        &["status", "--check"],
        &["AT RISK", &format!("{leader} would take over"), &why],
    )?;
    until_state_only(cluster, standby, &["history", "--wide"], &[&why])?;
    let output = until_output(
        cluster,
        leader,
        &["doctor"],
        &[&format!(
            "{why}: said-1; this host can be the leader only while no other host is healthy"
        )],
    )?;
    assert!(
        !output.contains("cannot become the leader until"),
        "{output}"
    );

    // If the check warns on every host, the VIP does not move.
    let all_warn = Instant::now();
    exit_with(cluster, standby, 1)?;
    until_output(
        cluster,
        leader,
        &["status", "--check"],
        &[&format!("{standby} is the leader, but is unhealthy: {why}")],
    )?;
    sleep(A_WHILE);
    assert_eq!(cluster.removals(all_warn..Instant::now())?, 0);

    // When the old leader recovers, the new leader hands over, because its own script keeps failing.
    exit_with(cluster, leader, 0)?;
    cluster.wait_for_successor(Instant::now(), standby, LIMIT)?;
    assert_eq!(cluster.overlap(since..Instant::now())?, Duration::ZERO);
    Ok(())
}

fn other_warns(cluster: &mut Cluster, leader: &str, standby: &str) -> Outcome {
    let (since, what) = (Instant::now(), format!("check '{CHECK_ID}' warns"));
    set(cluster, leader, "warn")?;
    for host in [leader, standby] {
        until_state_only(cluster, host, &["status"], &[&format!("{leader}: {what}")])?;
    }
    until_output(cluster, leader, &["doctor"], &[&what])?;
    until_output(cluster, leader, &["doctor", "--verbose"], &["said-warn"])?;
    sleep(A_WHILE);
    assert_eq!(cluster.removals(since..Instant::now())?, 0);
    set(cluster, leader, "pass")?;
    Ok(until("the note to go", LIMIT, || {
        let output = run(cluster, standby, &["status"]).unwrap_or_else(|output| output);
        (!output.contains("warns")).then_some(()).ok_or(output)
    })?)
}

fn ill_leader(cluster: &mut Cluster, leader: &str, standby: &str) -> Outcome {
    let (since, why) = (Instant::now(), format!("check '{CHECK_ID}' is critical"));
    set(cluster, leader, "fail")?;
    cluster.wait_for_successor(since, leader, LIMIT)?;
    until_state_only(cluster, standby, &["history", "--wide"], &[&why])?;
    // The host table has the check's output, so the note does not repeat it.
    let output = until_output(
        cluster,
        leader,
        &["status", "--verbose"],
        &["is not the leader", &why, "said-fail"],
    )?;
    // Ignore the list of recent role changes, which quotes old log messages verbatim.
    let present = output
        .split("recent role changes on this host")
        .next()
        .unwrap_or_default();
    assert_eq!(present.matches("said-fail").count(), 1, "{output}");
    assert!(!present.contains("cannot create session"), "{output}");
    Ok(())
}

fn standby_without_check(cluster: &mut Cluster, leader: &str, standby: &str) -> Outcome {
    let (since, path) = (
        Instant::now(),
        format!("/v1/agent/check/deregister/{CHECK_ID}"),
    );
    cluster.host(standby)?.agent().put(&path, "")?;
    let unfit = format!("{standby} cannot lead");
    for host in [leader, standby] {
        until_output(cluster, host, &["status", "--check"], &[&unfit, CHECK_ID])?;
    }
    sleep(A_WHILE);
    for host in [leader, standby] {
        let output = until_output(cluster, host, &["status"], &[&unfit, CHECK_ID])?;
        for wrong in ["retire", "cannot create session"] {
            assert!(!output.contains(wrong), "{output}");
        }
    }
    assert_eq!(cluster.removals(since..Instant::now())?, 0);
    Ok(())
}

fn ill_standby(cluster: &mut Cluster, leader: &str, standby: &str) -> Outcome {
    let unfit = format!("{standby} unfit");
    let (agent, known) = (
        cluster.host(leader)?.agent(),
        format!("{}/hosts/{standby}", cluster.key()),
    );
    until("the standby to be a known host", LIMIT, || {
        agent.key(&known).ok().flatten().ok_or_else(String::new)
    })?;
    set(cluster, standby, "fail")?;
    until_output(cluster, leader, &["status"], &[&unfit])?;
    sleep(A_WHILE);
    until_output(cluster, standby, &["status"], &["unfit", "said-fail"])?;
    let row = until_output(cluster, leader, &["status"], &[&unfit, "is critical"])?;
    let verdict = until_output(
        cluster,
        leader,
        &["status", "--check"],
        &[&format!("{standby} cannot lead"), "is critical"],
    )?;
    let shown = row + &verdict;
    assert!(
        !shown.contains("retire") && !shown.contains("said-"),
        "{shown}"
    );

    // If the unfit host's daemon dies, `status` must show the host as missing.
    cluster.kill_daemon(standby)?;
    until_output(
        cluster,
        leader,
        &["status"],
        &[&format!("{standby} missing")],
    )
    .map(drop)
}
