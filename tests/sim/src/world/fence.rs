//! Pure: the fence of a host, which another program removes, and which the daemon puts back.

use std::time::Duration;

use super::{Event, World};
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
            seat.kernel.remove_fence();
            if !is_awake {
                seat.kernel.forsake();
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
            && it.seats.iter().any(|seat| seat.kernel.lacks_fence)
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
        if self.now < it.nftables_busy_until {
            // Meanwhile, the elections go on.
            let free = it.nftables_busy_until;
            let process = number;
            self.at(free, Event::Fence { host, process });
            return;
        }
        // A frozen process is told when it thaws.
        if it.seats.iter().any(|seat| seat.kernel.lacks_fence) && process.frozen == 0 {
            for seat in &mut it.seats {
                seat.kernel.restore_fence(self.now);
            }
            self.tally.saw("fences put back");
            self.trace
                .say(self.now, Who::Host(host), || "the fence is back".to_owned());
        }
    }
}
