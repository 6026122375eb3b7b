//! Reads keys: plain, consistent, stale and blocking reads.

use std::borrow::Cow;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use reqwest::StatusCode;
use serde::Deserialize;
use vip_core::election::call::Failure;
use vip_core::election::candidate::GroupRead;
use vip_core::election::session::SessionId;

use crate::consul::blocking::WATCH_WAIT;
use crate::consul::client::Client;
use crate::consul::exchange::Reply;
use crate::consul::request::{Operation, Request};
use crate::deadline::Deadline;
use crate::entries;
use crate::prefix_cache::ListedKey;
use crate::text as name;

/// Which server may answer a read
/// (<https://developer.hashicorp.com/consul/api-docs/features/consistency>).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// The server that believes it is the raft leader.
    Default,
    /// The raft leader, after a quorum has confirmed that it still is the leader.
    Consistent,
    /// Any server, even one that lags behind.
    Stale,
}

/// A key as Consul stores it (`/v1/kv/:key`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The value. `None` stands for JSON null, which means the same as an empty value.
    pub value: Option<Vec<u8>>,
    /// A number that Consul does not interpret; [`LOCK_FLAG`](crate::consul::lock::LOCK_FLAG) on
    /// every lock.
    pub flags: u64,
    /// The session that holds the lock.
    pub session: Option<SessionId>,
    /// The raft index of the change that created the key.
    pub create_index: u64,
    /// The raft index of the last change.
    pub modify_index: u64,
}

/// The answer to one read of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRead {
    /// The index for the next blocking read (`X-Consul-Index`). Never 0.
    pub index: u64,
    /// The key; `None` if it does not exist.
    pub entry: Option<Entry>,
}

/// The answer to one read of all keys with the same prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrefixRead {
    /// The index for the next blocking read (`X-Consul-Index`). Never 0.
    pub index: u64,
    /// The keys that the token may read, with their names.
    pub entries: Vec<(String, Entry)>,
}

impl PrefixRead {
    /// Parses these keys as one group's data, such as its candidates and drains. They must have
    /// been read from under `<trigger_key>/`.
    ///
    /// Also returns a message for each invalid key, which says why it was ignored.
    pub fn group(self, trigger_key: &str) -> (GroupRead, Vec<String>) {
        entries::read(trigger_key, self.index, self.into_entries())
    }

    /// Converts the keys into the store-independent `entries::Entry` type.
    pub(super) fn into_entries(self) -> Vec<(String, entries::Entry)> {
        let entries = self.entries.into_iter().map(|(name, entry)| {
            let entry = entries::Entry {
                value: entry.value.unwrap_or_default(),
                session: entry.session,
                index: entry.modify_index,
            };
            (name, entry)
        });
        entries.collect()
    }
}

impl Client {
    /// Reads a key. A missing key is an answer, not a failure.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn read(
        &self,
        key: &str,
        consistency: Consistency,
        timeout: Duration,
    ) -> Result<KeyRead, Failure> {
        let request = request(key, consistency, format!("read key '{key}'"));
        let reply = self.send(&request, Deadline::within(timeout)).await?;
        key_read(&reply, None)
    }

    /// Waits until a key that begins with `prefix` has changed since `index`, but no longer than
    /// `wait` and only as long as `timeout` allows. Then returns all these keys. With index 0 it
    /// returns at once. The prefix must end in a slash.
    ///
    /// # Errors
    /// See [`Failure`].
    pub(crate) async fn watch_prefix(
        &self,
        prefix: &str,
        index: u64,
        wait: Duration,
        consistency: Consistency,
        timeout: Duration,
    ) -> Result<PrefixRead, Failure> {
        let request = below(prefix, consistency).blocking(index, wait, timeout);
        let reply = self.send(&request, Deadline::within(timeout)).await?;
        if reply.status == StatusCode::NOT_FOUND {
            // An empty result may mean that the ACL hides all keys. Consul reports that only since
            // 1.11.
            reply.unless_hidden(&request)?;
        }
        prefix_read(&reply, index)
    }

    /// Like [`watch_prefix`](Self::watch_prefix), but for a prefix that contains several groups.
    /// `capacity` raises the response size limit by that many bytes. Keys that the token may not read
    /// are omitted.
    ///
    /// # Errors
    /// See [`Failure`].
    pub(super) async fn watch_shared_prefix(
        &self,
        key_prefix: &str,
        index: u64,
        consistency: Consistency,
        capacity: usize,
        timeout: Duration,
    ) -> Result<Listing, Failure> {
        let request = below(key_prefix, consistency)
            .blocking(index, WATCH_WAIT, timeout)
            .with_capacity(capacity);
        let reply = self.send(&request, Deadline::within(timeout)).await?;
        Ok(Listing {
            index: reply.index(Some(index))?,
            reply,
        })
    }

    /// Waits with a blocking query until a key under `key_prefix` changes, and returns only the new
    /// index. It requests key names without values, which is much cheaper than a full listing for
    /// both Consul and this client.
    ///
    /// # Errors
    /// See [`Failure`].
    pub(super) async fn watch_names(
        &self,
        key_prefix: &str,
        index: u64,
        consistency: Consistency,
        capacity: usize,
        timeout: Duration,
    ) -> Result<u64, Failure> {
        let activity = format!("watch the names of the keys below '{key_prefix}'");
        let request = Request::get(Operation::ReadGroup, "kv", activity)
            .path(key_prefix)
            .about(Some(key_prefix.trim_end_matches('/')))
            .query("keys", "")
            .query("separator", "/");
        let request = consistently(request, consistency)
            .blocking(index, WATCH_WAIT, timeout)
            .with_capacity(capacity);
        let reply = self.send(&request, Deadline::within(timeout)).await?;
        reply.index(Some(index))
    }

    /// Waits until the key has changed since `index`, but no longer than `wait` and only as long as
    /// `timeout` allows. It may also return although nothing has changed.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn watch(
        &self,
        key: &str,
        index: u64,
        wait: Duration,
        consistency: Consistency,
        timeout: Duration,
    ) -> Result<KeyRead, Failure> {
        let request = request(key, consistency, format!("watch key '{key}'"))
            // With index 0 it would not block.
            .blocking(index.max(1), wait, timeout);
        let reply = self.send(&request, Deadline::within(timeout)).await?;
        key_read(&reply, Some(index))
    }
}

fn below(prefix: &str, consistency: Consistency) -> Request {
    let activity = format!("watch the keys below '{prefix}'");
    let request = Request::get(Operation::ReadGroup, "kv", activity)
        .path(prefix)
        .about(Some(prefix.trim_end_matches('/')))
        .query("recurse", "");
    consistently(request, consistency)
}

/// The raw response to a recursive listing of a key prefix. Keys are decoded on demand, because
/// most are already cached.
pub(super) struct Listing {
    /// The index for the next blocking read (`X-Consul-Index`). Never 0.
    pub(super) index: u64,
    reply: Reply,
}

impl Listing {
    /// Returns the keys, in the order of their names.
    ///
    /// # Errors
    /// `Unavailable` if the answer is not a listing.
    pub(super) fn entries(&self) -> Result<Vec<WireEntry<'_>>, Failure> {
        listed(&self.reply)
    }

    /// Returns the length of the answer, in bytes.
    pub(super) fn length(&self) -> usize {
        self.reply.body.len()
    }

    /// Returns the failure for a listing that contains a malformed key.
    pub(super) fn absurd(&self, why: &str) -> Failure {
        self.reply.invalid_answer(why)
    }
}

fn prefix_read(reply: &Reply, previous: u64) -> Result<PrefixRead, Failure> {
    let entries = listed(reply)?
        .into_iter()
        .map(|wire| wire.named().map_err(|why| reply.invalid_answer(&why)));
    Ok(PrefixRead {
        entries: entries.collect::<Result<_, Failure>>()?,
        index: reply.index(Some(previous))?,
    })
}

fn listed(reply: &Reply) -> Result<Vec<WireEntry<'_>>, Failure> {
    if reply.status == StatusCode::NOT_FOUND {
        return Ok(Vec::new());
    }
    reply.json()
}

fn request(key: &str, consistency: Consistency, activity: String) -> Request {
    let request = Request::get(Operation::ReadKey, "kv", activity)
        .path(key)
        .about(Some(key));
    consistently(request, consistency)
}

fn consistently(request: Request, consistency: Consistency) -> Request {
    match consistency {
        Consistency::Default => request,
        Consistency::Consistent => request.query("consistent", ""),
        Consistency::Stale => request.query("stale", ""),
    }
}

fn key_read(reply: &Reply, previous: Option<u64>) -> Result<KeyRead, Failure> {
    let index = reply.index(previous)?;
    let entry = if reply.status == StatusCode::NOT_FOUND {
        None
    } else {
        let [wire]: [WireEntry<'_>; 1] = reply.json()?;
        Some(wire.entry().map_err(|why| reply.invalid_answer(&why))?)
    };
    Ok(KeyRead { index, entry })
}

/// A key in the JSON format of `/v1/kv` and `/v1/txn`. Strings are borrowed from the response,
/// unless they contain escapes.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct WireEntry<'a> {
    #[serde(borrow, default)]
    pub(super) key: Cow<'a, str>,
    #[serde(borrow)]
    value: Option<Text<'a>>,
    flags: u64,
    #[serde(borrow)]
    session: Option<Text<'a>>,
    #[serde(default)]
    create_index: u64,
    pub(super) modify_index: u64,
}

/// A wrapper that lets serde borrow a string even inside an `Option`.
#[derive(Debug, Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

impl ListedKey for WireEntry<'_> {
    type Content = Entry;

    fn name(&self) -> &str {
        &self.key
    }

    fn index(&self) -> u64 {
        self.modify_index
    }

    fn content(&self) -> Result<Entry, String> {
        self.entry()
    }
}

impl WireEntry<'_> {
    /// Decodes the entry, and returns it with its key name.
    pub(super) fn named(self) -> Result<(String, Entry), String> {
        let entry = self.entry()?;
        Ok((self.key.into_owned(), entry))
    }

    /// Decodes the value, and validates the session ID.
    ///
    /// # Errors
    /// Returns a message if either is malformed.
    pub(super) fn entry(&self) -> Result<Entry, String> {
        let value = self
            .value
            .as_ref()
            .map(|Text(value)| BASE64_STANDARD.decode(value.as_bytes()))
            .transpose()
            .map_err(|error| {
                format!("Consul's response has a value that is not valid base64 ({error})")
            })?;
        let session = self.session.as_ref().map(|Text(id)| id);
        let session = session.filter(|id| !id.is_empty());
        // The decoder allocates more than it needs, and the value is kept for a long time.
        let exact = |mut value: Vec<u8>| {
            value.shrink_to_fit();
            value
        };
        Ok(Entry {
            value: value.map(exact),
            flags: self.flags,
            session: session.map(|id| name::session(id)).transpose()?,
            create_index: self.create_index,
            modify_index: self.modify_index,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kv_entry_is_parsed_from_consul_json() {
        let wire: WireEntry<'_> = serde_json::from_str(
            r#"{"LockIndex":1,"Key":"k","Flags":3304740253564472344,"Value":"aG9zdDE=",
                "Session":"565fe19a","CreateIndex":17,"ModifyIndex":19}"#,
        )
        .unwrap();
        assert_eq!(
            wire.entry().unwrap(),
            Entry {
                value: Some(b"host1".to_vec()),
                flags: crate::consul::lock::LOCK_FLAG,
                session: Some(SessionId::new("565fe19a")),
                create_index: 17,
                modify_index: 19,
            }
        );
        let unlocked: WireEntry<'_> =
            serde_json::from_str(r#"{"Flags":0,"Value":null,"ModifyIndex":20}"#).unwrap();
        assert_eq!(unlocked.entry().unwrap().session, None);
        let broken: WireEntry<'_> =
            serde_json::from_str(r#"{"Flags":0,"Value":"?","ModifyIndex":20}"#).unwrap();
        broken.entry().unwrap_err();
    }
}
