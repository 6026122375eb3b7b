//! Pure: the sessions that this host has had, and ending those that a restored store brings back.

use super::remember;
use crate::election::call::Call;
use crate::election::machine::{CALL_TIMEOUT, MachineContext};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

impl MachineContext {
    /// Records a session of this host.
    pub(crate) fn record_session(&mut self, session: &SessionId) {
        remember(&mut self.history.sessions, session.clone());
    }

    /// Returns whether this process has used a session.
    pub(crate) fn has_had(&self, session: &SessionId) -> bool {
        self.history.sessions.contains(session)
    }

    /// Ends a session of this host that the store has brought back, if it holds the lock again. Nobody
    /// uses it any more, and everybody would wait for its TTL.
    pub(super) fn end_restored_session(
        &mut self,
        now: Timestamp,
        own: Option<&SessionId>,
        by: &SessionId,
    ) {
        if Some(by) != own && self.was_ours(by) {
            self.outbox
                .call(now, CALL_TIMEOUT, Call::DestroySession(by.clone()));
        }
    }

    /// Ends a session of this host that the store has brought back, if it holds this host's candidate
    /// entry again.
    pub(crate) fn end_restored_candidate(&mut self, now: Timestamp, own: &SessionId) {
        let restored = self
            .group
            .other_voters(own)
            .map(|other| &other.session)
            .find(|session| self.was_ours(session))
            .cloned();
        if let Some(session) = restored {
            self.end_restored_session(now, Some(own), &session);
        }
    }

    /// Returns whether a session was this host's. If the store was restored, it may be that of an earlier
    /// process, whose candidate entry names this host.
    fn was_ours(&self, session: &SessionId) -> bool {
        let names_us = || {
            let machine = self.params.options.machine;
            self.group.by_session(session).is_some_and(|entry| {
                // Clones would end each other's sessions for ever.
                let [theirs, ours] = [entry.contact, self.contact].map(|it| Some(it?.address.ip()));
                machine.is_some()
                    && entry.machine == machine
                    && entry.value == self.params.value
                    && theirs == ours
            })
        };
        self.has_had(session)
            || self.sessions.predecessor() == Some(session)
            || self.history.restored.is_some() && names_us()
    }
}
