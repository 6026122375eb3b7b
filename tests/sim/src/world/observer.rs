//! Pure: shows the state of the hosts to the invariants.

use std::time::Duration;

use vip_core::election::status::Feature;

use super::World;
use crate::invariants::{Excused, Seen, Violation};

/// How long a drained host may keep the address. In this time, the committed drain reaches the
/// server that the host asks, then the host, and the kernel removes the address.
const HEEDED: Duration = Duration::from_secs(1);

impl World<'_> {
    /// Checks the invariants on the current state of the kernels.
    pub(super) fn look(&mut self) {
        let mut seen = [Seen {
            up: false,
            since: Duration::ZERO,
            running_since: None,
            gone: Duration::ZERO,
            known_lock_delay: Duration::ZERO,
            kernel_lease: true,
            has_fence: false,
            forsaken_since: None,
        }; 4];
        let mut any = false;
        for (host, seen) in self.hosts.iter().zip(&mut seen) {
            let since = host.kernel.answers_since(self.now);
            seen.up = since.is_some();
            seen.since = since.unwrap_or_default();
            seen.known_lock_delay = host.told;
            seen.gone = host.gone;
            seen.kernel_lease = host.plan.kernel_lease;
            seen.has_fence = host.plan.has_fence;
            seen.forsaken_since = host.kernel.forsaken_since();
            any |= seen.up;
            let running = host.process.as_ref().filter(|process| process.frozen == 0);
            seen.running_since = running.map(|process| process.running_since);
        }
        if !any {
            return;
        }
        if self.schedule.is_alone() {
            self.look_at_drains();
        }
        let seen = &seen[..self.hosts.len()];
        let mut checked = self
            .invariants
            .check(self.now, seen, self.game.counted_violations);
        let seniority = |it: &usize| self.invariants.seniority(*it, &seen[*it]);
        if let Ok(Excused::LockDelayUnknown | Excused::LockDelayForgotten) = checked
            && self.is_etcd()
            && let holders = (0..seen.len()).filter(|it| seen[*it].up)
            && let Some(elder) = holders.clone().min_by_key(seniority)
            && let Some(younger) = holders.max_by_key(seniority)
        {
            self.invariants.cut_short(elder);
            // Every host can read a list of voters on etcd, and the list says how long to wait.
            if self.invariants.is_past_its_proof(self.now, elder) {
                checked = Err(Violation::TwoHolders(elder, younger));
            }
        }
        match checked {
            Ok(Excused::Nothing) => {}
            Ok(Excused::KernelAlone) => self.tally.saw("exception: the kernel alone"),
            Ok(Excused::NoKernelLease) => self.tally.saw("exception: no kernel lease"),
            Ok(Excused::LockDelayUnknown) => self.tally.saw("exception: lock-delay unknown"),
            Ok(Excused::Restored) => self.tally.saw("exception: store restored"),
            Ok(Excused::IndexReused) => self.tally.saw("exception: index used again"),
            Ok(Excused::ListDeleted) => self.tally.saw("exception: list deleted"),
            Ok(Excused::LockDelayForgotten) => self.tally.saw("exception: lock-delay forgotten"),
            Ok(Excused::FenceRemoved) => self.tally.saw("exception: fence removed"),
            Err(violation) => self.violation = Some(violation),
        }
    }

    /// Checks that a drained host gives up the address and does not get it. Holds only if nothing
    /// else goes wrong.
    fn look_at_drains(&mut self) {
        for (number, host) in self.hosts.iter().enumerate() {
            let heeds = host.plan.candidates && host.plan.denied != Some(Feature::Candidates);
            let Some(since) = host.drained.filter(|_| heeds) else {
                continue;
            };
            let over = self.now.saturating_sub(since);
            if host.kernel.answers_since(self.now).is_some() && over > HEEDED {
                self.violation = Some(Violation::DrainedLeads(number, over));
            }
        }
    }

    /// Returns since when a host has had the address, if one has it.
    pub(super) fn leader_since(&self) -> Option<Duration> {
        self.hosts
            .iter()
            .find_map(|host| host.kernel.answers_since(self.now))
    }

    /// Returns the host that has the address, if there is one.
    pub(super) fn holder(&self) -> Option<usize> {
        self.hosts
            .iter()
            .position(|host| host.kernel.answers_since(self.now).is_some())
    }
}
