//! Driver: reads the locks at startup, before their groups run, so that lock-delays start early.
//!
//! A host may take an abandoned lock (free, but not cleanly released) one lock-delay after a
//! consistent read has shown that state. Starting thousands of groups takes seconds, so these reads
//! are made in the meantime. This is as safe as if a group had made the read itself, and its
//! process had then been paused.
//!
//! No other process on this host may still be running the group at the time of the read, since such
//! a process could extend the last leader's lease.

use std::time::Duration;

use vip_base::clock;
use vip_core::election::call::FailureKind;
use vip_core::election::lock::{ConfirmedLock, LockState, VACANT};
use vip_core::election::time::Timestamp;
use vip_core::sharing::OPERATIONS;

use crate::connection::LockToConfirm;
use crate::consul::client::Client;
use crate::consul::kv::{Entry, KeyRead};
use crate::consul::lock::LOCK_FLAG;
use crate::consul::request::Operation;
use crate::consul::txn::{KeyLookup, Op, Part, Write};
use crate::entries;

/// How many locks are read in one transaction.
pub const LOCKS: usize = OPERATIONS;

/// How long one request may take.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The maximum number of attempts for one batch of locks, if other hosts write them concurrently.
const MAX_ATTEMPTS: u32 = 4;

/// The number of transaction operations needed to create a missing key as an abandoned lock.
const TO_MARK: usize = 2;

/// Reads up to [`LOCKS`] locks in one batch at startup, before their groups run.
///
/// A lock that is free but was not cleanly released is called abandoned. A host may take it only
/// one lock-delay after seeing it in that state, so reading it early shortens the wait. For each
/// abandoned lock, the result is stored in the `confirmation` field of its item in `locks`. A lock
/// whose key is missing is first created in the abandoned state.
///
/// Errors are ignored: each group then reads its lock itself, and reports the error.
pub async fn confirm(client: &Client, locks: &[LockToConfirm]) {
    let keys: Vec<&str> = locks.iter().map(|lock| &*lock.key).collect();
    let Ok(are_patronis) = client.patroni_keys(&keys, TIMEOUT).await else {
        return;
    };
    let ours = locks.iter().zip(are_patronis);
    let ours = ours.filter(|(_, is_patronis)| *is_patronis == Ok(false));
    let locks = Vec::from_iter(ours.map(|(lock, _)| lock.clone()));
    for _ in 0..MAX_ATTEMPTS {
        if try_confirm(client, &locks).await {
            return;
        }
    }
}

/// Makes one attempt to read the locks and create the missing ones. Returns false if a conflict, as
/// with another host creating the same keys, calls for a retry.
async fn try_confirm(client: &Client, locks: &[LockToConfirm]) -> bool {
    let keys: Vec<&str> = locks.iter().map(|lock| &*lock.key).collect();
    let Ok(read) = client.read_together(&keys, TIMEOUT).await else {
        return true;
    };
    let answered = clock::now();
    let mut missing = Vec::new();
    for (lock, shown) in locks.iter().zip(read) {
        match shown {
            KeyLookup::Key(entry) => lock.record(entry, answered),
            KeyLookup::Missing => missing.push(lock),
            KeyLookup::Hidden | KeyLookup::Refused(_) => {}
        }
    }
    for locks in missing.chunks(OPERATIONS / TO_MARK) {
        if !mark(client, locks).await {
            return false;
        }
    }
    true
}

/// Creates the missing keys of `locks`. Each is marked as abandoned (free, but not cleanly
/// released), so that hosts wait one lock-delay before they take it.
///
/// A lock is skipped if its group has a voter list, because the peers on that list may still be
/// extending the last leader's lease.
///
/// Returns false if any lock was skipped for that reason, or because another host has created it
/// meanwhile.
async fn mark(client: &Client, locks: &[&LockToConfirm]) -> bool {
    let lists: Vec<String> = locks
        .iter()
        .map(|lock| entries::voters_key(&lock.key))
        .collect();
    let parts = locks
        .iter()
        .zip(&lists)
        .map(|(LockToConfirm { key, .. }, list)| Part {
            operation: Operation::TransactGroup,
            key,
            activity: "mark a key as vacant",
            operations: vec![Op::CheckNotExists(list), Op::Cas(vacant(key), 0)],
        });
    let parts: Vec<Part<'_>> = parts.collect();
    let marked = client.transact_together(&parts, TIMEOUT).await;
    let answered = clock::now();
    let mut is_undisturbed = true;
    for (lock, keys) in locks.iter().zip(marked) {
        is_undisturbed &= !matches!(&keys, Err(why) if why.kind == FailureKind::Changed);
        let written = keys.into_iter().flatten();
        if let Some((_, entry)) = written.into_iter().find(|(key, _)| **key == *lock.key) {
            // Consul omits the value from the response to a write, so fill it in.
            let value = Some(VACANT.into());
            lock.record(Entry { value, ..entry }, answered);
        }
    }
    is_undisturbed
}

const fn vacant(key: &str) -> Write<'_> {
    Write {
        key,
        value: VACANT.as_bytes(),
        flags: LOCK_FLAG,
    }
}

impl LockToConfirm {
    /// Saves `entry` as the result of this request, if it shows that the lock is free but was not
    /// cleanly released. `answered` is when Consul's response arrived; the lock-delay counts from
    /// then.
    fn record(&self, entry: Entry, answered: Timestamp) {
        let index = entry.modify_index;
        let entry = Some(entry);
        let read = KeyRead { index, entry }.lock(&self.key);
        if let LockState::Abandoned { .. } = read.state {
            let _ = self.confirmation.set(ConfirmedLock { read, answered });
        }
    }
}
