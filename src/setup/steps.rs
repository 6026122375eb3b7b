//! Applier: builds and sends the etcd transactions with which `join` applies a change once, and in
//! order, although machines may join with files of any age.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use super::etcd::Etcd;
use super::retry::retry_briefly;

/// The etcd key prefix of the counters that keep `join` from repeating a write, or from overwriting
/// a newer one.
///
/// Each write has a sequence number, and its counter holds the lowest number that is still allowed.
/// There are three kinds of counters:
///
/// - `GROUP/IP` guards the marker that says that this VIP was removed from the group.
/// - `GROUP/name` guards the reset of the lock when a new group reuses a removed group's name.
/// - `@hosts/NAME` guards the drain of a removed host. No group can be named `@hosts`.
pub(super) const STEPS: &str = "vip-elector-steps";

/// The number of steps per transaction. etcd allows 128 operations in a transaction, including
/// nested ones.
const BATCH_SIZE: usize = 16;

/// Wraps `operation` in an etcd transaction that keeps it from being repeated or applied out of
/// order. The operation is skipped if one with the same or a higher sequence `number` was already
/// applied.
///
/// `scope` and `subject` are the two parts of the counter's name; see [`STEPS`].
pub(super) fn once(scope: &str, subject: &str, number: usize, operation: &Value) -> Value {
    let key = counter(scope, subject);
    // The write is in the failure branch, because any comparison with a missing key fails.
    json!({"request_txn": {
        "compare": [exceeds(&key, number)],
        "failure": [put(&key, &padded(number.saturating_add(1))), operation],
    }})
}

/// Returns whether etcd would skip the operation of [`once`] with these arguments.
pub(super) async fn is_done(
    etcd: &Etcd<'_>,
    scope: &str,
    subject: &str,
    number: usize,
) -> anyhow::Result<bool> {
    let request = json!({"compare": [exceeds(&counter(scope, subject), number)]});
    Ok(etcd.post("kv/txn", request).await?["succeeded"] == true)
}

/// Sends `operations` to etcd in order, in transactions of at most [`BATCH_SIZE`].
pub(super) async fn execute(etcd: &Etcd<'_>, operations: &[Value]) -> anyhow::Result<()> {
    for some in operations.chunks(BATCH_SIZE) {
        retry_briefly(async || etcd.post("kv/txn", json!({"success": some})).await).await?;
    }
    Ok(())
}

pub(super) fn put(key: &str, value: &str) -> Value {
    json!({"request_put": {"key": encode(key), "value": encode(value)}})
}

pub(super) fn delete(key: &str) -> Value {
    json!({"request_delete_range": {"key": encode(key)}})
}

pub(super) fn prefix_range(name: &str) -> Value {
    let [key, end] = ['/', '0'].map(|last| encode(&format!("{name}{last}")));
    json!({"key": key, "range_end": end})
}

pub(super) fn encode(text: &str) -> String {
    BASE64_STANDARD.encode(text)
}

fn counter(scope: &str, subject: &str) -> String {
    format!("{STEPS}/{scope}/{subject}")
}

fn exceeds(key: &str, number: usize) -> Value {
    json!({"key": encode(key), "target": "VALUE", "result": "GREATER", "value": encode(&padded(number))})
}

/// Pads a sequence number with zeros, because etcd compares values bytewise.
fn padded(number: usize) -> String {
    format!("{number:08}")
}
