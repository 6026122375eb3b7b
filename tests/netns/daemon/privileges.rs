//! Uses `/proc` to check which privileges the daemon keeps, and what its child processes inherit.

use std::error::Error;
use std::fs;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::Command;

use libtest_mimic::Trial;
use vip_lab::cluster::{Cluster, Host};
use vip_lab::process::{Log, Process};
use vip_lab::time::until;

use crate::DAEMON;
use crate::single_host::{LIMIT, Test, command, release_lock, run};

/// CAP_NET_ADMIN and CAP_NET_RAW are 12 and 13 in linux/capability.h.
const NET_ADMIN_AND_RAW: u64 = 1 << 12 | 1 << 13;

/// Variables that a health command must not inherit.
const SECRETS: [&str; 4] = [
    "CONSUL_HTTP_TOKEN",
    "CONSUL_HTTP_TOKEN_FILE",
    "CONSUL_HTTP_AUTH",
    "CREDENTIALS_DIRECTORY",
];

pub(crate) fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 2] = [
        (
            "daemon_drops_unneeded_privileges_before_first_consul_response",
            little_from_the_start,
        ),
        ("command_in_container_finds_settings_of_pid_1", in_container),
    ];
    tests
        .map(|(name, test)| Trial::test(name, move || run(test)))
        .into()
}

/// Runs `status` in a container where the daemon is PID 1. Root has only CAP_NET_ADMIN and
/// CAP_NET_RAW there, so it cannot read the daemon's environment.
fn in_container(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let script = r#"for _ in $(seq 40); do sleep 0.5; "$0" status; done & exec "$0" "$@""#;
    let container = "--pid --fork --kill-child --mount-proc setpriv --bounding-set=-all,+net_admin,+net_raw --inh-caps=-all sh -c";
    let arguments = Vec::from_iter(container.split(' ').chain([script, DAEMON, "--manage-vip"]));
    release_lock(host)?;
    let (log, command) = (Log::default(), command(host, "unshare", &arguments));
    let _container = Process::start(command, &log, &host.directory().join("container.log"))?;
    log.wait_for("no standby", 0, LIMIT)?;
    Ok(())
}

/// Checks that the daemon drops its privileges before it receives any network input. Consul is
/// replaced by a socket that accepts a connection and never responds.
fn little_from_the_start(_: &Cluster, host: &Host) -> Result<(), Box<dyn Error>> {
    let elector = Asking::start(host, &[])?;
    elector.has(0)?;
    assert_eq!(
        elector.process.status_field("VmLck")?.as_deref(),
        Some("0 kB")
    );
    let pid = elector.process.id();
    assert!(
        !others_see(pid)?,
        "another process of the user sees its environment"
    );
    let ordinary = Process::start(unprivileged("sleep", &["60"]), &Log::default(), null())?;
    until(
        "the environment of an ordinary process",
        LIMIT,
        || match others_see(ordinary.id()) {
            Ok(true) => Ok(()),
            Ok(false) => Err("it is not known".to_owned()),
            Err(error) => Err(error.to_string()),
        },
    )?;
    drop(elector);

    let seen = host.directory().join("seen");
    let look = format!(
        "{{ cat /proc/self/status; env; }} > {0}.new && mv {0}.new {0}",
        seen.display()
    );
    let manager = Asking::start(host, &["--manage-vip", &format!("--health-command={look}")])?;
    manager.has(NET_ADMIN_AND_RAW)?;
    let inherited = until("the health command", LIMIT, || {
        fs::read_to_string(&seen).map_err(|error| error.to_string())
    })?;
    for set in ["CapInh", "CapPrm", "CapEff", "CapAmb"] {
        assert_eq!(bits(&inherited, set)?, 0, "{set} of a health command");
    }
    assert_ne!(
        manager.process.status_field("VmLck")?.as_deref(),
        Some("0 kB")
    );
    assert_eq!(locked(&inherited), Some("0"), "{inherited}");
    assert!(inherited.contains("KEPT=kept"), "{inherited}");
    for secret in SECRETS {
        assert!(!inherited.contains(secret), "{inherited}");
    }
    Ok(())
}

fn locked(status: &str) -> Option<&str> {
    status.split_once("VmLck:")?.1.split_whitespace().next()
}

/// A daemon that is blocked on its first request to a mock Consul that never responds.
struct Asking {
    process: Process,
    _consul: std::os::unix::net::UnixStream,
}

impl Asking {
    fn start(host: &Host, arguments: &[&str]) -> Result<Self, Box<dyn Error>> {
        let socket = host.directory().join("silent.sock");
        let _ = fs::remove_file(&socket);
        let consul = UnixListener::bind(&socket)?;
        consul.set_nonblocking(true)?;
        let file = host.directory().join("vip-manager.yml");
        // Start with the highest possible limit for core dumps, so that the daemon has to turn them
        // off.
        let script = "ulimit -S -c $(ulimit -H -c) && exec \"$0\" \"$@\"";
        let mut command = host.command("sh");
        command
            .args(["-c", script, DAEMON])
            .arg(format!("--vip-manager-config={}", file.display()))
            .arg(format!("--addr=unix://{}", socket.display()))
            .args(arguments)
            .envs(SECRETS.map(|name| (name, "none")))
            .env("KEPT", "kept");
        let log = Log::default();
        let process = Process::start(command, &log, &host.directory().join("daemon.log"))?;
        let (consul, _) = until("the daemon to ask", LIMIT, || {
            consul
                .accept()
                .map_err(|error| format!("{error}\n{}", log.tail(20)))
        })?;
        Ok(Self {
            process,
            _consul: consul,
        })
    }

    /// Checks that the daemon has exactly these capabilities, cannot gain others or pass any on,
    /// and writes no core dump.
    fn has(&self, capabilities: u64) -> Result<(), Box<dyn Error>> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process.id()))?;
        for (set, expected) in [
            ("CapEff", capabilities),
            ("CapPrm", capabilities),
            ("CapBnd", capabilities),
            ("CapInh", 0),
            ("CapAmb", 0),
            ("NoNewPrivs", 1),
        ] {
            assert_eq!(bits(&status, set)?, expected, "{set} in {status}");
        }
        let limits = fs::read_to_string(format!("/proc/{}/limits", self.process.id()))?;
        let core = limits
            .lines()
            .find_map(|line| line.strip_prefix("Max core file size"))
            .and_then(|line| line.split_whitespace().next());
        assert_eq!(core, Some("0"), "{limits}");
        Ok(())
    }
}

/// Parses the hexadecimal field `name` from the contents of `/proc/PID/status`.
fn bits(status: &str, name: &str) -> Result<u64, Box<dyn Error>> {
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
        .ok_or_else(|| format!("no {name} in {status}"))?;
    Ok(u64::from_str_radix(line.trim(), 16)?)
}

/// Returns whether another process of the same user, without capabilities, can read the process's
/// environment.
fn others_see(pid: u32) -> Result<bool, Box<dyn Error>> {
    let environment = format!("/proc/{pid}/environ");
    Ok(unprivileged("cat", &[&environment])
        .output()?
        .status
        .success())
}

fn unprivileged(program: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new("setpriv");
    command
        .args(["--bounding-set=-all", "--inh-caps=-all", program])
        .args(arguments);
    command
}

fn null() -> &'static Path {
    Path::new("/dev/null")
}
