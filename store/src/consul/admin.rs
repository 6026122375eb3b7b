//! Driver: implements `Admin`, the store interface for operator commands, for Consul.
//!
//! The write transactions are in `edits.rs`.

use std::collections::BTreeMap;
use std::time::Duration;

use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::lock::{LockRead, LockState, NotALock};

use crate::admin::{
    Admin, Attribution, Check, Edit, Freshness, GroupEntries, GroupState, Instance,
    LIVENESS_SERVICE, Ownership, RegularKey, Session, TriggerKey,
};
use crate::consul::client::Client;
use crate::consul::edits::forced_failover;
use crate::consul::kv::{Consistency, Entry, PrefixRead};
use crate::consul::lock::{self, LOCK_FLAG};
use crate::consul::rule::Rule;
use crate::consul::txn::GroupKeys;
use crate::entries::{self, HOST_DRAINS};
use crate::explanation::unavailable;
use crate::owner::patroni_siblings;
use crate::servers::{Servers, StoreHealth};

const REQUEST_MISSING: &str = "Consul's response does not include the request";

impl Admin for Client {
    async fn read_lock(
        &self,
        group: &str,
        freshness: Freshness,
        timeout: Duration,
    ) -> Result<TriggerKey, Failure> {
        let consistency = match freshness {
            Freshness::Confirmed => Consistency::Consistent,
            Freshness::Recent => Consistency::Default,
        };
        let read = self.read(group, consistency, timeout).await?;
        Ok(trigger_key(group, read.entry.as_ref()))
    }

    async fn read_groups(
        &self,
        groups: &[&str],
        timeout: Duration,
    ) -> Result<Vec<GroupState>, Failure> {
        let read = Client::read_groups(self, groups, timeout).await?;
        // If Consul refuses every group, the cause may be something other than their keys.
        if let Some(Err(failure)) = read.first()
            && read.iter().all(Result::is_err)
        {
            return Err(failure.clone());
        }
        // A Consul transaction silently omits keys that the token may not read, so check for a
        // missing permission. A leader always has a key under `<group>/`. If a lock is held but no
        // such key was returned, read that prefix again with an ordinary query, which fails if the
        // permission is missing.
        let is_bare = |keys: &GroupKeys| {
            let entry = keys.key.entry.as_ref();
            entry.is_some_and(|key| key.session.is_some()) && keys.below.entries.is_empty()
        };
        let mut each = groups.iter().zip(&read);
        if let Some((group, _)) = each.find(|(_, keys)| keys.as_ref().is_ok_and(is_bare)) {
            self.read_entries(group, timeout).await?;
        }
        let states = groups.iter().zip(read).map(|(group, keys)| match keys {
            Ok(keys) => GroupState {
                lock: keys.key.lock(group).state,
                entries: group_entries(group, keys.below),
            },
            Err(refusal) => refused_group(group, &refusal),
        });
        Ok(states.collect())
    }

    async fn watch_lock(
        &self,
        group: &str,
        index: u64,
        wait: Duration,
        timeout: Duration,
    ) -> Result<LockRead, Failure> {
        let read = self.watch(group, index, wait, Consistency::Default, timeout);
        Ok(read.await?.lock(group))
    }

    /// If the token may not read the entries, Consul before 1.11 returns an empty list; with later
    /// versions, this call fails.
    async fn watch_entries(
        &self,
        group: &str,
        index: u64,
        wait: Duration,
        timeout: Duration,
    ) -> Result<GroupEntries, Failure> {
        let prefix = entries::prefix(group);
        let read = self.watch_prefix(&prefix, index, wait, Consistency::Default, timeout);
        Ok(group_entries(group, read.await?))
    }

    async fn read_host_drains(
        &self,
        timeout: Duration,
    ) -> Result<BTreeMap<String, Attribution>, Failure> {
        let now = Duration::ZERO;
        let read = self.watch_prefix(HOST_DRAINS, 0, now, Consistency::Default, timeout);
        Ok(Attribution::of_host_drains(&read.await?.into_entries()))
    }

    async fn ownership(
        &self,
        group: &str,
        lock: &LockState,
        timeout: Duration,
    ) -> Result<Ownership, Failure> {
        if let Some(owner) = self
            .owners(&[(group, lock)], timeout)
            .await?
            .pop()
            .flatten()
        {
            let (whose, instead) = owner.owner_and_advice(group);
            return Ok(Ownership::Foreign {
                foreign_owner: whose,
                instead,
            });
        }
        let siblings = Vec::from_iter(patroni_siblings(group).into_iter().flatten());
        for sibling in &siblings {
            let read = self.read(sibling, Consistency::Default, timeout).await;
            if read.is_err_and(|failure| failure.kind == FailureKind::Denied) {
                let rights = siblings
                    .iter()
                    .map(|sibling| Rule::read("key", sibling).to_string());
                let rights = rights.collect();
                return Ok(Ownership::Hidden { rights });
            }
        }
        Ok(Ownership::Ours)
    }

    async fn mark_foreign(
        &self,
        locks: Vec<(&str, &mut LockState)>,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let seen: Vec<_> = locks.iter().map(|(key, state)| (*key, &**state)).collect();
        let owners = self.owners(&seen, timeout).await?;
        for ((key, state), owner) in locks.into_iter().zip(owners) {
            if let Some(owner) = owner {
                *state = owner.lock_state(key, state, lock::delete_command(key));
            }
        }
        Ok(())
    }

    async fn list_sessions(&self, timeout: Duration) -> Result<Vec<Session>, Failure> {
        self.sessions(None, timeout).await
    }

    async fn list_daemons(&self, timeout: Duration) -> Result<Vec<Instance>, Failure> {
        self.instances(LIVENESS_SERVICE, timeout).await
    }

    async fn remove_daemon(&self, daemon: &Instance, timeout: Duration) -> Result<(), Failure> {
        // The service is named after one group, but the sessions of the process's other groups may
        // be bound to its check.
        let check = format!("service:{}", daemon.id);
        let sessions = self.sessions(Some(&daemon.node), timeout).await?;
        if sessions.iter().any(|one| one.checks.contains(&check)) {
            return Ok(());
        }
        self.remove_from_catalog(&daemon.node, &daemon.id, timeout)
            .await
    }

    /// Reads the node name from the agent's settings, or else from its checks, since a token may be
    /// allowed to read only one of the two.
    async fn own_node(&self, timeout: Duration) -> Option<String> {
        match self.agent_settings(timeout).await {
            Ok(agent) => Some(agent.node),
            Err(_) => self.node_of_checks(timeout).await.ok().flatten(),
        }
    }

    async fn read_check(
        &self,
        node: &str,
        id: &str,
        timeout: Duration,
    ) -> Result<Option<Check>, Failure> {
        self.check(id, Some(node), timeout).await
    }

    async fn list_checks(&self, node: &str, timeout: Duration) -> Result<Vec<Check>, Failure> {
        let read = self.node_checks(node, 0, Duration::ZERO, timeout);
        Ok(read.await?.checks)
    }

    async fn edit(
        &self,
        activity: &str,
        edits: &[Edit<'_>],
        timeout: Duration,
    ) -> Vec<Result<u64, Failure>> {
        let results = self
            .send_edits(activity, edits, timeout)
            .await
            .into_iter()
            .zip(edits);
        let indexes = results.map(|(keys, edit)| match keys?.last() {
            Some((_, entry)) => Ok(entry.modify_index),
            // Consul's response lists no key for this edit, so the index of the write is unknown. A
            // caller that creates a switchover request needs that index, so fail in that case. Such
            // an edit requires its key to be missing, which is written as `Some(0)`. Other callers
            // ignore the index, and get a dummy value.
            None if edit.index == Some(0) => Err(unavailable(activity, REQUEST_MISSING)),
            None => Ok(0),
        });
        indexes.collect()
    }

    async fn servers(&self, timeout: Duration) -> Result<Servers, Failure> {
        super::servers::of(self, timeout).await
    }

    async fn store_health(&self, _: Duration, timeout: Duration) -> Result<StoreHealth, Failure> {
        let unchecked = Some("Consul does not report their state".to_owned());
        Ok(StoreHealth {
            disks_unchecked: unchecked.clone(),
            links_unchecked: unchecked,
            ..Admin::servers(self, timeout).await?.into()
        })
    }

    async fn force_failovers(
        &self,
        locks: &[(&str, Option<u64>)],
        timeout: Duration,
    ) -> Vec<Result<(), Failure>> {
        let lists: Vec<String> = locks
            .iter()
            .map(|(key, _)| entries::voters_key(key))
            .collect();
        let parts = locks
            .iter()
            .zip(&lists)
            .map(|(&(key, index), list)| forced_failover(key, index, list));
        let parts = Vec::from_iter(parts);
        let results = self.transact_in_batches(&parts, timeout).await;
        results.into_iter().map(|done| done.map(drop)).collect()
    }
}

/// Describes what a trigger key holds; `entry` is `None` if it is missing.
pub fn trigger_key(key: &str, entry: Option<&Entry>) -> TriggerKey {
    let value = entry.and_then(|entry| entry.value.as_deref());
    let regular = entry.filter(|entry| !lock::is_lock(entry.flags));
    TriggerKey {
        lock: lock::state(key, entry),
        value: String::from_utf8_lossy(value.unwrap_or_default()).into_owned(),
        regular: regular.map(|entry| RegularKey {
            difference: format!("flags {}", entry.flags),
            expected_for_lock: format!("flags {LOCK_FLAG}"),
            delete: lock::delete_command(key),
        }),
    }
}

/// Returns the state of a group whose trigger key Consul refuses. Commands name such a group and
/// skip it, as they do for any key that is not a lock.
fn refused_group(group: &str, refusal: &Failure) -> GroupState {
    let found = NotALock {
        difference: "refused by Consul".to_owned(),
        delete: lock::delete_command(group),
        message: format!(
            "Consul refuses {}; choose a trigger-key without spaces, '%' or '..'",
            refusal.message
        ),
    };
    GroupState {
        lock: LockState::NotALock {
            index: 0,
            found: found.into(),
        },
        entries: GroupEntries::parse(group, 0, Vec::new()),
    }
}

fn group_entries(group: &str, read: PrefixRead) -> GroupEntries {
    GroupEntries::parse(group, read.index, read.into_entries())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::READ_SESSIONS;

    #[test]
    fn hard_coded_acl_rule_for_reading_sessions_equals_the_generated_rule() {
        assert_eq!(READ_SESSIONS, Rule::read("session_prefix", "").to_string());
    }
}
