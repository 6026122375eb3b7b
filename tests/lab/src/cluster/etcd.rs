//! Applier: the command line of a host's etcd member, and a client for its JSON gateway.
//!
//! The client sends its requests from inside the host's network namespace.

use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::agent::{LISTING_TIMEOUT, TIMEOUT, exchange};
use super::{Error, Key, Program, Session};
use crate::netns::Namespace;

/// The port for clients, on 127.0.0.1 and on the member's address.
pub(super) const PORT: u16 = 2379;
/// The port on which etcd members talk to each other.
const PEER_PORT: u16 = 2380;

/// Suffixes of the trigger key. The `LOCK` key exists while the lock is held, and the `HOLDER` key
/// names the last lock holder.
const LOCK: &str = "/lock";
const HOLDER: &str = "/holder";

/// A client for a host's etcd member.
#[derive(Clone, Debug)]
pub(super) struct Member {
    namespace: Namespace,
}

/// Returns the command for the etcd member at the address `own`, with etcd's default timing.
/// `members` lists the name and address of every member.
pub(super) fn program(path: &Path, own: Ipv4Addr, members: &[(String, Ipv4Addr)]) -> Program {
    let peer = |(name, address): &(String, Ipv4Addr)| format!("{name}={}", peer_url(*address));
    let peers: Vec<String> = members.iter().map(peer).collect();
    Program::new(path).args([
        "--name={host}".to_owned(),
        "--data-dir={directory}/etcd".to_owned(),
        format!("--listen-client-urls=http://{own}:{PORT},http://127.0.0.1:{PORT}"),
        format!("--advertise-client-urls=http://{own}:{PORT}"),
        format!("--listen-peer-urls={}", peer_url(own)),
        format!("--initial-advertise-peer-urls={}", peer_url(own)),
        format!("--initial-cluster={}", peers.join(",")),
    ])
}

/// Returns the leases that hold a lock or a candidate's entry among `keys`, each with its host.
pub(super) fn sessions(keys: &[Key]) -> Vec<Session> {
    let locks = keys
        .iter()
        .filter_map(|key| Some((key.key.strip_suffix(LOCK)?, key.session.as_deref()?)));
    let locks: std::collections::BTreeSet<(&str, &str)> = locks.collect();
    let session = |key: &Key| {
        let id = key.session.as_deref()?;
        let node = match key.key.split_once("/candidates/") {
            Some((_, host)) => host,
            None if locks.contains(&(key.key.as_str(), id)) => key.value.as_deref()?,
            None => return None,
        };
        Some(Session {
            id: id.to_owned(),
            node: node.to_owned(),
            behavior: "delete".to_owned(),
        })
    };
    keys.iter().filter_map(session).collect()
}

impl Member {
    pub(super) fn new(namespace: Namespace) -> Self {
        Self { namespace }
    }

    pub(super) fn key(&self, key: &str) -> Result<Option<Key>, Error> {
        Ok(self.range(TIMEOUT, &json!({ "key": encode(key) }))?.pop())
    }

    pub(super) fn stale_key(&self, key: &str) -> Result<Option<Option<Key>>, Error> {
        if self.leader()?.is_null() {
            return Ok(None);
        }
        let request = json!({ "key": encode(key), "serializable": true });
        Ok(Some(self.range(TIMEOUT, &request)?.pop()))
    }

    pub(super) fn keys_below(&self, prefix: &str) -> Result<Vec<Key>, Error> {
        // UTF-8 never contains 0xff, so this range covers every key with the prefix.
        let end = encode([prefix.as_bytes(), &[0xff]].concat());
        let request = json!({ "key": encode(prefix), "range_end": end });
        self.range(LISTING_TIMEOUT, &request)
    }

    pub(super) fn raft_leader(&self) -> Result<Ipv4Addr, Error> {
        let path = "/v3/cluster/member/list";
        let (leader, list) = (self.leader()?, self.call(TIMEOUT, path, &json!({}))?);
        let address = items(&list["members"])
            .find(|member| member["ID"] == leader)
            .and_then(|member| member["peerURLs"][0].as_str()?.strip_prefix("http://"))
            .and_then(|address| address.split(':').next()?.parse().ok());
        address.ok_or_else(|| self.unexpected(path, format!("no leader {leader} in {list}")))
    }

    pub(super) fn write(&self, key: &str, value: &str) -> Result<(), Error> {
        self.change(&json!({ "success": [put(key, value)] }))
    }

    pub(super) fn delete(&self, keys: &[&str]) -> Result<(), Error> {
        let delete = |key| json!({ "request_delete_range": { "key": encode(key) } });
        self.change(&json!({ "success": keys.iter().map(delete).collect::<Value>() }))
    }

    pub(super) fn delete_lock(&self, key: &str) -> Result<(), Error> {
        self.delete(&[key, &format!("{key}{LOCK}"), &format!("{key}{HOLDER}")])
    }

    pub(super) fn revoke(&self, lease: &str) -> Result<(), Error> {
        let request = json!({ "ID": lease });
        self.call(TIMEOUT, "/v3/lease/revoke", &request).map(drop)
    }

    /// Raises etcd's `NOSPACE` alarm, as if the database had reached its quota.
    pub(super) fn run_out_of_space(&self) -> Result<(), Error> {
        let alarm = json!({ "action": "ACTIVATE", "memberID": self.leader()?, "alarm": "NOSPACE" });
        self.call(TIMEOUT, "/v3/maintenance/alarm", &alarm)
            .map(drop)
    }

    /// Returns the key that records the last lock holder, with its JSON value reduced to the host
    /// name.
    pub(super) fn last_holder(&self, key: &str) -> Result<Option<Key>, Error> {
        let name = |text: String| {
            let holder: Value = serde_json::from_str(&text).ok()?;
            holder["value"].as_str().map(str::to_owned)
        };
        let holder = self.key(&format!("{key}{HOLDER}"))?;
        Ok(holder.map(|holder| Key {
            value: holder.value.and_then(name),
            ..holder
        }))
    }

    pub(super) fn release(&self, holder: &Key) -> Result<(), Error> {
        let (key, revision) = (encode(&holder.key), holder.modify_index.to_string());
        self.change(&json!({
            "compare": [{ "key": key, "target": "MOD", "mod_revision": revision }],
            "success": [put(&holder.key, r#"{"value":""}"#)],
        }))
    }

    /// Performs a linearizable read of a nonexistent key, which succeeds only if etcd has a quorum.
    pub(super) fn read_through_leader(&self, limit: Duration) -> Result<(), Error> {
        let request = json!({ "key": encode("vip-lab") });
        self.range(limit, &request).map(drop)
    }

    /// Checks that this member has a Raft leader, and has applied all committed entries.
    pub(super) fn check_healthy(&self) -> Result<(), String> {
        let read = self.read_through_leader(TIMEOUT);
        read.map_err(|error| crate::chain(&error))
    }

    /// Returns the ID of the Raft leader that this member knows, or null.
    fn leader(&self) -> Result<Value, Error> {
        let mut status = self.call(TIMEOUT, "/v3/maintenance/status", &json!({}))?;
        Ok(status["leader"].take())
    }

    fn range(&self, limit: Duration, request: &Value) -> Result<Vec<Key>, Error> {
        let path = "/v3/kv/range";
        let answer = self.call(limit, path, request)?;
        let keys: Option<Vec<Key>> = items(&answer["kvs"]).map(key).collect();
        keys.ok_or_else(|| self.unexpected(path, answer.to_string()))
    }

    fn change(&self, transaction: &Value) -> Result<(), Error> {
        self.call(TIMEOUT, "/v3/kv/txn", transaction).map(drop)
    }

    fn call(&self, limit: Duration, path: &str, request: &Value) -> Result<Value, Error> {
        let send = || exchange(PORT, "POST", path, &request.to_string(), limit);
        let reply = self.namespace.enter(send)?.map_err(|cause| Error::Store {
            host: self.namespace.name().to_owned(),
            path: path.to_owned(),
            cause: Box::new(cause),
        })?;
        match serde_json::from_str(&reply.body) {
            Ok(answer @ Value::Object(_)) if reply.status == 200 => Ok(answer),
            Ok(_) | Err(_) => {
                Err(self.unexpected(path, format!("{} {}", reply.status, reply.body)))
            }
        }
    }

    fn unexpected(&self, path: &str, answer: String) -> Error {
        Error::Answer {
            host: self.namespace.name().to_owned(),
            path: path.to_owned(),
            answer,
        }
    }
}

fn peer_url(address: Ipv4Addr) -> String {
    format!("http://{address}:{PEER_PORT}")
}

fn put(key: &str, value: &str) -> Value {
    json!({ "request_put": { "key": encode(key), "value": encode(value) } })
}

/// Parses a key-value pair from a response. etcd's JSON gateway encodes numbers as strings, and
/// omits fields that are 0 or empty.
fn key(entry: &Value) -> Option<Key> {
    let text = |field: &Value| {
        let bytes = STANDARD.decode(field.as_str()?).ok()?;
        Some(String::from_utf8_lossy(&bytes).into_owned())
    };
    Some(Key {
        key: text(&entry["key"])?,
        value: text(&entry["value"]),
        flags: 0,
        session: entry["lease"].as_str().map(str::to_owned),
        modify_index: entry["mod_revision"].as_str()?.parse().ok()?,
    })
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    STANDARD.encode(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn session_list_contains_only_etcd_leases_attached_to_lock_or_candidate_keys() {
        let key = |key: &str, value: &str, lease: Option<&str>| Key {
            key: key.to_owned(),
            value: Some(value.to_owned()),
            flags: 0,
            session: lease.map(str::to_owned),
            modify_index: 1,
        };
        let found = sessions(&[
            key("a", "web1", Some("1")),
            key("a/lock", "", Some("1")),
            key("a/candidates/web2", "", Some("2")),
            key("a/candidates/web3", "", None),
            // A trigger key without a `/lock` key is not a held lock.
            key("b", "web3", Some("3")),
        ]);
        let found: Vec<_> = found
            .iter()
            .map(|session| (&*session.id, &*session.node))
            .collect();
        assert_eq!(found, [("1", "web1"), ("2", "web2")]);
    }
}
