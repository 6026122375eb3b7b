//! Pure: updates the shared sessions and Consul services from the results of store calls.

use core::time::Duration;

use super::shared_calls::SharedCall;
use super::{SessionClass, Sharing, Ticket};
use crate::election::call::{Answer, Call, Change, Failure, FailureKind};
use crate::election::time::Timestamp;

/// How long to cache the error when a missing or critical health check prevents the creation of a
/// session. Without the cache, every group that lacks a session would send its own failing request
/// once a second.
const REFUSAL_LASTS: Duration = Duration::from_millis(500);

impl Sharing {
    /// Returns the cached error if the store has just refused a new session for this class because
    /// of a health check.
    pub(super) fn refusal(&self, now: Timestamp, class: SessionClass) -> Option<Failure> {
        let (at, failure) = self.refusals.get(&class)?;
        (now.since(*at) < REFUSAL_LASTS).then(|| failure.clone())
    }

    /// Handles the store's response to a group's read or write. Updates what is known about the
    /// sessions, and passes the response on to the group that is waiting for it.
    pub(super) fn completed(
        &mut self,
        now: Timestamp,
        ticket: Ticket,
        result: Result<Answer, Failure>,
    ) {
        if let Some(detach) = self.detaches.take(ticket) {
            self.calls.remove(ticket);
            return self.continue_detach(now, detach, result);
        }
        let Some(pending) = self.calls.get(ticket) else {
            return;
        };
        let (group, timeout) = (pending.group, pending.timeout);
        match (&pending.call, &result) {
            (Call::Change(Change::UnregisterCandidate(session)), Ok(_))
                if self.sessions.knows_all_calls(group, session)
                    && self.calls.changes_of(group) == 1 =>
            {
                self.withdrawals
                    .withdrew(group, session.clone(), Ticket(self.numbers));
            }
            (Call::Read, Ok(Answer::Lock(read))) => {
                self.withdrawals.read(group, ticket, &read.state);
                if let Some(holder) = read.state.holder().cloned() {
                    self.sessions.lives(&holder);
                    self.detach_foreign(group, holder, timeout);
                }
            }
            (
                Call::Change(Change::RegisterCandidate(_) | Change::RegisterDemoted(..)),
                Err(failure),
            ) if failure.kind == FailureKind::Held => {
                self.sessions.all_may_live();
                // Writing the key that advertises this host as a candidate failed, because another
                // session has locked that key. Only this host writes it, so the holder may be a
                // session that this group used earlier and other groups keep alive. If there is
                // such a session, make it give up this group's keys.
                if let Some(session) = self.sessions.others(group) {
                    self.detach(group, session, None, timeout);
                }
            }
            (
                Call::Change(Change::Release {
                    session,
                    registered: true,
                })
                | Call::Change(Change::HandOver {
                    session,
                    registered: true,
                    ..
                }),
                Ok(_),
            ) => self.sessions.leaves_cleanly(group, session.clone()),
            (_, _) => {}
        }
        self.answer(ticket, result);
    }

    /// Updates the sessions and the services with the result of a shared call.
    pub(super) fn apply_result(
        &mut self,
        now: Timestamp,
        shared: &SharedCall,
        result: &Result<Answer, Failure>,
    ) {
        let (class, sent_at) = (shared.class, shared.sent_at);
        let pending = shared.tickets.iter();
        let mut groups = pending
            .filter_map(|ticket| Some(self.calls.get(*ticket)?.group))
            .peekable();
        let service = class.and_then(|class| self.services.get_mut(&class));
        match (&shared.call, result) {
            (Call::CreateSession { liveness, .. }, Ok(Answer::Created(session))) => {
                // Record the new session only if a group still waits for it. Otherwise, a group
                // that needs the session looks it up by name.
                if let Some(class) = class.filter(|_| groups.peek().is_some()) {
                    self.sessions.join(session, class, Some(*liveness), groups);
                }
            }
            (Call::CreateSession { .. }, Err(failure)) => {
                if let Some(class) = class.filter(|_| failure.kind.is_about_check()) {
                    self.refusals.insert(class, (now, failure.clone()));
                }
                // If Consul refused the session because a check does not exist, that may be the
                // daemon's own liveness check, so have it registered again. The Consul agent loses
                // it when it restarts, or when it deregisters our service as dead while we have no
                // session.
                if let FailureKind::CheckMissing | FailureKind::CheckRemoved = failure.kind
                    && let Some(service) = service
                {
                    service.forget();
                }
            }
            (Call::FindSession { .. }, Ok(Answer::Found(Some(session)))) => {
                if let Some(class) = class {
                    self.sessions.join(session, class, None, groups);
                }
            }
            (Call::FindSession { id: Some(id), .. }, Ok(Answer::Found(None))) => {
                for group in groups {
                    self.sessions.left(group, id);
                }
            }
            (Call::RenewSession(session), Ok(_)) => self.sessions.record_renewal(sent_at, session),
            (Call::RenewSession(session), Err(failure)) => {
                if failure.kind == FailureKind::SessionGone {
                    self.sessions.mark_gone(session);
                }
            }
            (Call::DestroySession(session) | Call::Depose(session), Ok(_)) => {
                self.sessions.ended(session);
            }
            (Call::RegisterLivenessCheck { leads }, result) => {
                if let (Some(service), Ok(_)) = (service, result) {
                    service.record_registration(*leads);
                }
                // An earlier attempt to create a session may have failed only because the daemon's
                // liveness check was not registered yet. Drop the cached error, so that the next
                // attempt reaches the store.
                if let Some(class) = class {
                    self.refusals.remove(&class);
                }
            }
            (Call::PassLivenessCheck, result) => {
                if let Some(service) = service {
                    service.record_pass(sent_at, result);
                }
            }
            (_, _) => {}
        }
    }
}
