//! Applier: stops a process from creating threads, using the cgroup `pids` controller as systemd or
//! a container runtime would.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

/// The mount points of the `pids` controller in cgroup v1 and cgroup v2.
const TOPS: [&str; 2] = ["/sys/fs/cgroup/pids", "/sys/fs/cgroup"];

/// The prefix of the names of the lab's cgroups.
const PREFIX: &str = "vip-lab-";

/// Prevents `process` from starting any further thread or process. `name` names the cgroup, and
/// must be unique on this machine.
pub(super) fn forbid(name: u64, process: u32) -> io::Result<()> {
    let group = cgroup(name)?;
    match fs::create_dir(&group) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        Ok(()) | Err(_) => {}
    }
    fs::write(group.join("cgroup.procs"), process.to_string())?;
    fs::write(group.join("pids.max"), "0")
}

/// Lifts the limit. The process stays in its cgroup, which exists until [`clean_up`].
pub(super) fn allow(name: u64) -> io::Result<()> {
    fs::write(cgroup(name)?.join("pids.max"), "max")
}

/// Removes the cgroups of all labs that have ended. A cgroup that still has a process cannot be
/// removed.
pub(crate) fn clean_up() {
    let entries = top().and_then(fs::read_dir).into_iter().flatten().flatten();
    for entry in entries {
        if entry.file_name().to_string_lossy().starts_with(PREFIX) {
            let _ = fs::remove_dir(entry.path());
        }
    }
}

fn cgroup(name: u64) -> io::Result<PathBuf> {
    Ok(top()?.join(format!("{PREFIX}{name}")))
}

fn top() -> io::Result<&'static Path> {
    let mut tops = TOPS.into_iter().map(Path::new);
    tops.find(|top| top.join("cgroup.procs").exists())
        .ok_or_else(|| io::Error::other("no cgroups are mounted below /sys/fs/cgroup"))
}
