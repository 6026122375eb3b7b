//! Applier: a lock in etcd that lets only one machine at a time replace its etcd member.
//!
//! A member whose data was deleted still takes part in the quorum for as long as it runs. Without
//! the lock, repairs on two such machines could each count on the other's member, and stop their
//! own at the same time. etcd would then lose its quorum.

use anyhow::{Context, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;

use crate::setup::etcd::Etcd;
use crate::setup::site::JoinFile;

const KEY: &str = "vip-elector-repair/turn";
/// The TTL of the repair lock, which frees the lock if a repair is killed.
///
/// The lock may safely expire once the repair has stopped the local etcd member. A repair on
/// another machine then sees that the member is down, and does not count it towards the quorum.
const TTL_SECONDS: u32 = 120;

pub(super) async fn acquire(join: &JoinFile, etcd: &Etcd<'_>) -> anyhow::Result<()> {
    release(join, etcd).await;
    let [key, name] = [KEY, &join.machine.name].map(|text| BASE64_STANDARD.encode(text));
    let request = async {
        let lease = etcd
            .post("lease/grant", json!({"TTL": TTL_SECONDS}))
            .await?;
        let transaction = json!({
            "compare": [{"key": key, "target": "CREATE", "create_revision": 0}],
            "success": [{"request_put": {"key": key, "value": name, "lease": lease["ID"]}}],
        });
        etcd.post("kv/txn", transaction).await?;
        etcd.post("kv/range", json!({"key": key})).await
    };
    let response = request
        .await
        .context("cannot take the repair lock in etcd")
        .map_err(crate::setup::with_rerun_advice)?;
    let holder = response["kvs"][0]["value"].as_str().unwrap_or_default();
    ensure!(
        holder == name,
        "etcd's data was kept, because a repair is in progress on {:?}; finish that repair or wait {TTL_SECONDS} s, then rerun this command",
        String::from_utf8_lossy(&BASE64_STANDARD.decode(holder)?)
    );
    Ok(())
}

/// Releases the repair lock if this machine holds it. Errors are ignored, since the lock expires
/// anyway.
pub(super) async fn release(join: &JoinFile, etcd: &Etcd<'_>) {
    let [key, name] = [KEY, &join.machine.name].map(|text| BASE64_STANDARD.encode(text));
    let transaction = json!({
        "compare": [{"key": key, "target": "VALUE", "value": name}],
        "success": [{"request_delete_range": {"key": key}}],
    });
    let _ = etcd.post("kv/txn", transaction).await;
}

#[cfg(test)]
mod tests {
    #[test]
    fn name_of_etcd_key_that_serialises_repairs_matches_older_release() {
        let sample = include_str!("../../../tests/released/280bdfea/etcd-repair.json");
        let sample: serde_json::Value = sample.parse().unwrap();
        assert_eq!(sample[0]["key"], super::KEY);
    }
}
