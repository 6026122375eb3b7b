//! Applier: finds the vip-elector daemons that are running on this host, by connecting to their
//! Unix status sockets.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use super::control::peer;
use super::{DAEMON_TIMEOUT, reports_at};
use crate::operate::pick;
use crate::runtime::RuntimeDirectory;
use crate::status::GroupReport;

/// A daemon that runs on this host.
#[derive(Clone, Debug, Default)]
pub(crate) struct RunningDaemon {
    pub(crate) pid: u32,
    socket: PathBuf,
}

/// The daemons of this host.
#[derive(Debug, Default)]
pub(crate) struct RunningDaemons {
    /// The daemons whose sockets the current user can connect to, sorted by process ID.
    pub(crate) seen: Vec<RunningDaemon>,
    /// Whether there may be another daemon, whose socket or process the current user cannot access.
    pub(crate) is_one_hidden: bool,
}

impl RunningDaemon {
    /// Asks the daemon for the reports on its groups; none if it does not answer in time.
    pub(crate) fn reports(&self, timeout: Duration) -> Vec<GroupReport> {
        reports_at(&self.socket, timeout)
    }

    /// Asks the daemon which groups it runs. Each is identified by its trigger key, the store key
    /// that names its leader.
    pub(crate) fn groups(&self) -> Vec<String> {
        let reports = self.reports(DAEMON_TIMEOUT).into_iter();
        reports.map(|report| report.group).collect()
    }

    /// Returns those of `names` that name one of the daemon's groups, or a host in one of them.
    pub(super) fn known_among(&self, names: &[String]) -> Vec<String> {
        if names.is_empty() {
            return Vec::new();
        }
        let reports = self.reports(DAEMON_TIMEOUT);
        let keys = Vec::from_iter(reports.iter().map(|report| report.group.clone()));
        let is_known = |name: &&String| {
            pick::named(&keys, std::slice::from_ref(name)).is_ok()
                || reports.iter().any(|report| report.hosts.contains(name))
        };
        names.iter().filter(is_known).cloned().collect()
    }
}

/// Finds the daemons that have a socket in one of `directories`. Stale sockets of dead daemons are
/// ignored.
pub(crate) fn running(directories: &[RuntimeDirectory]) -> RunningDaemons {
    let (mut found, mut known) = (RunningDaemons::default(), BTreeSet::new());
    // With `DynamicUser=yes`, systemd puts the runtime directory where only root can list it.
    let is_closed = |directory: &RuntimeDirectory| {
        fs::read_dir(directory.path())
            .is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
    };
    found.is_one_hidden = directories.iter().any(is_closed);
    for socket in directories.iter().flat_map(RuntimeDirectory::sockets) {
        // Deduplicate by inode, because a daemon has a single socket with one hard link per group.
        let is_new = fs::symlink_metadata(&socket)
            .is_ok_and(|about| known.insert((about.dev(), about.ino())));
        if !is_new {
            continue;
        }
        match UnixStream::connect(&socket) {
            Ok(stream) => {
                // The kernel reports PID 0 for a peer in a PID namespace that is not visible from
                // ours.
                match peer(&stream).map(|(pid, _)| pid).filter(|pid| *pid > 0) {
                    Some(pid) if found.seen.iter().any(|other| other.pid == pid) => {}
                    Some(pid) => found.seen.push(RunningDaemon { pid, socket }),
                    None => found.is_one_hidden = true,
                }
            }
            Err(error) => found.is_one_hidden |= error.kind() == ErrorKind::PermissionDenied,
        }
    }
    found.seen.sort_by_key(|daemon| daemon.pid);
    found
}
