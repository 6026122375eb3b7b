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
    /// How long a promise not to take the VIP lasts (L in the safety argument): Patroni's `ttl`
    /// minus `loop_wait`. If the leader kept renewing its key until it died, Patroni needs at least
    /// that long to replace it, so the promise causes no extra delay.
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

/// A datagram exchanged between the daemons of a Patroni cluster. It can carry time-limited
/// promises, such as not to take the VIP.
///
/// The hosts' clocks are never compared. Instead, each heartbeat carries a timestamp, which the
/// reply echoes. The host that makes a promise counts it from when it received that timestamp. The
/// other host counts from when it sent the timestamp, which is earlier, so it never relies on the
/// promise for too long.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// The sender's clock in nanoseconds, plus a random offset that is chosen once per process.
    pub stamp: u128,
    /// The `stamp` field of the last heartbeat received from the other host, echoed back to it.
    pub echo: u128,
    /// Whether this heartbeat is a reply. The receiver replies at once to any heartbeat that is
    /// not.
    pub is_reply: bool,
    /// Whether Patroni has chosen the sender as the leader.
    pub leads: bool,
    pub claim: Claim,
    /// For this long, the sender promises not to take the VIP while the receiver may still hold it.
    pub promise: Duration,
    /// For this long, the sender limits its leases on the VIP to 1 s, so that the receiver can take
    /// over sooner if the sender dies.
    ///
    /// A longer lease is still allowed if the receiver has promised not to take the VIP before it
    /// ends.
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
