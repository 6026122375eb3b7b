//! Pure: what this daemon has seen of each host of a group since it was started.
//!
//! It costs no request: the election reads the lock and the entries below the trigger key anyway.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use serde::Serialize;
use vip_core::election::candidate::GroupRead;

/// How many changes of a group are kept; older ones are forgotten.
pub(crate) const CHANGES: usize = 20;

/// How long a host that has left is still listed.
const GONE: Duration = Duration::from_secs(24 * 60 * 60);

/// How many hosts are listed at most. A group cannot have more candidates and witnesses.
const HOSTS: usize = 2 * GroupRead::MAX_CANDIDATES;

/// A change that another one follows within this time is left out, unless the host led. Entries come and go
/// one after the other, and a leader whose session has ended may go on because others vouch for it.
const BLINK: Duration = Duration::from_secs(1);

/// The longest name and the longest reason that are kept, in bytes.
const MAX_NAME: usize = 256;
const MAX_REASON: usize = 200;

/// What a host does in a group, as the others see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Part {
    /// It leads.
    Leads,
    /// It could lead next.
    Ready,
    /// It vouches for the leader, and never leads.
    Vouches,
    /// An operator keeps it from leading.
    Drained,
    /// It could not lead next.
    Out,
}

/// A host of the group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Host {
    /// Its trigger value.
    pub name: Arc<str>,
    /// What it does now.
    pub part: Part,
    /// Since when; or when this daemon first saw it, if it did that already.
    pub since: SystemTime,
    /// Whether it did that already when this daemon first saw it.
    pub already: bool,
    /// What the entries below the trigger key say of it.
    entry: Part,
    /// What it did before, since when, and whether it did that already when it was first seen.
    before: (Part, SystemTime, bool),
}

impl Host {
    /// Returns whether the host left so long ago that nobody expects it back.
    pub(super) fn is_gone(&self, at: SystemTime) -> bool {
        let since = at.duration_since(self.since).unwrap_or_default();
        self.part == Part::Out && since >= GONE
    }
}

/// A change that this daemon has seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HostChange {
    /// When it was seen.
    pub at: SystemTime,
    /// The host.
    pub name: Arc<str>,
    /// What the host does since then.
    pub part: Part,
    /// Whether the host did that already when this daemon first saw it.
    pub already: bool,
    /// The reason as a sentence, if it is known.
    pub why: Option<Arc<str>>,
}

/// The hosts of a group, and their latest changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Hosts {
    /// Sorted by name.
    hosts: Vec<Host>,
    /// Newest last.
    changes: VecDeque<HostChange>,
    /// Who leads. The inner `None` means that nobody does; the outer one, that it is not known yet.
    leader: Option<Option<Arc<str>>>,
    /// Whether the entries have been read.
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

    /// Finds a host.
    pub(crate) fn host(&self, name: &str) -> Option<&Host> {
        let at = self.position(name).ok()?;
        self.hosts.get(at)
    }

    /// Returns whether these entries say something new.
    pub(super) fn is_news(&self, read: &GroupRead) -> bool {
        let known = self.hosts.iter().filter(|host| host.entry != Part::Out);
        let known = known.map(|host| (&*host.name, host.entry));
        !self.is_read || !known.eq(entries(read))
    }

    /// Returns whether this is another leader than before.
    pub(super) fn is_new_leader(&self, leader: Option<&str>) -> bool {
        let leader = leader.map(|name| cut(name, MAX_NAME));
        self.leader.as_ref().map(Option::as_deref) != Some(leader)
    }

    /// Records the entries below the trigger key. `why` returns why a host is out, if that is known.
    pub(super) fn read(
        &mut self,
        at: SystemTime,
        read: &GroupRead,
        why: impl Fn(&str) -> Option<String>,
    ) {
        self.record(at, entries(read), why);
    }

    /// Records what each host is, apart from leading. Those that are left out could not lead.
    pub(super) fn record(
        &mut self,
        at: SystemTime,
        entries: BTreeMap<&str, Part>,
        why: impl Fn(&str) -> Option<String>,
    ) {
        for host in &mut self.hosts {
            host.entry = entries.get(&*host.name).copied().unwrap_or(Part::Out);
        }
        let already = !self.is_read;
        for (name, entry) in entries {
            let host = self.enter(at, name);
            host.entry = entry;
        }
        self.is_read = true;
        self.settle(at, already, why);
    }

    /// Records who leads. `why` returns why a host does not lead any more, if that is known.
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

    /// Finds a host, or adds it.
    fn enter(&mut self, at: SystemTime, name: &str) -> &mut Host {
        let position = self.position(name).unwrap_or_else(|position| {
            let host = Host {
                name: name.into(),
                part: Part::Out,
                since: at,
                already: false,
                entry: Part::Out,
                before: (Part::Out, at, false),
            };
            self.hosts.insert(position, host);
            position
        });
        &mut self.hosts[position]
    }

    fn position(&self, name: &str) -> Result<usize, usize> {
        self.hosts.binary_search_by(|host| (*host.name).cmp(name))
    }

    /// Records what has changed, and forgets what is old.
    fn settle(&mut self, at: SystemTime, already: bool, why: impl Fn(&str) -> Option<String>) {
        let leader = self.leader.as_ref().and_then(Option::as_deref);
        for host in &mut self.hosts {
            let part = match leader == Some(&*host.name) {
                true => Part::Leads,
                false => host.entry,
            };
            let was = std::mem::replace(&mut host.part, part);
            if was == part {
                continue;
            }
            let is_worse = was == Part::Leads || part == Part::Out;
            let mut why = why(&host.name).filter(|_| is_worse && part != Part::Drained);
            match blink(&mut self.changes, host, at) {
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
            if self.changes.len() == CHANGES {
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
        while self.hosts.len() > HOSTS {
            let out = self.hosts.iter().position(|host| host.part == Part::Out);
            self.hosts.remove(out.unwrap_or_default());
        }
    }
}

/// Takes out the last change of a host if it was so short that it says nothing.
fn blink(changes: &mut VecDeque<HostChange>, host: &Host, at: SystemTime) -> Option<HostChange> {
    let last = changes.iter().rposition(|one| one.name == host.name)?;
    let is_short = |one: &HostChange| {
        let lasted = at.duration_since(one.at).unwrap_or_default();
        one.part != Part::Leads && !one.already && lasted < BLINK
    };
    changes.get(last).filter(|one| is_short(one))?;
    changes.remove(last)
}

/// Returns what the entries say of each host that has one.
fn entries(read: &GroupRead) -> BTreeMap<&str, Part> {
    let witnesses = read.witnesses.iter().map(|one| (&one.value, Part::Vouches));
    let candidates = read.candidates.iter().map(|one| (&one.value, Part::Ready));
    let drained = read.drained.iter().map(|one| (one, Part::Drained));
    // Of several entries of a host, the last one counts.
    let all = witnesses.chain(candidates).chain(drained);
    all.map(|(name, part)| (name.as_str(), part)).collect()
}

/// Returns the reason, which a change before may have as well.
fn shared(changes: &VecDeque<HostChange>, why: &str) -> Arc<str> {
    let why = cut(why, MAX_REASON);
    let mut before = changes.iter().rev().flat_map(|change| &change.why);
    let same = before.find(|before| ***before == *why);
    same.map_or_else(|| why.into(), Arc::clone)
}

/// Returns the beginning of a text, at most so many bytes long.
fn cut(text: &str, most: usize) -> &str {
    let ends = text
        .char_indices()
        .map(|(at, letter)| at + letter.len_utf8());
    let end = ends.take_while(|end| *end <= most).last();
    text.get(..end.unwrap_or_default()).unwrap_or_default()
}

#[cfg(test)]
mod tests;
