//! Applier: drains the hosts that `init --update --remove-host` has removed, and lifts that drain
//! from a host that was added again.
//!
//! A removed host still has its key and its config files, so it would take part in the elections
//! if it were switched on. The host-wide drain key keeps it from leading in any group.

use serde_json::json;
use vip_store::entries::host_drain_key;
use vip_store::text::printable;

use super::etcd::Etcd;
use super::print_line;
use super::retry::retry_briefly;
use super::site::JoinFile;
use super::steps::{delete, encode, execute, is_done, once, put};
use super::tombstones::GroupKeys;

/// The content of a removed host's drain key. It tells this drain from an operator's, which `join`
/// must not lift, so do not reword it.
const DRAIN: &str = r#"{"by":"init --remove-host"}"#;

/// The scope of the counters that put the changes of each host in order.
const SCOPE: &str = "@hosts";

/// Brings the drains in etcd up to date with the `.join` file. A failure only causes a warning,
/// because etcd may lack a quorum until the next machine joins.
pub(super) async fn update_drains(join: &JoinFile, etcd: &Etcd<'_>) {
    if let Err(why) = try_update_drains(join, etcd).await {
        print_line(format!(
            "warning: cannot record the added and removed hosts in etcd ({why}); rerun this \
             command when etcd works. Until then, a removed host may still lead, and a host that \
             you have added back may stay drained"
        ));
    }
}

/// Drains each removed host, unless that would take a VIP down, and lifts this machine's own drain.
///
/// Only a host's own `join` lifts its drain, because until then the name may still belong to the
/// removed machine.
async fn try_update_drains(join: &JoinFile, etcd: &Etcd<'_>) -> anyhow::Result<()> {
    for (name, &number) in &join.site.host_changes {
        let key = host_drain_key(name);
        let operation = if *name == join.machine.name {
            json!({"request_txn": {
                "compare": [{"key": encode(&key), "target": "VALUE", "result": "EQUAL", "value": encode(DRAIN)}],
                "success": [delete(&key)],
            }})
        } else if !is_removed(join, name)
            || retry_briefly(async || is_done(etcd, SCOPE, name, number).await).await?
        {
            continue;
        } else if let Some(group) =
            retry_briefly(async || group_that_needs(join, etcd, name).await).await?
        {
            print_line(printable(&format!(
                "warning: the removed host {name} was not drained, because it leads {group} and \
                 no other host could take over; rerun this command once `sudo vip-elector status` \
                 shows another host as standby"
            )));
            continue;
        } else {
            put(&key, DRAIN)
        };
        execute(etcd, &[once(SCOPE, name, number, &operation)]).await?;
    }
    Ok(())
}

/// Returns a group that `host` leads, and in which none of the remaining hosts can lead.
async fn group_that_needs(
    join: &JoinFile,
    etcd: &Etcd<'_>,
    host: &str,
) -> anyhow::Result<Option<String>> {
    let candidates = etcd.candidates().await?;
    for group in etcd.running().await?.into_keys() {
        let mut standbys = candidates.get(&group).into_iter().flatten();
        if standbys.all(|name| is_removed(join, name))
            && GroupKeys::read(etcd, &group).await?.leader() == Some(host)
        {
            return Ok(Some(group));
        }
    }
    Ok(None)
}

fn is_removed(join: &JoinFile, name: &str) -> bool {
    join.site.host_changes.contains_key(name) && join.site.all().all(|machine| machine.name != name)
}
