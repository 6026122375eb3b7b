//! Pure: evaluates this host for `doctor`: the daemon's privileges, other programs that move VIPs,
//! and the clock.

use std::net::SocketAddr;
use std::time::Duration;

use super::report::{Findings, NO_DAEMON, Subject};
use super::{AS_ROOT, DaemonProcess};
use crate::process::privileges::DROP_IN;

/// What is known about this host.
#[derive(Clone, Debug)]
pub(crate) struct HostFacts {
    /// The store's name, as printed in messages.
    pub store_name: &'static str,
    /// Whether the daemon manages the virtual IPs on this host (`--manage-vip`).
    pub manage_vip: bool,
    /// Whether this process has the daemon's rights: it runs as root or as the daemon's user.
    pub is_daemons_user: bool,
    /// The capabilities that `--manage-vip` needs and this process lacks.
    pub missing_capabilities: Result<Vec<String>, String>,
    /// Whether `--kernel-lease=off` is set on a kernel that is too old for it. In that mode, the
    /// daemon recognises its own VIPs by the protocol ID on each address, which needs Linux 5.18.
    pub lacks_protocol_ids: bool,
    /// The path of the runtime directory, and an error message if it is not writable.
    pub runtime_directory: (String, Result<(), String>),
    /// Whether the disk of the runtime directory is full.
    pub runtime_full: bool,
    /// Each group's name, with the daemon that runs for the group.
    pub daemons: Vec<(String, DaemonProcess)>,
    /// Other vip-elector daemons that read one of the same configuration files but use another
    /// runtime directory.
    pub second_daemons: Vec<Process>,
    /// Whether this user can see the processes of other users.
    pub sees_processes: bool,
    /// Running programs, such as keepalived, that could manage the same VIP.
    pub competitors: Vec<Process>,
    /// The UDP address for heartbeats, and whether its port is in use. `None` if heartbeats are
    /// disabled. `Some((address, None))` means that we could not find out whether the port is in
    /// use.
    pub heartbeats: Option<(SocketAddr, Option<bool>)>,
    /// Whether the running daemon owns the heartbeat port; `None` if that cannot be determined.
    pub daemon_has_port: Option<bool>,
    /// The process ID of another vip-elector daemon, serving different groups, that occupies the
    /// UDP port for heartbeats, if any.
    pub other_daemon_on_port: Option<u32>,
    /// Whether this host supports a fast takeover from a dead leader; `None` if that does not
    /// apply, as when the daemon manages no VIP.
    pub takeover: Option<Takeover>,
    /// The kernel's clock source.
    pub clock_source: Option<String>,
    /// How long this host was suspended since it was booted.
    pub suspended: Duration,
}

impl HostFacts {
    /// Returns the process id of the running daemon, if this user can see one.
    pub(super) fn daemon(&self) -> Option<u32> {
        self.daemons.iter().find_map(|(_, pid)| *pid.as_ref().ok()?)
    }

    /// Describes a conflict over the heartbeat port. Returns two texts: who is using the port
    /// instead of our daemon, and how to fix that. `option` says how to choose another port.
    pub(super) fn port_conflict(&self, option: &str) -> (String, String) {
        match self.other_daemon_on_port {
            Some(pid) => (
                format!("another vip-elector daemon (process {pid})"),
                format!("give each daemon on this host its own port: {option}"),
            ),
            None => (
                "another program".to_owned(),
                format!("free the port (`ss -ulnp` shows its owner), or {option}"),
            ),
        }
    }

    /// Returns whether a daemon runs, or may run hidden from this user.
    pub(super) fn daemon_may_run(&self) -> bool {
        self.daemons.iter().any(|(_, pid)| *pid != Ok(None))
    }
}

/// Whether this host supports a fast takeover from a dead leader and, if not, why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Takeover {
    /// A fast takeover is possible: the kernel supports the nftables fence, which blocks a dead
    /// leader's VIP.
    Fast,
    /// The configuration rules out a fast takeover. Contains the reason, such as "lock-delay is
    /// set".
    Setting(&'static str),
    /// The kernel lacks the feature `missing`, which the nftables fence needs.
    KernelLacks {
        missing: String,
        /// Whether the missing feature is a loadable kernel module.
        is_module: bool,
    },
    /// The kernel does not allow this process to change nftables, or to open packet sockets.
    Forbidden,
    /// The kernel rejected the nftables fence with the given error.
    Refused(String),
}

/// A running program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    /// The process name, from `/proc/PID/comm`.
    pub name: String,
    pub pid: u32,
    /// Whether the process is known to be in this host's network namespace, rather than possibly in
    /// a container.
    pub is_here: bool,
}

/// Adds the findings about a host in election mode.
pub(crate) fn evaluate(facts: &HostFacts, findings: &mut Findings) {
    evaluate_daemons(facts, findings);
    evaluate_capabilities(facts, findings);
    evaluate_other_programs(facts, findings);
    evaluate_runtime(facts, findings);
    evaluate_heartbeats(facts, findings);
    let cost = "a failover is slower, because the standbys must detect the failure and then wait for the lock-delay (3 s by default)";
    evaluate_takeover(facts, cost, findings);
    evaluate_clock(facts, findings);
}

/// Adds the findings about a host in Patroni mode. The caller checks for competing programs and for
/// the UDP port.
pub(super) fn evaluate_follower(facts: &HostFacts, findings: &mut Findings) {
    evaluate_daemons(facts, findings);
    if facts.manage_vip {
        evaluate_capabilities(facts, findings);
    }
    let cost = "if this host fails as the primary, the new primary waits for the lock-delay (4 s by default) instead of 1 s";
    evaluate_takeover(facts, cost, findings);
    evaluate_clock(facts, findings);
}

fn evaluate_daemons(facts: &HostFacts, findings: &mut Findings) {
    let mut all_seen = true;
    for (group, daemon) in &facts.daemons {
        match daemon {
            Ok(Some(pid)) => findings.ok(
                Subject::Daemon,
                format!("the daemon for {group} is running (process {pid})"),
            ),
            Ok(None) => findings.ok(Subject::Daemon, format!("{NO_DAEMON} for {group} yet")),
            Err(why) => {
                all_seen = false;
                let what = format!("cannot check whether a daemon is running for {group}: {why}");
                findings.unknown(Subject::Daemon, what, AS_ROOT);
            }
        }
    }
    // Report duplicate daemons only if every group's daemon was identified. Otherwise an apparent
    // duplicate may be the real daemon.
    for Process { pid, is_here, .. } in facts.second_daemons.iter().filter(|_| all_seen) {
        let what = format!(
            "process {pid} is a second vip-elector with the same config file but a different runtime directory"
        );
        if *is_here {
            let remedy = "stop one of the two daemons; each would remove the other's VIP";
            findings.problem(Subject::Daemon, what, remedy);
        } else {
            findings.unknown(
                Subject::Daemon,
                format!("{what}, possibly in a container"),
                AS_ROOT,
            );
        }
    }
}

fn evaluate_capabilities(facts: &HostFacts, findings: &mut Findings) {
    if !facts.manage_vip {
        return findings.ok(
            Subject::Privileges,
            "no capabilities are needed without --manage-vip",
        );
    }
    if facts.lacks_protocol_ids {
        findings.problem(
            Subject::Kernel,
            "--kernel-lease=off needs Linux 5.18 or later, which marks addresses as vip-elector's own",
            "omit --kernel-lease, or set it to auto",
        );
    }
    let missing = match &facts.missing_capabilities {
        Ok(missing) if missing.is_empty() => {
            return findings.ok(
                Subject::Privileges,
                "CAP_NET_ADMIN and CAP_NET_RAW are available",
            );
        }
        Ok(missing) => format!("this user lacks {}", missing.join(" and ")),
        Err(why) => return findings.unknown(Subject::Privileges, why, AS_ROOT),
    };
    if let Some(pid) = facts.daemon() {
        // A running daemon has the capabilities, or it would not have started.
        findings.ok(
            Subject::Privileges,
            format!("process {pid} has CAP_NET_ADMIN and CAP_NET_RAW"),
        );
    } else if facts.is_daemons_user {
        findings.warning(
            Subject::Privileges,
            missing,
            format!("--manage-vip needs these capabilities; run the daemon as root, or {DROP_IN}"),
        );
    } else {
        findings.unknown(
            Subject::Privileges,
            format!("{missing}; cannot check the capabilities of the daemon's user"),
            AS_ROOT,
        );
    }
}

fn evaluate_other_programs(facts: &HostFacts, findings: &mut Findings) {
    if !facts.sees_processes {
        return findings.unknown(
            Subject::Rivals,
            "cannot check for other programs that manage VIPs, because /proc hides other users' processes",
            AS_ROOT,
        );
    }
    if facts.competitors.is_empty() && facts.manage_vip {
        findings.ok(
            Subject::Rivals,
            "no other program that manages VIPs is running",
        );
    }
    for Process { name, pid, is_here } in &facts.competitors {
        let what = format!("{name} is running on this host (process {pid})");
        match (name.as_str(), facts.manage_vip) {
            ("vip-manager", false) => {
                findings.ok(Subject::Rivals, format!("{what} and manages the VIP"));
            }
            (_, _) if !is_here => {
                findings.unknown(
                    Subject::Rivals,
                    format!("{what}, possibly in a container"),
                    AS_ROOT,
                );
            }
            ("vip-manager", true) => findings.problem(
                Subject::Rivals,
                format!("{what}, but vip-elector also manages the VIP (--manage-vip)"),
                "stop and disable vip-manager on all hosts, or omit --manage-vip on all hosts",
            ),
            (_, _) => findings.warning(
                Subject::Rivals,
                what,
                "check that this program does not manage the same VIP",
            ),
        }
    }
    if !facts.manage_vip
        && !facts
            .competitors
            .iter()
            .any(|competitor| competitor.name == "vip-manager")
    {
        findings.warning(
            Subject::Rivals,
            "nothing manages the VIP on this host: vip-manager is not running, and --manage-vip is not set",
            "start vip-manager, or set --manage-vip on all hosts",
        );
    }
}

fn evaluate_runtime(facts: &HostFacts, findings: &mut Findings) {
    let (path, writable) = &facts.runtime_directory;
    match writable {
        _ if facts.runtime_full => findings.warning(
            Subject::Runtime,
            format!("the file system of {path} is full, so recovery from a daemon restart or crash takes longer"),
            format!("free up space; check `df {path}` and `df -i {path}`"),
        ),
        Ok(()) => findings.ok(Subject::Runtime, format!("{path} is writable")),
        Err(why) if !facts.is_daemons_user => findings.unknown(
            Subject::Runtime,
            format!("cannot check whether the daemon can write to {path}; for the current user, {why}"),
            AS_ROOT,
        ),
        Err(why) => findings.warning(
            Subject::Runtime,
            format!(
                "{path}: {why}; recovery from a crash takes longer, and a duplicate daemon is not detected"
            ),
            "run doctor as the daemon's user; to create the directory, set RuntimeDirectory=vip-elector in the unit",
        ),
    }
}

pub(super) fn evaluate_listen(unserved: Option<SocketAddr>, findings: &mut Findings) {
    if let Some(listen) = unserved {
        findings.warning(
            Subject::Listen,
            format!("the daemon is not listening on TCP {listen}, so its metrics are unavailable"),
            "set `listen` to a different free port for each daemon (`ss -tlnp` shows the ports in use), then reload",
        );
    }
}

fn evaluate_heartbeats(facts: &HostFacts, findings: &mut Findings) {
    let Some((listen, is_bound)) = facts.heartbeats else {
        return findings.ok(
            Subject::Heartbeats,
            format!(
                "heartbeats are off (--peer-watch=off), so a failover waits until {} detects the failure",
                facts.store_name
            ),
        );
    };
    let runs = facts.daemon().is_some();
    let (owner, remedy) = facts.port_conflict(match runs {
        true => "set --peer-listen to a free port and restart the daemon",
        false => "set --peer-listen on all hosts",
    });
    match is_bound {
        None => findings.unknown(
            Subject::Heartbeats,
            format!("cannot check whether UDP {listen} is free"),
            "check with `ss -uln`",
        ),
        Some(true) if runs && facts.daemon_has_port == Some(true) => {
            findings.ok(Subject::Heartbeats, format!("the daemon is listening on UDP {listen}"));
        }
        Some(true) if runs && facts.daemon_has_port == Some(false) => findings.warning(
            Subject::Heartbeats,
            format!("{owner} uses UDP {listen}, so the daemon gets no heartbeats and a failover is slower"),
            remedy,
        ),
        Some(true) if facts.daemon_may_run() => findings.unknown(
            Subject::Heartbeats,
            format!("UDP {listen} is in use; cannot check whether by the daemon or by another program"),
            AS_ROOT,
        ),
        Some(true) => findings.warning(
            Subject::Heartbeats,
            format!("{owner} uses UDP {listen}, so the daemon would get no heartbeats and a failover would be slower"),
            remedy,
        ),
        Some(false) if runs => findings.warning(
            Subject::Heartbeats,
            format!("the daemon is not listening on UDP {listen}"),
            "check the daemon's log for the cause, then restart the daemon",
        ),
        Some(false) => findings.ok(Subject::Heartbeats, format!("UDP {listen} is free")),
    }
}

fn evaluate_takeover(facts: &HostFacts, cost: &str, findings: &mut Findings) {
    let lacks_capabilities =
        !matches!(&facts.missing_capabilities, Ok(missing) if missing.is_empty());
    match &facts.takeover {
        None => {}
        Some(Takeover::Fast) => {
            findings.ok(Subject::Takeover, "the kernel supports the nftables fence, which allows a fast takeover");
        }
        Some(Takeover::Setting(setting)) => findings.ok(Subject::Takeover, format!("{setting}; {cost}")),
        Some(Takeover::KernelLacks { missing, is_module }) => findings.warning(
            Subject::Takeover,
            format!("the kernel lacks {missing}; {cost}"),
            match is_module {
                true => "run `modprobe nf_tables`, or use a kernel that has this feature",
                false => "for a faster failover, use Linux 4.18 or later with this feature; everything else works without it",
            },
        ),
        // The missing capabilities are reported separately, and must be fixed first.
        Some(Takeover::Forbidden) if lacks_capabilities => findings.unknown(
            Subject::Takeover,
            "cannot test the nftables fence without CAP_NET_ADMIN and CAP_NET_RAW",
            AS_ROOT,
        ),
        Some(Takeover::Forbidden) => findings.warning(
            Subject::Takeover,
            format!("the kernel does not let this process change nftables; {cost}"),
            "check whether a security module or a container blocks nftables",
        ),
        Some(Takeover::Refused(why)) => findings.warning(
            Subject::Takeover,
            format!("cannot create the nftables fence ({why}); {cost}"),
            "check that lo is up, then check `nft list ruleset` and the kernel log",
        ),
    }
}

fn evaluate_clock(facts: &HostFacts, findings: &mut Findings) {
    match facts.clock_source.as_deref() {
        Some(source @ ("jiffies" | "refined-jiffies" | "acpi_pm" | "hpet" | "pit")) => {
            findings.warning(
                Subject::Clock,
                format!("the kernel's clock source is {source}, which is slow or coarse"),
                "find out why the kernel does not use a better clock source: dmesg | grep -i clocksource",
            );
        }
        Some(source) => findings.ok(
            Subject::Clock,
            format!("the kernel's clock source is {source}"),
        ),
        None => findings.unknown(
            Subject::Clock,
            "cannot determine the kernel's clock source",
            "check /sys/devices/system/clocksource/clocksource0/current_clocksource",
        ),
    }
    // Allow 1 s of slack: `suspended` is the difference between two clocks that are not read at the
    // same instant.
    if facts.suspended > Duration::from_secs(1) {
        findings.warning(
            Subject::Clock,
            format!(
                "this host was suspended for {} s since boot; after waking, it may briefly hold a VIP \
                 that has moved to another host",
                facts.suspended.as_secs()
            ),
            "disable suspend: systemctl mask sleep.target suspend.target hibernate.target",
        );
    }
}

#[cfg(test)]
mod tests;
