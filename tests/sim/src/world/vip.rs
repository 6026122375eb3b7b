//! Pure: models the VIP tasks, which run the production reconciler as `vip::task` does: they read
//! the kernel's state, take a step or wait, as the reconciler decides.
//!
//! No time passes between deciding on a step and taking it, unless the step waits for the rtnl or
//! nftables lock; [`crate::kernel`] describes what this omits. The tasks of a process share a
//! thread, so if one waits for rtnl, all do.

use std::time::Duration;

use vip_core::election::target::VipReport;
use vip_core::election::time::Timestamp;
use vip_core::sharing::LocalGroupId;
use vip_core::vip::reconcile::{Next, OwnAddress, Step};

use super::{Event, World};
use crate::election::{Election, Stage};
use crate::group::Seat;
use crate::kernel::{KernelRule, Request};
use crate::trace::Who;

/// The maximum number of kernel reads and changes in one reconciliation pass, as in `vip::task`.
const STEPS_PER_PASS: u32 = 32;

/// The pause after a pass that exceeded `STEPS_PER_PASS`, as in `vip::task`.
const BLIND_PAUSE: Duration = Duration::from_millis(100);

impl World<'_> {
    /// Wakes the VIP task if it is idle.
    pub(super) fn wake_vip_task(&mut self, seat: Seat) {
        if let Some(election) = &self.hosts[seat].election
            && matches!(election.task.stage, Stage::Idle)
        {
            let pause = self.nap();
            self.schedule_vip_task(seat, pause);
        }
    }

    /// Notifies the VIP task of a kernel change that it did not make itself. (A real kernel also
    /// reports the task's own changes, which only causes one redundant read.)
    pub(super) fn kernel_changed(&mut self, seat: Seat) {
        if let Some(election) = &mut self.hosts[seat].election {
            election.task.changed = true;
            self.wake_vip_task(seat);
        }
    }

    pub(super) fn schedule_vip_task(&mut self, seat: Seat, pause: Duration) {
        let Some(election) = &mut self.hosts[seat].election else {
            return;
        };
        election.task.wake_id += 1;
        let event = Event::WakeVipTask {
            seat,
            id: election.id,
            turn: election.task.wake_id,
        };
        self.after(pause, event);
    }

    /// Runs one iteration of the VIP task, unless a later wake-up has superseded `wake_id`.
    pub(super) fn run_vip_task(&mut self, seat: Seat, id: LocalGroupId, wake_id: u64) {
        let host = &self.hosts[seat.host];
        let local = host.clock.read(self.now);
        let runs = host.is_awake() && host.locks.blocked.is_none();
        let is_due =
            |election: &Election| election.id == id && election.task.wake_id == wake_id && runs;
        let Some(election) = self.hosts[seat]
            .election
            .as_ref()
            .filter(|election| is_due(election))
        else {
            return;
        };
        if matches!(election.task.stage, Stage::Idle) {
            self.follow_duplicates(seat);
        }
        let seat_state = &mut self.hosts[seat];
        let Some(election) = &mut seat_state.election else {
            return;
        };
        let task = &mut election.task;
        let newest = election
            .others
            .desired_state_for(0, &task.desired, &task.reports);
        match std::mem::replace(&mut task.stage, Stage::Idle) {
            Stage::Idle => {
                task.using = newest;
                (task.has_update, task.changed) = (false, false);
                task.steps = 0;
                task.reconciler.begin();
            }
            Stage::Reading(seen) => {
                task.reconciler
                    .record_observed(local, seen, OwnAddress::default())
            }
            Stage::Acting(step, result) => {
                task.reconciler.done(local, &task.using, step, result);
            }
            Stage::Fencing(step) | Stage::Blocked(step) => return self.act(seat, step, true),
        }
        if KernelRule::NewestOrder.is_kept(self.game.broken_kernel_rule()) {
            task.using = newest;
        }
        task.steps += 1;
        if task.steps > STEPS_PER_PASS {
            let again = task.has_update || task.changed;
            self.tally.saw("passes of the vip task cut short");
            self.schedule_vip_task(seat, if again { Duration::ZERO } else { BLIND_PAUSE });
            return;
        }
        match task.reconciler.next(local, &task.using) {
            Next::Read => task.stage = Stage::Reading(seat_state.kernel.observe()),
            Next::Do(step) => return self.act(seat, step, false),
            Next::Idle { report, wake_at } => {
                self.rest(seat, report, wake_at);
                return;
            }
        }
        let pause = self.nap();
        self.schedule_vip_task(seat, pause);
    }

    /// Makes the VIP task report the VIP's state, and go idle.
    fn rest(&mut self, seat: Seat, report: VipReport, wake_at: Option<Timestamp>) {
        self.follow_second_address(seat, &report);
        let Some(election) = &mut self.hosts[seat].election else {
            return;
        };
        let task = &mut election.task;
        let again = task.has_update || task.changed;
        let off = task.using.version == task.desired.version && !report.held;
        if task.is_ending && off {
            self.depart(seat);
            return;
        }
        task.reports.set(0, report);
        let report = election.others.report(&task.desired, &task.reports);
        if report.is_some() && task.last_report != report {
            task.last_report.clone_from(&report);
            election.report = report;
            self.wake_driver(seat.host, self.now);
        }
        if again {
            self.schedule_vip_task(seat, Duration::ZERO);
        } else if let Some(at) = wake_at {
            let at = self.hosts[seat.host].clock.when(at) + self.nap();
            self.schedule_vip_task(seat, at.saturating_sub(self.now));
        }
    }

    /// Carries out a step of the VIP task, or blocks the task on a kernel lock.
    fn act(&mut self, seat: Seat, step: Step, has_waited: bool) {
        let stage = self.call_kernel(seat, step, has_waited);
        if matches!(stage, Stage::Acting(..)) {
            let pause = self.nap();
            self.schedule_vip_task(seat, pause);
        } else {
            self.trace
                .log(self.now, Who::Seat(seat), || format!("kernel: {stage:?}"));
        }
        if let Some(election) = &mut self.hosts[seat].election {
            election.task.stage = stage;
        }
    }

    fn call_kernel(&mut self, seat: Seat, step: Step, has_waited: bool) -> Stage {
        let host = &mut self.hosts[seat.host];
        let seat_state = &mut host.seats[seat.group];
        if seat_state.kernel.needs_nftables(step)
            && (host.locks.nftables.is_some() || seat_state.kernel.fence.is_missing)
        {
            return Stage::Fencing(step);
        }
        let desired = seat_state
            .election
            .as_ref()
            .map(|election| &election.task.using);
        let Some(mut request) = desired.and_then(|desired| {
            seat_state
                .kernel
                .prepare(self.now, step, desired, &host.clock)
        }) else {
            return Stage::Acting(step, Ok(()));
        };
        if has_waited {
            self.tally.saw("adds that waited for nftables");
            request = request.late();
        }
        if host.locks.rtnl.is_some() {
            host.locks.blocked = Some((seat, request));
            return Stage::Blocked(step);
        }
        Stage::Acting(step, self.change_address(seat, request))
    }

    /// Lets the kernel carry out a request.
    pub(super) fn change_address(&mut self, seat: Seat, request: Request) -> Result<(), String> {
        let (now, clock, step) = (self.now, self.hosts[seat.host].clock, request.step());
        let expiry = self.hosts[seat]
            .kernel
            .carry_out(now, request, &clock, &mut self.draw)?;
        if matches!(step, Step::Add { .. }) {
            let last = self.groups[seat.group].last_holder.replace(seat.host);
            if last.is_some_and(|last| last != seat.host) {
                self.tally.saw("failovers");
                self.check_paused_move(seat);
            }
        }
        self.trace
            .log(now, Who::Seat(seat), || format!("kernel: {step:?}"));
        if let Some(expiry) = expiry {
            let token = expiry.token;
            self.at(expiry.at, Event::Expire { seat, token });
        }
        Ok(())
    }

    /// Handles the expiry of a VIP's lifetime.
    pub(super) fn expire(&mut self, seat: Seat, token: u64) {
        if self.hosts[seat].kernel.expire(token) {
            self.tally.saw("addresses ended by the kernel");
            self.trace.log(self.now, Who::Seat(seat), || {
                "kernel: the address's lifetime is over".to_owned()
            });
            self.kernel_changed(seat);
        }
    }
}
