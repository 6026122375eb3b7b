//! Applier: drains the hosts that `init --update --remove-host` has removed, and lifts that drain
//! from a host that was added again.
//!
//! A removed host still has its key and its config files, so it would take part in the elections
//! if it were switched on. The host-wide drain key keeps it from leading in any group.

use serde_json::{Value, json};
use vip_store::entries::host_drain_key;

use super::etcd::Etcd;
use super::print_line;
use super::site::JoinFile;
use super::steps::{delete, encode, execute, once, put};

/// The content of a removed host's drain key. It tells this drain from an operator's, which `join`
/// must not lift, so do not reword it.
const DRAIN: &str = r#"{"by":"init --remove-host"}"#;

/// Brings the drains in etcd up to date with the `.join` file. A failure only causes a warning,
/// because etcd may lack a quorum until the next machine joins.
pub(super) async fn update_drains(join: &JoinFile, etcd: &Etcd<'_>) {
    if let Err(why) = execute(etcd, &steps(join)).await {
        print_line(format!(
            "warning: cannot record the added and removed hosts in etcd ({why}); rerun this \
             command when etcd works. Until then, a removed host may still lead, and a host that \
             you have added back may stay drained"
        ));
    }
}

/// Returns a transaction for each removed host, and one for this machine if it is an added host.
///
/// Only a host's own `join` lifts its drain, because until then the name may still belong to the
/// removed machine.
fn steps(join: &JoinFile) -> Vec<Value> {
    let step = |(name, &number): (&String, &usize)| {
        let key = host_drain_key(name);
        let operation = if *name == join.machine.name {
            json!({"request_txn": {
                "compare": [{"key": encode(&key), "target": "VALUE", "result": "EQUAL", "value": encode(DRAIN)}],
                "success": [delete(&key)],
            }})
        } else if join.neighbours().any(|machine| machine.name == *name) {
            return None;
        } else {
            put(&key, DRAIN)
        };
        Some(once("@hosts", name, number, &operation))
    };
    join.site.host_changes.iter().filter_map(step).collect()
}
