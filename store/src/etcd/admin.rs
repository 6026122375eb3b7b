//! Driver: etcd as the store of the operators' commands. It has no nodes and no health checks, and its leases have no names.

use std::collections::BTreeMap;
use std::time::Duration;

use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::lock::{FORCED, LockRead, LockState};
use vip_core::sharing::OPERATIONS;

use super::changes::free_at;
use super::client::Client;
use super::error::failure;
use super::keys::Read;
use super::lock::{LockNames, delete_command, index_at, revision_of};
use super::seen::{Found, Keys};
use super::txn::{Compare, NO_LEASE, Op, Txn};
use crate::admin::{
    Admin, Check, Freshness, GroupEntries, GroupState, Instance, Note, Ownership, RegularKey,
    Session, TriggerKey,
};
use crate::entries::{
    HOST_DRAINS, describe_known, drain_key, host_drain_key, known_key, report_key, request_key,
    requester_key, voters_key,
};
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
                mark: "without a lease".to_owned(),
                lock_mark: "with one".to_owned(),
                delete: delete_command(group),
            }),
            lock,
        })
    }

    async fn read_entries(&self, group: &str, timeout: Duration) -> Result<GroupEntries, Failure> {
        self.watch_entries(group, 0, Duration::ZERO, timeout).await
    }

    async fn read_groups(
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

    async fn read_host_drains(&self, timeout: Duration) -> Result<BTreeMap<String, Note>, Failure> {
        let found = self
            .read(&Keys::Below(HOST_DRAINS.to_owned()), timeout)
            .await?;
        Ok(Note::of_host_drains(&found.into_entries()))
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
                let (whose, instead) = Owner::Patroni.words(group);
                Ownership::Foreign { whose, instead }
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
        for (key, state) in locks {
            if self.has_patronis_siblings(key, timeout).await? == Some(true) {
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

    async fn ask_for_switchovers(
        &self,
        orders: &[(&str, Option<&str>)],
        by: &str,
        timeout: Duration,
    ) -> Vec<Result<u64, Failure>> {
        let note = Note::now(by);
        let requests = orders.iter().map(|(group, to)| request(group, *to, &note));
        self.order_each(ASKING, requests.collect(), timeout).await
    }

    async fn withdraw_switchover(
        &self,
        group: &str,
        index: u64,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let key = request_key(group);
        let txn = Txn::new(
            vec![Compare::ChangedAt(key.clone(), revision_of(index))],
            vec![Op::Delete(key)],
        );
        self.order("withdraw the switchover request", txn, timeout)
            .await
            .map(drop)
    }

    async fn drain(
        &self,
        group: &str,
        host: &str,
        note: &Note,
        stand_ins: &[&str],
        timeout: Duration,
    ) -> Result<(), Failure> {
        let txn = drain(|host| drain_key(group, host), host, note, stand_ins);
        self.order(&format!("drain {host}"), txn, timeout)
            .await
            .map(drop)
    }

    async fn drain_each(
        &self,
        groups: &[&str],
        host: &str,
        note: &Note,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let drains = groups
            .iter()
            .map(|group| drain(|host| drain_key(group, host), host, note, &[]));
        let done = self
            .order_each(&format!("drain {host}"), drains.collect(), timeout)
            .await;
        done.into_iter().try_for_each(|done| done.map(drop))
    }

    async fn drain_everywhere(
        &self,
        host: &str,
        note: &Note,
        stand_ins: &[&str],
        timeout: Duration,
    ) -> Result<(), Failure> {
        let txn = drain(host_drain_key, host, note, stand_ins);
        self.order(&format!("drain {host} in all its groups"), txn, timeout)
            .await
            .map(drop)
    }

    async fn resume_each(
        &self,
        groups: &[&str],
        host: &str,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let resumes = groups.iter().map(|group| delete(drain_key(group, host)));
        let done = self
            .order_each(&format!("resume {host}"), resumes.collect(), timeout)
            .await;
        done.into_iter().try_for_each(|done| done.map(drop))
    }

    async fn resume_everywhere(&self, host: &str, timeout: Duration) -> Result<(), Failure> {
        let doing = format!("resume {host} in all its groups");
        self.order(&doing, delete(host_drain_key(host)), timeout)
            .await
            .map(drop)
    }

    async fn enrol(&self, groups: &[&str], host: &str, timeout: Duration) -> Result<(), Failure> {
        let write = |group: &&str| {
            Txn::new(
                Vec::new(),
                vec![Op::put(&known_key(group, host), describe_known(), NO_LEASE)],
            )
        };
        let (doing, writes) = (
            format!("write that {host} belongs to the group"),
            groups.iter().map(write).collect(),
        );
        let done = self.order_each(&doing, writes, timeout).await;
        done.into_iter().try_for_each(|done| done.map(drop))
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

    async fn write_reports(
        &self,
        reports: &[(&str, &[u8])],
        host: &str,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let write = |(group, report): &(&str, &[u8])| {
            Txn::new(
                Vec::new(),
                vec![Op::put(&report_key(group, host), report.to_vec(), NO_LEASE)],
            )
        };
        let done = self
            .order_each(
                "write this host's report",
                reports.iter().map(write).collect(),
                timeout,
            )
            .await;
        done.into_iter().try_for_each(|done| done.map(drop))
    }

    async fn retire(&self, groups: &[&str], host: &str, timeout: Duration) -> Result<(), Failure> {
        let deletes = groups
            .iter()
            .flat_map(|group| [report_key(group, host), known_key(group, host)])
            .map(delete);
        let done = self
            .order_each(&format!("retire {host}"), deletes.collect(), timeout)
            .await;
        done.into_iter().try_for_each(|done| done.map(drop))
    }

    async fn set_mark(
        &self,
        _: &str,
        key: &str,
        content: Option<&[u8]>,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let put = |content: &[u8]| Op::put(key, content.to_vec(), NO_LEASE);
        let operation = content.map_or_else(|| Op::Delete(key.to_owned()), put);
        let txn = Txn::new(Vec::new(), vec![operation]);
        self.order(&format!("change {key}"), txn, timeout)
            .await
            .map(drop)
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
            .order_each(
                "end the wait for the last leader",
                forced.collect(),
                timeout,
            )
            .await;
        done.into_iter().map(|done| done.map(drop)).collect()
    }
}

const ASKING: &str = "ask for a switchover";

impl Client {
    /// Carries out a transaction, and returns the index of what it has written. Fails with `Changed` if its conditions do not hold.
    async fn order(&self, doing: &str, txn: Txn, timeout: Duration) -> Result<u64, Failure> {
        index(doing, self.transact_alone((doing, &txn), timeout).await)
    }

    async fn order_each(
        &self,
        doing: &str,
        txns: Vec<Txn>,
        timeout: Duration,
    ) -> Vec<Result<u64, Failure>> {
        let mut done = Vec::new();
        for some in txns.chunks(OPERATIONS) {
            let parts = Vec::from_iter(some.iter().map(|txn| (doing, txn)));
            done.extend(self.transact_each(&parts, timeout).await);
        }
        done.into_iter().map(|done| index(doing, done)).collect()
    }
}

fn index(doing: &str, revision: Result<Option<u64>, Failure>) -> Result<u64, Failure> {
    let changed = || {
        failure(
            FailureKind::Changed,
            doing,
            "a key has changed since it was seen",
        )
    };
    revision?.map(index_at).ok_or_else(changed)
}

fn request(group: &str, to: Option<&str>, note: &Note) -> Txn {
    let key = request_key(group);
    Txn::new(
        vec![Compare::missing(&key)],
        vec![
            Op::put(&requester_key(group), note.to_bytes(), NO_LEASE),
            Op::put(&key, to.unwrap_or_default(), NO_LEASE),
        ],
    )
}

/// Returns a transaction that fails if one of the stand-ins is drained, of as many as it has room for.
fn drain(key_of: impl Fn(&str) -> String, host: &str, note: &Note, stand_ins: &[&str]) -> Txn {
    let stand_ins = stand_ins.iter().take(OPERATIONS);
    let compares = stand_ins.map(|host| Compare::missing(&key_of(host)));
    Txn::new(
        compares.collect(),
        vec![Op::put(&key_of(host), note.to_bytes(), NO_LEASE)],
    )
}

fn delete(key: String) -> Txn {
    Txn::new(Vec::new(), vec![Op::Delete(key)])
}

fn group_entries(group: &str, found: Found) -> GroupEntries {
    GroupEntries::parse(group, found.index, found.into_entries())
}
