//! Pure: tracks the other hosts that can act as this leader's voters, and when each of them last
//! replied to a heartbeat.

use alloc::borrow::ToOwned;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::{VOTER_TIMEOUT, VoterSupport};
use crate::election::candidate::{Candidate, Contact, Secret};
use crate::election::machine::Params;
use crate::election::machine::store_state::group::Group;
use crate::election::machine::times::MISSED_BEATS;
use crate::election::rules::Rule;
use crate::election::time::Timestamp;
use crate::election::voters::{Host, MachineId, VoterKind};

/// How long a standby that has stopped answering heartbeats is presumed dead. With the default
/// `ttl`, the store removes a dead standby within this time. One that is still registered
/// afterwards is considered alive, with only its datagrams being lost.
const PRESUMED_DEAD_FOR: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct KnownHost {
    pub(super) host: Host,
    pub(super) contact: Contact,
    /// Whether the peer is registered in the store with a live session, and so can take or free the
    /// lock without delay.
    pub(super) is_ready: bool,
    /// The send time of the newest heartbeat to which this host has replied.
    pub(super) answered: Option<Timestamp>,
    /// How long that reply took.
    round_trip: Duration,
    /// When this host's entry was first read from the store.
    met_at: Option<Timestamp>,
    /// How reliably the peer answers heartbeats, as stated in its last reply. Until its first
    /// reply, this is the cautious default `Sparse` (answers only some), which keeps the leader
    /// from allowing fast takeovers while the peer is a voter.
    pub(super) voter: VoterKind,
}

impl KnownHost {
    /// Builds the record of a peer from the details that it has published in the store. Returns
    /// `None` if the peer has published no machine id, which means that it does not help to extend
    /// a leader's lease.
    fn new(
        value: &str,
        machine: Option<MachineId>,
        contact: Contact,
        is_ready: bool,
    ) -> Option<Self> {
        let host = Host {
            machine: machine?,
            value: value.to_owned(),
            address: Some(contact.address),
        };
        Some(Self {
            host,
            contact,
            is_ready,
            answered: None,
            round_trip: Duration::ZERO,
            met_at: None,
            voter: VoterKind::Sparse,
        })
    }

    fn rank(&self) -> impl Ord {
        (&self.host.value, !self.is_ready, self.host.address)
    }

    /// Returns `true` unless this host has reported that it also runs the store's raft leader.
    pub(super) fn is_apart(&self) -> bool {
        self.voter != VoterKind::RunsStoreLeader
    }
}

impl VoterSupport {
    /// Returns whether `candidate` has replied to heartbeats and then stopped. It is then probably
    /// dead, which the store notices only seconds later.
    pub(crate) fn has_stopped_replying(
        &self,
        candidate: &Candidate,
        group: &Group,
        params: &Params,
        is_stepping_down: bool,
    ) -> bool {
        let missed = params.options.peer_interval.unwrap_or_default() * MISSED_BEATS;
        let missed = missed.max(params.pacing.min_voter_silence);
        let last = self.last_answer_of(&candidate.value);
        // Measure how long the candidate has been silent: normally the time from the last heartbeat
        // that it answered to the last one that we sent. In three cases, even a live host's replies
        // may be missing, so measure only up to the last heartbeat that any peer answered:
        //
        // - This process has so many groups that it skips most replies.
        // - This leader wants to step down, so its peers deliberately stop replying.
        // - The candidate has been silent for a whole session TTL, yet the store still lists it. A
        //   firewall is then more likely than a crash.
        let expects_answers = params.pacing.allows_short_lease && !is_stepping_down;
        let is_recent = |at: &Timestamp| last > Some(at.before(params.lease_params.ttl()));
        let requested_at = self
            .requested_at
            .filter(|at| expects_answers && is_recent(at));
        let requested_at = requested_at.max(self.newest_answer());
        let silence = requested_at
            .zip(last)
            .map(|(requested_at, last)| requested_at.since(last));
        last >= group.since_of(&candidate.session)
            && silence.is_some_and(|silence| missed < silence && silence < PRESUMED_DEAD_FOR)
    }

    /// Returns when this leader sent the last heartbeat that the host named `value` has replied to,
    /// and how long the reply took. Returns `None` if that host replies to only some datagrams.
    pub(crate) fn last_prompt_reply(&self, value: &str) -> Option<(Timestamp, Duration)> {
        self.known
            .iter()
            .filter(|known| known.host.value == value && known.voter != VoterKind::Sparse)
            .filter_map(|known| Some((known.answered?, known.round_trip)))
            .max()
    }

    /// Returns the names of the candidates and witnesses that have answered no heartbeat for
    /// seconds, although they reach the store. Time before `since`, when this host became the
    /// leader, is not counted.
    pub(crate) fn unreachable_hosts(
        &self,
        now: Timestamp,
        since: Timestamp,
        params: &Params,
    ) -> Vec<String> {
        let silent_for = VOTER_TIMEOUT * params.pacing.voter_time_factor;
        let is_silent = |known: &&KnownHost| {
            let last = known.answered.max(known.met_at).unwrap_or(since);
            known.is_ready && now >= last.max(since) + silent_for
        };
        let silent = self.known.iter().filter(is_silent);
        silent.map(|known| known.host.value.clone()).collect()
    }

    /// Updates the list of peers from their registrations in the store. A peer that is no longer
    /// registered is kept while it still answers heartbeats or is listed as a voter, unless it has
    /// registered again under another name or address.
    pub(crate) fn meet_voters(&mut self, now: Timestamp, group: &Group, params: &Params) {
        let held = group.held_entries();
        let held = held
            .filter_map(|entry| KnownHost::new(&entry.value, entry.machine, entry.contact?, true));
        let mut entered: Vec<KnownHost> = held.collect();
        for entry in group.members() {
            let member = KnownHost::new(&entry.value, entry.machine, entry.contact, false);
            let is_entered = |member: &KnownHost| {
                entered.iter().any(|one| {
                    one.host == member.host
                        || one.is_ready && one.contact.secret == member.contact.secret
                })
            };
            let member = member.filter(|member| !is_entered(member));
            entered.extend(member);
        }
        entered.retain(|known| known.host.value != params.value);
        let silent_for = VOTER_TIMEOUT * params.pacing.voter_time_factor;
        let keeps_rule = params.lease_params.keeps(Rule::SecretHasOneHost);
        let Self { known, lists, .. } = self;
        for old in known.drain(..) {
            let listed = lists.iter().any(|list| list.others.contains(&old.host));
            let answers = old.answered.is_some_and(|at| now < at + silent_for);
            let same = entered.iter().position(|new| new.host == old.host);
            let changed = || {
                entered
                    .iter()
                    .position(|new| new.contact.secret == old.contact.secret)
            };
            match same.or_else(changed).and_then(|at| entered.get_mut(at)) {
                Some(new) if !keeps_rule && new.host != old.host => *new = old,
                Some(new) => {
                    (new.answered, new.met_at, new.voter) = (old.answered, old.met_at, old.voter);
                    new.round_trip = old.round_trip;
                }
                None if listed || answers => entered.push(KnownHost {
                    is_ready: false,
                    ..old
                }),
                None => {}
            }
        }
        for host in &mut entered {
            host.met_at.get_or_insert(now);
        }
        // Sort by host name, so that hosts with the same name (such as a VM and its clone) are
        // adjacent. Break ties in a fixed way, so that the order does not depend on which of them
        // wrote to the store last.
        entered.sort_by(|one, other| one.rank().cmp(&other.rank()));
        *known = entered;
    }

    /// Records a peer's reply to the heartbeat sent at `requested_at`. With that reply, the peer
    /// promises not to take the lock.
    ///
    /// `by` is the peer's secret, which identifies it. All known hosts with that secret are
    /// updated, because a renamed host may be known under both names for a while.
    pub(crate) fn vouched(
        &mut self,
        now: Timestamp,
        requested_at: Timestamp,
        by: &Secret,
        voter: VoterKind,
    ) {
        let known = self.known.iter_mut();
        for known in known.filter(|known| known.contact.secret == *by) {
            if known.answered < Some(requested_at) {
                (known.answered, known.round_trip) = (Some(requested_at), now.since(requested_at));
            }
            known.voter = voter;
        }
    }
}
