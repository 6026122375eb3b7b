//! Pure: the rules that keep a paused group's VIP on one host, the *paused leader*.
//!
//! The paused leader is the host that the lock names, whether the lock is held or abandoned. A
//! released or deleted lock names no host, so each leader also records its name in the pause's key.
//! That write is a compare-and-swap, so it never revives a pause that has ended.
//!
//! A new leader replaces the recorded one only after `before-leader` has succeeded. If that hook
//! fails after a switchover, the VIP therefore returns to the previous host. Any host may take the
//! lock if the paused leader is drained or unknown.

use super::MachineContext;
use crate::election::health::Health;
use crate::election::pause::{Pause, PausedLeader};
use crate::election::rules::Rule;
use crate::election::status::PauseStatus;

impl MachineContext {
    /// Returns the group's pause, as this host last read it.
    pub(crate) const fn current_pause(&self) -> Option<&Pause> {
        self.pause.pause()
    }

    /// Returns whether this host watches the keys below the trigger key. A host that knows of a
    /// pause does so even after the store has refused a request, to learn when the pause ends.
    pub(crate) fn watches_group(&self) -> bool {
        self.has_candidates() || self.current_pause().is_some()
    }

    pub(crate) fn pause_status(&self) -> Option<PauseStatus> {
        Some(PauseStatus {
            index: self.current_pause()?.index,
            reserved_for: self.lock_reserved_for().map(Into::into),
            bars_this_host: self.is_barred_by_pause(),
            excuses_health: self.is_excused_by_pause(),
        })
    }

    /// Returns whether this leader must not step down for an automatic reason, such as its health.
    pub(crate) fn stays_for_pause(&self) -> bool {
        let is_suspected = self.pause.is_suspected()
            && self.has_candidates()
            && self.keeps(Rule::PauseIsReadFirst);
        (self.current_pause().is_some() || is_suspected) && self.keeps(Rule::PausedLeaderStays)
    }

    /// Returns whether this host may lead although its health check fails, because it is the paused
    /// leader.
    pub(crate) fn is_excused_by_pause(&self) -> bool {
        matches!(self.health.checks(), Health::Bad(_) | Health::Stale)
            && self.health.is_known_undrained()
            && self.is_paused_leader()
            && self.keeps(Rule::PausedLeaderReturns)
    }

    /// Returns whether a pause reserves the lock for this host.
    pub(crate) fn is_paused_leader(&self) -> bool {
        self.lock_reserved_for() == Some(&self.params.value)
    }

    /// Returns whether this host must leave the lock to the paused leader. It then neither takes
    /// the lock, nor ends that leader's session, nor stops extending its lease.
    ///
    /// A switchover request lifts the ban for its target. That completes a switchover whose
    /// handover has failed, and lets an operator replace a paused leader that is gone.
    pub(crate) fn is_barred_by_pause(&self) -> bool {
        let Some(pause) = self.current_pause() else {
            return false;
        };
        let own = &self.params.value;
        let request = self.group.request();
        let is_requested = request.is_some_and(|request| {
            request.index > pause.index && request.to.as_ref().is_none_or(|to| to == own)
        });
        let is_reserved = self.lock_reserved_for().is_some_and(|host| host != own);
        (self.pause.is_outdated() || is_reserved && !is_requested)
            && self.keeps(Rule::PauseReservesLock)
    }

    /// Returns whether the lock is the only record of the paused leader. No host may then mark the
    /// lock as released, because that erases the name, and would let another host lead.
    pub(crate) fn only_lock_names_paused_leader(&self) -> bool {
        let Some(pause) = self.current_pause() else {
            return false;
        };
        let recorded = pause.leader.as_ref().map(|leader| leader.value.as_str());
        self.lock_reserved_for()
            .is_some_and(|host| Some(host) != recorded)
    }

    /// Returns the paused leader that this host should write into the pause's key, if the key is
    /// out of date. `serves` is whether this host leads, and may replace the recorded leader.
    pub(crate) fn paused_leader_to_record(&self, serves: bool) -> Option<PausedLeader> {
        let recorded = self.current_pause()?.leader.as_ref();
        let is_recorded = recorded.is_some_and(|leader| leader.value == self.params.value);
        let replaces = serves && (recorded.is_none() || self.keeps(Rule::PauseFollowsLeader));
        // Until its first health result, a host does not know whether it is drained in all groups.
        let is_drained = self.is_drained();
        if is_recorded && !is_drained && *self.health.checks() == Health::Unknown {
            return None;
        }
        let own = PausedLeader {
            value: self.params.value.clone(),
            is_drained,
        };
        ((is_recorded || replaces) && recorded != Some(&own)).then_some(own)
    }

    /// Returns the paused leader, unless it is drained.
    fn lock_reserved_for(&self) -> Option<&str> {
        self.current_pause()?
            .reserves_lock_for(self.pause.host_in_lock(), |host| {
                self.group.is_drained(host)
            })
    }
}
