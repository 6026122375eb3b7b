//! Pure: the requests that the election sends to the store, and the store's responses.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use crate::election::candidate::{Demotion, GroupRead};
use crate::election::cause::Cause;
use crate::election::lock::{LockRead, LockState};
use crate::election::pause::{Pause, PausedLeader};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;
use crate::election::voters::{ListNumber, Voters};

/// The id of a request to the store. It matches a response to its request, so that responses to
/// abandoned requests can be dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpId(pub u64);

/// A request to the store about one group's session and lock.
///
/// A request does not carry the TTL, lock-delay, health checks, trigger key or trigger value. These
/// never change while a group runs, so the code that executes the request supplies them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    /// Creates a session with this name, bound to the health checks.
    CreateSession {
        /// The session's name. It is unique to this process, so that the session can be looked up
        /// if the response to its creation is lost.
        name: String,
        /// Whether to bind the session to the liveness check too, so that the store ends the
        /// session soon after this daemon dies or freezes. If true, that check has already been
        /// registered.
        liveness: bool,
    },
    /// Looks up a live session by its name.
    FindSession {
        /// The name that was given to [`Call::CreateSession`].
        name: String,
        /// The session's id, if known. The lookup then considers only that session.
        id: Option<SessionId>,
    },
    /// Resets the session's TTL. Success does not confirm that the session holds the lock.
    RenewSession(SessionId),
    /// Destroys the session.
    DestroySession(SessionId),
    /// Destroys the session of another host: a leader whose heartbeats have stopped.
    Depose(SessionId),
    /// Queries a session's lock-delay: how long the store refuses the lock to all hosts after that
    /// session has ended.
    SessionLockDelay(SessionId),
    /// Reads the lock consistently (linearizably), which requires the store's quorum.
    Read,
    /// Blocks until the lock's index exceeds `index`. The response may be stale, so it is only a
    /// hint and never a confirmation.
    Watch {
        /// The last index seen, at least 1.
        index: u64,
    },
    /// Waits until the lock's index exceeds `index`. The request goes to the store's raft leader,
    /// which learns of changes first. The response may still be stale, so it is only a hint.
    WatchThroughLeader {
        /// The last index seen, at least 1.
        index: u64,
    },
    /// Blocks until a key below the trigger key has an index greater than `index`.
    WatchGroup {
        /// The last index seen. If it is 0, the store's raft leader responds immediately.
        index: u64,
    },
    /// Registers the liveness check, by which the store detects a dead or frozen daemon. The check
    /// starts as passing, and fails unless this daemon keeps refreshing it. The request is sent
    /// again whenever `leads` changes.
    RegisterLivenessCheck {
        /// Whether this host leads.
        leads: bool,
    },
    /// Refreshes the liveness check, so that it keeps passing.
    PassLivenessCheck,
    /// Removes the liveness check.
    DeregisterLivenessCheck,
    /// Changes the trigger key, or keys below it.
    Change(Change),
}

/// An atomic transaction on the trigger key, or on keys below it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Writes the lock's key in the state "held by no session". This has three uses:
    ///
    /// - To create a missing key, because acquiring the lock needs an index for its
    ///   compare-and-set.
    /// - To repair an overwritten key. The key gets back the ID of the last leader's voter list,
    ///   which names the peers that may still be extending that leader's lease.
    /// - To reset a new group's lock, if its first leader finds that another machine has the VIP.
    MarkAbandoned {
        /// The index that the lock must still have, or `None` if the key must not exist.
        index: Option<u64>,
        /// Whether the same transaction checks, keeps or deletes the key that lists the last
        /// leader's voters.
        voters: VotersChange,
    },
    /// Acquires the lock, provided that the key has not changed since `index`.
    Acquire {
        /// The session that takes the lock.
        session: SessionId,
        /// The lock's index in the read that showed it as free. Never 0.
        index: u64,
        /// Whether the same transaction checks, keeps or deletes the key that lists the last
        /// leader's voters.
        voters: VotersChange,
    },
    /// Fast takeover: takes the lock from a leader whose session still holds it, provided that the
    /// key has not changed since `index`. Also deletes the voter list.
    TakeOver {
        /// The session that holds the lock.
        holder: SessionId,
        /// The old leader's name, if its session holds a candidate entry (the key that advertises a
        /// host as fit to lead). The transaction deletes that entry. Otherwise the entry would live
        /// on with the session, and the lock could be handed back to the dead host.
        entry: Option<String>,
        /// The index that the lock must still have.
        index: u64,
        /// This host's session, which gets the lock. With `None`, the lock is released for other
        /// hosts instead.
        ///
        /// The transaction fails if the session is no longer registered as a candidate of this
        /// group. That stops a delayed takeover after the group has shut down, even if other groups
        /// keep the session alive.
        session: Option<SessionId>,
    },
    /// Publishes a new list of voters: the peers that extend the leader's lease by promising not to
    /// take the lock. The list takes effect because its ID is written into the lock.
    ///
    /// The transaction fails unless `session` holds the lock, and the lock's index is still
    /// `index`.
    SetVoters {
        /// The session that holds the lock.
        session: SessionId,
        /// The index that the lock must still have.
        index: u64,
        /// The new voter list, or `None` to deactivate the current list by clearing its ID from the
        /// lock.
        voters: Option<Voters>,
    },
    /// Marks a failed leader's lock as released, so that other hosts may acquire it at once.
    ///
    /// This is sent by a peer that used to extend the leader's lease, but cannot lead itself. The
    /// peer first waits for that lease to end, because a released lock means that the VIP is gone.
    Free {
        /// The index that the lock must still have.
        index: u64,
    },
    /// Rewrites this host's trigger value into the key, provided that the session still holds the
    /// lock.
    Restore(SessionId),
    /// Replaces the key's value with one that names no host, so that vip-manager removes the VIP.
    /// Succeeds only if the session still holds the lock, and does not release the lock.
    Vacate(SessionId),
    /// Releases the lock.
    Release {
        /// The session that releases the lock.
        session: SessionId,
        /// Whether the same transaction also deletes the key that advertises this host as a
        /// candidate for leadership.
        registered: bool,
    },
    /// Atomically passes the lock to the successor's session, and writes the successor's name into
    /// the key. The store refuses the transaction unless the successor is still registered as a
    /// candidate with that session.
    HandOver {
        /// The session that gives the lock up.
        session: SessionId,
        /// Whether the same transaction also deletes the key that advertises this host as a
        /// candidate for leadership.
        registered: bool,
        /// The session that gets the lock, and its trigger value.
        successor: Successor,
        /// Whether an operator asked for this handover. If so, the transaction also deletes the
        /// operator's switchover request from the store.
        ///
        /// The handover succeeds even if the operator has since withdrawn or replaced that request.
        /// This host has already removed the VIP, and merely releasing the lock would let an
        /// arbitrary host take it.
        requested: bool,
    },
    /// Writes this host's candidate entry, the key that advertises it as fit to lead. The given
    /// session locks the key, so the entry ends with that session.
    RegisterCandidate(SessionId),
    /// Advertises this host as a low-priority candidate for leadership, for the given reasons. The
    /// candidate key is tied to the given session, and is deleted when that session ends.
    RegisterDemoted(SessionId, Demotion),
    /// Deletes this host's candidate entry, provided that the given session holds it.
    UnregisterCandidate(SessionId),
    /// Registers this host as running but unable to lead, so that the leader knows where to send
    /// its heartbeats. This needs no session.
    RegisterMember,
    /// Deletes a member entry if it has not changed since `index`.
    UnregisterMember {
        /// The trigger value of the host whose entry is deleted.
        value: String,
        /// The index at which the entry was written.
        index: u64,
    },
    /// Deletes the switchover request if it has not changed since `index`.
    DropSwitchover {
        /// The index at which the request was written.
        index: u64,
    },
    /// Writes the paused leader into the pause's key, and keeps the rest of the key's content.
    RecordPausedLeader {
        /// The pause as it was read. The transaction fails if its key has changed since, so it
        /// never revives a pause that has ended.
        pause: Pause,
        /// The new paused leader.
        leader: PausedLeader,
        /// If set, the transaction fails unless this session holds the lock.
        session: Option<SessionId>,
    },
    /// Ends this group's use of a session that cannot be destroyed, because other groups still use
    /// it. Afterwards, the session does not hold this group's lock, and cannot acquire it.
    ///
    /// The transaction fails unless the lock is still in the state `seen`. Unlike a release, it
    /// does not tell other hosts that this host has removed the VIP.
    DetachSession {
        /// The session that this group detaches from.
        session: SessionId,
        /// The state of the lock that a consistent read has shown.
        seen: LockState,
        /// Whether to change the lock's index even if the lock is free. An earlier request to
        /// acquire the lock for `session` may still be in flight, and a new index makes its
        /// compare-and-set fail. The cost is that other hosts may have to wait for one lock-delay.
        bumps_index: bool,
        /// Whether the same transaction also deletes the key that advertises this host as a
        /// candidate for leadership.
        registered: bool,
    },
}

/// What a transaction on the lock does with the group's voter list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VotersChange {
    /// The voter list is neither checked nor changed, because this host may not access the keys
    /// below the trigger key.
    Ignored,
    /// The transaction expects that the store has no voter list, and fails if it finds one.
    Missing,
    /// The transaction deletes the voter list.
    Deleted,
    /// The voter list is kept, and its number is written into the lock, which marks the list as
    /// active.
    Kept {
        /// The number of the voter list.
        number: ListNumber,
        /// If set, the transaction succeeds only if the voter list still has this index.
        index: Option<u64>,
    },
}

/// The host that receives the lock in a handover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Successor {
    /// The successor's session.
    pub session: SessionId,
    /// The successor's trigger value.
    pub value: String,
}

impl Call {
    /// Returns whether this request is a watch, whose response may be stale and confirms nothing.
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
            Self::FindSession { .. } => "looking up the session",
            Self::RenewSession(_) => "renewing the session",
            Self::DestroySession(_) => "destroying the session",
            Self::Depose(_) => "ending the unreachable leader's session",
            Self::SessionLockDelay(_) => "reading the leader's lock-delay",
            Self::Read => "reading the trigger key",
            Self::Watch { .. } => "watching the trigger key",
            Self::WatchThroughLeader { .. } => "watching the trigger key through the raft leader",
            Self::WatchGroup { .. } => "watching the other hosts",
            Self::RegisterLivenessCheck { .. } => "registering the liveness check",
            Self::PassLivenessCheck => "refreshing the liveness check",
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
            Self::TakeOver { .. } => "taking the lock from the unreachable leader",
            Self::Restore(_) => "restoring the trigger key",
            Self::Vacate(_) => "marking this host as leaving in the trigger key",
            Self::Release { .. } => "releasing the lock",
            Self::HandOver { .. } => "handing the lock over",
            Self::RegisterCandidate(_) | Self::RegisterDemoted(..) => "registering as a standby",
            Self::UnregisterCandidate(_) => "deregistering as a standby",
            Self::RegisterMember => "registering as a member",
            Self::UnregisterMember { .. } => "deleting a member's entry",
            Self::DropSwitchover { .. } => "deleting the switchover request",
            Self::RecordPausedLeader { .. } => "recording the paused leader",
            Self::DetachSession { .. } => "detaching the group from the shared session",
            Self::SetVoters { .. } => "writing the voter list",
            Self::Free { .. } => "freeing the lock for other hosts",
        })
    }
}

/// The store's response to a successful [`Call`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    clippy::large_enum_variant,
    reason = "a response is handled at once, and never stored"
)]
pub enum Answer {
    /// The response to [`Call::CreateSession`].
    Created(SessionId),
    /// The response to [`Call::FindSession`]. `None` if there is no such session.
    Found(Option<SessionId>),
    /// The response to [`Call::SessionLockDelay`]. `None` if the session has ended.
    LockDelay(Option<Duration>),
    /// The response to [`Call::Read`], [`Call::Watch`] and [`Call::WatchThroughLeader`].
    Lock(LockRead),
    /// The response to [`Call::WatchGroup`].
    Group(GroupRead),
    /// The response to every other request: the request succeeded.
    Done,
}

/// The error of a [`Call`] that produced no [`Answer`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The kind of failure, which determines how the election reacts.
    pub kind: FailureKind,
    /// A message for the operator, with the failed operation and the store's response, if any.
    pub message: String,
    /// Machine-readable details of the failure. Code must use these, and never search `message`.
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

    /// Returns whether the failure is permanent, so that a retry would fail too.
    pub fn is_final(&self) -> bool {
        matches!(self.kind, FailureKind::Denied | FailureKind::Refused)
    }
}

/// The kind of a failed store request, which determines how the election reacts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The session does not exist, or no longer does.
    SessionGone,
    /// The request names a node or health check that Consul does not know. For example, the
    /// daemon's own liveness check is gone, or a restarted agent has not registered a check again
    /// yet.
    CheckMissing,
    /// No session can be created, because the check named by `check-id` is not registered, and the
    /// cause is not a restart of the Consul agent.
    CheckRemoved,
    /// No session can be created, because the health check fails.
    CheckCritical,
    /// No session can be created, because the health check has not run since the Consul agent
    /// started, or because the agent's node has not rejoined yet.
    CheckPending,
    /// Another session holds the lock.
    Held,
    /// No session holds the lock, but the store refuses it until the last holder's lock-delay is
    /// over.
    LockDelayed,
    /// A compare-and-set failed, because the key has changed since it was read.
    Changed,
    /// The store's ACL denied the request.
    Denied,
    /// The store gave no usable response: a timeout, a failed connection, HTTP 5xx or 429, or a
    /// malformed body. The request may or may not have been applied.
    Unavailable,
    /// The store rejected the request as invalid, and would reject a retry too.
    Refused,
}

impl FailureKind {
    /// Returns whether the request was valid, but failed because of the state of the session or
    /// key.
    pub(crate) const fn is_conflict(self) -> bool {
        matches!(
            self,
            Self::SessionGone | Self::Held | Self::LockDelayed | Self::Changed
        )
    }

    /// Returns whether the store refused to create a session because a check that the session
    /// depends on is missing, failing or has not run yet.
    pub(crate) const fn is_about_check(self) -> bool {
        matches!(
            self,
            Self::CheckMissing | Self::CheckRemoved | Self::CheckCritical | Self::CheckPending
        )
    }
}

/// A request to the store that is in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pending {
    /// The id of the request.
    pub op: OpId,
    /// When the state machine issued the request. This is never later than when it was actually
    /// sent.
    pub issued_at: Timestamp,
}
