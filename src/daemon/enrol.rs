//! Applier: as a leader, writes into the store which hosts belong to a group, so that one that is off is missed.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::sleep;
use tracing::debug;
use vip_base::clock::tick;
use vip_store::admin::Admin;

use crate::status::Role;
use crate::status::board::Board;

pub(super) const PACE: Duration = Duration::from_secs(1);
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause after a failure. The election says what is wrong with the store.
const PAUSE: Duration = Duration::from_secs(10);

/// Runs for as long as it is polled.
pub(super) async fn run(board: Board, store: impl Admin) {
    loop {
        tick(PACE).await;
        for (host, groups) in new_hosts(&board) {
            let groups: Vec<&str> = groups.iter().map(String::as_str).collect();
            if let Err(error) = store.enrol(&groups, &host, CALL_TIMEOUT).await {
                debug!(
                    host,
                    error = error.message,
                    "cannot write that the host belongs to its groups"
                );
                sleep(PAUSE).await;
                break;
            }
        }
    }
}

/// Returns each new host with its groups that this host leads. Who leads a group knows that the key is not another program's.
fn new_hosts(board: &Board) -> BTreeMap<String, Vec<String>> {
    let mut hosts: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for group in &board.groups().borrow().present {
        let group = group.borrow();
        for host in group
            .roster
            .new
            .iter()
            .filter(|_| group.role == Role::Leader)
        {
            hosts
                .entry(host.clone())
                .or_default()
                .push(group.about.group.clone());
        }
    }
    hosts
}
