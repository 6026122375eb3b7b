//! Pure: the settings of a follower, and the intervals and timeouts derived from them.
//!
//! With the defaults, these settings have the following effects:
//!
//! - The follower on the primary reads the leader key four times a second, and the others every
//!   2 s. They read less often while the store is slow.
//! - A takeover works with store response times of up to 2 s, or 1.6 s without the nftables fence.
//! - After a store outage or a stall of its machine has ended its lease, the primary adds the VIP
//!   about 4 s after it reaches the store again. A slow store adds 3 to 10 s, and a Consul server
//!   on the stalled machine can add 10 s for a raft election.
//! - After a replica's follower has become unreachable, the primary depends on short leases for at
//!   most 48 s with Patroni's default timers. A stall of more than 0.7 s then interrupts the VIP.

use core::time::Duration;

use super::rules::Rule;
use crate::election::lease::LeaseParams;

/// The default lock-delay in Patroni mode. It is long enough for the VIP to stay up while etcd
/// elects a raft leader, during which etcd may not respond for 1.9 s.
///
/// Each successful read of Patroni's leader key gives this host a lease of 3.9 s. Without nftables,
/// the last 1.3 s are reserved for the kernel to remove the VIP, and the last read may be 0.25 s
/// old when etcd stops responding. That leaves about 2.3 s.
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
    /// Returns the timing of this host's lease (the time for which it may keep the VIP), assuming
    /// that nftables is unavailable. The lease lasts for the configured lock-delay, less a safety
    /// margin. If the daemon dies, the kernel removes the VIP within that time, because the address
    /// has a limited lifetime.
    pub const fn of_lease(&self) -> LeaseParams {
        LeaseParams::managed(self.lock_delay, self.lock_delay)
    }

    pub(super) const fn of_short_lease() -> LeaseParams {
        LeaseParams::managed(SHORT_LOCK_DELAY, SHORT_LOCK_DELAY).with_fence()
    }

    /// Returns the timing of a lease that lasts for the configured lock-delay.
    ///
    /// `has_fence` means that nftables blocks the VIP's traffic the moment the lease ends. The host
    /// can then use the whole lease, without reserving time for the kernel to expire the address.
    pub(super) const fn of_long_lease(&self, has_fence: bool) -> LeaseParams {
        match has_fence {
            true => self.of_lease().with_fence(),
            false => self.of_lease(),
        }
    }

    /// Returns the usual timeout of a request to Patroni or its store.
    ///
    /// A response may allow this host to keep the VIP, for a time (the lease) that counts from when
    /// the request was sent. So the slower the response, the less of the lease is left. The timeout
    /// leaves enough to add the VIP with the kernel's minimum address lifetime of one second.
    pub fn timeout(&self) -> Duration {
        self.longest_gap()
    }

    /// Returns the timeout of [`Action::Read`](super::Action::Read), which asks who the leader is.
    ///
    /// A read of the store gets a longer timeout if nftables can block the VIP when the lease ends
    /// (`has_fence`). The host then needs no time in reserve for the kernel to expire the VIP, so
    /// even a response that arrives late in the lease is useful.
    pub fn read_timeout(&self, has_fence: bool) -> Duration {
        match self.source == Source::Key && has_fence {
            true => self
                .of_long_lease(true)
                .longest_fenced_answer()
                .min(LOCK_DELAY),
            false => self.timeout(),
        }
    }

    /// Returns how far apart two reads of Patroni's leader may be sent, and still count as
    /// continuous observation.
    ///
    /// Two reads with the same result normally prove that no other host has led in between. But
    /// restoring the store from a backup can bring an old result back. A restore takes at least 4
    /// s, so it does not fit into this gap, which is at most 2 s.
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

    /// Returns the short interval for polling this host's Patroni just after the store has named
    /// this host as the leader. The wait before adding the VIP does not start while Patroni still
    /// responds 503 ("not the leader").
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
