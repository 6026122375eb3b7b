//! Applier: diagnoses problems with this machine's member of the private etcd, which `join`
//! installs. It changes nothing.
//!
//! A member that is down cannot be queried, so the facts come from systemd, the journal and the
//! disk.

mod diagnosis;
mod exit_cause;
mod gather;
pub(crate) mod minor_version;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

pub(crate) use self::diagnosis::{Effect, EtcdProblem, FREE_DISK_SPACE, RENEW};
pub(crate) use self::gather::{address_in, has_log, wrong_source};
use crate::system::disk::Disk;
use crate::system::etcd;
pub(crate) use crate::system::etcd::ETCD;

pub(crate) const CA: &str = "/etc/vip-elector/etcd/ca.pem";
pub(crate) const CERTIFICATE: &str = "/etc/vip-elector/etcd/cert.pem";
pub(crate) const KEY: &str = "/etc/vip-elector/etcd/key.pem";
pub(crate) const SETTINGS: &str = "/etc/vip-elector/etcd/etcd.env";
pub(crate) const DATA: &str = "/var/lib/vip-elector-etcd";

/// The timeout of the diagnosis, equal to the time that `status --check` waits for the store.
const STORE_TIMEOUT: Duration = Duration::from_millis(3500);

/// A running diagnosis of this machine. It has its own thread, because the disk may hang, and so
/// that the store can be queried in parallel.
pub(crate) struct Diagnosis {
    found: Receiver<Vec<EtcdProblem>>,
    began: Instant,
}

impl Diagnosis {
    /// Starts the diagnosis in the background. It also checks the systemd unit `daemon`, if given,
    /// and the source address used to reach the etcd `members`.
    pub(crate) fn begin(daemon: Option<String>, members: Vec<SocketAddr>) -> Self {
        let (sender, found) = mpsc::channel();
        let diagnose = move || {
            sender.send(diagnosis::problems(&gather::facts(
                daemon.as_deref(),
                &members,
            )))
        };
        // Ignore a failure to spawn the thread: the verdict still reports that the member is down,
        // only without the cause.
        let _ = thread::Builder::new().spawn(diagnose);
        Self {
            found,
            began: Instant::now(),
        }
    }

    /// Waits for the diagnosis, and returns the problems in the order in which they must be fixed.
    /// Returns none after a timeout.
    pub(crate) fn finish(self) -> Vec<EtcdProblem> {
        let left = STORE_TIMEOUT.saturating_sub(self.began.elapsed());
        self.found.recv_timeout(left).unwrap_or_default()
    }
}

/// Returns a message that explains why this machine's etcd member is down or unusable, and how to
/// fix it; `None` if no cause is found.
pub(crate) fn local_problem() -> Option<String> {
    let problems = Diagnosis::begin(None, Vec::new()).finish();
    let problem = problems
        .iter()
        .find(|problem| !problem.effect.is_latent())?;
    Some(format!("{}; {}", problem.what, problem.remedy))
}

/// Returns a problem if the etcd service skips the first `etcd` binary on its path, because its
/// user may not execute it, and runs a later one. That may surprise the operator, but does not
/// endanger failover.
pub(crate) fn skipped_binary() -> Option<EtcdProblem> {
    inaccessible_binary().filter(|_| Path::new(SETTINGS).exists() && etcd::binary().is_some())
}

/// Returns the version of the installed etcd binary, which the member would run after a restart;
/// `None` if this machine has no member.
pub(crate) fn next_version() -> Option<etcd::Version> {
    Path::new(SETTINGS)
        .exists()
        .then(etcd::installed_version)?
        .ok()
}

/// Returns a problem if the etcd unit's user cannot execute the first `etcd` binary on its path.
pub(crate) fn inaccessible_binary() -> Option<EtcdProblem> {
    etcd::inaccessible_binary().map(|path| diagnosis::of_inaccessible_binary(&path, Effect::Latent))
}

/// Returns whether the disk with etcd's data is nearly full. This also works inside the daemon's
/// sandbox. May block.
pub(crate) fn is_disk_nearly_full() -> bool {
    Path::new(DATA).exists()
        && Disk::of(DATA).is_some_and(|disk| disk.free_bytes < diagnosis::NEARLY_FULL)
}
