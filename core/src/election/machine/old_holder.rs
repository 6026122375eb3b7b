//! Pure: before a host leads, it asks the network whether another host of the group still has the address.
//!
//! The store may be wrong about that: it was restored or copied, or the last leader's kernel has not kept to the lease.
//! This is a second safeguard. It only puts requests off, so silence shortens no wait and proves nothing.
//!
//! A stranger with the address must not prevent a failover, so only the hosts that this process has met count. But a
//! process that has just started may know them from an old copy of the keys, or not at all. For it, every machine counts,
//! unless some addresses of the group are silent: see [`duplicates`](crate::vip::duplicates).

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::net::IpAddr;
use core::time::Duration;

use super::{Action, Machine, MachineContext};
use crate::election::candidate::GroupRead;
use crate::election::lock::{FORCED, LockState};
use crate::election::rules::Rule;
use crate::election::status::Occupant;
use crate::election::time::Timestamp;

/// How long a kernel on the same network may take to answer [`Action::AskForHolder`].
///
/// A lease ends at least 60 ms before the wait for it does. So the question fits into the end of that wait, where a
/// leader that keeps to its lease no longer answers.
pub const HOLDER_ANSWER_TIME: Duration = Duration::from_millis(30);

/// How often the question is repeated within a lock-delay.
const REPEATS: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct OldHolder {
    /// The addresses of the hosts that this process has met, the newest first.
    hosts: VecDeque<IpAddr>,
    /// Whether it has seen the group at work, and so can tell its hosts from strangers.
    knows_group: bool,
    /// Whether an operator has accepted a stranger, with `failover --force`.
    is_forced: bool,
    /// Since when the lock has been seen held.
    pub(super) held_since: Option<Timestamp>,
    /// The index at which it was last seen held.
    held_at: Option<u64>,
    /// When the question that is under way was asked for.
    asking: Option<Timestamp>,
    /// When the last question was sent.
    asked_at: Timestamp,
    /// Whether that is recent enough to act on.
    is_recent: bool,
    /// When the first question was sent since which nobody has answered.
    silent_since: Option<Timestamp>,
    /// The last host that has answered, until somebody leads.
    found: Option<Occupant>,
    /// Whether the previous process's address may have stayed on the interface, mute, through another host's tenure.
    pub(super) is_lifetime_long: bool,
}

impl Machine {
    /// Records whether `address-lifetime` is set. If so, a VIP left by the previous process is
    /// removed, and the network is probed before the VIP is added again. Call this before the first
    /// step.
    pub fn note_lifetime(&mut self, is_chosen: bool) {
        self.core.old_holder.is_lifetime_long = is_chosen;
    }
}

/// What has to happen before a request that makes this host lead.
pub(super) enum Clearance {
    Given,
    AskAt(Timestamp),
    Awaited,
}

impl OldHolder {
    pub(super) fn meet(&mut self, host: IpAddr) {
        if !self.hosts.contains(&host) && !host.is_unspecified() {
            self.hosts.truncate(GroupRead::MAX_CANDIDATES);
            self.hosts.push_front(host);
        }
    }

    /// Records a heartbeat of the leader that the store names, which no copy of the keys can send.
    pub(super) const fn hear_leader(&mut self) {
        self.knows_group = true;
    }

    pub(super) const fn begin_tenure(&mut self) {
        self.knows_group = true;
        self.forget_answers();
    }

    /// Lets every machine count again, as in a process that has just started.
    pub(super) const fn heed_strangers(&mut self) {
        self.knows_group = false;
        self.forget_answers();
    }

    pub(super) const fn forget_answers(&mut self) {
        (self.asking, self.silent_since, self.found) = (None, None, None);
    }

    pub(super) fn answered(&mut self, asked_at: Timestamp, found: Option<Occupant>) {
        if self.asking.take_if(|since| *since <= asked_at).is_none() {
            return;
        }
        (self.asked_at, self.is_recent) = (asked_at, true);
        self.silent_since = found
            .is_none()
            .then(|| self.silent_since.unwrap_or(asked_at));
        self.found = found.or(self.found);
    }
}

impl Machine {
    /// Returns the hosts that this process has met, if a stranger with only some of the addresses is no answer to
    /// [`Action::AskForHolder`]. The caller must then keep those addresses off.
    pub fn hosts_beside_duplicates(&self) -> Option<Vec<IpAddr>> {
        (!self.core.fears_rival()).then(|| self.core.old_holder.hosts.clone().into())
    }
}

impl MachineContext {
    /// Returns whether the program that had the addresses before this group may still run on another machine.
    fn fears_rival(&self) -> bool {
        // A first leader that has given way to a stranger may have failed to say so in the key.
        self.skips_wait() || self.has_only_heir_led() && !self.old_holder.is_forced
    }

    /// Returns whether this host asks before it leads. The first leader of a key has a longer test of its own, unless it skips that.
    pub(super) fn asks_for_old_holder(&self) -> bool {
        self.params.options.asks_before_adding
            && self.params.terms.keeps(Rule::NetworkIsAsked)
            && (!self.would_lead_first() || self.skips_wait())
    }

    /// Returns the machine because of which this host waits. Once it has stopped asking, something else is in the way.
    pub(super) fn holder_in_the_way(&self, now: Timestamp) -> Option<Occupant> {
        let own = &self.old_holder;
        own.found
            .filter(|_| self.may_lead() && now < own.asked_at + self.longest_wait())
    }

    /// Remembers the hosts in the last read of the group. Their entries may go before their addresses do.
    pub(super) fn meet_hosts(&mut self) {
        let group = &self.group;
        let held = group.held_entries().filter_map(|entry| entry.contact);
        let entered = held.chain(group.members.iter().map(|member| member.contact));
        let listed = group
            .voters()
            .into_iter()
            .flat_map(|list| &list.voters.hosts);
        let listed = listed.filter_map(|voter| voter.address);
        for address in entered.map(|contact| contact.address).chain(listed) {
            self.old_holder.meet(address.ip());
        }
    }

    /// Records the newest state of the lock.
    pub(super) fn see_lock_for_old_holder(&mut self, now: Timestamp, state: &LockState) {
        // This is for networks that let no heartbeat through: the session in a copy of the keys has ended by then.
        let longest = self.failover_time(None);
        let own = &mut self.old_holder;
        let has_lived = own.held_since.is_some_and(|since| now > since + longest);
        own.is_forced |= matches!(state, LockState::Abandoned { value, .. } if value == FORCED);
        own.knows_group |= has_lived && own.found.is_none() || own.is_forced;
        own.held_since = state.holder().map(|_| own.held_since.unwrap_or(now));
        if state.holder().is_some() && own.held_at != state.index() {
            // This leader is meant to answer.
            own.held_at = state.index();
            own.forget_answers();
        }
    }

    /// Forgets a silence that says nothing about the present, as after a pause of this process.
    pub(super) fn forget_old_silence(&mut self, now: Timestamp) {
        let interval = self.longest_wait() / REPEATS;
        let own = &mut self.old_holder;
        own.is_recent &= now <= own.asked_at + interval;
        if own.asking.is_none() && now > own.asked_at + interval * 2 {
            own.silent_since = None;
        }
    }

    /// Returns whether the network allows a request that is due at `at`. `lock` is `None` if the lock is ours already.
    pub(super) fn clearance(&self, at: Timestamp, lock: Option<&LockState>) -> Clearance {
        let (own, needed) = (&self.old_holder, self.silence_before_leading(lock));
        let last_at = at.before(HOLDER_ANSWER_TIME);
        let enough_at = own.silent_since.map(|since| last_at.max(since + needed));
        if own.asking.is_some() {
            Clearance::Awaited
        } else if own.is_recent && enough_at.is_some_and(|enough_at| own.asked_at >= enough_at) {
            Clearance::Given
        } else {
            let again_at = own.asked_at + needed / REPEATS;
            let again_at = enough_at.map_or(again_at, |enough_at| again_at.min(enough_at));
            Clearance::AskAt(again_at.max(last_at.before(needed)))
        }
    }

    /// One question may fall into a handover between two hosts that use another store. That is to be feared once one of
    /// them has answered, and by a new process. It asks all through its wait for the lock, if there is one.
    fn silence_before_leading(&self, lock: Option<&LockState>) -> Duration {
        let own = &self.old_holder;
        let waits = !self.skips_wait() && !matches!(lock, None | Some(LockState::Released { .. }));
        let is_wary = own.found.is_some() || !own.knows_group && waits;
        match own.knows_group {
            _ if !is_wary || !self.params.terms.keeps(Rule::SilenceFollowsAnswer) => Duration::ZERO,
            true => self.wait_for(lock.and_then(LockState::list)),
            false => self.longest_wait(),
        }
    }

    /// Lets a leader that skips its wait look for a machine that does not announce the address. This needs no deadline:
    /// each confirm leads here.
    pub(super) fn ask_for_rival(&mut self, now: Timestamp) {
        if !self.skips_wait() || !self.asks_for_old_holder() {
            return;
        }
        let own = &self.old_holder;
        let is_due = own.asking.is_none() && (!own.is_recent || own.silent_since.is_none());
        // Claims are heard from when the address is up. The first question covers the time before.
        let report = self.vip.report();
        if is_due && report.is_some_and(|report| report.held) {
            self.ask_for_old_holder(now);
        }
    }

    pub(super) fn ask_for_old_holder(&mut self, now: Timestamp) {
        // The driver has one question under way at a time.
        self.first_leader.cancel_probe();
        let counts_all = self.fears_rival();
        let own = &mut self.old_holder;
        own.asking = Some(now);
        // Without heartbeats, no host publishes an address.
        let here = self.contact.map(|contact| contact.address.ip());
        let knows_others = own.knows_group && own.hosts.iter().any(|host| Some(*host) != here);
        self.outbox.push(Action::AskForHolder {
            hosts: (!counts_all && (knows_others || own.is_forced))
                .then(|| own.hosts.clone().into()),
            last: own.found.filter(|_| own.silent_since.is_none()),
        });
    }
}
