//! Applier: finds out what is wrong with this machine's part of the etcd that `join` has installed. It changes nothing.
//!
//! A member that does not run cannot be asked, so the facts come from systemd, the journal and the disk.

mod diagnosis;
mod gather;
mod last_words;
pub(crate) mod series;
#[cfg(test)]
mod tests;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

pub(crate) use self::diagnosis::{Effect, MAKE_ROOM, RENEW, Trouble};
pub(crate) use self::gather::{address_in, has_log, wrong_source};
use crate::system::disk::Disk;
use crate::system::etcd;
pub(crate) use crate::system::etcd::ETCD;

pub(crate) const CA: &str = "/etc/vip-elector/etcd/ca.pem";
pub(crate) const CERTIFICATE: &str = "/etc/vip-elector/etcd/cert.pem";
pub(crate) const KEY: &str = "/etc/vip-elector/etcd/key.pem";
pub(crate) const SETTINGS: &str = "/etc/vip-elector/etcd/etcd.env";
pub(crate) const DATA: &str = "/var/lib/vip-elector-etcd";

/// As long as `status --check` waits for the store.
const STORE_TIMEOUT: Duration = Duration::from_millis(3500);

/// A look at this machine. It has its own thread, because the disk may hang, and the store is asked meanwhile.
pub(crate) struct Look {
    found: Receiver<Vec<Trouble>>,
    began: Instant,
}

impl Look {
    /// Begins to look, also at the unit of a daemon if one is named, and at the way to these `members`.
    pub(crate) fn begin(daemon: Option<String>, members: Vec<SocketAddr>) -> Self {
        let (sender, found) = mpsc::channel();
        let look = move || {
            sender.send(diagnosis::troubles(&gather::facts(
                daemon.as_deref(),
                &members,
            )))
        };
        // Without this look, the verdict still says that the member is down.
        let _ = thread::Builder::new().spawn(look);
        Self {
            found,
            began: Instant::now(),
        }
    }

    /// Returns the troubles in the order in which they have to be mended.
    pub(crate) fn finish(self) -> Vec<Trouble> {
        let left = STORE_TIMEOUT.saturating_sub(self.began.elapsed());
        self.found.recv_timeout(left).unwrap_or_default()
    }
}

/// Returns why this machine's member does not run or cannot be used, and what to do.
pub(crate) fn local_trouble() -> Option<String> {
    let troubles = Look::begin(None, Vec::new()).finish();
    let trouble = troubles.iter().find(|trouble| !trouble.effect.is_later())?;
    Some(format!("{}; {}", trouble.what, trouble.remedy))
}

/// Returns that this machine's member uses another program than its owner may think. That is no reason against a failover.
pub(crate) fn passed_over_program() -> Option<Trouble> {
    closed_program().filter(|_| Path::new(SETTINGS).exists() && etcd::program().is_some())
}

/// Returns the version with which this machine's member would start next, if it has one.
pub(crate) fn next_version() -> Option<etcd::Version> {
    Path::new(SETTINGS)
        .exists()
        .then(etcd::installed_version)?
        .ok()
}

/// Returns that the unit's user may not run the first program etcd on its path.
pub(crate) fn closed_program() -> Option<Trouble> {
    etcd::closed_program().map(|path| diagnosis::of_closed_program(&path, Effect::Later))
}

/// Returns whether the member's disk is nearly full. The daemon can see that from its sandbox, too. May block.
pub(crate) fn lacks_room() -> bool {
    Path::new(DATA).exists()
        && Disk::of(DATA).is_some_and(|disk| disk.free_bytes < diagnosis::NEARLY_FULL)
}
