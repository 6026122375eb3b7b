//! Applier: kills a command together with all of its descendants.
//!
//! Killing the command's process group is not enough, because `timeout`, `setsid` and shells with
//! job control move their children to other groups. Descendants are found in `/proc`, by their
//! parent or, if that has exited, by a variable that they have inherited. They are stopped before
//! any is killed, so that none can fork or lose its parent during the search.
//!
//! A process escapes only if it has lost its parent, its process group and that variable.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::Mutex;
use std::{fs, mem};

use nix::sys::signal::{Signal, kill, killpg};
use nix::unistd::Pid;
use tokio::runtime::Handle;
use vip_base::lock::lock;

/// The environment variable that holds a [`RunId`].
pub(super) const VARIABLE: &str = "_RUN_ID";

/// The maximum number of `/proc` scans, because a process that we lack permission to stop can keep
/// forking.
const MAX_SCANS: usize = 16;

/// The commands that have been sent SIGSTOP and are waiting to be killed, each with the PID of its
/// shell. One scan of `/proc` finds the descendants of all of them, since the hooks of thousands of
/// groups may time out together.
static PENDING: Mutex<Vec<(Pid, RunId)>> = Mutex::new(Vec::new());

/// Held while `/proc` is scanned for descendants. At most two threads are then busy with that: one
/// that scans, and one that waits with the next batch of commands.
static SEARCH: Mutex<()> = Mutex::new(());

/// A random text that identifies one run of a command.
#[derive(Clone)]
pub(super) struct RunId(String);

impl RunId {
    pub(super) fn new() -> Self {
        Self(RandomState::new().hash_one(()).to_string())
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }
}

/// Kills the process group of `shell` and its descendants. This may block on `/proc`.
pub(super) fn kill_now(shell: Pid, run: RunId) {
    let _ = killpg(shell, Signal::SIGSTOP);
    kill_all(&[(shell, run)]);
}

/// Stops the process group of `shell` at once, and kills the group and its descendants from another
/// thread. Reading `/proc` can take longer than the elections can wait.
pub(super) fn kill_in_background(shell: Pid, run: RunId) {
    let Ok(runtime) = Handle::try_current() else {
        return kill_now(shell, run);
    };
    let _ = killpg(shell, Signal::SIGSTOP);
    let is_first = {
        let mut pending = lock(&PENDING);
        pending.push((shell, run));
        pending.len() == 1
    };
    if is_first {
        let job = KillPending;
        runtime.spawn_blocking(move || drop(job));
    }
}

/// A guard that kills the commands in [`PENDING`] when it is dropped.
///
/// Those commands have been frozen with SIGSTOP. The killing is done in `drop` because a tokio
/// runtime that shuts down drops its queued tasks without running them, which would leave the
/// commands frozen forever.
struct KillPending;

impl Drop for KillPending {
    fn drop(&mut self) {
        let _search = lock(&SEARCH);
        let commands = mem::take(&mut *lock(&PENDING));
        kill_all(&commands);
    }
}

fn kill_all(commands: &[(Pid, RunId)]) {
    let shells = BTreeSet::from_iter(commands.iter().map(|(shell, _)| *shell));
    let variables = commands
        .iter()
        .map(|(_, run)| format!("{VARIABLE}={}", run.0).into_bytes());
    let variables = BTreeSet::from_iter(variables);
    let has_variable = |pid: Pid| {
        let environment = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
        environment
            .split(|byte| *byte == 0)
            .any(|variable| variables.contains(variable))
    };
    let mut stopped = BTreeSet::new();
    for _ in 0..MAX_SCANS {
        let (processes, known) = (Process::all(), stopped.len());
        // A process that started before all of the shells cannot descend from them, so skip reading
        // its environment.
        let of_shells = processes
            .iter()
            .filter(|process| shells.contains(&process.pid));
        let earliest = of_shells
            .map(|process| process.started)
            .min()
            .unwrap_or(u64::MAX);
        for process in processes {
            if !stopped.contains(&process.pid)
                && (shells.contains(&process.group)
                    || stopped.contains(&process.parent)
                    || process.started >= earliest && has_variable(process.pid))
            {
                let _ = kill(process.pid, Signal::SIGSTOP);
                stopped.insert(process.pid);
            }
        }
        if stopped.len() == known {
            break;
        }
    }
    // Kill the shells last. Once a shell has exited, its command may be run again, and the old
    // run's descendants must be dead by then.
    for pid in stopped.difference(&shells) {
        let _ = kill(*pid, Signal::SIGKILL);
    }
    for shell in shells {
        let _ = killpg(shell, Signal::SIGKILL);
    }
}

/// The fields of `/proc/PID/stat` that the search needs; see proc_pid_stat(5).
struct Process {
    pid: Pid,
    parent: Pid,
    group: Pid,
    /// The start time, in clock ticks since boot.
    started: u64,
}

impl Process {
    /// Returns the visible processes, oldest first. Returns none if `/proc` is missing or belongs
    /// to another PID namespace, where the same numbers mean other processes.
    fn all() -> Vec<Self> {
        let own = fs::read_link("/proc/self").unwrap_or_default();
        if own.as_os_str() != Pid::this().to_string().as_str() {
            return Vec::new();
        }
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        let mut all = Vec::from_iter(pids.map(Pid::from_raw).filter_map(Self::read));
        all.sort_by_key(|process| process.started);
        all
    }

    fn read(pid: Pid) -> Option<Self> {
        let stat = fs::read(format!("/proc/{pid}/stat")).ok()?;
        // The name before the last parenthesis may contain any byte.
        let fields = str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?;
        let field = |number: usize| fields.split_whitespace().nth(number - 3);
        Some(Self {
            pid,
            parent: Pid::from_raw(field(4)?.parse().ok()?),
            group: Pid::from_raw(field(5)?.parse().ok()?),
            started: field(22)?.parse().ok()?,
        })
    }
}
