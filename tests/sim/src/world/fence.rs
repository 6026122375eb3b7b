//! Pure: the fence of a host, which another program removes, and which the daemon puts back.

use std::time::Duration;

use super::{Event, World};
use crate::election::Stage;
use crate::trace::Who;

/// How long the daemon waits until it can put the fence back, if another program goes on changing the
/// rules. This was measured with a large firewall.
const OTHERS_CHANGE: Duration = Duration::from_millis(350);

impl World<'_> {
    /// Removes the fence of a host, if it has one. Whoever does that may go on changing rules.
    pub(super) fn remove_fence(&mut self, host: usize, goes_on: bool) {
        let it = &mut self.hosts[host];
        if !it.plan.has_fence {
            return;
        }
        let is_awake = it.is_awake();
        for seat in &mut it.seats {
            seat.kernel.fence.remove();
            if !is_awake {
                seat.kernel.fence.forsake();
            }
        }
        if goes_on {
            it.nftables_busy_until = self.now + OTHERS_CHANGE;
        }
        self.mind_fence(host);
    }

    /// Tells a daemon that runs that somebody has removed its fence, if that is so.
    pub(super) fn mind_fence(&mut self, host: usize) {
        let it = &self.hosts[host];
        if let Some(process) = &it.process
            && it.seats.iter().any(|seat| seat.kernel.fence.is_missing)
        {
            let process = process.number;
            let pause = self.millis(2, 20);
            self.after(pause, Event::Fence { host, process });
        }
    }

    /// Lets the daemon put the fence back, or wait until it can.
    pub(super) fn restore_fence(&mut self, host: usize, number: u64) {
        let it = &mut self.hosts[host];
        let Some(process) = &it.process else {
            return;
        };
        if process.number != number {
            return;
        }
        // A frozen process is told when it thaws.
        let notices =
            process.frozen == 0 && it.seats.iter().any(|seat| seat.kernel.fence.is_missing);
        if self.now < it.nftables_busy_until {
            // Meanwhile, the elections go on.
            let free = it.nftables_busy_until;
            let process = number;
            self.at(free, Event::Fence { host, process });
        } else if notices && it.locks.nftables.is_some() {
            self.lose_fence(host);
        } else if notices {
            for seat in self.seats_on(host) {
                let it = &mut self.hosts[seat];
                let was_lost = it.kernel.fence.is_lost;
                it.kernel.fence.restore(self.now);
                if it
                    .election
                    .as_ref()
                    .is_some_and(|it| matches!(it.task.stage, Stage::Fencing(_)))
                {
                    self.plan_turn(seat, Duration::ZERO);
                }
                if was_lost {
                    self.kernel_changed(seat);
                }
            }
            self.tally.saw("fences put back");
            self.trace
                .say(self.now, Who::Host(host), || "the fence is back".to_owned());
        }
    }

    /// Lets the daemon go on without its fence. It is told again whenever a lock becomes free.
    fn lose_fence(&mut self, host: usize) {
        for seat in self.seats_on(host) {
            self.hosts[seat].kernel.fence.is_lost = true;
            if self.hosts[host].locks.rtnl.is_none()
                && let Some(request) = self.hosts[seat].kernel.shortening(self.now)
                && self.change_address(seat, request).is_ok()
            {
                self.tally.saw("lifetimes shortened without a fence");
            }
            self.kernel_changed(seat);
        }
    }
}
