//! Pure: checks availability and split brain from a client's point of view. A host answers only if
//! it has the VIP and clients can reach it.

use std::time::Duration;

use vip_core::election::lease::MAX_LOCK_DELAY;
use vip_core::election::lock::LockState;
use vip_core::election::peer::Neighbours;
use vip_core::election::status::LockDelay;

use super::World;
use crate::group::Seat;
use crate::invariants::{Excused, Violation, answer_bound};

/// A period in which no host answered for the VIP, although a particular host could have.
#[derive(Debug)]
pub(super) struct Outage {
    since: Duration,
    /// When a known limitation last explained the outage, and the name of that limitation.
    excuse: Option<(Duration, &'static str)>,
}

impl World<'_> {
    /// Returns whether clients can reach a host on the VIP's interface.
    pub(super) fn is_reached(&self, seat: Seat) -> bool {
        self.network.has_clients(seat.host) && self.hosts[seat].kernel.down == 0
    }

    /// Returns whether a host answers the clients.
    pub(super) fn answers(&self, seat: Seat) -> bool {
        self.has_address(seat) && self.is_reached(seat)
    }

    /// Checks that the VIP does not stay down for too long while some host is able to lead,
    /// whatever faults persist.
    pub(super) fn check_availability(&mut self) {
        for group in 0..self.groups.len() {
            let is_owed = !self.seats_of(group).any(|seat| {
                self.answers(seat) || self.has_address(seat) && !self.schedule.notices_cut_ports()
            });
            for seat in self.seats_of(group) {
                match is_owed && self.could_answer(seat) {
                    true => self.check_outage_length(seat),
                    false => self.hosts[seat].outage = None,
                }
            }
        }
    }

    /// Restarts the outage timers when a host with a held kernel lock first becomes leader, because
    /// it cannot detect the problem until it tries to add the VIP.
    pub(super) fn allow_one_try(&mut self, seat: Seat) {
        if self.hosts[seat.host].locks.are_held()
            && !std::mem::replace(&mut self.hosts[seat].has_tried, true)
        {
            for other in self.seats_of(seat.group) {
                self.hosts[other].outage = None;
            }
        }
    }

    /// Excuses the outage so far if a new raft leader restarts the TTL of a lock-holding session
    /// that its own host has forgotten. The new daemon on that host refreshes the liveness check,
    /// so only the TTL can end the session.
    pub(super) fn allow_another_ttl(&mut self) {
        for group in 0..self.groups.len() {
            for seat in self.seats_of(group) {
                let holder = self.cluster.newest().holder(self.key(seat));
                let is_forgotten = holder.is_some_and(|holder| {
                    let host = self.sessions.owner(&holder);
                    let daemon =
                        host.and_then(|host| self.hosts[Seat { host, group }].election.as_ref());
                    daemon
                        .and_then(|election| election.machine.status().session)
                        .is_some_and(|own| own != holder)
                });
                if let (true, Some(outage)) = (is_forgotten, &mut self.hosts[seat].outage) {
                    outage.excuse = Some((self.now, "outages: a forgotten session"));
                }
            }
        }
    }

    /// Checks how long an outage has lasted. If it is too long but was excused, it is counted, and
    /// its timer restarts from when the excuse last applied.
    fn check_outage_length(&mut self, seat: Seat) {
        let (now, excuse) = (self.now, self.excuse_for_outage(seat));
        let outage = self.hosts[seat].outage.get_or_insert(Outage {
            since: now,
            excuse: None,
        });
        outage.excuse = excuse.map(|excuse| (now, excuse)).or(outage.excuse);
        let lasts = now - outage.since;
        if lasts <= answer_bound(self.schedule) {
            return;
        }
        match outage.excuse.take() {
            Some((at, excuse)) => {
                outage.since = at;
                self.tally.saw(excuse);
            }
            None => self.violate(seat.group, Violation::VipUnanswered(seat.host, lasts)),
        }
    }

    fn excuse_for_outage(&self, seat: Seat) -> Option<&'static str> {
        if self
            .seats_of(seat.group)
            .any(|seat| self.hosts[seat].hooks.ran_lately(self.now))
        {
            return Some("outages: a hook");
        }
        let holder = self.cluster.newest().holder(self.key(seat));
        let holder = holder.and_then(|session| self.sessions.owner(&session));
        if holder.is_some_and(|host| {
            self.hosts[host].locks.blocked.is_some() && self.is_large(&self.hosts[host].plan)
        }) {
            return Some("outages: rtnl and no watchdog");
        }
        if holder.is_some_and(|host| self.is_deaf(host)) {
            return Some("outages: a holder without answers");
        }
        // The leader cannot report through the store that it is cut off. This standby has never had
        // a reply from the VIP, so it cannot tell that anything has changed.
        let is_stuck =
            |host| self.runs(host) && !self.network.has_clients(host) && !self.reaches_store(host);
        if self.network.has_heartbeat_network
            && self.holder(seat.group).is_some_and(is_stuck)
            && self.hosts[seat]
                .election
                .as_ref()
                .is_some_and(|client| !client.was_answered)
        {
            return Some("outages: a dead port, never answered");
        }
        // Without a third machine, the standby cannot tell whose port is dead, and the leader still
        // hears the standby on the heartbeat network.
        let is_unconfirmed = |host| {
            let found = self.neighbours_of(seat.host, Some(host));
            !self.network.has_clients(host)
                && matches!(found, Neighbours::NoReplies | Neighbours::Alone)
        };
        if self.network.has_heartbeat_network && self.holder(seat.group).is_some_and(is_unconfirmed)
        {
            return Some("outages: a dead port and no third machine");
        }
        // A host can mistake a handover after its unanswered acquire for a restore. It then leaves
        // the lock to the others, which a pause forbids them to take.
        if self.is_paused_leader(seat) == Some(true) && self.waits_for_long(seat) {
            return Some("outages: a paused leader that suspects a restore");
        }
        let restored = self.groups[seat.group].invariants.restored.as_ref()?;
        let is_recent = restored.came_after(self.now.saturating_sub(MAX_LOCK_DELAY));
        (is_recent && self.waits_for_long(seat)).then_some("outages: a wait after a restore")
    }

    /// Returns whether a daemon's requests reach the store, but no usable response comes back. Its
    /// renewals then keep a lock that it cannot use.
    fn is_deaf(&self, host: usize) -> bool {
        let is_one_way =
            |leader| self.network.passes(host, leader) && !self.network.passes(leader, host);
        self.runs(host)
            && self.network.reaches_agent(host)
            && (!self.network.receives_from_agent(host)
                || self.is_stranded(host)
                || self.cluster.leader.is_some_and(is_one_way))
    }

    /// Returns whether the status of a host shows a wait that is longer than any lock-delay of its
    /// group.
    fn waits_for_long(&self, seat: Seat) -> bool {
        let usual = self.hosts[seat.host].clock.read(self.now) + self.schedule.longest_lock_delay();
        let shown = self.hosts[seat]
            .election
            .as_ref()
            .and_then(|election| election.machine.status().lock_delay);
        matches!(shown, Some(LockDelay::Until(at) | LockDelay::Unlisted(at)) if at > usual)
    }

    /// Returns whether a host could lead: it is healthy, not drained, reaches the clients and the
    /// store, and is on the voter list, if there is one. Returns `false` if the key is not a lock,
    /// which only an operator can fix.
    fn could_answer(&self, seat: Seat) -> bool {
        let (store, key) = (self.cluster.newest(), self.key(seat));
        self.is_reached(seat)
            && self.is_fit(seat)
            && self.is_paused_leader(seat) != Some(false)
            && !self.may_hold_back(seat)
            && !self.hosts[seat.host].plan.witness
            && store
                .voters(key)
                .is_none_or(|list| self.is_listed(seat.host, &list))
            && !matches!(store.lock(key).state, LockState::NotALock { .. })
    }

    /// Checks that a probe could not have prevented a split brain that `exception` excuses, and
    /// counts the split brain once.
    pub(super) fn check_overlap(
        &mut self,
        mut pair: [Seat; 2],
        exception: Excused,
    ) -> Result<(), Violation> {
        if !pair.iter().all(|seat| self.answers(*seat)) {
            return Ok(());
        }
        pair.sort_by_key(|seat| self.hosts[*seat].taking.at);
        let [other, taker] = pair;
        let hidden = self.hosts[taker].taking.hidden[other.host];
        let hidden = hidden.ok_or(Violation::Unasked(taker.host, other.host, exception))?;
        let longest = self
            .tally
            .longest_overlap
            .entry(exception.name())
            .or_default();
        *longest = (self.now - self.hosts[taker].taking.at).max(*longest);
        let overlaps = &mut self.groups[taker.group].overlaps;
        if !overlaps.contains(&(taker.host, other.host)) {
            overlaps.push((taker.host, other.host));
            if self.hosts[other].lone.is_confirmed {
                self.tally.saw("overlaps beside a lone list");
            }
            *self
                .tally
                .excused
                .entry((exception.name(), hidden.name()))
                .or_default() += 1;
        }
        Ok(())
    }
}
