//! What the commands of operators need from a store: to read groups, and to write drains, switchovers and
//! forced failovers.
//!
//! A command only writes a request. The daemons, which watch their groups anyway, carry it out.

mod edit;
mod group;
mod hosts;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use vip_core::election::call::Failure;
use vip_core::election::lock::{LockRead, LockState};

pub use self::edit::Edit;
pub use self::group::{GroupEntries, GroupState, Note, Ownership, RegularKey, TriggerKey};
pub(crate) use self::hosts::service_id;
pub use self::hosts::{Check, CheckState, Instance, LIVENESS_SERVICE, READ_SESSIONS, Session};
use crate::entries::{
    HOST_DRAINS, describe_known, drain_key, held_key, host_drain_key, known_key, report_key,
    request_key, requester_key,
};
use crate::explanation::unavailable;
use crate::servers::{Servers, StoreHealth};

const SWITCHOVER: &str = "ask for a switchover";

/// How old a read may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// A majority of the store's servers has confirmed that nothing is newer.
    Confirmed,
    /// It is what the store's leader knows, which may just have been replaced.
    Recent,
}

/// One kind of store, as `status`, `doctor` and the commands that move leaders see it.
///
/// A `group` is named by its trigger key, and a `host` by its trigger value. Each request to the store ends
/// within `timeout`. Every error is a [`Failure`]; a method only names the kinds that mean something special.
#[expect(async_fn_in_trait, reason = "a command runs on one thread")]
pub trait Admin {
    /// Reads the lock of a group.
    async fn read_lock(
        &self,
        group: &str,
        freshness: Freshness,
        timeout: Duration,
    ) -> Result<TriggerKey, Failure>;

    /// Reads the candidates, drains and requests of a group.
    async fn read_entries(&self, group: &str, timeout: Duration) -> Result<GroupEntries, Failure> {
        self.watch_entries(group, 0, Duration::ZERO, timeout).await
    }

    /// Reads several groups with few requests, and returns them in the same order. The lock and the entries of
    /// one group are from the same moment, and [confirmed](Freshness::Confirmed).
    async fn read_groups(
        &self,
        groups: &[&str],
        timeout: Duration,
    ) -> Result<Vec<GroupState>, Failure>;

    /// Returns the lock of a group when it has changed since `index`, or after `wait`.
    async fn watch_lock(
        &self,
        group: &str,
        index: u64,
        wait: Duration,
        timeout: Duration,
    ) -> Result<LockRead, Failure>;

    /// Returns the entries of a group when one has changed since `index`, or after `wait`. With index 0, it
    /// returns at once.
    async fn watch_entries(
        &self,
        group: &str,
        index: u64,
        wait: Duration,
        timeout: Duration,
    ) -> Result<GroupEntries, Failure>;

    /// Returns the hosts that are drained in all their groups.
    async fn read_host_drains(&self, timeout: Duration) -> Result<BTreeMap<String, Note>, Failure>;

    /// Finds out whether a trigger key, which was seen in this state, belongs to another program.
    async fn ownership(
        &self,
        group: &str,
        lock: &LockState,
        timeout: Duration,
    ) -> Result<Ownership, Failure>;

    /// Replaces the state of each lock that belongs to another program by [`LockState::NotALock`].
    async fn mark_foreign(
        &self,
        locks: Vec<(&str, &mut LockState)>,
        timeout: Duration,
    ) -> Result<(), Failure>;

    /// Lists the live sessions of all hosts, as far as this client may see them.
    async fn list_sessions(&self, timeout: Duration) -> Result<Vec<Session>, Failure>;

    /// Lists what the daemons of all hosts have registered about themselves, in a store that has a place for it.
    async fn list_daemons(&self, timeout: Duration) -> Result<Vec<Instance>, Failure>;

    /// Lists the store's own servers, and which of them are up.
    async fn servers(&self, timeout: Duration) -> Result<Servers, Failure>;

    /// Lists the servers, and checks whether they could commit with one another. A server that needs
    /// more than `commit_limit` for a commit is slow.
    async fn store_health(
        &self,
        commit_limit: Duration,
        timeout: Duration,
    ) -> Result<StoreHealth, Failure>;

    /// Carries out each edit on its own, with few requests. Returns for each the index of what it
    /// wrote, or `Changed` if its conditions do not hold. `doing` describes them in messages.
    async fn edit(
        &self,
        doing: &str,
        edits: &[Edit<'_>],
        timeout: Duration,
    ) -> Vec<Result<u64, Failure>>;

    /// Writes what a host adds to the verdict of each of these groups.
    async fn write_reports(
        &self,
        reports: &[(&str, &[u8])],
        host: &str,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let write = |&(group, report)| Edit::put(group, report_key(group, host), report);
        let edits = Vec::from_iter(reports.iter().map(write));
        edit_all(self, "write this host's report", &edits, timeout).await
    }

    /// Returns the store's name for this host, if it has one and shows it.
    async fn own_node(&self, timeout: Duration) -> Option<String>;

    /// Reads one of the health checks that the store runs on a node; `None` if it shows no such check.
    async fn read_check(
        &self,
        node: &str,
        id: &str,
        timeout: Duration,
    ) -> Result<Option<Check>, Failure>;

    /// Lists the health checks that the store runs on a node.
    async fn list_checks(&self, node: &str, timeout: Duration) -> Result<Vec<Check>, Failure>;

    /// Asks the leader of a group to hand over to the host `to`, or else to the best candidate. Returns the index
    /// of the request. Fails with `Changed` if there is a request already. The history will name `by`
    /// as the requester.
    async fn ask_for_switchover(
        &self,
        group: &str,
        to: Option<&str>,
        by: &str,
        timeout: Duration,
    ) -> Result<u64, Failure> {
        let asked = self
            .ask_for_switchovers(&[(group, to)], by, timeout)
            .await
            .pop();
        asked.unwrap_or_else(|| Err(unavailable(SWITCHOVER, "the store returned no result")))
    }

    /// Does the same for several groups, each with its next leader, with few requests. Returns a result for each.
    async fn ask_for_switchovers(
        &self,
        orders: &[(&str, Option<&str>)],
        by: &str,
        timeout: Duration,
    ) -> Vec<Result<u64, Failure>> {
        let note = Note::now(by).to_bytes();
        let edits = Vec::from_iter(orders.iter().map(|(group, to)| Edit {
            annotation: Some((requester_key(group), note.clone())),
            ..Edit::put(group, request_key(group), to.unwrap_or_default()).if_at(0)
        }));
        self.edit(SWITCHOVER, &edits, timeout).await
    }

    /// Withdraws the request with this index. Fails with `Changed` if it is gone.
    async fn withdraw_switchover(
        &self,
        group: &str,
        index: u64,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let edit = Edit::delete(group, request_key(group)).if_at(index);
        edit_all(self, "withdraw the switchover request", &[edit], timeout).await
    }

    /// Drains a host in one group. Fails with `Changed`, and writes nothing, if one of the hosts that are to
    /// stand in for it is drained in this group.
    async fn drain(
        &self,
        group: &str,
        host: &str,
        note: &Note,
        stand_ins: &[&str],
        timeout: Duration,
    ) -> Result<(), Failure> {
        let edit = Edit::drain(group, |host| drain_key(group, host), host, note, stand_ins);
        edit_all(self, &format!("drain {host}"), &[edit], timeout).await
    }

    /// Drains a host in each of these groups. After a failure, it may be drained in some of them.
    async fn drain_each(
        &self,
        groups: &[&str],
        host: &str,
        note: &Note,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let drain = |&group| Edit::put(group, drain_key(group, host), note.to_bytes());
        let edits = Vec::from_iter(groups.iter().map(drain));
        edit_all(self, &format!("drain {host}"), &edits, timeout).await
    }

    /// Drains a host in all its groups, whichever they are. Fails with `Changed`, and writes nothing, if one of the
    /// hosts that are to stand in for it is drained in the same way.
    async fn drain_everywhere(
        &self,
        host: &str,
        note: &Note,
        stand_ins: &[&str],
        timeout: Duration,
    ) -> Result<(), Failure> {
        let edit = Edit::drain(all_groups(), host_drain_key, host, note, stand_ins);
        let doing = format!("drain {host} in all its groups");
        edit_all(self, &doing, &[edit], timeout).await
    }

    /// Ends the drains of a host in each of these groups. After a failure, some of them may have ended.
    async fn resume_each(
        &self,
        groups: &[&str],
        host: &str,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let resume = |&group| Edit::delete(group, drain_key(group, host));
        let edits = Vec::from_iter(groups.iter().map(resume));
        edit_all(self, &format!("resume {host}"), &edits, timeout).await
    }

    /// Ends what [`drain_everywhere`](Self::drain_everywhere) did, if that was done.
    async fn resume_everywhere(&self, host: &str, timeout: Duration) -> Result<(), Failure> {
        let edit = Edit::delete(all_groups(), host_drain_key(host));
        let doing = format!("resume {host} in all its groups");
        edit_all(self, &doing, &[edit], timeout).await
    }

    /// Writes in each of these groups that a host belongs to it. If that was known, it ends the host's pause after setbacks.
    async fn enrol(&self, groups: &[&str], host: &str, timeout: Duration) -> Result<(), Failure> {
        let enrol = |&group| Edit::put(group, known_key(group, host), describe_known());
        let edits = Vec::from_iter(groups.iter().map(enrol));
        let doing = format!("write that {host} belongs to the group");
        edit_all(self, &doing, &edits, timeout).await
    }

    /// Deletes that again, and the host's report. After a failure, it may be deleted in some of the groups.
    async fn retire(&self, groups: &[&str], host: &str, timeout: Duration) -> Result<(), Failure> {
        for key_of in [report_key, known_key] {
            let delete = |&group| Edit::delete(group, key_of(group, host));
            let edits = Vec::from_iter(groups.iter().map(delete));
            edit_all(self, &format!("retire {host}"), &edits, timeout).await?;
        }
        Ok(())
    }

    /// Writes `content` to `key`, which is below the trigger key `group`. `None` deletes the key.
    async fn set_mark(
        &self,
        group: &str,
        key: &str,
        content: Option<&[u8]>,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let mut edit = Edit::delete(group, key.to_owned());
        edit.content = content.map(<[u8]>::to_vec);
        edit_all(self, &format!("change {key}"), &[edit], timeout).await
    }

    /// Records whether a group serves a VIP.
    async fn set_held(
        &self,
        group: &str,
        address: IpAddr,
        is_held: bool,
        timeout: Duration,
    ) -> Result<(), Failure> {
        // The key is emptied rather than deleted: in a group without any record, no VIP counts as new.
        let content: &[u8] = if is_held { b"held" } else { b"" };
        let key = held_key(group, address);
        self.set_mark(group, &key, Some(content), timeout).await
    }

    /// Takes the guard and the list of voters from free locks, so that hosts wait only for the lock-delay. Each group
    /// comes with the index at which its lock was seen, or `None` if it was missing. Returns a result for each:
    /// `Changed` if the lock is no longer as it was seen.
    async fn force_failovers(
        &self,
        locks: &[(&str, Option<u64>)],
        timeout: Duration,
    ) -> Vec<Result<(), Failure>>;
}

/// Carries out the edits, and returns the first failure. The other edits may have succeeded.
async fn edit_all(
    store: &(impl Admin + ?Sized),
    doing: &str,
    edits: &[Edit<'_>],
    timeout: Duration,
) -> Result<(), Failure> {
    let results = store.edit(doing, edits, timeout).await;
    results.into_iter().try_for_each(|result| result.map(drop))
}

/// Returns the scope of the keys that drain a host in all its groups.
fn all_groups() -> &'static str {
    HOST_DRAINS.trim_end_matches('/')
}
