//! Applier: makes a group's leader register the group's hosts in the store, so that a host that is
//! switched off can be reported as missing.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::sleep;
use tracing::debug;
use vip_base::clock::tick;
use vip_store::admin::Admin;

use super::{CALL_TIMEOUT, INTERVAL};
use crate::status::Role;
use crate::status::registry::StatusRegistry;

/// The pause after a failed write. The failure is logged only at debug level, because the election
/// already reports store problems.
const PAUSE: Duration = Duration::from_secs(10);

/// Registers new hosts until the future is dropped.
pub(super) async fn run(registry: &StatusRegistry, store: &impl Admin) {
    loop {
        tick(INTERVAL).await;
        for (host, groups) in new_hosts(registry) {
            let groups: Vec<&str> = groups.iter().map(String::as_str).collect();
            if let Err(error) = store.enrol(&groups, &host, CALL_TIMEOUT).await {
                debug!(
                    host,
                    error = error.message,
                    "cannot register this host as a member of its groups"
                );
                sleep(PAUSE).await;
                break;
            }
        }
    }
}

/// Returns the running hosts that are not yet registered in the store, each with the groups to
/// register it in.
///
/// Only groups that this host leads are included. A misconfigured group might name a key that
/// another program uses, and holding the lock is the only proof that the key is ours.
fn new_hosts(registry: &StatusRegistry) -> BTreeMap<String, Vec<String>> {
    let mut hosts: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for group in &registry.groups().borrow().present {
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
