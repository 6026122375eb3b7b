//! Routes incoming datagrams to the inboxes of the groups that share a secret.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::sync::Notify;
use vip_base::lock::lock;
use vip_core::election::candidate::Secret;
use vip_core::election::machine::doubted_at;
use vip_core::election::peer::{GroupId, Message, VoterAnswer};
use vip_core::election::session::SessionId;
use vip_core::election::time::Timestamp;

use super::audiences::Audiences;
use super::delegation::Delegation;
use crate::peers::Received;
use crate::peers::wire::Key;

/// How many datagrams an inbox holds. A full one drops the oldest, which is the least useful.
const CAPACITY: usize = 64;

/// The newest heartbeat of each leader is cached, with room for one leader per group plus this
/// many. The extra room is for new leaders that a group has not yet seen in the store.
const SPARE_LEADERS: usize = 64;

/// For how long the last heartbeat of a leader is kept.
const HEARTBEAT_RETENTION: Duration = Duration::from_secs(60);

/// In a process with many groups, a peer's query about a leader wakes only one group in 16. Any of
/// them can answer, provided that it knows the peer. Some may not, so the choice rotates from query
/// to query.
const QUERY_STRIDE: u64 = 16;

/// The inboxes that belong to one secret.
#[derive(Debug)]
pub(super) struct SharedInboxes {
    pub(super) key: Key,
    /// The heartbeat interval if these groups share heartbeats; `None` if they do not.
    pub(super) interval: Option<Duration>,
    /// The inboxes by group ID and inbox number. The number is needed because a restarting group
    /// may open a new inbox before the old one is dropped.
    inboxes: BTreeMap<(GroupId, u64), Weak<InboxState>>,
    /// Whether some group here wants to be woken for every heartbeat. It stays true after that
    /// group's inbox is dropped.
    has_prompt: bool,
    /// How many inboxes were ever added.
    added: u64,
    pub(super) audiences: Arc<Mutex<Audiences<Weak<InboxState>>>>,
    /// The newest heartbeat of each leader.
    pub(super) heartbeats: Arc<Mutex<BTreeMap<SessionId, LatestHeartbeat>>>,
}

#[derive(Debug)]
pub(super) struct LatestHeartbeat {
    pub(super) received: Received,
    /// When a heartbeat from this leader was last passed on to all of its standby groups in this
    /// process. To save CPU time, that happens at most twice per heartbeat timeout.
    pub(super) woken_at: Timestamp,
    /// Whether the groups have been notified that the leader's next heartbeat is overdue.
    pub(super) is_missed: bool,
}

/// The content of an inbox.
#[derive(Debug)]
pub(super) struct InboxState {
    pub(super) group: GroupId,
    /// Whether the group is woken for each heartbeat, and not only for some.
    pub(super) is_prompt: bool,
    /// Whether the group is woken by replies to its own heartbeats.
    pub(super) is_woken_by_answers: bool,
    pub(super) queue: Mutex<VecDeque<Received>>,
    pub(super) wakeup: Notify,
    /// The newest heartbeat reply from each voter, keyed by the voter's secret.
    pub(super) vouches: Mutex<BTreeMap<Secret, VoterAnswer>>,
    pub(super) delegation: Mutex<Delegation>,
    /// Set when the leader's heartbeats are overdue, and cleared once the group has been notified.
    pub(super) misses_leader: AtomicBool,
    /// The leader and sequence number of the last `LeaderQuery` that this group sent.
    pub(super) last_query: Mutex<Option<(SessionId, u64)>>,
}

impl SharedInboxes {
    pub(super) fn new(key: Key, interval: Option<Duration>) -> Self {
        Self {
            key,
            interval,
            inboxes: BTreeMap::new(),
            has_prompt: false,
            added: 0,
            audiences: Arc::default(),
            heartbeats: Arc::default(),
        }
    }

    /// Stores a heartbeat from a leader, and wakes the tasks of the groups that must process it.
    ///
    /// A group that has turned on automatic replies is not woken. Such groups are returned, so that
    /// the caller can send their reply. Each item is `(group, is_prompt)`, where `is_prompt` is
    /// true if the group replies to every heartbeat.
    pub(super) fn put_heartbeat(&mut self, received: Received) -> Vec<(GroupId, bool)> {
        let (leader, message, at) = (
            received.datagram.leader.clone(),
            received.datagram.message,
            received.at,
        );
        let is_for_all = self.beat(received).filter(|all| *all || self.has_prompt);
        let (Some(is_for_all), Message::Heartbeat { vouch_request, .. }) = (is_for_all, message)
        else {
            return Vec::new();
        };
        let mut asleep = Vec::new();
        let listening = self.listening_to(&leader);
        for inside in listening.filter(|inside| is_for_all || inside.is_prompt) {
            if !lock(&inside.delegation).answer(vouch_request, at) {
                inside.wakeup.notify_one();
            } else if vouch_request != 0 {
                asleep.push((inside.group, inside.is_prompt));
            }
        }
        asleep
    }

    /// Delivers a received datagram to the inboxes of the groups that it concerns. Returns how many
    /// queued datagrams were dropped because an inbox was full.
    ///
    /// If the groups share one stream of heartbeats, this ignores heartbeats, which are stored
    /// separately.
    pub(super) fn put(&self, received: &Received) -> u64 {
        let put = |inside: Arc<InboxState>| inside.put(received.clone());
        if self.interval.is_none() {
            return self.open().map(put).sum();
        }
        let is_for_leader = || {
            let mut listening = self.listening_to(&received.datagram.leader);
            listening.next().is_none()
        };
        match received.datagram.message {
            Message::Heartbeat { .. } => 0,
            // A standby that cannot reach the VIP sends a `LeaderQuery` to the leader itself, and
            // then asks for the lock. In that case no group here is subscribed to that leader's
            // heartbeats. Offer these datagrams to all groups, except in a process with many
            // groups, where `is_prompt` is false.
            Message::LeaderQuery if is_for_leader() => {
                self.open().filter(|inside| inside.is_prompt).map(put).sum()
            }
            Message::SteppingDown { group } if is_for_leader() => {
                let is_offered =
                    |inside: &Arc<InboxState>| inside.is_prompt || inside.group == group;
                self.open().filter(is_offered).map(put).sum()
            }
            Message::LeaderQuery => {
                let rotation = received.datagram.sequence;
                let is_queried = |inside: &Arc<InboxState>| {
                    let is_selected = inside
                        .group
                        .0
                        .wrapping_add(rotation)
                        .is_multiple_of(QUERY_STRIDE);
                    inside.is_prompt || is_selected
                };
                self.listening_to(&received.datagram.leader)
                    .filter(is_queried)
                    .map(put)
                    .sum()
            }
            Message::HandedOver { group }
            | Message::SteppingDown { group }
            | Message::ProbeReport { group, .. }
            | Message::VipLost { group } => self.of(group).map(put).next().unwrap_or_default(),
            Message::LeaderHeard { ago, .. } => {
                self.open().map(|inside| inside.answer(received, ago)).sum()
            }
        }
    }

    pub(super) fn has(&self, group: GroupId) -> bool {
        self.of(group).next().is_some()
    }

    pub(super) fn of(&self, group: GroupId) -> impl Iterator<Item = Arc<InboxState>> {
        let inboxes = self.inboxes.range((group, 0)..=(group, u64::MAX));
        inboxes.filter_map(|(_, inside)| inside.upgrade())
    }

    pub(super) fn open(&self) -> impl Iterator<Item = Arc<InboxState>> {
        self.inboxes.values().filter_map(Weak::upgrade)
    }

    fn listening_to(&self, leader: &SessionId) -> impl Iterator<Item = Arc<InboxState>> {
        let audiences = lock(&self.audiences);
        let listening = audiences.of(leader).filter_map(Weak::upgrade);
        Vec::from_iter(listening).into_iter()
    }

    /// Adds an inbox, and returns its number. Occasionally prunes dropped inboxes.
    pub(super) fn add(&mut self, inside: &Arc<InboxState>) -> u64 {
        if self.inboxes.len().is_power_of_two() {
            self.inboxes.retain(|_, inside| inside.strong_count() > 0);
        }
        self.has_prompt |= inside.is_prompt;
        self.added += 1;
        let slot = (inside.group, self.added);
        self.inboxes.insert(slot, Arc::downgrade(inside));
        self.added
    }

    /// Checks each leader for overdue heartbeats, and wakes the local groups that are standbys of
    /// such a leader. Returns the time of the next check, or `None` if no heartbeats are expected.
    pub(super) fn check_heartbeat_timeouts(&self, now: Timestamp) -> Option<Timestamp> {
        let interval = self.interval?;
        let mut next = None;
        for (leader, beat) in lock(&self.heartbeats)
            .iter_mut()
            .filter(|(_, beat)| !beat.is_missed)
        {
            let Message::Heartbeat {
                heartbeat_timeout, ..
            } = beat.received.datagram.message
            else {
                continue;
            };
            let at = doubted_at(beat.received.at, heartbeat_timeout, interval);
            if now < at {
                next = Some(next.map_or(at, |next: Timestamp| next.min(at)));
                continue;
            }
            beat.is_missed = true;
            for inside in self.listening_to(leader) {
                inside.misses_leader.store(true, Ordering::Relaxed);
                inside.wakeup.notify_one();
            }
        }
        next
    }

    /// Stores a heartbeat as the newest from its leader. Returns whether to wake all local groups
    /// that are standbys of that leader, so that they process it. Returns `None` if it is a
    /// duplicate or out of order.
    fn beat(&mut self, received: Received) -> Option<bool> {
        let (now, incoming) = (received.at, &received.datagram);
        let Message::Heartbeat {
            heartbeat_timeout,
            vouch_request,
        } = incoming.message
        else {
            return None;
        };
        let mut beats = lock(&self.heartbeats);
        let Some(beat) = beats.get_mut(&incoming.leader) else {
            beats.retain(|_, beat| now.since(beat.received.at) <= HEARTBEAT_RETENTION);
            if beats.len() >= self.inboxes.len() + SPARE_LEADERS {
                let audiences = lock(&self.audiences);
                beats.retain(|leader, _| audiences.has(leader));
            }
            beats.insert(
                incoming.leader.clone(),
                LatestHeartbeat {
                    received,
                    woken_at: now,
                    is_missed: false,
                },
            );
            return Some(true);
        };
        if incoming.sequence <= beat.received.datagram.sequence {
            return None;
        }
        beat.received = received;
        beat.is_missed = false;
        // Waking every group for every heartbeat would be too expensive. So wake them only if the
        // leader asks for a reply, and at most twice per heartbeat timeout. A sleeping group will
        // not wrongly declare the leader dead, because it first fetches the newest heartbeat.
        let wakes = vouch_request > 0 && now.since(beat.woken_at) >= heartbeat_timeout / 2;
        if wakes {
            beat.woken_at = now;
        }
        Some(wakes)
    }
}

impl InboxState {
    pub(super) fn of(group: GroupId, is_prompt: bool, is_woken_by_answers: bool) -> Self {
        Self {
            group,
            is_prompt,
            is_woken_by_answers,
            queue: Mutex::default(),
            wakeup: Notify::new(),
            vouches: Mutex::default(),
            delegation: Mutex::default(),
            misses_leader: AtomicBool::new(false),
            last_query: Mutex::default(),
        }
    }

    /// Adds a datagram. Returns how many older ones were dropped to make room.
    pub(super) fn put(&self, received: Received) -> u64 {
        let mut queue = lock(&self.queue);
        let full = queue.len() >= CAPACITY;
        if full {
            queue.pop_front();
        }
        queue.push_back(received);
        drop(queue);
        self.wakeup.notify_one();
        u64::from(full)
    }

    /// Delivers a peer's `LeaderHeard` reply to this group, if the group's last query was about the
    /// same leader. `ago` is the time since the peer last heard from that leader.
    ///
    /// One reply can thus serve all groups that asked. Returns how many queued datagrams were
    /// dropped because the inbox was full.
    pub(super) fn answer(&self, received: &Received, ago: Duration) -> u64 {
        let last_query = lock(&self.last_query).clone();
        let Some((_, query)) = last_query.filter(|(leader, _)| *leader == received.datagram.leader)
        else {
            return 0;
        };
        let mut own = received.clone();
        own.datagram.message = Message::LeaderHeard { query, ago };
        self.put(own)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use vip_core::election::peer::Datagram;

    use super::*;
    use crate::peers::own::fresh_secret;

    fn leader(number: u64) -> SessionId {
        SessionId::new(number.to_string())
    }

    /// Creates `count` groups, where group N receives the heartbeats of leader N.
    fn groups(count: u64) -> (SharedInboxes, Vec<Arc<InboxState>>) {
        let key = Key::new(&fresh_secret().unwrap());
        let mut inboxes = SharedInboxes::new(key, Some(Duration::from_millis(50)));
        let groups = (0..count).map(|number| {
            let inside = Arc::new(InboxState::of(GroupId(number), true, false));
            inboxes.add(&inside);
            lock(&inboxes.audiences).join(leader(number), number, Arc::downgrade(&inside));
            inside
        });
        let groups = groups.collect();
        (inboxes, groups)
    }

    fn heartbeat(of: u64) -> Received {
        let message = Message::Heartbeat {
            heartbeat_timeout: Duration::from_millis(400),
            vouch_request: 1,
        };
        Received {
            at: Timestamp::ZERO,
            from: ([192, 0, 2, 1], 8547).into(),
            datagram: Datagram {
                from: leader(of),
                leader: leader(of),
                sequence: 1,
                message,
            },
        }
    }

    #[test]
    fn heartbeat_wakes_only_the_groups_led_by_its_sender() {
        let (mut inboxes, groups) = groups(3);
        inboxes.put_heartbeat(heartbeat(1));
        let woken = groups
            .iter()
            .map(|inside| inside.wakeup.notified().now_or_never().is_some());
        assert_eq!(Vec::from_iter(woken), [false, true, false]);
    }

    #[test]
    fn request_for_lock_reaches_all_groups_but_request_to_voters_reaches_one() {
        // No group listens to leader 9, as on that leader's own host.
        for (leader, expected) in [(9, [true; 3]), (1, [false, true, false])] {
            let (inboxes, groups) = groups(3);
            let mut received = heartbeat(leader);
            received.datagram.message = Message::SteppingDown { group: GroupId(1) };
            inboxes.put(&received);
            let woken = groups
                .iter()
                .map(|inside| inside.wakeup.notified().now_or_never().is_some());
            assert_eq!(Vec::from_iter(woken), expected);
        }
    }

    #[test]
    fn full_cache_keeps_heartbeats_for_groups_that_this_host_belongs_to() {
        let (mut inboxes, _groups) = groups(100);
        for of in (1_000..2_000).chain(0..1_000) {
            inboxes.put_heartbeat(heartbeat(of));
        }
        let kept = lock(&inboxes.heartbeats);
        assert!((0..100).all(|of| kept.contains_key(&leader(of))));
        assert!(kept.len() <= 100 + SPARE_LEADERS);
    }
}
