//! Pure: the clients of one address. Decides which connections to reset and when, and when to list
//! and to end them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use vip_core::election::time::Timestamp;

use crate::peers::wire::list::{self, Connection, Head, Part};

/// The pause before a client is reset a second time. It doubles after each further reset. A client
/// may not have been reached at first, because its network may learn only later where the address
/// is.
///
/// The pause is longer than half a second, in which a client answers only one such packet: it may
/// have ignored ours because it had just answered another.
const AGAIN: Duration = Duration::from_millis(600);

/// How often each client is reset in all, over 38 s. A client that has already given up its
/// connection answers that there is none.
const TIMES: u32 = 7;

/// The delay before the first reset from an IPv6 address: this host can use the address as its own
/// only a moment after the kernel has acknowledged it.
const SETTLING: Duration = Duration::from_millis(3);

/// The delay before the last list. The lock is on its way to the next host, and the list must not
/// compete with that for a processor.
const LAST_LIST: Duration = Duration::from_millis(5);

/// The delay before the connections that are left here are ended: after it, the next host has
/// certainly announced the address. Over IPv6, a client still receives the end of its connection,
/// and would otherwise look for the address here.
const END: Duration = Duration::from_millis(200);

/// Of how many holders lists are kept. The one that was heard longest ago makes room for another.
const HOLDERS: usize = 3;

/// How many clients are reset at a time, whatever the lists contain: as many as these holders may
/// have.
const CLIENTS: usize = HOLDERS * list::MAX_CONNECTIONS;

/// The clients of one address.
#[derive(Debug)]
pub(super) struct Address {
    is_ipv6: bool,
    stage: Stage,
    heard: Heard,
    /// The connections to reset for the first time.
    first: VecDeque<Connection>,
    /// The connections to reset again: when, which one, and how often it has been reset.
    again: BTreeSet<(Timestamp, Connection, u32)>,
    /// All connections that were queued for a reset, so that none is queued twice.
    known: BTreeSet<Connection>,
    not_before: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The address is on another host or on none, and nothing is left to do.
    Away,
    /// The address is on this host, and announced.
    Here,
    /// The address was on this host until `at`. `listed` is set once the last list was made.
    Left { at: Timestamp, listed: bool },
}

/// The connections at the last holders, this host included.
#[derive(Debug, Default)]
struct Heard {
    lists: Vec<List>,
    own: Vec<Connection>,
    own_at: Timestamp,
}

/// The lists of one holder.
#[derive(Debug)]
struct List {
    newest: BTreeMap<u16, Part>,
    /// The previous list, kept until the newest is complete.
    before: BTreeMap<u16, Part>,
    at: Timestamp,
}

impl Address {
    /// Starts as if the address had just left this host: an earlier process may have had it, and
    /// left connections, which have to be looked for first.
    pub(super) fn new(now: Timestamp, is_ipv6: bool) -> Self {
        Self {
            is_ipv6,
            stage: Stage::Left {
                at: now,
                listed: false,
            },
            heard: Heard::default(),
            first: VecDeque::new(),
            again: BTreeSet::new(),
            known: BTreeSet::new(),
            not_before: Timestamp::ZERO,
        }
    }

    pub(super) const fn stage(&self) -> Stage {
        self.stage
    }

    /// Records that the address is on this host and announced. Returns how many clients are to be
    /// reset for it. Announcing the address again changes nothing.
    pub(super) fn announced(&mut self, now: Timestamp) -> usize {
        if self.stage == Stage::Here {
            return 0;
        }
        if self.stage != Stage::Away {
            // Nobody has ended these connections, so they continue.
            self.heard.own.clear();
        }
        self.stage = Stage::Here;
        self.not_before = match self.is_ipv6 {
            true => now + SETTLING,
            false => now,
        };
        let mut heard = std::mem::take(&mut self.heard);
        for connection in heard.connections() {
            if self.is_new(connection) {
                self.first.push_back(connection);
            }
        }
        self.first.len()
    }

    /// Records that the address has gone, even if only an earlier process has announced it.
    pub(super) fn left(&mut self, now: Timestamp) {
        self.stage = Stage::Left {
            at: now,
            listed: false,
        };
        self.first.clear();
        self.again.clear();
        self.known.clear();
    }

    /// Records a part of another holder's list. If this host has replaced that holder, the clients
    /// are reset at once.
    pub(super) fn heard(&mut self, now: Timestamp, part: Part) {
        if self.stage != Stage::Here {
            return self.heard.take(now, part);
        }
        for connection in part.connections() {
            if self.is_new(connection) {
                // These clients are the newest. Those that are already queued may be of an earlier
                // holder.
                self.first.push_front(connection);
            }
        }
    }

    fn is_new(&mut self, connection: Connection) -> bool {
        self.known.len() < CLIENTS && self.known.insert(connection)
    }

    /// Returns how many parts of lists are kept.
    pub(super) fn parts(&self) -> usize {
        let lists = self.heard.lists.iter();
        lists
            .map(|list| list.newest.len() + list.before.len())
            .sum()
    }

    /// Returns when the next client is to be reset.
    pub(super) fn reset_at(&self) -> Option<Timestamp> {
        match (self.first.front(), self.again.first()) {
            (Some(_), _) => Some(self.not_before),
            (None, Some((at, _, _))) => Some(*at),
            (None, None) => None,
        }
    }

    /// Returns the connection to reset now, and whether that is the first time.
    pub(super) fn next_reset(&mut self, now: Timestamp) -> Option<(Connection, bool)> {
        if self.reset_at().is_none_or(|at| at > now) {
            return None;
        }
        if let Some(connection) = self.first.pop_front() {
            self.again.insert((now + AGAIN, connection, 1));
            return Some((connection, true));
        }
        let (_, connection, times) = self.again.pop_first()?;
        if times + 1 < TIMES {
            let pause = AGAIN * 2_u32.pow(times);
            self.again.insert((now + pause, connection, times + 1));
        }
        if self.again.is_empty() {
            self.known.clear();
        }
        Some((connection, false))
    }

    /// Returns when the last list of this host is due.
    pub(super) fn last_list_at(&self) -> Option<Timestamp> {
        match self.stage {
            Stage::Left { at, listed: false } => Some(at + LAST_LIST),
            Stage::Left { listed: true, .. } | Stage::Away | Stage::Here => None,
        }
    }

    /// Records the connections on this host's last list, because the address may come back here.
    pub(super) fn has_listed_last(&mut self, now: Timestamp, own: Vec<Connection>) {
        if let Stage::Left { at, .. } = self.stage {
            self.stage = match own.is_empty() {
                true => Stage::Away,
                false => Stage::Left { at, listed: true },
            };
            self.heard.own = own;
            self.heard.own_at = now;
        }
    }

    /// Returns from when on connections that are left on this host are to be ended, if another host leads (`replaced`).
    /// Until that is known, they may continue here.
    pub(super) fn end_at(&self, replaced: bool) -> Option<Timestamp> {
        match self.stage {
            Stage::Left { at, listed: true } if replaced => Some(at + END),
            Stage::Left { .. } | Stage::Away | Stage::Here => None,
        }
    }

    /// Records that the connections that were left here are ended.
    pub(super) fn ended(&mut self) {
        self.stage = Stage::Away;
    }
}

impl Heard {
    /// Records a part of a holder's list. By the time a holder sends its second list, it has reset
    /// the clients of the holders before it, so their lists are dropped. Until then it is not known
    /// who the last holder is, and all lists count.
    fn take(&mut self, now: Timestamp, part: Part) {
        let is_of_sender =
            |list: &List| list.head().is_some_and(|head| head.from == part.head.from);
        let Some(known) = self.lists.iter().position(is_of_sender) else {
            self.lists.sort_by_key(|list| Reverse(list.at));
            self.lists.truncate(HOLDERS - 1);
            self.lists.push(List {
                newest: [(part.number, part)].into(),
                before: BTreeMap::new(),
                at: now,
            });
            return;
        };
        let last = self.lists[known].at;
        if self.lists[known].take(now, part) {
            self.lists.retain(|list| list.at >= last);
            if self.own_at < last {
                self.own.clear();
            }
        }
    }

    /// Returns all connections, those of the last holder first, as far as that is known.
    fn connections(&mut self) -> impl Iterator<Item = Connection> + '_ {
        self.lists.sort_by_key(|list| Reverse(list.at));
        let lists = self.lists.iter();
        let parts = lists.flat_map(|list| list.newest.values().chain(list.before.values()));
        let own = self.own.iter().copied();
        parts.flat_map(Part::connections).chain(own)
    }
}

impl List {
    fn head(&self) -> Option<&Head> {
        self.newest.values().next().map(|part| &part.head)
    }

    /// Adds a part, unless it belongs to an old list. Returns whether it starts a new list.
    fn take(&mut self, now: Timestamp, part: Part) -> bool {
        let sequence = self.head().map_or(0, |head| head.sequence);
        if part.head.sequence < sequence {
            return false;
        }
        let is_another = part.head.sequence > sequence;
        if is_another {
            let last = std::mem::take(&mut self.newest);
            if is_whole(&last) {
                self.before = last;
            }
        }
        self.at = now;
        self.newest.insert(part.number, part);
        if is_whole(&self.newest) {
            self.before.clear();
        }
        is_another
    }
}

fn is_whole(parts: &BTreeMap<u16, Part>) -> bool {
    let of = parts.values().next().map_or(0, |part| part.of);
    of > 0 && parts.len() == usize::from(of)
}

#[cfg(test)]
mod tests;
