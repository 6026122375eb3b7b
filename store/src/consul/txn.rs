//! Consul transactions, which apply several key operations atomically in one raft commit.

mod changes;
mod reads;
pub(super) mod split;

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use reqwest::StatusCode;
use serde::{Deserialize, Serialize};
use vip_core::election::call::Failure;
use vip_core::election::session::SessionId;

pub use self::changes::{Transaction, Writer};
pub use self::reads::{GroupKeys, KeyLookup};
use self::split::splitting_if_refused;
use crate::consul::client::Client;
use crate::consul::error;
use crate::consul::kv::{Entry, WireEntry};
use crate::consul::request::{Operation, Request};
use crate::consul::tenancy::Tenancy;
use crate::deadline::Deadline;
use crate::explanation::unavailable;
use crate::text::json;

/// One operation of a transaction (<https://developer.hashicorp.com/consul/api-docs/txn>).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op<'a> {
    /// Fails unless the key exists and was last changed at this index.
    CheckIndex(&'a str, u64),
    /// Fails if the key exists.
    CheckNotExists(&'a str),
    /// Fails unless this session holds the key.
    CheckSession(&'a str, &'a SessionId),
    /// Reads the key; fails if there is none.
    Get(&'a str),
    /// Reads all keys with this prefix. It is not a failure if there is none.
    GetTree(&'a str),
    /// Writes the key, locked or not.
    Set(Write<'a>),
    /// Writes the key if it was last changed at this index; 0 means that it must not exist.
    Cas(Write<'a>, u64),
    /// Acquires the lock and writes the key. If this session already has the lock, it only writes
    /// the key.
    Lock(Write<'a>, &'a SessionId),
    /// Writes the key and releases the lock; fails unless this session holds it.
    Unlock(Write<'a>, &'a SessionId),
    /// Deletes the key. It is not a failure if there is none.
    Delete(&'a str),
    /// Deletes the key if it was last changed at this index.
    DeleteCas(&'a str, u64),
}

/// The new content of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Write<'a> {
    /// The key's name, without a leading slash.
    pub key: &'a str,
    /// The value, at most 512 kB.
    pub value: &'a [u8],
    /// A number that Consul does not interpret.
    pub flags: u64,
}

impl<'a> Write<'a> {
    /// Returns a write of a key that is not a lock.
    pub(super) const fn plain(key: &'a str, value: &'a [u8]) -> Self {
        let flags = 0;
        Self { key, value, flags }
    }
}

impl<'a> Op<'a> {
    fn key(&self) -> &'a str {
        match self {
            Self::CheckIndex(key, _)
            | Self::CheckNotExists(key)
            | Self::CheckSession(key, _)
            | Self::Get(key)
            | Self::GetTree(key)
            | Self::Delete(key)
            | Self::DeleteCas(key, _) => key,
            Self::Set(write)
            | Self::Cas(write, _)
            | Self::Lock(write, _)
            | Self::Unlock(write, _) => write.key,
        }
    }
}

/// Keys with their names, as they are after a transaction.
pub(crate) type Keys = Vec<(String, Entry)>;

/// One group's operations within a transaction that several groups may share.
#[derive(Clone, Debug)]
pub(super) struct Part<'a> {
    /// The kind of request, which decides which ACL permission an error message names.
    pub(super) operation: Operation,
    /// The trigger key.
    pub(super) key: &'a str,
    /// A description of these operations for error messages, which show it as "cannot {activity}".
    pub(super) activity: &'a str,
    /// The operations. All of them are carried out, or none.
    pub(super) operations: Vec<Op<'a>>,
}

impl Part<'_> {
    fn request(&self, body: Option<Vec<u8>>, activity: String) -> Request {
        Request::put(self.operation, "txn", body, activity).about(Some(self.key))
    }
}

impl Client {
    /// Carries out all operations or none, and returns the keys as they are afterwards. Only keys
    /// that were read have a value.
    ///
    /// `activity` follows "cannot" in the message of a failure.
    ///
    /// # Errors
    /// See [`Failure`]. After a rollback, its kind depends on the reason.
    pub async fn transact(
        &self,
        operations: &[Op<'_>],
        activity: &str,
        timeout: Duration,
    ) -> Result<Vec<Entry>, Failure> {
        let part = Part {
            operation: Operation::Transact,
            key: operations.first().map_or("", Op::key),
            activity,
            operations: operations.to_vec(),
        };
        let keys = self.transact_together(&[part], timeout).await.pop();
        let keys =
            keys.unwrap_or_else(|| Err(unavailable(activity, "the transaction is empty")))?;
        Ok(keys.into_iter().map(|(_, entry)| entry).collect())
    }

    /// Carries out the parts in one transaction, and returns one result for each, with the part's
    /// keys as they are afterwards. If Consul rolls the transaction back, the parts that it names
    /// fail, and the others are sent again without them. This is safe because a rollback leaves no
    /// change behind. A part with a key that Consul refuses fails alone, too.
    ///
    /// # Errors
    /// Each result has its own [`Failure`]. After a rollback, its kind depends on the reason.
    pub(super) async fn transact_together(
        &self,
        parts: &[Part<'_>],
        timeout: Duration,
    ) -> Vec<Result<Keys, Failure>> {
        let deadline = Deadline::within(timeout);
        let mut results: Vec<Option<Result<_, Failure>>> = parts.iter().map(|_| None).collect();
        // Every round but the last produces a result for at least one part, so this many rounds
        // suffice.
        for _ in 0..=parts.len() {
            let open: Vec<(usize, &Part<'_>)> = parts
                .iter()
                .enumerate()
                .filter(|(number, _)| results.get(*number).is_some_and(Option::is_none))
                .collect();
            if open.is_empty() {
                break;
            }
            let sent = splitting_if_refused(&open, |some| self.transact_once(some, deadline)).await;
            for ((number, _), result) in open.iter().zip(sent) {
                if let Some(slot) = results.get_mut(*number) {
                    *slot = result.unwrap_or_else(|failure| Some(Err(failure)));
                }
            }
        }
        let unsettled = |part: &Part<'_>| {
            Err(unavailable(
                part.activity,
                "the request ended without a result",
            ))
        };
        let settled = |(result, part): (Option<_>, _)| result.unwrap_or_else(|| unsettled(part));
        results.into_iter().zip(parts).map(settled).collect()
    }

    /// Sends one transaction, and returns each part's result: `None` if the part was rolled back
    /// only because another part failed.
    async fn transact_once(
        &self,
        parts: &[(usize, &Part<'_>)],
        deadline: Deadline,
    ) -> Result<Vec<Option<Result<Keys, Failure>>>, Failure> {
        let operations: Vec<Op<'_>> = parts
            .iter()
            .flat_map(|(_, part)| part.operations.iter().copied())
            .collect();
        let Some((_, first)) = parts.first() else {
            return Ok(Vec::new());
        };
        let activity = match parts.len() {
            1 => first.activity.to_owned(),
            several => format!(
                "{} (and {} more in one transaction)",
                first.activity,
                several - 1
            ),
        };
        let body = body(&operations, &self.tenancy());
        let request = first.request(Some(body), activity);
        let reply = self.send(&request, deadline).await?;
        let outcome: WireOutcome<'_> = reply.json()?;
        if reply.status == StatusCode::CONFLICT {
            return Ok(refused(parts, &outcome.errors.unwrap_or_default()));
        }
        let mut keys = Vec::new();
        for result in outcome.results.unwrap_or_default() {
            keys.push(
                result
                    .kv
                    .named()
                    .map_err(|why| reply.invalid_answer(&why))?,
            );
        }
        let keys_of = |part: &Part<'_>| {
            let touched = |name: &str| {
                part.operations
                    .iter()
                    .any(|operation| operation.key() == name)
            };
            keys.iter()
                .filter(|(name, _)| touched(name))
                .cloned()
                .collect()
        };
        let results = parts.iter().map(|(_, part)| Some(Ok(keys_of(part))));
        Ok(results.collect())
    }
}

/// Finds out which groups caused a shared transaction to roll back, and returns a failure for each
/// of them, and `None` for each other group.
///
/// Each item of `parts` holds one group's operations. Each of Consul's `errors` has the index of
/// the operation that failed.
fn refused(
    parts: &[(usize, &Part<'_>)],
    errors: &[WireError],
) -> Vec<Option<Result<Keys, Failure>>> {
    let fail = |part: &Part<'_>, reasons: &[String]| {
        let request = part.request(None, part.activity.to_owned());
        Err(error::sort_rollback(&request, reasons))
    };
    let mut begin = 0;
    let mut named = Vec::new();
    for (_, part) in parts {
        let end = begin + part.operations.len();
        let reasons: Vec<String> = errors
            .iter()
            .filter(|error| (begin..end).contains(&error.op_index))
            .map(|error| error.what.clone())
            .collect();
        begin = end;
        named.push((!reasons.is_empty()).then(|| fail(part, &reasons)));
    }
    if named.iter().all(Option::is_none) {
        // Consul's errors do not show which part of the batched transaction caused the rollback, so
        // report a failure for every part.
        let reasons: Vec<String> = errors.iter().map(|error| error.what.clone()).collect();
        return parts
            .iter()
            .map(|(_, part)| Some(fail(part, &reasons)))
            .collect();
    }
    named
}

/// Returns the JSON body of a transaction request. The namespace and partition go into each
/// operation, because Consul's transaction API ignores them in the URL.
fn body(operations: &[Op<'_>], tenancy: &Tenancy) -> Vec<u8> {
    let wire = operations.iter().map(|operation| WireOp {
        kv: WireKv::new(*operation, tenancy),
    });
    json(&Vec::from_iter(wire))
}

#[derive(Serialize)]
struct WireOp<'a> {
    #[serde(rename = "KV")]
    kv: WireKv<'a>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct WireKv<'a> {
    verb: &'static str,
    key: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    flags: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<&'a str>,
}

impl<'a> WireKv<'a> {
    fn new(operation: Op<'a>, tenancy: &'a Tenancy) -> Self {
        let (verb, write, index, session) = match operation {
            Op::CheckIndex(_, index) => ("check-index", None, Some(index), None),
            Op::CheckNotExists(_) => ("check-not-exists", None, None, None),
            Op::CheckSession(_, session) => ("check-session", None, None, Some(session)),
            Op::Get(_) => ("get", None, None, None),
            Op::GetTree(_) => ("get-tree", None, None, None),
            Op::Set(write) => ("set", Some(write), None, None),
            Op::Cas(write, index) => ("cas", Some(write), Some(index), None),
            Op::Lock(write, session) => ("lock", Some(write), None, Some(session)),
            Op::Unlock(write, session) => ("unlock", Some(write), None, Some(session)),
            Op::Delete(_) => ("delete", None, None, None),
            Op::DeleteCas(_, index) => ("delete-cas", None, Some(index), None),
        };
        Self {
            verb,
            key: operation.key(),
            value: write.map(|write| BASE64_STANDARD.encode(write.value)),
            flags: write.map(|write| write.flags),
            index,
            session: session.map(SessionId::as_str),
            namespace: tenancy.namespace.as_deref(),
            partition: tenancy.partition.as_deref(),
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireOutcome<'a> {
    #[serde(borrow)]
    results: Option<Vec<WireResult<'a>>>,
    errors: Option<Vec<WireError>>,
}

#[derive(Deserialize)]
struct WireResult<'a> {
    #[serde(rename = "KV", borrow)]
    kv: WireEntry<'a>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireError {
    /// The index of the operation that failed, counted from 0.
    #[serde(default)]
    op_index: usize,
    what: String,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consul::lock::LOCK_FLAG;

    #[test]
    fn each_operation_is_serialized_as_consul_json() {
        let session = SessionId::new("s1");
        let host = Write {
            key: "a/k",
            value: b"host1",
            flags: LOCK_FLAG,
        };
        let empty = Write { value: b"", ..host };
        let operations = [
            Op::CheckIndex("a/k", 7),
            Op::CheckNotExists("a/k"),
            Op::CheckSession("a/k", &session),
            Op::Get("a/k"),
            Op::GetTree("a/k/"),
            Op::Set(host),
            Op::Cas(host, 0),
            Op::Lock(host, &session),
            Op::Unlock(empty, &session),
            Op::Delete("a/k"),
            Op::DeleteCas("a/k", 8),
        ];
        let written = body(&operations, &Tenancy::default());
        let written: Vec<String> = serde_json::from_slice::<Vec<serde_json::Value>>(&written)
            .unwrap()
            .iter()
            .map(|operation| operation["KV"].to_string())
            .collect();
        let flags = "3304740253564472344";
        assert_eq!(
            written,
            [
                r#"{"Index":7,"Key":"a/k","Verb":"check-index"}"#.to_owned(),
                r#"{"Key":"a/k","Verb":"check-not-exists"}"#.to_owned(),
                r#"{"Key":"a/k","Session":"s1","Verb":"check-session"}"#.to_owned(),
                r#"{"Key":"a/k","Verb":"get"}"#.to_owned(),
                r#"{"Key":"a/k/","Verb":"get-tree"}"#.to_owned(),
                format!(r#"{{"Flags":{flags},"Key":"a/k","Value":"aG9zdDE=","Verb":"set"}}"#),
                format!(
                    r#"{{"Flags":{flags},"Index":0,"Key":"a/k","Value":"aG9zdDE=","Verb":"cas"}}"#
                ),
                format!(
                    r#"{{"Flags":{flags},"Key":"a/k","Session":"s1","Value":"aG9zdDE=","Verb":"lock"}}"#
                ),
                format!(
                    r#"{{"Flags":{flags},"Key":"a/k","Session":"s1","Value":"","Verb":"unlock"}}"#
                ),
                r#"{"Key":"a/k","Verb":"delete"}"#.to_owned(),
                r#"{"Index":8,"Key":"a/k","Verb":"delete-cas"}"#.to_owned(),
            ]
        );
    }

    #[test]
    fn each_operation_includes_namespace_and_partition() {
        let written = |namespace: Option<&str>, partition: Option<&str>| {
            let tenancy = Tenancy {
                namespace: namespace.map(String::from),
                partition: partition.map(String::from),
            };
            let operations = [Op::Get("a"), Op::Delete("b")];
            String::from_utf8(body(&operations, &tenancy)).unwrap()
        };
        for (namespace, partition, more) in [
            (None, None, ""),
            (Some("n"), None, r#","Namespace":"n""#),
            (None, Some("p"), r#","Partition":"p""#),
            (Some("n"), Some("p"), r#","Namespace":"n","Partition":"p""#),
        ] {
            assert_eq!(
                written(namespace, partition),
                format!(
                    r#"[{{"KV":{{"Verb":"get","Key":"a"{more}}}}},{{"KV":{{"Verb":"delete","Key":"b"{more}}}}}]"#
                )
            );
        }
    }
}
