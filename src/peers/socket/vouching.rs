//! Vouching for the leaders of other hosts, and hearing that others vouch for those of this one.
//!
//! A host that vouches repeats the question in the leader's heartbeat. Nobody can guess a question
//! who has not seen the heartbeat, and an old answer says when it was asked for.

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

/// For how long the answers of a host are accepted after it was last asked.
const ACCEPTED: Duration = Duration::from_secs(60);

/// How long the groups that share a secret are waited for, so that they vouch together.
const GATHER: Duration = Duration::from_millis(3);

/// The leader's address, its question, and whether the groups that answer are prompt.
type Occasion = (SocketAddr, u64, bool);

/// What the socket remembers in order to ask others to vouch, and to vouch itself.
#[derive(Debug)]
pub(super) struct Vouching {
    /// Turns the time at which a question is sent into a number that cannot be guessed, and back.
    mask: u64,
    /// The hosts that are asked to vouch, and until when their answers are accepted.
    asked: Mutex<BTreeMap<SecretId, (Key, Secret, Timestamp)>>,
    /// The groups that are about to vouch.
    gathering: Mutex<BTreeMap<Occasion, Vec<GroupId>>>,
    /// Whether the store's own leader runs on this host.
    beside_store_leader: Arc<AtomicBool>,
}

impl Default for Vouching {
    fn default() -> Self {
        Self {
            mask: RandomState::new().build_hasher().finish(),
            asked: Mutex::default(),
            gathering: Mutex::default(),
            beside_store_leader: Arc::default(),
        }
    }
}

impl Vouching {
    /// Returns the key of a host. To make one takes longer than to sign with it, and a host that is asked has one.
    pub(super) fn key_of(&self, secret: &Secret) -> Key {
        let asked = lock(&self.asked);
        let known = asked.values().find(|(_, of, _)| of == secret);
        known.map_or_else(|| Key::new(secret), |(key, ..)| key.clone())
    }

    /// If a datagram asks its receiver to vouch, returns it as it is sent, and accepts the answer.
    pub(super) fn ask(&self, to: Secret, key: &Key, datagram: &Datagram) -> Option<Datagram> {
        let Message::Heartbeat { patience, question } = datagram.message else {
            return None;
        };
        if question == 0 {
            return None;
        }
        let now = clock::now();
        let mut asked = lock(&self.asked);
        let until = now + ACCEPTED;
        match asked.get_mut(&key.id()) {
            Some(known) => known.2 = until,
            None => {
                asked.retain(|_, (_, _, until)| now < *until);
                asked.insert(key.id(), (key.clone(), to, until));
            }
        }
        let question = question ^ self.mask;
        Some(Datagram {
            message: Message::Heartbeat { patience, question },
            ..datagram.clone()
        })
    }

    /// Returns which host vouches, and what it says, if it was asked to.
    pub(super) fn open(&self, sealed: &Unverified<'_>) -> Option<(Secret, Vouch)> {
        let asked = lock(&self.asked);
        let (key, by, _) = asked.get(&sealed.by())?;
        let said = sealed.open(key)?;
        let question = said.question ^ self.mask;
        Some((*by, Vouch { question, ..said }))
    }
}

/// Passes what a host has said to the groups that it vouches for. A question that was not asked yet
/// is forged, and the group ignores it.
pub(super) fn deliver(inboxes: &SharedInboxes, by: Secret, said: &Vouch) {
    let answer = VoterAnswer {
        by,
        question: said.question,
        voter: said.voter,
    };
    for inside in said.groups.iter().flat_map(|group| inboxes.of(*group)) {
        let mut vouches = lock(&inside.vouches);
        let newest = vouches.entry(by).or_insert(answer);
        if newest.question < answer.question {
            *newest = answer;
        }
        drop(vouches);
        // Others find this when they send their next heartbeat.
        if inside.is_woken_by_answers {
            inside.wakeup.notify_one();
        }
    }
}

impl PeerSocket {
    /// Says whether the store's own leader runs on this host.
    pub fn set_beside_store_leader(&self, is_there: bool) {
        let beside = &self.vouching.beside_store_leader;
        beside.store(is_there, Ordering::Relaxed);
    }

    /// Returns whether the store's own leader runs on this host, which is kept up to date.
    pub(crate) fn beside_store_leader(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.vouching.beside_store_leader)
    }

    /// Vouches in the name of these groups, each of which is prompt or not.
    pub(super) fn vouch_by_proxy(
        &self,
        key: &Key,
        to: SocketAddr,
        question: u64,
        groups: &[(GroupId, bool)],
    ) {
        for is_prompt in [true, false] {
            let alike = groups.iter().filter(|(_, prompt)| *prompt == is_prompt);
            let alike: Vec<GroupId> = alike.map(|(group, _)| *group).collect();
            self.vouch(key, to, question, &alike, is_prompt);
        }
    }

    fn vouch(&self, key: &Key, to: SocketAddr, question: u64, groups: &[GroupId], is_prompt: bool) {
        let beside_store_leader = self.vouching.beside_store_leader.load(Ordering::Relaxed);
        let voter = match (beside_store_leader, is_prompt) {
            (true, _) => VoterKind::BesideStoreLeader,
            (false, false) => VoterKind::Seldom,
            (false, true) => VoterKind::Prompt,
        };
        for groups in groups.chunks(MAX_GROUPS) {
            let said = Vouch {
                question,
                voter,
                groups: groups.to_vec(),
            };
            self.send(to, &said.sign(key));
        }
    }
}

impl Inbox {
    /// Lets the socket vouch for the leader that the group listens to. The group is not woken for heartbeats until
    /// it calls [`take_proxy_back`](Self::take_proxy_back). This has no effect on a group with a secret of its own.
    pub fn give_proxy(&self) {
        lock(&self.inside.proxy).give();
    }

    /// Ends that. Returns whether the socket has vouched meanwhile.
    #[must_use]
    pub fn take_proxy_back(&self) -> bool {
        lock(&self.inside.proxy).take_back()
    }

    /// Returns when the last question came that the socket has answered for the group.
    pub(crate) fn vouched_at(&self) -> Option<Timestamp> {
        lock(&self.inside.proxy).answered_at()
    }

    /// Makes [`vouch`](Self::vouch) say from now on that the leader cannot count on every answer.
    pub(crate) const fn give_notice(&mut self) {
        self.is_leaving = true;
    }

    /// Vouches for the host at this address, in answer to this question. Groups that share a secret
    /// do so together.
    pub fn vouch(&self, to: SocketAddr, question: u64) {
        let (group, is_prompt) = (self.inside.group, self.inside.is_prompt && !self.is_leaving);
        if self.interval.is_none() {
            return self
                .socket
                .vouch(&self.key, to, question, &[group], is_prompt);
        }
        if lock(&self.inside.proxy).has_answered(question) {
            return;
        }
        let place = (to, question, is_prompt);
        let mut gathering = lock(&self.socket.vouching.gathering);
        let groups = gathering.entry(place).or_default();
        groups.push(group);
        if groups.len() > 1 {
            return;
        }
        let (socket, key) = (self.socket.clone(), self.key.clone());
        tokio::spawn(async move {
            tokio::time::sleep(GATHER).await;
            let groups = lock(&socket.vouching.gathering).remove(&place);
            let groups = groups.unwrap_or_default();
            socket.vouch(&key, to, question, &groups, is_prompt);
        });
    }
}
