//! Pure: how daemons start, stop, die, freeze and thaw.

use vip_core::election::call::FailureKind;
use vip_core::election::lock::ConfirmedLock;
use vip_core::sharing::Sharing;

use super::{Event, World};
use crate::group::Seat;
use crate::process::{Process, STOP_TIMEOUT};
use crate::request;
use crate::trace::Who;

/// The longest time from a process's start until its groups run, in milliseconds.
const LONGEST_START: u64 = 5_000;

impl World<'_> {
    /// Starts the daemon as a supervisor does, unless it is already running or the host is off. The
    /// start waits while the rtnl or nftables lock is held.
    pub(super) fn start(&mut self, host: usize) {
        let machine = &self.hosts[host];
        if machine.process.is_some() || machine.off > 0 || machine.shutdown.is_some() {
            return;
        }
        if self.hosts[host].locks.are_held() {
            self.hosts[host].locks.is_start_due = true;
            return;
        }
        if let Some(record) = self.hosts[host].restart.take() {
            self.spoil_record(host, record);
        }
        if self.reads_lock_first(host) {
            return;
        }
        let number = self.number();
        let mut plan = self.hosts[host].plan;
        plan.liveness_ttl = plan.liveness(&self.lease_params(&plan));
        self.trace.log(self.now, Who::Host(host), || {
            format!("daemon p{number} starts")
        });
        let host_state = &mut self.hosts[host];
        let secret = match host_state.secret {
            Some((secret, boot)) if boot == host_state.boot => secret,
            Some(_) | None => number,
        };
        if host_state.full == 0 {
            host_state.secret = Some((secret, host_state.boot));
        }
        let sharing = match self.game.broken {
            Some(rule) => Sharing::default().breaking(rule),
            None => Sharing::default(),
        };
        host_state.process = Some(Process::new(number, secret, plan, sharing));
        self.reload(host);
        self.query_agent(host);
    }

    /// With `looks_ahead`, reads the lock and postpones the start, as a process with many groups
    /// does. Returns whether the start was postponed.
    fn reads_lock_first(&mut self, host: usize) -> bool {
        let seat = Seat::first(host);
        if self.hosts[seat].confirmed_lock.is_some() || !self.game.looks_ahead {
            return false;
        }
        let leader = self.cluster.leader.filter(|leader| {
            self.serves(host) && self.network.passes(host, *leader) && self.quorum(*leader)
        });
        let Some(leader) = leader else { return false };
        let host_state = &self.hosts[host];
        let read = self.cluster.servers[leader].store.lock(self.key(seat));
        let read = request::seen_by(&host_state.plan, read);
        let answered = host_state.clock.read(self.now);
        self.hosts[seat].confirmed_lock = Some((ConfirmedLock { read, answered }, host_state.boot));
        let pause = self.millis(0, LONGEST_START);
        self.after(pause, Event::Start { host });
        true
    }

    /// Ends the daemon's process. Its VIPs stay in the kernel as they are.
    pub(super) fn die(&mut self, host: usize) {
        let host_state = &mut self.hosts[host];
        let Some(process) = host_state.process.take() else {
            return;
        };
        if process.frozen == 0 {
            host_state.gone = self.now;
        }
        for seat in &mut host_state.seats {
            seat.election = None;
            seat.kernel.fence.forsake();
        }
        self.trace
            .log(self.now, Who::Host(host), || "daemon gone".to_owned());
        if host_state.restart.is_some() {
            let pause = self.millis(10, 500);
            self.after(pause, Event::Start { host });
        }
    }

    pub(super) fn request_stop(&mut self, host: usize) {
        let Some(process) = &mut self.hosts[host].process else {
            return;
        };
        if !std::mem::replace(&mut process.is_stopping, true) {
            let process = process.number;
            self.after(STOP_TIMEOUT, Event::TooLong { host, process });
            self.reload(host);
        }
    }

    pub(super) fn too_long(&mut self, host: usize, number: u64) {
        let process = self.hosts[host].process.as_ref();
        if process.is_some_and(|process| process.number == number && process.frozen == 0) {
            self.tally.saw("stops that took too long");
            self.die(host);
        }
    }

    pub(super) fn freeze(&mut self, host: usize) {
        let host_state = &mut self.hosts[host];
        if let Some(process) = &mut host_state.process {
            if process.frozen == 0 {
                host_state.gone = self.now;
            }
            process.frozen += 1;
            host_state
                .seats
                .iter_mut()
                .for_each(|seat| seat.kernel.fence.forsake());
        }
    }

    /// Thaws a daemon (SIGCONT). It handles what has arrived in the meantime, and gives up the
    /// requests that have timed out.
    pub(super) fn thaw(&mut self, host: usize) {
        let (now, answers_first) = (self.now, self.draw.bool());
        let Some(process) = &mut self.hosts[host].process else {
            return;
        };
        process.frozen = process.frozen.saturating_sub(1);
        if process.frozen > 0 {
            return;
        }
        for request in process
            .pending
            .extract_if(.., |request| request.times_out <= now)
        {
            let results = request.failed(FailureKind::Unavailable);
            match answers_first {
                true => process.inbox.push_back((request, results)),
                false => process.inbox.push_front((request, results)),
            }
        }
        if process.is_stopping {
            let process = process.number;
            self.after(STOP_TIMEOUT, Event::TooLong { host, process });
        }
        if let Some(duration) = self.schedule.surroundings.lacks_address_after_freeze {
            self.lose_address(host, duration);
        } else if self.schedule.surroundings.rebinds_after_freeze {
            self.rebind(host);
        }
        let pause = self.nap();
        self.after(pause, Event::Reload { host });
        for seat in self.seats_on(host) {
            if let Some(election) = &mut self.hosts[seat].election {
                election.running_since = now;
            }
            let pause = self.nap();
            self.schedule_vip_task(seat, pause);
        }
        self.schedule_fence_check(host);
    }
}
