//! Pure: a standby with `reclaim-after`, which looks once a second as `daemon::moves` does, and when it has to ask.

use std::sync::Arc;
use std::time::Duration;

use vip_core::election::call::Answer;
use vip_core::election::machine::Event as Input;
use vip_core::election::moves::{self, Standing};
use vip_core::election::status::Ending;
use vip_store::entries;

use super::World;
use crate::group::Seat;
use crate::invariants::{Promise, Violation};
use crate::replica::Command;
use crate::rules::ModelRule;

/// For how long a host does not ask after its lease has run out, at least. The manual says 10 s, and clocks drift.
const REST: Duration = Duration::from_millis(9_900);

/// What a daemon remembers for `reclaim-after`.
#[derive(Debug, Default)]
pub(crate) struct Reclaim {
    timer: moves::Reclaim,
    ready: Arc<[(String, i32)]>,
    /// When its leases have run out, in true time.
    expiries: Vec<Duration>,
}

impl Reclaim {
    /// Keeps the candidates of each read of the group, as the snapshot does.
    pub(super) fn see(&mut self, input: &Input) {
        if let Input::Completed {
            result: Ok(Answer::Group(group)),
            ..
        } = input
        {
            let ready = group
                .candidates
                .iter()
                .filter(|it| !group.drained.contains(&it.value));
            self.ready = ready.map(|it| (it.value.clone(), it.priority)).collect();
        }
    }
}

impl World<'_> {
    /// Records whether a tenure has ended because its lease has run out, or for a host of higher priority. Only that move
    /// is allowed to a leader that otherwise has to stay.
    pub(super) fn note_ending(&mut self, seat: Seat) {
        let reclaims = self.schedule.surroundings.reclaim_after.is_some();
        let Some(election) = self.hosts[seat].election.as_mut().filter(|_| reclaims) else {
            return;
        };
        let ending = election.machine.status().ending;
        if ending == Some(Ending::LeaseExpired) {
            election.reclaim.expiries.push(self.now);
        }
        self.is_reclaimed = self.hosts.iter().any(|it| {
            it.plan.priority > self.hosts[seat.host].plan.priority
                && ending == Some(Ending::Switchover(it.plan.identity.value()))
        });
        if self.is_reclaimed {
            self.staying.clear();
        }
    }

    /// Writes the request for a switchover if that is due, and the store is reached.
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
            self.by_hand(Command::Put(request, plan.identity.value()));
        }
    }

    /// A fit host of higher priority gets the lead back, if nothing but its own faults has happened. One rest is allowed for.
    pub(super) fn owed_to_preferred_host(&self, leader: usize) -> Option<(Promise, usize)> {
        self.schedule.surroundings.reclaim_after?;
        let host = self
            .hosts
            .iter()
            .position(|it| it.plan.priority > self.hosts[leader].plan.priority)?;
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
