//! Pure: the process of a follower, and its driver.

use std::time::Duration;

use vip_core::election::target::VipTarget;
use vip_core::election::time::Timestamp;
use vip_core::follow::heartbeat::PeerId;
use vip_core::follow::{self, Abilities, FollowerParams, Machine, Position};
use vip_core::vip::announce::Announcing;
use vip_core::vip::reconcile::Reconciler;

use super::members::{List, ListReads, Memory};
use super::requests::Request;
use super::task::Pending;
use super::{Event, World};
use crate::follow::schedule::{Fault, time};
use crate::trace::Who;

/// How often the runtime directory is brought up to date.
const MEMORY_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Process {
    pub(super) number: u64,
    pub(super) list: Option<List>,
    pub(super) list_reads: ListReads,
    pub(super) machine: Machine,
    pub(super) reconciler: Reconciler,
    pub(super) pending: Option<Pending>,
    /// When the driver is woken next.
    wakes_at: Option<Timestamp>,
    remembers_at: Duration,
    /// The ids of the current wake-ups of the driver and the VIP task; others are ignored.
    /// `task_is_due` is whether the task is scheduled to run at once.
    driver_plan: u64,
    pub(super) task_plan: u64,
    pub(super) task_is_due: bool,
    pub(super) reported: Option<(u64, bool)>,
    /// The events that arrived while the process was frozen.
    inbox: Vec<follow::Event>,
}

impl World<'_> {
    /// Starts a follower, unless one runs or a fault keeps it down.
    pub(super) fn start(&mut self, host: usize) {
        let keeps_down = [
            Fault::HostDown,
            Fault::FollowerKilled,
            Fault::FollowerStopped,
            Fault::Upgrade,
            Fault::UpgradeWithoutMemory,
            Fault::RtnlHeld,
            Fault::NftablesHeld,
        ];
        if self.hosts[host].process.is_some()
            || keeps_down.iter().any(|fault| self.has(host, *fault))
        {
            return;
        }
        let lease_params = FollowerParams {
            source: self.schedule.source,
            lock_delay: self.schedule.lock_delays[host],
            interval: Duration::MAX,
            is_managed: true,
            broken: self.options.broken,
        };
        let host_state = &mut self.hosts[host];
        host_state.kernel.setup.broken = self.options.broken_kernel_rule;
        host_state.kernel.setup.address_lifetime = self.schedule.address_lifetimes[host];
        if self.schedule.has_fence[host] {
            host_state.kernel.get_fence();
        }
        let memory = host_state
            .memory
            .filter(|memory| self.now < memory.at + self.schedule.times().failover);
        let abilities = Abilities {
            may_be_short: host_state.kernel.setup.has_fence
                && lease_params.lock_delay == follow::LOCK_DELAY,
            probes_network: true,
            was_holder: memory.is_some_and(|memory| memory.was_holder),
        };
        let announcing = Announcing::of([192, 0, 2, 10].into());
        self.numbers += 1;
        self.hosts[host].process = Some(Process {
            number: self.numbers,
            machine: Machine::new(lease_params, abilities, self.draw.u128(..)),
            list: memory.map(|memory| memory.list),
            list_reads: ListReads::default(),
            wakes_at: None,
            remembers_at: self.now + MEMORY_INTERVAL,
            reconciler: Reconciler::new(announcing),
            driver_plan: 0,
            task_plan: 0,
            task_is_due: false,
            reported: None,
            pending: None,
            inbox: Vec::new(),
        });
        self.send_list(host);
        self.refresh(host);
        self.send_settings(host);
        self.plan_task(host, Duration::ZERO);
    }

    /// Sends the follower its lock-delay, health and fence state. Every follower is assumed to know
    /// the cluster's longest lock-delay.
    pub(super) fn send_settings(&mut self, host: usize) {
        let longest = self
            .schedule
            .lock_delays
            .into_iter()
            .max()
            .unwrap_or_default();
        self.deliver(host, None, follow::Event::LockDelay(longest));
        self.deliver(
            host,
            None,
            follow::Event::Fit(!self.has(host, Fault::ProbeFails)),
        );
        self.deliver(
            host,
            None,
            follow::Event::Fence(self.schedule.has_fence[host]),
        );
    }

    pub(super) fn thaw(&mut self, host: usize) {
        let Some(process) = &mut self.hosts[host].process else {
            return;
        };
        let mut inbox = std::mem::take(&mut process.inbox);
        process.task_is_due = false;
        self.draw.shuffle(&mut inbox);
        for event in inbox.into_iter().chain([follow::Event::DeadlineReached]) {
            self.deliver(host, None, event);
        }
        self.send_settings(host);
        self.plan_task(host, Duration::ZERO);
    }

    pub(super) fn wake_driver(&mut self, host: usize, plan: u64) {
        if let Some(process) = &mut self.hosts[host].process
            && process.driver_plan == plan
        {
            process.wakes_at = None;
            self.deliver(host, None, follow::Event::DeadlineReached);
        }
    }

    pub(super) fn deliver(&mut self, host: usize, number: Option<u64>, event: follow::Event) {
        if let follow::Event::Received(from, _) = event
            && !self.knows(host, from.0 as usize)
        {
            return self.refresh(host);
        }
        let is_frozen = self.has(host, Fault::FollowerFrozen);
        let host_state = &mut self.hosts[host];
        let Some(process) = host_state
            .process
            .as_mut()
            .filter(|process| number.is_none_or(|number| number == process.number))
        else {
            return;
        };
        if is_frozen {
            return process.inbox.push(event);
        }
        let (now, machine) = (host_state.clock.read(self.now), &mut process.machine);
        if machine.position(now) == Position::Stopped {
            return self.plan_task(host, Duration::ZERO);
        }
        let (desired, had_lease) = (
            machine.desired_vip_state(),
            machine.lease().is_some_and(|lease| lease.is_live(now)),
        );
        let how = if matches!(event, follow::Event::HandedOver(_)) {
            "leases handed over"
        } else if matches!(event, follow::Event::Vip { .. }) {
            "leases inherited"
        } else {
            "leases after a wait"
        };
        self.trace.log(self.now, Who::Host(host), || {
            format!("at {now:?} {event:?}")
        });
        let (seen, lease) = (machine.seen().cloned(), machine.lease().copied());
        let is_word = matches!(
            event,
            follow::Event::Patroni { .. } | follow::Event::Member { .. }
        );
        let first = (desired.target == VipTarget::Kept && host_state.kernel.is_muted(self.now))
            .then(|| machine.step(now, follow::Event::GiveUp));
        let actions = machine.step(now, event);
        let actions = Vec::from_iter(first.into_iter().flatten().chain(actions));
        let deadline = machine.deadline(now);
        let digest = &mut self.tally.digest;
        digest.follower_step(
            self.now,
            host,
            &actions,
            machine.desired_vip_state(),
            deadline,
        );
        let has_update = seen.is_some() && seen.as_ref() != machine.seen();
        let new_lease = machine
            .lease()
            .filter(|current| Some(**current) != lease)
            .copied();
        if process.remembers_at <= self.now
            && let Some(mut list) = process.list
        {
            process.remembers_at = self.now + MEMORY_INTERVAL;
            list.known = std::array::from_fn(|peer| {
                list.listed[peer] || machine.may_have_lease(PeerId(peer as u64))
            });
            host_state.memory = Some(Memory {
                at: self.now,
                list,
                was_holder: machine.was_holder(),
            });
        }
        let position = machine.position(now);
        self.trace.log(self.now, Who::Host(host), || {
            format!("  {actions:?} {position:?}")
        });
        if !had_lease && machine.lease().is_some() {
            self.tally.saw(how);
            if machine.seen() == Some(&follow::Seen::Vacant) {
                self.tally.saw("leases begun without a key");
            }
        }
        let (has_desired_state, number) = (desired != machine.desired_vip_state(), process.number);
        if has_desired_state {
            host_state
                .kernel
                .follow(self.now, &machine.desired_vip_state(), &host_state.clock);
        }
        if let Some(at) = deadline
            && process.wakes_at.is_none_or(|planned| at < planned)
        {
            self.numbers += 1;
            (process.driver_plan, process.wakes_at) = (self.numbers, Some(at));
            self.agenda.push(
                host_state.clock.when(at).max(self.now),
                Event::Driver(host, self.numbers),
            );
        }
        let has_fence = self.schedule.has_fence[host];
        let is_look = machine.is_stale_read(now);
        let timeouts = (
            machine.params().read_timeout(has_fence),
            machine.params().timeout(),
        );
        if has_desired_state || position == Position::Stopped {
            self.plan_task(host, Duration::ZERO);
        }
        if had_lease && is_word && new_lease.is_some() {
            self.tally.saw("leases prolonged by the members' word");
            self.record_promise_use(host);
        }
        if new_lease.is_some_and(|lease| lease.params().is_fenced()) {
            self.tally.saw("short leases");
        }
        if has_update {
            self.refresh(host);
        }
        for action in actions {
            let timeout = match action == follow::Action::Read {
                true => timeouts.0,
                false => timeouts.1,
            };
            self.carry_out(Request {
                host,
                process: number,
                action,
                sent: now,
                times_out: self.now + timeout,
                is_stale_read: is_look,
            });
        }
    }

    pub(super) fn plan_task(&mut self, host: usize, pause: Duration) {
        let nap = time(
            &mut self.draw,
            if self.hosts[host].faults[Fault::SlowKernel as usize] > 0 {
                &[50, 800]
            } else {
                &[1]
            },
        );
        if let Some(process) = self.hosts[host]
            .process
            .as_mut()
            .filter(|process| !process.task_is_due)
        {
            self.numbers += 1;
            (process.task_plan, process.task_is_due) = (self.numbers, pause.is_zero());
            self.agenda
                .push(self.now + pause + nap, Event::Task(host, self.numbers));
        }
    }
}
