//! Tests of the store's list of a group's hosts. A host that is off must be shown as missing, and a
//! switchover to a host must end its hold-down (the penalty for repeatedly losing the VIP).

use std::error::Error;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use libtest_mimic::Trial;
use vip_lab::cluster::{Cluster, Fault, Setup, Store};
use vip_lab::time::until;

use crate::{DAEMON, site_daemon};

type TestResult<T = ()> = Result<T, Box<dyn Error>>;
type Test = fn(&mut Cluster, &str) -> TestResult;

const LIMIT: Duration = Duration::from_secs(30);

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Store, Test); 3] = [
        (
            "offline_host_is_reported_missing_until_retired",
            Store::Consul,
            missing,
        ),
        (
            "on_etcd_offline_host_is_reported_missing_until_retired",
            Store::Etcd,
            missing,
        ),
        (
            "switchover_overrides_flap_damping_of_target_host",
            Store::Consul,
            paused,
        ),
    ];
    let trials = tests.map(|(name, store, test)| {
        let program = site_daemon().args(["--listen=127.0.0.1:8548"]);
        let setup = Setup::new().store(store).store_apart().daemon(program);
        Trial::test(name, move || Ok(setup.run(test)?))
    });
    trials.into()
}

/// Runs `vip-elector` on `host`, and returns its output with whitespace collapsed to single spaces.
/// The result is `Err` if the command fails.
pub(crate) fn run(cluster: &Cluster, host: &str, words: &[&str]) -> Result<String, String> {
    let host = cluster.host(host).map_err(|error| error.to_string())?;
    let output = host
        .command(DAEMON)
        .args(words)
        .output()
        .map_err(|error| error.to_string())?;
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let printed = Vec::from_iter(printed.split_whitespace()).join(" ");
    output
        .status
        .success()
        .then(|| printed.clone())
        .ok_or(printed)
}

fn until_status(cluster: &Cluster, host: &str, is_so: impl Fn(&str) -> bool) -> TestResult {
    until("status to show it", LIMIT, || {
        run(cluster, host, &["status"])
            .and_then(|printed| is_so(&printed).then_some(()).ok_or(printed))
    })?;
    Ok(())
}

fn until_missed(cluster: &Cluster, host: &str, count: usize) -> TestResult {
    let line = format!(
        "vip_elector_missing_hosts{{group=\"{}\"}} {count}",
        cluster.key()
    );
    let metrics = || -> std::io::Result<String> {
        let (mut stream, mut text) = (TcpStream::connect("127.0.0.1:8548")?, String::new());
        stream.write_all(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n")?;
        stream.read_to_string(&mut text).map(|_| text)
    };
    let namespace = cluster.host(host)?.namespace();
    until(&line, LIMIT, || match namespace.enter(metrics) {
        Ok(Ok(text)) if text.contains(&line) => Ok(()),
        other => Err(format!("{other:?}")),
    })?;
    Ok(())
}

fn missing(cluster: &mut Cluster, leader: &str) -> TestResult {
    let other = cluster
        .others(leader)
        .next()
        .ok_or("one host")?
        .name()
        .to_owned();
    for fault in [Fault::Stop, Fault::Kill] {
        until("every host to be a standby", LIMIT, || cluster.ready())?;
        let refused = run(cluster, leader, &["retire", &other]);
        assert!(
            refused
                .as_ref()
                .is_err_and(|error| error.contains("still appears to be running")),
            "{refused:?}"
        );
        // Give the leader time to record the host; it checks for new hosts once a second.
        std::thread::sleep(Duration::from_secs(3));
        cluster.inject(fault, &other)?;
        until_status(cluster, leader, |printed| {
            printed.contains(&format!("{other} missing"))
        })?;
        until_missed(cluster, leader, 1)?;
        assert!(run(cluster, leader, &["status", "--json"])?.contains(r#""role": "absent""#));

        run(cluster, leader, &["retire", &other])?;
        until_status(cluster, leader, |printed| {
            !printed.contains(&format!("{other} missing")) && !printed.contains("unfit")
        })?;
        until_missed(cluster, leader, 0)?;
        cluster.repair(fault, &other)?;
    }
    Ok(())
}

/// Makes the leader lose the VIP three times, switching back to it each time. From the second loss
/// on, its hold-down would outlast the `switchover` command's timeout unless the command ends it.
fn paused(cluster: &mut Cluster, leader: &str) -> TestResult {
    for _ in 0..3 {
        until("every host to be a standby", LIMIT, || cluster.ready())?;
        let namespace = cluster.host(leader)?.namespace();
        namespace.ip(&["link", "set", "eth0", "down"])?;
        until_status(cluster, leader, |printed| {
            !printed.contains(&format!("{leader} leads"))
        })?;
        namespace.ip(&["link", "set", "eth0", "up"])?;
        run(cluster, leader, &["switchover", leader])?;
    }
    Ok(())
}
