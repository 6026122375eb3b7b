//! Tests the procedures in docs/stores.md for restoring the store from a snapshot and for migrating
//! to another store.

use std::error::Error;
use std::path::Path;
use std::time::{Duration, Instant};

use libtest_mimic::{Failed, Trial};
use vip_lab::cluster::{Cluster, Host, Program, Setup, Store};
use vip_lab::parts::Part;
use vip_lab::process::{Log, Process};
use vip_lab::time::until;

use crate::DAEMON;

type TestResult<T = ()> = Result<T, Box<dyn Error>>;
type Test = fn(&mut Cluster, &str) -> TestResult;

const LIMIT: Duration = Duration::from_secs(30);

const MANUAL: &str = include_str!("../../../docs/stores.md");

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Store, Test); 3] = [
        ("documented_consul_restore_works", Store::Consul, restore),
        ("documented_etcd_restore_works", Store::Etcd, restore),
        (
            "documented_migration_from_consul_to_etcd_works",
            Store::Consul,
            move_to_etcd,
        ),
    ];
    let trial = |(name, store, test): (&str, Store, Test)| {
        let daemon = Program::new(DAEMON)
            .args(["--config={config}", "--manage-vip"])
            .with_site_times();
        let setup = Setup::new().store(store).daemon(daemon);
        Trial::test(name, move || setup.run(test).map_err(Failed::from))
    };
    tests.map(trial).into()
}

/// Restores a snapshot that was taken before a switchover, and so names an outdated leader.
fn restore(cluster: &mut Cluster, first: &str) -> TestResult {
    let (start, store) = (Instant::now(), cluster.store());
    let (tool, part) = match store {
        Store::Consul => ("consul", Part::Consul),
        Store::Etcd => ("etcdctl", Part::Etcdctl),
    };
    let backup = cluster.host(first)?.directory().join("backup");
    let backup = backup.display();
    run(
        cluster.host(first)?,
        part,
        &format!("snapshot save {backup}"),
    )?;
    cluster.switch_over("")?;
    cluster.wait_for_successor(start, first, LIMIT)?;
    let leader = cluster.settle(LIMIT)?;

    stop_all(cluster, &leader)?;
    let restore = format!("snapshot restore {backup}");
    match store {
        Store::Consul => run(cluster.host(first)?, part, &restore)?,
        Store::Etcd => restore_members(cluster, &restore)?,
    }
    cluster.wait_for_store(LIMIT)?;
    let deletions = MANUAL
        .lines()
        .filter_map(|line| line.trim().strip_prefix(tool));
    for deletion in deletions {
        run(
            cluster.host(first)?,
            part,
            &deletion.replace("KEY", cluster.key()),
        )?;
    }
    let left = cluster
        .host(first)?
        .store_client()
        .keys_below(cluster.key())?;
    assert!(left.is_empty(), "{left:?}");
    start_all(cluster)?;
    cluster.settle(LIMIT)?;
    assert_eq!(cluster.two_holders(start..Instant::now())?, Duration::ZERO);
    Ok(())
}

/// Restores the snapshot on every etcd member. The new cluster token gives the restored cluster a
/// different ID.
fn restore_members(cluster: &mut Cluster, restore: &str) -> TestResult {
    cluster.kill_every_store()?;
    let url = |host: &Host| format!("http://{}:2380", host.store_address());
    let all = cluster
        .hosts()
        .iter()
        .map(|host| format!("{}={}", host.name(), url(host)));
    let all = Vec::from_iter(all).join(",");
    for host in cluster.hosts() {
        let data = host.directory().join("etcd");
        std::fs::remove_dir_all(&data)?;
        let (name, data, url) = (host.name(), data.display(), url(host));
        let arguments = format!(
            "{restore} --name={name} --data-dir={data} --initial-advertise-peer-urls={url} --initial-cluster={all} \
             --initial-cluster-token=restored"
        );
        run(host, Part::Etcdctl, &arguments)?;
    }
    Ok(cluster.start_every_store()?)
}

/// Migrates the daemons from Consul to a new etcd, while Consul keeps running.
fn move_to_etcd(cluster: &mut Cluster, leader: &str) -> TestResult {
    let (start, log, host) = (Instant::now(), Log::default(), cluster.host(leader)?);
    let url = format!("http://{}:2379", host.store_address());
    let mut etcd = host.command(Part::Etcd.path()?);
    etcd.arg("--data-dir").arg(host.directory().join("etcd"));
    etcd.args([
        "--listen-client-urls",
        &url,
        "--advertise-client-urls",
        &url,
    ]);
    let _etcd = Process::start(etcd, &log, Path::new("/dev/null"))?;
    log.wait_for("ready to serve client requests", 0, LIMIT)?;

    stop_all(cluster, leader)?;
    let file = cluster.host(leader)?.directory().join("moved.yml");
    let (vip, key) = (cluster.vip(), cluster.key());
    let text = format!(
        "ip: {vip}\nnetmask: 24\ninterface: eth0\ntrigger-key: {key}\ndcs-type: etcd\ndcs-endpoints: [{url}]\n"
    );
    std::fs::write(&file, text)?;
    let config = format!("--config={}", file.display());
    for name in names(cluster) {
        let moved = Program::new(DAEMON).args([&config, "--hostname={host}", "--manage-vip"]);
        cluster.install_daemon(&name, moved.with_site_times())?;
    }
    start_all(cluster)?;
    let mut status = cluster.host(leader)?.command(DAEMON);
    let status = String::from_utf8(status.args(["status", &config]).output()?.stdout)?;
    for name in names(cluster) {
        let is_its_row = |line: &str| line.trim().starts_with(&name);
        assert!(status.lines().any(is_its_row), "{status}");
    }
    assert_eq!(cluster.two_holders(start..Instant::now())?, Duration::ZERO);
    Ok(())
}

fn stop_all(cluster: &mut Cluster, leader: &str) -> TestResult {
    for name in names(cluster).iter().filter(|name| *name != leader) {
        cluster.stop_daemon(name)?;
    }
    cluster.stop_daemon(leader)?;
    Ok(until("no host to have the address", LIMIT, || {
        let holders = cluster.addresses().holders(cluster.vip());
        holders
            .is_empty()
            .then_some(())
            .ok_or(format!("{holders:?}"))
    })?)
}

fn start_all(cluster: &mut Cluster) -> TestResult {
    for name in names(cluster) {
        cluster.start_daemon(&name)?;
    }
    Ok(cluster.wait_for_answers(Instant::now(), LIMIT)?)
}

fn names(cluster: &Cluster) -> Vec<String> {
    Vec::from_iter(cluster.hosts().iter().map(|host| host.name().to_owned()))
}

fn run(host: &Host, tool: Part, arguments: &str) -> TestResult {
    let mut command = host.command(tool.path()?);
    let output = command.args(arguments.split_whitespace()).output()?;
    assert!(output.status.success(), "{arguments}: {output:?}");
    Ok(())
}
