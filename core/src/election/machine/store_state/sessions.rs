//! Pure: names this process's sessions, and tracks those that the previous process left behind.
//!
//! Invariant: a name is not used again once a session may exist under it, and the entries are
//! searched for the previous process's session only once.

use alloc::format;
use alloc::string::String;

use crate::election::candidate::{Candidate, Contact};
use crate::election::machine::Params;
use crate::election::note::PreviousSession;
use crate::election::rules::Rule;
use crate::election::session::SessionId;

/// The name of a session, and its ID where it is known.
pub(crate) type Leftover = (String, Option<SessionId>);

#[derive(Debug, Default)]
pub(crate) struct OwnSessions {
    /// The number at the end of the next session's name.
    next_number: u64,
    /// The session of an earlier process, to be found and destroyed.
    leftover: Option<Leftover>,
    /// A session of an earlier process that no session record has named.
    predecessor: Option<SessionId>,
    has_searched: bool,
    /// Whether a request has failed that this host needs for its next session.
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

    /// Records that a session may exist under the current name.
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

    /// Records that a session begins. Returns whether this host has had to wait for it.
    pub(crate) fn end_lack(&mut self) -> bool {
        core::mem::take(&mut self.is_lacking)
    }

    pub(crate) const fn predecessor(&self) -> Option<&SessionId> {
        self.predecessor.as_ref()
    }

    /// Returns the previous process's session if no record names it. The caller destroys it.
    ///
    /// This process passes the liveness check of that session too, so the session would live for
    /// twice its TTL, keep this host's candidate entry, and could be handed the lock. Its entry has
    /// our trigger value and UDP address, but another secret. If the session is in use after all, its
    /// groups lose their locks for a lock-delay, which causes no split brain.
    ///
    /// Only the first call searches: clones with one address must not end each other's sessions for
    /// ever. A failed request is repeated whenever the session blocks our own entry.
    pub(crate) fn find_predecessor<'a>(
        &mut self,
        params: &Params,
        mut entries: impl Iterator<Item = &'a Candidate>,
    ) -> Option<SessionId> {
        let ours = params.options.first_contact?;
        // Other groups may go on with the session that a record names.
        if core::mem::replace(&mut self.has_searched, true)
            || params.previous_session != PreviousSession::Nothing
            || !params.terms.keeps(Rule::PredecessorIsEnded)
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
    fn predecessor_is_searched_for_only_once() {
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
    fn used_name_is_not_repeated() {
        let mut sessions = OwnSessions::default();
        assert_eq!(sessions.next_name("key"), "key-0");
        sessions.use_name();
        assert_eq!(sessions.next_name("key"), "key-1");
    }
}
