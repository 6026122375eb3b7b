//! Applier: inspects this host's processes, file locks, sockets and clocks for `doctor`. It sends
//! no requests, takes no locks and binds no ports.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io, iter};

use nix::time::{ClockId, clock_gettime};
use nix::unistd::{AccessFlags, Uid, access};
use vip_base::error_chain::Chain;
use vip_netlink::{Error, Fence, KernelFeature};

use super::locks::Locks;
use super::sockets::{self, Socket};
use crate::config::{Config, Group, KernelLease};
use crate::doctor::DaemonProcess;
use crate::doctor::host::{HostFacts, Process, Takeover};
use crate::process::privileges::{self, FileRights};
use crate::runtime::RuntimeDirectory;
use crate::status::takeover;
use crate::system::disk::Disk;
use crate::vip::kernel::supports_protocol_id;

/// Programs that could move the same VIP.
const COMPETITORS: [&str; 5] = ["vip-manager", "keepalived", "ucarp", "pacemakerd", "vrrpd"];

/// Collects the facts about this host.
pub(in crate::doctor) fn gather(config: &Config) -> HostFacts {
    let variable = RuntimeDirectory::variable();
    let directories = RuntimeDirectory::all(variable.as_deref());
    let locks = Locks::read();
    let processes = processes();
    let daemon = |group| daemon_of(config, group, &directories, &locks, &processes);
    let groups = config.groups.iter();
    let daemons: Vec<_> = groups
        .map(|group| (group.name().to_owned(), daemon(group)))
        .collect();
    let running = BTreeSet::from_iter(daemons.iter().filter_map(|(_, pid)| *pid.as_ref().ok()?));
    let directory = daemons_directory(config, &directories, &locks, &running)
        .unwrap_or_else(|| RuntimeDirectory::of(variable.as_deref()));
    let is_other = |one: &&SeenProcess| one.is_daemon() && !running.contains(&one.shown.pid);
    let others = Vec::from_iter(processes.iter().filter(is_other));
    let files = || config.groups.iter().map(|group| &group.file);
    let reads_files = |other: &&&SeenProcess| other.reads(files().chain(&config.directory));
    let second_daemons = others.iter().filter(reads_files);
    let shown = processes.iter().map(|process| &process.shown);
    let competitors = shown.filter(|process| COMPETITORS.contains(&process.name.as_str()));
    let listen = config.peers.map(|peers| peers.listen);
    let sockets = listen.and_then(|listen| sockets::at("udp", listen));
    let is_bound = sockets.as_ref().map(|sockets| !sockets.is_empty());
    let has_port = |sockets: &Vec<_>| daemon_has_port(&running, sockets, !others.is_empty());
    let has_our_port = |process: &&Process| {
        process.name == "vip-elector"
            && !running.contains(&process.pid)
            && sockets
                .iter()
                .any(|sockets| sockets::is_owner(process.pid, sockets) == Some(true))
    };
    let other_daemon_on_port = processes
        .iter()
        .map(|process| &process.shown)
        .find(has_our_port);
    let unlimited = config.manage_vip && config.kernel_lease == KernelLease::Off;
    let writable = writable(directory.path());
    let user = Uid::effective();
    let is_own = |pid: &u32| FileRights::of(*pid).is_ok_and(|rights| rights.user == user.as_raw());
    HostFacts {
        store_name: config.wording().title,
        manage_vip: config.manage_vip,
        is_daemons_user: user.is_root()
            || fs::metadata(directory.path()).is_ok_and(|data| data.uid() == user.as_raw())
            || running.iter().any(is_own),
        missing_capabilities: privileges::missing(config.manage_vip)
            .map_err(|error| Chain(&error).to_string()),
        lacks_protocol_ids: unlimited && !supports_protocol_id(),
        runtime_directory: (directory.path().display().to_string(), writable),
        runtime_full: Disk::of(directory.path()).is_some_and(|disk| disk.free_bytes == 0),
        daemons,
        second_daemons: second_daemons.map(|other| other.shown.clone()).collect(),
        // Where processes are hidden (`hidepid=`, proc(5)), process 1 is hidden too.
        sees_processes: Path::new("/proc/1").exists(),
        competitors: competitors.cloned().collect(),
        heartbeats: listen.map(|listen| (listen, is_bound)),
        daemon_has_port: sockets.as_ref().and_then(has_port),
        other_daemon_on_port: other_daemon_on_port.map(|process| process.pid),
        takeover: takeover(config),
        clock_source: clock_source(),
        suspended: suspended(),
    }
}

/// Returns the runtime directory of the daemon whose process IDs are in `running`: the one in which
/// it holds a lock, or else the one in its environment. `None` if neither is known.
fn daemons_directory(
    config: &Config,
    directories: &[RuntimeDirectory],
    locks: &io::Result<Locks>,
    running: &BTreeSet<u32>,
) -> Option<RuntimeDirectory> {
    let has_lock = |directory: &&RuntimeDirectory| {
        config.groups.iter().any(|group| {
            let lock = directory.lock_file(group.name());
            matches!(locks, Ok(locks) if matches!(locks.holder(&lock), Ok(Some(_))))
        })
    };
    directories.iter().find(has_lock).cloned().or_else(|| {
        let environment = fs::read(format!("/proc/{}/environ", running.first()?)).ok()?;
        let environment = String::from_utf8_lossy(&environment);
        let variable = RuntimeDirectory::variable_in(|name| {
            let mut variables = environment.split('\0');
            variables.find_map(|one| Some(one.strip_prefix(name)?.strip_prefix('=')?.to_owned()))
        });
        Some(RuntimeDirectory::of(variable.as_deref()))
    })
}

/// Finds the daemon that runs for a group: by its lock file, or else by its command line.
fn daemon_of(
    config: &Config,
    group: &Group,
    directories: &[RuntimeDirectory],
    locks: &io::Result<Locks>,
    processes: &[SeenProcess],
) -> DaemonProcess {
    let locks = locks.as_ref().map_err(ToString::to_string)?;
    let mut unseen = None;
    for lock in directories.iter().map(|one| one.lock_file(group.name())) {
        match locks.holder(&lock) {
            Ok(None) => {}
            Ok(pid) => return Ok(pid),
            Err(error) => unseen = Some(format!("{}: {error}", lock.display())),
        }
    }
    if let Some(why) = unseen {
        return Err(why);
    }
    // No process holds the group's lock file, but a daemon may be using a runtime directory that we
    // do not know. Look for one whose command line names the same config files.
    let files = || iter::once(&group.file).chain(&config.directory);
    let mut here = processes.iter().filter(|one| one.shown.is_here);
    let daemon = here.find(|one| one.is_daemon() && one.reads(files()));
    Ok(daemon.map(|daemon| daemon.shown.pid))
}

/// Returns whether one of the processes in `daemons` owns one of the `sockets`, or `None` if that
/// is unknown.
///
/// `has_others` is true if another vip-elector daemon is running, which could be the owner instead.
fn daemon_has_port(daemons: &BTreeSet<u32>, sockets: &[Socket], has_others: bool) -> Option<bool> {
    let has = Vec::from_iter(daemons.iter().map(|pid| sockets::is_owner(*pid, sockets)));
    match has.contains(&Some(true)) {
        true => Some(true),
        false if has.contains(&None) => (!has_others).then_some(true),
        false => Some(false),
    }
}

/// Determines whether the settings and the kernel allow a fast takeover from a dead leader.
///
/// The kernel must support our nftables rules (the fence). They are tested without changing this
/// host's active ruleset.
fn takeover(config: &Config) -> Option<Takeover> {
    let is_for_replicas = config
        .follow
        .as_ref()
        .is_some_and(|follow| follow.is_for_replicas);
    if !config.manage_vip || config.address_options.is_witness || is_for_replicas {
        return None;
    }
    let mut groups = config.groups.iter();
    let too_many = !config.pacing().allows_short_lease;
    let setting = groups.find_map(|group| match config.follow {
        None => takeover::setting(config, group, too_many),
        Some(_) if config.peers.is_none() => Some("followers send no heartbeats"),
        Some(_) => group
            .session
            .chose_lock_delay
            .then_some("lock-delay is set"),
    });
    if let Some(setting) = setting {
        return Some(Takeover::Setting(setting));
    }
    Some(match Fence::check() {
        Ok(()) => Takeover::Fast,
        Err(Error::Unsupported { missing, .. }) => Takeover::KernelLacks {
            missing: missing.to_string(),
            is_module: missing == KernelFeature::NfTables,
        },
        Err(error) if error.is_permission() => Takeover::Forbidden,
        Err(error) => Takeover::Refused(Chain(&error).to_string()),
    })
}

/// A process that uses this host's network namespace, or may use it.
pub(super) struct SeenProcess {
    pub(super) shown: Process,
    pub(super) arguments: Vec<String>,
}

impl SeenProcess {
    /// Returns whether this is a vip-elector daemon, and not one that runs a command such as
    /// `status`.
    fn is_daemon(&self) -> bool {
        let mut words = self.arguments.iter().skip(1);
        self.shown.name == "vip-elector"
            && words.all(|word| word.starts_with('-') || is_path(word) || word == "follow")
    }

    fn reads<'a>(&self, mut files: impl Iterator<Item = &'a PathBuf>) -> bool {
        let named = |file: &PathBuf| {
            let file = file.display().to_string();
            let is = |word: &String| *word == file || word.ends_with(&format!("={file}"));
            self.arguments.iter().any(is)
        };
        files.any(named)
    }
}

/// Guesses whether a command-line argument is a flag's value, such as a path, rather than a
/// subcommand.
fn is_path(word: &str) -> bool {
    word.contains(['/', '.', ':', '='])
}

/// Returns the processes in proc(5) that use this host's network namespace, or may use it, except
/// this process itself.
pub(super) fn processes() -> Vec<SeenProcess> {
    let Ok(entries) = fs::read_dir("/proc") else {
        return Vec::new();
    };
    let network = |pid: &str| fs::metadata(format!("/proc/{pid}/ns/net")).map(|data| data.ino());
    let own = network("self").ok();
    let process = |entry: fs::DirEntry| {
        let number = entry.file_name().into_string().ok()?;
        let pid: u32 = number.parse().ok()?;
        // The network namespace of another user's process may be hidden.
        let is_here = network(&number).ok().map(|network| Some(network) == own);
        if is_here == Some(false) || pid == std::process::id() {
            return None;
        }
        let name = fs::read_to_string(entry.path().join("comm")).ok()?;
        let line = fs::read(entry.path().join("cmdline")).ok()?;
        let line = String::from_utf8_lossy(&line);
        let words = line.split('\0').filter(|word| !word.is_empty());
        Some(SeenProcess {
            shown: Process {
                name: name.trim_end().to_owned(),
                pid,
                is_here: is_here.is_some(),
            },
            arguments: words.map(str::to_owned).collect(),
        })
    };
    entries.flatten().filter_map(process).collect()
}

/// Checks that files can be created in a directory or, if it does not exist, that it can be created
/// in its parent.
fn writable(directory: &Path) -> Result<(), String> {
    let there = directory.ancestors().find(|above| above.exists());
    let there = there.unwrap_or(Path::new("/"));
    if !there.is_dir() {
        return Err(format!("{} is not a directory", there.display()));
    }
    access(there, AccessFlags::W_OK | AccessFlags::X_OK)
        .map_err(|error| format!("{} is not writable ({})", there.display(), error.desc()))
}

/// Returns the configured HTTP `listen` address if the running daemon has no socket there. A daemon
/// that cannot bind it only logs the error and continues without HTTP.
pub(in crate::doctor) fn unserved_listen(config: &Config, facts: &HostFacts) -> Option<SocketAddr> {
    let listen = config.listen?;
    (!sockets::is_owner(facts.daemon()?, &sockets::at("tcp", listen)?)?).then_some(listen)
}

fn clock_source() -> Option<String> {
    let path = "/sys/devices/system/clocksource/clocksource0/current_clocksource";
    let source = fs::read_to_string(path).ok()?;
    Some(source.trim().to_owned())
}

/// Returns how long this host was suspended since it was booted. `CLOCK_BOOTTIME` continues while
/// the host is suspended, and `CLOCK_MONOTONIC` does not (clock_gettime(2)).
fn suspended() -> Duration {
    let read = |clock| clock_gettime(clock).map(Duration::from).unwrap_or_default();
    let monotonic = read(ClockId::CLOCK_MONOTONIC);
    read(ClockId::CLOCK_BOOTTIME).saturating_sub(monotonic)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_line_distinguishes_daemon_from_subcommand() {
        let process = |line: &str| SeenProcess {
            shown: Process {
                name: "vip-elector".to_owned(),
                pid: 1,
                is_here: true,
            },
            arguments: line.split(' ').map(str::to_owned).collect(),
        };
        for (line, daemon, reads) in [
            ("vip-elector --vip-manager-config=/a.yml", true, true),
            (
                "vip-elector -vip-manager-config /a.yml --manage-vip",
                true,
                true,
            ),
            ("vip-elector --vip-manager-config=/b.yml", true, false),
            (
                "vip-elector status --vip-manager-config=/a.yml",
                false,
                true,
            ),
        ] {
            let process = process(line);
            assert_eq!(process.is_daemon(), daemon, "{line}");
            assert_eq!(
                process.reads([&"/a.yml".into()].into_iter()),
                reads,
                "{line}"
            );
        }
    }

    #[test]
    fn writability_check_does_not_create_directory() {
        let directory = tempfile::tempdir().unwrap();
        let below = directory.path().join("a/b");
        writable(&below).unwrap();
        assert!(!directory.path().join("a").exists());
        let file = directory.path().join("file");
        fs::write(&file, "").unwrap();
        let message = writable(&file.join("below")).unwrap_err();
        assert!(message.ends_with("file is not a directory"), "{message}");
    }
}
