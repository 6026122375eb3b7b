//! Pure: models an operator, who restarts daemons, migrates them to a second store, and cleans up
//! after the last fault.

use std::time::Duration;

use vip_core::election::lock::LockState;
use vip_store::entries;

use super::{Event, World};
use crate::fault::Record;
use crate::group::Seat;
use crate::invariants::TIDYING;
use crate::replica::Command;
use crate::trace::Who;

impl World<'_> {
    /// Returns the trigger key of a group, in the store of its last leader.
    pub(super) fn key_in_use(&self, group: usize) -> &'static str {
        let host = self.groups[group].last_holder.unwrap_or_default();
        self.key(Seat { host, group })
    }

    /// Stops a daemon, and starts another one when it has ended.
    pub(super) fn restart(&mut self, host: usize, record: Record) {
        self.hosts[host].restart = Some(record);
        self.request_stop(host);
    }

    /// Restarts a daemon on the second store.
    pub(super) fn move_host(&mut self, host: usize, record: Record) {
        self.hosts[host].plan.is_moved = true;
        self.hosts[Seat::first(host)].confirmed_lock = None;
        self.restart(host, record);
    }

    pub(super) fn resume(&mut self, seat: Seat) {
        self.hosts[seat].drained = None;
        self.submit_manually(Command::Delete(self.drain_key(seat)));
    }

    /// Handles the end of the last fault: starts the daemons that are not running, and completes a
    /// migration to the second store.
    pub(super) fn healed(&mut self) {
        self.trace
            .log(self.now, Who::Fate, || "all faults are over".to_owned());
        // With several groups, leftover sessions are checked at the end, and a delayed request
        // would create more.
        if self.groups.len() > 1 {
            self.network.calm_down();
        }
        let is_moving = self.hosts.iter().any(|host| host.plan.is_moved);
        for host in 0..self.hosts.len() {
            if is_moving && !self.hosts[host].plan.is_moved {
                self.move_host(host, Record::Kept);
            }
            self.start(host);
            // If a daemon is about to stop, another one must be started after it.
            self.after(Duration::from_secs(5), Event::Start { host });
            self.after(Duration::from_millis(5_100), Event::Start { host });
        }
        self.tidy();
    }

    /// Deletes trigger keys that contain no valid lock, which daemons leave alone. Also ends the
    /// drains and pauses that could not be ended while the store had no leader, and restarts the daemons that
    /// reject a new cluster id.
    pub(super) fn tidy(&mut self) {
        let pause = Duration::from_secs(1);
        if self.now + pause < self.schedule.healed() + TIDYING {
            self.after(pause, Event::Tidy);
        }
        for host in 0..self.hosts.len() {
            if self.is_stranded(host) {
                self.restart(host, Record::Kept);
            }
        }
        for group in 0..self.groups.len() {
            for seat in self.seats_of(group) {
                if self.cluster.newest().has_key(&self.drain_key(seat)) {
                    self.resume(seat);
                }
            }
            self.unpause(group);
            let key = self.key_in_use(group);
            if let LockState::NotALock { .. } = self.cluster.newest().lock(key).state {
                self.submit_manually(Command::Delete(key.to_owned()));
            }
        }
    }

    pub(super) fn drain_key(&self, seat: Seat) -> String {
        entries::drain_key(self.key(seat), &self.hosts[seat.host].plan.identity.value())
    }
}
