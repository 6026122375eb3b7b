//! The daemon's periodic checks for problems that would prevent a failover. Each check publishes its
//! findings in the status registry.

pub(crate) mod certificates;
mod companion;
pub(super) mod host;
mod links;
pub(super) mod network;
pub(super) mod own_files;
pub(super) mod patroni;
mod port_probe;
pub(super) mod store;
mod stray_vips;

use std::time::{Duration, UNIX_EPOCH};

use tokio::sync::watch;

pub(crate) use self::store::servers;
use crate::status::registry::StatusRegistry;
use crate::status::snapshot::Snapshot;

/// The interval between checks of the store's servers and Patroni's members. While one of them has
/// a fault, `LOCAL_CHECK_INTERVAL` applies instead.
pub(super) const REMOTE_CHECK_INTERVAL: Duration = Duration::from_secs(15);
pub(super) const LOCAL_CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub(crate) const TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the first group's status, for noticing when a host fails or the leader changes. Watching
/// one group is enough, because a machine or network failure affects all groups.
fn first_group(registry: &StatusRegistry) -> Option<watch::Receiver<Snapshot>> {
    registry.groups().borrow().present.first().cloned()
}

/// Returns the current Unix time in seconds, as used in host reports.
pub(crate) fn time_of_day() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}
