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
}
