//! Pure: rules about store requests that no role owns: the liveness check, the lock-delay query,
//! and ending old sessions.

use core::time::Duration;

use super::MachineContext;
use crate::election::call::Call;
use crate::election::machine::CALL_TIMEOUT;
use crate::election::session::SessionId;
use crate::election::status::Feature;
use crate::election::time::Timestamp;

impl MachineContext {
    /// Destroys the previous process's session if the entries show one that no record names.
    pub(crate) fn end_predecessor(&mut self, now: Timestamp, own: &SessionId) {
        let entries = self.group.other_voters(own);
        if let Some(session) = self.sessions.find_predecessor(&self.params, entries) {
            self.outbox
                .call(now, CALL_TIMEOUT, Call::DestroySession(session));
        }
    }

    /// Returns the TTL of the check, if there is one.
    pub(crate) fn liveness_ttl(&self) -> Option<Duration> {
        let ttl = self.params.options.liveness_ttl?;
        self.problems.allows(Feature::Liveness).then_some(ttl)
    }

    /// Returns the interval between two renewals of a session, if nothing else proves that we are
    /// alive.
    pub(crate) fn renewal_interval(&self) -> Duration {
        let third = self.params.terms.ttl() / 3;
        let feeding = self
            .liveness_ttl()
            .map(|ttl| self.params.terms.feed_interval(ttl));
        feeding.map_or(third, |feeding| third.min(feeding))
    }

    /// Passes the liveness check if that is due.
    pub(crate) fn feed(&mut self, now: Timestamp, leads: bool) {
        let (ttl, terms) = (self.liveness_ttl(), &self.params.terms);
        self.liveness
            .refresh(now, leads, ttl, terms, &mut self.outbox);
    }

    /// Ends a session of this host that the store has brought back, if it holds the lock again. Nobody
    /// uses it any more, and everybody would wait for its TTL.
    pub(crate) fn end_restored_session(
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
        let mut others = self.group.other_voters(own);
        if let Some(entry) = others.find(|entry| self.was_ours(&entry.session)) {
            let call = Call::DestroySession(entry.session.clone());
            self.outbox.call(now, CALL_TIMEOUT, call);
        }
    }

    /// Returns whether a session was this host's. If the store was restored, it may be that of an earlier
    /// process, whose candidate entry names this host.
    fn was_ours(&self, session: &SessionId) -> bool {
        let names_us = || {
            let machine = self.params.options.machine;
            self.group.by_session(session).is_some_and(|entry| {
                // Clones would end each other's sessions for ever.
                let [theirs, ours] = [entry.contact, self.identity.contact()]
                    .map(|contact| Some(contact?.address.ip()));
                machine.is_some()
                    && entry.machine == machine
                    && entry.value == self.params.value
                    && theirs == ours
            })
        };
        self.history.has_had(session)
            || self.sessions.predecessor() == Some(session)
            || self.history.is_restored() && names_us()
    }
}
