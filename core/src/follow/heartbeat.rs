//! Pure: who the other followers are, and what they tell one another.

use alloc::vec::Vec;
use core::time::Duration;

use super::terms::LOCK_DELAY;

/// Stands for the name of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PeerId(pub u64);

/// The other members of Patroni's cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Roster {
    pub listed: Vec<PeerId>,
    /// Those that were listed once. A follower outlives its Patroni.
    pub former: Vec<PeerId>,
    /// Whether the list has this host, too. If not, it may be that of another cluster, and prolongs nothing.
    pub has_us: bool,
    pub times: Times,
}

/// For how long a heartbeat binds its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Times {
    /// L: over before Patroni can have replaced a leader that has renewed its key until it died.
    pub promise: Duration,
    /// Not over until Patroni has replaced it, and the next leader has waited.
    pub failover: Duration,
}

impl Times {
    /// Returns the times for these settings of Patroni.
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

/// A datagram from one follower to another. No clocks are compared: `promise` and `short_for` count from when the sender
/// received the stamp in `echo`, and the receiver counts them from when it sent that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// The sender's clock, plus a random number of its process.
    pub stamp: u128,
    /// The last stamp that it has received from the receiver.
    pub echo: u128,
    /// All others are answered at once.
    pub is_reply: bool,
    /// Whether Patroni has chosen the sender.
    pub leads: bool,
    pub claim: Claim,
    /// For so long, the sender makes no lease while the receiver may have one.
    pub promise: Duration,
    /// For so long, each lease of the sender is short, or ends within a promise of the receiver.
    pub short_for: Duration,
}

/// What a follower has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// For so long it has had no address, no lease and no wait.
    Idle(Duration),
    /// It waits for a lease, or its address may still be there.
    Pending,
    Lease,
}
