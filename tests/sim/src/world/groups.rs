//! Pure: how the groups of a daemon start and end, and how they learn their health.

use std::net::IpAddr;
use std::time::Duration;

use vip_core::election::health::Health;
use vip_core::election::lease::LeaseParams;
use vip_core::election::lock::{ConfirmedLock, LockState};
use vip_core::election::machine::{Machine, Options, Params};
use vip_core::election::pacing::Pacing;
use vip_core::election::peer::GroupId;
use vip_core::election::rules::Rule;
use vip_core::election::session::SessionId;
use vip_core::election::session_record::PreviousSession;
use vip_core::election::store_nouns::StoreNouns;
use vip_core::sharing::{LocalGroupId, SessionClass};
use vip_core::vip::announce::Announcing;
use vip_core::vip::reconcile::Reconciler;

use super::lone_leader::LeaderOnlyState;
use super::{Event, World};
use crate::election::{Election, Stop};
use crate::group::{self, Seat};
use crate::invariants::is_unused;
use crate::kernel::Setup;
use crate::process::STOP_TIMEOUT;
use crate::rules::ModelRule;
use crate::schedule::HostPlan;
use crate::trace::Who;

pub(super) const ADDRESS: IpAddr = group::virtual_ip(1);

/// How soon a group that has ended is started again, if it is in the configuration.
const RESTART_PAUSE: Duration = Duration::from_millis(10);

impl World<'_> {
    /// Starts and stops groups to match the configuration, and runs their drivers.
    pub(super) fn reload(&mut self, host: usize) {
        let mut new = Vec::new();
        for seat in self.seats_on(host) {
            let (id, before) = (LocalGroupId(self.number()), self.before(seat));
            let host_state = &mut self.hosts[host];
            let Some(process) = host_state
                .process
                .as_mut()
                .filter(|process| process.frozen == 0)
            else {
                return;
            };
            let is_wanted = host_state.seats[seat.group].removed == 0 && !process.is_stopping;
            match &mut host_state.seats[seat.group].election {
                Some(election) if !is_wanted && election.stop == Stop::No => {
                    election.stop = Stop::Requested;
                    let id = election.id;
                    self.after(STOP_TIMEOUT, Event::GroupTooLong { seat, id });
                }
                None if is_wanted => {
                    let class = SessionClass(self.schedule.session_classes[seat.group]);
                    process.groups.insert(id, seat.group);
                    process
                        .sharing
                        .enter(id, process.plan.key(seat.group), class, &before);
                    new.push((seat, id, before));
                }
                Some(_) | None => {}
            }
        }
        // Register all groups with `Sharing` before any of them makes a store call.
        for (seat, id, before) in new {
            self.start_group(seat, id, before);
        }
        self.pump(host);
    }

    /// Returns the lease parameters of a daemon with this configuration.
    pub(super) fn lease_params(&self, plan: &HostPlan) -> LeaseParams {
        let lease_params = plan
            .lease_params()
            .with_unlisted_wait(self.schedule.unlisted_wait());
        // An elector that ignores voters does not repair a lock that an operator has overwritten.
        let missing = plan.ignores_voters.then_some(Rule::GuardIsRestored);
        missing
            .or(self.game.broken)
            .map_or(lease_params, |rule| lease_params.breaking(rule))
    }

    fn start_group(&mut self, seat: Seat, id: LocalGroupId, before: PreviousSession) {
        let host = seat.host;
        let Some(process) = &self.hosts[host].process else {
            return;
        };
        let (plan, secret, process) = (process.plan, process.secret, process.number);
        if plan.unknown {
            let pause = self.millis(20, 800);
            self.after(pause, Event::Probe { host, process });
        }
        self.trace.log(self.now, Who::Seat(seat), || {
            format!("the group starts, before it: {before:?}")
        });
        let params = Params {
            lease_params: self.lease_params(&plan),
            value: plan.identity.value(),
            session_name: format!("p{}", id.0),
            group: GroupId(seat.group as u64 + 1),
            previous_session: before.clone(),
            confirmed_lock: self.proven(seat),
            options: self.options(seat, &plan, secret),
            pacing: self.pacing(&plan).into(),
            nouns: &StoreNouns::CONSUL,
        };
        let knows_of_leader = params
            .confirmed_lock
            .as_ref()
            .is_some_and(|confirmation| !is_unused(&confirmation.read.state));
        let (first, local) = (
            params.first_desired_state(),
            self.hosts[host].clock.read(self.now),
        );
        let (machine, actions) = Machine::start(params, local, self.draw.u64(..));

        let reconciler = Reconciler::new(Announcing::of(ADDRESS));
        let mut election = Election::new(
            id,
            self.now,
            machine,
            reconciler,
            first,
            &self.addresses(seat),
            &plan,
        );
        election.first_wait.knows_of_leader = knows_of_leader;
        match before {
            PreviousSession::Nothing => {}
            PreviousSession::Leftover { .. } => self.tally.saw("starts after a leftover session"),
            PreviousSession::Adoptable { session, .. } => {
                election.adopts = Some(session);
                self.tally.saw("starts with a session to adopt");
            }
        }
        let seat_state = &mut self.hosts[seat];
        seat_state.holder_probe = None;
        seat_state.lone = LeaderOnlyState::default();
        seat_state.known_lock_delay = plan.lock_delay;
        seat_state.kernel.fence.join();
        seat_state.kernel.setup = Setup {
            has_fence: plan.has_fence,
            address_lifetime: plan.address_lifetime,
            broken: self.game.broken_kernel_rule(),
            hides_copy: self.game.broken_in_model == Some(ModelRule::NoHandoverBesideCopy),
        };
        seat_state.election = Some(election);
        self.inherit_hooks(seat);
        self.apply_desired_state(seat);
        self.do_all(seat, actions);
        self.schedule_vip_task(seat, Duration::ZERO);
        if self.schedule.surroundings.probes_leader || plan.shared_address.is_some() {
            let pause = self.millis(0, 1_000);
            self.after(pause, Event::Second { seat, id });
        }
    }

    fn options(&self, seat: Seat, plan: &HostPlan, secret: u64) -> Options {
        Options {
            priority: plan.priority,
            preempt_after: plan.preempt_after,
            liveness_ttl: plan.liveness_ttl,
            peer_interval: plan.peer_interval,
            first_contact: plan.contact(seat.host, secret),
            machine: plan.vouches().then_some(plan.identity.machine),
            witness: plan.witness,
            vips: plan.named_addresses().into(),
            probes: self.schedule.has_probes,
            probes_before_adding: !plan.ignores_voters,
            new_address_check: plan.shared_address.map(|_| self.new_address_check()),
            has_long_lifetime: plan.address_lifetime > 0,
            candidates: plan.candidates,
            health: match plan.unknown || plan.has_check_id {
                true => Health::Unknown,
                false => self.fitness(seat),
            },
            may_be_paused: self.schedule.surroundings.has_pauses,
            hooks: self.schedule.surroundings.hooks,
            ..Options::default()
        }
    }

    /// Returns whether a daemon represents a process with very many groups. Such a process has no
    /// fence, so several groups without a fence simulate it.
    pub(super) const fn is_large(&self, plan: &HostPlan) -> bool {
        self.groups.len() > 1 && !plan.has_fence
    }

    pub(super) const fn pacing(&self, plan: &HostPlan) -> Pacing {
        let usual = match (self.groups.len(), self.is_large(plan)) {
            (1, _) => return Pacing::SINGLE,
            (_, false) => Pacing::SEVERAL,
            (_, true) => Pacing::LARGE,
        };
        Pacing {
            confirm_slots: 4,
            ..usual
        }
    }

    fn proven(&mut self, seat: Seat) -> Option<ConfirmedLock> {
        let (confirmation, boot) = self.hosts[seat].confirmed_lock.take()?;
        let is_valid = boot == self.hosts[seat.host].boot
            && matches!(confirmation.read.state, LockState::Abandoned { .. });
        if is_valid {
            self.tally
                .saw("locks that were proven abandoned before the group ran");
        }
        is_valid.then_some(confirmation)
    }

    pub(super) fn group_too_long(&mut self, seat: Seat, id: LocalGroupId) {
        if self.hosts[seat]
            .election
            .as_ref()
            .is_none_or(|election| election.id != id)
        {
            return;
        }
        if self.hosts[seat.host].is_awake() {
            self.tally.saw("stops that took too long");
            self.depart(seat);
        } else {
            self.after(STOP_TIMEOUT, Event::GroupTooLong { seat, id });
        }
    }

    /// Removes a group that has ended. A process ends with its only group, or with its last one if
    /// it stops.
    pub(super) fn depart(&mut self, seat: Seat) {
        let host = seat.host;
        let host_state = &mut self.hosts[host];
        let (Some(process), Some(election)) = (
            &mut host_state.process,
            host_state.seats[seat.group].election.take(),
        ) else {
            return;
        };
        process.sharing.depart(election.id);
        process.departures.push(self.now);
        if host_state.seats.len() == 1
            || process.is_stopping && host_state.seats.iter().all(|seat| seat.election.is_none())
        {
            self.die(host);
        } else {
            self.after(RESTART_PAUSE, Event::Reload { host });
        }
    }

    /// Returns the first VIP in the configuration of a host's daemon.
    pub(super) fn address_of(&self, seat: Seat) -> IpAddr {
        let last = self.hosts[seat.host].running_plan().shared_address;
        last.map_or(ADDRESS, group::virtual_ip)
    }

    /// Returns the session that a group uses.
    pub(super) fn session(&self, seat: Seat) -> Option<SessionId> {
        self.hosts[seat].election.as_ref()?.machine.status().session
    }

    /// Returns the result that the daemon's health checks would have now.
    fn fitness(&self, seat: Seat) -> Health {
        if self.hosts[seat].unfit > 0 {
            return Health::Bad("unfit".into());
        }
        let process = self.hosts[seat.host].process.as_ref();
        let checked = process.map_or(Health::Good, |process| process.checked.clone());
        match checked == Health::Good && self.hosts[seat].preferred_check.fails() {
            true => Health::Failing {
                reason: "preferred check".into(),
                interval: Some(self.preferred_check_interval()),
            },
            false => checked,
        }
    }

    /// Handles the first health check of a group that was just started.
    pub(super) fn probed(&mut self, host: usize, number: u64) {
        let process = self.hosts[host].process.as_ref();
        if process.is_some_and(|process| process.number == number) {
            self.probe(host);
        }
    }

    /// Gives the current health of a host to its groups.
    pub(super) fn probe(&mut self, host: usize) {
        for seat in self.seats_on(host) {
            let health = self.fitness(seat);
            if let Some(election) = &mut self.hosts[seat].election {
                election.health = Some(health);
            }
        }
        self.pump(host);
    }
}
