//! Pure: models another program removing a host's nftables fence, and the daemon restoring it.

use std::time::Duration;

use super::{Event, World};
use crate::election::Stage;
use crate::trace::Who;

/// How long the daemon must wait to restore the fence if another program keeps changing the rules.
/// This was measured with a large firewall.
const OTHERS_CHANGE: Duration = Duration::from_millis(350);

impl World<'_> {
    /// Removes a host's fence, if it has one. With `goes_on`, the other program keeps nftables busy
    /// for a while.
    pub(super) fn remove_fence(&mut self, host: usize, goes_on: bool) {
        let host_state = &mut self.hosts[host];
        if !host_state.plan.has_fence {
            return;
        }
        let is_awake = host_state.is_awake();
        for seat in &mut host_state.seats {
            seat.kernel.fence.remove();
            if !is_awake {
                seat.kernel.fence.forsake();
            }
        }
        if goes_on {
            host_state.nftables_busy_until = self.now + OTHERS_CHANGE;
        }
        self.schedule_fence_check(host);
    }

    /// If the fence is missing, schedules the event by which the running daemon notices that.
    pub(super) fn schedule_fence_check(&mut self, host: usize) {
        let host_state = &self.hosts[host];
        if let Some(process) = &host_state.process
            && host_state
                .seats
                .iter()
                .any(|seat| seat.kernel.fence.is_missing)
        {
            let process = process.number;
            let pause = self.millis(2, 20);
            self.after(pause, Event::Fence { host, process });
        }
    }

    /// Makes the daemon restore its fence, or retry later if nftables is busy.
    pub(super) fn restore_fence(&mut self, host: usize, number: u64) {
        let host_state = &mut self.hosts[host];
        let Some(process) = &host_state.process else {
            return;
        };
        if process.number != number {
            return;
        }
        // A frozen process gets another `Fence` event when it resumes.
        let notices = process.frozen == 0
            && host_state
                .seats
                .iter()
                .any(|seat| seat.kernel.fence.is_missing);
        if self.now < host_state.nftables_busy_until {
            // Retry when nftables is free; the elections continue meanwhile.
            let free = host_state.nftables_busy_until;
            let process = number;
            self.at(free, Event::Fence { host, process });
        } else if notices && host_state.locks.nftables.is_some() {
            self.lose_fence(host);
        } else if notices {
            for seat in self.seats_on(host) {
                let seat_state = &mut self.hosts[seat];
                let was_lost = seat_state.kernel.fence.is_lost;
                seat_state.kernel.fence.restore(self.now);
                if seat_state
                    .election
                    .as_ref()
                    .is_some_and(|election| matches!(election.task.stage, Stage::Fencing(_)))
                {
                    self.schedule_vip_task(seat, Duration::ZERO);
                }
                if was_lost {
                    self.kernel_changed(seat);
                }
            }
            self.tally.saw("fences put back");
            self.trace
                .log(self.now, Who::Host(host), || "the fence is back".to_owned());
        }
    }

    /// Makes the daemon continue without its fence. It retries whenever a kernel lock is released.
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
