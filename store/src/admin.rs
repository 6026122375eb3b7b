//! The store interface for operator commands: reads the state of groups, and writes drains,
//! switchover requests and forced failovers.
//!
//! A command only writes a request into the store. The daemons, which already watch their groups'
//! keys, carry the request out.

mod concurrent;
mod edit;
mod group;
mod hosts;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use vip_core::election::call::Failure;
use vip_core::election::lock::{LockRead, LockState};

pub use self::concurrent::in_parts;
pub use self::edit::Edit;
pub use self::group::{Attribution, GroupEntries, GroupState, Ownership, RegularKey, TriggerKey};
pub(crate) use self::hosts::service_id;
pub use self::hosts::{Check, CheckState, Instance, LIVENESS_SERVICE, READ_SESSIONS, Session};
use crate::entries::{
    HOST_DRAINS, describe_known, drain_key, host_drain_key, known_key, report_key, request_key,
    requester_key,
};
use crate::explanation::unavailable;
use crate::servers::{Servers, StoreHealth};

const SWITCHOVER: &str = "request a switchover";

/// The consistency level of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// A linearizable read: a quorum of the store's servers has confirmed that the data is current.
    Confirmed,
    /// A read from the raft leader without a quorum check. The data may be stale if that server has
    /// just lost its leadership.
    Recent,
}

/// The store operations used by `status`, `doctor` and the commands that move the VIP. There is one
/// implementation for Consul and one for etcd.
///
/// In all methods:
///
/// - `group` is the group's name, which is also the key of its lock (the option `trigger-key`).
/// - `host` is the host's name in the group (the option `trigger-value`).
/// - `timeout` limits each request to the store.
/// - Every error is a [`Failure`]. Only the failure kinds with a special meaning are documented.
#[expect(async_fn_in_trait, reason = "a command runs on one thread")]
pub trait Admin {
    /// Reads the lock of a group.
    async fn read_lock(
        &self,
        group: &str,
        freshness: Freshness,
        timeout: Duration,
    ) -> Result<TriggerKey, Failure>;

    /// Reads a group's candidates, drains and switchover request.
    async fn read_entries(&self, group: &str, timeout: Duration) -> Result<GroupEntries, Failure> {
        self.watch_entries(group, 0, Duration::ZERO, timeout).await
    }

    /// Reads several groups in batches, and returns their states in the order of `groups`. Each
    /// group's lock and entries come from one snapshot, which a quorum has
    /// [confirmed](Freshness::Confirmed). If the store refuses the keys of only some groups, those
    /// are [`LockState::NotALock`].
    async fn read_groups(
        &self,
        groups: &[&str],
        timeout: Duration,
    ) -> Result<Vec<GroupState>, Failure>;

    /// Waits until a group's lock has changed since `index`, or until `wait` has elapsed, and
    /// returns the lock.
    async fn watch_lock(
        &self,
        group: &str,
        index: u64,
        wait: Duration,
        timeout: Duration,
    ) -> Result<LockRead, Failure>;

    /// Waits until a key below the group's trigger key has changed since `index`, or until `wait`
    /// has elapsed, and returns those entries. Returns immediately if `index` is 0.
    async fn watch_entries(
        &self,
        group: &str,
        index: u64,
        wait: Duration,
        timeout: Duration,
    ) -> Result<GroupEntries, Failure>;

    /// Returns the hosts that are drained in all their groups, each with who drained it and when.
    async fn read_host_drains(
        &self,
        timeout: Duration,
    ) -> Result<BTreeMap<String, Attribution>, Failure>;

    /// Checks whether a trigger key belongs to another program, such as Patroni. `lock` is the
    /// state in which the key was last read.
    async fn ownership(
        &self,
        group: &str,
        lock: &LockState,
        timeout: Duration,
    ) -> Result<Ownership, Failure>;

    /// Sets the state of each lock that belongs to another program to [`LockState::NotALock`].
    async fn mark_foreign(
        &self,
        locks: Vec<(&str, &mut LockState)>,
        timeout: Duration,
    ) -> Result<(), Failure>;

    /// Lists the live sessions of all hosts that this client is allowed to see.
    async fn list_sessions(&self, timeout: Duration) -> Result<Vec<Session>, Failure>;

    /// Lists the status record of each host's daemon: whether the daemon is alive, whether it
    /// leads, and why it cannot lead.
    async fn list_daemons(&self, timeout: Duration) -> Result<Vec<Instance>, Failure>;

    /// Removes the status record that a daemon has left behind, unless a session depends on it.
    /// Does nothing by default, for a store in which such records expire.
    async fn remove_daemon(&self, _: &Instance, _timeout: Duration) -> Result<(), Failure> {
        Ok(())
    }

    /// Lists the Consul or etcd servers, and whether each is up.
    async fn servers(&self, timeout: Duration) -> Result<Servers, Failure>;

    /// Lists the store's servers, and checks for problems that would keep them from committing
    /// writes. A server is reported as slow if a commit takes longer than `commit_limit`.
    async fn store_health(
        &self,
        commit_limit: Duration,
        timeout: Duration,
    ) -> Result<StoreHealth, Failure>;

    /// Applies the edits in batches; each edit succeeds or fails independently. Returns the index
    /// of each write, or `Changed` if the edit's conditions do not hold. `activity` describes the
    /// edits in error messages.
    async fn edit(
        &self,
        activity: &str,
        edits: &[Edit<'_>],
        timeout: Duration,
    ) -> Vec<Result<u64, Failure>>;

    /// Like [`edit`](Self::edit), but sends several batches at once. This is for commands; a daemon
    /// must keep its connections free for the elections.
    async fn edit_concurrently(
        &self,
        activity: &str,
        edits: &[Edit<'_>],
        timeout: Duration,
    ) -> Vec<Result<u64, Failure>> {
        let parts = in_parts(edits, |some| self.edit(activity, some, timeout));
        parts.await.concat()
    }

    /// Writes this host's report for each of the given groups. Other hosts use the reports to
    /// assess whether a failover would work.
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

    /// Returns this host's Consul node name; `None` on etcd, or if the token may not read the name.
    async fn own_node(&self, timeout: Duration) -> Option<String>;

    /// Reads a health check of a Consul node; `None` if the check is missing or hidden from the
    /// token.
    async fn read_check(
        &self,
        node: &str,
        id: &str,
        timeout: Duration,
    ) -> Result<Option<Check>, Failure>;

    /// Lists the health checks of a Consul node.
    async fn list_checks(&self, node: &str, timeout: Duration) -> Result<Vec<Check>, Failure>;

    /// Asks a group's leader to hand over to the host `to`, or to the best candidate if `to` is
    /// `None`. `by` is the requesting user, for the group's history.
    ///
    /// Returns the store index at which the request was written. Fails with `Changed` if another
    /// request is still pending.
    async fn request_switchover(
        &self,
        group: &str,
        to: Option<&str>,
        by: &str,
        timeout: Duration,
    ) -> Result<u64, Failure> {
        let requested = self
            .request_switchovers(&[(group, to)], by, timeout)
            .await
            .pop();
        requested.unwrap_or_else(|| Err(unavailable(SWITCHOVER, "the store returned no result")))
    }

    /// Requests switchovers for several groups in batches. Each item of `orders` is a group and its
    /// switchover target. Returns one result for each item.
    ///
    /// `by` is recorded in a key of its own. If the store refuses that, as it does for a token that
    /// may write only the request's key, the request is written without the record.
    async fn request_switchovers(
        &self,
        orders: &[(&str, Option<&str>)],
        by: &str,
        timeout: Duration,
    ) -> Vec<Result<u64, Failure>> {
        let attribution = Attribution::now(by).to_bytes();
        let edits = Vec::from_iter(orders.iter().map(|(group, to)| Edit {
            annotation: Some((requester_key(group), attribution.clone())),
            ..Edit::put(group, request_key(group), to.unwrap_or_default()).if_at(0)
        }));
        let mut results = self.edit_concurrently(SWITCHOVER, &edits, timeout).await;
        // A refused transaction has changed nothing, so repeating it is safe.
        let refused = edits.into_iter().zip(&mut results);
        let (edits, places): (Vec<_>, Vec<_>) = refused
            .filter(|(_, result)| result.as_ref().is_err_and(Failure::is_final))
            .map(|(edit, result)| {
                (
                    Edit {
                        annotation: None,
                        ..edit
                    },
                    result,
                )
            })
            .unzip();
        if !edits.is_empty() {
            let repeated = self.edit_concurrently(SWITCHOVER, &edits, timeout).await;
            for (place, result) in places.into_iter().zip(repeated) {
                *place = result;
            }
        }
        results
    }

    /// Withdraws switchover requests. Each item of `requests` is a group, and the index at which its
    /// request was written. Returns one result for each: `Changed` if the request no longer exists.
    async fn withdraw_switchovers(
        &self,
        requests: &[(&str, u64)],
        timeout: Duration,
    ) -> Vec<Result<(), Failure>> {
        let delete = |&(group, index)| Edit::delete(group, request_key(group)).if_at(index);
        let edits = Vec::from_iter(requests.iter().map(delete));
        let results = self.edit_concurrently("withdraw the switchover request", &edits, timeout);
        Vec::from_iter(results.await.into_iter().map(|result| result.map(drop)))
    }

    /// Drains a host in one group, which bars the host from leading it.
    ///
    /// `stand_ins` are the hosts expected to lead in its place. If one of them is already drained
    /// in this group, the call fails with `Changed` and writes nothing.
    async fn drain(
        &self,
        group: &str,
        host: &str,
        attribution: &Attribution,
        stand_ins: &[&str],
        timeout: Duration,
    ) -> Result<(), Failure> {
        let edit = Edit::drain(
            group,
            |host| drain_key(group, host),
            host,
            attribution,
            stand_ins,
        );
        edit_all(self, &format!("drain {host}"), &[edit], timeout).await
    }

    /// Drains a host in each of `groups`. After a failure, the host may be drained in only some of
    /// them.
    async fn drain_each(
        &self,
        groups: &[&str],
        host: &str,
        attribution: &Attribution,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let drain = |&group| Edit::put(group, drain_key(group, host), attribution.to_bytes());
        let (activity, edits) = (
            format!("drain {host}"),
            Vec::from_iter(groups.iter().map(drain)),
        );
        first_failure(self.edit_concurrently(&activity, &edits, timeout).await)
    }

    /// Bars a host from leading any of its groups (a drain), by writing a single key.
    ///
    /// `stand_ins` are the hosts that are expected to lead instead. If one of them is already
    /// drained in the same way, no host might be left to lead. The call then fails with `Changed`,
    /// and writes nothing.
    async fn drain_everywhere(
        &self,
        host: &str,
        attribution: &Attribution,
        stand_ins: &[&str],
        timeout: Duration,
    ) -> Result<(), Failure> {
        let edit = Edit::drain(all_groups(), host_drain_key, host, attribution, stand_ins);
        let activity = format!("drain {host} in all its groups");
        edit_all(self, &activity, &[edit], timeout).await
    }

    /// Undrains a host in each of `groups`. After a failure, the host may still be drained in some
    /// of them.
    async fn resume_each(
        &self,
        groups: &[&str],
        host: &str,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let resume = |&group| Edit::delete(group, drain_key(group, host));
        let (activity, edits) = (
            format!("resume {host}"),
            Vec::from_iter(groups.iter().map(resume)),
        );
        first_failure(self.edit_concurrently(&activity, &edits, timeout).await)
    }

    /// Removes the host-wide drain written by [`drain_everywhere`](Self::drain_everywhere), if any.
    async fn resume_everywhere(&self, host: &str, timeout: Duration) -> Result<(), Failure> {
        let edit = Edit::delete(all_groups(), host_drain_key(host));
        let activity = format!("resume {host} in all its groups");
        edit_all(self, &activity, &[edit], timeout).await
    }

    /// Adds the host to the list of known hosts (`<group>/hosts/`) of each of `groups`.
    ///
    /// Calling this for a host that is already listed also ends its hold-down: the time for which
    /// it lets other hosts lead first, because it has repeatedly failed to keep the VIP.
    async fn enrol(&self, groups: &[&str], host: &str, timeout: Duration) -> Result<(), Failure> {
        let enrol = |&group| Edit::put(group, known_key(group, host), describe_known());
        let edits = Vec::from_iter(groups.iter().map(enrol));
        let activity = format!("record that {host} belongs to the group");
        edit_all(self, &activity, &edits, timeout).await
    }

    /// Deletes a host's membership record and its report in each of `groups`. After a failure, they
    /// may be deleted in only some of the groups.
    async fn retire(&self, groups: &[&str], host: &str, timeout: Duration) -> Result<(), Failure> {
        for key_of in [report_key, known_key] {
            let delete = |&group| Edit::delete(group, key_of(group, host));
            let edits = Vec::from_iter(groups.iter().map(delete));
            edit_all(self, &format!("retire {host}"), &edits, timeout).await?;
        }
        Ok(())
    }

    /// Writes `content` to `key`, which is below the trigger key `group`. `None` deletes the key.
    async fn write_or_delete(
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

    /// Records whether a group serves the VIPs `addresses`. After a failure, only some of the
    /// records may be written.
    async fn set_held(
        &self,
        group: &str,
        addresses: &[IpAddr],
        is_held: bool,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let record = |address: &IpAddr| Edit::vip_record(group, *address, is_held);
        let edits = Vec::from_iter(addresses.iter().map(record));
        let activity = format!("record which VIPs {group} serves");
        edit_all(self, &activity, &edits, timeout).await
    }

    /// Forces a failover in each group, so that hosts wait only for the lock-delay before they take
    /// over.
    ///
    /// A lost leader leaves a list of its voters, the peers that could extend its lease. Hosts that
    /// are not on that list must normally wait much longer. This call deletes the list, and the
    /// free lock's reference to it.
    ///
    /// Each item of `locks` is a trigger key and the index at which its lock was read (`None` if
    /// the lock was missing). Returns one result for each: `Changed` if the lock has changed since.
    async fn force_failovers(
        &self,
        locks: &[(&str, Option<u64>)],
        timeout: Duration,
    ) -> Vec<Result<(), Failure>>;
}

/// Applies the edits, and returns the first failure. The other edits may have succeeded.
async fn edit_all(
    store: &(impl Admin + ?Sized),
    activity: &str,
    edits: &[Edit<'_>],
    timeout: Duration,
) -> Result<(), Failure> {
    first_failure(store.edit(activity, edits, timeout).await)
}

fn first_failure(results: Vec<Result<u64, Failure>>) -> Result<(), Failure> {
    results.into_iter().try_for_each(|result| result.map(drop))
}

/// Returns the key prefix under which a host is marked as drained for all of its groups at once.
/// The prefix has no trailing slash.
fn all_groups() -> &'static str {
    HOST_DRAINS.trim_end_matches('/')
}
