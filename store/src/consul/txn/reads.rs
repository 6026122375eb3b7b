//! Read-only transactions, which return a consistent snapshot of several keys.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::stream;
use futures_util::{StreamExt, TryStreamExt};
use reqwest::StatusCode;
use vip_core::election::call::Failure;
use vip_core::sharing::OPERATIONS;

use super::split::{is_refusal, splitting_if_refused};
use super::{Op, WireOutcome, body};
use crate::consul::client::Client;
use crate::consul::kv::{Consistency, Entry, KeyRead, PrefixRead};
use crate::consul::request::{Operation, Request};
use crate::deadline::Deadline;
use crate::explanation::unavailable;

/// How many groups are read in one transaction: each needs one operation for its trigger key, and one for
/// the keys below it.
const GROUPS: usize = OPERATIONS / 2;

/// How many transactions are under way at once.
const AT_ONCE: usize = 8;

/// The extra response size allowed for a transaction that reads groups, in bytes.
///
/// A command may read a group with an ordinary query, change it, and then read the result in a
/// transaction. If the first read fits its limit, the second must fit too. But a transaction's
/// response is longer for the same keys. So this allowance covers that difference, and does not
/// shrink when fewer groups are read.
const EXTRA_CAPACITY: usize = GROUPS * 64 * 1024;

/// The result for one key of a multi-key read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KeyLookup {
    /// The key exists.
    Key(Entry),
    /// The key does not exist.
    Missing,
    /// The token may not read the key.
    Hidden,
    /// Consul refuses requests for the key, for example because of its name.
    Refused(Failure),
}

/// The keys of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupKeys {
    /// The trigger key.
    pub key: KeyRead,
    /// The group's other keys, those under `<group>/`. Any that the ACL token may not read are
    /// omitted.
    pub below: PrefixRead,
}

/// The answer to a transaction that only reads.
struct Found<'a> {
    entries: BTreeMap<String, Entry>,
    missing: BTreeSet<&'a str>,
}

impl KeyLookup {
    /// Converts this into the result of a single-key read. Returns `None` for a key that the ACL
    /// hides; the caller should then read it alone, to get an error that names the missing
    /// permission.
    pub(in crate::consul) fn into_read(self) -> Result<Option<KeyRead>, Failure> {
        let (index, entry) = match self {
            Self::Key(entry) => (entry.modify_index, Some(entry)),
            // A Consul transaction returns no index for a missing key, so use 1, the lowest.
            //
            // That does no harm. A blocking query that waits on this index returns at once, with
            // the real index.
            Self::Missing => (1, None),
            Self::Hidden => return Ok(None),
            Self::Refused(failure) => return Err(failure),
        };
        Ok(Some(KeyRead { index, entry }))
    }
}

impl Client {
    /// Reads several keys in one consistent transaction. With `?consistent`, Consul confirms its
    /// leadership with a quorum for a read-only transaction, just as for a single-key read.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn read_together(
        &self,
        keys: &[&str],
        timeout: Duration,
    ) -> Result<Vec<KeyLookup>, Failure> {
        let deadline = Deadline::within(timeout);
        let read = splitting_if_refused(keys, |some| self.read_some(some, deadline)).await;
        let mut found = Vec::new();
        for (key, result) in keys.iter().zip(read) {
            found.push(keep_refusal(key, result)?.unwrap_or_else(KeyLookup::Refused));
        }
        Ok(found)
    }

    async fn read_some(
        &self,
        keys: &[&str],
        deadline: Deadline,
    ) -> Result<Vec<KeyLookup>, Failure> {
        let operations: Vec<Op<'_>> = keys.iter().map(|key| Op::Get(key)).collect();
        let mut found = self.look_up(&operations, keys.len(), 0, deadline).await?;
        Ok(keys.iter().map(|key| found.take(key)).collect())
    }

    /// Reads the trigger keys of several groups and the keys below them, in batched consistent
    /// transactions. The results are in the order of `keys`; one is `Err` if Consul refuses
    /// requests for that group's key.
    ///
    /// # Errors
    /// See [`Failure`]. Keys below a trigger key that the token may not read are omitted without an
    /// error.
    pub(crate) async fn read_groups(
        &self,
        keys: &[&str],
        timeout: Duration,
    ) -> Result<Vec<Result<GroupKeys, Failure>>, Failure> {
        let parts = keys.chunks(GROUPS).map(async |part| {
            let read = splitting_if_refused(part, |some| self.read_part(some, timeout)).await;
            let each = part.iter().zip(read);
            each.map(|(key, result)| keep_refusal(key, result))
                .collect::<Result<Vec<_>, Failure>>()
        });
        let parts = stream::iter(parts).buffered(AT_ONCE);
        let parts: Vec<Vec<_>> = parts.try_collect().await?;
        Ok(parts.into_iter().flatten().collect())
    }

    async fn read_part(&self, keys: &[&str], timeout: Duration) -> Result<Vec<GroupKeys>, Failure> {
        let prefixes: Vec<String> = keys.iter().map(|key| format!("{key}/")).collect();
        let both = keys.iter().zip(&prefixes);
        let operations: Vec<Op<'_>> = both
            .flat_map(|(key, prefix)| [Op::Get(key), Op::GetTree(prefix)])
            .collect();
        let mut found = self
            .look_up(
                &operations,
                keys.len(),
                EXTRA_CAPACITY,
                Deadline::within(timeout),
            )
            .await?;
        let mut groups = Vec::new();
        for (key, prefix) in keys.iter().zip(&prefixes) {
            let below = found.below(prefix);
            let key = match found.take(key).into_read()? {
                Some(read) => read,
                None => self.read(key, Consistency::Consistent, timeout).await?,
            };
            groups.push(GroupKeys { key, below });
        }
        Ok(groups)
    }

    /// Sends a read-only transaction. `count` is the number of trigger keys, for error messages.
    /// `capacity` raises the response size limit by that many bytes.
    async fn look_up<'a>(
        &self,
        operations: &[Op<'a>],
        count: usize,
        capacity: usize,
        deadline: Deadline,
    ) -> Result<Found<'a>, Failure> {
        let mut missing: BTreeSet<&str> = BTreeSet::new();
        let plural = if count == 1 { "" } else { "s" };
        let activity = format!("read {count} trigger key{plural}");
        // Reading a missing key fails the whole transaction, so retry once without the missing
        // keys.
        for _ in 0..2 {
            let wanted = operations.iter().copied();
            let wanted: Vec<Op<'a>> = wanted.filter(|one| !missing.contains(one.key())).collect();
            if wanted.is_empty() {
                let entries = BTreeMap::new();
                return Ok(Found { entries, missing });
            }
            let body = body(&wanted, &self.tenancy());
            let request = Request::put(Operation::Transact, "txn", Some(body), activity.clone())
                .about(operations.first().map(Op::key))
                .query("consistent", "")
                .with_capacity(capacity);
            let reply = self.send(&request, deadline).await?;
            let outcome: WireOutcome<'_> = reply.json()?;
            if reply.status != StatusCode::CONFLICT {
                let results = outcome.results.unwrap_or_default().into_iter();
                let entries = results.map(|result| {
                    let named = result.kv.named();
                    named.map_err(|why| reply.invalid_answer(&why))
                });
                let entries = entries.collect::<Result<_, Failure>>()?;
                return Ok(Found { entries, missing });
            }
            let errors = outcome.errors.unwrap_or_default();
            let named: BTreeSet<&str> = errors
                .iter()
                .filter_map(|error| wanted.get(error.op_index).map(Op::key))
                .collect();
            if named.is_empty() {
                break;
            }
            missing.extend(named);
        }
        Err(unavailable(
            &activity,
            "keys were created or deleted during the read",
        ))
    }
}

/// Separates a refusal of `key`, which becomes the inner error and names the key, from a failure
/// that concerns all keys, which becomes the outer error.
fn keep_refusal<T>(key: &str, result: Result<T, Failure>) -> Result<Result<T, Failure>, Failure> {
    match result {
        Err(mut failure) if is_refusal(&failure) => {
            failure.message = format!("key '{key}': {}", failure.message);
            Ok(Err(failure))
        }
        other => other.map(Ok),
    }
}

impl Found<'_> {
    fn take(&mut self, key: &str) -> KeyLookup {
        match self.entries.remove(key) {
            Some(entry) => KeyLookup::Key(entry),
            None if self.missing.contains(key) => KeyLookup::Missing,
            None => KeyLookup::Hidden,
        }
    }

    fn below(&self, prefix: &str) -> PrefixRead {
        let keys = self.entries.range(prefix.to_owned()..);
        let keys = keys.take_while(|(name, _)| name.starts_with(prefix));
        let entries: Vec<_> = keys
            .map(|(name, entry)| (name.clone(), entry.clone()))
            .collect();
        let newest = entries.iter().map(|(_, entry)| entry.modify_index).max();
        PrefixRead {
            index: newest.unwrap_or(1),
            entries,
        }
    }
}
