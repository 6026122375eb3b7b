//! Pure: the input events and output actions of a follower's state machine.

use core::net::SocketAddr;
use core::time::Duration;

use crate::election::lease::Lease;
use crate::election::time::Timestamp;
use crate::follow::heartbeat::{Heartbeat, PeerId, Roster};
use crate::follow::patroni::{Answer, Seen};

/// A follower that requests a handover of this host's lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Requester {
    pub address: SocketAddr,
    /// The random id of the request, which the reply echoes.
    pub request_id: u128,
}

/// An input to the state machine of Patroni mode.
///
/// In an event that reports the result of a request, `sent` is the time at which the state machine
/// issued that request. A response of `None` means that the request failed or timed out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    DeadlineReached,
    /// The result of [`Action::Read`].
    Read {
        sent: Timestamp,
        seen: Option<Seen>,
    },
    /// The result of [`Action::QueryPatroni`].
    Patroni {
        sent: Timestamp,
        answer: Option<Answer>,
        /// Whether Patroni's response reports `failsafe_mode_is_active`.
        is_failsafe: bool,
    },
    /// The result of [`Action::QueryMember`].
    Member {
        id: PeerId,
        sent: Timestamp,
        answer: Option<Answer>,
    },
    /// The result of [`Action::PingVip`].
    Network {
        sent: Timestamp,
        is_taken: bool,
    },
    /// Patroni's list of members has changed.
    Roster(Roster),
    Received(PeerId, Heartbeat),
    /// Reports whether the fence currently works: the nftables rules that drop the VIP's packets
    /// when the lease ends.
    Fence(bool),
    /// This host must give up the VIP. Either the VIP was left by the previous process and nftables
    /// already drops its packets, or another replica has the VIP too.
    GiveUp,
    /// Patroni's leader key may have changed, so it should be read soon.
    Hint,
    /// Another follower has announced that it has given up the VIP.
    ReleaseNotification,
    /// Another follower requests a handover of the lease.
    HandoverRequested(Requester),
    /// Another follower has handed over its lease, in response to the request with this id.
    HandedOver(u128),
    /// The kernel's state of the VIP, reported in response to the desired state with this version.
    Vip {
        version: u64,
        held: bool,
        /// Whether another program has added the VIP on this host.
        is_bypassed: bool,
    },
    /// Whether Patroni is paused.
    Paused(bool),
    /// The longest lock-delay that the daemons on the other Patroni members use.
    LockDelay(Duration),
    /// Whether this host's health probe allows it to hold the VIP.
    Fit(bool),
    Stop,
}

/// An action that the driver must perform. Each request must result in exactly one event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Read which member leads, from the store or from this host's Patroni.
    Read,
    /// Query the `/leader` endpoint of this host's Patroni.
    QueryPatroni,
    /// Query the `/leader` endpoint of this member's Patroni.
    QueryMember(PeerId),
    /// Ping the VIP to check whether another machine has it.
    ///
    /// With `members_only`, replies from machines outside the Patroni cluster are ignored, so that
    /// such machines cannot block a failover. The flag is set once this process has seen a Patroni
    /// member hold the VIP.
    PingVip {
        members_only: bool,
    },
    Send(PeerId, Heartbeat),
    /// Ask the other followers to hand over the lease, in a request with this id.
    RequestHandover(u128),
    /// Notify this follower that the lease has been handed over to it.
    Give(Requester),
    /// Notify the other followers that this host has given up the VIP.
    Notify,
}

/// The state of a follower, as it is shown to operators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Position {
    Standby,
    /// Patroni has chosen this host as the leader, but it is too early to add the VIP. Contains the
    /// time at which this host expects to add it, or `None` in these cases:
    ///
    /// - The local Patroni says that it does not lead, or its first response is still awaited.
    /// - Patroni's leader key is missing, and another host may still hold the VIP.
    Waiting(Option<Timestamp>),
    /// This host should have the VIP. `relies_on_promises` is true while no read confirms that this
    /// host leads, and it keeps the VIP only because all other members deny leading or have
    /// promised not to take the VIP.
    Holding {
        lease: Lease,
        relies_on_promises: bool,
    },
    Stopped,
}
