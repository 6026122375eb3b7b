//! Applier: records in the store which VIPs a group serves. Hosts add those without a probe.

use std::mem::replace;
use std::net::IpAddr;

use tokio::sync::watch;
use tracing::warn;
use vip_base::clock::tick;
use vip_core::election::call::FailureKind;
use vip_store::admin::Admin;
use vip_store::entries::held_key;

use super::enrol::{CALL_TIMEOUT, PACE};
use super::store::AdminClient;
use crate::status::board::Board;

/// Runs for as long as it is polled.
///
/// Records for all groups of a large process would add much to what every host reads. So without
/// `machine-file`, such a process records only the groups whose VIPs have changed.
pub(super) async fn run(
    board: Board,
    store: AdminClient,
    is_large: bool,
    has_machine_file: watch::Receiver<bool>,
) {
    let mut has_warned = false;
    loop {
        let records_all = !is_large || *has_machine_file.borrow();
        for (group, address, is_held) in changes(&board, records_all) {
            if let Err(error) = store.set_held(&group, address, is_held, CALL_TIMEOUT).await {
                // The election says when the store does not answer.
                if error.kind != FailureKind::Unavailable && !replace(&mut has_warned, true) {
                    warn!(
                        group,
                        error = error.message,
                        "cannot record whether the group serves {address}, so new addresses may be added without a wait; let this host write {}",
                        held_key(&group, address)
                    );
                }
                break;
            }
        }
        tick(PACE).await;
    }
}

/// Returns each address whose record is wrong, and whether its group serves it.
fn changes(board: &Board, records_all: bool) -> Vec<(String, IpAddr, bool)> {
    let mut all = Vec::new();
    for group in &board.groups().borrow().present {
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
