//! Pure: evaluates one group's election for `doctor`: the lock, the candidates and this host's
//! name.

use std::sync::Arc;

use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::candidate::GroupRead;
use vip_core::election::lock::LockState;
use vip_core::election::session::SessionId;
use vip_store::admin::{READ_SESSIONS, Session};

use super::address::Leadership;
use super::report::{Findings, Subject};
use crate::operate::Examined;
use crate::status::leader::{Viewer, current_leader};
use crate::status::reported::Reported;
use crate::status::verdict::leader::lost_leader;
use crate::status::{GroupReport, Role};
use crate::wording::Wording;

/// The facts about this host that are the same for all of its groups.
pub(super) struct ElectionFacts {
    pub(super) store: &'static Wording,
    /// The store's endpoints, which [`Wording::with_endpoints`] inserts into suggested commands.
    pub(super) endpoints: String,
    /// This host's name according to the kernel.
    pub(super) host_name: String,
    /// The name of this host's Consul node; `None` if it could not be read, or if the store is
    /// etcd.
    pub(super) node: Option<String>,
    /// The sessions in the store that `doctor` is allowed to read.
    pub(super) sessions: Arc<Vec<Session>>,
    /// True if `doctor` was run without store credentials while a daemon may be running on this
    /// host. A denied request then says nothing about the daemon's own credentials.
    pub(super) lacks_daemons_token: bool,
    pub(super) vouching: Vouching,
}

/// Whether this host takes part in vouching, by which the other hosts let the leader keep the VIP
/// while the store is unreachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Vouching {
    On,
    /// Disabled by `--vouch=off` or `--peer-watch=off`.
    Off,
    NoMachineId,
    /// The leader needs no peers to extend its lease, because vip-manager moves the VIP.
    NotNeeded,
}

/// Determines the leader of the group with the trigger key `key`. `name` is this host's name in
/// that group.
pub(super) fn leadership(key: &str, name: &str, read: &Examined) -> Leadership {
    let (lock, daemon) = (lock(read), read.daemon.as_ref());
    let leader = match &read.view {
        Some(view) => view.leader.clone(),
        None => {
            let (unread, _) = vip_store::entries::read(key, 0, []);
            current_leader(Viewer::Command(&unread, &[]), lock, daemon).map(str::to_owned)
        }
    };
    // Fall back to the lock holder, which may have the VIP even if its daemon does not respond.
    let leader = leader.or_else(|| holder(read).map(str::to_owned));
    let is_twin = daemon.is_some_and(GroupReport::is_idle_twin);
    Leadership {
        is_here: leader.as_deref() == Some(name) && !is_twin,
        leader,
        lost_leader: lock.and_then(lost_leader).map(str::to_owned),
        is_known: lock.is_some(),
    }
}

/// Returns true if no peer answers the leader's heartbeats, although the group has other hosts and
/// all of them are configured to answer.
///
/// On the leader, the daemon reports this directly. Other hosts infer it from the store: a leader
/// lists the peers that answer (its voters), and its lock refers to that list. A lock without such
/// a reference means that no peer answers.
pub(super) fn are_heartbeats_unanswered(read: &Examined) -> bool {
    let (Ok(entries), Some(leader)) = (&read.entries, holder(read)) else {
        return false;
    };
    let mut candidates = entries.read.candidates.iter();
    let is_unheard = match &read.daemon {
        Some(daemon) if daemon.role == Role::Leader => {
            daemon.statement().has(Reported::NoHostReplies)
        }
        Some(_) | None => lock(read).and_then(LockState::list).is_none(),
    };
    is_unheard
        && candidates.any(|candidate| candidate.value == leader)
        && possible_voters(&entries.read).any(|(host, _)| host != leader)
        && possible_voters(&entries.read).all(|(_, remedy)| remedy.is_none())
}

/// Returns whether no host has ever taken part in the group.
pub(super) fn is_new(read: &Examined) -> bool {
    let entries = read.entries.as_ref();
    read.daemon.is_none()
        && entries.is_ok_and(|entries| entries.read.members.is_empty())
        && lock(read) == Some(&LockState::Missing)
}

fn lock(read: &Examined) -> Option<&LockState> {
    read.key.as_ref().ok().map(|key| &key.lock)
}

/// Returns the value of the trigger key, if a session holds the key.
fn holder(read: &Examined) -> Option<&str> {
    let key = read.key.as_ref().ok()?;
    key.lock.holder().map(|_| key.value.as_str())
}

/// Returns the name of each host with a running daemon. If a host cannot vouch for the leader
/// (extend its lease by answering heartbeats), advice for fixing that is included.
fn possible_voters(entries: &GroupRead) -> impl Iterator<Item = (&str, Option<&str>)> {
    const COMPANION: &str = "add --manage-vip on that host, as in step 3 of vip-manager.md; vouching requires that flag";
    const NO_PORT: &str = "on that host, remove --peer-watch=off; if its log reports that the UDP port is in use, free the port or change --peer-listen";
    const NO_MACHINE: &str =
        "on that host, remove --vouch=off, and check that /etc/machine-id has a valid ID";
    // Advice for a host that cannot extend the leader's lease, and that currently cannot lead
    // either, for example because it is drained. The store does not show whether such a host runs
    // with `--manage-vip`, so we cannot tell the cause, and list every possible one.
    const EITHER: &str =
        "that host needs --manage-vip, an id in /etc/machine-id, and no --vouch=off";
    let candidates = entries.candidates.iter().map(|host| {
        let remedy = match (host.addresses, host.contact, host.machine) {
            (_, Some(_), Some(_)) => None,
            (None, _, _) => Some(COMPANION),
            (_, None, _) => Some(NO_PORT),
            (_, _, None) => Some(NO_MACHINE),
        };
        (host.value.as_str(), remedy)
    });
    let members = entries.members.iter();
    candidates.chain(members.map(|host| {
        (
            host.value.as_str(),
            host.machine.is_none().then_some(EITHER),
        )
    }))
}

/// Adds the findings about a group with the trigger key `key`, in which this host is called `name`.
pub(super) fn evaluate(
    key: &str,
    name: &str,
    read: &Examined,
    own: &ElectionFacts,
    findings: &mut Findings,
) {
    evaluate_lock(key, read, own, findings);
    if read.daemon.as_ref().is_some_and(|daemon| daemon.drained) {
        findings.warning(
            Subject::Drain,
            "this host is drained, so it cannot become the leader",
            "to end the drain, run `vip-elector resume` (with the flags that you gave doctor, if any)",
        );
    }
    let is_unique = evaluate_duplicate_names(name, read, own, findings);
    let entries = match &read.entries {
        Ok(entries) => &entries.read,
        Err(failure) => {
            let remedy = see_above(failure, own.store);
            return findings.unknown(Subject::Candidates, failure, remedy);
        }
    };
    let hosts = Vec::from_iter(entries.candidates.iter().map(|host| host.value.as_str()));
    let what = match hosts.is_empty() {
        true => "no host can become the leader yet".to_owned(),
        false => format!("hosts that can be the leader: {}", hosts.join(", ")),
    };
    findings.ok(Subject::Candidates, what);
    if is_unique {
        evaluate_name(name, &own.host_name, &hosts, findings);
    }
    let has_voters = lock(read).and_then(LockState::list).is_some();
    evaluate_vouching(name, entries, has_voters, own, findings);
}

/// Returns the advice for a failed read from the store. It mentions the credentials only if access
/// was denied.
fn see_above(failure: &Failure, store: &Wording) -> String {
    let (name, account) = (store.title, store.account);
    match failure.kind == FailureKind::Denied {
        true => format!("see the findings about {name} and the {account} above"),
        false => format!("see the {name} findings above"),
    }
}

fn evaluate_lock(key: &str, read: &Examined, own: &ElectionFacts, findings: &mut Findings) {
    let store = own.store;
    let found = match &read.key {
        Ok(found) => found,
        Err(failure) if own.lacks_daemons_token && failure.kind == FailureKind::Denied => {
            return findings.unknown(Subject::Lock, failure, store.give_credentials);
        }
        Err(failure) => return findings.problem(Subject::Lock, failure, see_above(failure, store)),
    };
    let state = match (&found.regular, holder(read)) {
        _ if found.lock == LockState::Missing => {
            "not created yet; the daemon will create it".to_owned()
        }
        (None, Some(leader)) => format!("held by {leader}"),
        (None, None) => "a free lock".to_owned(),
        (Some(regular), holder) => {
            let (difference, lock_marker) = (&regular.difference, &regular.expected_for_lock);
            let what = format!("{key} is a regular key ({difference}), not a lock ({lock_marker})");
            let remedy = match holder {
                Some(_) => "choose a different trigger-key; another program, such as Patroni, \
                 uses this key for its own election"
                    .to_owned(),
                None => format!(
                    "{}, unless another program uses the key; never create the key with `{}`",
                    store.with_endpoints(&regular.delete, &own.endpoints),
                    store.put.0
                ),
            };
            return findings.problem(Subject::Lock, what, remedy);
        }
    };
    findings.ok(Subject::Lock, format!("{key} is {state}"));
}

/// Reports another Consul node that uses this host's name in the group. Returns true if the name is
/// known to be unique.
///
/// etcd has no nodes, so there only the daemon can detect a duplicate name.
fn evaluate_duplicate_names(
    name: &str,
    read: &Examined,
    own: &ElectionFacts,
    findings: &mut Findings,
) -> bool {
    let entries = read.entries.iter();
    let candidates = entries.flat_map(|entries| &entries.read.candidates);
    let entry = candidates.filter(|host| host.value == name);
    let lock = lock(read).filter(|_| holder(read) == Some(name));
    let sessions = entry.map(|host| &host.session);
    let node_of = |id: &SessionId| {
        let session = own.sessions.iter().find(|session| session.id == *id)?;
        Some((&session.node, *own.node.as_ref()? == session.node))
    };
    let nodes = sessions.chain(lock.and_then(LockState::holder));
    let nodes = Vec::from_iter(nodes.map(node_of));
    let has_twin = read.daemon.iter().any(|daemon| daemon.twin.is_some());
    if let Some((node, _)) = nodes.iter().flatten().find(|(_, is_own)| !is_own) {
        findings.problem(
            Subject::Name,
            format!("Consul node {node} also uses the name {name}, so the two hosts cannot be told apart"),
            "give each host a unique trigger-value or --hostname",
        );
    } else if !has_twin && own.store.read_sessions.is_some() && nodes.contains(&None) {
        findings.unknown(
            Subject::Name,
            format!("cannot check whether the {name} in this group is this host, or another host with the same name"),
            format!("check that no other host uses this name; doctor can verify this only if Consul responds and the token has {READ_SESSIONS}"),
        );
    } else {
        return !has_twin;
    }
    false
}

/// Warns if some hosts of the group use short names and others use fully qualified names.
/// vip-manager compares its host's name with the leader's name in the store, and `db1` does not
/// match `db1.example.com`.
fn evaluate_name(name: &str, kernel_name: &str, hosts: &[&str], findings: &mut Findings) {
    let is_full = |name: &str| name.contains('.') && name.parse::<std::net::IpAddr>().is_err();
    let short = |name: &str| name.split('.').next().unwrap_or_default().to_owned();
    let mut others = hosts.iter().filter(|other| **other != name);
    if let Some(other) = others.clone().find(|other| short(other) == short(name)) {
        findings.warning(
            Subject::Name,
            format!("the standby {other} and this host ({name}) may be one host with two names"),
            "use the same trigger-value or --hostname everywhere for this host",
        );
    } else if let Some(other) = others.find(|other| is_full(other) != is_full(name)) {
        findings.warning(
            Subject::Name,
            format!("this host ({name}) and {other} mix short and fully qualified host names"),
            "use the same form on all hosts; vip-manager uses the full host name by default",
        );
    } else if name == kernel_name || name == short(kernel_name) {
        findings.ok(Subject::Name, format!("this host is {name}"));
    } else {
        let what = format!("this host is {name} (its host name is {kernel_name})");
        findings.ok(Subject::Name, what);
    }
}

fn evaluate_vouching(
    name: &str,
    entries: &GroupRead,
    has_voters: bool,
    own: &ElectionFacts,
    findings: &mut Findings,
) {
    let store = own.store.title;
    let cost = &format!("the leader releases the VIP if {store} becomes unreachable");
    let others = || possible_voters(entries).filter(|(host, _)| *host != name);
    let unable = others().find_map(|(host, remedy)| Some((host, remedy?)));
    match (own.vouching, unable) {
        (Vouching::Off, _) => findings.ok(Subject::Vouching, format!("vouching is off, so {cost}")),
        (Vouching::NoMachineId, _) => findings.warning(
            Subject::Vouching,
            format!("/etc/machine-id has no valid ID, so {cost}"),
            "run `systemd-machine-id-setup`, then restart the daemon",
        ),
        (Vouching::On, Some((other, remedy))) => {
            // One host cannot vouch for the leader (extend its lease), for example because its UDP
            // port is taken. If other hosts still do, the consequence is milder, so say only that.
            let cost = if has_voters {
                "the leader has one voter fewer"
            } else {
                cost
            };
            let what = format!("{other} cannot vouch for the leader, so {cost}");
            findings.warning(Subject::Vouching, what, remedy);
        }
        (Vouching::On, None) if others().next().is_some() => findings.ok(
            Subject::Vouching,
            format!("the hosts can vouch for the leader, so it keeps the VIP if {store} becomes unreachable"),
        ),
        (Vouching::On | Vouching::NotNeeded, _) => {}
    }
}

#[cfg(test)]
mod tests;
