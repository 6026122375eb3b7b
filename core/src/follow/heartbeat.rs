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
    /// Whether Patroni's member list includes this host. If not, the list may belong to another
    /// cluster, so this host must not keep the VIP on the strength of those members' responses.
    pub has_us: bool,
    pub times: Times,
}

/// How long the two commitments in a heartbeat bind their sender: not to take the VIP, and to hold
/// it only on short (1 s) leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Times {
    /// How long a follower's promise not to take the VIP lasts (L in the safety argument). It is
    /// Patroni's `ttl` minus `loop_wait`, so that it ends before Patroni can replace a leader that
    /// has died, and does not delay that failover.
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
    /// For this long, the sender commits to short (1 s) leases on the VIP, so that the receiver can
    /// take over sooner if the sender dies. A longer lease is allowed only if it ends while the
    /// receiver's own promise not to take the VIP still lasts.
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
