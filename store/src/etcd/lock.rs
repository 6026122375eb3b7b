//! Pure: the three keys that make a lock in etcd, and its state.
//!
//! ```text
//! <trigger key>          the leader's trigger value, with its lease; only there while the lock is held
//! <trigger key>/lock     empty, with the leader's lease; only there while the lock is held
//! <trigger key>/holder   the last leader and its list of voters, as JSON, without a lease
//! ```
//!
//! # The argument
//!
//! etcd deletes the keys of a lease that ends, and a missing key has no revision that an acquire could check. So every
//! change of the lock writes `holder`, which stays. The index of the lock is its revision together with a kind. While
//! `holder` is not written, the kind can only go from held to free. So a state never comes back, and
//! `LockNames::unchanged` holds for the index of the present state only, unless etcd is restored from a snapshot: it then
//! uses revisions again.
//!
//! The trigger key is for vip-manager, and keeps the Go tool out. Whoever writes over it or deletes it does not change who
//! holds the lock, or what a read shows of its guard. The leader then writes the lock anew, as on Consul.

use std::num::NonZero;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vip_core::election::lock::{COUNTS_AGAIN, LEAVING, LockRead, LockState, NotALock, VACANT};
use vip_core::election::session::SessionId;
use vip_core::election::voters::ListNumber;

use super::txn::{Compare, KeyValue, LeaseId, NO_LEASE, Op};
use crate::entries;
use crate::text::shell_word;

/// The longest content of `holder` that is read, in bytes.
const MAX_HOLDER: usize = 2048;

/// What the keys were like at the revision of an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Held = 0,
    /// It is held, but somebody has deleted `holder`, or written over it or over `lock`.
    Tampered = 1,
    Free = 2,
    /// There is only a trigger key.
    Foreign = 3,
}

const KINDS: u64 = 4;

impl Kind {
    const fn at(self, revision: u64) -> u64 {
        index_at(revision).saturating_add(self as u64)
    }

    const fn of(index: u64) -> Self {
        match index % KINDS {
            0 => Self::Held,
            1 => Self::Tampered,
            2 => Self::Free,
            _ => Self::Foreign,
        }
    }
}

/// Returns the index of an entry that was written at this revision.
pub(crate) const fn index_at(revision: u64) -> u64 {
    revision.saturating_mul(KINDS)
}

/// Returns the highest index that anything can have at this revision.
pub const fn last_index_at(revision: u64) -> u64 {
    Kind::Foreign.at(revision)
}

pub(super) const fn revision_of(index: u64) -> u64 {
    index / KINDS
}

pub(super) fn is_held_at(index: u64) -> bool {
    matches!(Kind::of(index), Kind::Held | Kind::Tampered)
}

/// Returns the session that a lease is. It has the form of a UUID, because heartbeats have room for nothing else, and begins
/// with the digits that `etcdctl` shows.
pub fn session_of(lease: LeaseId) -> SessionId {
    uuid(lease, SESSION_END)
}

fn uuid(lease: LeaseId, end: &str) -> SessionId {
    let digits = format!("{lease:016x}");
    let (first, second, third) = (&digits[..8], &digits[8..12], &digits[12..]);
    SessionId::new(format!("{first}-{second}-{third}{end}"))
}

const SESSION_END: &str = "-0000-000000000000";
const FOREIGN_END: &str = "-0000-000000000001";

/// Returns the lease that a session is; `None` if it comes from another store.
pub fn lease_of(session: &SessionId) -> Option<LeaseId> {
    let digits = session.as_str().strip_suffix(SESSION_END)?.replace('-', "");
    let lease = u64::from_str_radix(&digits, 16).ok()?.cast_signed();
    (lease != NO_LEASE).then_some(lease)
}

/// Returns a key below a trigger key as all stores have it.
pub fn entry(key: KeyValue) -> (String, entries::Entry) {
    let entry = entries::Entry {
        value: key.value,
        session: (key.lease != NO_LEASE).then(|| session_of(key.lease)),
        index: index_at(key.changed),
    };
    (key.key, entry)
}

/// Returns the command that deletes a key.
pub(super) fn delete_command(key: &str) -> String {
    format!("etcdctl del {}", shell_word(key))
}

/// The content of `holder`. An empty value without a list says that the last leader's address is off.
#[derive(Deserialize, Serialize)]
struct Holder {
    value: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    list: Option<NonZero<u32>>,
}

impl Holder {
    /// What cannot be read does not say who has led.
    fn parse(content: &[u8]) -> Self {
        let content = Some(content).filter(|it| it.len() <= MAX_HOLDER);
        let holder = content.and_then(|it| serde_json::from_slice(it).ok());
        holder.unwrap_or_else(|| Self {
            value: VACANT.to_owned(),
            list: None,
        })
    }
}

const HOLDER: &str = "/holder";
const LOCK: &str = "/lock";

/// Returns whether a key is one of the three, from what follows the trigger key in its name.
pub(super) fn is_part_of_lock(suffix: &str) -> bool {
    matches!(suffix, "" | HOLDER | LOCK)
}

/// The names of the keys of one lock.
#[derive(Clone, Debug)]
pub struct LockNames {
    pub trigger: String,
    pub holder: String,
    pub lock: String,
}

impl LockNames {
    pub fn of(trigger_key: &str) -> Self {
        Self {
            trigger: trigger_key.to_owned(),
            holder: [trigger_key, HOLDER].concat(),
            lock: [trigger_key, LOCK].concat(),
        }
    }

    /// Returns the conditions under which the lock is as it was at `index`, or else missing, and no other program has the
    /// trigger key unless it had it then.
    pub(super) fn unchanged(&self, index: Option<u64>) -> Vec<Compare> {
        let mut compares = self.unchanged_below(index);
        let revision = index.map_or(0, revision_of);
        compares.extend(match index.map(Kind::of) {
            Some(Kind::Held | Kind::Tampered) => None,
            Some(Kind::Foreign) => Some(Compare::ChangedAt(self.trigger.clone(), revision)),
            Some(Kind::Free) | None => {
                Some(Compare::UnchangedSince(self.trigger.clone(), revision))
            }
        });
        compares
    }

    /// Does the same, whatever the trigger key is like.
    pub(super) fn unchanged_below(&self, index: Option<u64>) -> Vec<Compare> {
        let (holder, lock) = (self.holder.clone(), self.lock.clone());
        let revision = index.map_or(0, revision_of);
        match index.map(Kind::of) {
            Some(Kind::Held) => vec![
                Compare::ChangedAt(holder, revision),
                Compare::ChangedAt(lock, revision),
            ],
            Some(Kind::Tampered) => vec![
                Compare::UnchangedSince(holder, revision),
                Compare::UnchangedSince(lock.clone(), revision),
                Compare::Leased(lock),
            ],
            Some(Kind::Free) => vec![Compare::ChangedAt(holder, revision), self.held_by(NO_LEASE)],
            Some(Kind::Foreign) | None => vec![Compare::missing(&holder), self.held_by(NO_LEASE)],
        }
    }

    pub(super) fn held_by(&self, lease: LeaseId) -> Compare {
        Compare::Lease(self.lock.clone(), lease)
    }

    /// Returns the operations that give the lock to a lease.
    pub(super) fn hold(&self, value: &str, list: Option<ListNumber>, lease: LeaseId) -> Vec<Op> {
        vec![
            Op::put(&self.trigger, value, lease),
            Op::put(&self.lock, "", lease),
            self.record(value, list),
        ]
    }

    /// Returns the operations that leave the lock to nobody. It is released if the value is empty and there is no list.
    pub(super) fn free(&self, value: &str, list: Option<ListNumber>) -> Vec<Op> {
        vec![
            Op::Delete(self.trigger.clone()),
            Op::Delete(self.lock.clone()),
            self.record(value, list),
        ]
    }

    fn record(&self, value: &str, list: Option<ListNumber>) -> Op {
        let (value, list) = (value.to_owned(), list.map(|list| list.0));
        // Strings and numbers always serialise.
        let content = serde_json::to_vec(&Holder { value, list }).unwrap_or_default();
        Op::put(&self.holder, content, NO_LEASE)
    }
}

/// The keys of one lock, as one read has shown them.
#[derive(Clone, Copy, Debug)]
pub struct LockKeys<'a> {
    pub trigger: Option<&'a KeyValue>,
    pub holder: Option<&'a KeyValue>,
    pub lock: Option<&'a KeyValue>,
}

impl<'a> LockKeys<'a> {
    /// Picks them from keys that were read at one revision.
    pub fn among(names: &LockNames, keys: &'a [KeyValue]) -> Self {
        let find = |name: &str| keys.iter().find(|it| it.key == name);
        Self {
            trigger: find(&names.trigger),
            holder: find(&names.holder),
            lock: find(&names.lock),
        }
    }

    /// Returns the state of the lock. `index` is the one that the next watch continues from.
    pub fn read(self, index: u64) -> LockRead {
        LockRead {
            index,
            created: COUNTS_AGAIN,
            state: self.state(),
        }
    }

    fn state(self) -> LockState {
        let written = self.holder.map_or(0, |holder| holder.changed);
        let record = self.holder.map(|holder| Holder::parse(&holder.value));
        let list = record.as_ref().and_then(|it| it.list).map(ListNumber);
        let shown = self.trigger.map(|it| String::from_utf8_lossy(&it.value));
        let value = shown.as_deref().or(record.as_ref().map(|it| &*it.value));
        let is_leaving = value.is_some_and(|value| value.ends_with(LEAVING));
        let value = value
            .unwrap_or_default()
            .trim_end_matches(LEAVING)
            .to_owned();
        if let Some(lock) = self.lock.filter(|lock| lock.lease != NO_LEASE) {
            let is_whole = lock.changed == written;
            let kind = if is_whole { Kind::Held } else { Kind::Tampered };
            return LockState::Held {
                by: session_of(lock.lease),
                value,
                index: kind.at(written.max(lock.changed)),
                is_marked: is_whole && self.trigger.is_some_and(|it| it.changed == written),
                is_leaving,
                list: list.filter(|_| is_whole),
            };
        }
        let foreign = self.trigger.filter(|trigger| trigger.changed > written);
        // What another program does with the trigger key leaves no trace. If it changed the index, the lock would seem to go
        // back in time afterwards.
        let index = match foreign {
            Some(trigger) if record.is_none() => Kind::Foreign.at(trigger.changed),
            Some(_) | None => Kind::Free.at(written),
        };
        match (foreign, record) {
            (Some(trigger), _) if trigger.lease == NO_LEASE => LockState::NotALock {
                index,
                found: Arc::new(not_a_lock(&trigger.key)),
            },
            (Some(trigger), record) => LockState::Held {
                // Nobody may lead at the index of a free lock, which others have waited out. So if two changes by hand have left
                // the key with a lease of ours, that does not count as its session.
                by: match record {
                    Some(_) => uuid(trigger.lease, FOREIGN_END),
                    None => session_of(trigger.lease),
                },
                value,
                index,
                is_marked: true,
                is_leaving,
                list: None,
            },
            (None, None) => LockState::Missing,
            (None, Some(Holder { value, .. })) if value.is_empty() && list.is_none() => {
                LockState::Released { index }
            }
            (None, Some(Holder { value, .. })) => LockState::Abandoned { index, value, list },
        }
    }
}

/// The message begins with the words of the Go tool, because monitoring looks for them.
fn not_a_lock(key: &str) -> NotALock {
    let delete = delete_command(key);
    NotALock {
        mark: "no lease".to_owned(),
        message: format!(
            "trigger-key pre-flight check failed: existing key at '{key}' has no lease, so it is not a lock key. If another \
             program uses it, write a trigger-key of its own; else delete it with `{delete}`, then restart; never pre-create \
             the key with `etcdctl put`"
        ),
        delete,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_session_holds_a_lock_at_the_index_at_which_it_was_free() {
        let key = |name: &str, value: &str, changed, lease| KeyValue {
            key: name.to_owned(),
            value: value.into(),
            created: 1,
            changed,
            lease,
        };
        let holder = key("k/holder", r#"{"value":"a"}"#, 5, NO_LEASE);
        let state = |trigger_changed| {
            let keys = [holder.clone(), key("k", "a", trigger_changed, 7)];
            LockKeys::among(&LockNames::of("k"), &keys).state()
        };
        let (lock_deleted, then_overwritten) = (state(5), state(6));
        assert!(matches!(lock_deleted, LockState::Abandoned { .. }));
        assert_eq!(then_overwritten.index(), lock_deleted.index());
        assert_eq!(then_overwritten.holder().map(lease_of), Some(None));
    }
}
