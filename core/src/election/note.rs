//! Pure: the note that a process leaves for the next one on its host.

use alloc::string::String;

use crate::election::session::SessionId;

/// What the runtime directory says about the group's session. A new note replaces the previous one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionRecord {
    /// A session with this name is being created. This is written before the request is sent, so
    /// that the session can be found if its creation is never answered.
    Creating {
        /// The session's name.
        name: String,
    },
    /// The session is alive, and the next process may go on using it.
    Live {
        /// The session's name.
        name: String,
        /// The session.
        session: SessionId,
    },
    /// The session is about to send a release, which may take effect at any later time. So the
    /// session never leads again, in any process. This is written before the release is sent.
    Spent {
        /// The session's name.
        name: String,
        /// The session.
        session: SessionId,
    },
    /// There is no session.
    Nothing,
}

/// What the previous process left, as far as it concerns this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PreviousSession {
    /// Nothing, or nothing that belongs to this daemon.
    Nothing,
    /// A session with the same terms, from the same boot and host, that has sent no release.
    Adoptable {
        /// The session's name.
        name: String,
        /// The session.
        session: SessionId,
    },
    /// A session that must not lead any more. If it is still alive, it is found and destroyed.
    Leftover {
        /// The session's name.
        name: String,
        /// The session, or `None` if its creation was never answered.
        session: Option<SessionId>,
    },
}
