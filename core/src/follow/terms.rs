//! Pure: the settings of a follower, and the times that follow from them.

use core::time::Duration;

use super::rules::Rule;
use crate::election::lease::LeaseTerms;

/// The default lock-delay. The address then outlasts 2.3 s without a proof, and etcd needs up to 1.9 s for a
/// new leader.
pub const LOCK_DELAY: Duration = Duration::from_secs(4);

/// The shortest lock-delay. With it, the kernel removes the address in time by itself, so a follower needs no fence.
pub const LEAST_LOCK_DELAY: Duration = Duration::from_secs(3);

/// The lock-delay of a follower with a fence. Only the followers to which it has announced this may rely on it.
pub(crate) const SHORT_LOCK_DELAY: Duration = Duration::from_secs(1);

/// What a process can do besides reading, and what it inherits from the previous process.
#[derive(Clone, Copy, Debug, Default)]
pub struct Abilities {
    /// Whether it has a fence, talks to other followers, and nobody has chosen its lock-delay.
    pub may_be_short: bool,
    /// Whether the process can ping the address, to see if another machine has it.
    pub asks_network: bool,
    /// Whether this host was the last one to have the address. No safety rule depends on this.
    pub was_holder: bool,
}

/// Where a follower learns who leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Patroni's leader key in Consul or etcd. A watch says when it changes.
    Key,
    /// The REST API of this host's Patroni.
    Patroni,
}

/// The least time between two requests to Patroni, in milliseconds.
const ALERT_PACE: u64 = 50;

/// The settings of a follower.
#[derive(Clone, Copy, Debug)]
pub struct Terms {
    pub source: Source,
    pub lock_delay: Duration,
    /// vip-manager's `interval`. It can only make reads more frequent.
    pub interval: Duration,
    /// Whether the address is put on an interface. If not, a provider routes it to one host, and a new leader does not wait.
    pub is_managed: bool,
    /// The rule that the simulation breaks on purpose. The daemon never breaks one.
    pub broken: Option<Rule>,
}

impl Terms {
    /// Returns the terms that leases are made from.
    pub const fn of_lease(&self) -> LeaseTerms {
        LeaseTerms::managed(self.lock_delay, self.lock_delay)
    }

    pub(super) const fn of_short_lease() -> LeaseTerms {
        LeaseTerms::managed(SHORT_LOCK_DELAY, SHORT_LOCK_DELAY).with_fence()
    }

    /// With a fence, the address can be added and kept up to the very end of a long lease.
    pub(super) const fn of_long_lease(&self, has_fence: bool) -> LeaseTerms {
        match has_fence {
            true => self.of_lease().with_fence(),
            false => self.of_lease(),
        }
    }

    /// Returns how long to wait for an answer. A later answer would leave less than a whole second for the address's lifetime.
    pub fn timeout(&self) -> Duration {
        self.longest_gap()
    }

    /// Returns the timeout of [`Action::Read`](super::Action::Read). With a fence, the store may
    /// take nearly the whole lease that its response grants.
    pub fn read_timeout(&self, has_fence: bool) -> Duration {
        match self.source == Source::Key && has_fence {
            true => self
                .of_long_lease(true)
                .longest_fenced_answer()
                .min(LOCK_DELAY),
            false => self.timeout(),
        }
    }

    /// Returns how far apart two requests may have been sent, if their answers are to show that nothing happened in between.
    pub(super) fn longest_gap(&self) -> Duration {
        self.of_lease().longest_answer().min(Duration::from_secs(2))
    }

    /// Returns the time between two reads of a host that has a lease or waits for one.
    pub(super) fn often(&self) -> Duration {
        self.at_most(250)
    }

    /// Returns the time between two reads of a standby. `is_alert` says whether a holder has just given the address up.
    pub(super) fn seldom(&self, is_alert: bool) -> Duration {
        self.at_most(match (self.source, is_alert) {
            (Source::Key, _) => 2000,
            (Source::Patroni, false) => 500,
            (Source::Patroni, true) => ALERT_PACE,
        })
    }

    /// Returns the time between two questions to a Patroni that is about to say that it leads.
    pub(super) fn alert(&self) -> Duration {
        self.at_most(ALERT_PACE)
    }

    /// Returns how many reads may be under way. Patroni answers with five threads, and its members need them, too.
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
            .clamp(Duration::from_millis(ALERT_PACE), longest)
    }
}
