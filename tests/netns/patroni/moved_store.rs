//! Tests of `vip-elector follow` when Patroni's keys have moved to a rebuilt store, or are not in
//! the configured store at all.

use std::error::Error;
use std::io::Write;
use std::net::TcpListener;

use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use vip_lab::cluster::{Cluster, Host};
use vip_lab::parts;
use vip_lab::process::{Log, Process};

use crate::DAEMON;
use crate::patroni::single_follower::{choose, follow, request};
use crate::single_host::{LIMIT, ends_with, run, until_up};

type TestResult<T = ()> = Result<T, Box<dyn Error>>;

const ETCD: &str = "http://127.0.0.1:23790";

pub(crate) fn trials() -> Vec<Trial> {
    vec![
        Trial::test("follower_moves_with_patroni_to_rebuilt_etcd", || {
            run(rebuilt)
        }),
        Trial::test(
            "replica_follower_refuses_store_without_patroni_keys",
            || run(elsewhere),
        ),
    ]
}

/// Starts a new single-member etcd cluster in which Patroni's leader key names `leader`.
fn etcd(host: &Host, leader: &str) -> TestResult<Process> {
    let (mut command, log) = (host.command(parts::etcd()?), Log::default());
    command
        .args([
            "--listen-client-urls",
            ETCD,
            "--advertise-client-urls",
            ETCD,
        ])
        .args(["--initial-cluster-token", leader, "--data-dir"])
        .arg(host.directory().join(format!("etcd-{leader}")));
    let process = Process::start(command, &log, &host.directory().join("etcd.log"))?;
    log.wait_for("ready to serve client requests", 0, LIMIT)?;
    let put = ["--endpoints", ETCD, "put", "/service/pg/leader", leader];
    let output = host.command(parts::etcdctl()?).args(put).output()?;
    assert!(output.status.success(), "{output:?}");
    Ok(process)
}

fn rebuilt(_: &Cluster, host: &Host) -> TestResult {
    let mut first = etcd(host, "web2")?;
    let daemon = follow(
        host,
        &[("VIP_DCS_TYPE", "etcd"), ("VIP_DCS_ENDPOINTS", ETCD)],
    )?;
    daemon.log.wait_for("web2 is the leader", 0, LIMIT)?;
    first.signal(Signal::SIGKILL)?;
    let _ = first.wait(LIMIT)?;
    let _second = etcd(host, "web1")?;
    until_up(host, true)?;
    let status = host.command(DAEMON).arg("status").output()?;
    assert!(status.status.success(), "{status:?}");
    Ok(())
}

fn elsewhere(_: &Cluster, host: &Host) -> TestResult {
    let patroni = host
        .namespace()
        .enter(|| TcpListener::bind("127.0.0.1:8008"))??;
    std::thread::spawn(move || {
        let body = r#"{"state": "running", "role": "replica", "patroni": {"scope": "pg"}}"#;
        for mut client in patroni.incoming().take(1000).flatten() {
            let _ = request(&client).and_then(|_| write!(client, "HTTP/1.0 503 No\r\n\r\n{body}"));
        }
    });
    let mut daemon = follow(host, &[])?;
    ends_with(&mut daemon, 1)?;
    daemon.log.wait_for("dcs-type: patroni", 0, LIMIT)?;
    choose(host, "web2")?;
    follow(host, &[])?
        .log
        .wait_for("web2 is the leader", 0, LIMIT)?;
    Ok(())
}
