//! Pure: the datagrams with which hosts detect a dead leader sooner than the store does.
//!
//! A host that considers the leader dead may end the leader's session. A wrong guess causes an
//! unnecessary failover, but never a split brain. Safety depends on datagrams only when a leader
//! extends its lease by the promises of other hosts ([`voters`](super::voters)).

use core::time::Duration;

use crate::election::candidate::Secret;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;
use crate::election::voters::VoterKind;

/// For how long the VIP must have been unreachable for all standbys before the leader hands over.
pub(crate) const HAND_OVER_AFTER: Duration = Duration::from_secs(8);

/// How long a standby that probes the leader's VIP waits for an ARP or NDP reply, and for a
/// connection to the service.
pub const REPLY_TIMEOUT: Duration = Duration::from_millis(300);

/// Identifies a group in datagrams. All hosts of a group compute the same id, and different groups
/// are very unlikely to collide.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupId(pub u64);

/// The result of probing the other machines on the VIP's network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Neighbours {
    /// At this instant, some machine on the network replied to this host's probe. The leader's host
    /// did not reply.
    Others(Timestamp),
    /// The leader's host replied, so the host is up, even if its daemon is not.
    LeaderHost,
    /// None of the machines that replied recently replies now.
    NoReplies,
    /// The leader's host did not reply to this host's probe, and this host knows no third machine
    /// on the network that it could probe instead.
    Alone,
}

/// Whether the leader's VIP answers this standby's probes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reachability {
    /// The VIP answers.
    Answers,
    /// The VIP has answered no probe since this instant, although other machines on its network do
    /// answer.
    SilentSince(Timestamp),
}

/// A datagram from one host to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Datagram {
    /// The sender's session.
    pub from: SessionId,
    /// The session of the leader that this datagram is about. After a handover by the sender, this
    /// is the successor's session.
    pub leader: SessionId,
    /// A number that increases with each datagram of a sender, even across restarts. A datagram
    /// whose number has not increased is a duplicate or a replay.
    pub sequence: u64,
    /// The content.
    pub message: Message,
}

impl Datagram {
    /// Builds a datagram to be sent at `now`. `from` is the sender's session, and `leader` is the
    /// session of the leader that the message concerns.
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
    /// A periodic heartbeat from the leader.
    Heartbeat {
        /// The heartbeat timeout: how long the receiver must miss the sender's heartbeats before it
        /// may end the sender's session.
        heartbeat_timeout: Duration,
        /// An id that asks the receiver for a promise not to take the lock for one lock-delay. The
        /// receiver echoes the id in its reply. 0 if the leader wants no reply.
        vouch_request: u64,
    },
    /// The sender no longer receives the leader's heartbeats, and asks whether the receiver does.
    /// A leader sends this about itself, to find out whether a possible successor is there, or
    /// whether it can still receive.
    LeaderQuery,
    /// The reply to `LeaderQuery`: the sender has received a heartbeat from the leader.
    LeaderHeard {
        /// The sequence number of the `LeaderQuery` datagram that this replies to.
        query: u64,
        /// The time since the sender last received a heartbeat from the leader.
        ago: Duration,
    },
    /// The group's lock was handed over to the session in `Datagram::leader`. The old leader sends
    /// this to notify its successor, and the successor sends it back as an acknowledgement.
    HandedOver {
        /// The group whose lock was handed over.
        group: GroupId,
    },
    /// Asks for the leader to be replaced by a healthy host, in a case where the leader cannot hand
    /// the lock over. Sent by the leader itself, or by a standby that finds the leader's network
    /// port dead. Such a standby also sends this to the leader, to ask for a handover of all groups
    /// in which the leader is cut off.
    SteppingDown {
        /// The group whose leader should be replaced.
        group: GroupId,
    },
    /// A standby tells the leader whether the VIP answers the standby's probes.
    ///
    /// A leader also reuses this message type to tell the other hosts that it cannot reach the
    /// store. That use only affects status reports; the election ignores it.
    ProbeReport {
        /// The group whose VIP was probed.
        group: GroupId,
        /// For how long the VIP has answered no probe. Zero if the VIP answers.
        silence: Duration,
    },
    /// Accompanies a standby's `ProbeReport`, with the same sequence number, while the standby
    /// finds the VIP [lost](crate::vip::leader_watch::LeaderWatch::is_lost).
    VipLost {
        /// The group whose VIP is lost.
        group: GroupId,
    },
}

/// A voter's reply to a heartbeat, in which it promises not to take the lock for one lock-delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoterAnswer {
    /// The secret of the replying host, which identifies that host.
    pub by: Secret,
    /// The id that the leader put into its heartbeat, which tells the leader which heartbeat this
    /// reply belongs to.
    pub vouch_request: u64,
    /// How reliably the leader can expect this voter to reply.
    pub voter: VoterKind,
}
