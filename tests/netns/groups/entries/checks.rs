//! Tests that each entry follows its own health checks, hooks and local settings.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, Instant};

use libtest_mimic::Trial;
use serde_json::json;
use vip_lab::cluster::{Cluster, Group, SETTLE_LIMIT, SharedFile, Store};
use vip_lab::observer::measure;
use vip_lab::runner::ALONE;
use vip_lab::time::until;

use super::{
    Outcome, daemon, leader, moved_groups, on_both_stores, setup, successor, trial, until_ready,
    until_unserved,
};
use crate::single_host::LIMIT;

/// Longer than a leader keeps its VIP without the store or a voter, and than a standby needs to take
/// a free lock.
const PAST_LEASE: Duration = Duration::from_secs(5);

pub(super) fn trials() -> Vec<Trial> {
    let mut trials = vec![trial(
        "identical_check_of_several_groups_runs_once",
        identical,
    )];
    trials.extend(on_both_stores(
        "each_group_fails_over_on_its_own_check_and_runs_its_own_hooks",
        independent,
    ));
    trials.extend(on_both_stores(
        "host_that_turns_entry_off_never_leads_it_but_vouches",
        turned_off,
    ));
    trials.extend(["session", "watch"].map(|mode| {
        let name = format!("each_group_follows_its_own_consul_check_in_{mode}_mode");
        trial(&name, move || consul_checks(mode))
    }));
    let hundred = on_both_stores("one_failing_check_of_hundred_moves_only_its_group", hundred);
    trials.extend(hundred.map(|trial| trial.with_kind(ALONE)));
    trials
}

/// Groups 1 and 2 have a hook, and group 3 has none.
fn independent(store: Store) -> Result<(), String> {
    let hook = |group| format!("echo hook {group} for $VIP_ELECTOR_GROUP >>{{directory}}/hooks");
    let file = SharedFile::new(3)
        .set(1, "on-leader", hook(1))
        .set(2, "on-leader", hook(2));
    setup(store, 3, file).daemon(daemon()).run(|cluster, _| {
        let start = Instant::now();
        let mut expected = Vec::new();
        for number in [2, 3, 1] {
            until_ready(cluster)?;
            let (group, old) = (Group::entry(number), leader(cluster, number)?);
            cluster.fail_group_check(&old, &group)?;
            let new = successor(cluster, number, &old)?;
            cluster.heal_group_check(&old, &group)?;
            if number != 3 {
                let line = format!("hook {number} for {}", group.key());
                expected.extend([old, new].map(|host| format!("{host}: {line}")));
            }
        }
        expected.sort();
        until("each leader to run its group's hook", LIMIT, || {
            let mut seen = Vec::new();
            for host in cluster.hosts() {
                let text = fs::read_to_string(host.directory().join("hooks")).unwrap_or_default();
                seen.extend(text.lines().map(|line| format!("{}: {line}", host.name())));
            }
            seen.sort();
            (seen == expected)
                .then_some(())
                .ok_or(format!("{seen:?} instead of {expected:?}"))
        })?;
        assert_eq!(moved_groups(cluster, start)?, [2, 3, 1]);
        Ok(())
    })
}

/// Counts the runs of a check that three groups share, and of one with the same interval that only
/// the fourth group has.
fn identical() -> Result<(), String> {
    let count_in = |file| format!("echo >>{{directory}}/{file}");
    let file = SharedFile::new(4)
        .set_all("health-url", &Group::entry(1).health_url())
        .set_all("health-command", &count_in("shared"))
        .set(4, "health-command", count_in("own"));
    let setup = setup(Store::Etcd, 4, file).hosts(1).daemon(daemon());
    setup.run(|cluster, host| {
        let directory = cluster.host(host)?.directory();
        let runs = |file| fs::read(directory.join(file)).map_or(0, |lines| lines.len());
        let own = until(
            "30 runs of the fourth group's check",
            LIMIT,
            || match runs("own") {
                own @ 30.. => Ok(own),
                own => Err(format!("{own} runs")),
            },
        )?;
        let shared = runs("shared");
        assert!(shared.abs_diff(own) < own / 2, "{shared} and {own} runs");
        // The result of the shared check must reach every group.
        cluster.fail_group_check(host, &Group::entry(1))?;
        (1..=4).try_for_each(|group| until_unserved(cluster, group))
    })
}

/// With two hosts, the one that has turned the entry off is the only possible voter.
fn turned_off(store: Store) -> Result<(), String> {
    let setup = setup(store, 2, SharedFile::new(2)).hosts(2).servers(1);
    setup.run_unsettled(|cluster| {
        let local = cluster.host("web2")?.directory().join("local");
        fs::create_dir(&local)?;
        fs::write(
            local.join(SharedFile::NAME),
            "vip-elector:\n  groups:\n    g2:\n      enabled: false\n",
        )?;
        for host in ["web2", "web1"] {
            cluster.install_daemon(host, daemon())?;
            cluster.start_daemon(host)?;
        }
        assert_eq!(leader(cluster, 2)?, "web1");
        until_voter(cluster, 2, "web2")?;

        let start = Instant::now();
        cluster.kill_store("web1")?;
        sleep(PAST_LEASE);
        assert!(!moved_groups(cluster, start)?.contains(&2));
        cluster.start_store("web1")?;
        cluster.wait_for_store(SETTLE_LIMIT)?;

        // web2 takes over the group that it has not turned off, and only that one.
        for group in cluster.groups() {
            cluster.fail_group_check("web1", group)?;
        }
        assert_eq!(successor(cluster, 1, "web1")?, "web2");
        until_unserved(cluster, 2)?;
        sleep(PAST_LEASE);
        let tenures = measure::tenures(&cluster.addresses().events()?, Group::entry(2).address());
        assert!(
            tenures.iter().all(|tenure| &*tenure.host == "web1"),
            "{tenures:?}"
        );
        Ok(())
    })
}

/// Waits until the group's leader lists `host` as a voter, and gives `host` time to read the list.
fn until_voter(cluster: &Cluster, group: u16, host: &str) -> Outcome {
    let (store, key) = (
        cluster.hosts()[0].store_client(),
        format!("{}/voters", Group::entry(group).key()),
    );
    until(&format!("{host} to be a voter"), LIMIT, || {
        let list = store.key(&key).ok().flatten().and_then(|key| key.value);
        let list = list.unwrap_or_default();
        list.contains(host).then_some(()).ok_or(list)
    })?;
    sleep(Duration::from_secs(1));
    Ok(())
}

/// Groups 1 and 2 have different Consul checks, and group 3 has none.
fn consul_checks(mode: &str) -> Result<(), String> {
    let check = |id| json!({ "id": id, "name": id, "ttl": "1h", "status": "passing", "notes": id });
    let file = SharedFile::new(3)
        .set(1, "check-id", "one")
        .set(2, "check-id", "two");
    let setup =
        setup(Store::Consul, 3, file).consul(json!({ "checks": [check("one"), check("two")] }));
    let daemon = daemon().args([format!("--check-mode={mode}")]);
    setup.daemon(daemon).run(|cluster, _| {
        let start = Instant::now();
        for (group, id) in [(2, "two"), (1, "one")] {
            until_ready(cluster)?;
            let old = leader(cluster, group)?;
            let agent = cluster.host(&old)?.agent();
            agent.put(&format!("/v1/agent/check/fail/{id}?note=down"), "")?;
            successor(cluster, group, &old)?;
            agent.put(&format!("/v1/agent/check/pass/{id}"), "")?;
        }
        cluster.settle(SETTLE_LIMIT)?;
        assert_eq!(moved_groups(cluster, start)?, [2, 1]);
        Ok(())
    })
}

fn hundred(store: Store) -> Result<(), String> {
    let file = SharedFile::new(100).set_all("health-interval", "1s");
    let setup = setup(store, 100, file).servers(1).daemon(daemon());
    setup.run(|cluster, _| {
        until_ready(cluster)?;
        let (start, old) = (Instant::now(), leader(cluster, 57)?);
        cluster.fail_group_check(&old, &Group::entry(57))?;
        successor(cluster, 57, &old)?;
        sleep(PAST_LEASE);
        assert_eq!(moved_groups(cluster, start)?, [57]);
        Ok(())
    })
}
