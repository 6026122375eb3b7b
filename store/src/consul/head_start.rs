//! Driver: proves which locks are abandoned before the groups that want them run.
//!
//! An abandoned lock may be taken a lock-delay after a proof that it is one. It takes seconds until
//! thousands of groups have started, and the proofs are made meanwhile. Such a proof is as good as one
//! that a group makes itself before its process is frozen for a while. For that, no other process of this host may
//! run for the group any more when the proof is made: it could vouch for the last leader.

use std::time::Duration;

use vip_base::clock;
use vip_core::election::call::FailureKind;
use vip_core::election::lock::{LockProof, LockState, VACANT};
use vip_core::election::time::Timestamp;
use vip_core::sharing::OPERATIONS;

use crate::connection::ProvenLock;
use crate::consul::client::Client;
use crate::consul::kv::{Entry, KeyRead};
use crate::consul::lock::LOCK_FLAG;
use crate::consul::request::Operation;
use crate::consul::txn::{KeyLookup, Op, Part, Write};
use crate::entries;

/// How many locks are looked at together.
pub const LOCKS: usize = OPERATIONS;

/// How long one request may take.
const TIMEOUT: Duration = Duration::from_secs(2);

/// How often to look at the same locks.
const LOOKS: u32 = 4;

/// How many operations it takes to mark a missing key.
const TO_MARK: usize = 2;

/// Looks at some locks, at most [`LOCKS`], and marks those that are missing as abandoned. If Consul refuses
/// that or does not answer, nothing is proven: the groups find out themselves, and say so.
pub async fn prove(client: &Client, locks: &[ProvenLock]) {
    let keys: Vec<&str> = locks.iter().map(|lock| &*lock.key).collect();
    let Ok(foreign) = client.patroni_keys(&keys, TIMEOUT).await else {
        return;
    };
    let mut locks = locks.to_vec();
    locks.retain(|lock| !foreign.contains(&&*lock.key));
    for _ in 0..LOOKS {
        if look(client, &locks).await {
            return;
        }
    }
}

/// Returns whether this is all that can be done. If not, another host is marking the same keys.
async fn look(client: &Client, locks: &[ProvenLock]) -> bool {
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
            KeyLookup::Hidden => {}
        }
    }
    for locks in missing.chunks(OPERATIONS / TO_MARK) {
        if !mark(client, locks).await {
            return false;
        }
    }
    true
}

/// Marks missing keys as abandoned, except those whose last leader has left a list of voters. Returns
/// whether none of them has changed meanwhile.
async fn mark(client: &Client, locks: &[&ProvenLock]) -> bool {
    let lists: Vec<String> = locks
        .iter()
        .map(|lock| entries::voters_key(&lock.key))
        .collect();
    let parts = locks
        .iter()
        .zip(&lists)
        .map(|(ProvenLock { key, .. }, list)| Part {
            operation: Operation::TransactGroup,
            key,
            doing: "mark a key as vacant",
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
            // Consul does not repeat the value.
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

impl ProvenLock {
    /// Records what a read or a write has shown, if the lock is abandoned.
    fn record(&self, entry: Entry, answered: Timestamp) {
        let index = entry.modify_index;
        let entry = Some(entry);
        let read = KeyRead { index, entry }.lock(&self.key);
        if let LockState::Abandoned { .. } = read.state {
            let _ = self.proof.set(LockProof { read, answered });
        }
    }
}
