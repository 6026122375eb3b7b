//! Pure: before a host leads, it probes whether another host of the group still has the VIP.
//!
//! The lock may wrongly suggest that no host has the VIP: the store may have been restored or
//! copied, or the last leader's kernel may have failed to enforce the lease. The probe is a second
//! safeguard. It only delays requests, so an unanswered probe shortens no wait and proves nothing.
//!
//! An unknown machine with the VIP must not prevent a failover, so only replies from hosts that
//! this process has seen in the group block it. But a process that has just started may know the
//! hosts only from an old copy of the keys, or not at all. A reply from any machine blocks such a
//! process, unless that machine has only some of the group's VIPs: see
//! [`duplicates`](crate::vip::duplicates).
//!
//! Invariant: a host gets clearance to lead only after a recent probe that got no blocking reply.
//!
//! With `peer-watch: off`, a reply from any machine blocks this host in the same way as it blocks a
//! process that has just started. While a leader withholds a VIP that another machine has, that
//! VIP's routes are missing too, and an operator can neither force a failover nor add the group's
//! VIPs manually.
//!
//! # Foreign copies (hazard H7)
//!
//! A *foreign copy* is a VIP that an operator or another program has added. The daemon never
//! removes one. A standby with a copy does not acquire the lock, and a leader with a copy keeps
//! leading. When that leader has to step down, it releases the lock instead of handing over, so
//! that the next leader probes. It first waits until its fence has stopped muting the address,
//! because the fence would hide the copy from that probe. A copy can still go unnoticed:
//!
//! - A standby refrains from acquiring only if its copy is on the group's interface.
//! - A new leader finds a copy only if its ping is answered, and pings only the first eight VIPs.
//! - A copy on `lo`, or on an interface without ARP, does not prevent a handover, and the successor
//!   of a handover does not probe.
//! - A first leader that has skipped its wait may not hear the machine with the copy, and stops
//!   listening after a handover or a restart. Even after it has stepped down, a standby that never
//!   saw the operator's switchover request may lead while the copy exists.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::IpAddr;
use core::time::Duration;

use crate::election::candidate::GroupRead;
use crate::election::lock::{FORCED, LockState};
use crate::election::machine::Action;
use crate::election::machine::store_state::group::Group;
use crate::election::status::Occupant;
use crate::election::time::Timestamp;

/// How long to wait for a reply to [`Action::ProbeForHolder`] from a kernel on the same network.
///
/// A standby sends the probe this long before its wait for the lock ends, so probing does not delay
/// the failover. The old leader's lease ends at least 60 ms before that wait does, so a leader that
/// respects its lease is already silent by then.
pub const HOLDER_ANSWER_TIME: Duration = Duration::from_millis(30);

/// How many times the probe is repeated within one lock-delay.
const REPEATS: u32 = 4;

#[derive(Debug, Default)]
pub(crate) struct OldHolder {
    /// The IP addresses of the group's hosts that this process has seen, newest first.
    hosts: VecDeque<IpAddr>,
    /// Whether this process has seen the group in operation, and so can tell the group's hosts from
    /// unknown machines.
    knows_group: bool,
    /// Whether an operator has run `failover --force`, which accepts that an unknown machine may
    /// have the VIP.
    is_forced: bool,
    /// Since when the lock has been held, as seen by this host. `None` while the lock is free.
    held_since: Option<Timestamp>,
    /// The index at which the lock was last seen held.
    held_at: Option<u64>,
    /// When the probe in flight was requested.
    in_flight_since: Option<Timestamp>,
    /// When the last completed probe was sent.
    probed_at: Timestamp,
    /// Whether the last completed probe is recent enough to act on.
    is_recent: bool,
    /// When the first of the current run of unanswered probes was sent.
    silent_since: Option<Timestamp>,
    /// The last host that replied to a probe. Cleared when any host begins to lead.
    found: Option<Occupant>,
}

/// The status of the probe that must find the VIP unused before this host takes the lock: it has
/// passed (`Given`), has yet to be sent (`ProbeAt`), or is in flight (`Awaited`).
pub(crate) enum Clearance {
    Given,
    ProbeAt(Timestamp),
    Awaited,
}

impl OldHolder {
    pub(crate) fn meet(&mut self, host: IpAddr) {
        if !self.hosts.contains(&host) && !host.is_unspecified() {
            self.hosts.truncate(GroupRead::MAX_CANDIDATES);
            self.hosts.push_front(host);
        }
    }

    /// Records a heartbeat from the host that the store shows as leader.
    ///
    /// That leader is really running, so the store's data is not just an old backup. From now on,
    /// this process trusts the store about which hosts belong to the group.
    pub(crate) const fn hear_leader(&mut self) {
        self.knows_group = true;
    }

    pub(crate) const fn begin_tenure(&mut self) {
        self.knows_group = true;
        self.forget_answers();
    }

    /// Makes a probe reply from any machine keep this host from leading, even if the machine is not
    /// in the group. This is also the behaviour right after startup.
    pub(crate) const fn include_unknown_hosts(&mut self) {
        self.knows_group = false;
        self.forget_answers();
    }

    pub(crate) const fn forget_answers(&mut self) {
        (self.in_flight_since, self.silent_since, self.found) = (None, None, None);
    }

    pub(crate) fn answered(&mut self, probed_at: Timestamp, found: Option<Occupant>) {
        if self
            .in_flight_since
            .take_if(|since| *since <= probed_at)
            .is_none()
        {
            return;
        }
        (self.probed_at, self.is_recent) = (probed_at, true);
        self.silent_since = found
            .is_none()
            .then(|| self.silent_since.unwrap_or(probed_at));
        self.found = found.or(self.found);
    }

    /// Returns the machine that keeps this host from leading by still answering for the VIP.
    ///
    /// Returns `None` if the last probe is older than `longest_wait`. A blocked host probes more
    /// often than that, so such an old reply is no longer the obstacle.
    pub(crate) fn blocking_holder(
        &self,
        now: Timestamp,
        longest_wait: Duration,
    ) -> Option<Occupant> {
        self.found.filter(|_| now < self.probed_at + longest_wait)
    }

    /// Remembers the hosts in the last read of the group, because a host's entry may disappear
    /// while the host still has the VIP.
    pub(crate) fn meet_hosts(&mut self, group: &Group) {
        let held = group.held_entries().filter_map(|entry| entry.contact);
        let entered = held.chain(group.members().iter().map(|member| member.contact));
        let listed = group
            .voters()
            .into_iter()
            .flat_map(|list| &list.voters.hosts);
        let listed = listed.filter_map(|voter| voter.address);
        for address in entered.map(|contact| contact.address).chain(listed) {
            self.meet(address.ip());
        }
    }

    /// Records the newest state of the lock.
    pub(crate) fn record_lock_state(
        &mut self,
        now: Timestamp,
        state: &LockState,
        slowest_failover: Duration,
    ) {
        // Trust the store's list of hosts once the lock has stayed held for longer than the slowest
        // failover. If the store were only a restored backup, no daemon would renew the holder's
        // session, and it would have expired by now. Heartbeats normally give this assurance
        // sooner, but they may be blocked.
        let has_lived = self.is_held_longer_than(now, slowest_failover);
        self.is_forced |= matches!(state, LockState::Abandoned { value, .. } if value == FORCED);
        self.knows_group |= has_lived && self.found.is_none() || self.is_forced;
        self.held_since = state.holder().map(|_| self.held_since.unwrap_or(now));
        if state.holder().is_some() && self.held_at != state.index() {
            // The lock has a new holder or index. Its leader is supposed to answer for the VIP, so
            // earlier probes are obsolete.
            self.held_at = state.index();
            self.forget_answers();
        }
    }

    /// Forgets that the VIP was found unused if the last probe is too old, for example because this
    /// process was paused.
    pub(crate) fn forget_old_silence(&mut self, now: Timestamp, longest_wait: Duration) {
        let interval = longest_wait / REPEATS;

        self.is_recent &= now <= self.probed_at + interval;
        if self.in_flight_since.is_none() && now > self.probed_at + interval * 2 {
            self.silent_since = None;
        }
    }

    /// Returns whether this host may become leader at `at`, or must probe the VIP first. It may
    /// once no machine has answered for the VIP for the duration `needed`.
    ///
    /// This applies both to acquiring the lock, and to confirming a lock that this host already
    /// holds.
    pub(crate) fn clearance(&self, at: Timestamp, needed: Duration) -> Clearance {
        let last_at = at.before(HOLDER_ANSWER_TIME);
        let enough_at = self.silent_since.map(|since| last_at.max(since + needed));
        if self.in_flight_since.is_some() {
            Clearance::Awaited
        } else if self.is_recent && enough_at.is_some_and(|enough_at| self.probed_at >= enough_at) {
            Clearance::Given
        } else {
            let again_at = self.probed_at + needed / REPEATS;
            let again_at = enough_at.map_or(again_at, |enough_at| again_at.min(enough_at));
            Clearance::ProbeAt(again_at.max(last_at.before(needed)))
        }
    }

    /// Returns for how long probes of the VIP must go unanswered before this host leads. Zero means
    /// that one unanswered probe is enough.
    ///
    /// One probe is not enough if hosts that use another store may have the VIP, because the probe
    /// could fall into the gap of a handover between them. That is suspected once a probe has been
    /// answered. A process that has not yet seen its group in operation cannot rule it out either,
    /// so it keeps probing during its wait for the lock, if there is such a wait (`waits`).
    pub(crate) fn needed_silence(
        &self,
        waits: bool,
        wait_for_lock: Duration,
        longest_wait: Duration,
    ) -> Duration {
        match self.knows_group {
            true if self.found.is_some() => wait_for_lock,
            false if self.found.is_some() || waits => longest_wait,
            true | false => Duration::ZERO,
        }
    }

    pub(crate) fn is_held_longer_than(&self, now: Timestamp, time: Duration) -> bool {
        self.held_since.is_some_and(|since| now > since + time)
    }

    pub(crate) const fn is_forced(&self) -> bool {
        self.is_forced
    }

    pub(crate) fn hosts(&self) -> Vec<IpAddr> {
        self.hosts.clone().into()
    }

    /// Returns whether the VIP must be probed again. Returns `false` if a probe is in flight, or a
    /// recent one got no reply.
    pub(crate) const fn lacks_silence(&self) -> bool {
        self.in_flight_since.is_none() && (!self.is_recent || self.silent_since.is_none())
    }

    /// Starts a probe for another machine that has the VIP, and returns the action that sends it.
    /// `here` is this host's IP address.
    ///
    /// Once the group's hosts are known, the probe normally ignores replies from machines outside
    /// the group. Set `counts_all` to include them.
    pub(crate) fn start_probe(
        &mut self,
        now: Timestamp,
        here: Option<IpAddr>,
        counts_all: bool,
    ) -> Action {
        self.in_flight_since = Some(now);
        // Filtering replies by sender needs the other hosts' IP addresses, which they publish only
        // if heartbeats are enabled.
        let knows_others = self.knows_group && self.hosts.iter().any(|host| Some(*host) != here);
        Action::ProbeForHolder {
            hosts: (!counts_all && (knows_others || self.is_forced)).then(|| self.hosts()),
            last: self.found.filter(|_| self.silent_since.is_none()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    #[test]
    fn takeover_is_allowed_only_after_a_recent_probe_of_the_vip_got_no_reply() {
        let mut holder = OldHolder::default();
        let is_clear = |holder: &OldHolder| {
            matches!(holder.clearance(at(30), Duration::ZERO), Clearance::Given)
        };
        holder.start_probe(at(0), None, false);
        assert!(!is_clear(&holder));
        holder.answered(at(0), Some(OCCUPANT));
        assert!(!is_clear(&holder));
        holder.start_probe(at(10), None, false);
        holder.answered(at(10), None);
        assert!(is_clear(&holder));
        holder.forget_old_silence(at(1000), Duration::from_secs(3));
        assert!(!is_clear(&holder));
    }
}
