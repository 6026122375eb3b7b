//! Pure: models a host on which the kernel's rtnl or nftables lock is held for a long time, and
//! checks that its leaders behave correctly meanwhile.

use std::time::Duration;

use vip_core::election::target::VipTarget;

use super::World;
use crate::election::Stage;
use crate::fault::Fault;
use crate::group::Seat;
use crate::invariants::Violation;
use crate::kernel::{KernelRule, Request};

/// The state of a host's rtnl and nftables locks, and the work that is waiting for them.
#[derive(Debug, Default)]
pub(super) struct Locks {
    /// Until when the rtnl lock and the nftables lock are held; `None` if free.
    pub(super) rtnl: Option<Duration>,
    pub(super) nftables: Option<Duration>,
    /// The netlink request that blocks the VIP tasks' thread until rtnl is free. The kernel carries
    /// it out even if the process has died.
    pub(super) blocked: Option<(Seat, Request)>,
    /// Whether a daemon is waiting to start until both locks are free.
    pub(super) is_start_due: bool,
}

impl Locks {
    pub(super) const fn are_held(&self) -> bool {
        self.rtnl.is_some() || self.nftables.is_some()
    }
}

impl World<'_> {
    pub(super) fn hold_rtnl(&mut self, host: usize, until: Duration) {
        let host_state = &mut self.hosts[host];
        host_state.locks.rtnl = host_state.locks.rtnl.max(Some(until));
        host_state
            .seats
            .iter_mut()
            .for_each(|seat| seat.kernel.hold_rtnl());
    }

    pub(super) fn hold_nftables(&mut self, host: usize, until: Duration) {
        let host_state = &mut self.hosts[host];
        if host_state.plan.has_fence {
            host_state.locks.nftables = host_state.locks.nftables.max(Some(until));
        }
    }

    /// Releases the kernel locks whose hold ends no later than `by`, and resumes the work that
    /// waited for them.
    pub(super) fn free_locks(&mut self, host: usize, by: Duration) {
        let locks = &mut self.hosts[host].locks;
        let [rtnl, nftables] = [&mut locks.rtnl, &mut locks.nftables]
            .map(|deadline| deadline.take_if(|until| *until <= by).is_some());
        if !rtnl && !nftables {
            return;
        }
        if rtnl {
            self.free_rtnl(host);
        }
        self.schedule_fence_check(host);
        for seat in self.seats_on(host) {
            self.hosts[seat].has_tried = false;
            let pause = self.nap();
            self.schedule_vip_task(seat, pause);
        }
        if std::mem::take(&mut self.hosts[host].locks.is_start_due) {
            self.start(host);
        }
    }

    /// Releases rtnl. Pending VIP expiries and the blocked request then run in random order.
    fn free_rtnl(&mut self, host: usize) {
        if self.draw.bool() {
            self.unblock(host);
        }
        for seat in self.seats_on(host) {
            if let Some(token) = self.hosts[seat].kernel.free_rtnl(self.now) {
                self.tally.saw("expiries that waited for rtnl");
                self.expire(seat, token);
            }
        }
        self.unblock(host);
    }

    fn unblock(&mut self, host: usize) {
        let Some((seat, request)) = self.hosts[host].locks.blocked.take() else {
            return;
        };
        self.tally.saw(request.late_name());
        if !self.hosts[host].is_awake() {
            self.tally.saw("late requests without a daemon");
        }
        let result = self.change_address(seat, request.late());
        if let Some(election) = &mut self.hosts[seat].election
            && let Stage::Blocked(step) = election.task.stage
        {
            election.task.stage = Stage::Acting(step, result);
        }
    }

    /// Returns whether a VIP task on `host` is waiting for the rtnl or nftables lock.
    pub(super) fn waits_for_kernel(&self, host: usize) -> bool {
        let mut elections = self.hosts[host]
            .seats
            .iter()
            .flat_map(|seat| &seat.election);
        elections
            .any(|election| matches!(election.task.stage, Stage::Fencing(_) | Stage::Blocked(_)))
    }

    /// Passes the newest desired VIP state to the fence and to the watchdog, as the daemon does.
    pub(super) fn apply_desired_state(&mut self, seat: Seat) {
        let clock = self.hosts[seat.host].clock;
        let watches = !self.is_large(&self.hosts[seat.host].plan)
            && KernelRule::Watchdog.is_kept(self.game.broken_kernel_rule());
        let seat_state = &mut self.hosts[seat];
        let Some(election) = &mut seat_state.election else {
            return;
        };
        let task = &mut election.task;
        seat_state.kernel.follow(self.now, &task.desired, &clock);
        let (local, is_adding) = (clock.read(self.now), task.stage.is_adding());
        if watches
            && let Some(report) =
                task.watchdog
                    .check(local, &task.desired, task.last_report.as_ref(), is_adding)
        {
            self.tally.saw("reports of the watchdog");
            task.last_report = Some(report.clone());
            election.report = Some(report);
        }
    }

    /// Records the leaders on `host` as having to keep their VIPs, if `fault` is a held kernel lock
    /// and the first fault of the schedule.
    pub(super) fn record_staying_leaders(&mut self, number: usize, host: usize, fault: &Fault) {
        let is_all = number == 0
            && matches!(fault, Fault::HoldRtnl { .. } | Fault::HoldNftables { .. })
            && self.schedule.has_calm_network()
            && self.hosts[host].plan.preempt_after.is_none()
            && !(0..self.hosts.len()).any(|host| self.has_twin(host));
        let is_up = |seat: &Seat| {
            let output = self.hosts[*seat]
                .election
                .as_ref()
                .and_then(|election| election.task.last_report.as_ref());
            self.has_address(*seat) && output.is_some_and(|report| report.held)
        };
        self.staying = self
            .seats_on(host)
            .filter(|seat| is_all && is_up(seat))
            .collect();
        if !self.staying.is_empty() {
            self.tally.saw("held locks that must move nothing");
        }
    }

    /// Checks that the leaders in `staying` still lead. Once rtnl is released, the VIP may expire
    /// just before its refresh, so a brief gap is then allowed.
    pub(super) fn check_staying_leaders(&mut self) {
        let stays = |seat: Seat| {
            let election = self.hosts[seat].election.as_ref();
            election.is_some_and(|election| {
                matches!(election.task.desired.target, VipTarget::HeldUntil(_))
                    && !election.task.stage.is_removing()
            }) && (self.has_address(seat) || !self.hosts[seat.host].locks.are_held())
        };
        if let Some(seat) = self.staying.iter().copied().find(|seat| !stays(*seat)) {
            self.violate(seat.group, Violation::LostToBusyKernel(seat.host));
        }
    }

    /// Checks that a host that gives up the lock neither has the VIP, even muted, nor is still
    /// adding it.
    pub(super) fn check_release(&mut self, seat: Seat) {
        let (seat_state, blocked) = (&self.hosts[seat], self.hosts[seat.host].locks.blocked);
        let is_adding = seat_state
            .election
            .as_ref()
            .is_some_and(|election| election.task.stage.is_adding());
        if seat_state.kernel.is_present() || is_adding || blocked.is_some_and(|(of, _)| of == seat)
        {
            self.violate(seat.group, Violation::EarlyRelease(seat.host));
        }
    }
}
