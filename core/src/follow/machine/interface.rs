//! Pure: what the machine of a follower is told, and what it asks for.

use core::net::SocketAddr;
use core::time::Duration;

use crate::election::lease::Lease;
use crate::election::time::Timestamp;
use crate::follow::heartbeat::{Heartbeat, PeerId, Roster};
use crate::follow::patroni::{Answer, Seen};

/// A follower that asks for the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Asker {
    pub address: SocketAddr,
    /// The random number that the answer repeats.
    pub question: u128,
}

/// What has happened. `sent` is the `now` of the step that has asked for a request, and `None` in place of an answer
/// means that there was none in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    DeadlineReached,
    /// The end of [`Action::Read`].
    Read {
        sent: Timestamp,
        seen: Option<Seen>,
    },
    /// The end of [`Action::AskPatroni`].
    Patroni {
        sent: Timestamp,
        answer: Option<Answer>,
        /// Whether the answer has `failsafe_mode_is_active`.
        is_failsafe: bool,
    },
    /// The end of [`Action::AskMember`].
    Member {
        id: PeerId,
        sent: Timestamp,
        answer: Option<Answer>,
    },
    /// The end of [`Action::AskNetwork`].
    Network {
        sent: Timestamp,
        is_taken: bool,
    },
    /// The members have changed.
    Roster(Roster),
    Heard(PeerId, Heartbeat),
    /// Whether the fence works at present.
    Fence(bool),
    /// This host must give the address up: the fence has muted the previous process's address, or another replica
    /// has the address too.
    GiveUp,
    /// The key may have changed.
    Hint,
    /// Another follower has given the address up.
    Notice,
    /// Another follower asks for the lease.
    Asked(Asker),
    /// Another follower has handed its lease over, in answer to this question.
    Given(u128),
    /// What the kernel has said in answer to the order with this version.
    Vip {
        version: u64,
        held: bool,
        /// Whether another program has added the VIP on this host.
        is_bypassed: bool,
    },
    /// Whether Patroni is paused.
    Paused(bool),
    /// The longest lock-delay of the other followers.
    LockDelay(Duration),
    /// Whether this host's probe lets it have the address.
    Fit(bool),
    Stop,
}

/// What the driver has to do. Each request ends with exactly one event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Read who leads.
    Read,
    /// Ask this host's Patroni for `/leader`.
    AskPatroni,
    /// Ask this member's Patroni for `/leader`.
    AskMember(PeerId),
    /// Ask whether another machine answers for the address. Once this process has seen a holder, it can tell strangers from
    /// members, and a stranger must not prevent a failover.
    AskNetwork {
        members_only: bool,
    },
    Send(PeerId, Heartbeat),
    /// Ask the other followers for the lease, with this question.
    Ask(u128),
    /// Tell this follower that it now has the lease.
    Give(Asker),
    /// Tell the other followers that the address is given up.
    Notify,
}

/// Where a follower stands, as operators see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    Standby,
    /// This host leads, and waits until this instant. `None` while its own Patroni does not agree or, without a key, a follower is silent.
    Waiting(Option<Timestamp>),
    /// This host is to have the address. `on_word` says whether only the members' word prolongs its lease.
    Holding {
        lease: Lease,
        on_word: bool,
    },
    Stopped,
}
