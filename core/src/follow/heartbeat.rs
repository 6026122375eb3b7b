//! Pure: the list of the other followers, and the heartbeats that followers exchange.

use alloc::vec::Vec;
use core::time::Duration;

use super::params::LOCK_DELAY;

/// A numeric id that stands for the name of a Patroni member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PeerId(pub u64);

/// The other members of Patroni's cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roster {
    pub listed: Vec<PeerId>,
    /// The members that Patroni used to list. Their followers may still run, although their Patroni
    /// has stopped.
    pub former: Vec<PeerId>,
    /// Whether Patroni also lists this host. If not, the list may belong to another cluster, so its
    /// members' responses must not extend a lease.
    pub has_us: bool,
    pub times: Times,
}

/// For how long the statements in a heartbeat bind their sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Times {
    /// The length of a promise not to start a lease, called L in the safety argument. A promise
    /// ends before Patroni can replace a leader that kept renewing its key until it died.
    pub promise: Duration,
    /// The time that Patroni needs to replace a dead leader, plus the time that the next leader
    /// needs to finish its wait. An announcement of short leases lasts this long.
    pub failover: Duration,
}

impl Times {
    /// Derives the durations from Patroni's settings `ttl` and `loop_wait`.
    pub fn of(ttl: Duration, loop_wait: Duration) -> Self {
        Self {
            promise: ttl.saturating_sub(loop_wait),
            failover: ttl + loop_wait + LOCK_DELAY * 2,
        }
    }
}

impl Default for Times {
    fn default() -> Self {
        Self::of(Duration::from_secs(30), Duration::from_secs(10))
    }
}

/// A datagram from one follower to another.
///
/// The hosts' clocks are never compared. The sender counts `promise` and `short_for` from when it
/// received the stamp in `echo`. The receiver counts them from when it sent that stamp, which is
/// earlier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// The sender's clock in nanoseconds, plus a random offset that is chosen once per process.
    pub stamp: u128,
    /// The last stamp that the sender has received from the receiver.
    pub echo: u128,
    /// Whether this heartbeat is a reply. The receiver replies at once to any heartbeat that is
    /// not.
    pub is_reply: bool,
    /// Whether Patroni has chosen the sender as the leader.
    pub leads: bool,
    pub claim: Claim,
    /// For this long, the sender promises not to start a lease while the receiver may have one.
    pub promise: Duration,
    /// For this long, each of the sender's leases is either short (1 s) or ends within the
    /// receiver's promise to the sender.
    pub short_for: Duration,
}

/// What a follower reports about its own lease in a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// The follower has been idle for this long: it has had no VIP, no lease and no wait for a
    /// lease.
    Idle(Duration),
    /// The follower is waiting for a lease, or may still have the VIP.
    Pending,
    Lease,
}
