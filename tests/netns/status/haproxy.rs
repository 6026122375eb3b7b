//! Tests that a real HAProxy, configured as the manual describes, sends its clients to the current
//! leader.

use std::error::Error;
use std::fs;
use std::path::Path;

use libtest_mimic::{Failed, Trial};
use vip_elector::status::Report;
use vip_lab::cluster::{Cluster, Fault, Setup};
use vip_lab::parts::Part;
use vip_lab::process::{Log, Process};
use vip_lab::time::until;
use vip_lab::{drill, parts};

use crate::single_host::LIMIT;
use crate::site_daemon;
use crate::status::http_endpoints::curl;

/// Returns the HAProxy test, which is marked as ignored if HAProxy is not installed.
pub(crate) fn trials() -> Vec<Trial> {
    let follows = Trial::test("haproxy_clients_follow_leader", || {
        let program = site_daemon().args(["--listen=0.0.0.0:8548"]);
        Setup::new()
            .daemon(program)
            .run(follows)
            .map_err(Failed::from)
    });
    let missing = Part::Haproxy.path().is_err();
    vec![
        follows
            .with_kind("needs haproxy")
            .with_ignored_flag(missing),
    ]
}

fn follows(cluster: &mut Cluster, leader: &str) -> Result<(), Box<dyn Error>> {
    let directory = cluster.host(leader)?.directory().to_owned();
    let file = directory.join("haproxy.cfg");
    fs::write(&file, configuration(cluster)?)?;
    let mut haproxy = cluster.client().command(parts::haproxy()?);
    haproxy.arg("-db").arg("-f").arg(&file);
    let log = Log::default();
    let _haproxy = Process::start(haproxy, &log, &directory.join("haproxy.log"))?;
    until_led(cluster, leader, &log)?;

    let outcome = drill::run(cluster, Fault::Stop, leader, |_| {})?;
    assert!(outcome.is_good(), "{outcome:?}");
    let next = cluster.settle(LIMIT)?;
    assert_ne!(next, leader);
    until_led(cluster, &next, &log)
}

/// Returns an HAProxy configuration with the manual's health check lines and one backend server per
/// host. The backends are the daemons' own status ports, because `/status` shows which host
/// responded.
fn configuration(cluster: &Cluster) -> Result<String, Box<dyn Error>> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/monitoring.md");
    let page = fs::read_to_string(page)?;
    let line = |begin: &str| {
        let found = page.lines().find(|line| line.trim().starts_with(begin));
        found.ok_or_else(|| format!("docs/monitoring.md has no {begin:?}"))
    };
    let mut text = format!(
        "global\n    nbthread 1\n\
         defaults\n    mode http\n    timeout connect 5s\n    timeout client 5s\n    timeout server 5s\n\
         frontend in\n    bind 127.0.0.1:8000\n    default_backend web\n\
         backend web\n{}\n{}\n",
        line("option httpchk")?,
        line("default-server check")?
    );
    for host in cluster.hosts() {
        text += &format!("    server {} {}:8548\n", host.name(), host.address());
    }
    Ok(text)
}

/// Waits until a request through HAProxy reaches `leader`.
fn until_led(cluster: &Cluster, leader: &str, log: &Log) -> Result<(), Box<dyn Error>> {
    let waited = until("a client to get to the leader", LIMIT, || {
        let answer = curl(
            cluster.client().command("curl"),
            &["http://127.0.0.1:8000/status"],
        );
        let answer = answer.map_err(|error| error.to_string())?;
        let report: Report = serde_json::from_str(&answer.body)
            .map_err(|_| format!("{}: {}", answer.code, answer.body))?;
        match report.groups.as_slice() {
            [group] if group.value == leader => Ok(()),
            groups => Err(format!("{groups:?}")),
        }
    });
    Ok(waited.map_err(|error| format!("{error}\n{}", log.tail(20)))?)
}
