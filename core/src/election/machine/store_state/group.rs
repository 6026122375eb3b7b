//! Pure: this host's cached view of its group, such as which hosts are candidates for leadership,
//! and since when. It comes from the last read of the group's keys in the store.
//!
//! Invariant: only a read changes the cache, and safety does not depend on it being current. A
//! handover checks in the same transaction that the successor is still a candidate. And a host that
//! gets the lock confirms that with the store before it leads.

mod agreement;
pub(crate) mod check_skew;

use alloc::borrow::ToOwned;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::net::IpAddr;
use core::time::Duration;

use self::check_skew::CheckSkew;
use super::removed::Tombstones;

use crate::election::candidate::{
    Candidate, Demotion, GroupRead, Member, NamedVips, Request, rank,
};
use crate::election::machine::Params;
use crate::election::peer::GroupId;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;
use crate::election::voters::VotersRead;

/// For how long a candidate still gets datagrams after its entry is gone.
const GONE_CANDIDATE_GRACE: Duration = Duration::from_secs(5);

/// The time window in which a host's registrations as a candidate are counted, to detect flapping.
const SETTLING: Duration = Duration::from_secs(10 * 60);

/// How many times a host must have become a candidate within `SETTLING` to be considered flapping.
const RESTLESS: usize = 3;

/// A host that is a candidate again within this time has only changed its session, as after a
/// handover or a reload, and is not considered flapping.
const SESSION_CHANGE: Duration = Duration::from_secs(1);

/// This host's cached copy of the group's keys in the store, such as the candidate entries and the
/// voter list. These keys all have the trigger key as their prefix.
#[derive(Debug, Default)]
pub(crate) struct Group {
    candidates: Vec<Candidate>,
    /// The witnesses: hosts that help to extend the leader's lease by answering heartbeats, but
    /// never lead.
    witnesses: Vec<Candidate>,
    /// The hosts that are neither candidates nor witnesses, and when that list last changed (`None`
    /// before the first read).
    members: Vec<Member>,
    members_since: Option<Timestamp>,
    /// When each candidate was first seen, by its session.
    since: Vec<(SessionId, Timestamp)>,
    /// Which hosts have recently become candidates, and when. A flapping host appears [`RESTLESS`]
    /// times.
    arrivals: Vec<(String, Timestamp)>,
    /// The candidates whose entry is gone, and since when. They still get datagrams for a while.
    gone: Vec<(Candidate, Timestamp)>,
    request: Option<Request>,
    /// The trigger values of the hosts that must not lead.
    drained: BTreeSet<String>,
    voters: Option<VotersRead>,
    vips: NamedVips,
    /// The VIPs of the last leader, if one is known. Empty if that leader has not published its
    /// VIPs.
    leader_vips: Option<Arc<[IpAddr]>>,

    tombstones: Tombstones,
    check_skew: CheckSkew,
}

impl Group {
    pub(crate) fn record_tombstones(&mut self, read: &GroupRead, own_vips: &[IpAddr]) {
        self.tombstones = Tombstones::new(read, own_vips);
    }

    pub(crate) fn update(&mut self, now: Timestamp, read: GroupRead) {
        let (candidates, voters, members) = (read.candidates, read.voters, read.members);
        self.arrivals.retain(|(_, at)| now < *at + SETTLING);
        // A host stays a candidate while its `prefer` check fails or its vip-manager is stopped.
        // When it has recovered, treat the host as a candidate that has just arrived.
        for entry in candidates
            .iter()
            .filter(|entry| Demotion::of(entry.priority).is_none())
        {
            let was_demoted = |was: &Candidate| {
                was.session == entry.session && !Demotion::of(was.priority).is_none()
            };
            if self.candidates.iter().any(was_demoted) {
                self.since.retain(|(of, _)| *of != entry.session);
            }
        }
        if !self.since.is_empty() {
            let new = candidates
                .iter()
                .filter(|candidate| self.since_of(&candidate.session).is_none())
                .filter(|candidate| !self.has_only_changed_session(now, candidate));
            let new: Vec<_> = new.map(|one| &one.value).collect();
            for value in new {
                self.record_arrival(now, value);
            }
        }
        let since = |candidate: &Candidate| {
            let session = candidate.session.clone();
            let since = self.since_of(&session).unwrap_or(now);
            (session, since)
        };
        self.since = candidates.iter().map(since).collect();
        let listed = |other: &Candidate| candidates.iter().any(|one| one.session == other.session);
        self.gone
            .retain(|(one, left)| now < *left + GONE_CANDIDATE_GRACE && !listed(one));
        let leaving = core::mem::take(&mut self.candidates);
        let leaving = leaving.into_iter().filter(|one| !listed(one));
        self.gone.extend(leaving.map(|one| (one, now)));
        self.candidates = candidates;
        self.request = read.request;
        self.drained = read.drained.into_iter().collect();
        self.vips = read.vips;
        if voters.is_some() && voters != self.voters {
            self.leader_vips = Some(Arc::clone(&self.vips.of_list));
        }
        self.voters = voters;
        self.witnesses = read.witnesses;
        if self.members_since.is_none() || self.members != members {
            self.members_since = Some(now);
            self.members = members;
        }
    }

    /// Returns whether the group has the maximum number of candidates or, with `of_witnesses`, of
    /// witnesses.
    pub(crate) fn is_full(&self, of_witnesses: bool) -> bool {
        let listed = match of_witnesses {
            true => &self.witnesses,
            false => &self.candidates,
        };
        listed.len() >= GroupRead::MAX_CANDIDATES
    }

    /// Returns the host names of all candidates and other members of the group.
    pub(crate) fn host_values(&self) -> impl Iterator<Item = &str> {
        let candidates = self.candidates.iter().map(|one| one.value.as_str());
        candidates.chain(self.members.iter().map(|one| one.value.as_str()))
    }

    /// Returns the registrations that a session holds: those of the candidates and the witnesses.
    pub(crate) fn held_entries(&self) -> impl Iterator<Item = &Candidate> {
        self.candidates.iter().chain(&self.witnesses)
    }

    /// Returns whether the group has a candidate that is not drained, apart from the two hosts
    /// named in `values`.
    pub(crate) fn has_candidate_except(&self, values: [&str; 2]) -> bool {
        self.fit().any(|one| !values.contains(&one.value.as_str()))
    }

    /// Returns whether `new` is a host that has merely replaced its session: it was a candidate
    /// with another session until a moment ago.
    ///
    /// This does not count as flapping. A host gets a new session after each handover, so a few
    /// switchovers would otherwise make every host look unstable.
    fn has_only_changed_session(&self, now: Timestamp, new: &Candidate) -> bool {
        let gone = self.gone.iter();
        let just_gone = gone.filter(|(_, left)| now < *left + SESSION_CHANGE);
        let mut known = self.candidates.iter().chain(just_gone.map(|(one, _)| one));
        known.any(|one| one.value == new.value && one.session != new.session)
    }

    fn record_arrival(&mut self, now: Timestamp, value: &str) {
        let oldest = self.arrivals.iter().position(|(host, _)| host == value);
        if let Some(oldest) = oldest.filter(|_| self.is_restless(value)) {
            self.arrivals.remove(oldest);
        }
        self.arrivals.push((value.to_owned(), now));
    }

    pub(crate) fn since_of(&self, session: &SessionId) -> Option<Timestamp> {
        let mut since = self.since.iter();
        since.find(|(of, _)| of == session).map(|(_, since)| *since)
    }

    pub(crate) fn voters(&self) -> Option<&VotersRead> {
        self.voters.as_ref()
    }

    pub(crate) fn request(&self) -> Option<&Request> {
        self.request.as_ref()
    }

    /// Returns all candidates except the one with this session.
    pub(crate) fn others(&self, own: &SessionId) -> impl Iterator<Item = &Candidate> {
        self.candidates
            .iter()
            .filter(move |candidate| candidate.session != *own)
    }

    /// Returns the hosts that get our datagrams: the other candidates and the witnesses.
    ///
    /// That includes candidates whose entry has just disappeared. They may not know that yet, and
    /// would consider this leader dead if its heartbeats stopped.
    pub(crate) fn datagram_receivers(
        &self,
        now: Timestamp,
        own: &SessionId,
    ) -> impl Iterator<Item = &Candidate> {
        let gone = self
            .gone
            .iter()
            .filter(move |(one, left)| now < *left + GONE_CANDIDATE_GRACE && one.session != *own);
        let witnesses = self.witnesses.iter().filter(|one| one.session != *own);
        self.others(own)
            .chain(gone.map(|(one, _)| one))
            .chain(witnesses)
    }

    /// Returns the entries of all candidates and witnesses, except the entry of the session `own`.
    pub(crate) fn other_voters(&self, own: &SessionId) -> impl Iterator<Item = &Candidate> {
        self.held_entries().filter(move |one| one.session != *own)
    }

    pub(crate) fn is_drained(&self, value: &str) -> bool {
        self.drained.contains(value)
    }

    /// Returns the candidates that may lead. A drained host may still have an entry, until it
    /// learns that it is drained.
    pub(crate) fn fit(&self) -> impl Iterator<Item = &Candidate> {
        self.candidates
            .iter()
            .filter(|candidate| !self.is_drained(&candidate.value))
    }

    pub(crate) fn fit_others(&self, own: &SessionId) -> impl Iterator<Item = &Candidate> {
        self.fit()
            .filter(move |candidate| candidate.session != *own)
    }

    pub(crate) fn by_session(&self, session: &SessionId) -> Option<&Candidate> {
        self.held_entries()
            .find(|candidate| candidate.session == *session)
    }

    /// Returns whether a host is flapping, that is, has recently become a candidate `RESTLESS`
    /// times. A host that was just set up and then restarted once is not.
    pub(crate) fn is_restless(&self, value: &str) -> bool {
        let arrivals = self.arrivals.iter().filter(|(host, _)| host == value);
        arrivals.count() >= RESTLESS
    }

    /// Returns how many other candidates rank above a host that publishes `priority`.
    pub(crate) fn better(&self, own: &SessionId, priority: i32) -> u32 {
        let better = self
            .fit_others(own)
            .filter(|candidate| rank(candidate.priority) > rank(priority));
        better.count().try_into().unwrap_or(u32::MAX)
    }

    /// Returns how many other candidates with the same priority go before this host. The order is
    /// pseudo-random: it differs between groups, but all hosts compute the same one.
    pub(crate) fn ahead(&self, own: &SessionId, value: &str, priority: i32, group: GroupId) -> u32 {
        let own_draw = draw(group, value);
        let ahead = self.fit_others(own).filter(|candidate| {
            candidate.priority == priority && draw(group, &candidate.value) < own_draw
        });
        ahead.count().try_into().unwrap_or(u32::MAX)
    }

    /// Returns the entries of the hosts that are neither candidates nor witnesses.
    pub(crate) fn members(&self) -> &[Member] {
        &self.members
    }

    /// Returns when the list of member entries last changed. Returns `None` before the first read.
    pub(crate) const fn members_since(&self) -> Option<Timestamp> {
        self.members_since
    }

    pub(crate) const fn tombstones(&self) -> &Tombstones {
        &self.tombstones
    }

    /// Returns whether the candidate named `value` is configured with a different set of VIPs than
    /// this host.
    pub(crate) fn knows_other_addresses_of(&self, value: &str, params: &Params) -> bool {
        let mut all = self.candidates.iter();
        all.any(|one| one.value == value && params.has_other_addresses(one))
    }

    pub(crate) fn member(&self, value: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.value == value)
    }

    /// Returns the VIPs that the host with this session has advertised in the store.
    pub(crate) fn vips_of(&self, session: &SessionId) -> Arc<[IpAddr]> {
        self.vips.of(session)
    }

    pub(crate) const fn check_skew(&self) -> &CheckSkew {
        &self.check_skew
    }

    /// Records whether the leader's health check is failing (`health-mode: prefer`). Does nothing
    /// if this host is the leader.
    pub(crate) fn record_leader_health(&mut self, holder: &SessionId, own_value: &str) {
        let mut entries = self.candidates.iter().chain(&self.witnesses);
        let leader = entries.find(|entry| entry.session == *holder);
        if let Some(leader) = leader.filter(|leader| leader.value != own_value) {
            self.check_skew.record_leader(leader);
        }
    }
}

/// Returns a deterministic pseudo-random number for a pair of a group and a host.
fn draw(group: GroupId, value: &str) -> u64 {
    let mix = |sum: u64| (sum ^ (sum >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let add = |sum, byte| mix(sum ^ u64::from(byte));
    mix(value.bytes().fold(group.0, add))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn only_last_three_join_times_of_a_flapping_host_are_remembered() {
        let mut group = Group::default();
        let at = |second| Timestamp::from_boot(Duration::from_secs(second));
        group.record_arrival(at(0), "db1");
        for second in 1..=100 {
            group.record_arrival(at(second), "db2");
        }
        let kept = group.arrivals.iter().map(|(_, at)| *at);
        assert_eq!(Vec::from_iter(kept), [0, 98, 99, 100].map(at));
    }

    #[test]
    fn tie_break_between_hosts_spreads_leadership_evenly_across_groups() {
        let mut first: BTreeMap<&str, u32> = BTreeMap::new();
        for group in 0..3_000 {
            let hosts = ["db1", "db2", "db3"];
            let host = hosts
                .into_iter()
                .min_by_key(|host| draw(GroupId(group), host));
            *first.entry(host.unwrap()).or_default() += 1;
        }
        assert!(
            first.values().all(|count| (900..1_100).contains(count)),
            "{first:?}"
        );
    }
}
