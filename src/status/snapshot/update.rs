//! Pure: updates a snapshot with each event that the driver handles, and with the resulting status.

use std::mem::replace;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use vip_base::calendar::rfc3339;
use vip_core::election::call::{Answer, Failure};
use vip_core::election::candidate::GroupRead;
use vip_core::election::lock::LockState;
use vip_core::election::machine::Event;
use vip_core::election::status::{Phase, Status, StepDownReason};
use vip_core::election::target::Blocker;
use vip_core::election::time::Timestamp;

use super::{Snapshot, is_unanswered, relies_on_voters};
use crate::status::change::{self, Cause};
use crate::status::counters::Timed;
use crate::status::roster::Roster;
use crate::status::why::NotLeading;
use crate::status::{Role, TRANSITIONS, Transition};

/// The details of an event that are needed to update the snapshot afterwards. They are extracted
/// first, because the election's state machine consumes the event.
#[derive(Debug, Default)]
#[must_use]
pub struct EventSummary {
    /// Whether the event changed something that the election's status does not cover, such as the
    /// VIP's state or a host's report.
    has_changed: bool,
    /// Whether the event was a read of the group's keys in which a host's role has changed.
    has_host_changed: bool,
}

impl Snapshot {
    /// Records a run of the driver's event loop, and the information in its `event`. Call this
    /// before the election handles the event.
    pub fn record_loop_run(&mut self, now: Timestamp, event: Option<&Event>) -> EventSummary {
        self.loop_ran_at = now;
        let mut summary = EventSummary::default();
        if let Some(Event::Completed { result, .. }) = event {
            self.record_response(result, &mut summary);
        } else if let Some(Event::Received { received: said, .. }) = event {
            self.record_store_notice(now, said);
        } else if let Some(Event::Vip(report)) = event {
            let seen = (report.held, report.blocker == Some(Blocker::Foreign));
            summary.has_changed = (self.held, self.has_foreign_address) != seen;
            self.has_foreign_address = seen.1;
            self.set_held(report.held);
        }
        summary
    }

    fn record_response(&mut self, result: &Result<Answer, Failure>, summary: &mut EventSummary) {
        match result {
            Ok(Answer::Lock(read)) => {
                self.observed_hosts.record_lock(&read.state);
                self.moves.see_lock(&read.state);
                if self.lock.as_ref() != Some(&read.state) {
                    (self.lock, summary.has_changed) = (Some(read.state.clone()), true);
                }
                self.update_min_term(&read.state);
            }
            Ok(Answer::Group(group)) => {
                summary.has_host_changed = self.observed_hosts.record_entries(group);
                summary.has_changed = self.record_entries(group);
            }
            Ok(Answer::Created(_) | Answer::Found(_) | Answer::LockDelay(_) | Answer::Done) => {}
            Err(failure) => self.counters.errors.count(failure.kind),
        }
    }

    fn update_min_term(&mut self, lock: &LockState) {
        let Some(index) = lock.index() else { return };
        let own = self.status.session.as_ref();
        if lock.holder().is_none_or(|by| Some(by) != own) {
            self.min_term = index;
        } else if self.role != Role::Leader {
            // A restore of the store can give the lock back to this standby, with a lower index.
            self.min_term = self.min_term.min(index);
        }
    }

    /// Saves a new read of the group's keys in the store. Returns true if a host's status report,
    /// the list of the group's hosts, the pause, a VIP record or a tombstone has changed.
    fn record_entries(&mut self, group: &GroupRead) -> bool {
        self.candidates = Some(group.candidates.len());
        let ready = group.candidates.iter();
        let ready = ready.filter(|host| !group.drained.contains(&host.value));
        self.ready = Arc::from_iter(ready.map(|host| (host.value.clone(), host.priority)));
        self.moves.request = group.request.as_ref().map(|request| request.index);
        self.roster = Roster::of(group, &self.about.value);
        let before = self.entries.replace(Arc::new(group.clone()));
        if before.as_ref().map(|before| &before.reports) != Some(&group.reports) {
            self.network_reports = Arc::new(self.parse_network_reports(group));
            self.peer_hooks = self.parse_peer_hooks(group);
        }
        before.is_some_and(|before| {
            before.reports != group.reports
                || before.known != group.known
                || before.pause != group.pause
                || before.vip_keys != group.vip_keys
        })
    }

    /// Records how long a request took.
    pub fn record_duration(&mut self, timed: Timed, took: Duration) {
        match (timed, &self.status.phase) {
            (Timed::Renewal, _) => self.counters.renewals.observe(took),
            (Timed::Confirmation, Phase::Leading(_)) => self.counters.confirms.observe(took),
            (Timed::Confirmation, _) => {}
        }
    }

    /// Updates the snapshot with the election's new status after an event. Returns whether anything
    /// has changed other than an extension of the lease.
    pub fn update_status(&mut self, at: SystemTime, event: EventSummary, status: Status) -> bool {
        let (before, role) = self.replace_status(at, status);
        let own = (&*self.about.group, &*self.about.value);
        let is_up = self.held || self.about.vips.is_empty();
        self.moves.see_step(own, at, &before, &self.status, is_up);
        self.counters.overwrites += self.status.overwritten.saturating_sub(before.overwritten);
        let mut step_down_reason = None;
        if role != self.role {
            let (cause, reason) = change::why(&before, &self.status);
            if self.role == Role::Leader {
                let has_expired =
                    self.status.step_down_reason == Some(StepDownReason::LeaseExpired);
                self.expired_leases = self.expired_leases.wrapping_add(has_expired.into());
                step_down_reason = Some(reason.clone());
            }
            self.change_role(at, role, (cause, reason));
        }
        if !self.relies_on_voters() {
            self.confirmed_at = self.loop_ran_at;
        }
        // Determine whether another host has taken over. Compare host names rather than sessions,
        // because a different session may belong to this host's own previous process.
        let holder = self.status.holder.as_ref();
        let another = holder.is_some_and(|holder| holder.value != self.about.value)
            || self.status.handed_to.is_some();
        self.replaced = (self.replaced || another) && role != Role::Leader;
        let reasons = NotLeading::of(&before).zip(self.reason());
        if !reasons.is_some_and(|(was, is)| is.is_same_as(&was)) {
            self.why_since = at;
        }
        let has_new_term = self.update_term();
        let has_host_changed = self.update_hosts(at, event.has_host_changed, step_down_reason);
        event.has_changed || has_new_term || has_host_changed || differ(&before, &self.status)
    }

    /// Stores the new status. Returns the previous status, and the role that the new one implies.
    pub(super) fn replace_status(&mut self, at: SystemTime, status: Status) -> (Status, Role) {
        let before = replace(&mut self.status, status);
        if !relies_on_voters(&before) {
            self.on_voters_since = at;
        }
        if !is_unanswered(&before) {
            self.unanswered_since = at;
        }
        let role = match self.status.phase {
            Phase::Adopting | Phase::Clearing | Phase::Preflight | Phase::Joining => Role::Joining,
            Phase::Standby => Role::Standby,
            Phase::Leading(_) => Role::Leader,
            Phase::Resigning => Role::Resigning,
            Phase::Stopped(_) => Role::Stopped,
        };
        (before, role)
    }

    pub(super) fn change_role(&mut self, at: SystemTime, to: Role, why: (Cause, String)) {
        let (from, (cause, reason)) = (replace(&mut self.role, to), why);
        (self.since, self.term) = (at, None);
        *self.counters.transitions.entry((to, cause)).or_default() += 1;
        if self.transitions.len() == TRANSITIONS {
            self.transitions.pop_front();
        }
        self.transitions.push_back(Transition {
            at: rfc3339(at),
            from,
            to,
            reason,
        });
    }

    /// Sets `term` from the first read that shows this leader holding the lock. Returns whether it
    /// was set by this call.
    fn update_term(&mut self) -> bool {
        let Some(LockState::Held { by, index, .. }) = &self.lock else {
            return false;
        };
        let is_ours = self.role == Role::Leader && self.status.session.as_ref() == Some(by);
        let is_new = is_ours && self.term.is_none() && *index >= self.min_term;
        if is_new {
            (self.term, self.last_term) = (Some(*index), Some(*index));
        }
        is_new
    }

    /// Records the roles of the group's hosts. Returns whether any has changed.
    fn update_hosts(&mut self, at: SystemTime, has_read: bool, ended: Option<String>) -> bool {
        let own = &self.about.value;
        if !has_read && !self.observed_hosts.is_new_leader(self.leader(), own) {
            return false;
        }
        let why = ended.or_else(|| self.obstacle());
        let leader = self.leader().map(str::to_owned);
        let entries = self.entries.as_deref().filter(|_| has_read);
        self.observed_hosts
            .update(at, entries, leader.as_deref(), (own, why));
        true
    }
}

/// Returns whether the two statuses differ in anything other than the leader's lease.
pub(super) fn differ(before: &Status, after: &Status) -> bool {
    if let (Phase::Leading(_), Phase::Leading(_)) = (&before.phase, &after.phase) {
        let mut after = after.clone();
        after.phase = before.phase.clone();
        return *before != after;
    }
    before != after
}

#[cfg(test)]
mod tests {
    use vip_core::election::lock::LockRead;
    use vip_core::election::session::SessionId;

    use super::*;

    /// Shows the snapshot a read of the lock, which this host holds if `is_ours`.
    fn read_lock(snapshot: &mut Snapshot, index: u64, is_ours: bool) {
        let state = LockState::Held {
            by: SessionId::new(if is_ours { "a" } else { "b" }),
            value: String::new(),
            index,
            is_marked: true,
            is_leaving: false,
            list: None,
        };
        let read = Answer::Lock(LockRead {
            index,
            created: 1,
            state,
        });
        snapshot.record_response(&Ok(read), &mut EventSummary::default());
        snapshot.update_term();
    }

    /// Shows a leader these reads of the lock after it has stopped leading and leads again. Each
    /// read is the lock's index, and whether this host holds the lock. Returns the new term.
    fn term_after(first_term: u64, reads: &[(u64, bool)]) -> Option<u64> {
        let mut snapshot = crate::status::tests::leading_snapshot();
        (snapshot.term, snapshot.last_term) = (None, Some(first_term));
        for &(index, is_ours) in reads {
            read_lock(&mut snapshot, index, is_ours);
        }
        snapshot.term
    }

    #[test]
    fn leader_that_resumes_with_unchanged_lock_has_its_term_again() {
        assert_eq!(term_after(5, &[(5, true)]), Some(5));
    }

    #[test]
    fn leader_has_term_after_restore_has_lowered_index_of_lock() {
        assert_eq!(term_after(1000, &[(3, false), (4, true)]), Some(4));
    }

    #[test]
    fn standby_has_term_after_restore_has_given_lock_back_to_its_session() {
        let mut snapshot = crate::status::tests::leading_snapshot();
        (snapshot.role, snapshot.term) = (Role::Standby, None);
        read_lock(&mut snapshot, 900, false);
        read_lock(&mut snapshot, 100, true);
        snapshot.role = Role::Leader;
        read_lock(&mut snapshot, 104, true);
        assert_eq!(snapshot.term, Some(104));
    }

    #[test]
    fn late_read_from_earlier_tenure_does_not_set_term() {
        assert_eq!(term_after(5, &[(7, false), (5, true), (9, true)]), Some(9));
    }
}
