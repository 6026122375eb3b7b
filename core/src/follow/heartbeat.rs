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
    /// The hosts that have dropped out of Patroni's member list. Patroni has stopped on such a
    /// host, but vip-elector may still be running there.
    pub former: Vec<PeerId>,
    /// Whether Patroni's member list includes this host. If not, the list may belong to another
    /// cluster, so this host must not keep the VIP on the strength of those members' responses.
    pub has_us: bool,
    pub times: Times,
}

/// The durations of the two promises that a daemon can make to a peer in a heartbeat. One is "I
/// will not take the VIP". The other is "if I do hold the VIP, I will use only short (1 s) leases".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Times {
    /// How long a daemon's promise not to take the VIP lasts (L in the safety argument). It equals
    /// Patroni's `ttl` minus `loop_wait`. Patroni cannot replace a dead leader sooner than that, so
    /// the promise never delays such a failover.
    pub promise: Duration,
    /// The longest expected failover: the time for Patroni to replace a dead leader, plus the new
    /// leader's wait before it adds the VIP. A follower that announces that it uses only short (1
    /// s) leases is bound for this long.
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
/// The hosts' clocks are never compared. Instead, each heartbeat carries a timestamp, which the
/// other side echoes. If A sends a stamp and B replies with a promise, B counts the promise from
/// when it received the stamp. A counts it from when it sent the stamp, which is earlier, so A
/// never relies on the promise for too long.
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
    /// For this long, the sender promises not to take the VIP while the receiver may still hold it.
    pub promise: Duration,
    /// How long the sender guarantees that any lease that it takes on the VIP is short (1 s). This
    /// lets the receiver take over sooner if the sender dies.
    ///
    /// There is one exception. If the receiver has promised not to take the VIP until some time,
    /// the sender may take a longer lease that ends before that time.
    pub short_for: Duration,
}

/// What a follower reports about its own lease in a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// For this long, the follower has neither had the VIP, nor had the right to hold it (a lease),
    /// nor waited for that right.
    Idle(Duration),
    /// The follower is waiting for a lease, or may still have the VIP.
    Pending,
    Lease,
}
