//! Each group's handle to the process's shared UDP socket, for exchanging datagrams with other
//! hosts. Identical heartbeats and queries from several groups are sent only once.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use vip_base::clock;
use vip_base::lock::lock;
use vip_core::election::candidate::{Contact, GroupRead};
use vip_core::election::peer::{Datagram, Message};
use vip_core::election::session::SessionId;
use vip_core::election::time::Timestamp;

use super::audiences::Audiences;
use super::inboxes::{InboxState, LatestHeartbeat};
use super::listeners::Listeners;
use super::{LONGEST_SPARSE_BEAT, PeerSocket, REMEMBERED, Repeat, SentQuery};
use crate::peers::wire::Key;
use crate::peers::{PeerUpdate, Received};

/// For how many intervals a group's last heartbeat is resent to peers, in case the group is late
/// with the next one. Applies to groups that normally produce one heartbeat per interval.
const PROMPT_REPEATS: u32 = 5;

/// How many sent and answered `LeaderQuery` datagrams are remembered, so that the groups do not
/// each send or answer the same one. It allows one for each host that a group can have.
const MAX_QUERIES: usize = 2 * GroupRead::MAX_CANDIDATES;

/// A group's access to the other hosts: receives their datagrams, and sends its own.
#[derive(Debug)]
pub struct Inbox {
    pub(super) socket: PeerSocket,
    pub(super) inside: Arc<InboxState>,
    /// This inbox's serial number, which is its key in `audiences`. Inboxes are numbered separately
    /// for each signing secret.
    pub(super) number: u64,
    pub(super) audiences: Arc<Mutex<Audiences<Weak<InboxState>>>>,
    pub(super) listens_to: Option<SessionId>,
    /// Whether the group is about to stop, so its heartbeat replies warn the leader not to rely on
    /// them.
    pub(super) is_leaving: bool,
    /// Whether this group has already been added to the socket's set of groups that this process
    /// has ever led.
    pub(super) has_led: bool,
    pub(super) heartbeats: Arc<Mutex<BTreeMap<SessionId, LatestHeartbeat>>>,
    /// The time between two heartbeats, if several groups share them.
    pub(super) interval: Option<Duration>,
    pub(super) key: Key,
    pub(super) listeners: Listeners,
    /// The leader, sequence number and arrival time of the last heartbeat delivered to the group.
    pub(super) last: Option<(SessionId, u64, Timestamp)>,
}

impl Drop for Inbox {
    fn drop(&mut self) {
        self.listen_to(None);
    }
}

impl Inbox {
    fn listen_to(&mut self, leader: Option<&SessionId>) {
        if self.listens_to.as_ref() == leader {
            return;
        }
        let mut audiences = lock(&self.audiences);
        if let Some(last) = std::mem::replace(&mut self.listens_to, leader.cloned()) {
            audiences.leave(&last, self.number);
        }
        if let Some(leader) = leader {
            audiences.join(leader.clone(), self.number, Arc::downgrade(&self.inside));
        }
    }

    /// Returns the newest heartbeat from `leader`, unless it has already been delivered.
    ///
    /// In a process with many groups, delivery is rate-limited to four heartbeats per heartbeat
    /// timeout. Set `at_once` to bypass the rate limit.
    fn take_heartbeat(&mut self, leader: &SessionId, at_once: bool) -> Option<Received> {
        let beats = lock(&self.heartbeats);
        let Received {
            at: came_at,
            datagram: incoming,
            ..
        } = &beats.get(leader)?.received;
        let Message::Heartbeat {
            heartbeat_timeout,
            vouch_request: request,
        } = incoming.message
        else {
            return None;
        };
        let at_once = at_once || self.inside.is_prompt;
        if let Some((of, sequence, at)) = &self.last
            && of == leader
            && (*sequence >= incoming.sequence
                || !at_once && came_at.since(*at) < heartbeat_timeout / 4)
        {
            return None;
        }
        self.last = Some((leader.clone(), incoming.sequence, *came_at));
        let mut received = beats.get(leader)?.received.clone();
        drop(beats);
        // Do not reply twice to one heartbeat: if an automatic reply has been sent, mark the
        // heartbeat as needing none. Each reply is a promise not to take the lock for a while, so a
        // second reply would delay a takeover.
        if lock(&self.inside.delegation).has_answered(request) {
            received.datagram.message = Message::Heartbeat {
                heartbeat_timeout,
                vouch_request: 0,
            };
        }
        Some(received)
    }

    /// Asks a peer whether it still hears a leader. If another group has just sent the same query,
    /// its reply is shared instead.
    fn send_query(
        &self,
        now: Timestamp,
        interval: Duration,
        contact: &Contact,
        request: &Datagram,
    ) {
        let leader = request.leader.clone();
        *lock(&self.inside.last_query) = Some((leader.clone(), request.sequence));
        let route = (contact.address, contact.secret, leader);
        let mut queries = lock(&self.socket.queries);
        queries.retain(|one| now.since(one.at) < REMEMBERED);
        let known = queries
            .iter()
            .rev()
            .find(|one| one.route == route && now.since(one.at) < interval / 2);
        match known {
            Some(known) => {
                if let Some(received) = &known.answer
                    && let Message::LeaderHeard { ago, .. } = received.datagram.message
                {
                    self.inside.answer(received, ago + now.since(received.at));
                }
            }
            None => {
                if queries.len() >= MAX_QUERIES {
                    queries.pop_front();
                }
                queries.push_back(SentQuery {
                    route,
                    sequence: request.sequence,
                    at: now,
                    answer: None,
                });
                self.socket.send_datagram(contact, request);
            }
        }
    }

    /// Tells a peer how long ago this host last heard from the leader, in reply to a `LeaderQuery`.
    /// Several groups in this process can receive the same query, so duplicate replies are dropped.
    fn answer(&self, contact: &Contact, request: u64, answer: &Datagram) {
        let route = (contact.address, contact.secret, answer.leader.clone());
        let one = (route, request);
        let mut answered = lock(&self.socket.answered);
        if answered.contains(&one) {
            return;
        }
        if answered.len() >= MAX_QUERIES {
            answered.pop_front();
        }
        answered.push_back(one);
        self.socket.send_datagram(contact, answer);
    }

    /// Returns the hosts that receive this group's heartbeats. The result stays up to date.
    pub(crate) fn listeners(&self) -> Listeners {
        self.listeners.clone()
    }

    /// Sends a datagram to one host. It is lost if it cannot be sent at once.
    pub fn send(&mut self, contact: &Contact, datagram: &Datagram) {
        let now = clock::now();
        if let Message::Heartbeat { .. } = datagram.message {
            self.listeners
                .record_heartbeat(now, &datagram.from, contact);
            if !std::mem::replace(&mut self.has_led, true) {
                lock(&self.socket.led).insert(self.inside.group);
            }
        }
        let Some(interval) = self.interval else {
            return self.socket.send_datagram(contact, datagram);
        };
        match datagram.message {
            Message::Heartbeat { .. } => {}
            Message::LeaderQuery => return self.send_query(now, interval, contact, datagram),
            Message::LeaderHeard { query: request, .. } => {
                return self.answer(contact, request, datagram);
            }
            Message::HandedOver { .. }
            | Message::SteppingDown { .. }
            | Message::ProbeReport { .. }
            | Message::VipLost { .. } => {
                return self.socket.send_datagram(contact, datagram);
            }
        }
        let route = (contact.address, contact.secret, datagram.from.clone());
        // A background task resends this heartbeat every `interval`, and stops at `until`. Leave
        // enough time for the group to supply its next heartbeat. That takes longer in a process
        // with many groups.
        let until = match self.inside.is_prompt {
            true => now + interval * PROMPT_REPEATS,
            false => now + interval + (LONGEST_SPARSE_BEAT * 2).max(interval),
        };
        let mut repeats = lock(&self.socket.repeats);
        // Never replace a periodic heartbeat that requests a reply with one that does not. Several
        // election groups share the heartbeat. A group whose lease has expired wants no replies,
        // but the other groups still need replies to extend their leases.
        let should_query = |incoming: &Datagram| {
            matches!(
                incoming.message,
                Message::Heartbeat {
                    vouch_request: 1..,
                    ..
                }
            )
        };
        if !should_query(datagram)
            && repeats
                .get(&route)
                .is_some_and(|repeat| should_query(&repeat.datagram))
        {
            return;
        }
        let first = !repeats.contains_key(&route);
        let repeat = repeats.entry(route).or_insert_with(|| Repeat {
            contact: *contact,
            datagram: datagram.clone(),
            interval,
            sent_at: now,
            until,
            timeout_kept_until: now,
        });
        repeat.until = repeat.until.max(until);
        repeat.update(now, datagram.clone());
        // Skip sending if this peer got a heartbeat within the last half interval, for example for
        // another election group in this process.
        if first || now.since(repeat.sent_at) >= interval / 2 {
            repeat.sent_at = now;
            self.socket.send_datagram(contact, &repeat.datagram);
        }
    }

    /// Waits for the next update from other hosts. Only heartbeats from `leader` are delivered.
    /// Cancel safe.
    pub async fn next_update(&mut self, leader: Option<SessionId>) -> PeerUpdate {
        self.listen_to(leader.as_ref());
        loop {
            let vouches = std::mem::take(&mut *lock(&self.inside.vouches));
            if !vouches.is_empty() {
                return PeerUpdate::Vouched(vouches.into_values().collect());
            }
            if self.inside.misses_leader.swap(false, Ordering::Relaxed) {
                return PeerUpdate::Silence;
            }
            let received = lock(&self.inside.queue).pop_front();
            if let Some(received) = received {
                // A `LeaderQuery` asks when we last heard from the leader. Deliver any pending
                // heartbeat ahead of the query, so that the reply is up to date.
                if received.datagram.message == Message::LeaderQuery
                    && let Some(beat) = self.take_heartbeat(&received.datagram.leader, true)
                {
                    lock(&self.inside.queue).push_front(received);
                    return PeerUpdate::Received(beat);
                }
                return PeerUpdate::Received(received);
            }
            let beat = leader
                .as_ref()
                .and_then(|leader| self.take_heartbeat(leader, false));
            if let Some(beat) = beat {
                return PeerUpdate::Received(beat);
            }
            self.inside.wakeup.notified().await;
        }
    }

    /// Returns whether [`next_update`](Self::next_update) will report it when the heartbeats of
    /// `leader` stop. If not, the caller must detect that with its own timer.
    ///
    /// The report is meant for groups that sleep through heartbeats. A group that is woken for
    /// every heartbeat can simply restart its timer each time.
    pub fn reports_silence_of(&self, leader: &SessionId) -> bool {
        let sleeps = !self.inside.is_prompt || lock(&self.inside.delegation).is_delegated();
        let beats = lock(&self.heartbeats);
        // A leader whose lease has expired keeps sending heartbeats, but with `vouch_request: 0`.
        // It may need replacing even though it never goes silent, and the socket detects only
        // silence. So the group must then use its own timer. This does not apply in a process with
        // many groups, where `is_prompt` is false.
        let counts = |beat: &LatestHeartbeat| {
            let message = beat.received.datagram.message;
            !self.inside.is_prompt
                || !matches!(
                    message,
                    Message::Heartbeat {
                        vouch_request: 0,
                        ..
                    }
                )
        };
        sleeps
            && beats
                .get(leader)
                .is_some_and(|beat| !beat.is_missed && counts(beat))
    }

    /// Returns whether the socket has been read continuously since `then`, without a process pause.
    pub fn has_listened_since(&self, then: Timestamp) -> bool {
        lock(&self.socket.reading).has_gone_on_since(then, clock::now())
    }

    /// Returns the newest heartbeat from `leader`, unless it has already been delivered. One may be
    /// pending because, to save CPU time, not every heartbeat wakes the group's task.
    pub fn unheard(&mut self, leader: &SessionId) -> Option<Received> {
        self.take_heartbeat(leader, true)
    }
}
