//! Driver: datagrams that hosts send to each other directly, over UDP.
//!
//! The socket is in [`socket`], and the format of the datagrams in [`wire`]. [`contact`] chooses
//! the address at which other hosts reach this one. [`own`] gets this host's source addresses and
//! random secrets from the kernel.

pub(crate) mod contact;
pub mod own;
pub mod socket;
pub mod wire;

use std::future::{Future, pending};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use vip_core::election::candidate::Contact;
use vip_core::election::peer::{Datagram, Neighbours, Reachability, VoterAnswer};
use vip_core::election::session::SessionId;
use vip_core::election::time::Timestamp;

/// The session ID that stands in for the leader's while the store does not show who leads, so that
/// the VIP can still be probed.
pub(crate) const UNKNOWN_LEADER: &str = "";

/// An authenticated datagram from another host. It may be a replay, since duplicates are not
/// detected here.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Received {
    /// When the datagram arrived.
    pub at: Timestamp,
    /// The sender's address and port.
    pub from: SocketAddr,
    /// The datagram itself.
    pub datagram: Datagram,
}

/// An update for a group from the peer socket or from the probes of the leader's VIP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerUpdate {
    /// Another host has sent a datagram. When groups share heartbeats, each group receives only
    /// some of them.
    Received(Received),
    /// The leader's next heartbeat is overdue, so the group must start a timer for the heartbeat
    /// timeout. While heartbeats arrive on time, the group saves that timer, because the socket's
    /// task watches them for all groups.
    Silence,
    /// The latest heartbeat reply from each host that has promised not to take the lock.
    Vouched(Vec<VoterAnswer>),
    /// The address at which other hosts reach this host has changed. `None` means that it has none.
    Moved(Option<Contact>),
    /// The result of probing whether a leader's VIP responds to this host.
    Reachability {
        /// The session of the leader whose VIP was probed.
        leader: SessionId,
        /// The probe result; `None` if it is inconclusive.
        found: Option<Reachability>,
    },
}

/// One group's access to the other hosts.
pub trait Peers: Send {
    /// Sends a datagram to one host. It is lost if it cannot be sent at once.
    fn send(&mut self, contact: &Contact, datagram: &Datagram);

    /// Replies to the heartbeat from `to` with a promise not to take the lock for one lock-delay.
    /// `request_id` is the request ID from that heartbeat.
    fn vouch(&mut self, to: SocketAddr, request_id: u64);

    /// Turns on automatic replies to the leader's heartbeats. The socket's task then sends them, so
    /// that the group's task need not be woken.
    fn delegate_vouching(&mut self);

    /// Turns off the automatic heartbeat replies that `delegate_vouching` turned on. Returns true
    /// if any were sent in between. The group must know that, because each reply is a promise not
    /// to take the lock for one lock-delay.
    #[must_use]
    fn revoke_delegation(&mut self) -> bool;

    /// Returns when the last automatically answered heartbeat arrived.
    fn vouched_at(&self) -> Option<Timestamp>;

    /// Marks this group as about to stop. Its later heartbeat replies then warn the leader not to
    /// count on a reply to every heartbeat.
    fn announce_stop(&mut self);

    /// Waits for the next update. Heartbeats from sessions other than `leader` are ignored. Cancel
    /// safe.
    fn next_update(&mut self, leader: Option<SessionId>)
    -> impl Future<Output = PeerUpdate> + Send;

    /// Returns the newest heartbeat from `leader`, unless it has already been delivered.
    ///
    /// To save CPU time, some heartbeats are stored without notifying the group's task. Call this
    /// before concluding that the leader has gone silent.
    fn unheard(&mut self, leader: &SessionId) -> Option<Received>;

    /// Returns whether [`next_update`](Self::next_update) will report when this leader's heartbeats stop, so that
    /// the group needs no timer of its own.
    fn reports_silence_of(&self, leader: &SessionId) -> bool;

    /// Returns whether the socket has been read continuously since `then`, that is, the process was
    /// not paused.
    fn has_listened_since(&self, then: Timestamp) -> bool;

    /// Starts probing whether the VIP of `leader` responds. `None` stops the probes.
    fn follow_address(&mut self, leader: Option<&SessionId>);

    /// Returns whether no machine at all responded on the VIP's network. Changes are signalled by
    /// [`PeerUpdate::Reachability`].
    fn is_isolated(&self) -> bool;

    /// Returns whether the leader's VIP has just missed a probe while another machine responded.
    /// Changes are signalled by `PeerUpdate::Reachability`.
    fn misses_address(&self) -> bool;

    /// Returns whether the leader's VIP is [lost](vip_core::vip::leader_watch::LeaderWatch::is_lost).
    /// Changes are signalled by `PeerUpdate::Reachability`.
    fn has_lost_address(&self) -> bool;

    /// Sets this host's position (`rank`) among the `standbys` that take turns to probe the
    /// leader's VIP.
    fn set_rank(&mut self, rank: u32, standbys: u32);

    /// Probes whether any machine responds on the VIP's network, and whether the leader's host at
    /// `leader` does. Returns `None` if no probe is possible. `within` limits the wait for replies.
    fn probe_neighbours(
        &self,
        leader: Option<IpAddr>,
        within: Duration,
    ) -> impl Future<Output = Option<Neighbours>> + Send + 'static;
}

/// `None` sends nothing and receives nothing.
impl<P: Peers> Peers for Option<P> {
    fn send(&mut self, contact: &Contact, datagram: &Datagram) {
        if let Some(peers) = self {
            peers.send(contact, datagram);
        }
    }

    fn vouch(&mut self, to: SocketAddr, request_id: u64) {
        if let Some(peers) = self {
            peers.vouch(to, request_id);
        }
    }

    fn delegate_vouching(&mut self) {
        if let Some(peers) = self {
            peers.delegate_vouching();
        }
    }

    fn revoke_delegation(&mut self) -> bool {
        self.as_mut().is_some_and(Peers::revoke_delegation)
    }

    fn vouched_at(&self) -> Option<Timestamp> {
        self.as_ref()?.vouched_at()
    }

    fn announce_stop(&mut self) {
        if let Some(peers) = self {
            peers.announce_stop();
        }
    }

    async fn next_update(&mut self, leader: Option<SessionId>) -> PeerUpdate {
        match self {
            Some(peers) => peers.next_update(leader).await,
            None => pending().await,
        }
    }

    fn unheard(&mut self, leader: &SessionId) -> Option<Received> {
        self.as_mut().and_then(|peers| peers.unheard(leader))
    }

    fn reports_silence_of(&self, leader: &SessionId) -> bool {
        self.as_ref()
            .is_some_and(|peers| peers.reports_silence_of(leader))
    }

    fn has_listened_since(&self, then: Timestamp) -> bool {
        self.as_ref()
            .is_some_and(|peers| peers.has_listened_since(then))
    }

    fn is_isolated(&self) -> bool {
        self.as_ref().is_some_and(Peers::is_isolated)
    }

    fn misses_address(&self) -> bool {
        self.as_ref().is_some_and(Peers::misses_address)
    }

    fn has_lost_address(&self) -> bool {
        self.as_ref().is_some_and(Peers::has_lost_address)
    }

    fn set_rank(&mut self, rank: u32, standbys: u32) {
        if let Some(peers) = self {
            peers.set_rank(rank, standbys);
        }
    }

    fn follow_address(&mut self, leader: Option<&SessionId>) {
        if let Some(peers) = self {
            peers.follow_address(leader);
        }
    }

    fn probe_neighbours(
        &self,
        leader: Option<IpAddr>,
        within: Duration,
    ) -> impl Future<Output = Option<Neighbours>> + Send + 'static {
        let inquiry = self
            .as_ref()
            .map(|peers| peers.probe_neighbours(leader, within));
        async move { inquiry?.await }
    }
}
