//! Pure: ends the session of the process before this one, if no note names that session.
//!
//! This process passes the liveness check of that session, too. It would so live for twice its TTL,
//! keep this host's candidate entry, and could be handed the lock. It is known by that entry, which has
//! our trigger value and the address at which we receive datagrams, but another secret: no other process
//! can have that address now. If the session is in use all the same, its groups lose their locks for a
//! lock-delay, which never makes a second holder.

use super::{CALL_TIMEOUT, MachineContext};
use crate::election::call::Call;
use crate::election::candidate::{Candidate, Contact};
use crate::election::note::PreviousSession;
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

impl MachineContext {
    /// Looks for that session among the entries, once: two hosts that were cloned with their
    /// addresses must not end each other's sessions for ever. If the request fails, it is repeated
    /// whenever that session is found in the way of our own entry.
    pub(super) fn end_predecessor(&mut self, now: Timestamp, own: &SessionId) {
        let Some(ours) = self.params.options.first_contact.take() else {
            return;
        };
        // The session that a note names may be one that other groups go on with.
        if self.params.previous_session != PreviousSession::Nothing
            || !self.keeps(Rule::PredecessorIsEnded)
        {
            return;
        }
        let was_here = |entry: &&Candidate| {
            let is_earlier =
                |contact: Contact| contact.address == ours.address && contact.secret != ours.secret;
            entry.value == self.params.value && entry.contact.is_some_and(is_earlier)
        };
        let entry = self.group.other_voters(own).find(was_here);
        if let Some(session) = entry.map(|entry| entry.session.clone()) {
            self.call(now, CALL_TIMEOUT, Call::DestroySession(session.clone()));
            self.predecessor = Some(session);
        }
    }
}
