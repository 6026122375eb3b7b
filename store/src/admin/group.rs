//! Pure: the state of a group as operator commands read it, independent of the kind of store.

use std::collections::BTreeMap;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};
use vip_base::calendar::rfc3339;
use vip_core::election::candidate::GroupRead;
use vip_core::election::lock::LockState;
use vip_core::election::session::SessionId;

use crate::entries::{self, Entry, HOST_DRAINS, is_trigger_value};
use crate::history::{self, History, Move};

/// The lock of a group and its entries.
#[derive(Clone, Debug)]
pub struct GroupState {
    /// The state of the lock.
    pub lock: LockState,
    /// The keys below the trigger key.
    pub entries: GroupEntries,
}

/// The content of a group's trigger key.
#[derive(Clone, Debug)]
pub struct TriggerKey {
    /// The state of the lock.
    pub lock: LockState,
    /// The key's value as text, which is what the separate vip-manager daemon reads as the leader's
    /// name. Empty if there is no value.
    pub value: String,
    /// Set if the key exists but was not written as a lock, for example by `consul kv put`. On
    /// Consul, this depends only on the key's `Flags`, so it is set even if a session holds the
    /// key.
    pub regular: Option<RegularKey>,
}

/// Describes, for error messages, a trigger key that is a plain key rather than a lock.
#[derive(Clone, Debug)]
pub struct RegularKey {
    /// How the key differs from a lock, such as `flags 0` on Consul, or `without an etcd lease`.
    pub difference: String,
    /// What a lock would have instead, such as Consul's lock flag.
    pub expected_for_lock: String,
    /// The shell command that deletes the key.
    pub delete: String,
}

/// Which program a trigger key belongs to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ownership {
    /// There is no evidence that another program uses the key.
    Ours,
    /// The key seems to belong to another program.
    Foreign {
        /// A message that names the other program and the evidence.
        foreign_owner: String,
        /// Advice on what the operator should do instead of using this key.
        instead: &'static str,
    },
    /// We cannot tell whether the trigger key belongs to Patroni. Patroni's leader key is
    /// recognised by the `initialize` and `config` keys next to it, but this client lacks the
    /// permission to read them.
    Hidden {
        /// The missing permissions, in the store's ACL syntax.
        rights: Vec<String>,
    },
}

/// What hosts and operators have written below a trigger key.
#[derive(Clone, Debug)]
pub struct GroupEntries {
    /// The entries as parsed for the election.
    pub read: GroupRead,
    /// The name and session of each host that has registered as a candidate for leader. Includes
    /// registrations that the election ignores, such as malformed ones.
    pub registered: Vec<(String, SessionId)>,
    /// When each candidate or witness registered, by trigger value.
    pub since: BTreeMap<String, String>,
    /// When the leader began to lead, as it recorded in the group's `voters` key.
    pub led_since: Option<String>,
    /// Who drained each host and when, by host name. If a drain key's content cannot be parsed, the
    /// host is missing from this map, but still counts as drained.
    pub attributions: BTreeMap<String, Attribution>,
    /// The most recent change of leader in the group's history.
    pub last_move: Option<Move>,
}

/// Who has drained a host or asked for a switchover, and when.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attribution {
    /// The user and the host that ran the command.
    #[serde(default)]
    pub by: String,
    /// When the drain or switchover was requested, in RFC 3339 format.
    #[serde(default)]
    pub since: String,
}

impl GroupEntries {
    /// Parses the keys below the trigger key `group`, which were read from the store at `index`.
    pub(crate) fn parse(group: &str, index: u64, keys: Vec<(String, Entry)>) -> Self {
        let candidates = entries::candidate_key(group, "");
        let registered = below(&keys, &candidates)
            .filter_map(|(host, entry)| Some((host.to_owned(), entry.session.clone()?)))
            .collect();
        let mut since = each(&keys, &entries::witness_key(group, ""), time);
        since.extend(each(&keys, &candidates, time));
        let list = each(&keys, &entries::voters_key(group), time);
        let history = each(&keys, &history::key(group), History::parse).remove("");
        Self {
            registered,
            since,
            led_since: list.into_values().next(),
            attributions: each(&keys, &entries::drain_key(group, ""), Attribution::parse),
            last_move: history.and_then(|mut history| history.moves.pop()),
            read: entries::read(group, index, keys).0,
        }
    }
}

impl Attribution {
    /// Returns an `Attribution` with the author `by` and the current time.
    pub fn now(by: &str) -> Self {
        Self {
            by: by.to_owned(),
            since: rfc3339(SystemTime::now()),
        }
    }

    /// Serializes the author and time as JSON, for storing in a key.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        // Strings always serialise.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Parses the keys below [`HOST_DRAINS`] into a map from host to author and time. A key with
    /// malformed content still drains its host.
    pub(crate) fn of_host_drains(keys: &[(String, Entry)]) -> BTreeMap<String, Self> {
        below(keys, HOST_DRAINS)
            .filter(|(host, _)| is_trigger_value(host))
            .map(|(host, entry)| {
                (
                    host.to_owned(),
                    Self::parse(&entry.value).unwrap_or_default(),
                )
            })
            .collect()
    }

    fn parse(content: &[u8]) -> Option<Self> {
        serde_json::from_slice(content).ok()
    }
}

/// Returns the `since` field of a JSON entry.
fn time(content: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Since {
        since: String,
    }
    let Since { since } = serde_json::from_slice(content).ok()?;
    Some(since)
}

/// Returns the entries whose keys start with `prefix`, with the prefix stripped from each key.
fn below<'a>(
    keys: &'a [(String, Entry)],
    prefix: &'a str,
) -> impl Iterator<Item = (&'a str, &'a Entry)> {
    keys.iter()
        .filter_map(move |(key, entry)| Some((key.strip_prefix(prefix)?, entry)))
}

fn each<T>(
    keys: &[(String, Entry)],
    prefix: &str,
    parse: impl Fn(&[u8]) -> Option<T>,
) -> BTreeMap<String, T> {
    below(keys, prefix)
        .filter_map(|(name, entry)| Some((name.to_owned(), parse(&entry.value)?)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(name: &str, content: &str, session: Option<&str>) -> (String, Entry) {
        let entry = Entry {
            value: content.into(),
            session: session.map(SessionId::new),
            index: 1,
        };
        (name.to_owned(), entry)
    }

    #[test]
    fn drain_and_candidate_keys_are_honoured_even_if_their_values_cannot_be_parsed() {
        let keys = vec![
            key("web/candidates/gone", "", None),
            key("web/candidates/odd", "?", Some("s")),
            key("web/drain/bare", "", None),
            key("web/drain/noted", r#"{"by":"ada"}"#, None),
            key("vip-elector/drain/bare", "?", None),
        ];
        let everywhere = Attribution::of_host_drains(&keys);
        assert_eq!(
            everywhere,
            [("bare".to_owned(), Attribution::default())].into()
        );
        let entries = GroupEntries::parse("web", 2, keys);
        assert_eq!(
            entries.registered,
            [("odd".to_owned(), SessionId::new("s"))]
        );
        assert_eq!(entries.read.drained, ["bare", "noted"]);
        assert_eq!(Vec::from_iter(entries.attributions.keys()), ["noted"]);
    }
}
