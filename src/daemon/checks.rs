//! The daemon's periodic checks for problems that would prevent a failover. Each check publishes its
//! findings in the status registry.
//!
//! The verdict is `ready` only while all of these checks pass. They notice a fault within these
//! times:
//!
//! - 12 s, or more with many VIPs: the VIP answers each standby's ARP or NDP request, from the
//!   leader's MAC address.
//! - 12 s: the firewalls of the leader and the standbys treat `service-port`, or else
//!   `health-port`, in the same way.
//! - 8 s: the last runs of `before-leader`, `on-leader` and `on-address` succeeded, and their
//!   programs exist on the standbys.
//! - 25 s, or 40 s while all members are slow: each etcd member commits within 150 ms (500 ms if it
//!   is not the private etcd), and reaches the other members.
//! - 17 s: the daemon would accept its configuration files at a restart.
//! - 15 s: no certificate is about to expire.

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
