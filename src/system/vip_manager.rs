//! Applier: detects that this host's vip-manager has stopped.
//!
//! The daemon may be unable to see a running vip-manager, for example from inside a container. So
//! vip-manager is considered stopped only if it was seen running before, or if its systemd unit is
//! enabled.
//!
//! vip-manager is any unit or process whose name begins with `vip-manager`. The daemon does not
//! notice a vip-manager that runs but does not work, or that only one of several has stopped.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Where systemd keeps a link for each running unit. The daemon's sandbox hides other processes,
/// but not these links.
const RUNNING_UNITS: &str = "run/systemd/units";
const ENABLED_UNIT: &str = "etc/systemd/system/multi-user.target.wants/vip-manager.service";

#[derive(Clone, Default)]
pub(crate) struct VipManagerWatch {
    /// The path that last showed that vip-manager was running. It is either the `invocation:`
    /// symlink that systemd keeps for the running unit, or the process's directory in `/proc`.
    last_seen: Option<PathBuf>,
    /// When the oldest running vip-manager started, if that is known.
    started_at: Option<SystemTime>,
    pub(crate) is_stopped: bool,
}

impl VipManagerWatch {
    /// Returns whether vip-manager has been seen running, or its unit is enabled.
    pub(crate) const fn is_known(&self) -> bool {
        self.last_seen.is_some() || self.is_stopped
    }

    /// Returns whether vip-manager runs and has started after `file` last changed. May block.
    pub(crate) fn is_newer_than(&self, file: &Path) -> bool {
        let times = self.started_at.zip(changed_at(file));
        times.is_some_and(|(started_at, changed_at)| started_at >= changed_at)
    }

    /// Checks whether vip-manager is running, using the file system below `root`, and returns the
    /// new state. May block.
    pub(crate) fn updated(self, root: &Path) -> Self {
        let (units, processes) = (root.join(RUNNING_UNITS), root.join("proc"));
        let is_enabled = units.is_dir() && root.join(ENABLED_UNIT).is_symlink();
        let entries = [&units, &processes].into_iter().flat_map(fs::read_dir);
        let all = entries.flatten().flatten().map(|entry| entry.path());
        let is_running = |path: &PathBuf| match path.starts_with(&units) {
            true => path.to_string_lossy().contains("/invocation:vip-manager") && path.is_symlink(),
            false => is_running_manager(path, &processes.join("self")),
        };
        let start = |path: &PathBuf| match path.starts_with(&units) {
            true => fs::symlink_metadata(path).ok()?.modified().ok(),
            false => process_start(path, &processes),
        };
        // The oldest process stays the oldest while it runs, which saves a search of `/proc`. A
        // unit's link does not, because it keeps its name across a restart.
        let same = self
            .last_seen
            .clone()
            .filter(|path| !path.starts_with(&units));
        let found = same.filter(is_running);
        let found = found.or_else(|| all.filter(is_running).min_by_key(start));
        Self {
            started_at: found.as_ref().and_then(start),
            is_stopped: found.is_none() && (is_enabled || self.last_seen.is_some()),
            last_seen: found.or(self.last_seen),
        }
    }
}

/// Returns when `file` last changed. Unlike the modification time, this also shows that an older
/// file was moved into place.
fn changed_at(file: &Path) -> Option<SystemTime> {
    let file = fs::metadata(file).ok()?;
    let (seconds, nanos) = (
        file.ctime().try_into().ok()?,
        file.ctime_nsec().try_into().ok()?,
    );
    UNIX_EPOCH.checked_add(Duration::new(seconds, nanos))
}

/// Returns when `process`, a directory in `processes`, started. The result is rounded up.
fn process_start(process: &Path, processes: &Path) -> Option<SystemTime> {
    /// The unit of the times in `/proc`.
    const TICK_MS: u64 = 10;
    let stat = fs::read_to_string(process.join("stat")).ok()?;
    // The start time is field 22, counted from boot. Field 2 is the name.
    let ticks: u64 = stat.rsplit_once(") ")?.1.split(' ').nth(19)?.parse().ok()?;
    let uptime = fs::read_to_string(processes.join("uptime")).ok()?;
    let uptime = Duration::try_from_secs_f64(uptime.split(' ').next()?.parse().ok()?).ok()?;
    let booted_at = SystemTime::now().checked_sub(uptime)?;
    booted_at.checked_add(Duration::from_millis((ticks + 1) * TICK_MS))
}

/// Returns whether `process` is a vip-manager that is neither suspended nor dead, and that shares
/// the network namespace of `own`. Both are directories in `/proc`.
fn is_running_manager(process: &Path, own: &Path) -> bool {
    // Compare network namespaces by the inode of `net/dev`, which is unique per namespace. Reading
    // the link `ns/net` would need ptrace permission.
    let namespace = |process: &Path| Some(fs::metadata(process.join("net/dev")).ok()?.ino());
    // The format is `PID (NAME) STATE ...`, see proc_pid_stat(5).
    let stat = fs::read_to_string(process.join("stat")).unwrap_or_default();
    stat.rsplit_once(") ").is_some_and(|(name, state)| {
        name.contains(" (vip-manager")
            && !state.starts_with(['T', 'Z'])
            && namespace(process) == namespace(own)
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    struct Host {
        root: tempfile::TempDir,
        watch: VipManagerWatch,
    }

    impl Host {
        fn new() -> Self {
            let (root, watch) = (tempfile::tempdir().unwrap(), VipManagerWatch::default());
            Self { root, watch }
        }

        fn path(&self, name: &str) -> PathBuf {
            let path = self.root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            path
        }

        fn is_stopped(&mut self) -> bool {
            self.watch = self.watch.clone().updated(self.root.path());
            self.watch.is_stopped
        }
    }

    #[test]
    fn vip_manager_counts_as_stopped_if_no_systemd_instance_is_running() {
        let mut host = Host::new();
        symlink("unit", host.path(ENABLED_UNIT)).unwrap();
        assert!(!host.is_stopped(), "systemd's links are not visible");
        let link = host.path("run/systemd/units/invocation:vip-manager@db.service");
        assert!(host.is_stopped());
        symlink("id", &link).unwrap();
        assert!(!host.is_stopped());
        fs::remove_file(link).unwrap();
        assert!(host.is_stopped());
    }

    #[test]
    fn vip_manager_is_newer_than_a_file_only_if_it_started_after_the_change() {
        let mut host = Host::new();
        let file = host.path("vip.yml");
        fs::write(&file, "").unwrap();
        fs::write(host.path("proc/uptime"), "1000.00 0.00").unwrap();
        for (ticks, is_newer) in [(50_000, false), (100_000, true)] {
            let stat = format!("7 (vip-manager) S{} {ticks} 0", " 0".repeat(18));
            fs::write(host.path("proc/7/stat"), stat).unwrap();
            assert!(!host.is_stopped());
            assert_eq!(host.watch.is_newer_than(&file), is_newer, "{ticks}");
        }
        fs::remove_file(host.path("proc/7/stat")).unwrap();
        assert!(host.is_stopped() && !host.watch.is_newer_than(&file));
    }

    #[test]
    fn suspended_or_zombie_vip_manager_process_counts_as_stopped() {
        let mut host = Host::new();
        fs::write(host.path("proc/self/net/dev"), "").unwrap();
        fs::write(host.path("proc/6/net/dev"), "").unwrap();
        fs::write(host.path("proc/6/stat"), "6 (vip-manager) S 1").unwrap();
        assert!(!host.is_stopped());
        symlink(host.path("proc/self/net"), host.path("proc/7/net")).unwrap();
        for (state, is_stopped) in [("S", false), ("T", true), ("R", false), ("Z", true)] {
            let stat = format!("7 (vip-manager-1.0) {state} 1");
            fs::write(host.path("proc/7/stat"), stat).unwrap();
            assert_eq!(host.is_stopped(), is_stopped, "{state}");
        }
    }
}
