//! Pure: determines a group's leader for `status`, `doctor` and the daemon's verdict. The election
//! does not use this.

use vip_core::election::candidate::{Candidate, GroupRead};
use vip_core::election::lock::{LockState, VACANT};
use vip_core::election::voters::{ListNumber, Voters};

use super::{GroupReport, Role};

/// The kind of process that is working out which host leads. The lock in the store and the local
/// daemon's report can disagree, and which of them is fresher depends on the caller.
#[derive(Clone, Copy)]
pub(crate) enum Viewer<'a> {
    /// The daemon. Its election state is at least as recent as its last read of the lock.
    Daemon,
    /// The caller is a CLI command that has just read the store, so its data is fresh. Contains the
    /// group's keys, and the state of each host.
    Command(&'a GroupRead, &'a [HostEvidence<'a>]),
    /// A command that cannot reach the store.
    CommandWithoutStore,
}

/// A host's state according to its session and service registration in the store.
pub(crate) struct HostEvidence<'a> {
    pub(crate) value: &'a str,
    pub(crate) has_lock: bool,
    pub(crate) alive: Option<bool>,
    pub(crate) reports_leading: bool,
}

/// Returns the leader's name (trigger value), if there is a leader. `daemon` is the report of this
/// host's daemon.
pub(crate) fn current_leader<'a>(
    viewer: Viewer<'a>,
    lock: Option<&'a LockState>,
    daemon: Option<&'a GroupReport>,
) -> Option<&'a str> {
    let elected = daemon.and_then(|daemon| daemon.leader.as_deref());
    let daemon_of = |host: &str| daemon.filter(|daemon| daemon.value == host);
    match (viewer, lock) {
        // The lock names another host. Prefer the leader that the daemon reports, but fall back on
        // the name in the lock. A standby reports no leader while it is still verifying who holds
        // the lock.
        (Viewer::Daemon, Some(LockState::Held { value, .. })) if daemon_of(value).is_none() => {
            elected.or(Some(value))
        }
        (Viewer::Daemon, _) => elected,
        // Without the store, trust the daemon only about itself; its information about other hosts
        // may be stale.
        (Viewer::CommandWithoutStore, _) => daemon
            .filter(|daemon| daemon.role == Role::Leader)
            .map(|daemon| daemon.value.as_str()),
        (Viewer::Command(_, hosts), Some(LockState::Held { by, value, .. })) => {
            // Prefer the owner of the lock's session, because any client can overwrite the key's
            // value.
            let owner = hosts.iter().find(|host| host.has_lock);
            let holder = owner.map_or(value.trim(), |host| host.value);
            let is_unresponsive = match daemon_of(holder) {
                // The lock names this host, so compare it with the local daemon's report. The group
                // has no leader if the daemon is a standby although its own session holds the lock.
                //
                // If the daemon reports a different session, trust the lock. The daemon may have
                // gained or lost the lock between the two reads.
                Some(own) => {
                    own.role == Role::Standby && own.session.as_deref() == Some(by.as_str())
                }
                None => hosts
                    .iter()
                    .any(|host| host.value == holder && host.alive == Some(false)),
            };
            (!is_unresponsive && !holder.is_empty()).then_some(holder)
        }
        (Viewer::Command(entries, hosts), Some(LockState::Abandoned { value, list, .. })) => {
            is_sessionless_leader(value, (*list)?, entries, hosts, daemon).then_some(value)
        }
        (Viewer::Command(..), _) => None,
    }
}

/// Returns whether a leader whose session has ended is still leading, because its peers (voters)
/// extend its lease.
///
/// If the local daemon is that leader or one of those peers, it knows the answer. Otherwise, this
/// relies on the role in the leader's service registration in the store.
fn is_sessionless_leader(
    leader: &str,
    list: ListNumber,
    entries: &GroupRead,
    hosts: &[HostEvidence<'_>],
    daemon: Option<&GroupReport>,
) -> bool {
    let listed = entries.voters.as_ref().map(|read| &read.voters);
    let listed = listed.filter(|voters| voters.number == list);
    let is_listed = |daemon| listed.is_some_and(|list| lists_daemon(list, daemon, entries));
    let has_same_name = |entry: &Candidate| {
        entry.value == leader && listed.is_some_and(|list| !lists_entry(list, entry))
    };
    match daemon {
        _ if leader == VACANT => false,
        Some(daemon) if daemon.leader.as_deref() == Some(leader) => true,
        Some(daemon) if daemon.value == leader || is_listed(daemon) => false,
        // A second machine now uses the leader's host name. The service registration under that
        // name may come from either machine, so it is no evidence that the leader is still active.
        _ if entries.candidates.iter().any(has_same_name) => false,
        Some(_) | None => hosts
            .iter()
            .any(|host| host.value == leader && host.alive == Some(true) && host.reports_leading),
    }
}

/// Returns whether the local daemon is in `list`, the leader's list of the peers that extend its
/// lease.
///
/// The list identifies a peer by machine ID and IP address. This function finds the daemon's own ID
/// and address in its registration in the store.
fn lists_daemon(list: &Voters, daemon: &GroupReport, below: &GroupRead) -> bool {
    let mut entries = below.candidates.iter().chain(&below.witnesses);
    match entries.find(|entry| daemon.session.as_deref() == Some(entry.session.as_str())) {
        Some(entry) => lists_entry(list, entry),
        None => below.members.iter().any(|member| {
            let address = Some(member.contact.address);
            member.value == daemon.value
                && address != daemon.twin
                && list.lists(&member.value, member.machine, address)
        }),
    }
}

fn lists_entry(list: &Voters, entry: &Candidate) -> bool {
    let address = entry.contact.map(|contact| contact.address);
    list.lists(&entry.value, entry.machine, address)
}
