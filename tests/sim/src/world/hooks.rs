//! Pure: models `before-leader` and `before-standby`, and checks when they run.
//!
//! A hook is a process of its own, so it runs on while its daemon is frozen or dead.

use std::time::Duration;

use vip_core::election::call::{Call, Change, OpId};
use vip_core::election::health::Health;
use vip_core::election::hook::{ConfiguredHooks, Hook};
use vip_core::election::lease::Lease;
use vip_core::election::status::{Phase, StepDownReason};
use vip_core::election::target::VipTarget;
use vip_core::sharing::LocalGroupId;

use super::{Event, World};
use crate::fault::{Fault, Keys};
use crate::group::Seat;
use crate::invariants::Violation;
use crate::trace::Who;

/// The option `hook-timeout`, in milliseconds.
const TIMEOUT: u64 = 8_000;

/// The longest time for which a killed hook's processes live on, in milliseconds.
const DYING: u64 = 40;

/// The hooks of one group on one host.
#[derive(Debug, Default)]
pub(super) struct HookState {
    running: Option<Run>,
    /// The hook that has ended last, when it did, and whether it succeeded.
    last: Option<(Hook, Duration, bool)>,
    /// Whether the last hook is a `before-leader` that began after this host's last lease ended.
    is_promoted_in_tenure: bool,
    /// Whether the daemon leads, according to its last step.
    leads: bool,
    /// When the daemon's last lease ends, even if the daemon has stepped down sooner.
    lease_end: Duration,
}

#[derive(Debug)]
struct Run {
    number: u64,
    /// The run of the group that has started the hook, and the hook's id there.
    started_by: (LocalGroupId, OpId),
    hook: Hook,
    succeeds: bool,
    is_killed: bool,
}

impl HookState {
    /// Returns whether a hook is running, or has ended within the last second.
    pub(super) fn ran_lately(&self, now: Duration) -> bool {
        self.running.is_some()
            || self
                .last
                .is_some_and(|(_, at, _)| now < at + Duration::from_secs(1))
    }
}

impl World<'_> {
    /// Starts a hook, and checks that it may start.
    pub(super) fn run_hook(&mut self, seat: Seat, op: OpId, hook: Hook) {
        let Some(id) = self.hosts[seat]
            .election
            .as_ref()
            .map(|election| election.id)
        else {
            return;
        };
        let state = &self.hosts[seat].hooks;
        if self.has_address(seat) || state.running.is_some() || !state.leads {
            self.violate(seat.group, Violation::HookStartedEarly(seat.host));
        }
        let is_demoting = |other: &Seat| {
            let state = &self.hosts[*other].hooks;
            let run = state.running.as_ref();
            run.is_some_and(|run| run.hook == Hook::BeforeStandby) && self.now < state.lease_end
        };
        let demoting = self.seats_of(seat.group).find(is_demoting);
        if hook == Hook::BeforeLeader && demoting.is_some() && !self.may_leases_overlap() {
            self.violate(seat.group, Violation::HooksOverlap(seat.host));
        }
        // Hooks are quick and reliable before the first fault and after the last.
        let began = self.schedule.faults.first().map(|timed| timed.at);
        let is_faulty = began.is_some_and(|at| (at..self.schedule.healed()).contains(&self.now));
        let (takes, succeeds) = match self.draw.u8(..16) {
            0 if is_faulty => (Duration::from_millis(TIMEOUT), false),
            1..=3 if is_faulty => (self.millis(5, 1_000), false),
            4..=8 if is_faulty => (self.millis(500, 5_000), true),
            _ => (self.millis(5, 500), true),
        };
        let number = self.number();
        let state = &mut self.hosts[seat].hooks;
        state.is_promoted_in_tenure = hook == Hook::BeforeLeader;
        state.running = Some(Run {
            number,
            started_by: (id, op),
            hook,
            succeeds,
            is_killed: false,
        });
        self.trace
            .log(self.now, Who::Seat(seat), || format!("{hook} starts"));
        self.after(takes, Event::HookEnds { seat, number });
    }

    pub(super) fn kill_hook(&mut self, seat: Seat) {
        if let Some(run) = &mut self.hosts[seat].hooks.running {
            (run.succeeds, run.is_killed) = (false, true);
            let number = run.number;
            self.tally.saw("hooks killed");
            let takes = self.millis(1, DYING);
            self.after(takes, Event::HookEnds { seat, number });
        }
    }

    pub(super) fn end_hook(&mut self, seat: Seat, number: u64) {
        let seat_state = &mut self.hosts[seat];
        let Some(run) = seat_state.hooks.running.take_if(|run| run.number == number) else {
            return;
        };
        seat_state.hooks.last = Some((run.hook, self.now, run.succeeds));
        let ((id, op), result) = (run.started_by, run.succeeds.then_some(()).ok_or("failed"));
        if let Some(election) = seat_state
            .election
            .as_mut()
            .filter(|election| election.id == id)
        {
            election.hook_result = Some((op, result.map_err(str::to_owned)));
        }
        self.trace.log(self.now, Who::Seat(seat), || {
            format!("{} ends: {result:?}", run.hook)
        });
        self.pump(seat.host);
    }

    /// Handles the start of a group, which ends the hook that an earlier daemon has left running.
    pub(super) fn inherit_hooks(&mut self, seat: Seat) {
        let state = &mut self.hosts[seat].hooks;
        state.leads = false;
        if let Some(run) = state.running.take() {
            state.last = Some((run.hook, self.now, false));
        }
    }

    /// Follows the lease after a step of the state machine, because the VIP's desired state does
    /// not show the lease while a hook runs. Checks that a hook which has outlived it was killed.
    pub(super) fn record_lease_for_hooks(&mut self, seat: Seat) {
        let election = self.hosts[seat].election.as_ref();
        let Some(election) = election.filter(|_| self.has_hooks()) else {
            return;
        };
        let status = election.machine.status();
        let clock = self.hosts[seat.host].clock;
        let lease_end = self
            .lease_in_status(seat)
            .map(|lease| clock.when(lease.end()));
        if status.refused_move.is_some() {
            self.tally.saw("moves cancelled by a hook");
        }
        let state = &mut self.hosts[seat].hooks;
        let has_led = std::mem::replace(&mut state.leads, lease_end.is_some());
        let is_changed = lease_end.is_some_and(|end| end != state.lease_end || !has_led);
        state.lease_end = lease_end.unwrap_or(state.lease_end);
        state.is_promoted_in_tenure &= state.leads;
        let runs_on = state.running.as_ref().is_some_and(|run| !run.is_killed);
        match (has_led, state.leads) {
            (false, true) => self.begin_tenure(seat),
            (true, false) => self.end_tenure(seat),
            (false, false) if runs_on => {
                self.violate(seat.group, Violation::HookOutlivesLease(seat.host))
            }
            (_, _) => {}
        }
        if is_changed {
            self.check_lease(seat);
        }
    }

    /// Checks that a leader which wants the VIP has run `before-leader` successfully in this
    /// tenure, and no other hook since. A restarted daemon that has kept the VIP so far (`before`)
    /// continues its predecessor's tenure.
    pub(super) fn check_hook_before_vip(&mut self, seat: Seat, before: VipTarget) {
        let state = &self.hosts[seat].hooks;
        let is_promoted = (state.is_promoted_in_tenure || before == VipTarget::Kept)
            && state.running.is_none()
            && matches!(state.last, Some((Hook::BeforeLeader, _, true)));
        if self.schedule.surroundings.hooks.before_leader && !is_promoted {
            self.violate(seat.group, Violation::VipBeforeHook(seat.host));
        }
    }

    /// Checks that a healthy leader carries out a switchover only after `before-standby` has
    /// succeeded.
    pub(super) fn check_move_after_hook(&mut self, seat: Seat, call: &Call) {
        let is_handover = matches!(call, Call::Change(Change::HandOver { .. }));
        let election = self.hosts[seat].election.as_ref();
        let Some(election) = election.filter(|_| is_handover && self.has_hooks()) else {
            return;
        };
        let status = election.machine.status();
        let is_planned = matches!(status.step_down_reason, Some(StepDownReason::Switchover(_)))
            && status.health == Health::Good;
        match self.hosts[seat].hooks.last {
            Some((Hook::BeforeStandby, _, false)) if is_planned => {
                self.violate(seat.group, Violation::MoveAfterFailedHook(seat.host))
            }
            Some((Hook::BeforeStandby, _, true)) => self.tally.saw("handovers after a hook"),
            Some(_) | None => {}
        }
    }

    /// Returns by how much hooks can delay the first stable leader after the last fault: one
    /// `before-leader` that times out, and the `before-standby` that follows.
    pub(super) fn longest_hook_wait(&self) -> Duration {
        Duration::from_millis(2 * TIMEOUT) * u32::from(self.has_hooks())
    }

    pub(super) fn lease_in_status(&self, seat: Seat) -> Option<Lease> {
        let election = self.hosts[seat].election.as_ref()?;
        let Phase::Leading(lease) = election.machine.status().phase else {
            return None;
        };
        Some(lease)
    }

    pub(super) fn has_hooks(&self) -> bool {
        self.schedule.surroundings.hooks != ConfiguredHooks::default()
    }

    /// Returns whether one of the documented hazards may let two leases overlap: the store has lost
    /// data, or the hosts' lock-delays differ.
    fn may_leases_overlap(&self) -> bool {
        let longest = self.schedule.longest_lock_delay();
        self.schedule
            .hosts
            .iter()
            .any(|plan| plan.lock_delay != longest)
            || self.disturbances().any(|fault| {
                matches!(
                    fault,
                    Fault::Restore
                        | Fault::RestoreAsNewCluster
                        | Fault::LoseData
                        | Fault::Reconfigure { .. }
                        | Fault::DeleteKeys(Keys::Below | Keys::All)
                )
            })
    }
}
