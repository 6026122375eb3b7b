//! Pure: evaluates this host for `doctor`: the daemon's privileges, other programs that move VIPs,
//! and the clock.

use std::net::SocketAddr;
use std::time::Duration;

use super::report::{Findings, Subject};
use super::{AS_ROOT, DaemonProcess};
use crate::process::privileges::DROP_IN;

/// What is known about this host.
#[derive(Clone, Debug)]
pub(crate) struct Facts {
    /// The store's name, as printed in messages.
    pub store_name: &'static str,
    /// Whether the daemon manages the virtual IPs on this host (`--manage-vip`).
    pub manage_vip: bool,
    /// Whether this process has the daemon's rights: it runs as root or as the daemon's user.
    pub is_daemons_user: bool,
    /// The capabilities that `--manage-vip` needs and this process lacks.
    pub missing_capabilities: Result<Vec<String>, String>,
    /// True if `--kernel-lease=off` is set, but the kernel is too old to tag IP addresses with
    /// vip-elector's protocol ID.
    pub unmarked: bool,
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
    pub rivals: Vec<Process>,
    /// The UDP address for receiving heartbeats, and whether its port is in use (`None` if
    /// unknown). The whole field is `None` if heartbeats are disabled.
    pub heartbeats: Option<(SocketAddr, Option<bool>)>,
    /// Whether the running daemon owns the heartbeat port; `None` if that cannot be determined.
    pub daemon_has_port: Option<bool>,
    /// Whether this host supports a fast takeover from a dead leader; `None` if that does not
    /// apply, as when the daemon manages no VIP.
    pub takeover: Option<Takeover>,
    /// The kernel's clock source.
    pub clock_source: Option<String>,
    /// How long this host was suspended since it was booted.
    pub suspended: Duration,
}

impl Facts {
    /// Returns the process id of the running daemon, if this user can see one.
    pub(super) fn daemon(&self) -> Option<u32> {
        self.daemons.iter().find_map(|(_, pid)| *pid.as_ref().ok()?)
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
    Quick,
    /// The described setting disables the fast takeover.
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
pub(crate) fn judge(facts: &Facts, findings: &mut Findings) {
    judge_daemons(facts, findings);
    judge_capabilities(facts, findings);
    judge_rivals(facts, findings);
    judge_runtime(facts, findings);
    judge_heartbeats(facts, findings);
    let cost = "the others first have to notice a leader's death, and then wait for the lock-delay (3 s by default)";
    judge_takeover(facts, cost, findings);
    judge_clock(facts, findings);
}

/// Adds the findings about a host in Patroni mode. The caller checks for competing programs and for
/// the UDP port.
pub(super) fn judge_follower(facts: &Facts, findings: &mut Findings) {
    judge_daemons(facts, findings);
    if facts.manage_vip {
        judge_capabilities(facts, findings);
    }
    let cost = "if this host dies as the primary, the next one waits for the lock-delay (4 s by default) in place of 1 s";
    judge_takeover(facts, cost, findings);
    judge_clock(facts, findings);
}

fn judge_daemons(facts: &Facts, findings: &mut Findings) {
    let mut all_seen = true;
    for (group, daemon) in &facts.daemons {
        match daemon {
            Ok(Some(pid)) => {
                findings.ok(Subject::Daemon, format!("process {pid} runs for {group}"))
            }
            Ok(None) => findings.ok(Subject::Daemon, format!("none runs for {group} yet")),
            Err(why) => {
                all_seen = false;
                let what = format!("whether one runs for {group} is not known: {why}");
                findings.unknown(Subject::Daemon, what, AS_ROOT);
            }
        }
    }
    // Report duplicate daemons only if every group's daemon was identified. Otherwise an apparent
    // duplicate may be the real daemon.
    for Process { pid, is_here, .. } in facts.second_daemons.iter().filter(|_| all_seen) {
        let what = format!(
            "process {pid} is a vip-elector with the same file and another runtime directory"
        );
        if *is_here {
            let remedy = "stop one of the two: they would take the address off each other";
            findings.problem(Subject::Daemon, what, remedy);
        } else {
            findings.unknown(
                Subject::Daemon,
                format!("{what}, or in a container"),
                AS_ROOT,
            );
        }
    }
}

fn judge_capabilities(facts: &Facts, findings: &mut Findings) {
    if !facts.manage_vip {
        return findings.ok(Subject::Privileges, "none is needed without --manage-vip");
    }
    if facts.unmarked {
        findings.problem(
            Subject::Kernel,
            "--kernel-lease=off needs Linux 5.18 or later, which marks addresses as vip-elector's own",
            "leave it out, or write auto",
        );
    }
    let missing = match &facts.missing_capabilities {
        Ok(missing) if missing.is_empty() => {
            return findings.ok(
                Subject::Privileges,
                "CAP_NET_ADMIN and CAP_NET_RAW are to be had",
            );
        }
        Ok(missing) => format!("this user has not {}", missing.join(" and ")),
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
            format!("the daemon needs them with --manage-vip: run it as root, or {DROP_IN}"),
        );
    } else {
        findings.unknown(
            Subject::Privileges,
            format!("{missing}, and the capabilities of the daemon's user are not known"),
            AS_ROOT,
        );
    }
}

fn judge_rivals(facts: &Facts, findings: &mut Findings) {
    if !facts.sees_processes {
        return findings.unknown(
            Subject::Rivals,
            "whether another program moves the address is not known: /proc shows no processes of others",
            AS_ROOT,
        );
    }
    if facts.rivals.is_empty() && facts.manage_vip {
        findings.ok(
            Subject::Rivals,
            "no other program that moves addresses runs here",
        );
    }
    for Process { name, pid, is_here } in &facts.rivals {
        let what = format!("{name} runs here, process {pid}");
        match (name.as_str(), facts.manage_vip) {
            ("vip-manager", false) => {
                findings.ok(Subject::Rivals, format!("{what}: it moves the address"));
            }
            (_, _) if !is_here => {
                findings.unknown(
                    Subject::Rivals,
                    format!("{what}, or in a container"),
                    AS_ROOT,
                );
            }
            ("vip-manager", true) => findings.problem(
                Subject::Rivals,
                format!("{what}, and --manage-vip holds the address as well"),
                "stop and disable vip-manager on all hosts, or leave --manage-vip out on all",
            ),
            (_, _) => findings.warning(
                Subject::Rivals,
                what,
                "see that it does not move the same address",
            ),
        }
    }
    if !facts.manage_vip && !facts.rivals.iter().any(|rival| rival.name == "vip-manager") {
        findings.warning(
            Subject::Rivals,
            "vip-manager does not run here, and --manage-vip is not given: nobody moves the address",
            "start vip-manager, or give --manage-vip on all hosts",
        );
    }
}

fn judge_runtime(facts: &Facts, findings: &mut Findings) {
    let (path, writable) = &facts.runtime_directory;
    match writable {
        _ if facts.runtime_full => findings.warning(
            Subject::Runtime,
            format!("the disk of {path} is full: a stop or a crash would cost more time"),
            format!("make room there: df {path} and df -i {path} show what is used"),
        ),
        Ok(()) => findings.ok(Subject::Runtime, format!("{path} can be written")),
        Err(why) if !facts.is_daemons_user => findings.unknown(
            Subject::Runtime,
            format!("whether the daemon can write {path} is not known: {why} by this user"),
            AS_ROOT,
        ),
        Err(why) => findings.warning(
            Subject::Runtime,
            format!(
                "{path}: {why}; a crash would cost more time, and a second daemon not be noticed"
            ),
            "run this as the daemon's user; RuntimeDirectory=vip-elector in the unit makes it",
        ),
    }
}

pub(super) fn judge_listen(unserved: Option<SocketAddr>, findings: &mut Findings) {
    if let Some(listen) = unserved {
        findings.warning(
            Subject::Listen,
            format!("the daemon does not listen on TCP {listen}, so nobody gets its metrics"),
            "give each daemon of this host a free port of its own in `listen` (ss -tlnp shows who has this one), and reload",
        );
    }
}

fn judge_heartbeats(facts: &Facts, findings: &mut Findings) {
    let Some((listen, is_bound)) = facts.heartbeats else {
        return findings.ok(
            Subject::Heartbeats,
            format!(
                "--peer-watch=off: a lost host is replaced when {} has noticed",
                facts.store_name
            ),
        );
    };
    let runs = facts.daemon().is_some();
    match is_bound {
        None => findings.unknown(
            Subject::Heartbeats,
            format!("whether UDP {listen} is free is not known"),
            "ss -uln shows it",
        ),
        Some(true) if runs && facts.daemon_has_port == Some(true) => {
            findings.ok(Subject::Heartbeats, format!("UDP {listen} is the daemon's"));
        }
        Some(true) if runs && facts.daemon_has_port == Some(false) => findings.warning(
            Subject::Heartbeats,
            format!("another program has UDP {listen}, and not the daemon: a lost host is replaced later"),
            "free the port (ss -ulnp shows who has it), or set --peer-listen to a free one and restart the daemon",
        ),
        Some(true) if facts.daemon_may_run() => findings.unknown(
            Subject::Heartbeats,
            format!("UDP {listen} is the daemon's, or another program's"),
            AS_ROOT,
        ),
        Some(true) => findings.warning(
            Subject::Heartbeats,
            format!("another program has UDP {listen}: a lost host would be replaced later"),
            "free the port (ss -ulnp shows who has it), or set --peer-listen on all hosts",
        ),
        Some(false) if runs => findings.warning(
            Subject::Heartbeats,
            format!("the daemon does not listen on UDP {listen}"),
            "look at its log for the reason, and restart it",
        ),
        Some(false) => findings.ok(Subject::Heartbeats, format!("UDP {listen} is free")),
    }
}

fn judge_takeover(facts: &Facts, cost: &str, findings: &mut Findings) {
    let lacks_capabilities =
        !matches!(&facts.missing_capabilities, Ok(missing) if missing.is_empty());
    match &facts.takeover {
        None => {}
        Some(Takeover::Quick) => {
            findings.ok(Subject::Takeover, "the kernel can mute the address of a leader that has died");
        }
        Some(Takeover::Setting(setting)) => findings.ok(Subject::Takeover, format!("{setting}: {cost}")),
        Some(Takeover::KernelLacks { missing, is_module }) => findings.warning(
            Subject::Takeover,
            format!("the kernel has no {missing}: {cost}"),
            match is_module {
                true => "load the module with modprobe nf_tables, or run a kernel that was built with this",
                false => "for a faster takeover, run Linux 4.18 or later that was built with this; all else works without",
            },
        ),
        // The missing capabilities are reported separately, and must be fixed first.
        Some(Takeover::Forbidden) if lacks_capabilities => findings.unknown(
            Subject::Takeover,
            "whether the kernel can mute an address is not known without CAP_NET_ADMIN and CAP_NET_RAW",
            AS_ROOT,
        ),
        Some(Takeover::Forbidden) => findings.warning(
            Subject::Takeover,
            format!("the kernel does not let this process change nftables: {cost}"),
            "see what forbids it: a security module, or the container that this runs in",
        ),
        Some(Takeover::Refused(why)) => findings.warning(
            Subject::Takeover,
            format!("the kernel cannot mute an address: {cost}: {why}"),
            "see that lo is up, and what `nft list ruleset` and the kernel's log say",
        ),
    }
}

fn judge_clock(facts: &Facts, findings: &mut Findings) {
    match facts.clock_source.as_deref() {
        Some(source @ ("jiffies" | "refined-jiffies" | "acpi_pm" | "hpet" | "pit")) => {
            findings.warning(
                Subject::Clock,
                format!("the kernel reads its time from {source}, which is slow or coarse"),
                "find out why it does not trust a better one: dmesg | grep -i clocksource",
            );
        }
        Some(source) => findings.ok(
            Subject::Clock,
            format!("the kernel reads its time from {source}"),
        ),
        None => findings.unknown(
            Subject::Clock,
            "the kernel does not say what it reads its time from",
            "cat /sys/devices/system/clocksource/clocksource0/current_clocksource",
        ),
    }
    // Allow 1 s of slack: `suspended` is the difference between two clocks that are not read at the
    // same instant.
    if facts.suspended > Duration::from_secs(1) {
        findings.warning(
            Subject::Clock,
            format!(
                "this host was suspended for {} s since it was booted: it may wake with an address that is \
                 another's by then, until the daemon has run",
                facts.suspended.as_secs()
            ),
            "keep it from sleeping: systemctl mask sleep.target suspend.target hibernate.target",
        );
    }
}

#[cfg(test)]
mod tests;
