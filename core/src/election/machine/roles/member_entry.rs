//! Pure: maintains the *member entry*, the key through which the leader knows a host that is not a
//! candidate.
//!
//! The entry needs no session, so it stays when its daemon dies. A host deletes the entry with its
//! name when it becomes a candidate again, and the leader deletes the entries of hosts that do not
//! reply to heartbeats. A host that still needs its entry writes it again. That distinguishes a
//! live host with the same name from an entry that this host has left behind under an earlier IP
//! address.

use core::time::Duration;

use super::session::Session;
use crate::election::call::{Call, Change};
use crate::election::candidate::Member;
use crate::election::health::Health;
use crate::election::machine::{CALL_TIMEOUT, DeadlineReason, MachineContext};
use crate::election::rules::Rule;
use crate::election::time::Timestamp;

/// The minimum time between two writes or deletions of member entries (the keys that register hosts
/// which are not candidates).
///
/// A host does not check the response to such a request. It sees the result in its watch on the
/// group's keys, and repeats the request if necessary. This pause gives the watch time to catch up.
const INTERVAL: Duration = Duration::from_secs(3);

/// For how long a leader keeps the member entry of a host that does not reply to heartbeats.
const KEPT: Duration = Duration::from_secs(10 * 60);

#[derive(Debug)]
pub(crate) struct MemberEntry {
    not_before: Timestamp,
}

impl MemberEntry {
    pub(crate) const fn new(now: Timestamp) -> Self {
        Self { not_before: now }
    }

    pub(crate) fn deadline(
        &self,
        core: &MachineContext,
        session: Option<&Session>,
    ) -> Option<(Timestamp, DeadlineReason)> {
        wanted(core, session).map(|_| (self.not_before, DeadlineReason::Retry))
    }

    /// Writes or deletes this host's own entry, if that is due.
    pub(crate) fn send(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        session: Option<&Session>,
    ) {
        self.change(core, now, wanted(core, session));
    }

    /// Removes a host that is not a candidate from the store, if it has not answered this leader's
    /// heartbeats for 10 minutes (`KEPT`). `led_since` is when this host became leader.
    pub(crate) fn delete_unreachable(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        led_since: Timestamp,
    ) {
        let since = core.group.members_since().max(Some(led_since));
        let is_silent = |member: &&Member| {
            let last_reply = core.voter_support.last_answer_of(&member.value).max(since);
            last_reply.is_some_and(|at| now >= at + KEPT)
        };
        let silent = core.group.members().iter().find(is_silent);
        self.change(core, now, silent.map(deletion));
    }

    fn change(&mut self, core: &mut MachineContext, now: Timestamp, change: Option<Change>) {
        if let Some(change) = change.filter(|_| now >= self.not_before) {
            self.not_before = now + core.queued_timeout(INTERVAL);
            core.outbox
                .call(now, core.queued_timeout(CALL_TIMEOUT), Call::Change(change));
        }
    }
}

/// At shutdown, deletes this host's member entry, the key that registers it as running but not a
/// candidate.
///
/// A process with many groups skips this, because so many deletions would delay its shutdown. Each
/// group's leader deletes the entry later.
pub(crate) fn leave_members(core: &mut MachineContext, now: Timestamp) {
    let own = core.group.member(&core.params.value);
    let own = own.filter(|entry| Some(entry.contact) == core.identity.contact());
    if let Some(own) = own.filter(|_| core.params.pacing.deletes_member_entry) {
        let call = Call::Change(deletion(own));
        core.outbox.call(now, CALL_TIMEOUT, call);
    }
}

/// Returns the change to make to this host's member entry in the store, if any.
///
/// The member entry tells the leader about a host that is not a candidate. It is deleted once the
/// host is a candidate. A host that is about to become a candidate does not write one in the first
/// place.
fn wanted(core: &MachineContext, session: Option<&Session>) -> Option<Change> {
    let is_read = core.minds_voters() && core.group.members_since().is_some();
    if !is_read || core.departure.has_withdrawn() || core.departure.wants_permit() {
        return None;
    }
    let is_renamed = |entry: &&Member| {
        Some(entry.contact) == core.identity.contact() && entry.value != core.params.value
    };
    if let Some(earlier) = core.group.members().iter().find(is_renamed) {
        return Some(deletion(earlier));
    }
    let entry = core.group.member(&core.params.value);
    let is_needed = match session.map(|session| &session.candidacy) {
        Some(candidacy) if candidacy.registered => return entry.map(deletion),
        Some(candidacy) => {
            candidacy.is_taken || !core.stands() && core.fitness() != Health::Unknown
        }
        None => true,
    };
    let own = (core.identity.contact()?, core.params.options.machine);
    let is_there = entry.is_some_and(|entry| (entry.contact, entry.machine) == own);
    let keeps_rule = core.params.lease_params.keeps(Rule::MemberNeedsNoSession);
    (is_needed && !is_there && keeps_rule).then_some(Change::RegisterMember)
}

/// Returns the change that deletes a member's entry, on the condition that the entry has not been
/// rewritten since it was read.
fn deletion(member: &Member) -> Change {
    Change::UnregisterMember {
        value: member.value.clone(),
        index: member.index,
    }
}
