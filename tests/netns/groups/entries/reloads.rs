//! Tests of reloads that add, change and remove entries.

use std::fs;
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use vip_lab::cluster::{Group, Host, SETTLE_LIMIT, SharedFile, Store};
use vip_lab::process::{Log, Process};
use vip_lab::time::until;
use vip_lab::verdict_check::{self, Expected};

use super::{
    Outcome, daemon, leader, moved_groups, on_both_stores, reload_all, setup, successor, trial,
    try_reload, until_ready, until_unserved,
};
use crate::DAEMON;
use crate::single_host::LIMIT;

/// The file of a group that has its own daemon.
const OWN_FILE: &str = "g2.yml";

/// The lock-delay of [`daemon`]. A move that takes less was a handover.
const LOCK_DELAY: Duration = Duration::from_secs(2);

pub(super) fn trials() -> Vec<Trial> {
    let mut trials = vec![trial(
        "typo_in_entry_is_refused_with_its_line_and_changes_nothing",
        typo,
    )];
    trials.extend(on_both_stores(
        "reloads_move_no_other_group_and_added_group_survives_crash",
        edited,
    ));
    trials.extend(on_both_stores(
        "group_moves_from_own_daemon_into_entry_with_one_handover",
        merged,
    ));
    trials.extend(on_both_stores(
        "entry_removed_before_upgrade_moves_to_other_host",
        removed_before_upgrade,
    ));
    trials.push(trial(
        "leader_that_turns_entry_off_runs_on_standby_hook",
        turned_off_on_leader,
    ));
    trials
}

fn edited(store: Store) -> Result<(), String> {
    let setup = setup(store, 3, SharedFile::new(1)).daemon(daemon());
    setup.run_unsettled(|cluster| {
        leader(cluster, 1)?;
        let start = Instant::now();
        reload_all(cluster, &SharedFile::new(2))?;
        leader(cluster, 2)?;
        for host in cluster.hosts() {
            let answer = crate::status::http_endpoints::get_from_socket(
                host,
                Group::entry(1).key(),
                "/leader",
            )?;
            let leads = host.name() == leader(cluster, 1)?;
            assert_eq!(answer.code, if leads { 200 } else { 503 });
        }

        // Group 2 gets the check of a group that does not exist.
        let (old_check, new_check) = (Group::entry(2), Group::entry(9));
        let file = SharedFile::new(3).set(2, "health-url", new_check.health_url());
        reload_all(cluster, &file)?;
        for host in cluster.hosts() {
            cluster.fail_group_check(host.name(), &old_check)?;
        }
        leader(cluster, 3)?;
        reload_all(cluster, &file.without(3))?;
        until_unserved(cluster, 3)?;
        let mut moved = moved_groups(cluster, start)?;
        moved.retain(|group| *group != 3);
        assert_eq!(moved, [0; 0]);

        let (start, old) = (Instant::now(), leader(cluster, 2)?);
        cluster.fail_group_check(&old, &new_check)?;
        let new = successor(cluster, 2, &old)?;
        cluster.heal_group_check(&old, &new_check)?;
        cluster.select_group(1);
        Expected::Ready.check(&verdict_check::wait_for(cluster, Expected::Ready))?;
        assert_eq!(moved_groups(cluster, start)?, [2]);

        cluster.crash(&new)?;
        cluster.wait_for_successor(Instant::now(), &new, LIMIT)?;
        Ok(())
    })
}

/// The file with the typo also removes group 2, which must not take effect either.
fn typo() -> Result<(), String> {
    let setup = setup(Store::Etcd, 3, SharedFile::new(3)).hosts(1);
    setup.daemon(daemon()).run(|cluster, host| {
        let start = Instant::now();
        let file = SharedFile::new(3).without(2).set(3, "health-prot", "53");
        let text = file.to_string();
        let line = 1 + text
            .lines()
            .take_while(|line| !line.contains("health-prot"))
            .count();
        let refusal = try_reload(cluster, host, &file)?
            .err()
            .ok_or("the reload succeeded")?;
        for part in ["health-prot", &format!("{} line {line},", SharedFile::NAME)] {
            assert!(refusal.contains(part), "{part} is not in: {refusal}");
        }
        // Group 3 still follows its check.
        cluster.fail_group_check(host, &Group::entry(3))?;
        until_unserved(cluster, 3)?;
        assert_eq!(moved_groups(cluster, start)?, [3]);
        Ok(())
    })
}

/// The new process does not know the group, so it must not renew the session of the group's lock.
fn removed_before_upgrade(store: Store) -> Result<(), String> {
    let setup = setup(store, 2, SharedFile::new(2)).hosts(2).servers(1);
    setup.daemon(daemon()).run(|cluster, _| {
        until_ready(cluster)?;
        let old = leader(cluster, 2)?;
        cluster.write_shared_file(&old, &SharedFile::new(1))?;
        cluster.upgrade_daemon(&old)?;
        successor(cluster, 2, &old)?;
        Ok(())
    })
}

fn turned_off_on_leader() -> Result<(), String> {
    let file = SharedFile::new(2).set(2, "on-standby", "touch {directory}/demoted");
    let setup = setup(Store::Etcd, 2, file.clone()).hosts(2).servers(1);
    setup.daemon(daemon()).run(|cluster, _| {
        until_ready(cluster)?;
        let old = leader(cluster, 2)?;
        let directory = cluster.host(&old)?.directory();
        let demoted = directory.join("demoted");
        // The hook may have run once already, if the daemon started as a standby.
        let _ = fs::remove_file(&demoted);
        fs::create_dir(directory.join("local"))?;
        fs::write(
            directory.join("local").join(SharedFile::NAME),
            "vip-elector:\n  groups:\n    g2:\n      enabled: false\n",
        )?;
        try_reload(cluster, &old, &file)??;
        successor(cluster, 2, &old)?;
        until("the hook to run", LIMIT, || {
            fs::metadata(&demoted).map_err(|error| error.to_string())
        })?;

        // Commands on that host still know the group.
        let (_, printed) = cluster.host(&old)?.output(&["status", "g2"])?;
        assert!(printed.contains("(this host)  witness"), "{printed}");
        for wrong in ["without a config file", "this host has no health check"] {
            assert!(!printed.contains(wrong), "{printed}");
        }
        Ok(())
    })
}

/// Moves group 2 into the shared file on one host after the other, and on its leader last.
fn merged(store: Store) -> Result<(), String> {
    let setup = setup(store, 2, SharedFile::new(1)).daemon(daemon());
    setup.run_unsettled(|cluster| {
        let hosts = cluster.hosts().iter();
        let own = hosts.map(|host| Ok((host, start_own_daemon(host)?)));
        let mut own = own.collect::<Outcome<Vec<_>>>()?;
        cluster.settle(SETTLE_LIMIT)?;
        until_ready(cluster)?;
        let (start, first) = (Instant::now(), leader(cluster, 2)?);
        own.sort_by_key(|(host, _)| host.name() == first);
        for (host, mut process) in own {
            process.signal(Signal::SIGTERM)?;
            assert!(process.wait(LIMIT)?.success());
            fs::remove_file(host.directory().join(OWN_FILE))?;
            try_reload(cluster, host.name(), &SharedFile::new(2))??;
            until_ready(cluster)?;
        }
        cluster.settle(SETTLE_LIMIT)?;
        assert_eq!(moved_groups(cluster, start)?, [2]);
        let gap = cluster.gap(start..Instant::now())?;
        assert!(gap < LOCK_DELAY, "the VIP was on no host for {gap:?}");
        Ok(())
    })
}

fn start_own_daemon(host: &Host) -> Outcome<Process> {
    let file = host.directory().join(OWN_FILE);
    fs::write(&file, SharedFile::default().with(2).to_string())?;
    let runtime = host.directory().join("own-run");
    fs::create_dir(&runtime)?;
    let mut command = host.command(DAEMON);
    command
        .arg("--config")
        .arg(file)
        .env("RUNTIME_DIRECTORY", runtime);
    command.args([
        "--manage-vip",
        "--peer-listen=8548",
        "--lock-delay=2s",
        "--peer-interval=150ms",
        "--liveness-ttl=4s",
    ]);
    Ok(Process::start(
        command,
        &Log::default(),
        &host.directory().join("own.log"),
    )?)
}
