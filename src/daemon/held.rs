//! Applier: with a machine's file, records in the store which addresses a group has held. Hosts add those without a wait.

use std::mem::replace;
use std::net::IpAddr;

use tokio::sync::watch;
use tracing::warn;
use vip_base::clock::tick;
use vip_core::election::call::FailureKind;
use vip_store::internal::{held_key, set_mark};

use super::enrol::{CALL_TIMEOUT, PACE};
use super::store::AdminClient;
use crate::status::board::Board;

/// Runs for as long as it is polled.
pub(super) async fn run(board: Board, store: AdminClient, mut is_wanted: watch::Receiver<bool>) {
    let mut has_warned = false;
    while is_wanted.wait_for(|is_wanted| *is_wanted).await.is_ok() {
        for (group, address) in unrecorded(&board) {
            let key = held_key(&group, address);
            if let Err(error) = set_mark(&store, &group, &key, Some(b"held"), CALL_TIMEOUT).await {
                // The election says when the store does not answer.
                if error.kind != FailureKind::Unavailable && !replace(&mut has_warned, true) {
                    warn!(
                        group,
                        error = error.message,
                        "cannot record that the group has held {address}, so new addresses may be added without a wait; let this host write {key}"
                    );
                }
                break;
            }
        }
        tick(PACE).await;
    }
}

fn unrecorded(board: &Board) -> Vec<(String, IpAddr)> {
    let mut all = Vec::new();
    for group in &board.groups().borrow().present {
        let group = group.borrow();
        let new = group.unrecorded_addresses().into_iter();
        all.extend(new.map(|address| (group.about.group.clone(), address)));
    }
    all
}
