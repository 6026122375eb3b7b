//! Pure: tracks the role of each host in a group, and its recent changes, as this daemon has
//! observed them since it started.
//!
//! This needs no extra requests, because the election already reads the lock and the entries below
//! the trigger key.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::Serialize;
use vip_core::election::candidate::GroupRead;

/// How many role changes are kept per group; older ones are dropped.
pub(crate) const MAX_CHANGES: usize = 20;

/// How long a host that has left the group is still listed.
const FORGET_AFTER: Duration = Duration::from_secs(24 * 60 * 60);

/// The maximum number of hosts to list: enough for a group that has the maximum number of both
/// candidates and witnesses.
const MAX_HOSTS: usize = 2 * GroupRead::MAX_CANDIDATES;

/// A role that a host keeps for less than this is left out of the host's history, unless it is the
/// role of leader.
///
/// Such brief roles are only intermediate states. For example, a host's keys in the store change
/// one at a time. And a leader that loses its session seems to be gone for a moment, although it
/// may carry on with its peers' support.
const MIN_SHOWN_DURATION: Duration = Duration::from_secs(1);

/// The maximum lengths, in bytes, of a stored host name and of a stored reason.
const MAX_NAME: usize = 256;
const MAX_REASON: usize = 200;

/// A host's role in a group, as seen by the other hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum HostState {
    /// The host is the leader.
    Leads,
    /// The host is a standby, and could lead next.
    Ready,
    /// The host is a witness: it helps to extend the leader's lease, but never leads.
    Vouches,
    /// An operator has barred the host from leading.
    Drained,
    /// The host is unfit to lead, or is not running.
    Out,
}

/// The observed state of one host of the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Host {
    /// The host's name in the group (its trigger value).
    pub name: Arc<str>,
    /// The host's current role.
    pub part: HostState,
    /// When the host took its current role or, if `already` is set, when this daemon first saw it.
    pub since: SystemTime,
    /// Whether the host already had its current role when this daemon first saw it.
    pub already: bool,
    /// The host's role according to its keys in the store, such as standby or drained. Unlike
    /// `part`, this ignores who holds the lock.
    entry: HostState,
    /// The host's previous role, when that role began, and whether that time is only our first
    /// observation of it. These are restored if the host returns to that role within a second, so
    /// that the brief change leaves no trace.
    before: (HostState, SystemTime, bool),
}

impl Host {
    /// Returns whether the host left the group so long ago that it should no longer be listed.
    pub(super) fn is_gone(&self, at: SystemTime) -> bool {
        let since = at.duration_since(self.since).unwrap_or_default();
        self.part == HostState::Out && since >= FORGET_AFTER
    }
}

/// An observed change of a host's role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostChange {
    /// When the change was observed.
    pub at: SystemTime,
    /// The name of the host whose role changed.
    pub name: Arc<str>,
    /// The host's new role.
    pub part: HostState,
    /// Whether this is no real change, but the role that the host had when this daemon first saw
    /// it.
    pub already: bool,
    /// The reason as a sentence, if it is known.
    pub why: Option<Arc<str>>,
}

/// The hosts of a group, and the latest changes of their roles.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Hosts {
    /// The known hosts, sorted by name.
    hosts: Vec<Host>,
    /// The latest role changes, newest last.
    changes: VecDeque<HostChange>,
    /// The leader's name. `Some(None)` means that there is no leader, and `None` that the leader is
    /// not known yet.
    leader: Option<Option<Arc<str>>>,
    /// Whether the entries below the trigger key have been read at least once.
    is_read: bool,
}

impl Hosts {
    /// Returns the hosts, sorted by name.
    pub(crate) fn all(&self) -> &[Host] {
        &self.hosts
    }

    /// Returns the latest changes, newest last.
    pub(crate) fn changes(&self) -> impl Iterator<Item = &HostChange> {
        self.changes.iter()
    }

    /// Returns the host with this name, if it is known.
    pub(crate) fn host(&self, name: &str) -> Option<&Host> {
        let at = self.position(name).ok()?;
        self.hosts.get(at)
    }

    /// Returns whether the hosts' roles in `read` differ from the recorded ones. Always true for
    /// the first read.
    pub(super) fn has_changed(&self, read: &GroupRead) -> bool {
        let known = self
            .hosts
            .iter()
            .filter(|host| host.entry != HostState::Out);
        let known = known.map(|host| (&*host.name, host.entry));
        !self.is_read || !known.eq(entries(read))
    }

    /// Returns whether `leader` differs from the recorded leader.
    pub(super) fn is_new_leader(&self, leader: Option<&str>) -> bool {
        let leader = leader.map(|name| cut(name, MAX_NAME));
        self.leader.as_ref().map(Option::as_deref) != Some(leader)
    }

    /// Updates the hosts' roles from the entries below the trigger key. `why` returns why a given
    /// host cannot lead, if that is known.
    pub(super) fn read(
        &mut self,
        at: SystemTime,
        read: &GroupRead,
        why: impl Fn(&str) -> Option<String>,
    ) {
        self.record(at, entries(read), why);
    }

    /// Records each host's role, such as standby or drained, regardless of who leads. `entries`
    /// comes from the group's keys in the store or, in Patroni mode, from Patroni's members. Known
    /// hosts that are missing from `entries` become `HostState::Out`.
    pub(super) fn record(
        &mut self,
        at: SystemTime,
        entries: BTreeMap<&str, HostState>,
        why: impl Fn(&str) -> Option<String>,
    ) {
        for host in &mut self.hosts {
            host.entry = entries.get(&*host.name).copied().unwrap_or(HostState::Out);
        }
        let already = !self.is_read;
        for (name, entry) in entries {
            let host = self.enter(at, name);
            host.entry = entry;
        }
        self.is_read = true;
        self.settle(at, already, why);
    }

    /// Records the current leader. `why` returns why a given host has stopped leading, if that is
    /// known.
    pub(super) fn lead(
        &mut self,
        at: SystemTime,
        leader: Option<&str>,
        already: bool,
        why: impl Fn(&str) -> Option<String>,
    ) {
        let already = already && self.leader.is_none();
        let leader = leader.map(|name| cut(name, MAX_NAME));
        self.leader = Some(leader.map(|name| Arc::clone(&self.enter(at, name).name)));
        self.settle(at, already, why);
    }

    /// Returns the host with this name, adding it first if it is unknown.
    fn enter(&mut self, at: SystemTime, name: &str) -> &mut Host {
        let position = self.position(name).unwrap_or_else(|position| {
            let host = Host {
                name: name.into(),
                part: HostState::Out,
                since: at,
                already: false,
                entry: HostState::Out,
                before: (HostState::Out, at, false),
            };
            self.hosts.insert(position, host);
            position
        });
        &mut self.hosts[position]
    }

    fn position(&self, name: &str) -> Result<usize, usize> {
        self.hosts.binary_search_by(|host| (*host.name).cmp(name))
    }

    /// Recomputes each host's role, records the changes, and drops hosts that left long ago.
    fn settle(&mut self, at: SystemTime, already: bool, why: impl Fn(&str) -> Option<String>) {
        let leader = self.leader.as_ref().and_then(Option::as_deref);
        for host in &mut self.hosts {
            let part = match leader == Some(&*host.name) {
                true => HostState::Leads,
                false => host.entry,
            };
            let was = std::mem::replace(&mut host.part, part);
            if was == part {
                continue;
            }
            let is_worse = was == HostState::Leads || part == HostState::Out;
            let mut why = why(&host.name).filter(|_| is_worse && part != HostState::Drained);
            match take_brief_change(&mut self.changes, host, at) {
                Some(left_out) => {
                    why = why.or_else(|| Some(left_out.why?.to_string()));
                    if host.before.0 == part {
                        (_, host.since, host.already) = host.before;
                        continue;
                    }
                }
                None => host.before = (was, host.since, host.already),
            }
            (host.since, host.already) = (at, already);
            if self.changes.len() == MAX_CHANGES {
                self.changes.pop_front();
            }
            let why = why.map(|why| shared(&self.changes, &why));
            self.changes.push_back(HostChange {
                at,
                name: Arc::clone(&host.name),
                part,
                already,
                why,
            });
        }
        self.hosts.retain(|host| !host.is_gone(at));
        while self.hosts.len() > MAX_HOSTS {
            let out = self
                .hosts
                .iter()
                .position(|host| host.part == HostState::Out);
            self.hosts.remove(out.unwrap_or_default());
        }
    }
}

/// Removes the host's latest role change from `changes` and returns it, if the host kept the new
/// role for less than `MIN_SHOWN_DURATION`. A change to leader, and the first observation of a
/// host's role, are never removed.
fn take_brief_change(
    changes: &mut VecDeque<HostChange>,
    host: &Host,
    at: SystemTime,
) -> Option<HostChange> {
    let last = changes.iter().rposition(|one| one.name == host.name)?;
    let is_short = |one: &HostChange| {
        let lasted = at.duration_since(one.at).unwrap_or_default();
        one.part != HostState::Leads && !one.already && lasted < MIN_SHOWN_DURATION
    };
    changes.get(last).filter(|one| is_short(one))?;
    changes.remove(last)
}

/// Returns the role of each host that has an entry below the trigger key.
fn entries(read: &GroupRead) -> BTreeMap<&str, HostState> {
    let witnesses = read
        .witnesses
        .iter()
        .map(|one| (&one.value, HostState::Vouches));
    let candidates = read
        .candidates
        .iter()
        .map(|one| (&one.value, HostState::Ready));
    let drained = read.drained.iter().map(|one| (one, HostState::Drained));
    // If a host has several entries, the later one in this chain wins.
    let all = witnesses.chain(candidates).chain(drained);
    all.map(|(name, part)| (name.as_str(), part)).collect()
}

/// Returns `why`, truncated. Reuses the allocation of an earlier change that has the same reason.
fn shared(changes: &VecDeque<HostChange>, why: &str) -> Arc<str> {
    let why = cut(why, MAX_REASON);
    let mut before = changes.iter().rev().flat_map(|change| &change.why);
    let same = before.find(|before| ***before == *why);
    same.map_or_else(|| why.into(), Arc::clone)
}

/// Truncates `text` to at most `max_length` bytes, at a character boundary.
fn cut(text: &str, max_length: usize) -> &str {
    let ends = text
        .char_indices()
        .map(|(at, letter)| at + letter.len_utf8());
    let end = ends.take_while(|end| *end <= max_length).last();
    text.get(..end.unwrap_or_default()).unwrap_or_default()
}

#[cfg(test)]
mod tests;
