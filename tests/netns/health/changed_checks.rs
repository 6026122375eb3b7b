//! Tests of reloads that change the health check, and of how a changing failure reason reaches the
//! other hosts.

use std::collections::BTreeSet;
use std::error::Error;
use std::fs;
use std::process::Stdio;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use nix::sys::signal::Signal;
use vip_lab::cluster::{Cluster, Host, Program, Setup, Store};
use vip_lab::time::until;

use crate::DAEMON;
use crate::single_host::{self, LIMIT, ends_with, lead, shown, until_up};

type Outcome = Result<(), Box<dyn Error>>;

const FAILS: &str = "the new health check fails";

/// A health command that fails while the file `ill` contains a number. It then prints `@` and the
/// number, and exits with the number plus 0 to 9, so that the failure reason differs between runs.
const CHATTY: &str = "--health-command=n=$(cat {directory}/ill) || exit 0; echo @$n; exit $((n + $(date +%s%N) / 1000000 % 10))";

/// A fake secret that [`secrets_stay_in_configuration`] puts into every command and URL.
const SECRET: &str = "hunter2";

pub(crate) fn trials() -> Vec<Trial> {
    let pair = |store| {
        let program = Program::manager(DAEMON).args([
            CHATTY,
            "--health-interval=300ms",
            "--health-timeout=2s",
            "--lock-delay=6s",
        ]);
        Setup::new().store(store).hosts(2).daemon(program)
    };
    let mut trials = vec![
        Trial::test(
            "reload_tests_changed_check_of_any_kind_before_applying_it",
            || single_host::run(every_kind),
        ),
        Trial::test("hanging_changed_check_does_not_delay_stop", || {
            single_host::run(hangs)
        }),
        Trial::test("changing_check_on_all_hosts_keeps_vip_up", move || {
            pair(Store::Consul).run(everywhere).map_err(Failed::from)
        }),
        Trial::test("changing_check_only_on_leader_moves_vip", move || {
            pair(Store::Consul).run(on_the_leader).map_err(Failed::from)
        }),
    ];
    trials.extend([Store::Consul, Store::Etcd].map(|store| {
        let name = format!(
            "changed_check_result_reaches_other_hosts_on_{}",
            store.name()
        );
        Trial::test(name, move || {
            pair(store).run(present_reason).map_err(Failed::from)
        })
    }));
    trials.extend([Store::Consul, Store::Etcd].map(|store| {
        let name = format!("commands_and_urls_are_not_published_on_{}", store.name());
        Trial::test(name, move || {
            let program = Program::manager(DAEMON).args(["--lock-delay=6s", "--log-level=trace"]);
            let setup = Setup::new().store(store).hosts(2).daemon(program);
            setup
                .run(secrets_stay_in_configuration)
                .map_err(Failed::from)
        })
    }));
    trials
}

pub(crate) fn configure(host: &Host, options: &str) -> Outcome {
    let file = host.directory().join("vip-manager.yml");
    let text = fs::read_to_string(&file)?;
    let kept = text.split("vip-elector:").next().unwrap_or_default();
    Ok(fs::write(
        file,
        format!("{kept}vip-elector: {{{options}}}\n"),
    )?)
}

/// Runs `vip-elector` with the arguments `words`. Returns whether it succeeded, and its stdout and
/// stderr.
fn run_command(host: &Host, words: &[&str]) -> Result<(bool, String), String> {
    let output = host
        .command(DAEMON)
        .args(words)
        .output()
        .map_err(|error| error.to_string())?;
    let printed = [output.stdout, output.stderr].concat();
    Ok((
        output.status.success(),
        String::from_utf8_lossy(&printed).into_owned(),
    ))
}

fn every_kind(_: &Cluster, host: &Host) -> Outcome {
    configure(host, "health-command: sleep 0.2, health-timeout: 10s")?;
    let daemon = lead(host, &["--lock-delay=6s"])?;
    host.agent().put(
        "/v1/agent/check/register",
        r#"{"Name": "down", "TTL": "1h"}"#,
    )?;
    for (options, reason) in [
        ("health-port: 1", "health-port"),
        ("health-url: 'http://127.0.0.1:1/'", "health-url"),
        ("health-command: exit 3", "health-command"),
        (
            "health-command: sleep 0.2, health-timeout: 10ms",
            "within 10ms",
        ),
        ("health-unit: missing", "health-unit"),
        ("health-interface: missing0", "health-interface"),
        ("check-id: missing", "check 'missing'"),
        ("check-id: down", "check 'down' is critical"),
    ] {
        configure(host, options)?;
        let (is_done, printed) = run_command(host, &["reload"])?;
        assert!(
            !is_done
                && [FAILS, reason, "--force"]
                    .iter()
                    .all(|part| printed.contains(part)),
            "{options}: {printed}"
        );
    }
    assert!(!shown(host)?.is_empty());
    for options in ["health-port: 8500", "check-id: serfHealth"] {
        configure(host, options)?;
        assert_eq!(
            run_command(host, &["reload"])?,
            (true, "configuration reloaded\n".to_owned())
        );
    }
    // `--force` applies a failing check. The second reload needs no `--force`, because the host is
    // already unhealthy.
    for (options, words) in [
        ("health-port: 1", &["reload", "--force"][..]),
        ("health-port: 2", &["reload"]),
    ] {
        configure(host, options)?;
        let (is_done, printed) = run_command(host, words)?;
        assert!(is_done && printed.contains(FAILS), "{printed}");
        daemon.log.wait_for("this host is not healthy", 0, LIMIT)?;
        // The reload restarts the group's election, which may learn of the failed check only after
        // that is logged.
        until("the group to be unfit", LIMIT, || {
            let (_, printed) = run_command(host, &["status", "--verbose"])?;
            printed
                .contains("is not the leader: unhealthy")
                .then_some(())
                .ok_or(printed)
        })?;
        until_up(host, false)?;
    }
    Ok(())
}

fn hangs(_: &Cluster, host: &Host) -> Outcome {
    let mut daemon = lead(host, &["--lock-delay=6s"])?;
    let begun = host.directory().join("begun");
    configure(
        host,
        &format!(
            "health-command: 'touch {}; sleep 60', health-timeout: 1h",
            begun.display()
        ),
    )?;
    let (is_done, printed) = run_command(host, &["reload"])?;
    assert!(!is_done && printed.contains("within 20s"), "{printed}");
    assert!(!daemon.log.tail(100).contains("LOCK LOST"));

    fs::remove_file(&begun)?;
    daemon.process.signal(Signal::SIGHUP)?;
    until("another try", LIMIT, || {
        fs::metadata(&begun).map_err(|error| error.to_string())
    })?;
    let since = Instant::now();
    daemon.process.signal(Signal::SIGTERM)?;
    ends_with(&mut daemon, 0)?;
    assert!(since.elapsed() < Duration::from_secs(10));
    Ok(())
}

/// Waits until every daemon reports a leader and a standby. A daemon accepts or refuses a reload
/// based on its own view, which lags behind the store.
fn until_all_know_each_other(cluster: &Cluster) -> Outcome {
    Ok(until(
        "each daemon to know the leader and a standby",
        LIMIT,
        || {
            for reading in vip_lab::verdict_check::read(cluster) {
                let knows = reading.verdict.as_ref().is_ok_and(|verdict| {
                    ["ready", "at-risk"].contains(&verdict.state.as_str())
                        && verdict
                            .reasons
                            .iter()
                            .all(|reason| reason.code != "no-standby")
                });
                if !knows {
                    return Err(reading.to_string());
                }
            }
            Ok(())
        },
    )?)
}

fn everywhere(cluster: &mut Cluster, leader: &str) -> Outcome {
    until_all_know_each_other(cluster)?;
    let (since, mut reloads) = (Instant::now(), Vec::new());
    for host in cluster.hosts() {
        configure(host, "health-port: 1")?;
        reloads.push(
            host.command(DAEMON)
                .arg("reload")
                .stdout(Stdio::piped())
                .stderr(Stdio::piped())
                .spawn()?,
        );
    }
    for (host, reload) in cluster.hosts().iter().zip(reloads) {
        let output = reload.wait_with_output()?;
        assert_eq!(output.status.success(), host.name() != leader, "{output:?}");
        assert!(format!("{output:?}").contains(FAILS), "{output:?}");
        host.log().wait_for(FAILS, 0, LIMIT)?;
    }
    for host in cluster.others(leader) {
        host.log().wait_for("this host is not healthy", 0, LIMIT)?;
    }
    assert_eq!(cluster.removals(since..Instant::now())?, 0);
    Ok(())
}

fn on_the_leader(cluster: &mut Cluster, leader: &str) -> Outcome {
    until_all_know_each_other(cluster)?;
    configure(cluster.host(leader)?, "health-port: 1")?;
    let (is_done, printed) = run_command(cluster.host(leader)?, &["reload"])?;
    assert!(is_done && printed.contains(FAILS), "{printed}");
    let next = cluster.others(leader).next().ok_or("no standby")?;
    configure(next, "health-port: 1")?;
    let (is_done, printed) = run_command(next, &["reload"])?;
    assert!(!is_done, "{printed}");
    until_up(next, true)?;
    Ok(())
}

fn present_reason(cluster: &mut Cluster, leader: &str) -> Outcome {
    let ill = cluster.others(leader).next().ok_or("no standby")?;
    let (leader, mut wordings) = (cluster.host(leader)?, BTreeSet::new());
    let wording = |printed: &str| {
        let (_, words) = printed.split_once("exited with status ")?;
        words.lines().next().map(str::to_owned)
    };
    let since = Instant::now();
    for tens in [11, 12] {
        // Replace the file atomically, so that the health command never reads it empty.
        fs::write(ill.directory().join("new"), format!("{tens}0"))?;
        fs::rename(ill.directory().join("new"), ill.directory().join("ill"))?;
        until("the output on the failing host", LIMIT, || {
            let (_, printed) = run_command(ill, &["status", "--json"])?;
            printed
                .contains(&format!("@{tens}0"))
                .then_some(())
                .ok_or(printed)
        })?;
        until("the present reason on the leader", 2 * LIMIT, || {
            std::thread::sleep(Duration::from_millis(300));
            let (_, printed) = run_command(leader, &["status", "--json"])?;
            // The command's output must not reach the leader, which reads the failure reason from
            // Consul's service metadata or from `vip-elector/daemons/`.
            assert!(!printed.contains(&format!("@{tens}0")), "{printed}");
            wordings.extend(wording(&printed));
            printed
                .contains(&format!("exited with status {tens}"))
                .then_some(())
                .ok_or(printed)
        })?;
    }
    // The reason changes with every run of the check, but that alone causes a write only every 10 s.
    // One more wording may arrive early, with another change in the report of a new daemon.
    while since.elapsed() < Duration::from_secs(15) {
        std::thread::sleep(Duration::from_millis(300));
        let (_, printed) = run_command(leader, &["status", "--json"])?;
        wordings.extend(wording(&printed));
    }
    assert!(
        (2..=3 + since.elapsed().as_secs() / 10).contains(&(wordings.len() as u64)),
        "{wordings:?}"
    );
    assert!(!ill.log().tail(100).contains("@120"));
    Ok(())
}

/// Makes each health check and hook fail, and checks that `SECRET` appears in nothing that the
/// hosts log or publish.
fn secrets_stay_in_configuration(cluster: &mut Cluster, first: &str) -> Outcome {
    let second = cluster.others(first).next().ok_or("no standby")?;
    let first = cluster.host(first)?;
    let variables = first.directory().join("hook-variables");
    let hook = format!(
        "env | grep ^VIP_ELECTOR_ >>{}; false {SECRET}",
        variables.display()
    );
    let hooks = ["on-leader", "on-standby", "on-fault", "on-address"];
    let hooks = hooks.map(|name| format!("{name}: '{hook}'")).join(", ");
    let mut outputs = Vec::new();
    until_all_know_each_other(cluster)?;
    for (host, other, option, value) in [
        (first, second, "health-command", "false "),
        (second, first, "health-url", "http://127.0.0.1:1/?token="),
    ] {
        configure(host, &format!("{option}: '{value}{SECRET}', {hooks}"))?;
        outputs.push(run_command(host, &["reload", "--force"])?.1);
        host.log().wait_for("hook failed", 0, LIMIT)?;
        for command in ["status", "history"] {
            outputs.push(until(&format!("{option} in {command}"), LIMIT, || {
                let (_, printed) = run_command(other, &[command, "--json"])?;
                printed
                    .contains(option)
                    .then_some(printed.clone())
                    .ok_or(printed)
            })?);
        }
        outputs.push(run_command(host, &["status", "--json"])?.1);
        configure(host, &hooks)?;
        outputs.push(run_command(host, &["reload"])?.1);
        host.log().wait_for("this host is healthy", 0, LIMIT)?;
    }
    let variables = fs::read_to_string(variables)?;
    assert!(variables.contains("health-command exited"), "{variables}");
    outputs.extend([
        variables,
        first.log().tail(usize::MAX),
        second.log().tail(usize::MAX),
    ]);
    for line in outputs.iter().flat_map(|output| output.lines()) {
        assert!(!line.contains(SECRET), "{line}");
    }
    Ok(())
}
