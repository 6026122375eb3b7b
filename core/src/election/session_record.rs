//! Pure: the session record, which a process saves in the runtime directory for the next process on
//! the same host.

use alloc::string::String;

use crate::election::session::SessionId;

/// The state of a group's session, as saved in the runtime directory. Each record replaces the
/// previous one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionRecord {
    /// A session with this name is being created. The record is written before the request is sent,
    /// so that the session can be looked up if the response is lost.
    Creating {
        /// The session's name.
        name: String,
    },
    /// The session is alive, and the next process may adopt it.
    Live {
        /// The session's name.
        name: String,
        /// The session.
        session: SessionId,
    },
    /// The session is about to release the lock. A release in flight may take effect at any later
    /// time, so no process may lead with this session again. The record is written before the
    /// release is sent.
    Spent {
        /// The session's name.
        name: String,
        /// The session.
        session: SessionId,
    },
    /// There is no session.
    Nothing,
}

/// The session that the previous process on this host has left behind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PreviousSession {
    /// There is no session record, or none that belongs to this daemon.
    Nothing,
    /// A session that this process may keep using. It was created on this host, since the last boot
    /// and with the same settings, and it has never been used to release the lock.
    Adoptable {
        /// The session's name.
        name: String,
        /// The session.
        session: SessionId,
    },
    /// A session that must never hold the lock again. The new process looks it up in the store, by
    /// its name or id, and destroys it if it is still alive.
    Leftover {
        /// The session's name.
        name: String,
        /// The session's id, or `None` if the response to its creation never arrived.
        session: Option<SessionId>,
    },
}
