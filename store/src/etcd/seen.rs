//! Pure: defines sets of etcd keys that are read together, and gives each set a version number (an
//! "index") that changes when one of its keys does. Watches compare it to detect changes.
//!
//! etcd's own revisions cannot serve as that number. The revision of a response rises when any key
//! in etcd changes, and the revision of a key is lost when the key is deleted. So the index is
//! derived from the revision at which this process first saw the set's current content.

use vip_core::election::lock::LockRead;

use super::lock::{self, LockKeys, LockNames, is_part_of_lock, last_index_at};
use super::txn::KeyValue;
use super::wire::Range;
use crate::entries::{self, Entry};

/// A set of keys.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Keys {
    /// The three keys that make up the lock of this trigger key.
    Lock(String),
    /// The keys below this trigger key that are not part of the lock.
    Entries(String),
    /// All keys with this prefix, which ends with a slash.
    Below(String),
    One(String),
}

impl Keys {
    /// Returns all keys of the group named `key`, as two sets: the keys that make up its lock, and
    /// the remaining keys under `<key>/`, such as candidates and drains.
    pub(super) fn of_group(key: &str) -> [Self; 2] {
        [Self::Lock(key.to_owned()), Self::Entries(key.to_owned())]
    }

    /// Returns every set that [`has`](Self::has) `key`. Looking these up is much cheaper than testing
    /// each watched set, of which a process may have thousands.
    pub(super) fn containing(key: &str) -> Vec<Self> {
        let mut sets = vec![Self::One(key.to_owned()), Self::Lock(key.to_owned())];
        for (slash, _) in key.match_indices('/') {
            sets.extend(Self::of_group(&key[..slash]));
            sets.push(Self::Below(key[..=slash].to_owned()));
        }
        sets.retain(|set| set.has(key));
        sets
    }

    pub(super) fn ranges(&self) -> Vec<Range> {
        match self {
            Self::Lock(key) => {
                let LockNames { holder, lock, .. } = LockNames::of(key);
                vec![Range::key(key), Range::between(&holder, &lock)]
            }
            Self::Entries(key) => vec![Range::below(&entries::prefix(key))],
            Self::Below(prefix) => vec![Range::below(prefix)],
            Self::One(key) => vec![Range::key(key)],
        }
    }

    /// Returns whether `key` is one of the keys that `self` describes. Use it to filter etcd's
    /// responses, since the key ranges from `ranges` can include other keys too.
    pub(super) fn has(&self, key: &str) -> bool {
        let (Self::Lock(start) | Self::Entries(start) | Self::Below(start) | Self::One(start)) =
            self;
        key.strip_prefix(start).is_some_and(|rest| match self {
            Self::Lock(_) => is_part_of_lock(rest),
            Self::Entries(_) => rest.starts_with('/') && !is_part_of_lock(rest),
            Self::Below(_) => true,
            Self::One(_) => rest.is_empty(),
        })
    }

    /// Describes the set for error messages.
    pub(super) fn name(&self) -> String {
        match self {
            Self::Lock(key) | Self::One(key) => format!("key '{key}'"),
            Self::Entries(key) => format!("the keys below '{key}/'"),
            Self::Below(prefix) => format!("the keys below '{prefix}'"),
        }
    }
}

/// The result of reading a set of keys.
pub(super) struct Found {
    /// The index to pass to the next watch.
    pub(super) index: u64,
    pub(super) keys: Vec<KeyValue>,
}

impl Found {
    pub(super) fn lock(&self, trigger_key: &str) -> LockRead {
        LockKeys::among(&LockNames::of(trigger_key), &self.keys).read(self.index)
    }

    pub(super) fn into_entries(self) -> Vec<(String, Entry)> {
        self.keys.into_iter().map(lock::entry).collect()
    }
}

/// The state of a key set at its last read, used to detect changes.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Seen {
    /// The number of keys in the set, and their highest modification revision. Together they detect
    /// any change: a write raises the revision, and a deletion without a write lowers the number.
    state: (usize, u64),
    /// The etcd revision of the first read that returned the current value of `state`; 0 if the
    /// keys have never been read.
    since: u64,
}

impl Seen {
    /// Records that a read of the watched keys at `revision` returned `found`.
    ///
    /// Returns an index that the caller can compare with an earlier one to detect a change. It
    /// stays the same until one of these keys changes, or etcd is restored to an earlier revision.
    pub(super) fn record(&mut self, revision: u64, found: &[KeyValue]) -> u64 {
        let newest = found.iter().map(|entry| entry.changed).max();
        let state = (found.len(), newest.unwrap_or(0));
        if self.state != state || !(1..=revision).contains(&self.since) {
            (self.state, self.since) = (state, revision);
        }
        last_index_at(self.since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookup_by_key_finds_exactly_the_sets_that_contain_it() {
        let LockNames { holder, lock, .. } = LockNames::of("vip/web");
        let keys = [
            "vip",
            "vip/web",
            "vip/web2",
            "vip/web/",
            "vip/web/drain/ä",
            &holder,
            &lock,
        ];
        let sets = keys.into_iter().flat_map(|key| {
            let others = [Keys::One(key.to_owned()), Keys::Below(format!("{key}/"))];
            Keys::of_group(key).into_iter().chain(others)
        });
        for set in sets {
            for key in keys {
                let is_found = Keys::containing(key).contains(&set);
                assert_eq!(is_found, set.has(key), "{key} in {set:?}");
            }
        }
    }

    #[test]
    fn watch_index_changes_only_on_key_change_or_store_restore() {
        let key = |changed| KeyValue {
            key: "k".to_owned(),
            value: Vec::new(),
            created: 1,
            changed,
            lease: 0,
        };
        let mut seen = Seen::default();
        let first = seen.record(10, &[key(3), key(5)]);
        assert_eq!(seen.record(20, &[key(3), key(5)]), first);
        let deleted = seen.record(21, &[key(5)]);
        assert!(deleted > first);
        assert!(seen.record(22, &[key(22)]) > deleted);
        seen.record(30, &[]);
        assert!(seen.record(2, &[]) < first);
    }
}
