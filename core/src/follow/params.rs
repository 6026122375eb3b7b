//! Pure: the settings of a follower, and the intervals and timeouts derived from them.

use core::time::Duration;

use super::rules::Rule;
use crate::election::lease::LeaseParams;

/// The default lock-delay, chosen so that the VIP survives an etcd leader election. etcd may not
/// answer for 1.9 s during one, and this value lets the VIP stay up for 2.3 s without an answer.
pub const LOCK_DELAY: Duration = Duration::from_secs(4);

/// The shortest configurable lock-delay. Down to this value, the VIP's lifetime in the kernel
/// expires within the lease, so a follower is safe without nftables rules to silence the VIP.
pub const MIN_LOCK_DELAY: Duration = Duration::from_secs(3);

/// The lock-delay of a short lease, which allows a faster failover but needs nftables to silence
/// the VIP on time. A new leader may shorten its wait to this value only if the old leader has told
/// it that it uses short leases.
pub(crate) const SHORT_LOCK_DELAY: Duration = Duration::from_secs(1);

/// The optional capabilities of this process, and the state that it inherits from the previous
/// process.
#[derive(Clone, Copy, Debug, Default)]
pub struct Abilities {
    /// Whether the process may use short (1 s) leases, for a faster failover. That requires the
    /// nftables fence, heartbeats with the other followers, and no explicitly configured
    /// lock-delay.
    pub may_be_short: bool,
    /// Whether the process can ping the VIP, to check whether another machine has it.
    pub probes_network: bool,
    /// Whether this host was the last one to have the VIP. No safety rule depends on this.
    pub was_holder: bool,
}

/// Where a follower learns who leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Patroni's leader key in Consul or etcd. A watch reports changes of the key.
    Key,
    /// The REST API of this host's Patroni.
    Patroni,
}

/// The shortest interval between two requests to Patroni, in milliseconds.
const ALERT_INTERVAL: u64 = 50;

/// The settings of a follower.
#[derive(Clone, Copy, Debug)]
pub struct FollowerParams {
    pub source: Source,
    pub lock_delay: Duration,
    /// The `interval` option, as in vip-manager. It can make reads more frequent than the default,
    /// but never less.
    pub interval: Duration,
    /// Whether the VIP is added to a local interface. If not, a hosting provider routes the VIP to
    /// one host, so a new leader need not wait.
    pub is_managed: bool,
    /// The rule that the simulation breaks on purpose. The daemon never breaks one.
    pub broken: Option<Rule>,
}

impl FollowerParams {
    /// Returns the lease parameters for a host that cannot block the VIP with nftables. Such a host
    /// relies on the kernel to expire the address within the configured lock-delay.
    pub const fn of_lease(&self) -> LeaseParams {
        LeaseParams::managed(self.lock_delay, self.lock_delay)
    }

    pub(super) const fn of_short_lease() -> LeaseParams {
        LeaseParams::managed(SHORT_LOCK_DELAY, SHORT_LOCK_DELAY).with_fence()
    }

    /// Returns the lease parameters for the configured lock-delay.
    ///
    /// `has_fence` means that nftables blocks the VIP's traffic the moment the lease ends. The host
    /// can then use the whole lease, without leaving time for the kernel to expire the address.
    pub(super) const fn of_long_lease(&self, has_fence: bool) -> LeaseParams {
        match has_fence {
            true => self.of_lease().with_fence(),
            false => self.of_lease(),
        }
    }

    /// Returns the timeout of a request that confirms this host as the leader.
    ///
    /// The lease on the VIP counts from when the request was sent. After a slower response, too
    /// little of it would be left to add the VIP, whose lifetime in the kernel is at least one
    /// second.
    pub fn timeout(&self) -> Duration {
        self.longest_gap()
    }

    /// Returns the timeout of [`Action::Read`](super::Action::Read), which asks who the leader is.
    ///
    /// Reading the store may take nearly a whole lease if nftables enforces the lease
    /// (`has_fence`). The kernel's minimum address lifetime then no longer makes a late response
    /// useless.
    pub fn read_timeout(&self, has_fence: bool) -> Duration {
        match self.source == Source::Key && has_fence {
            true => self
                .of_long_lease(true)
                .longest_fenced_answer()
                .min(LOCK_DELAY),
            false => self.timeout(),
        }
    }

    /// Returns the maximum time between two reads of Patroni's leader. If two reads within this
    /// time show the same result, the leader has not changed in between. After a longer gap, that
    /// is not certain.
    pub(super) fn longest_gap(&self) -> Duration {
        self.of_lease().longest_answer().min(Duration::from_secs(2))
    }

    /// Returns the read interval of a host that has a lease or is waiting for one.
    pub(super) fn active_read_interval(&self) -> Duration {
        self.at_most(250)
    }

    /// Returns the read interval of a standby. `is_alert` is true if a change of leader is
    /// expected, as when the holder has just given up the VIP.
    pub(super) fn standby_read_interval(&self, is_alert: bool) -> Duration {
        self.at_most(match (self.source, is_alert) {
            (Source::Key, _) => 2000,
            (Source::Patroni, false) => 500,
            (Source::Patroni, true) => ALERT_INTERVAL,
        })
    }

    /// Returns how often to poll Patroni's API while this host is expected to become the leader.
    pub(super) fn alert(&self) -> Duration {
        self.at_most(ALERT_INTERVAL)
    }

    /// Returns the maximum number of reads in flight. The limit for Patroni is low, because its API
    /// has five threads, which the other members need too.
    pub(super) const fn open_reads(&self) -> u32 {
        match self.source {
            Source::Key => 16,
            Source::Patroni => 2,
        }
    }

    pub(super) fn keeps(&self, rule: Rule) -> bool {
        self.broken != Some(rule)
    }

    fn at_most(&self, milliseconds: u64) -> Duration {
        let longest = Duration::from_millis(milliseconds);
        self.interval
            .clamp(Duration::from_millis(ALERT_INTERVAL), longest)
    }
}
