//! Driver: datagrams that hosts send to each other directly, over UDP.
//!
//! The socket is in [`socket`], and the format of the datagrams in [`wire`]. [`contact`] chooses
//! the address that this host publishes so that others can reach it, and [`own`] asks the kernel
//! for what this needs.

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

/// Stands for the session of whoever has the address, while the store does not say who that is.
pub(crate) const UNKNOWN_LEADER: &str = "";

/// A datagram from another host. Its sender knows this host's secret, but it may be old: whether it
/// has been received before is not checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heard {
    /// When it arrived.
    pub at: Timestamp,
    /// The sender's address and port.
    pub from: SocketAddr,
    /// The datagram itself.
    pub said: Datagram,
}

/// What a group learns from the other hosts, and about how they reach this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum News {
    /// Another host has sent a datagram. Of heartbeats that go to several groups, a group receives
    /// only some.
    Heard(Heard),
    /// The leader has not been heard for so long that the group must look itself from now on.
    Silence,
    /// Hosts vouch for this one: the newest answer of each.
    Vouched(Vec<VoterAnswer>),
    /// From now on, the other hosts reach this host at another address, or not at all.
    Moved(Option<Contact>),
    /// Whether the address of a leader answers this host.
    Reachability {
        /// The session of that leader.
        leader: SessionId,
        /// `None` if this host cannot tell.
        found: Option<Reachability>,
    },
}

/// One group's access to the other hosts.
pub trait Peers: Send {
    /// Sends a datagram to one host. It is lost if it cannot be sent at once.
    fn send(&mut self, contact: &Contact, datagram: &Datagram);

    /// Vouches for the host at this address, in answer to this question of its heartbeat.
    fn vouch(&mut self, to: SocketAddr, question: u64);

    /// Allows to vouch in the group's name, instead of waking it for its leader's heartbeats.
    fn give_proxy(&mut self);

    /// Ends that. Returns whether somebody has vouched in its name meanwhile.
    #[must_use]
    fn take_proxy_back(&mut self) -> bool;

    /// Returns when that was last done, if it is known.
    fn vouched_at(&self) -> Option<Timestamp>;

    /// Says from now on, whenever the group vouches, that the leader cannot count on every answer.
    fn give_notice(&mut self);

    /// Waits for news. Of heartbeats, only those of `leader` are received. Cancel safe.
    fn news(&mut self, leader: Option<SessionId>) -> impl Future<Output = News> + Send;

    /// Returns the newest heartbeat of `leader` that nobody was woken for. Call this before
    /// concluding anything from a leader's silence.
    fn unheard(&mut self, leader: &SessionId) -> Option<Heard>;

    /// Returns whether [`news`](Self::news) tells when this leader falls silent, so that the group need not
    /// look for that itself.
    fn reports_silence_of(&self, leader: &SessionId) -> bool;

    /// Returns whether heartbeats were received all the time since then: this process was not frozen.
    fn has_listened_since(&self, then: Timestamp) -> bool;

    /// Asks from now on whether the address of this leader answers, or of none.
    fn follow_address(&mut self, leader: Option<&SessionId>);

    /// Returns whether nothing at all has answered there. A change comes with [`News::Reachability`].
    fn is_isolated(&self) -> bool;

    /// Returns whether that address has just missed a question, while another machine answers. This comes with that news, too.
    fn misses_address(&self) -> bool;

    /// Sets how many standbys ask that in turn, and how many of them come before this host.
    fn set_rank(&mut self, rank: u32, standbys: u32);

    /// Asks which machines answer on the network of the group's address, and whether the host at
    /// `leader` does. Returns `None` if there is nobody to ask. Takes no longer than `within`.
    fn ask_neighbours(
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

    fn vouch(&mut self, to: SocketAddr, question: u64) {
        if let Some(peers) = self {
            peers.vouch(to, question);
        }
    }

    fn give_proxy(&mut self) {
        if let Some(peers) = self {
            peers.give_proxy();
        }
    }

    fn take_proxy_back(&mut self) -> bool {
        self.as_mut().is_some_and(Peers::take_proxy_back)
    }

    fn vouched_at(&self) -> Option<Timestamp> {
        self.as_ref()?.vouched_at()
    }

    fn give_notice(&mut self) {
        if let Some(peers) = self {
            peers.give_notice();
        }
    }

    async fn news(&mut self, leader: Option<SessionId>) -> News {
        match self {
            Some(peers) => peers.news(leader).await,
            None => pending().await,
        }
    }

    fn unheard(&mut self, leader: &SessionId) -> Option<Heard> {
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

    fn ask_neighbours(
        &self,
        leader: Option<IpAddr>,
        within: Duration,
    ) -> impl Future<Output = Option<Neighbours>> + Send + 'static {
        let asking = self
            .as_ref()
            .map(|peers| peers.ask_neighbours(leader, within));
        async move { asking?.await }
    }
}
