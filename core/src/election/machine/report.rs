//! Pure: the state that the election machine reports to the rest of the daemon.

use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;

use super::probes::new_addresses::NewAddresses;

use super::roles::standby::Standby;
use super::voters::support::VOTER_TIMEOUT;
use super::{Machine, State};
use crate::election::status::{Holder, Phase, Status, VoterSupport};

impl Machine {
    /// Returns the state of the machine, as other parts of the daemon see it.
    pub fn status(&self) -> Status {
        let session = self.state.live_session();
        let (core, notes, leads) = (&self.core, &self.core.notes, self.leads());
        let standby = self.member.standby().filter(|_| self.takes_part());
        let hold_down = core.flaps.hold_down().filter(|_| !leads);
        let vouches_for = standby.and_then(|standby| standby.vouches_for(core, self.now));
        let holder = standby.and_then(Standby::holder);
        let holder = holder.filter(|holder| Some(&holder.session) != self.session().as_ref());
        Status {
            phase: match (self.lease(), &self.state) {
                (Some(lease), _) => Phase::Leading(lease),
                (None, State::Adopting(_)) => Phase::Adopting,
                (None, State::Clearing) => Phase::Clearing,
                (None, State::Preflight(_)) => Phase::Preflight,
                (None, State::Joining(_)) => Phase::Joining,
                (None, State::InSession(_)) => Phase::Standby,
                (None, State::Resigning(_)) => Phase::Resigning,
                (None, State::Stopped(outcome)) => Phase::Stopped(outcome.clone()),
            },
            session: self.session(),
            address_answers: core.reachability.address_answers(holder.as_ref()),
            unanswered: core.reachability.unanswered().filter(|_| leads),
            came_unanswered: leads && core.reachability.came_unanswered(),
            occupant: core
                .first_leader
                .occupant()
                .filter(|_| core.would_lead_first()),
            old_holder: core
                .old_holder
                .blocking_holder(self.now, core.longest_wait())
                .filter(|_| core.may_lead()),
            mismatch: core.group.mismatch(&core.params),
            holder,
            vouches_for: vouches_for.clone(),
            step_down_reason: core.departure.reason().cloned(),
            blocker: core.blocker().or(hold_down).cloned(),
            was_blocked: core.blocker().is_none() && hold_down.is_some(),
            is_prepared: standby.is_some_and(|standby| standby.is_prepared(core, self.now)),
            lock_delay: standby
                .and_then(|standby| standby.lock_delay(core, self.now))
                .filter(|_| vouches_for.is_none() && !leads),
            problem: core.problems.worst().cloned(),
            not_a_lock: standby
                .and_then(Standby::not_a_lock)
                .filter(|_| !core.history.was_lock(&core.params.lease_params))
                .cloned(),
            overwritten: notes.overwritten,
            health: core.fitness(),
            drained: core.is_drained(),
            candidate: session.is_some_and(|session| session.candidacy.registered)
                && !core.params.options.witness,
            lost: core.problems.lost_features().clone(),
            is_address_left: core.vip.is_left_behind(),
            handed_to: notes.handed_to.clone(),
            predecessor: core.sessions.predecessor().cloned(),
            twin: core.identity.twin(),
            refused_request: notes.refused_request.clone(),
            refused_move: notes.refused_move.clone(),
            deposed: notes.deposed.clone(),
            cut_off: core.connectivity.is_cut_off(),
            voter_support: self.voter_support(),
            unreachable_hosts: self.unreachable_hosts(),
            long_lease_reason: core.voter_support.long_lease_reason().filter(|_| leads),
        }
    }

    /// Returns which voters extend this host's lease, if it leads and manages the VIP.
    fn voter_support(&self) -> Option<VoterSupport> {
        let core = &self.core;
        let (own, needed) = match (&core.sessionless, self.state.live_session()) {
            (Some(carried), _) => (&carried.session, true),
            (None, session) => (
                &session?.id,
                self.member.leading()?.stands_on_voters(self.now),
            ),
        };
        let shown = || {
            core.voter_support
                .shown(self.now, &core.params, &core.list_basis(own), needed)
        };
        core.params.lease_params.is_managed().then(shown)
    }

    /// Returns the hosts that reach the store, but have not been heard by UDP for a long time. For
    /// a leader, these are the hosts that do not reply to its heartbeats. For a standby, it is the
    /// leader.
    fn unreachable_hosts(&self) -> Vec<String> {
        let (core, now) = (&self.core, self.now);
        let sends_vouch_requests =
            core.params.options.machine.is_some() && core.identity.contact().is_some();
        let silent_for = VOTER_TIMEOUT * core.params.pacing.voter_time_factor;
        match self.member.leading().map(|leading| leading.tenure.since()) {
            Some(since) if sends_vouch_requests => {
                core.voter_support
                    .unreachable_hosts(now, since, &core.params)
            }
            // The leader sends no heartbeats to a host that has published no address for them.
            None if core.identity.contact().is_some() => {
                Vec::from_iter(core.listener.unheard_leader(now, silent_for, &core.group))
            }
            Some(_) | None => Vec::new(),
        }
    }

    /// Returns the IP addresses of the group's known hosts, so that
    /// [`ProbeForHolder`](super::Action::ProbeForHolder) can tell them from outside machines.
    ///
    /// For example, a group has two VIPs, and an unrelated server uses one of them. That server
    /// does not block a takeover, but the caller must not add the duplicated VIP.
    ///
    /// Returns `None` if an outside machine must block the takeover too. That is so while the
    /// program that managed the VIPs before, such as keepalived, may still be running.
    pub fn hosts_if_duplicates(&self) -> Option<Vec<IpAddr>> {
        (!self.core.may_have_conflicting_host()).then(|| self.core.old_holder.hosts())
    }

    /// Returns how many standbys probe the leader's VIP before this host does, and how many
    /// standbys the group has.
    pub fn rank_among_standbys(&self, leader: Option<&Holder>) -> (u32, u32) {
        let own = self.core.params.value.as_str();
        let (mut rank, mut standbys) = (0, 0);
        for other in self.core.group.host_values().filter(|host| *host != own) {
            // The loop skips this host and includes the leader, so the total equals the number of
            // standbys.
            standbys += 1;
            rank += u32::from(other < own && leader.is_some_and(|leader| leader.value != other));
        }
        (rank, standbys)
    }

    /// Returns the VIPs that are new to the group, and the state of their wait.
    pub fn new_addresses(&self) -> &NewAddresses {
        self.core.new_addresses.addresses()
    }
}
