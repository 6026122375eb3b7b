//! Pure: the state of one etcd member: keys, revisions and leases.
//!
//! All members apply the same [`Command`]s in the same order. Nothing here depends on time: etcd
//! has no lock-delay, and only its raft leader knows when a lease expires. The tests in
//! `tests/etcd` check that this model responds as a real etcd does.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use vip_store::etcd::txn::{Compare, KeyValue, LeaseId, NO_LEASE, Op, Txn};

/// The minimum TTL of an etcd lease with the default election timeout. etcd raises shorter TTLs to
/// this value.
pub const MIN_TTL: Duration = Duration::from_secs(2);

/// The state of one etcd member. Cloning it gives a member that has applied the same log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Store {
    revision: u64,
    keys: BTreeMap<String, KeyValue>,
    /// For each key that has ever existed, the revision of its last put or delete.
    events: BTreeMap<String, u64>,
    /// The TTL of each lease.
    leases: BTreeMap<LeaseId, Duration>,
}

/// A change that goes through the raft log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Grants a lease with this id and TTL.
    Grant(LeaseId, Duration),
    /// Carries out a transaction.
    Txn(Txn),
    /// Deletes all keys with this prefix.
    DeletePrefix(String),
    /// Advances the revision by this number, to simulate writes by other programs.
    Elsewhere(u64),
}

/// The reason why etcd rejected a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// There is no such lease.
    NoLease,
    /// There is a lease with this id already.
    LeaseExists,
    /// A transaction puts a key that it also puts or deletes elsewhere.
    KeyTwice,
}

impl Command {
    /// Returns whether etcd rejects this command when its storage quota is exhausted. The
    /// conditions of a transaction make no difference to that.
    pub fn needs_space(&self) -> bool {
        match self {
            Self::Grant(..) => true,
            Self::Txn(txn) => txn
                .operations
                .iter()
                .any(|operation| matches!(operation, Op::Put { .. })),
            Self::DeletePrefix(_) | Self::Elsewhere(_) => false,
        }
    }
}

impl Store {
    /// Returns an empty member at `revision`. A new cluster starts at revision 1.
    pub const fn at(revision: u64) -> Self {
        Self {
            revision,
            keys: BTreeMap::new(),
            events: BTreeMap::new(),
            leases: BTreeMap::new(),
        }
    }

    /// Returns the current revision, which rises by one with each command that changes a key.
    pub const fn revision(&self) -> u64 {
        self.revision
    }

    /// Returns a key, if it is there.
    pub fn get(&self, key: &str) -> Option<&KeyValue> {
        self.keys.get(key)
    }

    /// Returns the keys that begin with `prefix`, in the order of their names.
    pub fn range<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a KeyValue> {
        below(&self.keys, prefix).map(|(_, key)| key)
    }

    /// Returns the revision of the last put or delete among the keys that begin with `prefix` and
    /// match `is_wanted`, or 1 if there was none.
    pub fn last_event(&self, prefix: &str, is_wanted: impl Fn(&str) -> bool) -> u64 {
        let events = below(&self.events, prefix).filter(|(key, _)| is_wanted(key));
        events.map(|(_, at)| *at).max().unwrap_or(1)
    }

    /// Returns the TTL of a lease, or `None` if the lease does not exist.
    pub fn ttl(&self, lease: LeaseId) -> Option<Duration> {
        self.leases.get(&lease).copied()
    }

    /// Returns all live leases.
    pub fn leases(&self) -> impl Iterator<Item = LeaseId> {
        self.leases.keys().copied()
    }

    /// Returns the keys that are attached to `lease`.
    pub fn attached(&self, lease: LeaseId) -> Vec<String> {
        let attached = self.keys.values().filter(|key| key.lease == lease);
        attached.map(|key| key.key.clone()).collect()
    }

    /// Grants a lease. The id of a lease that has ended can be granted again.
    ///
    /// # Errors
    /// If a lease with this id lives.
    pub fn grant(&mut self, lease: LeaseId, ttl: Duration) -> Result<(), Refusal> {
        if self.leases.contains_key(&lease) {
            return Err(Refusal::LeaseExists);
        }
        self.leases.insert(lease, ttl.max(MIN_TTL));
        Ok(())
    }

    /// Ends a lease, and deletes its keys at one revision.
    ///
    /// # Errors
    /// If there is no such lease.
    pub fn revoke(&mut self, lease: LeaseId) -> Result<(), Refusal> {
        self.leases.remove(&lease).ok_or(Refusal::NoLease)?;
        self.delete(self.attached(lease));
        Ok(())
    }

    /// Deletes all keys that begin with `prefix`, at one revision.
    pub fn delete_prefix(&mut self, prefix: &str) {
        self.delete(self.range(prefix).map(|key| key.key.clone()).collect());
    }

    /// Advances the revision, to simulate changes to keys that are not modelled.
    pub const fn skip(&mut self, revisions: u64) {
        self.revision += revisions;
    }

    /// Carries out a transaction, and returns whether its conditions have held.
    ///
    /// # Errors
    /// If it names a key twice, or if its conditions hold and it names a lease that does not exist.
    pub fn transact(&mut self, txn: &Txn) -> Result<bool, Refusal> {
        let uses = |name: &str| {
            txn.operations
                .iter()
                .filter(|entry| key_of(entry) == name)
                .count()
        };
        let puts = txn
            .operations
            .iter()
            .filter_map(|operation| match operation {
                Op::Put { key, lease, .. } => Some((key, *lease)),
                Op::Delete(_) => None,
            });
        if puts.clone().any(|(key, _)| uses(key) > 1) {
            return Err(Refusal::KeyTwice);
        }
        let hold = |compares: &[Compare]| compares.iter().all(|compare| self.holds(compare));
        let succeeds = hold(&txn.compares) || !txn.or.is_empty() && hold(&txn.or);
        if !succeeds {
            return Ok(false);
        }
        let mut leases = puts.map(|(_, lease)| lease);
        if leases.any(|lease| lease != NO_LEASE && !self.leases.contains_key(&lease)) {
            return Err(Refusal::NoLease);
        }
        self.write(&txn.operations);
        Ok(true)
    }

    fn holds(&self, compare: &Compare) -> bool {
        let changed = |key| self.get(key).map_or(0, |entry| entry.changed);
        let lease = |key| self.get(key).map_or(NO_LEASE, |entry| entry.lease);
        match compare {
            Compare::ChangedAt(key, revision) => changed(key) == *revision,
            Compare::UnchangedSince(key, revision) => changed(key) <= *revision,
            Compare::Lease(key, id) => lease(key) == *id,
            Compare::Leased(key) => lease(key) != NO_LEASE,
        }
    }

    fn delete(&mut self, keys: Vec<String>) {
        self.write(&keys.into_iter().map(Op::Delete).collect::<Vec<_>>());
    }

    /// Applies `operations` at one new revision. A put always counts as a change, even with the
    /// same value, and replaces the key's lease. Deleting a missing key is not a change.
    fn write(&mut self, operations: &[Op]) {
        let next = self.revision + 1;
        for operation in operations {
            match operation {
                Op::Put { key, value, lease } => {
                    let new = KeyValue {
                        key: key.clone(),
                        value: value.clone(),
                        created: self.get(key).map_or(next, |old| old.created),
                        changed: next,
                        lease: *lease,
                    };
                    self.keys.insert(key.clone(), new);
                }
                Op::Delete(key) => {
                    if self.keys.remove(key).is_none() {
                        continue;
                    }
                }
            }
            self.events.insert(key_of(operation).to_owned(), next);
            self.revision = next;
        }
    }
}

fn key_of(operation: &Op) -> &str {
    match operation {
        Op::Put { key, .. } | Op::Delete(key) => key,
    }
}

fn below<'a, T>(
    map: &'a BTreeMap<String, T>,
    prefix: &'a str,
) -> impl Iterator<Item = (&'a String, &'a T)> {
    map.range::<str, _>((Bound::Included(prefix), Bound::Unbounded))
        .take_while(move |(key, _)| key.starts_with(prefix))
}
