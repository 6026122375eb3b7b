//! Pure: store requests that a host needs as both leader and standby. They refresh the liveness
//! check, query a session's lock-delay, and destroy this host's old sessions.

use core::time::Duration;

use super::MachineContext;
use crate::election::call::Call;
use crate::election::machine::CALL_TIMEOUT;
use crate::election::session::SessionId;
use crate::election::status::Feature;
use crate::election::time::Timestamp;

impl MachineContext {
    /// Destroys a leftover session of this host's previous process, for the case that its ID was
    /// not saved on disk. The session is found in the store instead: it still holds this host's
    /// candidate or witness entry.
    pub(crate) fn end_predecessor(&mut self, now: Timestamp, own: &SessionId) {
        let entries = self.group.other_voters(own);
        if let Some(session) = self.sessions.find_predecessor(&self.params, entries) {
            self.outbox
                .call(now, CALL_TIMEOUT, Call::DestroySession(session));
        }
    }

    /// Returns the TTL of the liveness check, or `None` if the check is turned off or the store has
    /// refused it.
    pub(crate) fn liveness_ttl(&self) -> Option<Duration> {
        let ttl = self.params.options.liveness_ttl?;
        self.problems.allows(Feature::Liveness).then_some(ttl)
    }

    /// Returns the interval between two session renewals of a standby: a third of the session's
    /// TTL, or less. The daemon's liveness check in the store is refreshed only after a renewal, so
    /// renewals must be at least as frequent as that check needs.
    pub(crate) fn renewal_interval(&self) -> Duration {
        let third = self.params.lease_params.ttl() / 3;
        let refresh_interval = self
            .liveness_ttl()
            .map(|ttl| self.params.lease_params.refresh_interval(ttl));
        refresh_interval.map_or(third, |refresh_interval| third.min(refresh_interval))
    }

    /// Refreshes the liveness check if that is due.
    pub(crate) fn refresh_liveness(&mut self, now: Timestamp, leads: bool) {
        let (ttl, lease_params) = (self.liveness_ttl(), &self.params.lease_params);
        self.liveness
            .refresh(now, leads, ttl, lease_params, &mut self.outbox);
    }

    /// Destroys the session that holds the lock (the argument `by`), if it is an old session of
    /// this host.
    ///
    /// Restoring the store from a snapshot can bring such a session back. No process uses it any
    /// more, so it would block the lock for all hosts until its TTL expires.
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

    /// Destroys an old session of this host that still owns the key with which this host registers
    /// as a candidate. Restoring the store from a snapshot can bring such a session back, and it
    /// keeps the current session from registering.
    pub(crate) fn end_restored_candidate(&mut self, now: Timestamp, own: &SessionId) {
        let mut others = self.group.other_voters(own);
        if let Some(entry) = others.find(|entry| self.was_ours(&entry.session)) {
            let call = Call::DestroySession(entry.session.clone());
            self.outbox.call(now, CALL_TIMEOUT, call);
        }
    }

    /// Returns whether `session` belonged to this host.
    ///
    /// A restore from a snapshot can bring back sessions that this process has never seen. Such a
    /// session counts as ours if it is registered with this host's name, machine ID and IP address.
    fn was_ours(&self, session: &SessionId) -> bool {
        let names_us = || {
            let machine = self.params.options.machine;
            self.group.by_session(session).is_some_and(|entry| {
                // Two VMs cloned from one image have the same machine ID and name. Compare the IP
                // addresses too, or they would keep ending each other's sessions.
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
