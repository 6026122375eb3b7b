//! Helpers for single-host tests that start the daemon themselves, against a real Consul and a real
//! kernel.

use std::error::Error;
use std::process::Command;
use std::time::Duration;

use libtest_mimic::Failed;
use vip_lab::cluster::{Cluster, Host, Setup};
use vip_lab::process::{Log, Process};
use vip_lab::time::until;

use crate::{DAEMON, LOCK_FLAG};

pub(crate) type Test = fn(&Cluster, &Host) -> Result<(), Box<dyn Error>>;

/// The timeout for waits. It is generous enough for a busy machine; passing tests do not reach it.
pub(crate) const LIMIT: Duration = Duration::from_secs(20);

const VIP: &str = "10.77.0.200";

pub(crate) fn run(test: Test) -> Result<(), Failed> {
    run_on(Setup::new(), test)
}

/// Runs `test` on the only host of a cluster built from `setup`.
pub(crate) fn run_on(setup: Setup, test: Test) -> Result<(), Failed> {
    let on_host = |cluster: &mut Cluster| test(cluster, cluster.host("web1")?);
    setup.hosts(1).run_unsettled(on_host).map_err(Failed::from)
}

/// A running daemon and its log.
pub(crate) struct Daemon {
    pub(crate) process: Process,
    pub(crate) log: Log,
}

pub(crate) fn command(host: &Host, program: &str, arguments: &[&str]) -> Command {
    let mut command = host.command(program);
    command
        .args(arguments)
        .arg("--addr=127.0.0.1:8500")
        .arg(format!(
            "--vip-manager-config={}",
            host.directory().join("vip-manager.yml").display()
        ));
    command
}

pub(crate) fn start(host: &Host, arguments: &[&str]) -> Result<Daemon, Box<dyn Error>> {
    let log = Log::default();
    let command = command(host, DAEMON, arguments);
    let process = Process::start(command, &log, &host.directory().join("daemon.log"))?;
    Ok(Daemon { process, log })
}

/// Writes the trigger key as a cleanly stopped leader leaves it, so that the next daemon can take
/// the lock without waiting.
pub(crate) fn release_lock(host: &Host) -> Result<(), Box<dyn Error>> {
    let free = format!("/v1/kv/service/demo/leader?flags={LOCK_FLAG}");
    host.agent().put(&free, "")?;
    Ok(())
}

/// Releases the lock, starts a daemon, and waits until the daemon has added the VIP.
pub(crate) fn lead(host: &Host, arguments: &[&str]) -> Result<Daemon, Box<dyn Error>> {
    release_lock(host)?;
    let daemon = start(host, &[&["--manage-vip"], arguments].concat())?;
    until_up(host, true)?;
    // The VIP appears in the kernel before it is logged. Wait for the log line too, because callers
    // use the log's current length as an offset.
    daemon.log.wait_for("address added", 0, LIMIT)?;
    Ok(daemon)
}

pub(crate) fn ends_with(daemon: &mut Daemon, code: i32) -> Result<(), Box<dyn Error>> {
    let status = daemon.process.wait(LIMIT)?;
    assert_eq!(status.code(), Some(code), "{}", daemon.log.tail(20));
    Ok(())
}

/// Returns the lines of `ip -o address` that contain the VIP.
pub(crate) fn shown(host: &Host) -> Result<Vec<String>, Box<dyn Error>> {
    let all = host.namespace().ip(&["-o", "address", "show"])?;
    Ok(all
        .lines()
        .filter(|line| line.contains(VIP))
        .map(str::to_owned)
        .collect())
}

pub(crate) fn until_up(host: &Host, up: bool) -> Result<(), Box<dyn Error>> {
    let what = if up {
        "the address to come up"
    } else {
        "the address to go"
    };
    Ok(until(what, LIMIT, || match shown(host) {
        Ok(lines) if lines.is_empty() != up => Ok(()),
        Ok(lines) => Err(format!("{lines:?}")),
        Err(error) => Err(error.to_string()),
    })?)
}
