//! The inboxes of the groups that share a secret, and which datagram goes into which of them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::Duration;

use tokio::sync::Notify;

use crate::election::candidate::Secret;
use crate::election::machine::doubted_at;
use crate::election::peer::{GroupId, Message};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;
use crate::election::voters::VoterKind;
use crate::lock::lock;
use crate::peers::Heard;
use crate::peers::wire::Key;

/// How many datagrams an inbox holds. A full one drops the oldest, which is the least useful.
pub(super) const ROOM: usize = 64;

/// From how many leaders heartbeats are kept, for the groups of one secret.
const LEADERS: usize = 64;

/// Of a crowd, each question about a leader is given to one group of so many. All of them know the same, but
/// some may not know who asks; the next question goes to others.
const ASKED: u64 = 16;

/// The inboxes that belong to one secret.
#[derive(Debug)]
pub(super) struct SharedInboxes {
    pub(super) key: Key,
    /// The time between two heartbeats, if the groups send and receive everything together.
    pub(super) interval: Option<Duration>,
    /// The inboxes by group. A group that starts again may open a new one before the old one is gone, so
    /// each has a number as well.
    pub(super) inboxes: BTreeMap<(GroupId, u64), Weak<InboxState>>,
    /// Whether any group was ever to be woken for each heartbeat.
    pub(super) has_prompt: bool,
    /// How many inboxes were ever added.
    pub(super) added: u64,
    /// The newest heartbeat of each leader.
    pub(super) heartbeats: Arc<Mutex<BTreeMap<SessionId, LatestHeartbeat>>>,
}

#[derive(Debug)]
pub(super) struct LatestHeartbeat {
    pub(super) heard: Heard,
    /// When the groups were last woken for a heartbeat of this leader.
    pub(super) woken_at: Timestamp,
    /// Whether the groups were told that the leader has been silent since.
    pub(super) is_missed: bool,
}

/// The content of an inbox.
#[derive(Debug)]
pub(super) struct InboxState {
    pub(super) group: GroupId,
    /// Whether the group is woken for each heartbeat, and not only for some.
    pub(super) is_prompt: bool,
    /// Whether the group is woken when a host vouches for this one.
    pub(super) is_woken_by_answers: bool,
    pub(super) queue: Mutex<VecDeque<Heard>>,
    pub(super) wakeup: Notify,
    /// The leader that the group listens to.
    pub(super) listens_to: Mutex<Option<SessionId>>,
    /// The newest question that each host has answered by vouching for this one, by its secret, and
    /// what to expect of that host.
    pub(super) vouches: Mutex<BTreeMap<Secret, (u64, VoterKind)>>,
    /// Whether to tell the group that its leader is silent.
    pub(super) misses_leader: AtomicBool,
    /// The group's last question: about which leader, and its sequence.
    pub(super) asked: Mutex<Option<(SessionId, u64)>>,
}

impl SharedInboxes {
    /// Puts a datagram into the inboxes that it is for. Returns how many older ones were dropped to
    /// make room.
    pub(super) fn put(&mut self, heard: Heard) -> u64 {
        let put = |inside: Arc<InboxState>| inside.put(heard.clone());
        if self.interval.is_none() {
            return self.open().map(put).sum();
        }
        match heard.said.message {
            Message::Heartbeat { .. } => {
                let wakes_all = self.beat(heard);
                if let Some(wakes_all) = wakes_all.filter(|all| *all || self.has_prompt) {
                    let woken = self.open().filter(|inside| wakes_all || inside.is_prompt);
                    woken.for_each(|inside| inside.wakeup.notify_one());
                }
                0
            }
            Message::Question => {
                let turn = heard.said.sequence;
                let is_asked = |inside: &Arc<InboxState>| {
                    let has_turn = inside.group.0.wrapping_add(turn).is_multiple_of(ASKED);
                    (inside.is_prompt || has_turn)
                        && lock(&inside.listens_to).as_ref() == Some(&heard.said.leader)
                };
                self.open().filter(is_asked).map(put).sum()
            }
            Message::Given { group } | Message::Asked { group, .. } => {
                self.of(group).map(put).next().unwrap_or_default()
            }
            Message::Heard { ago, .. } => {
                self.open().map(|inside| inside.answer(&heard, ago)).sum()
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

    /// Adds an inbox. Forgets those that are gone now and then.
    pub(super) fn add(&mut self, inside: &Arc<InboxState>) {
        if self.inboxes.len().is_power_of_two() {
            self.inboxes.retain(|_, inside| inside.strong_count() > 0);
        }
        self.has_prompt |= inside.is_prompt;
        self.added += 1;
        let place = (inside.group, self.added);
        self.inboxes.insert(place, Arc::downgrade(inside));
    }

    /// Tells the groups that listen to a leader when it has been silent for too long. Returns when
    /// to look again, if any leader is heard.
    pub(super) fn look_for_silence(&self, now: Timestamp) -> Option<Timestamp> {
        let interval = self.interval?;
        let mut next = None;
        for (leader, beat) in lock(&self.heartbeats)
            .iter_mut()
            .filter(|(_, beat)| !beat.is_missed)
        {
            let Message::Heartbeat { patience, .. } = beat.heard.said.message else {
                continue;
            };
            let at = doubted_at(beat.heard.at, patience, interval);
            if now < at {
                next = Some(next.map_or(at, |next: Timestamp| next.min(at)));
                continue;
            }
            beat.is_missed = true;
            let listens =
                |inside: &Arc<InboxState>| lock(&inside.listens_to).as_ref() == Some(leader);
            for inside in self.open().filter(listens) {
                inside.misses_leader.store(true, Ordering::Relaxed);
                inside.wakeup.notify_one();
            }
        }
        next
    }

    /// Keeps the newest heartbeat of each leader. Returns whether to wake all groups for this one, or
    /// `None` if it is not new.
    fn beat(&mut self, heard: Heard) -> Option<bool> {
        let (now, said) = (heard.at, &heard.said);
        let Message::Heartbeat { patience, question } = said.message else {
            return None;
        };
        let mut beats = lock(&self.heartbeats);
        let Some(beat) = beats.get_mut(&said.leader) else {
            let long_silent =
                |beat: &LatestHeartbeat| now.since(beat.heard.at) > Duration::from_secs(60);
            beats.retain(|_, beat| !long_silent(beat));
            if beats.len() < LEADERS {
                let leader = said.leader.clone();
                let rung_at = now;
                beats.insert(
                    leader,
                    LatestHeartbeat {
                        heard,
                        woken_at: rung_at,
                        is_missed: false,
                    },
                );
            }
            return Some(true);
        };
        if said.sequence <= beat.heard.said.sequence {
            return None;
        }
        beat.heard = heard;
        beat.is_missed = false;
        // Who is not asked to vouch looks for the newest heartbeat itself before it misses one.
        let wakes = question > 0 && now.since(beat.woken_at) >= patience / 2;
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
            listens_to: Mutex::default(),
            vouches: Mutex::default(),
            misses_leader: AtomicBool::new(false),
            asked: Mutex::default(),
        }
    }

    /// Adds a datagram. Returns how many older ones were dropped to make room.
    pub(super) fn put(&self, heard: Heard) -> u64 {
        let mut queue = self.queue();
        let full = queue.len() >= ROOM;
        if full {
            queue.pop_front();
        }
        queue.push_back(heard);
        drop(queue);
        self.wakeup.notify_one();
        u64::from(full)
    }

    /// Adds the answer to a question that another group may have asked, if this group has asked the
    /// same. Returns how many older datagrams were dropped to make room.
    pub(super) fn answer(&self, heard: &Heard, ago: Duration) -> u64 {
        let asked = lock(&self.asked).clone();
        let Some((_, question)) = asked.filter(|(leader, _)| *leader == heard.said.leader) else {
            return 0;
        };
        let mut own = heard.clone();
        own.said.message = Message::Heard { question, ago };
        self.put(own)
    }

    pub(super) fn queue(&self) -> MutexGuard<'_, VecDeque<Heard>> {
        lock(&self.queue)
    }
}
