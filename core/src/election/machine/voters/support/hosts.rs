//! Pure: the other hosts that can vouch for this one, and when each has last done so.

use alloc::borrow::ToOwned;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::{SILENT_FOR, VoterSupport};
use crate::election::candidate::{Candidate, Contact, Secret};
use crate::election::machine::Params;
use crate::election::machine::store_state::group::Group;
use crate::election::machine::times::MISSED_BEATS;
use crate::election::rules::Rule;
use crate::election::time::Timestamp;
use crate::election::voters::{Host, MachineId, VoterKind};

/// A host that is still a candidate after so long a silence is alive: only its datagrams are lost.
const PRESUMED_DEAD_FOR: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct KnownHost {
    pub(super) host: Host,
    pub(super) contact: Contact,
    /// Whether a session holds its entry. Then it reaches the store, and takes or frees the lock at once.
    pub(super) is_ready: bool,
    /// When the newest question was sent that this host has answered.
    pub(super) answered: Option<Timestamp>,
    /// When its entry was first read.
    met_at: Option<Timestamp>,
    /// What it said when it last vouched. Before that, nothing is expected of it.
    pub(super) voter: VoterKind,
}

impl KnownHost {
    /// Returns the host of an entry, if it can vouch.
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
            met_at: None,
            voter: VoterKind::Seldom,
        })
    }

    fn rank(&self) -> impl Ord {
        (&self.host.value, !self.is_ready, self.host.address)
    }

    /// Returns whether the store's own leader runs elsewhere, as far as this host has said.
    pub(super) fn is_apart(&self) -> bool {
        self.voter != VoterKind::BesideStoreLeader
    }
}

impl VoterSupport {
    /// Returns whether this candidate has vouched, and then stopped. It is probably dead, which the store notices only
    /// seconds later.
    pub(crate) fn has_fallen_silent(
        &self,
        candidate: &Candidate,
        group: &Group,
        params: &Params,
        gives_way: bool,
    ) -> bool {
        let missed = params.options.peer_interval.unwrap_or_default() * MISSED_BEATS;
        let missed = missed.max(params.pacing.least_voter_silence);
        let last = self.last_answer_of(&candidate.value);
        // If no other host answers either, the silence says less. A large process takes note of few answers, voters refuse
        // a leader that gives way, and after a TTL a firewall is more likely than a death.
        let expects_answers = params.pacing.allows_short_lease && !gives_way;
        let is_recent = |at: &Timestamp| last > Some(at.before(params.terms.ttl()));
        let asked_at = self.asked_at.filter(|at| expects_answers && is_recent(at));
        let asked_at = asked_at.max(self.newest_answer());
        let silence = asked_at
            .zip(last)
            .map(|(asked_at, last)| asked_at.since(last));
        last >= group.since_of(&candidate.session)
            && silence.is_some_and(|silence| missed < silence && silence < PRESUMED_DEAD_FOR)
    }

    /// Returns the hosts that reach the store, but have long not answered this host, which has led `since`.
    pub(crate) fn silent_hosts(
        &self,
        now: Timestamp,
        since: Timestamp,
        params: &Params,
    ) -> Vec<String> {
        let silent_for = SILENT_FOR * params.pacing.voter_time_factor;
        let is_silent = |known: &&KnownHost| {
            let last = known.answered.max(known.met_at).unwrap_or(since);
            known.is_ready && now >= last.max(since) + silent_for
        };
        let silent = self.known.iter().filter(is_silent);
        silent.map(|known| known.host.value.clone()).collect()
    }

    /// Updates how the other hosts are reached, after their entries have been read. A host without an entry is
    /// remembered for as long as it answers or is listed, unless it has come back under another name or address.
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
        let silent_for = SILENT_FOR * params.pacing.voter_time_factor;
        let keeps_rule = params.terms.keeps(Rule::SecretHasOneHost);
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
                    (new.answered, new.met_at, new.voter) = (old.answered, old.met_at, old.voter)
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
        // Twins stand side by side, in an order that does not depend on which of them has written last.
        entered.sort_by(|one, other| one.rank().cmp(&other.rank()));
        *known = entered;
    }

    /// Records that the host with this secret has answered a question that was sent at `asked_at`. If it was renamed,
    /// it may have an entry under both names for a while.
    pub(crate) fn vouched(&mut self, asked_at: Timestamp, by: &Secret, voter: VoterKind) {
        let known = self.known.iter_mut();
        for known in known.filter(|known| known.contact.secret == *by) {
            known.answered = known.answered.max(Some(asked_at));
            known.voter = voter;
        }
    }
}
