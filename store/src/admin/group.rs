//! Pure: a group as the commands of operators read it from any store.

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
    /// What is written below it.
    pub entries: GroupEntries,
}

/// What a trigger key holds.
#[derive(Clone, Debug)]
pub struct TriggerKey {
    /// The state of the lock.
    pub lock: LockState,
    /// The value as vip-manager sees it; empty if there is none.
    pub value: String,
    /// `Some` if the key lacks the mark of a lock, whether or not a session holds it.
    pub regular: Option<RegularKey>,
}

/// A key that is not marked as a lock, in the terms of its store.
#[derive(Clone, Debug)]
pub struct RegularKey {
    /// The mark that it has.
    pub mark: String,
    /// The mark that a lock has.
    pub lock_mark: String,
    /// The command that deletes it.
    pub delete: String,
}

/// Whose a trigger key is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ownership {
    /// Nothing shows another program.
    Ours,
    /// It seems to be another program's.
    Foreign {
        /// Which program that is, and what shows it.
        whose: String,
        /// What to use instead.
        instead: &'static str,
    },
    /// This client may not read the keys that Patroni would have beside it.
    Hidden {
        /// The rights that it lacks, as the store writes them.
        rights: Vec<String>,
    },
}

/// What hosts and operators have written below a trigger key.
#[derive(Clone, Debug)]
pub struct GroupEntries {
    /// What the election makes of it.
    pub read: GroupRead,
    /// The trigger value and the session of each candidate's entry, also of one that the election ignores.
    pub registered: Vec<(String, SessionId)>,
    /// Since when each candidate or witness has been one, by trigger value.
    pub since: BTreeMap<String, String>,
    /// Since when the leader leads that has written the list of voters.
    pub led_since: Option<String>,
    /// The note of each drain, by trigger value. A drain without a readable note still counts in `read`.
    pub notes: BTreeMap<String, Note>,
    /// The newest move on record.
    pub last_move: Option<Move>,
}

/// Who has drained a host or asked for a switchover, and when.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    /// The user and the host that ran the command.
    #[serde(default)]
    pub by: String,
    /// The time of the command, in RFC 3339.
    #[serde(default)]
    pub since: String,
}

impl GroupEntries {
    /// Reads the keys below the trigger key `group`, which the store has shown at `index`.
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
            notes: each(&keys, &entries::drain_key(group, ""), Note::parse),
            last_move: history.and_then(|mut it| it.moves.pop()),
            read: entries::read(group, index, keys).0,
        }
    }
}

impl Note {
    /// Returns the note of a command that `by` runs now.
    pub fn now(by: &str) -> Self {
        Self {
            by: by.to_owned(),
            since: rfc3339(SystemTime::now()),
        }
    }

    /// Returns the content of the note's key.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        // Strings always serialise.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Reads the keys below [`HOST_DRAINS`]. A key without a readable note still drains its host.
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

/// Returns the time that an entry says.
fn time(content: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct Since {
        since: String,
    }
    let Since { since } = serde_json::from_slice(content).ok()?;
    Some(since)
}

/// Returns the keys that have the prefix, each with the rest of its name.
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
    fn an_entry_that_cannot_be_read_still_drains_or_registers_its_host() {
        let keys = vec![
            key("web/candidates/gone", "", None),
            key("web/candidates/odd", "?", Some("s")),
            key("web/drain/bare", "", None),
            key("web/drain/noted", r#"{"by":"ada"}"#, None),
            key("vip-elector/drain/bare", "?", None),
        ];
        let everywhere = Note::of_host_drains(&keys);
        assert_eq!(everywhere, [("bare".to_owned(), Note::default())].into());
        let entries = GroupEntries::parse("web", 2, keys);
        assert_eq!(
            entries.registered,
            [("odd".to_owned(), SessionId::new("s"))]
        );
        assert_eq!(entries.read.drained, ["bare", "noted"]);
        assert_eq!(Vec::from_iter(entries.notes.keys()), ["noted"]);
    }
}
