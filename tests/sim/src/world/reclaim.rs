//! Pure: models a standby with `reclaim-after`, which checks once a second whether to request a
//! switchover, as `daemon::moves` does.

use std::sync::Arc;
use std::time::Duration;

use vip_core::election::call::Answer;
use vip_core::election::machine::Event as Input;
use vip_core::election::moves::{self, Standing};
use vip_core::election::status::StepDownReason;
use vip_store::entries;

use super::World;
use crate::group::Seat;
use crate::invariants::{Promise, Violation};
use crate::replica::Command;
use crate::rules::ModelRule;

/// The minimum time for which a host must not reclaim the leadership after its lease expired. The
/// manual says 10 s, and clocks drift.
const REST: Duration = Duration::from_millis(9_900);

/// What a daemon remembers for `reclaim-after`.
#[derive(Debug, Default)]
pub(crate) struct Reclaim {
    timer: moves::Reclaim,
    ready: Arc<[(String, i32)]>,
    /// The true times at which the daemon's leases expired.
    expiries: Vec<Duration>,
}

impl Reclaim {
    /// Stores the undrained candidates from each read of the group, as the daemon's status snapshot
    /// does.
    pub(super) fn see(&mut self, input: &Input) {
        if let Input::Completed {
            result: Ok(Answer::Group(group)),
            ..
        } = input
        {
            let ready = group
                .candidates
                .iter()
                .filter(|candidate| !group.drained.contains(&candidate.value));
            self.ready = ready
                .map(|candidate| (candidate.value.clone(), candidate.priority))
                .collect();
        }
    }
}

impl World<'_> {
    /// Records whether a host stopped leading because its lease expired, or by a switchover to a
    /// host of higher priority. Only such a switchover is allowed for a leader that must otherwise
    /// keep the VIP.
    pub(super) fn record_step_down(&mut self, seat: Seat) {
        let reclaims = self.schedule.surroundings.reclaim_after.is_some();
        let Some(election) = self.hosts[seat].election.as_mut().filter(|_| reclaims) else {
            return;
        };
        let ending = election.machine.status().step_down_reason;
        if ending == Some(StepDownReason::LeaseExpired) {
            election.reclaim.expiries.push(self.now);
        }
        self.is_reclaimed = self.hosts.iter().any(|host| {
            host.plan.priority > self.hosts[seat.host].plan.priority
                && ending == Some(StepDownReason::Switchover(host.plan.identity.value()))
        });
        if self.is_reclaimed {
            self.staying.clear();
        }
    }

    /// Writes a switchover request for this host if `reclaim-after` calls for one, and the store is
    /// reachable.
    pub(super) fn reclaim(&mut self, seat: Seat) {
        let (plan, key) = (*self.hosts[seat.host].running_plan(), self.key(seat));
        let (now, broken) = (
            self.hosts[seat.host].clock.read(self.now),
            self.game.broken_in_model,
        );
        let after = self.schedule.surroundings.reclaim_after;
        let after = after.filter(|_| broken != Some(ModelRule::PreferredHostReclaims));
        let Some(election) = self.hosts[seat]
            .election
            .as_mut()
            .filter(|_| after.is_some())
        else {
            return;
        };
        let Reclaim {
            timer,
            ready,
            expiries,
        } = &mut election.reclaim;
        let counts_expiries = broken != Some(ModelRule::ReclaimRestsAfterExpiry);
        let standing = Standing {
            priority: plan.priority,
            ready: Arc::clone(ready),
            expired_leases: expiries.len() as u32 * u32::from(counts_expiries),
            ..Standing::of(key, &plan.identity.value(), &election.machine.status())
        };
        if timer.due(now, after, &[standing]).is_empty() {
            return;
        }
        if expiries.last().is_some_and(|at| self.now < *at + REST) {
            self.violation = Some(Violation::EarlyReclaim(seat.host));
        }
        self.tally.saw(match expiries.is_empty() {
            true => "reclaims",
            false => "reclaims after a rest",
        });
        let request = entries::request_key(key);
        if self.is_fit(seat) && !self.cluster.newest().has_key(&request) {
            self.submit_manually(Command::Put(request, plan.identity.value()));
        }
    }

    /// Returns the unmet guarantee if a fit host has a higher priority than the leader. Applies
    /// only if all faults so far hit that host, and its lease expired at most once.
    pub(super) fn owed_to_preferred_host(&self, leader: usize) -> Option<(Promise, usize)> {
        self.schedule.surroundings.reclaim_after?;
        let host = self
            .hosts
            .iter()
            .position(|host| host.plan.priority > self.hosts[leader].plan.priority)?;
        let expiries = self.hosts[Seat::first(host)]
            .election
            .as_ref()?
            .reclaim
            .expiries
            .len();
        let is_own = |whom| whom == Some(crate::fault::Target::Host(host));
        let is_owed = expiries <= 1
            && self.is_fit(Seat::first(host))
            && self.is_reached(Seat::first(host))
            && self.disturbances().all(|fault| is_own(fault.whom()));
        is_owed.then_some((Promise::PreferredHostReclaims, host))
    }
}
