//! Pure: the getters through which the rest of the daemon reads the state of a group's election.

use alloc::string::String;
use alloc::vec::Vec;
use core::net::IpAddr;

use super::probes::new_addresses::NewAddresses;

use super::roles::standby::Standby;
use super::voters::support::VOTER_TIMEOUT;
use super::{Machine, State};
use crate::election::status::{Holder, Phase, Status, StepDownReason, VoterSupport};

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
                .filter(|_| core.may_take_lock()),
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
            hook: core.hooks.current(),
            pause: core.pause_status(),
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

    /// Returns why this leader steps down, while that step-down waits for a hook.
    pub fn pending_step_down(&self) -> Option<&StepDownReason> {
        self.core.leaving.as_ref().map(|leaving| &leaving.reason)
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

    /// Returns the names of the hosts that are connected to the store, but have sent this host no
    /// UDP datagram for a long time.
    ///
    /// A leader checks the candidates and witnesses, which should reply to its heartbeats. A
    /// standby checks only the leader, which should send them.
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
    /// [`ProbeForHolder`](super::Action::ProbeForHolder) can tell an old leader from an unrelated
    /// machine.
    ///
    /// An unrelated machine that has only some of the VIPs does not block a takeover. For example,
    /// if a printer uses one of two VIPs, this host may lead, but the caller must add only the
    /// other VIP.
    ///
    /// Returns `None` to turn this exception off during a migration, while keepalived or a similar
    /// program may still have the VIPs on another machine.
    pub fn hosts_if_duplicates(&self) -> Option<Vec<IpAddr>> {
        (!self.core.may_have_conflicting_host()).then(|| self.core.old_holder.hosts())
    }

    /// Returns how many standbys probe the leader's VIP before this host does, and how many
    /// standbys the group has.
    pub fn rank_among_standbys(&self, leader: Option<&Holder>) -> (u32, u32) {
        let own = self.core.params.value.as_str();
        let (mut rank, mut standbys) = (0, 0);
        for other in self.core.group.host_values().filter(|host| *host != own) {
            // Count every other host. That wrongly includes the leader and leaves out this standby,
            // so the two errors cancel out.
            standbys += 1;
            rank += u32::from(other < own && leader.is_some_and(|leader| leader.value != other));
        }
        (rank, standbys)
    }

    /// Returns the newly configured VIPs that the group does not use yet, and the progress of
    /// checking that no other machine has them.
    pub fn new_addresses(&self) -> &NewAddresses {
        self.core.new_addresses.addresses()
    }
}
