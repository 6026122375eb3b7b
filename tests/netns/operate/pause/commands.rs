//! Tests of the commands that begin and end a pause, and that move the VIP during one.

use std::fs;
use std::thread::sleep;
use std::time::Instant;

use libtest_mimic::Trial;
use serde_json::{Value, json};
use vip_lab::cluster::{Cluster, Group, Program, Setup, SharedFile, Store};
use vip_lab::process::{Log, Process};
use vip_lab::time::until;

use super::{
    LIMIT, Mover, Outcome, PAST_FAILOVER, assert_stayed, pause, refused, setup, standbys, trial,
    until_served_by, until_verdict,
};
use crate::operate::host_list::run;
use crate::{DAEMON, site_daemon};

pub(super) fn trials() -> Vec<Trial> {
    let on_both_stores = [Store::Consul, Store::Etcd].into_iter().flat_map(|store| {
        let plain = move || setup(store, Mover::Daemon);
        [
            trial(store, "switchover_and_drain_move_the_pause", move || {
                plain()?.run(moves)
            }),
            trial(store, "standby_ends_pause_at_its_deadline", move || {
                plain()?.run(deadline)
            }),
            trial(store, "entries_of_one_file_are_paused_singly", move || {
                entries(store)
            }),
        ]
    });
    let others = [
        trial(
            Store::Etcd,
            "commands_cover_all_daemons_of_host",
            several_daemons,
        ),
        trial(
            Store::Consul,
            "pause_is_refused_if_host_cannot_read_keys",
            denied,
        ),
        trial(Store::Consul, "pause_is_refused_for_mistyped_key", || {
            setup(Store::Consul, Mover::Daemon)?.run(mistyped_key)
        }),
    ];
    on_both_stores.chain(others).collect()
}

fn moves(cluster: &mut Cluster, a: &str) -> Outcome {
    let b = &pause(cluster, a)?;
    let c = &standbys(cluster, a)[1];
    run(cluster, c, &["switchover", b])?;
    until_verdict(cluster, c, "at-risk", &format!("if {b} fails"))?;
    let start = Instant::now();
    cluster.stop_daemon(b)?;
    sleep(PAST_FAILOVER);
    cluster.start_daemon(b)?;
    assert_stayed(cluster, b, start)?;

    // Both commands also replace a paused leader that is gone.
    until("every host to be a standby", LIMIT, || cluster.ready())?;
    cluster.kill_daemon(b)?;
    until_verdict(cluster, c, "down", &format!("paused and {b}"))?;
    let refusal = refused(cluster, c, &["failover", "--force"])?;
    assert!(refusal.contains(b.as_str()), "{refusal}");
    until("the switchover", LIMIT, || {
        run(cluster, c, &["switchover", a])
    })?;
    until_served_by(cluster, a)?;
    cluster.stop_daemon(a)?;
    until_verdict(cluster, c, "down", &format!("paused and {a}"))?;
    let printed = run(cluster, c, &["drain", a])?;
    assert!(printed.contains(&format!("{c} leads now")), "{printed}");
    until_served_by(cluster, c)?;
    until_verdict(cluster, c, "at-risk", &format!("if {c} fails"))
}

fn mistyped_key(cluster: &mut Cluster, leader: &str) -> Outcome {
    let refusal = refused(cluster, leader, &["pause", "--trigger-key=service/typo"])?;
    assert!(refusal.contains("check the trigger key"), "{refusal}");
    Ok(())
}

fn deadline(cluster: &mut Cluster, leader: &str) -> Outcome {
    let standby = &pause(cluster, leader)?;
    run(
        cluster,
        leader,
        &["pause", "--for", "8s", "--reason", "reboot"],
    )?;
    let start = Instant::now();
    cluster.stop_daemon(leader)?;
    cluster.wait_for_successor(start, leader, LIMIT)?;
    assert!(start.elapsed() > PAST_FAILOVER);
    let history = until("the history to show the end", LIMIT, || {
        let printed = run(cluster, standby, &["history"])?;
        match printed.contains("the pause ended at its deadline") {
            true => Ok(printed),
            false => Err(printed),
        }
    })?;
    for text in [&format!("@{standby}: “disk swap”"), "UTC: “reboot”"] {
        assert!(history.contains(text), "{history}");
    }
    assert!(run(cluster, standby, &["unpause"])?.contains("not paused"));
    Ok(())
}

/// Returns whether each group is paused according to `status` on `host`.
fn paused(cluster: &Cluster, host: &str) -> Outcome<Vec<bool>> {
    let output = cluster
        .host(host)?
        .command(DAEMON)
        .args(["status", "--json"])
        .output()?;
    let json: Value = serde_json::from_slice(&output.stdout)?;
    let mut groups = json["groups"].as_array().ok_or("no groups")?.clone();
    groups.sort_by_key(|group| group["group"].to_string());
    Ok(groups
        .iter()
        .map(|group| group["pause"].is_object())
        .collect())
}

/// Waits until the VIP of `group` is on exactly one host, for which `is_wanted` is true.
fn holder(cluster: &Cluster, group: &Group, is_wanted: impl Fn(&str) -> bool) -> Outcome<String> {
    Ok(until(
        &format!("the holder of {group}"),
        LIMIT,
        || match &*cluster.addresses().holders(group.address()) {
            [one] if is_wanted(one) => Ok(one.to_string()),
            holders => Err(format!("the VIP is on {holders:?}")),
        },
    )?)
}

fn entries(store: Store) -> Result<(), String> {
    let daemon = Program::new(DAEMON).args(["--config={config}", "--manage-vip"]);
    let setup = Setup::new().store(store).entries(2, SharedFile::new(2));
    setup.daemon(daemon.with_site_times()).run(|cluster, a| {
        until("every host to be a standby", LIMIT, || cluster.ready())?;
        let (first, second) = (Group::entry(1), Group::entry(2));
        run(cluster, a, &["switchover", a])?;
        run(cluster, a, &["pause", second.name()])?;
        assert_eq!(paused(cluster, a)?, [false, true]);
        for group in [&first, &second] {
            cluster.fail_group_check(a, group)?;
        }
        holder(cluster, &first, |host| host != a)?;
        sleep(PAST_FAILOVER);
        assert_eq!(holder(cluster, &second, |_| true)?, a);

        // The host-wide drain moves the VIP of an unhealthy paused leader.
        run(cluster, a, &["pause"])?;
        let drain = format!("vip-elector/drain/{a}");
        cluster.host(a)?.store_client().write(&drain, "")?;
        let b = &holder(cluster, &second, |host| host != a)?;

        // The command also moves it away from a host that cannot read that key any more.
        let c = cluster
            .others(a)
            .find(|host| host.name() != b)
            .ok_or("two hosts")?;
        let c = &c.name().to_owned();
        until("the new leader to record itself", LIMIT, || {
            run(cluster, c, &["pause", second.name()])
        })?;
        cluster.stop_daemon(b)?;
        run(cluster, c, &["drain", b])?;
        for group in [&first, &second] {
            holder(cluster, group, |host| host == c)?;
        }
        assert_eq!(paused(cluster, c)?, [true, true]);
        run(cluster, c, &["unpause"])?;
        assert_eq!(paused(cluster, c)?, [false, false]);
        Ok(())
    })
}

/// One host runs a daemon for each of two groups, and the second group's check can fail.
fn several_daemons() -> Result<(), String> {
    let setup = Setup::new().store(Store::Etcd).hosts(1).groups(2);
    setup.run_unsettled(|cluster| {
        let host = cluster.host("web1")?;
        let (sick, log) = (host.directory().join("sick"), Log::default());
        let (groups, mut daemons) = (cluster.groups(), Vec::new());
        for (number, group) in groups.iter().enumerate() {
            let mut command = host.command(DAEMON);
            command
                .arg("--config")
                .arg(host.directory().join(group.file()));
            command.args([
                "--manage-vip",
                &format!("--peer-listen=0.0.0.0:{}", 8547 + number),
            ]);
            command.arg(format!(
                "--health-command=test {number} = 0 -o ! -e {}",
                sick.display()
            ));
            let file = host.directory().join(format!("daemon-{number}.log"));
            daemons.push(Process::start(command, &log, &file)?);
        }
        for group in groups {
            holder(cluster, group, |_| true)?;
        }
        run(cluster, "web1", &["pause", groups[1].key()])?;
        assert_eq!(paused(cluster, "web1")?, [false, true]);
        run(cluster, "web1", &["pause"])?;
        fs::write(&sick, "")?;
        log.wait_for("although it is not healthy", 0, LIMIT)?;
        let refusal = refused(cluster, "web1", &["unpause"])?;
        assert!(refusal.contains("would go down"), "{refusal}");
        assert_eq!(paused(cluster, "web1")?, [true, true]);
        run(cluster, "web1", &["unpause", "--force"])?;
        assert_eq!(paused(cluster, "web1")?, [false, false]);
        Ok(())
    })
}

/// A standby's token covers only the lock, and none of the keys below it.
fn denied() -> Result<(), String> {
    const ROOT: &str = "11111111-1111-1111-1111-111111111111";
    const SECRET: &str = "cc000000-0000-0000-0000-000000000001";
    let setup = Setup::new().hosts(2).consul(json!({ "acl": {
        "enabled": true,
        "default_policy": "deny",
        "tokens": { "master": ROOT, "agent": ROOT, "default": ROOT },
    }}));
    setup.daemon(site_daemon()).run(|cluster, leader| {
        let standby = &standbys(cluster, leader)[0];
        let rules = format!(
            r#"key "{}" {{ policy = "write" }}
               session_prefix "" {{ policy = "write" }}
               agent_prefix "" {{ policy = "read" }}
               node_prefix "" {{ policy = "read" }}
               service_prefix "" {{ policy = "read" }}"#,
            cluster.key()
        );
        let host = cluster.host(standby)?;
        let policy = json!({ "Name": "lock", "Rules": rules });
        host.agent().put("/v1/acl/policy", &policy.to_string())?;
        let token = json!({ "SecretID": SECRET, "Policies": [{ "Name": "lock" }] });
        host.agent().put("/v1/acl/token", &token.to_string())?;
        fs::write(host.directory().join("secret"), SECRET)?;
        let (log, limited) = (host.log().clone(), ["--token-file={directory}/secret"]);
        cluster.stop_daemon(standby)?;
        cluster.install_daemon(standby, site_daemon().args(limited))?;
        let mark = log.len();
        cluster.start_daemon(standby)?;
        log.wait_for("cannot register as a standby", mark, LIMIT)?;
        let refusal = refused(cluster, leader, &["pause"])?;
        assert!(
            refusal.contains(&format!("{standby} would ignore the pause")),
            "{refusal}"
        );
        assert_eq!(paused(cluster, leader)?, [false]);
        Ok(())
    })
}
