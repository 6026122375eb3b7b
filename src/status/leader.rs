//! Pure: who leads a group, for `status`, `doctor` and the daemon's verdict. Nothing in the election depends on it.

use vip_core::election::candidate::{Candidate, GroupRead};
use vip_core::election::lock::{LockState, VACANT};
use vip_core::election::voters::{ListNumber, Voters};

use super::{GroupReport, Role};

/// Who wants to know. That decides which is newer: the lock, or the daemon's report.
#[derive(Clone, Copy)]
pub(crate) enum Asker<'a> {
    /// The daemon, whose election has seen its last read of the lock, and more.
    Daemon,
    /// A command, which has just read the lock, these entries and these hosts.
    Command(&'a GroupRead, &'a [HostSigns<'a>]),
    /// A command that the store does not answer.
    CommandWithoutStore,
}

/// What the sessions and services in the store show of a host.
pub(crate) struct HostSigns<'a> {
    pub(crate) value: &'a str,
    pub(crate) has_lock: bool,
    pub(crate) alive: Option<bool>,
    pub(crate) says_it_leads: bool,
}

/// Returns the trigger value of the leader. `daemon` is the one of this host.
pub(crate) fn who_leads<'a>(
    asker: Asker<'a>,
    lock: Option<&'a LockState>,
    daemon: Option<&'a GroupReport>,
) -> Option<&'a str> {
    let elected = daemon.and_then(|daemon| daemon.leader.as_deref());
    let daemon_of = |host: &str| daemon.filter(|daemon| daemon.value == host);
    match (asker, lock) {
        // A standby names no leader while it makes sure of the holder.
        (Asker::Daemon, Some(LockState::Held { value, .. })) if daemon_of(value).is_none() => {
            elected.or(Some(value))
        }
        (Asker::Daemon, _) => elected,
        // What a daemon says about another host may be old.
        (Asker::CommandWithoutStore, _) => daemon
            .filter(|daemon| daemon.role == Role::Leader)
            .map(|daemon| daemon.value.as_str()),
        (Asker::Command(_, hosts), Some(LockState::Held { by, value, .. })) => {
            // Anybody may have overwritten the value, so the owner of the session comes first.
            let owner = hosts.iter().find(|host| host.has_lock);
            let holder = owner.map_or(value.trim(), |host| host.value);
            let is_silent = match daemon_of(holder) {
                // A session that has just got or lost the lock may still be in the other role.
                Some(own) => {
                    own.role == Role::Standby && own.session.as_deref() == Some(by.as_str())
                }
                None => hosts
                    .iter()
                    .any(|host| host.value == holder && host.alive == Some(false)),
            };
            (!is_silent && !holder.is_empty()).then_some(holder)
        }
        (Asker::Command(entries, hosts), Some(LockState::Abandoned { value, list, .. })) => {
            goes_on(value, (*list)?, entries, hosts, daemon).then_some(value)
        }
        (Asker::Command(..), _) => None,
    }
}

/// Returns whether a leader whose session has ended goes on, because other hosts vouch for it. Its own
/// daemon knows that, and so do those that vouch. Only where none of them runs on this host, the
/// leader's service in the store counts.
fn goes_on(
    leader: &str,
    list: ListNumber,
    entries: &GroupRead,
    hosts: &[HostSigns<'_>],
    daemon: Option<&GroupReport>,
) -> bool {
    let listed = entries.voters.as_ref().map(|read| &read.voters);
    let listed = listed.filter(|voters| voters.number == list);
    let is_listed = |daemon| listed.is_some_and(|list| lists_daemon(list, daemon, entries));
    let is_namesake = |entry: &Candidate| {
        entry.value == leader && listed.is_some_and(|list| !lists_entry(list, entry))
    };
    match daemon {
        _ if leader == VACANT => false,
        Some(daemon) if daemon.leader.as_deref() == Some(leader) => true,
        Some(daemon) if daemon.value == leader || is_listed(daemon) => false,
        // The service may be that of the host which has replaced the leader.
        _ if entries.candidates.iter().any(is_namesake) => false,
        Some(_) | None => hosts
            .iter()
            .any(|host| host.value == leader && host.alive == Some(true) && host.says_it_leads),
    }
}

/// Returns whether this host's daemon is a voter. Its entry says on which machine and at which address it runs.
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
