//! Pure: the keys, their holders, and when they changed.

use std::collections::BTreeMap;
use std::ops::Bound;

use vip_core::election::session::SessionId;
use vip_store::consul::kv::{Entry, KeyRead, PrefixRead};

use super::txn::Write;

/// All keys, and the index of the last change to any of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Keys {
    entries: BTreeMap<String, Stored>,
    /// The index of the last change to any key. Deletions are included, so that it never decreases.
    changed: u64,
    /// The index at which each key was last deleted. (Consul forgets it after 15 minutes.)
    deleted: BTreeMap<String, u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Stored {
    entry: Entry,
    /// How often the key was locked (Consul's `LockIndex`). The model does not return this number,
    /// but a change to it is a change to the key.
    locks: u64,
}

impl Keys {
    /// Reads a key. If there is no such key, the index is that of the last change to any key.
    pub(super) fn read(&self, key: &str) -> KeyRead {
        KeyRead {
            index: self.index_at(key),
            entry: self.get(key).cloned(),
        }
    }

    pub(super) fn index_at(&self, key: &str) -> u64 {
        let entry = self.get(key);
        entry
            .map_or(self.changed, |entry| entry.modify_index)
            .max(1)
    }

    /// Reads all keys below a prefix.
    pub(super) fn list(&self, prefix: &str) -> PrefixRead {
        let entries = below(&self.entries, prefix);
        PrefixRead {
            index: self.index_below(prefix),
            entries: entries
                .map(|(key, stored)| (key.clone(), stored.entry.clone()))
                .collect(),
        }
    }

    /// Returns the index of a prefix. This is the index of the last change below it, including
    /// deletions. If there never was a key below it, this is the index of the last change to any
    /// key.
    pub(super) fn index_below(&self, prefix: &str) -> u64 {
        let living = below(&self.entries, prefix).map(|(_, stored)| stored.entry.modify_index);
        let dead = below(&self.deleted, prefix).map(|(_, index)| *index);
        living.chain(dead).max().unwrap_or(self.changed).max(1)
    }

    pub(super) fn get(&self, key: &str) -> Option<&Entry> {
        self.entries.get(key).map(|stored| &stored.entry)
    }

    /// Returns the keys that a session holds.
    pub(super) fn held_by(&self, id: &SessionId) -> Vec<String> {
        self.entries
            .iter()
            .filter(|(_, stored)| stored.entry.session.as_ref() == Some(id))
            .map(|(key, _)| key.clone())
            .collect()
    }

    /// Writes a key without changing its holder. The count of its locks starts again at 0.
    pub(super) fn set(&mut self, index: u64, write: &Write) {
        let session = self.get(&write.key).and_then(|entry| entry.session.clone());
        self.store(index, write, session, 0);
    }

    /// Writes a key and makes `session` its holder. No other session may hold the key.
    pub(super) fn lock(&mut self, index: u64, write: &Write, session: &SessionId) {
        let locks = match self.entries.get(&write.key) {
            Some(stored) if stored.entry.session.as_ref() == Some(session) => stored.locks,
            Some(stored) => stored.locks + 1,
            None => 1,
        };
        self.store(index, write, Some(session.clone()), locks);
    }

    /// Writes a key and removes its holder.
    pub(super) fn unlock(&mut self, index: u64, write: &Write) {
        let locks = self
            .entries
            .get(&write.key)
            .map_or(0, |stored| stored.locks);
        self.store(index, write, None, locks);
    }

    /// Removes the holder of a key, and leaves its content as it is.
    pub(super) fn free(&mut self, index: u64, key: &str) {
        if let Some(stored) = self.entries.get_mut(key) {
            stored.entry.session = None;
            stored.entry.modify_index = index;
            self.changed = index;
        }
    }

    /// Deletes a key, if it is there.
    pub(super) fn delete(&mut self, index: u64, key: &str) {
        if self.entries.remove(key).is_some() {
            self.changed = index;
            self.deleted.insert(key.to_owned(), index);
        }
    }

    /// Stores a key, unless it is already there with the same content: writing the same again is
    /// not a change.
    fn store(&mut self, index: u64, write: &Write, session: Option<SessionId>, locks: u64) {
        let mut new = Stored {
            entry: Entry {
                value: (!write.value.is_empty()).then(|| write.value.clone()),
                flags: write.flags,
                session,
                create_index: index,
                modify_index: index,
            },
            locks,
        };
        if let Some(old) = self.entries.get(&write.key) {
            new.entry.create_index = old.entry.create_index;
            new.entry.modify_index = old.entry.modify_index;
            if *old == new {
                return;
            }
            new.entry.modify_index = index;
        }
        self.entries.insert(write.key.clone(), new);
        self.changed = index;
    }
}

fn below<'a, T>(
    map: &'a BTreeMap<String, T>,
    prefix: &'a str,
) -> impl Iterator<Item = (&'a String, &'a T)> {
    map.range::<str, _>((Bound::Included(prefix), Bound::Unbounded))
        .take_while(move |(key, _)| key.starts_with(prefix))
}
