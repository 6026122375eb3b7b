//! Applier: writes a key to the store for each VIP that a group serves. Such a key shows that the
//! VIP belongs to the group, so hosts may add it without first probing whether another machine uses
//! it.

use std::mem::replace;
use std::net::IpAddr;

use tokio::sync::watch;
use tracing::warn;
use vip_base::clock::tick;
use vip_core::election::call::FailureKind;
use vip_store::admin::Admin;
use vip_store::entries::held_key;

use super::enrol::{CALL_TIMEOUT, ENROL_INTERVAL};
use super::store::AdminClient;
use crate::status::registry::StatusRegistry;

/// Records in the store which VIPs each group serves, and updates the records until the future is
/// dropped.
///
/// With more than 100 groups (`is_large`), a record for every group would greatly increase what
/// each host reads. Such a process records only the groups whose VIPs have changed, unless
/// `machine-file` is set.
pub(super) async fn run(
    registry: StatusRegistry,
    store: AdminClient,
    is_large: bool,
    has_machine_file: watch::Receiver<bool>,
) {
    let mut has_warned = false;
    loop {
        let records_all = !is_large || *has_machine_file.borrow();
        for (group, address, is_held) in changes(&registry, records_all) {
            if let Err(error) = store.set_held(&group, address, is_held, CALL_TIMEOUT).await {
                // Do not log an unreachable store here, because the election already reports that.
                if error.kind != FailureKind::Unavailable && !replace(&mut has_warned, true) {
                    warn!(
                        group,
                        error = error.message,
                        "cannot record whether the group serves {address}, so new VIPs may be \
                         added without first waiting to see that they are unused; grant this \
                         host write access to {}",
                        held_key(&group, address)
                    );
                }
                break;
            }
        }
        tick(ENROL_INTERVAL).await;
    }
}

/// Returns the VIP records to write to the store. Each is a tuple of the group, the VIP, and a flag
/// that is true if the group serves that VIP.
fn changes(registry: &StatusRegistry, records_all: bool) -> Vec<(String, IpAddr, bool)> {
    let mut all = Vec::new();
    for group in &registry.groups().borrow().present {
        let group = group.borrow();
        if !records_all && !group.has_changed_addresses() {
            continue;
        }
        let name = || group.about.group.clone();
        let (served, unserved) = (group.unrecorded_addresses(), group.unserved_addresses());
        all.extend(served.into_iter().map(|address| (name(), address, true)));
        all.extend(unserved.into_iter().map(|address| (name(), address, false)));
    }
    all
}
