//! Pure: models a follower's VIP task, which may have to wait for the rtnl or nftables lock.
//!
//! There is no watchdog, because Patroni chooses the leader whether or not its VIP comes up.

use std::time::Duration;

use vip_core::election::target::{DesiredVipState, VipReport};
use vip_core::election::time::Timestamp;
use vip_core::follow::{self, Position};
use vip_core::vip::reconcile::{Next, OwnAddress, Step};

use super::{Event, World};
use crate::follow::Violation;
use crate::follow::schedule::Fault;
use crate::kernel::{KernelRule, Request};
use crate::trace::Who;

/// The maximum number of kernel reads and changes in one pass of the VIP task.
const STEPS_PER_PASS: usize = 32;

/// A reconciler step that is in progress.
pub(super) struct Pending {
    step: Step,
    /// The desired VIP state for which the step was planned.
    desired: DesiredVipState,
    has_waited: bool,
    result: Option<Result<(), String>>,
}

impl World<'_> {
    /// Runs or resumes a pass of the VIP task. The pass takes no time, unless it waits for a kernel
    /// lock.
    pub(super) fn run_task(&mut self, host: usize, plan: u64) -> Option<Violation> {
        let is_frozen = self.has(host, Fault::FollowerFrozen);
        let host_state = &mut self.hosts[host];
        let process = host_state
            .process
            .as_mut()
            .filter(|process| process.task_plan == plan && !is_frozen)?;
        process.task_is_due = false;
        let (now, mut desired) = (
            host_state.clock.read(self.now),
            process.machine.desired_vip_state(),
        );
        match process.pending.take() {
            None => process.reconciler.begin(),
            Some(pending) => {
                if !KernelRule::NewestOrder.is_kept(self.options.broken_kernel_rule) {
                    desired = pending.desired;
                }
                self.take_step(host, pending)?;
                // The kernel may have changed meanwhile.
                self.plan_task(host, Duration::ZERO);
            }
        }
        for _ in 0..STEPS_PER_PASS {
            let host_state = &mut self.hosts[host];
            let reconciler = &mut host_state.process.as_mut()?.reconciler;
            match reconciler.next(now, &desired) {
                Next::Read => reconciler.record_observed(
                    now,
                    host_state.kernel.observe(),
                    OwnAddress::default(),
                ),
                Next::Do(Step::Remove { .. })
                    if self.must_stay() && host == self.cluster.leader =>
                {
                    return Some(Violation::Gap);
                }
                Next::Do(step) => self.take_step(
                    host,
                    Pending {
                        step,
                        desired,
                        has_waited: false,
                        result: None,
                    },
                )?,
                Next::Idle { report, wake_at } => {
                    self.rest(host, &report, wake_at);
                    break;
                }
            }
        }
        None
    }

    /// Releases rtnl. A pending VIP expiry and the blocked request then run in random order.
    pub(super) fn free_rtnl(&mut self, host: usize) {
        if self.draw.bool() {
            self.unblock(host);
        }
        let kernel = &mut self.hosts[host].kernel;
        if kernel
            .free_rtnl(self.now)
            .is_some_and(|token| kernel.expire(token))
        {
            self.tally.saw("expiries that waited for rtnl");
        }
        self.unblock(host);
    }

    /// Carries out a reconciler step, or returns `None` if it has to wait for a kernel lock.
    fn take_step(&mut self, host: usize, mut pending: Pending) -> Option<()> {
        let result = pending
            .result
            .take()
            .or_else(|| self.call_kernel(host, &pending));
        let host_state = &mut self.hosts[host];
        let process = host_state.process.as_mut()?;
        let Some(result) = result else {
            pending.has_waited = true;
            process.pending = Some(pending);
            return None;
        };
        process.reconciler.done(
            host_state.clock.read(self.now),
            &pending.desired,
            pending.step,
            result,
        );
        Some(())
    }

    fn call_kernel(&mut self, host: usize, pending: &Pending) -> Option<Result<(), String>> {
        let [rtnl, nftables] =
            [Fault::RtnlHeld, Fault::NftablesHeld].map(|fault| self.has(host, fault));
        let (host_state, step) = (&mut self.hosts[host], pending.step);
        if host_state.blocked.is_some() || nftables && host_state.kernel.needs_nftables(step) {
            return None;
        }
        self.trace
            .log(self.now, Who::Host(host), || format!("kernel: {step:?}"));
        let Some(request) =
            host_state
                .kernel
                .prepare(self.now, step, &pending.desired, &host_state.clock)
        else {
            return Some(Ok(()));
        };
        if pending.has_waited {
            self.tally.saw("adds that waited for nftables");
        }
        host_state.blocked = rtnl.then_some(request);
        (!rtnl).then(|| self.change_address(host, request))
    }

    fn unblock(&mut self, host: usize) {
        let Some(request) = self.hosts[host].blocked.take() else {
            return;
        };
        self.tally.saw(request.late_name());
        let result = self.change_address(host, request.late());
        match self.hosts[host]
            .process
            .as_mut()
            .and_then(|process| process.pending.as_mut())
        {
            Some(pending) => pending.result = Some(result),
            None => self.tally.saw("late requests without a daemon"),
        }
    }

    fn change_address(&mut self, host: usize, request: Request) -> Result<(), String> {
        let host_state = &mut self.hosts[host];
        if let Some(expiry) =
            host_state
                .kernel
                .carry_out(self.now, request, &host_state.clock, &mut self.draw)?
        {
            self.agenda
                .push(expiry.at, Event::Expire(host, expiry.token));
        }
        Ok(())
    }

    fn rest(&mut self, host: usize, report: &VipReport, wake_at: Option<Timestamp>) {
        let host_state = &mut self.hosts[host];
        let Some(process) = &mut host_state.process else {
            return;
        };
        let (version, held, number) = (report.version, report.held, process.number);
        if !held && process.machine.position(host_state.clock.read(self.now)) == Position::Stopped {
            host_state.process = None;
            return self.start(host);
        }
        let is_news = process.reported.replace((version, held)) != Some((version, held));
        if let Some(at) = wake_at.map(|at| host_state.clock.when(at)) {
            self.plan_task(host, at.saturating_sub(self.now));
        }
        if is_news {
            let report = follow::Event::Vip {
                version,
                held,
                is_bypassed: report.is_bypassed,
            };
            self.after(&[1], Event::Deliver(host, Some(number), report));
        }
    }
}
