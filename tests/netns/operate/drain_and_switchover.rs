//! Tests of operator commands on a cluster, such as a drain that survives restarts of the daemon
//! and the Consul agent, and a switchover requested from a host without a daemon.

use std::error::Error;
use std::process::{Output, Stdio};
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use serde_json::Value;
use vip_lab::cluster::{Cluster, Fault, Host, Program, SETTLE_LIMIT, Setup};
use vip_lab::time::until;

use crate::failover::forced;
use crate::{DAEMON, site_daemon};

type Test = fn(&mut Cluster, &str, [&str; 2]) -> Result<(), Box<dyn Error>>;

const LIMIT: Duration = Duration::from_secs(30);

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 2] = [
        ("drain_survives_restart_of_daemon_and_consul_agent", drained),
        (
            "switchover_from_host_without_daemon_reports_outcome",
            switched_over,
        ),
    ];
    // Disable heartbeats, because on a busy machine a late heartbeat could also move the lock.
    let calm = || Program::manager(DAEMON).args(["--peer-watch=off"]);
    let mut trials: Vec<_> = tests
        .map(|(name, test)| Trial::test(name, move || run(calm(), test)))
        .into();
    trials.push(Trial::test(
        "status_on_standby_explains_why_leader_keeps_vip_without_session",
        || run(site_daemon(), explained),
    ));
    trials.push(Trial::test(
        "switchover_returns_once_peers_extend_lease_of_new_leader",
        || run(site_daemon(), moved),
    ));
    trials.push(Trial::test(
        "concurrent_drains_with_unless_last_leave_at_least_one_host",
        || {
            let setups =
                [1, 3].map(|groups| Setup::new().servers(1).groups(groups).daemon(site_daemon()));
            Ok(setups
                .iter()
                .try_for_each(|setup| setup.run(|cluster, _| drained_at_once(cluster)))?)
        },
    ));
    trials.push(Trial::test(
        "commands_handle_deleted_group_file_and_stopped_drained_host",
        || {
            let setup = Setup::new().servers(1).groups(3).daemon(site_daemon());
            Ok(setup.run(|cluster, _| gone(cluster))?)
        },
    ));
    for (groups, words) in [
        (1, ["switchover", "web2"]),
        (3, ["switchover", "web2"]),
        (1, ["drain", "web1"]),
        (3, ["drain", "web1"]),
    ] {
        let name = format!(
            "a_{}_of_{groups}_groups_does_not_report_frozen_successor_as_leader",
            words[0]
        );
        trials.push(Trial::test(name, move || {
            // Lengthen the liveness TTL, so that the frozen host is still listed as a standby when
            // the command reads the store.
            let program = calm().args(["--liveness-ttl=6s"]);
            let setup = Setup::new().servers(1).groups(groups).daemon(program);
            Ok(setup.run(|cluster, _| successor_frozen(cluster, &words))?)
        }));
    }
    trials.push(Trial::test(
        "drain_succeeds_when_a_host_other_than_first_successor_ends_up_leading",
        move || run(calm(), second_successor),
    ));
    trials
}

/// Waits until every group in the output of `status --json` on web1 satisfies `is_wanted`.
fn until_all_groups(
    cluster: &Cluster,
    what: &str,
    is_wanted: impl Fn(&Value) -> bool,
) -> Result<(), Box<dyn Error>> {
    Ok(until(what, LIMIT, || {
        let (_, printed) = forced::run(cluster, "web1", &["status", "--json"])
            .map_err(|error| error.to_string())?;
        let shown: Value = serde_json::from_str(&printed).map_err(|_| printed.clone())?;
        let groups = shown["groups"].as_array();
        groups
            .is_some_and(|groups| groups.iter().all(&is_wanted))
            .then_some(())
            .ok_or(printed)
    })?)
}

fn second_successor(
    cluster: &mut Cluster,
    leader: &str,
    [first, second]: [&str; 2],
) -> Result<(), Box<dyn Error>> {
    // After these two switchovers, `first` is the most recently registered standby, so the next
    // handover goes to it.
    for host in [first, leader] {
        until("every host to stand ready", LIMIT, || cluster.ready())?;
        let (is_done, printed) = forced::run(cluster, leader, &["switchover", host])?;
        assert!(is_done, "{printed}");
        // Wait for the move to appear in the history. Without heartbeats, only the history shows
        // that a host which was handed the lock has actually started leading.
        until_all_groups(cluster, "the move to be on record", |group| {
            group["last-move"]["to"] == host
        })?;
    }
    until("every host to stand ready", LIMIT, || cluster.ready())?;
    cluster.inject(Fault::Freeze, first)?;
    let (is_done, printed) = forced::run(cluster, leader, &["drain"])?;
    cluster.repair(Fault::Freeze, first)?;
    assert!(
        is_done && printed.contains(&format!("{second} leads now")),
        "{printed}"
    );
    Ok(())
}

/// Without heartbeats, the leader cannot tell that its successor is frozen, and hands it the lock.
/// The command must not report that as a success.
fn successor_frozen(cluster: &mut Cluster, words: &[&str]) -> Result<(), Box<dyn Error>> {
    until("every host to stand ready", LIMIT, || cluster.ready())?;
    // After these switchovers, web1 leads every group, and each group's history records that.
    for host in ["web2", "web1"] {
        let (is_done, printed) = forced::run(cluster, "web1", &["switchover", host])?;
        assert!(is_done || printed.contains("already"), "{printed}");
    }
    cluster.stop_daemon("web3")?;
    until_all_groups(cluster, "web2 to stand by", |group| {
        group["last-move"]["to"] == "web1" && group["hosts"][1]["role"] == "candidate"
    })?;
    cluster.inject(Fault::Freeze, "web2")?;
    let (is_done, printed) = forced::run(cluster, "web1", words)?;
    cluster.repair(Fault::Freeze, "web2")?;
    for claim in ["web2 leads now", "-> web2", "web2 has taken over"] {
        assert!(!printed.contains(claim), "{words:?}: {printed}");
    }
    assert!(!is_done, "{printed}");
    Ok(())
}

/// Runs `drain` on all hosts at the same time, as an orchestration tool would.
fn drained_at_once(cluster: &Cluster) -> Result<(), Box<dyn Error>> {
    let successes = |words: &[&str]| -> std::io::Result<usize> {
        let start = |host: &Host| {
            let mut command = host.command(DAEMON);
            command
                .args(words)
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
        };
        let running: Vec<_> = cluster.hosts().iter().map(start).collect();
        running
            .into_iter()
            .map(|one| Ok(usize::from(one?.wait()?.success())))
            .sum()
    };
    for _ in 0..3 {
        until("every host to stand ready", LIMIT, || cluster.ready())?;
        let drained = successes(&["drain", "--unless-last"])?;
        assert!((1..=2).contains(&drained), "{drained} of 3 are drained");
        cluster.settle(LIMIT)?;
        assert_eq!(successes(&["resume"])?, 3);
    }
    until("every host to stand ready", LIMIT, || cluster.ready())?;
    assert_eq!(successes(&["drain", "--force"])?, 3, "no leader is wanted");
    // web1 runs the only Consul server, so `--unless-last` must fail even though the host is
    // already drained.
    let (is_done, printed) = forced::run(cluster, "web1", &["drain", "--unless-last"])?;
    assert!(
        !is_done && printed.contains("web1 is already drained"),
        "{printed}"
    );
    Ok(())
}

fn gone(cluster: &mut Cluster) -> Result<(), Box<dyn Error>> {
    let run = |cluster: &Cluster, words: &[&str]| -> Result<String, Box<dyn Error>> {
        let output = cluster.host("web1")?.command(DAEMON).args(words).output()?;
        assert!(output.status.success(), "{words:?}: {output:?}");
        Ok(String::from_utf8([output.stdout, output.stderr].concat())?)
    };
    until("every host to stand ready", LIMIT, || cluster.ready())?;
    assert!(run(cluster, &["drain", "web3"])?.contains("any other groups of that host"));
    cluster.stop_daemon("web3")?;
    run(cluster, &["drain", "web3"])?;
    std::fs::remove_file(
        cluster
            .host("web1")?
            .directory()
            .join(cluster.group().file()),
    )?;
    let printed = run(cluster, &["status", cluster.key()])?;
    assert!(
        printed.contains("keeps running 1 group without a config file"),
        "{printed}"
    );
    Ok(())
}

fn run(program: Program, test: Test) -> Result<(), Failed> {
    let test = |cluster: &mut Cluster, leader: &str| {
        let others: Vec<String> = cluster
            .others(leader)
            .map(|host| host.name().to_owned())
            .collect();
        for other in &others {
            until_stands(cluster, other)?;
        }
        let [second, third] = others.as_slice() else {
            return Err(format!("{others:?}").into());
        };
        let start = Instant::now();
        test(cluster, leader, [second, third])?;
        assert_eq!(cluster.breach(start..Instant::now())?, Duration::ZERO);
        Ok(())
    };
    Setup::new().daemon(program).run(test).map_err(Failed::from)
}

/// Runs `vip-elector` on the host `on`, with the arguments `words` and the trigger key as its only
/// configuration.
fn command(cluster: &Cluster, on: &str, words: &[&str]) -> Result<Output, Box<dyn Error>> {
    let mut command = cluster.host(on)?.command(DAEMON);
    let key = format!("--trigger-key={}", cluster.key());
    Ok(command.args(words).arg(key).output()?)
}

/// Runs a command that must succeed, and returns its output.
fn done(cluster: &Cluster, on: &str, words: &[&str]) -> Result<String, Box<dyn Error>> {
    let output = command(cluster, on, words)?;
    assert_eq!(output.status.code(), Some(0), "{words:?}: {output:?}");
    assert!(output.stderr.is_empty(), "{words:?}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

/// Runs a command, and checks that it fails with `why` on stderr, prints nothing on stdout, and
/// leaves no switchover request.
fn refused(cluster: &Cluster, on: &str, words: &[&str], why: &str) -> Result<(), Box<dyn Error>> {
    let output = command(cluster, on, words)?;
    assert_eq!(output.status.code(), Some(1), "{words:?}: {output:?}");
    assert!(output.stdout.is_empty(), "{words:?}: {output:?}");
    let printed = String::from_utf8(output.stderr)?;
    assert!(printed.contains(why), "{words:?}: {why}: {printed}");
    let request = format!("{}/switchover", cluster.key());
    assert!(cluster.host(on)?.agent().key(&request)?.is_none());
    Ok(())
}

/// Returns the entry for the host `of` in the output of `status --json` on the host `on`.
fn status(cluster: &Cluster, on: &str, of: &str) -> Result<Value, String> {
    let output = command(cluster, on, &["status", "--json"]).map_err(|error| error.to_string())?;
    let shown: Value =
        serde_json::from_slice(&output.stdout).map_err(|error| format!("{error}: {output:?}"))?;
    let hosts = shown["groups"][0]["hosts"].as_array();
    let mut hosts = hosts.into_iter().flatten();
    hosts
        .find(|host| host["host"] == of)
        .cloned()
        .ok_or_else(|| format!("no {of} in {shown}"))
}

fn until_stands(cluster: &Cluster, host: &str) -> Result<(), Box<dyn Error>> {
    Ok(until("a host to be a candidate", LIMIT, || {
        let seen = status(cluster, host, host)?;
        let stands = seen["role"] == "candidate" && seen["fit"] == true;
        stands.then_some(()).ok_or_else(|| seen.to_string())
    })?)
}

fn drained(
    cluster: &mut Cluster,
    leader: &str,
    [second, third]: [&str; 2],
) -> Result<(), Box<dyn Error>> {
    let start = Instant::now();
    let printed = done(cluster, second, &["drain", leader])?;
    assert!(
        printed.contains(&format!("{leader} is drained\n")),
        "{printed}"
    );
    assert!(printed.contains("leads now, after"), "{printed}");
    cluster.wait_for_successor(start, leader, LIMIT)?;

    let from = cluster.host(leader)?.log().len();
    cluster.stop_daemon(leader)?;
    cluster.start_daemon(leader)?;
    let log = cluster.host(leader)?.log();
    log.wait_for("this host is drained", from, LIMIT)?;

    cluster.stop_store(leader)?;
    cluster.start_store(leader)?;
    // The restarts may have given the host a new session, but it must still be drained.
    until("the drained host to stand by", LIMIT, || {
        let seen = status(cluster, leader, leader)?;
        let stands_by = seen["role"] == "standby" && seen["drained"] == true;
        stands_by.then_some(()).ok_or_else(|| seen.to_string())
    })?;
    let now = cluster.settle(SETTLE_LIMIT)?;
    assert_ne!(now, leader);
    assert_eq!(status(cluster, leader, leader)?["drained"], true);

    let printed = done(cluster, third, &["resume", leader])?;
    assert!(
        printed.contains("is no longer drained, and is a standby"),
        "{printed}"
    );
    let key = format!("{}/drain/{leader}", cluster.key());
    assert!(cluster.host(leader)?.agent().key(&key)?.is_none());
    until_stands(cluster, leader)?;
    assert_eq!(cluster.settle(LIMIT)?, now, "nobody moves back by itself");
    Ok(())
}

/// Checks that `switchover` returns only once the new leader has voters (peers that extend its
/// lease), because the operator may stop Consul right afterwards.
fn moved(
    cluster: &mut Cluster,
    leader: &str,
    [second, third]: [&str; 2],
) -> Result<(), Box<dyn Error>> {
    until("the others to vouch", LIMIT, || is_vouched(cluster, second))?;
    for to in [second, third, leader] {
        done(cluster, second, &["switchover", to])?;
        is_vouched(cluster, second)?;
    }
    Ok(())
}

/// Succeeds if `status` on the host `on` finds at least one voter for the leader in Consul.
fn is_vouched(cluster: &Cluster, on: &str) -> Result<(), String> {
    let output = command(cluster, on, &["status", "--json"]).map_err(|error| error.to_string())?;
    let survey: Value =
        serde_json::from_slice(&output.stdout).map_err(|error| error.to_string())?;
    let voters = survey["groups"][0]["voters"].as_array().map_or(0, Vec::len);
    (voters > 0).then_some(()).ok_or_else(|| survey.to_string())
}

/// Stops the leader's Consul agent while the other hosts extend its lease, and checks how `status`
/// and `doctor` explain that state.
fn explained(
    cluster: &mut Cluster,
    leader: &str,
    [second, _]: [&str; 2],
) -> Result<(), Box<dyn Error>> {
    let group = |cluster: &Cluster, on: &str| -> Result<Value, String> {
        let output =
            command(cluster, on, &["status", "--json"]).map_err(|error| error.to_string())?;
        let survey: Value =
            serde_json::from_slice(&output.stdout).map_err(|error| error.to_string())?;
        Ok(survey["groups"][0].clone())
    };
    until("the others to vouch", LIMIT, || {
        let seen = group(cluster, leader)?;
        let voters = seen["daemon"]["voters"].as_array().map_or(0, Vec::len);
        (voters > 0).then_some(()).ok_or_else(|| seen.to_string())
    })?;
    cluster.stop_store(leader)?;
    until("the session to end", LIMIT, || {
        let seen = group(cluster, second)?;
        let ended = seen["lock"] == "abandoned" && seen["leader"] == leader;
        ended.then_some(()).ok_or_else(|| seen.to_string())
    })?;

    let shown = done(cluster, second, &["status"])?;
    assert!(shown.contains("its session has ended; "), "{shown}");
    let alone = group(cluster, leader)?;
    assert_eq!(
        (&alone["leader"], &alone["lock"]),
        (&leader.into(), &"unknown".into())
    );

    let doctor =
        crate::single_host::command(cluster.host(second)?, DAEMON, &["doctor", "--manage-vip"]);
    let output = { doctor }.output()?;
    let printed = String::from_utf8(output.stdout)?;
    let expected = format!("at risk: {leader} is still the leader, but has lost its session");
    assert!(printed.contains(&expected), "{printed}");
    for advice in ["choose another VIP", "an unused IP address"] {
        assert!(!printed.contains(advice), "{printed}");
    }
    Ok(cluster.start_store(leader)?)
}

fn switched_over(
    cluster: &mut Cluster,
    leader: &str,
    [idle, third]: [&str; 2],
) -> Result<(), Box<dyn Error>> {
    cluster.stop_daemon(idle)?;
    let printed = done(cluster, idle, &["drain", third])?;
    assert!(
        printed.contains(&format!("{third} is drained")),
        "{printed}"
    );
    let no_candidate = "there is no standby that could lead";
    refused(cluster, idle, &["switchover"], no_candidate)?;
    let is_drained = format!("{third} is drained; first run: vip-elector resume {third}");
    refused(cluster, idle, &["switchover", third], &is_drained)?;
    // Match only the start of the host list. The list includes the stopped host only if the leader
    // has had a second to record it.
    let unknown = format!("no host named web9 in {}; known hosts: web", cluster.key());
    refused(cluster, idle, &["switchover", "--to=web9"], &unknown)?;

    done(cluster, idle, &["resume", third])?;
    let start = Instant::now();
    let printed = done(cluster, idle, &["switchover"])?;
    let asked = format!("requested a handover from {leader} to the best standby\n");
    let passed = format!("{third} leads now, after ");
    let lines: Vec<&str> = printed.split_inclusive('\n').collect();
    assert_eq!(lines.len(), 2, "{printed}");
    assert!(lines[0].ends_with(&asked), "{printed}");
    assert!(lines[1].contains(&passed), "{printed}");
    assert!(!lines[1].contains("no leader for"), "{printed}");
    let answer = cluster.wait_for_successor(start, leader, LIMIT)?;
    assert_eq!(*answer.by, *third);

    cluster.stop_daemon(leader)?;
    cluster.stop_daemon(third)?;
    let nobody = "cannot switch over service/demo/leader: ";
    refused(cluster, idle, &["switchover"], nobody)
}
