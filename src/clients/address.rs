//! Pure: tracks the client connections of one VIP. It decides when to reset which connections, when
//! to send the final connection list, and when to close the local sockets.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use vip_core::election::time::Timestamp;

use crate::peers::wire::list::{self, Connection, Head, Part};

/// The delay before a connection is reset a second time; it doubles after each further reset.
/// Resets are repeated because the client's network may be slow to learn the VIP's new location.
///
/// The delay exceeds 500 ms because a client responds to at most one of our reset-provoking packets
/// in that time. It may have ignored the first one because of that limit.
const RESET_RETRY_DELAY: Duration = Duration::from_millis(600);

/// The total number of resets sent for each connection, spread over 38 s. Repeats are harmless: a
/// client that has already closed the connection just replies that it does not exist.
const RESET_COUNT: u32 = 7;

/// How long to wait after adding an IPv6 VIP before using it to reset clients' TCP connections. The
/// kernel acknowledges a new address slightly before it allows sending from that address.
const SETTLING: Duration = Duration::from_millis(3);

/// After removing the VIP, this host sends the other hosts a final list of its client connections.
/// It waits this long first, so that building the list does not compete for CPU with the handover
/// of the lock.
const LAST_LIST: Duration = Duration::from_millis(5);

/// How long this host waits after removing the VIP before it closes its sockets on that VIP.
///
/// When a socket is closed, an IPv6 client notices and reconnects at once. By then, the next leader
/// should have announced the VIP, or the client would try this host again.
const END: Duration = Duration::from_millis(200);

/// The maximum number of previous leaders whose connection lists are kept. The least recently
/// received list is evicted first.
const HOLDERS: usize = 3;

/// The maximum number of connections tracked for resets, however long the received lists are.
const CLIENTS: usize = HOLDERS * list::MAX_CONNECTIONS;

/// The client connections of one VIP, and the schedule for resetting them.
#[derive(Debug)]
pub(super) struct Address {
    is_ipv6: bool,
    stage: Stage,
    received: ReceivedLists,
    /// The connections to reset for the first time.
    first: VecDeque<Connection>,
    /// The connections to reset again, as `(due time, connection, resets so far)`.
    again: BTreeSet<(Timestamp, Connection, u32)>,
    /// All connections that were queued for a reset, so that none is queued twice.
    known: BTreeSet<Connection>,
    not_before: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The VIP is not on this host, and no cleanup is pending.
    Away,
    /// The VIP is on this host and has been announced.
    Here,
    /// The VIP was removed from this host at the time `at`. This host then makes a final list of
    /// its client connections, so that the next leader can reset them. `listed` is true once it
    /// has.
    Left { at: Timestamp, listed: bool },
}

/// The connection lists of the VIP's most recent leaders, including this host's own final list.
#[derive(Debug, Default)]
struct ReceivedLists {
    lists: Vec<List>,
    own: Vec<Connection>,
    own_at: Timestamp,
}

/// The latest list of client connections that one leader has sent for the VIP. A list is split into
/// datagrams, which are stored by their number within the list.
#[derive(Debug)]
struct List {
    newest: BTreeMap<u16, Part>,
    /// The previous list, kept until the newest is complete.
    before: BTreeMap<u16, Part>,
    at: Timestamp,
}

impl Address {
    /// Creates the state as if the VIP had just been removed, because a previous daemon process may
    /// have held it and left connections behind.
    pub(super) fn new(now: Timestamp, is_ipv6: bool) -> Self {
        Self {
            is_ipv6,
            stage: Stage::Left {
                at: now,
                listed: false,
            },
            received: ReceivedLists::default(),
            first: VecDeque::new(),
            again: BTreeSet::new(),
            known: BTreeSet::new(),
            not_before: Timestamp::ZERO,
        }
    }

    pub(super) const fn stage(&self) -> Stage {
        self.stage
    }

    /// Records that this host has added and announced the VIP, and queues the listed connections
    /// for reset. Returns their number, which is 0 for a repeated announcement.
    pub(super) fn announced(&mut self, now: Timestamp) -> usize {
        if self.stage == Stage::Here {
            return 0;
        }
        if self.stage != Stage::Away {
            // The VIP is back before this host closed its own sockets, so those connections are
            // still alive and must not be reset.
            self.received.own.clear();
        }
        self.stage = Stage::Here;
        self.not_before = match self.is_ipv6 {
            true => now + SETTLING,
            false => now,
        };
        let mut received = std::mem::take(&mut self.received);
        for connection in received.connections() {
            if self.is_new(connection) {
                self.first.push_back(connection);
            }
        }
        self.first.len()
    }

    /// Records that the VIP was removed from this host, and cancels pending resets. This also
    /// applies if a previous daemon process had added the VIP.
    pub(super) fn left(&mut self, now: Timestamp) {
        self.stage = Stage::Left {
            at: now,
            listed: false,
        };
        self.first.clear();
        self.again.clear();
        self.known.clear();
    }

    /// Records a datagram in which another host lists its clients' TCP connections to the VIP. If
    /// the VIP has already moved here, queues those connections for reset at once.
    pub(super) fn received(&mut self, now: Timestamp, part: Part) {
        if self.stage != Stage::Here {
            return self.received.take(now, part);
        }
        for connection in part.connections() {
            if self.is_new(connection) {
                // This list has only just arrived, so it is probably from the leader that this host
                // has replaced. Reset its connections first, because the queued ones may be from an
                // earlier leader.
                self.first.push_front(connection);
            }
        }
    }

    fn is_new(&mut self, connection: Connection) -> bool {
        self.known.len() < CLIENTS && self.known.insert(connection)
    }

    /// Returns the number of connection-list datagrams that are stored.
    pub(super) fn parts(&self) -> usize {
        let lists = self.received.lists.iter();
        lists
            .map(|list| list.newest.len() + list.before.len())
            .sum()
    }

    /// Returns when the next connection reset is due; `None` if none is pending.
    pub(super) fn reset_at(&self) -> Option<Timestamp> {
        match (self.first.front(), self.again.first()) {
            (Some(_), _) => Some(self.not_before),
            (None, Some((at, _, _))) => Some(*at),
            (None, None) => None,
        }
    }

    /// Returns the next connection that is due for a reset, and whether this is its first reset.
    pub(super) fn next_reset(&mut self, now: Timestamp) -> Option<(Connection, bool)> {
        if self.reset_at().is_none_or(|at| at > now) {
            return None;
        }
        if let Some(connection) = self.first.pop_front() {
            self.again.insert((now + RESET_RETRY_DELAY, connection, 1));
            return Some((connection, true));
        }
        let (_, connection, times) = self.again.pop_first()?;
        if times + 1 < RESET_COUNT {
            let pause = RESET_RETRY_DELAY * 2_u32.pow(times);
            self.again.insert((now + pause, connection, times + 1));
        }
        if self.again.is_empty() {
            self.known.clear();
        }
        Some((connection, false))
    }

    /// Returns when this host must send its final connection list after losing the VIP; `None` if
    /// none is pending.
    pub(super) fn last_list_at(&self) -> Option<Timestamp> {
        match self.stage {
            Stage::Left { at, listed: false } => Some(at + LAST_LIST),
            Stage::Left { listed: true, .. } | Stage::Away | Stage::Here => None,
        }
    }

    /// Stores the client connections that were open when this host lost the VIP. If the VIP moves
    /// away and soon comes back, their clients may still be waiting on them, so this host then
    /// resets them itself.
    pub(super) fn has_listed_last(&mut self, now: Timestamp, own: Vec<Connection>) {
        if let Stage::Left { at, .. } = self.stage {
            self.stage = match own.is_empty() {
                true => Stage::Away,
                false => Stage::Left { at, listed: true },
            };
            self.received.own = own;
            self.received.own_at = now;
        }
    }

    /// Returns when to close the sockets that remain on this host after it has lost the VIP.
    /// Returns `None` until another host leads (`replaced`), because until then the VIP may come
    /// back, and the connections could continue.
    pub(super) fn end_at(&self, replaced: bool) -> Option<Timestamp> {
        match self.stage {
            Stage::Left { at, listed: true } if replaced => Some(at + END),
            Stage::Left { .. } | Stage::Away | Stage::Here => None,
        }
    }

    /// Records that the VIP's remaining local sockets have been closed.
    pub(super) fn ended(&mut self) {
        self.stage = Stage::Away;
    }
}

impl ReceivedLists {
    /// Stores one datagram of the list of client connections that a leader sends periodically.
    ///
    /// Lists from several hosts are kept, because one list does not prove that its sender is the
    /// latest leader. But when a host starts another list, it has had time to reset its
    /// predecessors' clients, so their lists are dropped. For example, if lists arrive from A, then
    /// B, then B again, A's list is dropped. It would be kept if it had arrived between the two
    /// from B.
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

    /// Returns all stored connections, starting with the most recently received list.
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

    /// Stores one datagram of this leader's list of client connections, unless a newer list has
    /// already begun to arrive. Returns whether the datagram is the first to arrive of a new list.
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
