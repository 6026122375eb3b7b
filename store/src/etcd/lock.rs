//! Pure: the three keys that make up a lock in etcd, and how its state is derived from them.
//!
//! ```text
//! <trigger key>          the leader's trigger value, with its lease; exists only while held
//! <trigger key>/lock     empty, with the leader's lease; exists only while held
//! <trigger key>/holder   the last leader and its voter list's number, as JSON; has no lease
//! ```
//!
//! # Why this is correct
//!
//! A host acquires the lock by compare-and-swap on the lock's index, so an index must never recur.
//! But etcd deletes the keys of an expired lease, and a missing key has no revision to compare. So
//! every change of the lock also writes `holder`, which persists.
//!
//! The index combines the revision of `holder` with a `Kind`, such as held or free. Between two
//! writes of `holder`, the kind can only change from held to free. An index therefore never recurs,
//! and the conditions from `LockNames::unchanged` hold only for the current one. The exception is a
//! restore from a snapshot, after which etcd reuses revisions.
//!
//! The trigger key exists for vip-manager to read, and to keep the Go implementation from taking
//! the lock. Overwriting or deleting it changes neither the lock's holder nor the voter list number
//! that a read returns. The leader then rewrites the lock, as it does on Consul.
//!
//! A program that takes only the trigger key does not write `holder`, so the lock may look released
//! after that program has gone. A host that has seen such a program lead therefore waits for one
//! lock-delay.

use std::num::NonZero;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use vip_core::election::lock::{LEAVING, LockRead, LockState, NotALock, REUSES_INDEXES, VACANT};
use vip_core::election::session::SessionId;
use vip_core::election::voters::ListNumber;

use super::txn::{Compare, KeyValue, LeaseId, NO_LEASE, Op};
use crate::entries;
use crate::text::shell_word;

/// The longest content of `holder` that is read, in bytes.
const MAX_HOLDER: usize = 2048;

/// The state of the lock's keys, which is encoded in the low two bits of the lock's index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Held = 0,
    /// The lock is held, but its keys `holder` and `lock` were not written together. Someone other
    /// than vip-elector has deleted `holder`, or overwritten one of the two.
    Tampered = 1,
    Free = 2,
    /// Only the trigger key exists, as when another program has written it.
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

/// Converts an etcd revision into a store index, whose low two bits are reserved for the lock's
/// `Kind`.
pub(crate) const fn index_at(revision: u64) -> u64 {
    revision.saturating_mul(KINDS)
}

/// Returns the highest store index that corresponds to this etcd revision.
pub const fn last_index_at(revision: u64) -> u64 {
    Kind::Foreign.at(revision)
}

pub(super) const fn revision_of(index: u64) -> u64 {
    index / KINDS
}

pub(super) fn is_held_at(index: u64) -> bool {
    matches!(Kind::of(index), Kind::Held | Kind::Tampered)
}

/// Converts an etcd lease ID into a session ID. The result is formatted as a UUID, because
/// heartbeats can carry no other format, and begins with the hex digits that `etcdctl` shows.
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

/// Converts a session ID back into an etcd lease ID; `None` if `session_of` did not produce it.
pub fn lease_of(session: &SessionId) -> Option<LeaseId> {
    let digits = session.as_str().strip_suffix(SESSION_END)?.replace('-', "");
    let lease = u64::from_str_radix(&digits, 16).ok()?.cast_signed();
    (lease != NO_LEASE).then_some(lease)
}

/// Converts an etcd key into its name and the store-independent `entries::Entry` type.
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

/// The JSON content of the lock's `holder` key. That key has no etcd lease, so it still describes
/// the last leader after the leader's lease has expired.
///
/// - `value` is normally that leader's name.
/// - `list` is the ID of its voter list, which names the peers that may extend its time as leader.
///
/// An empty `value` without a `list` marks a clean release: the leader has removed the VIP.
#[derive(Deserialize, Serialize)]
struct Holder {
    value: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    list: Option<NonZero<u32>>,
}

impl Holder {
    /// Parses the `holder` key. Malformed content is treated as `VACANT`, meaning that the last
    /// leader is unknown.
    fn parse(content: &[u8]) -> Self {
        let content = Some(content).filter(|bytes| bytes.len() <= MAX_HOLDER);
        let holder = content.and_then(|bytes| serde_json::from_slice(bytes).ok());
        holder.unwrap_or_else(|| Self {
            value: VACANT.to_owned(),
            list: None,
        })
    }
}

const HOLDER: &str = "/holder";
const LOCK: &str = "/lock";

/// Returns whether a key is one of the lock's three keys. `suffix` is the part of its name after
/// the trigger key.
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

    /// Returns the conditions for a compare-and-swap on the lock: they hold only if it has not
    /// changed since it was read at `index`. `None` means that the lock did not exist, and still
    /// must not.
    ///
    /// If no vip-elector host held the lock at `index`, they also require that no other program has
    /// written the key `self.trigger` since.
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

    /// Like `unchanged`, but checks only the lock's keys `holder` and `lock`. It ignores the third
    /// key, `trigger`, which shows the leader's name to other programs.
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

    /// Returns the operations that free the lock, and store `value` and `list` in its `holder` key.
    ///
    /// With an empty `value` and no `list`, readers see a clean release: the last leader has
    /// removed the VIP. Otherwise they see the lock as abandoned, and must wait before they take
    /// it.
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

/// The three keys of one lock, as returned by one read.
#[derive(Clone, Copy, Debug)]
pub struct LockKeys<'a> {
    pub trigger: Option<&'a KeyValue>,
    pub holder: Option<&'a KeyValue>,
    pub lock: Option<&'a KeyValue>,
}

impl<'a> LockKeys<'a> {
    /// Selects the lock's three keys from `keys`, which must have been read at one revision.
    pub fn among(names: &LockNames, keys: &'a [KeyValue]) -> Self {
        let find = |name: &str| keys.iter().find(|entry| entry.key == name);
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
            created: REUSES_INDEXES,
            state: self.state(),
        }
    }

    fn state(self) -> LockState {
        let written = self.holder.map_or(0, |holder| holder.changed);
        let record = self.holder.map(|holder| Holder::parse(&holder.value));
        let list = record
            .as_ref()
            .and_then(|record| record.list)
            .map(ListNumber);
        let shown = self
            .trigger
            .map(|trigger| String::from_utf8_lossy(&trigger.value));
        let value = shown
            .as_deref()
            .or(record.as_ref().map(|record| &*record.value));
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
                is_marked: is_whole
                    && self
                        .trigger
                        .is_some_and(|trigger| trigger.changed == written),
                is_leaving,
                list: list.filter(|_| is_whole),
            };
        }
        let foreign = self.trigger.filter(|trigger| trigger.changed > written);
        // Choose the lock's index, the version number that a compare-and-swap checks. It must never
        // go backwards.
        //
        // So use the revision of the `holder` key if that exists, even if another program has
        // written the `trigger` key later. With the revision of `trigger`, the index would drop
        // again when that key is deleted.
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
                // Someone else has written the `trigger` key with an etcd lease. If vip-elector has
                // used this lock before (`holder` exists), report a made-up session ID, so that no
                // host believes that it holds the lock.
                //
                // The real ID would be unsafe in this case:
                //
                // 1. Host A leads, and someone deletes the `lock` key.
                // 2. Host B sees the lock as free, and waits out the lock-delay.
                // 3. Someone rewrites `trigger`, with A's etcd lease still attached.
                //
                // The index has not changed since step 2, so B's wait still counts. A must
                // therefore not conclude that it leads.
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

/// Describes a trigger key that has no lease. The message begins with the wording of the Go
/// implementation, because monitoring rules match it.
fn not_a_lock(key: &str) -> NotALock {
    let delete = delete_command(key);
    NotALock {
        difference: "no lease".to_owned(),
        message: format!(
            "trigger-key pre-flight check failed: existing key at '{key}' has no lease, so it is \
             not a lock key. If another program uses this key, choose a different trigger-key. \
             Otherwise delete it with `{delete}`, then restart; never pre-create the key with \
             `etcdctl put`"
        ),
        delete,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overwriting_the_leader_key_does_not_acquire_the_lock() {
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
