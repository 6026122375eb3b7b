//! Pure: generates names for this process's sessions, and tracks the sessions that the previous
//! daemon process on this host left in the store.
//!
//! Invariants:
//!
//! - A name is never reused once the store may have created a session with it.
//! - The candidates' registrations are searched only once for a session of the previous process.

use alloc::format;
use alloc::string::String;

use crate::election::candidate::{Candidate, Contact};
use crate::election::machine::Params;
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::session_record::PreviousSession;

/// The name of a session, and its ID where it is known.
pub(crate) type Leftover = (String, Option<SessionId>);

#[derive(Debug, Default)]
pub(crate) struct OwnSessions {
    /// The number at the end of the next session's name.
    next_number: u64,
    /// The session of an earlier process, to be found and destroyed.
    leftover: Option<Leftover>,
    /// A session of an earlier process that was missing from the session record on disk, and was
    /// found through its candidate entry.
    predecessor: Option<SessionId>,
    has_searched: bool,
    /// Whether this host is without a session for longer than usual, because a request on the way
    /// to the next session has failed or the VIP cannot be removed.
    is_lacking: bool,
}

impl OwnSessions {
    pub(crate) fn after(previous: &PreviousSession) -> Self {
        let mut sessions = Self::default();
        if let PreviousSession::Leftover { name, session } = previous {
            sessions.leftover = Some((name.clone(), session.clone()));
        }
        sessions
    }

    pub(crate) fn next_name(&self, prefix: &str) -> String {
        format!("{prefix}-{}", self.next_number)
    }

    /// Advances the counter at the end of session names, so that the next session gets a new name.
    /// Call this once the store may have created a session under the name that `next_name` returns.
    pub(crate) const fn use_name(&mut self) {
        self.next_number += 1;
    }

    pub(crate) const fn has_leftover(&self) -> bool {
        self.leftover.is_some()
    }

    pub(crate) const fn take_leftover(&mut self) -> Option<Leftover> {
        self.leftover.take()
    }

    pub(crate) const fn is_lacking(&self) -> bool {
        self.is_lacking
    }

    pub(crate) const fn record_lack(&mut self) {
        self.is_lacking = true;
    }

    /// Records that this host has a session again. Returns whether getting it was delayed by a
    /// store error or by a failure to remove the VIP.
    pub(crate) fn end_lack(&mut self) -> bool {
        core::mem::take(&mut self.is_lacking)
    }

    pub(crate) const fn predecessor(&self) -> Option<&SessionId> {
        self.predecessor.as_ref()
    }

    /// Finds a session that this host's previous process has left in the store without recording it
    /// on disk, so that the caller can destroy it. Its entry in `entries` has this host's name and
    /// UDP address, but another secret.
    ///
    /// That session is bound to the liveness check that this process now keeps passing. So it would
    /// live for twice its TTL, block this host's candidate entry, and could be handed the lock. If
    /// the session is in use after all, its groups lose their locks for a lock-delay, which causes
    /// no split brain.
    ///
    /// Only the first call searches, so that clones with the same address do not keep ending each
    /// other's sessions. If destroying the session fails, it is tried again whenever that session
    /// blocks our own entry.
    pub(crate) fn find_predecessor<'a>(
        &mut self,
        params: &Params,
        mut entries: impl Iterator<Item = &'a Candidate>,
    ) -> Option<SessionId> {
        let ours = params.options.first_contact?;
        // Search only once, and not at all if the previous process saved its session to disk. Other
        // groups in this process may be reusing a saved session, so it must not be destroyed.
        if core::mem::replace(&mut self.has_searched, true)
            || params.previous_session != PreviousSession::Nothing
            || !params.lease_params.keeps(Rule::PredecessorIsEnded)
        {
            return None;
        }
        let is_earlier =
            |contact: Contact| contact.address == ours.address && contact.secret != ours.secret;
        let entry = entries
            .find(|entry| entry.value == params.value && entry.contact.is_some_and(is_earlier))?;
        self.predecessor = Some(entry.session.clone());
        self.predecessor.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    #[test]
    fn session_of_previous_process_is_searched_for_only_once() {
        let earlier = Contact {
            secret: contact(9).secret,
            ..contact(1)
        };
        let entries = [Candidate {
            contact: Some(earlier),
            ..voter(1)
        }];
        let mut sessions = OwnSessions::default();
        let found = sessions.find_predecessor(&web1(), entries.iter());
        assert_eq!(found.as_ref(), Some(&entries[0].session));
        assert_eq!(sessions.find_predecessor(&web1(), entries.iter()), None);
    }

    #[test]
    fn each_new_session_gets_a_new_name() {
        let mut sessions = OwnSessions::default();
        assert_eq!(sessions.next_name("key"), "key-0");
        sessions.use_name();
        assert_eq!(sessions.next_name("key"), "key-1");
    }
}
