//! Pure: how long a leader may act without an answer from the store.
//!
//! # The argument
//!
//! Let D be the lock-delay. Let c be the instant at which the leader *sent* the newest request
//! whose answer proved that our session holds the key. However the lock is lost after that, nobody
//! else can get it before `c + D`. A standby of ours waits for D, counted from the *answer* of a
//! consistent read that shows the key as lost. The store carried out that read after our proof. The
//! standby then acquires the lock only if nothing has happened to the key since that read.
//!
//! Nothing here relies on Consul's own lock-delay, which may be shorter
//! ([`LeaseTerms::session_lock_delay`]).
//!
//! Our address is gone by then, for two reasons:
//!
//! - The daemon removes it at [`Lease::end`]. That is before `c + D`, by a margin for differing
//!   clock rates (1 %) and for the time between the daemon's look at the clock and what the kernel
//!   then does.
//! - The kernel removes it by itself, because the daemon only ever gives it the address for a
//!   lifetime of whole seconds ([`Lease::kernel_lifetime`]). That lifetime, plus the time by which
//!   the kernel may be late, is over before [`Lease::end`]. This needs a kernel lease, and a
//!   lock-delay of at least [`STRICT_LOCK_DELAY`].
//!
//! With a shorter lock-delay, with a lifetime that an operator has chosen, or while something holds rtnl, the kernel removes
//! the address too late. It *mutes* the address in time instead, if it can: a fence drops the packets of an address whose
//! lease is over. Two hosts may then have the address, but only one answers. The fence also keeps the address up for the end
//! of a long lease, if no confirm comes in time: otherwise that would ride out less than a short one. In the same way, it lets a
//! lease be used whose grant has taken long.
//!
//! Only after a release does nobody have to wait: a leader releases the lock when its address is
//! off.

use core::time::Duration;

use crate::election::rules::Rule;
use crate::election::time::Timestamp;
use crate::election::voters::UNLISTED_WAIT;

/// How late the kernel may be in removing an address after its lifetime is over. This bound was
/// measured. It holds for lifetimes of at most [`MAX_KERNEL_LIFETIME`] seconds.
pub const KERNEL_LATENESS: Duration = Duration::from_millis(1300);

/// The longest lifetime, in seconds, for which [`KERNEL_LATENESS`] holds.
pub const MAX_KERNEL_LIFETIME: u64 = 15;

/// The last prolongation is planned this long before the last possible instant, because timers fire
/// late.
const TIMER_LATENESS: Duration = Duration::from_millis(50);

/// The smallest lock-delay at which the kernel's own expiry of the address is enough to keep two
/// hosts from having it, even if the daemon does nothing any more.
pub const STRICT_LOCK_DELAY: Duration = Duration::from_millis(2500);

/// The lock-delay of a direct list where none was chosen. With it, a crash costs less than a second.
pub const DIRECT_LOCK_DELAY: Duration = Duration::from_millis(850);

/// The longest lock-delay of a direct list. With a longer one, the liveness check of a dead leader would end its session
/// before the takeover, and the wait would begin anew.
pub const LONGEST_DIRECT_LOCK_DELAY: Duration = Duration::from_secs(2);

/// How many heartbeats must fit into the lock-delay of a direct list.
pub const LEAST_BEATS: u32 = 5;

/// Consul allows no longer lock-delay: <https://developer.hashicorp.com/consul/api-docs/session>.
pub const MAX_LOCK_DELAY: Duration = Duration::from_secs(60);

/// How many heartbeats in a row must be missed before a leader may be considered dead.
pub const MISSED_HEARTBEATS: u32 = 6;

/// How long a leader must at least be silent before that. A killed daemon that a supervisor restarts
/// within 0.2 s sends heartbeats again before that, and a process may be paused for a moment.
const LEAST_PATIENCE: Duration = Duration::from_millis(600);

/// The same where a failover takes so little that a longer silence would cost more than it saves.
const LEAST_PATIENCE_IF_SHORT: Duration = Duration::from_millis(400);

/// How often the liveness check is passed where the kernel's own expiry of the address alone would
/// be too late. The check may be passed again after three quarters of this interval, and is passed
/// when the next confirm is answered, at most a third of a second later. Together with
/// [`KERNEL_LATENESS`], that is less than the two seconds in [`LeaseTerms::least_liveness_ttl`].
const STRICT_FEED_INTERVAL: Duration = Duration::from_millis(400);

/// The settings of a group from which its leases are computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseTerms {
    lock_delay: Duration,
    ttl: Duration,
    manage_vip: bool,
    kernel_lease: bool,
    has_fence: bool,
    /// The lock-delay of a direct list, if a leader may write one.
    direct: Option<Duration>,
    unlisted_wait: Duration,
    broken: Option<Rule>,
}

/// The lifetime with which the kernel is given the address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KernelLifetime {
    /// The kernel removes the address by itself after this many seconds.
    Seconds(u64),
    /// The kernel mutes the address at this instant, and removes it within the next seconds.
    MutedAt(Timestamp),
    /// The kernel never removes the address by itself: there is no kernel lease.
    Unlimited,
}

/// Returns the lifetime, in seconds, of an address that the kernel mutes when `left` has passed. It outlasts the lease, so that a
/// pause within the lease loses nothing. With [`KERNEL_LATENESS`], the address is gone 2.5 s after the lease.
pub fn muted_lifetime(left: Duration) -> u64 {
    (left + Duration::from_millis(1200)).as_secs()
}

impl LeaseTerms {
    /// Returns the terms of a group whose address this daemon manages.
    pub const fn managed(lock_delay: Duration, ttl: Duration) -> Self {
        Self {
            lock_delay,
            ttl,
            manage_vip: true,
            kernel_lease: true,
            has_fence: false,
            direct: None,
            unlisted_wait: UNLISTED_WAIT,
            broken: None,
        }
    }

    /// Returns the terms of a group whose address is moved by another program that watches the store.
    ///
    /// This daemon has no address to protect then. So it leads for as long as the store says so, until
    /// its session may have died without its knowledge.
    pub const fn companion(lock_delay: Duration, ttl: Duration) -> Self {
        Self {
            manage_vip: false,
            kernel_lease: false,
            ..Self::managed(lock_delay, ttl)
        }
    }

    /// Leaves the removal of the address to the daemon alone. The address then stays up if the
    /// daemon is killed or frozen, so two hosts may have it.
    pub const fn without_kernel_lease(self) -> Self {
        Self {
            kernel_lease: false,
            ..self
        }
    }

    /// Has the kernel mute the address exactly when the lease ends. This makes a difference only
    /// where the kernel would remove the address too late, or too early.
    pub const fn with_fence(self) -> Self {
        Self {
            has_fence: true,
            ..self
        }
    }

    /// Allows a leader to write a direct list with this lock-delay, or with the usual one if that is shorter. Needs
    /// a fence.
    pub const fn with_direct_lock_delay(self, lock_delay: Duration) -> Self {
        Self {
            direct: Some(lock_delay),
            ..self
        }
    }

    /// Shortens the time for which a host waits that is no voter, so that a simulation gets there. The
    /// daemon never calls this: all hosts must agree on that time.
    pub const fn with_unlisted_wait(self, unlisted_wait: Duration) -> Self {
        Self {
            unlisted_wait,
            ..self
        }
    }

    /// Breaks a rule, to show that the tests notice it. The daemon never calls this.
    pub const fn breaking(self, rule: Rule) -> Self {
        Self {
            broken: Some(rule),
            ..self
        }
    }

    pub(super) fn keeps(&self, rule: Rule) -> bool {
        self.broken != Some(rule)
    }

    /// Returns whether nobody is answered at the address after the lease, even if the daemon is dead
    /// or frozen.
    pub fn kernel_suffices(&self) -> bool {
        self.is_removed_in_time() || self.is_fenced()
    }

    /// Returns whether the kernel removes the address in time by itself.
    fn is_removed_in_time(&self) -> bool {
        self.kernel_lease && self.lock_delay >= STRICT_LOCK_DELAY
    }

    /// Returns the lock-delay that the store is given for this host's sessions. It must not hold up
    /// those who have waited, so it is the shortest one that this host may announce.
    pub fn session_lock_delay(&self) -> Duration {
        self.direct().lock_delay
    }

    /// Returns whether a leader may write a direct list.
    pub fn may_be_direct(&self) -> bool {
        let is_short = |direct: Duration| direct.min(self.lock_delay) <= LONGEST_DIRECT_LOCK_DELAY;
        self.direct.is_some_and(is_short) && self.has_fence && self.kernel_lease
    }

    /// Returns the terms of a leader whose list may be direct.
    pub fn direct(&self) -> Self {
        let direct = self.direct.filter(|_| self.may_be_direct());
        Self {
            lock_delay: direct.map_or(self.lock_delay, |delay| delay.min(self.lock_delay)),
            ..*self
        }
    }

    /// Returns whether an address that the kernel does not remove is mute after its lease.
    pub(super) const fn is_muted_until_gone(&self) -> bool {
        self.has_fence && self.kernel_lease
    }

    /// Returns whether the address needs a fence, and has one.
    pub fn is_fenced(&self) -> bool {
        self.has_fence && self.kernel_lease && !self.is_removed_in_time()
    }

    /// Returns whether this daemon manages the address.
    pub const fn is_managed(&self) -> bool {
        self.manage_vip
    }

    /// Returns the session's TTL.
    pub const fn ttl(&self) -> Duration {
        self.ttl
    }

    /// Returns the lock-delay.
    pub const fn lock_delay(&self) -> Duration {
        self.lock_delay
    }

    /// Returns how long a host that is no voter waits after a leader was lost.
    pub(crate) const fn unlisted_wait(&self) -> Duration {
        self.unlisted_wait
    }

    /// Returns the time after sending a confirm during which certainly nobody else holds the lock.
    pub fn span(&self) -> Duration {
        if self.manage_vip && self.keeps(Rule::LeaseWithinLockDelay) {
            self.lock_delay.min(self.ttl)
        } else {
            self.ttl
        }
    }

    /// Returns the part of the span that a lease leaves unused: 1 % for differing clock rates, and
    /// 50 ms for the time between the daemon's look at the clock and what the kernel then does.
    pub fn margin(&self) -> Duration {
        Duration::from_millis(50) + self.span() / 100
    }

    /// Returns the part of the span in which the address may be up. It bounds both the daemon and
    /// the kernel.
    fn usable_span(&self) -> Duration {
        self.span().saturating_sub(self.margin())
    }

    /// Returns the shortest TTL that the liveness check may have. With it, the session outlives a
    /// dead or frozen daemon's last sign of life for so long that the kernel has removed the
    /// address when the lock-delay after the end of the session is over.
    ///
    /// This matters only below [`STRICT_LOCK_DELAY`]: from there on, the kernel is in time whatever
    /// ends the session. Of the two seconds that are added to the kernel's lifetime,
    /// [`KERNEL_LATENESS`] is for the kernel being late. The rest is for the time between the last
    /// sign of life and the last prolongation.
    pub fn least_liveness_ttl(&self) -> Duration {
        if !self.keeps(Rule::LivenessOutlastsKernel) || self.is_fenced() {
            return Duration::from_millis(200);
        }
        (self.longest_kernel_lifetime() + Duration::from_secs(2)).saturating_sub(self.lock_delay)
    }

    /// Returns the interval between two signs of life that pass the liveness check, if its TTL is
    /// `ttl`.
    pub(super) fn feed_interval(&self, ttl: Duration) -> Duration {
        let third = ttl / 3;
        let spare = ttl.saturating_sub(self.direct().lock_delay) / 2;
        if self.may_be_direct() && spare >= STRICT_FEED_INTERVAL {
            // The session of a dead leader has to last until the takeover.
            third.min(spare)
        } else if self.kernel_suffices() || !self.manage_vip {
            third
        } else {
            third.min(STRICT_FEED_INTERVAL)
        }
    }

    /// Returns how long a leader that sends heartbeats at this interval must be silent before any
    /// other host may consider it dead. After that, the kernel has removed the leader's address
    /// when the lock-delay after the end of its session is over. This relies on the leader sending
    /// a heartbeat before each prolongation.
    pub(super) fn patience(&self, interval: Duration) -> Duration {
        let least = match self.lock_delay < STRICT_LOCK_DELAY {
            true => LEAST_PATIENCE_IF_SHORT,
            false => LEAST_PATIENCE,
        };
        let few = (interval * MISSED_HEARTBEATS).max(least);
        if !self.keeps(Rule::PatienceOutlastsKernel) || self.is_fenced() {
            // A group that sleeps is woken by this, and has to take over in time.
            return match self.may_be_direct() && self.direct() == *self {
                true => few.min(self.lock_delay),
                false => few,
            };
        }
        let kernel = self.longest_kernel_lifetime() + KERNEL_LATENESS + interval;
        few.max(kernel.saturating_sub(self.lock_delay))
    }

    /// Returns the longest lifetime with which the kernel is ever given the address. It is zero
    /// where the kernel never removes the address by itself, because then no wait would help.
    fn longest_kernel_lifetime(&self) -> Duration {
        match self.kernel_lifetime(self.usable_span()) {
            Some(KernelLifetime::Seconds(seconds)) => Duration::from_secs(seconds),
            Some(KernelLifetime::MutedAt(_) | KernelLifetime::Unlimited) | None => Duration::ZERO,
        }
    }

    /// Returns the interval between two confirms.
    pub fn confirm_interval(&self) -> Duration {
        if !self.manage_vip {
            return self.ttl / 4;
        }
        let quarter = (self.lock_delay / 4).min(self.ttl / 4);
        match self.kernel_lifetime(self.usable_span()) {
            Some(KernelLifetime::MutedAt(_) | KernelLifetime::Unlimited) | None => quarter,
            Some(KernelLifetime::Seconds(seconds)) => {
                let interval = quarter.min(Duration::from_secs(seconds) / 3);
                match self.is_removed_in_time() {
                    true => interval.min(self.longest_lending_answer()),
                    false => interval,
                }
            }
        }
    }

    /// Returns the interval between two confirms of a leader whose voters all answer.
    pub(crate) fn relaxed_interval(&self) -> Duration {
        let often = self.confirm_interval();
        let rarely = (self.lock_delay / 2).max(Duration::from_secs(1));
        rarely.min(self.ttl / 4).max(often)
    }

    /// Returns how long the answer to a confirm may take to be of use, counted from when the
    /// confirm was sent. With a later answer, the kernel cannot be given the address for a whole
    /// second, or the leader has no time left until the next confirm.
    pub fn longest_answer(&self) -> Duration {
        match self.is_removed_in_time() {
            true => self.longest_lending_answer(),
            false => self.time_beyond_confirm(),
        }
    }

    /// Returns how long the store may take to respond while the fence works. Without a fence in
    /// these parameters, this equals [`longest_answer`](Self::longest_answer).
    pub fn longest_fenced_answer(&self) -> Duration {
        match self.may_end_fenced() {
            true => self.time_beyond_confirm(),
            false => self.longest_answer(),
        }
    }

    pub(super) fn time_beyond_confirm(&self) -> Duration {
        self.usable_span().saturating_sub(self.confirm_interval())
    }

    /// Returns whether a fence can keep the address up for the end of a long lease, which leaves no whole second for
    /// the kernel's lifetime.
    pub(crate) fn may_end_fenced(&self) -> bool {
        self.has_fence && self.is_removed_in_time()
    }

    fn longest_lending_answer(&self) -> Duration {
        self.usable_span()
            .saturating_sub(KERNEL_LATENESS + Duration::from_secs(1))
    }

    /// Returns the lifetime with which the kernel may be given the address when `left` of the lease
    /// is left. Returns `None` if the kernel must not be given the address any more.
    fn kernel_lifetime(&self, left: Duration) -> Option<KernelLifetime> {
        if !self.kernel_lease {
            return Some(KernelLifetime::Unlimited);
        }
        let seconds = if self.keeps(Rule::KernelLifetimeWithinLease) {
            left.saturating_sub(KERNEL_LATENESS).as_secs()
        } else {
            left.as_secs() + 1
        };
        match seconds.min(MAX_KERNEL_LIFETIME) {
            // The lifetime is in whole seconds, so it cannot be shorter. The daemon itself removes
            // the address in time. The kernel may be late, which is why such a lock-delay causes a
            // warning.
            0 if self.lock_delay < STRICT_LOCK_DELAY => Some(KernelLifetime::Seconds(1)),
            0 => None,
            seconds => Some(KernelLifetime::Seconds(seconds)),
        }
    }
}

/// The time for which a leader may act without another answer from the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    terms: LeaseTerms,
    confirmed_at: Timestamp,
}

impl Lease {
    /// Starts a lease from a confirm whose request was sent at `sent_at` or later, and which was
    /// answered at `answered_at`.
    pub(super) fn from_confirm(
        terms: LeaseTerms,
        sent_at: Timestamp,
        answered_at: Timestamp,
    ) -> Self {
        // The lease counts from the request, because the answer may have taken long to arrive.
        let from_request = terms.keeps(Rule::LeaseCountsFromRequest);
        Self::new(terms, if from_request { sent_at } else { answered_at })
    }

    /// Starts a lease from a confirm whose request was sent at `confirmed_at` or later.
    pub const fn new(terms: LeaseTerms, confirmed_at: Timestamp) -> Self {
        Self {
            terms,
            confirmed_at,
        }
    }

    /// Starts a lease from the answers of all voters to questions that were sent at `asked_at` or
    /// later. The leader has last proven at `proven_at` that it holds the lock: its lease must end
    /// before a host that is no voter may take the lock.
    pub(super) fn vouched(terms: LeaseTerms, asked_at: Timestamp, proven_at: Timestamp) -> Self {
        if !terms.keeps(Rule::LeaseWithinUnlistedWait) {
            return Self::new(terms, asked_at);
        }
        let limit = terms.unlisted_wait;
        let margin = Duration::from_millis(50) + limit / 100;
        let latest = proven_at + limit.saturating_sub(margin + terms.usable_span());
        Self::new(terms, asked_at.min(latest))
    }

    /// Returns the terms that this lease was made from.
    pub const fn terms(&self) -> &LeaseTerms {
        &self.terms
    }

    /// Returns when the confirming request was sent.
    pub const fn confirmed_at(&self) -> Timestamp {
        self.confirmed_at
    }

    /// Returns the instant at which the address must be off.
    pub fn end(&self) -> Timestamp {
        self.confirmed_at + self.terms.usable_span()
    }

    /// Returns whether the address may be up at `now`.
    pub fn is_live(&self, now: Timestamp) -> bool {
        now < self.end()
    }

    /// Returns how much of the lease is left at `now`.
    pub fn left(&self, now: Timestamp) -> Duration {
        self.end().since(now)
    }

    /// Returns the lifetime with which the kernel may be given the address at `now`. Returns `None`
    /// if the kernel must not be given the address any more.
    pub(crate) fn kernel_lifetime(&self, now: Timestamp) -> Option<KernelLifetime> {
        if !self.is_live(now) {
            return None;
        }
        if self.terms.is_fenced() {
            let within = self.terms.keeps(Rule::KernelLifetimeWithinLease);
            let late = Duration::from_secs(if within { 0 } else { 1 });
            return Some(KernelLifetime::MutedAt(self.end() + late));
        }
        self.terms.kernel_lifetime(self.left(now))
    }

    /// Returns the lifetime with which the address may be added at `now`. If the lease leaves no whole second, that
    /// needs a fence that works.
    pub(crate) fn lifetime_to_add(
        &self,
        now: Timestamp,
        fence_works: bool,
    ) -> Option<KernelLifetime> {
        let is_muted = fence_works && self.terms.may_end_fenced() && self.is_live(now);
        let muted = is_muted.then(|| KernelLifetime::MutedAt(self.end()));
        self.kernel_lifetime(now).or(muted)
    }

    /// Returns when to prolong the address for the last time: just before the lifetime would be
    /// less than one whole second.
    pub(crate) fn last_refresh(&self) -> Timestamp {
        let reserve = KERNEL_LATENESS + Duration::from_secs(1) + TIMER_LATENESS;
        if self.terms.lock_delay < STRICT_LOCK_DELAY {
            self.end()
        } else {
            self.confirmed_at + self.terms.usable_span().saturating_sub(reserve)
        }
    }
}
