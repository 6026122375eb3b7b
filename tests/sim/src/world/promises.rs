//! Pure: detects when a [`Promise`] is unmet, and measures for how long. It inspects hosts, links
//! and the store's keys, regardless of which faults caused their state.

use std::collections::BTreeMap;
use std::time::Duration;

use vip_core::election::status::LockDelay;
use vip_core::election::voters::{Host, Voters};
use vip_store::entries;

use super::World;
use super::check::CHECK_INTERVAL;
use crate::election::Stop;
use crate::fault::{Fault, Record};
use crate::group::{self, Seat};
use crate::invariants::{Promise, Violation};
use crate::raft::SERVERS;
use crate::request::KEY;

/// How soon a restarted Consul agent must report the check as passing, for the restart not to move
/// the VIP.
const QUICK_RESTART: Duration = Duration::from_secs(15);

/// The currently unmet guarantees, each with its host and the time since when it has been unmet.
pub(super) type Overdue = BTreeMap<(Promise, usize), Duration>;

impl World<'_> {
    pub(super) fn check_promises(&mut self) {
        if !self.schedule.is_shipped {
            return;
        }
        let store = self.cluster.newest();
        let list = store.voters(KEY);
        let mut open = match self.holder(0) {
            // Hazard H25: the host still has the VIP, but no longer leads.
            Some(host) if self.hosts[Seat::first(host)].kernel.is_overdue(self.now) => Vec::new(),
            Some(leader) => self.owed_by_leader(leader, list.as_ref()),
            None => self.owed_without_leader(list.as_ref()),
        };
        open.extend(self.owed_after_restart());
        open.extend(self.owed_by_first_leader());
        open.extend(self.owed_after_lost_record());
        open.extend(self.owed_after_reboot());
        open.extend(self.owed_without_store());
        open.extend(self.owed_with_slow_store());
        self.overdue.retain(|owed, _| open.contains(owed));
        for (promise, host) in open {
            let since = *self.overdue.entry((promise, host)).or_insert(self.now);
            if self.now < since + promise.bound() {
                continue;
            }
            if promise == Promise::LongWaitShows && self.shows_long_wait(host) {
                self.force_failover();
            } else {
                self.violation = Some(Violation::Broken(promise, host));
            }
        }
    }

    /// Returns whether the daemon of a host runs, and is not about to stop.
    pub(super) fn runs(&self, host: usize) -> bool {
        let process = self.hosts[host].process.as_ref();
        process.is_some_and(|process| process.frozen == 0 && !process.is_stopping)
    }

    fn shows_long_wait(&self, host: usize) -> bool {
        let election = self.hosts[Seat::first(host)].election.as_ref();
        let shown = election.and_then(|election| election.machine.status().lock_delay);
        matches!(shown, Some(LockDelay::Unlisted(_)))
    }

    /// Simulates an operator who finds the VIP down, and runs `failover --force`.
    fn force_failover(&mut self) {
        self.tally.saw("failovers forced");
        self.submit_manually(self.cluster.newest().force(KEY));
    }

    fn owed_by_leader(&self, leader: usize, list: Option<&Voters>) -> Vec<(Promise, usize)> {
        let mut open = Vec::from_iter(self.owed_by_dead_port(leader));
        open.extend(self.owed_by_filtered_leader(leader));
        open.extend(self.owed_second_address(leader));
        open.extend(self.owed_to_standbys(leader));
        open.extend(self.owed_to_preferred_host(leader));
        let host_state = &self.hosts[leader];
        if self.hosts[Seat::first(leader)].unfit > 0
            || self.agent_answers(leader) && host_state.check.shows_illness(self.now)
            || self.reaches_store(leader) && host_state.check.is_removed(self.now)
        {
            open.push((Promise::IllLetsGo, leader));
        }
        let others = (0..self.hosts.len()).filter(|host| *host != leader);
        let in_touch = others.filter(|host| {
            self.reaches_store(*host)
                && self.network.talks(leader, *host)
                && self.network.talks(*host, leader)
        });
        // A voter cannot distinguish a cloned host's entry from the leader's, or from its own.
        let is_known_well = |host| self.is_fit(Seat::first(host)) && !self.has_twin(host);
        // Unless a voter frees the lock, a healthy host would have to wait for minutes.
        let can_free = |host| {
            !self.waits_for_kernel(host) && list.is_none_or(|list| self.is_listed(host, list))
        };
        if host_state.plan.has_check_id
            && in_touch.clone().any(can_free)
            && !self.agent_answers(leader)
            && in_touch.clone().any(is_known_well)
        {
            open.push((Promise::StaleStepsDown, leader));
        }
        // A Consul client agent may forward every watch to a frozen server, so that its daemon sees
        // no changes.
        let may_be_blind =
            leader >= SERVERS && self.nodes[..SERVERS].iter().any(|node| node.frozen > 0);
        if !self.is_fit(Seat::first(leader)) || may_be_blind {
            return open;
        }
        open.extend(self.owed_to_passing_hosts(leader, in_touch.clone()));
        open.extend(self.owed_by_sole_voter(leader, list));
        for host in in_touch {
            let is_wanted = self.cluster.leader != Some(host) && !self.has_twin(host);
            if is_wanted && !list.is_some_and(|list| self.is_listed(host, list)) {
                open.push((Promise::EveryDaemonVotes, host));
            }
        }
        if list.is_some_and(|list| !list.hosts.iter().all(|voter| self.exists(voter, list))) {
            open.push((Promise::EveryVoterExists, leader));
        }
        open
    }

    fn owed_without_leader(&self, list: Option<&Voters>) -> Vec<(Promise, usize)> {
        // The lock is still held. Separate bounds cover how long a session may outlive its daemon.
        if self.cluster.newest().holder(KEY).is_some() {
            return Vec::new();
        }
        let hosts = 0..self.hosts.len();
        // A host frees the lock only after its kernel has confirmed that the VIP is removed.
        let can_free = |host| {
            self.reaches_store(host)
                && !self.waits_for_kernel(host)
                && list.is_none_or(|list| self.is_listed(host, list))
        };
        let promise = match hosts.clone().any(can_free) {
            true => Promise::FitHostLeads,
            false => Promise::LongWaitShows,
        };
        hosts
            .filter(|host| self.is_fit(Seat::first(*host)) && self.is_reached(Seat::first(*host)))
            .filter(|host| !self.may_hold_back(Seat::first(*host)))
            .filter(|host| !self.hosts[*host].plan.witness)
            .map(|host| (promise, host))
            .collect()
    }

    /// Returns the unmet guarantee if a quick restart of a Consul agent, as the only fault so far,
    /// has moved or interrupted the VIP.
    fn owed_after_restart(&self) -> Option<(Promise, usize)> {
        let (first, later) = self.schedule.faults.split_first()?;
        let is_quick = matches!(first.fault, Fault::RestartAgent { .. })
            && first.until + CHECK_INTERVAL <= first.at + QUICK_RESTART;
        let is_all = self.now > first.at && later.iter().all(|timed| self.now < timed.at);
        let has_voters = !(0..self.hosts.len()).any(|host| self.has_twin(host));
        let is_kept = self.leader_since(0).is_some_and(|since| since < first.at);
        // A first leader that probes the VIP may not be up yet, and a move by `reclaim-after` is
        // intended.
        let stays = !self.schedule.has_probes && !self.is_reclaimed;
        (stays && is_quick && is_all && has_voters && !is_kept)
            .then_some((Promise::RestartIsFree, self.victims[0]))
    }

    /// Returns the unmet guarantee if a running host still has its previous process's candidate
    /// entry. Applies if the only fault so far is a kill that lost the runtime directory.
    fn owed_after_lost_record(&self) -> Option<(Promise, usize)> {
        let mut faults = self.disturbances();
        let (
            Some(Fault::Kill {
                record: Record::Lost,
                ..
            }),
            None,
        ) = (faults.next(), faults.next())
        else {
            return None;
        };
        let entries = self.cluster.newest().group(KEY).candidates;
        entries.iter().find_map(|entry| {
            let (host, secret) = group::addressee(&entry.contact?);
            (self.hosts[host].process.as_ref()?.secret != secret)
                .then_some((Promise::PredecessorGoes, host))
        })
    }

    pub(super) fn reaches_store(&self, host: usize) -> bool {
        let is_reached = |leader| self.quorum(leader) && self.network.joined(host, leader);
        self.runs(host)
            && self.network.is_calm()
            && !self.is_stranded(host)
            && self.cluster.no_space == 0
            && self.agent_answers(host)
            && self.cluster.leader.is_some_and(is_reached)
    }

    /// Returns whether a host is able to lead (`is_well`), and is allowed to add its VIP.
    pub(super) fn is_fit(&self, seat: Seat) -> bool {
        let election = self.hosts[seat].election.as_ref();
        self.is_well(seat) && election.is_some_and(|election| !election.is_kept_off)
    }

    /// Returns whether a group runs on a host that is healthy, is not drained, reaches the store,
    /// and whose kernel can add a VIP. A paused leader need not be healthy.
    pub(super) fn is_well(&self, seat: Seat) -> bool {
        let (host, seat_state) = (seat.host, &self.hosts[seat]);
        let drain = entries::drain_key(self.key(seat), &self.identity(host).value());
        self.reaches_store(host)
            && !self.hosts[host].locks.are_held()
            && (seat_state.unfit == 0
                || self.schedule.surroundings.is_maintenance
                    && self.is_paused_leader(seat) == Some(true))
            && !seat_state.kernel.has_foreign_address
            && seat_state
                .election
                .as_ref()
                .is_some_and(|election| election.stop == Stop::No)
            && self.hosts[host].check.passes_or_warns(self.now)
            && !self.cluster.newest().has_key(&drain)
    }

    pub(super) fn has_twin(&self, host: usize) -> bool {
        let name = self.identity(host).name;
        (0..self.hosts.len()).any(|other| other != host && self.identity(other).name == name)
    }

    /// Returns whether a daemon is running for an entry of the voter list. A renamed host may be
    /// listed under its old name until it reaches the store, or under both names.
    fn exists(&self, voter: &Host, list: &Voters) -> bool {
        let host = voter
            .address
            .and_then(|address| group::host_at(address.ip()));
        host.is_some_and(|host| {
            self.runs(host)
                && self.identity(host).machine == voter.machine
                && (self.is_listed(host, list) || !self.reaches_store(host))
        })
    }
}
