//! Pure: the datagrams that hosts send each other, so that they notice a dead leader sooner than
//! the store does.
//!
//! A host that considers a leader dead may end its session: a wrong guess costs a failover, but
//! never leads to a second holder. Only a leader that the store does not answer relies on other
//! hosts ([`voters`](super::voters)).

use core::time::Duration;

use crate::election::candidate::Secret;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;
use crate::election::voters::VoterKind;

/// Identifies a group to other hosts. It is the same on every member of the group and, as far as
/// chance allows, different for every other group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupId(pub u64);

/// Which machines answer on the network of the address, apart from this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Neighbours {
    /// Another machine answered at this instant, and none on the leader's host did.
    Others(Timestamp),
    /// The leader's host answered. So it is alive, whatever has happened to its daemon.
    LeaderHost,
    /// Of the machines that answered recently, none answers now.
    Nobody,
    /// No machine but the leader's host is known there, and that does not answer.
    Alone,
}

/// Whether the address of another leader answers this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reachability {
    /// It does.
    Answers,
    /// It has answered no question since this instant. Other machines of that network do answer.
    SilentSince(Timestamp),
}

/// A datagram from one host to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Datagram {
    /// The sender's session.
    pub from: SessionId,
    /// The session of the leader that this datagram is about. If the sender has given the lock
    /// away, it is the session of the next leader.
    pub leader: SessionId,
    /// Increases with each datagram of a sender, even across its restarts. A datagram whose number
    /// does not increase is an old one that was sent again.
    pub sequence: u64,
    /// The content.
    pub message: Message,
}

impl Datagram {
    /// Returns a datagram about `leader` that the session `from` sends at `now`.
    pub(crate) fn new(
        now: Timestamp,
        from: &SessionId,
        leader: &SessionId,
        message: Message,
    ) -> Self {
        Self {
            from: from.clone(),
            leader: leader.clone(),
            sequence: now.sequence(),
            message,
        }
    }
}

/// The content of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Message {
    /// The sender leads.
    Heartbeat {
        /// How long the sender must at least be silent before its session may be ended.
        patience: Duration,
        /// What the receiver repeats when it vouches for the sender. 0 if the sender does not ask
        /// for that.
        question: u64,
    },
    /// The sender no longer hears the leader, and asks whether the receiver does.
    Question,
    /// The answer to a question: the sender has heard the leader.
    Heard {
        /// The sequence number of the question that this answers.
        question: u64,
        /// How long ago the sender last heard the leader.
        ago: Duration,
    },
    /// This group's lock was given to the session that the datagram is about. The last leader sends
    /// this as a notice, and that session itself as a receipt.
    Given {
        /// The group whose lock was given.
        group: GroupId,
    },
    /// A host that is well should lead instead of the leader, which cannot hand the lock over. The leader says so
    /// itself, or a standby that finds the leader's port dead.
    GivingWay {
        /// The group that it leads.
        group: GroupId,
    },
    /// The sender has asked whether the leader's address answers. From the leader itself, it means
    /// that the store does not answer the leader; the election ignores that.
    Asked {
        /// The group whose address that is.
        group: GroupId,
        /// For how long the address has answered no question. Zero if it answers.
        silence: Duration,
    },
}

/// A host's answer to a heartbeat, with which it vouches for the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterAnswer {
    /// The secret of that host.
    pub by: Secret,
    /// The question in that heartbeat.
    pub question: u64,
    /// What to expect of that host.
    pub voter: VoterKind,
}
