//! Sends and receives vouches: heartbeat replies that promise not to take the leader's lock.
//!
//! A vouch echoes the request ID from the leader's heartbeat. The ID cannot be guessed without
//! seeing the heartbeat, and encodes its send time, so an old reply cannot pass for a new one.

use std::collections::BTreeMap;
use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hasher};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use vip_base::clock;
use vip_base::lock::lock;
use vip_core::election::candidate::Secret;
use vip_core::election::peer::{Datagram, GroupId, Message, VoterAnswer};
use vip_core::election::time::Timestamp;
use vip_core::election::voters::VoterKind;

use super::inboxes::SharedInboxes;
use super::{Inbox, PeerSocket};
use crate::peers::wire::vouch::{MAX_GROUPS, Unverified, Vouch};
use crate::peers::wire::{Key, SecretId};

/// How long a host's replies are accepted after the last heartbeat that requested one.
const ACCEPTED: Duration = Duration::from_secs(60);

/// How long to wait for other groups with the same secret, so that they reply in one datagram.
const GATHER: Duration = Duration::from_millis(3);

/// The key for batching heartbeat replies into one datagram:
/// `(leader's address, request ID, is_prompt)`. Each of these applies to the whole datagram.
/// `is_prompt` tells the leader to expect a reply to every heartbeat.
type Occasion = (SocketAddr, u64, bool);

/// The socket's state for requesting heartbeat replies from voters, and for sending its own.
#[derive(Debug)]
pub(super) struct Vouching {
    /// A random value that is XORed with a heartbeat's send time to make an unguessable request ID.
    mask: u64,
    /// The hosts from which heartbeat replies were requested, and until when their replies are
    /// accepted.
    requested: Mutex<BTreeMap<SecretId, (Key, Secret, Timestamp)>>,
    /// The groups whose heartbeat replies are waiting to be sent in a batch.
    gathering: Mutex<BTreeMap<Occasion, Vec<GroupId>>>,
    /// Whether the store's raft leader runs on this host.
    hosts_raft_leader: Arc<AtomicBool>,
}

impl Default for Vouching {
    fn default() -> Self {
        Self {
            mask: RandomState::new().build_hasher().finish(),
            requested: Mutex::default(),
            gathering: Mutex::default(),
            hosts_raft_leader: Arc::default(),
        }
    }
}

impl Vouching {
    /// Returns the signing key for a host's secret. It reuses the key cached in `requested` if
    /// possible, since deriving one is slower than signing.
    pub(super) fn key_of(&self, secret: &Secret) -> Key {
        let requested = lock(&self.requested);
        let known = requested.values().find(|(_, of, _)| of == secret);
        known.map_or_else(|| Key::new(secret), |(key, ..)| key.clone())
    }

    /// Prepares an outgoing heartbeat that requests a reply from the host whose secret is `to`.
    ///
    /// Returns a copy in which the request ID is XORed with a random mask, so that it cannot be
    /// guessed. Also remembers that host's `key`, which is needed to verify the reply.
    ///
    /// Does nothing and returns `None` if `datagram` is not a heartbeat, or requests no reply.
    pub(super) fn prepare_request(
        &self,
        to: Secret,
        key: &Key,
        datagram: &Datagram,
    ) -> Option<Datagram> {
        let Message::Heartbeat {
            heartbeat_timeout,
            vouch_request: request_id,
        } = datagram.message
        else {
            return None;
        };
        if request_id == 0 {
            return None;
        }
        let now = clock::now();
        let mut requested = lock(&self.requested);
        let until = now + ACCEPTED;
        match requested.get_mut(&key.id()) {
            Some(known) => known.2 = until,
            None => {
                requested.retain(|_, (_, _, until)| now < *until);
                requested.insert(key.id(), (key.clone(), to, until));
            }
        }
        let request_id = request_id ^ self.mask;
        Some(Datagram {
            message: Message::Heartbeat {
                heartbeat_timeout,
                vouch_request: request_id,
            },
            ..datagram.clone()
        })
    }

    /// Verifies a heartbeat reply, and returns the sender's secret with the content. Returns `None`
    /// if no reply was requested from that host, or the signature is wrong.
    pub(super) fn open(&self, sealed: &Unverified<'_>) -> Option<(Secret, Vouch)> {
        let requested = lock(&self.requested);
        let (key, by, _) = requested.get(&sealed.by())?;
        let vouch_reply = sealed.open(key)?;
        let request_id = vouch_reply.request_id ^ self.mask;
        Some((
            *by,
            Vouch {
                request_id,
                ..vouch_reply
            },
        ))
    }
}

/// Delivers a peer's heartbeat reply to the groups that it names.
///
/// The request ID, which is the heartbeat's send time, is not validated here. Each group discards a
/// reply as forged if that time is in the future.
pub(super) fn deliver(inboxes: &SharedInboxes, by: Secret, vouch_reply: &Vouch) {
    let answer = VoterAnswer {
        by,
        vouch_request: vouch_reply.request_id,
        voter: vouch_reply.voter,
    };
    for inside in vouch_reply
        .groups
        .iter()
        .flat_map(|group| inboxes.of(*group))
    {
        let mut vouches = lock(&inside.vouches);
        let newest = vouches.entry(by).or_insert(answer);
        if newest.vouch_request < answer.vouch_request {
            *newest = answer;
        }
        drop(vouches);
        // Wake the group's task only if it has asked for that. Otherwise it picks up this reply
        // when it sends its next heartbeat.
        if inside.is_woken_by_answers {
            inside.wakeup.notify_one();
        }
    }
}

impl PeerSocket {
    /// Records whether the store's raft leader runs on this host.
    pub fn set_hosts_raft_leader(&self, is_there: bool) {
        let on_raft_leader = &self.vouching.hosts_raft_leader;
        on_raft_leader.store(is_there, Ordering::Relaxed);
    }

    /// Returns the shared flag that shows whether the store's raft leader runs on this host.
    pub(crate) fn hosts_raft_leader(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.vouching.hosts_raft_leader)
    }

    /// Sends the automatic reply to a leader's heartbeat, so that the tasks of `groups` need not be
    /// woken to send it.
    ///
    /// Each item of `groups` is `(group, is_prompt)`. The flag tells the leader to expect a reply
    /// to every heartbeat. It applies to a whole datagram, so groups with and without it are sent
    /// separately.
    pub(super) fn vouch_by_proxy(
        &self,
        key: &Key,
        to: SocketAddr,
        request_id: u64,
        groups: &[(GroupId, bool)],
    ) {
        for is_prompt in [true, false] {
            let alike = groups.iter().filter(|(_, prompt)| *prompt == is_prompt);
            let alike: Vec<GroupId> = alike.map(|(group, _)| *group).collect();
            self.vouch(key, to, request_id, &alike, is_prompt);
        }
    }

    fn vouch(
        &self,
        key: &Key,
        to: SocketAddr,
        request_id: u64,
        groups: &[GroupId],
        is_prompt: bool,
    ) {
        let hosts_raft_leader = self.vouching.hosts_raft_leader.load(Ordering::Relaxed);
        let voter = match (hosts_raft_leader, is_prompt) {
            (true, _) => VoterKind::RunsStoreLeader,
            (false, false) => VoterKind::Sparse,
            (false, true) => VoterKind::Prompt,
        };
        for groups in groups.chunks(MAX_GROUPS) {
            let vouch_reply = Vouch {
                request_id,
                voter,
                groups: groups.to_vec(),
            };
            self.send(to, &vouch_reply.sign(key));
        }
    }
}

impl Inbox {
    /// Turns on automatic replies to the leader's heartbeats. The socket's task then sends them,
    /// and heartbeats do not wake this group's task until it calls
    /// [`revoke_delegation`](Self::revoke_delegation).
    ///
    /// This has no effect on an inbox from `PeerSocket::open`, which always receives every
    /// heartbeat.
    pub fn delegate_vouching(&self) {
        lock(&self.inside.delegation).delegate();
    }

    /// Turns off automatic heartbeat replies. Returns true if any were sent since the last call.
    #[must_use]
    pub fn revoke_delegation(&self) -> bool {
        lock(&self.inside.delegation).take_back()
    }

    /// Returns when the last automatically answered heartbeat arrived.
    pub(crate) fn vouched_at(&self) -> Option<Timestamp> {
        lock(&self.inside.delegation).answered_at()
    }

    /// Marks this group as about to stop. From now on, its heartbeat replies
    /// ([`vouch`](Self::vouch)) warn the leader that further heartbeats may go unanswered.
    pub(crate) const fn announce_stop(&mut self) {
        self.is_leaving = true;
    }

    /// Replies to a heartbeat from the leader at `to`, echoing its `request_id`. The reply is a
    /// promise that this host will not take the group's lock for one lock-delay.
    ///
    /// If one heartbeat serves several groups in this process, the reply is delayed by `GATHER`, so
    /// that their replies can go into one datagram.
    pub fn vouch(&self, to: SocketAddr, request_id: u64) {
        let (group, is_prompt) = (self.inside.group, self.inside.is_prompt && !self.is_leaving);
        if self.interval.is_none() {
            return self
                .socket
                .vouch(&self.key, to, request_id, &[group], is_prompt);
        }
        if lock(&self.inside.delegation).has_answered(request_id) {
            return;
        }
        let slot = (to, request_id, is_prompt);
        let mut gathering = lock(&self.socket.vouching.gathering);
        let groups = gathering.entry(slot).or_default();
        groups.push(group);
        if groups.len() > 1 {
            return;
        }
        let (socket, key) = (self.socket.clone(), self.key.clone());
        tokio::spawn(async move {
            tokio::time::sleep(GATHER).await;
            let groups = lock(&socket.vouching.gathering).remove(&slot);
            let groups = groups.unwrap_or_default();
            socket.vouch(&key, to, request_id, &groups, is_prompt);
        });
    }
}
