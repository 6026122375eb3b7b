//! Pure: the requests that the election sends to the store, and their answers.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use crate::election::candidate::GroupRead;
use crate::election::cause::Cause;
use crate::election::lock::{LockRead, LockState};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;
use crate::election::voters::{ListNumber, Voters};

/// The id of a request. With it, an answer that is no longer waited for can be told from one that
/// counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpId(pub u64);

/// A request to the store about one group's session and lock.
///
/// The TTL, the lock-delay, the checks, the trigger key and the trigger value never change while a
/// group runs. The code that carries out the call knows them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// Creates a session with this name, bound to the health checks.
    CreateSession {
        /// Unique to the process, so that the session can be found if its creation was never
        /// answered.
        name: String,
        /// Whether the session also ends when our liveness check fails. The check is registered by
        /// then.
        liveness: bool,
    },
    /// Looks for a live session with this name.
    FindSession {
        /// The name that was given to [`Call::CreateSession`].
        name: String,
        /// If the id is known, only that session is looked at.
        id: Option<SessionId>,
    },
    /// Resets the session's TTL. Proves nothing about the lock.
    RenewSession(SessionId),
    /// Destroys the session.
    DestroySession(SessionId),
    /// Ends the session of another host: a leader that is silent.
    Depose(SessionId),
    /// Asks how long the store refuses the lock to everybody when this session dies.
    SessionLockDelay(SessionId),
    /// Reads the lock consistently: through a leader of the store that a majority has confirmed.
    Read,
    /// Waits until the lock has an index above `index`. The answer may be old: it is only a hint.
    Watch {
        /// The last index seen, at least 1.
        index: u64,
    },
    /// Does the same through the store's own leader, which knows of a change first. This is only a
    /// hint, too.
    WatchThroughLeader {
        /// The last index seen, at least 1.
        index: u64,
    },
    /// Waits until anything below the trigger key has an index above `index`.
    WatchGroup {
        /// The last index seen. If it is 0, the store's leader answers at once.
        index: u64,
    },
    /// Registers the liveness check, and passes it. The check passes only as long as this daemon is
    /// alive. Sent again, this call updates whether this host leads.
    RegisterLivenessCheck {
        /// Whether this host leads.
        leads: bool,
    },
    /// Passes the liveness check.
    PassLivenessCheck,
    /// Removes the liveness check.
    DeregisterLivenessCheck,
    /// Changes the trigger key, or keys below it.
    Change(Change),
}

/// A change of the trigger key, or of keys below it. The store carries out either all of it or
/// nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Turns a missing lock into an abandoned one, so that there is an index to check against. Also
    /// guards an abandoned lock that has lost its guard.
    MarkAbandoned {
        /// The index of the lock. `None` if it is missing.
        index: Option<u64>,
        /// What happens to the list of voters.
        voters: VotersChange,
    },
    /// Takes the lock if the key has not changed since `index`.
    Acquire {
        /// The session that takes the lock.
        session: SessionId,
        /// The index of the lock when it was seen free. No lock has index 0.
        index: u64,
        /// What happens to the list of voters.
        voters: VotersChange,
    },
    /// Takes the lock from a leader that still holds it, if the key has not changed since `index`. Deletes the list of
    /// voters.
    TakeOver {
        /// The session that holds the lock.
        holder: SessionId,
        /// The trigger value of the candidate entry that this session holds. The entry is deleted: the session lives
        /// on, and nobody must hand the lock back to a host that is dead.
        entry: Option<String>,
        /// The index of the lock.
        index: u64,
        /// The session that gets the lock. It must hold our candidate entry, so that a group which has left its
        /// session gets nothing. Without one, the lock is released for others.
        session: Option<SessionId>,
    },
    /// Writes another list of voters, and guards the lock with its number. Without a list, removes
    /// the guard. The store carries this out only if the session holds the lock, and the lock has
    /// not changed since `index`.
    SetVoters {
        /// The session that holds the lock.
        session: SessionId,
        /// The index of the lock.
        index: u64,
        /// The new list.
        voters: Option<Voters>,
    },
    /// Turns an abandoned lock into a released one: the last leader's address is off. A voter that
    /// cannot lead itself does this for the others.
    Free {
        /// The index of the lock.
        index: u64,
    },
    /// Writes our trigger value again if the session still holds the lock.
    Restore(SessionId),
    /// Writes a value that is no host's name, if the session still holds the lock. It keeps the lock.
    Vacate(SessionId),
    /// Releases the lock.
    Release {
        /// The session that releases the lock.
        session: SessionId,
        /// Whether to delete our candidate entry in the same transaction.
        registered: bool,
    },
    /// Gives the lock to the successor's session, with the successor's trigger value, in one
    /// transaction. The store refuses it unless that session holds the successor's candidate entry.
    HandOver {
        /// The session that gives the lock up.
        session: SessionId,
        /// Whether to delete our candidate entry in the same transaction.
        registered: bool,
        /// The session that gets the lock, and its trigger value.
        successor: Successor,
        /// Whether this handover follows a switchover request, which is deleted in the same transaction.
        /// The request may have been withdrawn or replaced meanwhile. That refuses nothing: the address is
        /// off already, and a release would give it to any host.
        requested: bool,
    },
    /// Writes our candidate entry, locked by this session.
    RegisterCandidate(SessionId),
    /// Does the same with the priority of a host whose check fails.
    RegisterDemoted(SessionId),
    /// Deletes our candidate entry if this session holds it.
    UnregisterCandidate(SessionId),
    /// Writes our member entry, which needs no session.
    RegisterMember,
    /// Deletes a member entry if it has not changed since `index`.
    UnregisterMember {
        /// The trigger value of its host.
        value: String,
        /// The index at which the entry was written.
        index: u64,
    },
    /// Deletes the switchover request if it has not changed since `index`.
    DropSwitchover {
        /// The index at which the request was written.
        index: u64,
    },
    /// Makes sure that this session, which other groups go on using, does not hold the lock and can
    /// no longer get it. The store carries this out only if the lock is still as it was seen. It
    /// does not say that our address is off.
    DetachSession {
        /// The session that this group detaches from.
        session: SessionId,
        /// The state of the lock that a consistent read has shown.
        seen: LockState,
        /// Whether a free lock gets another index, because an acquire may still be under way. Other hosts
        /// wait for a lock-delay then.
        bumps_index: bool,
        /// Whether to delete our candidate entry in the same transaction.
        registered: bool,
    },
}

/// What a change of the lock does with the list of voters beside it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VotersChange {
    /// Nothing, because this host may not use the keys below the trigger key.
    Ignored,
    /// The change is carried out only if there is no list.
    Missing,
    /// The list is deleted.
    Deleted,
    /// The list stays, and the lock is guarded by it.
    Kept {
        /// The number of the list.
        number: ListNumber,
        /// The index of the list. If there is one, the change is carried out only if the list is
        /// still at this index.
        index: Option<u64>,
    },
}

/// The host that gets the lock from a leader that gives it up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Successor {
    /// Its session.
    pub session: SessionId,
    /// Its trigger value.
    pub value: String,
}

impl Call {
    /// Returns whether this call only waits for a change, and proves nothing.
    pub const fn is_watch(&self) -> bool {
        matches!(
            self,
            Self::Watch { .. } | Self::WatchThroughLeader { .. } | Self::WatchGroup { .. }
        )
    }
}

impl fmt::Display for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::CreateSession { .. } => "creating the session",
            Self::FindSession { .. } => "looking for the session",
            Self::RenewSession(_) => "renewing the session",
            Self::DestroySession(_) => "destroying the session",
            Self::Depose(_) => "ending the silent leader's session",
            Self::SessionLockDelay(_) => "asking for the holder's lock-delay",
            Self::Read => "reading the trigger key",
            Self::Watch { .. } => "watching the trigger key",
            Self::WatchThroughLeader { .. } => "watching the trigger key through the raft leader",
            Self::WatchGroup { .. } => "watching the other hosts",
            Self::RegisterLivenessCheck { .. } => "registering the liveness check",
            Self::PassLivenessCheck => "passing the liveness check",
            Self::DeregisterLivenessCheck => "deregistering the liveness check",
            Self::Change(change) => return change.fmt(f),
        })
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::MarkAbandoned { .. } => "marking the trigger key as vacant",
            Self::Acquire { .. } => "acquiring the lock",
            Self::TakeOver { .. } => "taking the lock from the silent leader",
            Self::Restore(_) => "restoring the trigger key",
            Self::Vacate(_) => "taking our name out of the trigger key",
            Self::Release { .. } => "releasing the lock",
            Self::HandOver { .. } => "handing the lock over",
            Self::RegisterCandidate(_) | Self::RegisterDemoted(_) => "registering as a standby",
            Self::UnregisterCandidate(_) => "leaving the standbys",
            Self::RegisterMember => "registering as a member",
            Self::UnregisterMember { .. } => "deleting the entry of a member",
            Self::DropSwitchover { .. } => "deleting the switchover request",
            Self::DetachSession { .. } => "leaving the session to others",
            Self::SetVoters { .. } => "writing the list of voters",
            Self::Free { .. } => "freeing the lock for others",
        })
    }
}

/// The store's answer to a [`Call`] that it carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    clippy::large_enum_variant,
    reason = "a response is handled at once, and never stored"
)]
pub enum Answer {
    /// The answer to [`Call::CreateSession`].
    Created(SessionId),
    /// The answer to [`Call::FindSession`].
    Found(Option<SessionId>),
    /// The answer to [`Call::SessionLockDelay`]. `None` if the session is gone.
    LockDelay(Option<Duration>),
    /// The answer to [`Call::Read`], [`Call::Watch`] and [`Call::WatchThroughLeader`].
    Lock(LockRead),
    /// The answer to [`Call::WatchGroup`].
    Group(GroupRead),
    /// The answer to every other call: it was carried out.
    Done,
}

/// Why a [`Call`] has no [`Answer`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The kind of failure, from which the machine decides what to do.
    pub kind: FailureKind,
    /// A message for the operator: what we were doing, and what the store answered, if it did.
    pub message: String,
    /// The details that code may act on. It must never search the message for them.
    pub causes: Vec<Cause>,
}

impl Failure {
    /// Returns a failure without causes.
    pub fn new(kind: FailureKind, message: impl Into<String>) -> Self {
        Self {
            kind,
            message: message.into(),
            causes: Vec::new(),
        }
    }

    /// Returns whether `cause` is among the causes of this failure.
    pub fn has(&self, cause: &Cause) -> bool {
        self.causes.contains(cause)
    }

    /// Returns whether it is of no use to ask again.
    pub fn is_final(&self) -> bool {
        matches!(self.kind, FailureKind::Denied | FailureKind::Refused)
    }
}

/// The kind of a failure, from which the machine decides what to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The session does not exist, or no longer does.
    SessionGone,
    /// A check or node is not registered. It may be the daemon's own liveness check, or one that a
    /// restarted agent has not registered again yet.
    CheckMissing,
    /// No session can be created, because the check of `check-id` is not registered, and no restart
    /// of the agent explains that.
    CheckRemoved,
    /// No session can be created, because the health check fails.
    CheckCritical,
    /// No session can be created, because the health check has not run yet since the agent started,
    /// or because the node is not back yet.
    CheckPending,
    /// Another session holds the lock.
    Held,
    /// Nobody holds the lock, but the store refuses it until the last holder's lock-delay is over.
    LockDelayed,
    /// The key has changed since it was seen.
    Changed,
    /// The ACL does not allow it.
    Denied,
    /// There was no usable answer: a timeout, a failed connection, 5xx, 429 or garbage. The call
    /// may have been carried out.
    Unavailable,
    /// The store understood the call and refused it. It will refuse it again.
    Refused,
}

impl FailureKind {
    /// Returns whether the store has accepted the request, but the session or key did not fit.
    pub(crate) const fn is_conflict(self) -> bool {
        matches!(
            self,
            Self::SessionGone | Self::Held | Self::LockDelayed | Self::Changed
        )
    }

    /// Returns whether a health check or the liveness check prevents a session.
    pub(crate) const fn is_about_check(self) -> bool {
        matches!(
            self,
            Self::CheckMissing | Self::CheckRemoved | Self::CheckCritical | Self::CheckPending
        )
    }
}

/// A request that is under way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pending {
    /// The id of the request.
    pub op: OpId,
    /// When the machine issued the request. That is never after it was sent.
    pub issued_at: Timestamp,
}
