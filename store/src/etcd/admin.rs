//! Driver: the etcd requests behind operator commands such as `status` and `drain`. They implement
//! the trait `Admin`.
//!
//! etcd has no nodes, health checks or named sessions, so the methods that query those return
//! nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::lock::{FORCED, LockRead, LockState};
use vip_core::sharing::OPERATIONS;

use super::changes::free_at;
use super::client::Client;
use super::keys::Read;
use super::lock::{LockNames, delete_command, index_at, revision_of};
use super::seen::{Found, Keys};
use super::txn::{Compare, NO_LEASE, Op, Txn};
use crate::admin::{
    Admin, Attribution, Check, Edit, Freshness, GroupEntries, GroupState, Instance, Ownership,
    RegularKey, Session, TriggerKey, in_parts,
};
use crate::entries::{HOST_DRAINS, voters_key};
use crate::explanation::failure;
use crate::owner::{Owner, patroni_siblings};
use crate::servers::{Servers, StoreHealth};
use crate::text::shell_word;

impl Admin for Client {
    async fn read_lock(
        &self,
        group: &str,
        _: Freshness,
        timeout: Duration,
    ) -> Result<TriggerKey, Failure> {
        let found = self.read(&Keys::Lock(group.to_owned()), timeout).await?;
        let trigger = found.keys.iter().find(|entry| entry.key == group);
        let lock = found.lock(group).state;
        Ok(TriggerKey {
            value: trigger
                .map(|entry| String::from_utf8_lossy(&entry.value).into_owned())
                .unwrap_or_default(),
            regular: matches!(lock, LockState::NotALock { .. }).then(|| RegularKey {
                difference: "without an etcd lease".to_owned(),
                expected_for_lock: "with an etcd lease".to_owned(),
                delete: delete_command(group),
            }),
            lock,
        })
    }

    async fn read_groups(
        &self,
        groups: &[&str],
        timeout: Duration,
    ) -> Result<Vec<GroupState>, Failure> {
        let parts = in_parts(groups, |some| self.read_states(some, timeout)).await;
        let parts: Vec<_> = parts.into_iter().collect::<Result<_, _>>()?;
        Ok(parts.into_iter().flatten().collect())
    }

    async fn watch_lock(
        &self,
        group: &str,
        index: u64,
        wait: Duration,
        timeout: Duration,
    ) -> Result<LockRead, Failure> {
        let keys = Keys::Lock(group.to_owned());
        Ok(self.watch(&keys, index, wait, timeout).await?.lock(group))
    }

    async fn watch_entries(
        &self,
        group: &str,
        index: u64,
        wait: Duration,
        timeout: Duration,
    ) -> Result<GroupEntries, Failure> {
        let keys = Keys::Entries(group.to_owned());
        Ok(group_entries(
            group,
            self.watch(&keys, index, wait, timeout).await?,
        ))
    }

    async fn read_host_drains(
        &self,
        timeout: Duration,
    ) -> Result<BTreeMap<String, Attribution>, Failure> {
        let found = self
            .read(&Keys::Below(HOST_DRAINS.to_owned()), timeout)
            .await?;
        Ok(Attribution::of_host_drains(&found.into_entries()))
    }

    async fn ownership(
        &self,
        group: &str,
        _: &LockState,
        timeout: Duration,
    ) -> Result<Ownership, Failure> {
        Ok(match self.has_patronis_siblings(group, timeout).await? {
            Some(false) => Ownership::Ours,
            Some(true) => {
                let (whose, instead) = Owner::Patroni.owner_and_advice(group);
                Ownership::Foreign {
                    foreign_owner: whose,
                    instead,
                }
            }
            None => {
                let siblings = patroni_siblings(group).into_iter().flatten();
                let rights = siblings
                    .map(|key| format!("read {}", shell_word(&key)))
                    .collect();
                Ownership::Hidden { rights }
            }
        })
    }

    async fn mark_foreign(
        &self,
        locks: Vec<(&str, &mut LockState)>,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let keys = Vec::from_iter(locks.iter().map(|(key, _)| *key));
        let patronis = self.patroni_keys(&keys, timeout).await?;
        for (key, state) in locks {
            if patronis.contains(key) {
                *state = Owner::Patroni.lock_state(key, state, delete_command(key));
            }
        }
        Ok(())
    }

    async fn list_sessions(&self, _: Duration) -> Result<Vec<Session>, Failure> {
        Ok(Vec::new())
    }

    async fn list_daemons(&self, timeout: Duration) -> Result<Vec<Instance>, Failure> {
        self.daemons(timeout).await
    }

    async fn own_node(&self, _: Duration) -> Option<String> {
        None
    }

    async fn read_check(&self, _: &str, _: &str, _: Duration) -> Result<Option<Check>, Failure> {
        Ok(None)
    }

    async fn list_checks(&self, _: &str, _: Duration) -> Result<Vec<Check>, Failure> {
        Ok(Vec::new())
    }

    async fn edit(
        &self,
        activity: &str,
        edits: &[Edit<'_>],
        timeout: Duration,
    ) -> Vec<Result<u64, Failure>> {
        self.run_edits(activity, edits.iter().map(txn).collect(), timeout)
            .await
    }

    async fn servers(&self, timeout: Duration) -> Result<Servers, Failure> {
        Ok(self.store_health(timeout, timeout).await?.servers)
    }

    async fn store_health(
        &self,
        commit_limit: Duration,
        timeout: Duration,
    ) -> Result<StoreHealth, Failure> {
        super::servers::health(self, commit_limit, timeout).await
    }

    async fn force_failovers(
        &self,
        locks: &[(&str, Option<u64>)],
        timeout: Duration,
    ) -> Vec<Result<(), Failure>> {
        let forced = locks.iter().map(|(key, index)| {
            let lock = LockNames::of(key);
            let mut operations = lock.free(FORCED, None);
            operations.push(Op::Delete(voters_key(key)));
            Txn::new(free_at(&lock, *index), operations)
        });
        let done = self
            .run_edits(
                "end the wait for the previous leader",
                forced.collect(),
                timeout,
            )
            .await;
        done.into_iter().map(|done| done.map(drop)).collect()
    }
}

impl Client {
    /// Reads the groups in batches, one after another.
    async fn read_states(
        &self,
        groups: &[&str],
        timeout: Duration,
    ) -> Result<Vec<GroupState>, Failure> {
        let mut states = Vec::new();
        for some in groups.chunks(OPERATIONS / 2) {
            let sets = Vec::from_iter(some.iter().copied().flat_map(Keys::of_group));
            let mut found = self
                .read_together(&sets, Read::Linearizable, timeout)
                .await?
                .into_iter();
            states.extend(some.iter().map_while(|group| {
                Some(GroupState {
                    lock: found.next()?.lock(group).state,
                    entries: group_entries(group, found.next()?),
                })
            }));
        }
        Ok(states)
    }

    /// Executes the transactions in batches. For each transaction, returns the index at which it
    /// was written, or `Changed` if its conditions did not hold.
    async fn run_edits(
        &self,
        activity: &str,
        txns: Vec<Txn>,
        timeout: Duration,
    ) -> Vec<Result<u64, Failure>> {
        let mut done = Vec::new();
        for some in txns.chunks(OPERATIONS) {
            let parts = Vec::from_iter(some.iter().map(|txn| (activity, txn)));
            done.extend(self.transact_each(&parts, timeout).await);
        }
        done.into_iter().map(|done| index(activity, done)).collect()
    }
}

fn index(activity: &str, revision: Result<Option<u64>, Failure>) -> Result<u64, Failure> {
    let changed = || {
        failure(
            FailureKind::Changed,
            activity,
            "a key changed after it was read",
        )
    };
    revision?.map(index_at).ok_or_else(changed)
}

fn txn(edit: &Edit<'_>) -> Txn {
    let missing = edit.missing.iter().take(OPERATIONS);
    let mut compares = Vec::from_iter(missing.map(|key| Compare::missing(key)));
    let unchanged = |index| Compare::ChangedAt(edit.key.clone(), revision_of(index));
    compares.extend(edit.index.map(unchanged));
    let mut operations = Vec::new();
    if let Some((key, content)) = &edit.annotation {
        operations.push(Op::put(key, content.clone(), NO_LEASE));
    }
    operations.push(match &edit.content {
        Some(content) => Op::put(&edit.key, content.clone(), NO_LEASE),
        None => Op::Delete(edit.key.clone()),
    });
    Txn::new(compares, operations)
}

fn group_entries(group: &str, found: Found) -> GroupEntries {
    GroupEntries::parse(group, found.index, found.into_entries())
}
