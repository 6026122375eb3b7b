//! Tests that the daemon shuts down in the same way in election mode and in Patroni mode
//! (`follow`).

use std::error::Error;
use std::fs;
use std::os::unix::net::UnixDatagram;

use libtest_mimic::Trial;
use nix::sys::signal::Signal;
use vip_lab::cluster::Host;
use vip_lab::process::{Log, Process};
use vip_lab::time::until;

use crate::DAEMON;
use crate::single_host::{Daemon, LIMIT, Test, ends_with, release_lock, run, shown, until_up};

type TestResult<T = ()> = Result<T, Box<dyn Error>>;

#[derive(Clone, Copy)]
enum Role {
    Elector,
    Follower,
}

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 4] = [
        ("stopping_elector_waits_for_slow_hook", |_, host| {
            slow_hook(host, Role::Elector)
        }),
        ("stopping_follower_waits_for_slow_hook", |_, host| {
            slow_hook(host, Role::Follower)
        }),
        ("stopping_elector_exits_on_second_signal", |_, host| {
            told_twice(host, Role::Elector)
        }),
        ("stopping_follower_exits_on_second_signal", |_, host| {
            told_twice(host, Role::Follower)
        }),
    ];
    tests
        .map(|(name, test)| Trial::test(name, move || run(test)))
        .into()
}

/// Starts a daemon, and waits until it has the VIP. Returns the daemon, and the socket that
/// receives its systemd notifications.
fn holder(host: &Host, role: Role, options: &str) -> TestResult<(Daemon, UnixDatagram)> {
    let [file, socket] = ["stops.yml", "notify"].map(|name| host.directory().join(name));
    let group = "ip: 10.77.0.200/24\ninterface: eth0\ndcs-type: consul\ndcs-endpoints: [http://127.0.0.1:8500]\n\
                 trigger-key: service/demo/leader\ntrigger-value: web1";
    fs::write(&file, format!("{group}\nvip-elector: {{{options}}}\n"))?;
    let systemd = UnixDatagram::bind(&socket)?;
    systemd.set_nonblocking(true)?;
    let mut command = host.command(DAEMON);
    match role {
        Role::Elector => {
            release_lock(host)?;
            command.arg("--manage-vip")
        }
        Role::Follower => {
            host.agent().put("/v1/kv/service/demo/leader", "web1")?;
            command.arg("follow")
        }
    };
    command
        .arg("--config")
        .arg(file)
        .env("NOTIFY_SOCKET", socket);
    let log = Log::default();
    let process = Process::start(command, &log, &host.directory().join("daemon.log"))?;
    log.wait_for("address added", 0, LIMIT)?;
    until_notified(&systemd, "READY=1")?;
    Ok((Daemon { process, log }, systemd))
}

fn until_notified(systemd: &UnixDatagram, text: &str) -> TestResult {
    Ok(until(text, LIMIT, || {
        let mut output = [0; 1024];
        let length = systemd
            .recv(&mut output)
            .map_err(|error| error.to_string())?;
        let output = String::from_utf8_lossy(&output[..length]).into_owned();
        output.contains(text).then_some(()).ok_or(output)
    })?)
}

fn slow_hook(host: &Host, role: Role) -> TestResult {
    let hooks = "on-leader: exit 0, on-standby: sleep 55, hook-timeout: 60s";
    let (mut daemon, systemd) = holder(host, role, hooks)?;
    daemon.log.wait_for("hook done", 0, LIMIT)?;
    daemon.process.signal(Signal::SIGTERM)?;
    until_notified(&systemd, "STOPPING=1")?;
    until_notified(&systemd, "EXTEND_TIMEOUT_USEC=125000000")?;
    assert_eq!(shown(host)?, [""; 0]);
    daemon.process.signal(Signal::SIGTERM)?;
    ends_with(&mut daemon, 0)?;
    let output = daemon.log.wait_for("exited before the last hook", 0, LIMIT);
    assert!(output.is_ok(), "{}", daemon.log.tail(20));
    Ok(())
}

fn told_twice(host: &Host, role: Role) -> TestResult {
    let (mut daemon, _systemd) = holder(host, role, "")?;
    // Send both signals while the daemon is frozen, so that the second is pending before the
    // shutdown can finish.
    for signal in [
        Signal::SIGSTOP,
        Signal::SIGTERM,
        Signal::SIGINT,
        Signal::SIGCONT,
    ] {
        daemon.process.signal(signal)?;
        if signal == Signal::SIGSTOP {
            until("the daemon to freeze", LIMIT, || {
                match daemon.process.status_field("State") {
                    Ok(Some(state)) if state.contains('T') => Ok(()),
                    other => Err(format!("{other:?}")),
                }
            })?;
        }
    }
    ends_with(&mut daemon, 1)?;
    daemon.log.wait_for("exited without", 0, LIMIT)?;
    until_up(host, false)
}
