//! Pure: transactions, which carry out all of their operations or none, and return a reason if they
//! carry out none.

use std::fmt;

use vip_core::election::call::FailureKind;
use vip_core::election::session::SessionId;
use vip_store::consul::kv::Entry;

use super::Reply;
use super::keys::Keys;

/// One operation of a transaction. These are the operations of [`vip_store::consul::txn::Op`]
/// that an election needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Fails unless the key exists and was last changed at this index.
    CheckIndex(String, u64),
    /// Fails if the key exists.
    CheckNotExists(String),
    /// Fails unless this session holds the key.
    CheckSession(String, SessionId),
    /// Writes the key, whether it is locked or not.
    Set(Write),
    /// Takes the lock and writes the key. If this session already holds the key, only writes it.
    Lock(Write, SessionId),
    /// Writes the key and releases the lock. Fails unless this session holds the key.
    Unlock(Write, SessionId),
    /// Deletes the key. Succeeds if there is no such key.
    Delete(String),
}

impl Op {
    /// Returns the key whose entry the transaction's reply includes for this operation, if any.
    pub fn shown_key(&self) -> Option<&str> {
        match self {
            Self::CheckIndex(key, _) | Self::CheckSession(key, _) => Some(key),
            Self::Set(write) | Self::Lock(write, _) | Self::Unlock(write, _) => Some(&write.key),
            Self::CheckNotExists(_) | Self::Delete(_) => None,
        }
    }
}

/// A key and what to write to it.
#[derive(Clone, PartialEq, Eq)]
pub struct Write {
    /// The name of the key.
    pub key: String,
    /// The new value. Consul returns an empty value as null.
    pub value: Vec<u8>,
    /// The new flags, which have no meaning for Consul.
    pub flags: u64,
}

impl fmt::Debug for Write {
    /// Shows the value as text, so that a trace can be read.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Write")
            .field("key", &self.key)
            .field("value", &String::from_utf8_lossy(&self.value))
            .field("flags", &self.flags)
            .finish()
    }
}

/// Carries out operations on `keys`. If it fails, `keys` may be partly changed and must be dropped.
///
/// Each operation sees the changes of those before it. All of them are tried, and if several fail,
/// the most informative reason is returned.
pub(super) fn run(
    keys: &mut Keys,
    index: u64,
    alive: &impl Fn(&SessionId) -> bool,
    operations: &[Op],
) -> Reply {
    let (mut entries, mut reasons) = (Vec::new(), Vec::new());
    for operation in operations {
        match one(keys, index, alive, operation) {
            Ok(Some(entry)) => entries.push(Entry {
                value: None,
                ..entry
            }),
            Ok(None) => {}
            Err(reason) => reasons.push(reason),
        }
    }
    let telling = [
        FailureKind::SessionGone,
        FailureKind::Held,
        FailureKind::Changed,
    ];
    match telling.into_iter().find(|kind| reasons.contains(kind)) {
        Some(kind) => Err(kind),
        None => Ok(entries),
    }
}

fn one(
    keys: &mut Keys,
    index: u64,
    alive: &impl Fn(&SessionId) -> bool,
    operation: &Op,
) -> Result<Option<Entry>, FailureKind> {
    let key = match operation {
        Op::CheckIndex(key, seen) => {
            let same = keys
                .get(key)
                .is_some_and(|entry| entry.modify_index == *seen);
            unless(same, FailureKind::Changed)?;
            key
        }
        Op::CheckNotExists(key) => {
            unless(keys.get(key).is_none(), FailureKind::Changed)?;
            key
        }
        Op::CheckSession(key, session) => {
            unless(holder(keys, key) == Some(session), FailureKind::Changed)?;
            key
        }
        Op::Set(write) => {
            keys.set(index, write);
            &write.key
        }
        Op::Lock(write, session) => {
            unless(alive(session), FailureKind::SessionGone)?;
            let free = holder(keys, &write.key).is_none_or(|holder| holder == session);
            unless(free, FailureKind::Held)?;
            keys.lock(index, write, session);
            &write.key
        }
        Op::Unlock(write, session) => {
            let ours = holder(keys, &write.key) == Some(session);
            unless(ours, FailureKind::Changed)?;
            keys.unlock(index, write);
            &write.key
        }
        Op::Delete(key) => {
            keys.delete(index, key);
            return Ok(None);
        }
    };
    Ok(keys.get(key).cloned())
}

fn holder<'a>(keys: &'a Keys, key: &str) -> Option<&'a SessionId> {
    keys.get(key)?.session.as_ref()
}

fn unless(fine: bool, reason: FailureKind) -> Result<(), FailureKind> {
    if fine { Ok(()) } else { Err(reason) }
}
