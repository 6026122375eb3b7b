//! Pure: the lease, which is the time for which a leader may hold the VIP without a new response
//! from the store.
//!
//! # The argument
//!
//! Let D be the lock-delay. A *confirmation* is a response which shows that this host's session
//! holds the lock. Let c be the instant at which the leader *sent* the request of its last
//! confirmation. However the lock is lost after that, no other host can get it before `c + D`. A
//! standby waits for D, counted from the *response* to a consistent read that shows the lock as
//! free, and the store served that read after the confirmation. The standby then acquires the lock
//! only if the key has not changed since that read.
//!
//! The argument does not rely on Consul's own lock-delay, which may be shorter
//! ([`LeaseParams::session_lock_delay`]).
//!
//! The old leader's VIP is gone by `c + D`, for two independent reasons:
//!
//! - The daemon removes the VIP at [`Lease::end`]. That is before `c + D`, by a margin that covers
//!   differing clock rates (1 %) and the time between the daemon's reading of the clock and the
//!   kernel's action.
//! - The kernel removes the VIP by itself, because the daemon always sets a lifetime (`valid_lft`)
//!   in whole seconds ([`Lease::kernel_lifetime`]). That lifetime, plus the kernel's lateness, ends
//!   before [`Lease::end`]. This requires `kernel-lease`, and a lock-delay of at least
//!   [`STRICT_LOCK_DELAY`].
//!
//! The kernel removes the VIP too late if the lock-delay is shorter, if an operator has set
//! `address-lifetime`, or while rtnl (the kernel's lock for network configuration) is held. In
//! these cases the *fence*, if available, mutes the VIP on time: its nftables rules drop the
//! packets of a VIP whose lease has ended. Two hosts may then have the VIP, but only one answers.
//!
//! The fence also lets the VIP stay up to the very end of a long lease if no confirmation arrives.
//! Otherwise a long lease would tolerate a shorter store outage than a short lease does. For the
//! same reason, the fence makes a lease usable even if its confirmation arrived late.
//!
//! The next leader skips the wait only after a release, because a leader releases the lock only
//! after its VIP is gone.
//!
//! # A slow store
//!
//! The fence lets the hosts elect a leader while the store answers every request within a second,
//! provided that the long lock-delay is 3 s. With 1 to 1.4 s, elections usually work, but without a
//! margin. With a slower store, a host's lease can expire before the next confirmation.
//!
//! Without the fence, part of the lock-delay is reserved for the kernel's lateness. A leader
//! without voters then tolerates responses of 0.6 s and an outage of 1.3 s with a lock-delay of
//! 3 s; 1.6 s and 2.7 s with 5 s; and just under 2 s and 6.3 s with 10 s.
//!
//! A new leader needs two round trips to the store within its first lease: one to get the lock, and
//! one to extend the lease. At a lock-delay of 3 s, each may therefore take at most 1.46 s.
//!
//! # Consul's own lock-delay
//!
//! Consul refuses a lock for one lock-delay after its session has ended, even across a change of
//! the raft leader. That delay has too many gaps to be a second safeguard:
//!
//! - It can be shorter than the lease, and voters can extend a lease beyond it.
//! - Consul checks it when it admits a request, so an acquire that is already in flight when the
//!   session ends is granted.
//! - A new raft leader enforces no delay until it has applied the deletion of the session. A
//!   restored server enforces none either.
//! - If two delays for one key overlap, the first one to end also ends the other.
//! - Deleting or unlocking the key manually starts no delay.
//!
//! # A short lock-delay without the fence
//!
//! If the lock-delay is below 2.5 s and the fence is missing, a dead daemon's VIP can outlast the
//! lease. Its session must then not end too early, so the heartbeat timeout and the liveness check
//! have minimum values. These do not help if a failed health check, a leaving Consul agent, an
//! operator or a program ends the session, or if the last heartbeats or refreshes of the liveness
//! check were lost (hazard H1).
//!
//! A running daemon that cannot restore a deleted fence gives the VIP a lifetime of 1 s, and
//! returns to the long lock-delay of 3 s. A host that cannot use the fast takeover, and whose
//! configured lock-delay is at least 1 s but below 2.5 s, has no long lock-delay. Its daemon can
//! only warn (hazard H19).

use core::time::Duration;

use crate::election::rules::Rule;
use crate::election::time::Timestamp;
use crate::election::voters::UNLISTED_WAIT;

/// The longest time by which the kernel may be late in removing a VIP whose lifetime has ended.
/// This bound was measured, and holds for lifetimes of at most [`MAX_KERNEL_LIFETIME`] seconds.
pub const KERNEL_LATENESS: Duration = Duration::from_millis(1300);

/// The longest lifetime, in seconds, for which [`KERNEL_LATENESS`] holds.
pub const MAX_KERNEL_LIFETIME: u64 = 15;

/// A margin for timers that fire late. The last refresh of the VIP's lifetime within a lease is
/// scheduled this much earlier than strictly necessary.
const TIMER_LATENESS: Duration = Duration::from_millis(50);

/// The shortest lock-delay at which the VIP's lifetime in the kernel (`valid_lft`) is enough to
/// prevent a split brain. From this value on, the kernel removes a dead or frozen leader's VIP
/// before another host may take over.
pub const STRICT_LOCK_DELAY: Duration = Duration::from_millis(2500);

/// The default lock-delay for the fast takeover. With this value, a failover after a crash takes
/// less than a second.
pub const DIRECT_LOCK_DELAY: Duration = Duration::from_millis(850);

/// The longest lock-delay that allows the fast takeover, in which a standby takes the lock without
/// waiting for a dead leader's session to end.
///
/// With a longer lock-delay, the store would end that session before the standby's wait is over.
/// The standby would then have to wait for the lock-delay all over again.
pub const LONGEST_DIRECT_LOCK_DELAY: Duration = Duration::from_secs(2);

/// The minimum number of heartbeat intervals that must fit into the lock-delay of the fast
/// takeover.
pub const MIN_HEARTBEATS: u32 = 5;

/// Consul allows no longer lock-delay: <https://developer.hashicorp.com/consul/api-docs/session>.
pub const MAX_LOCK_DELAY: Duration = Duration::from_secs(60);

/// How many heartbeats in a row must be missed before a leader may be considered dead.
pub const MISSED_HEARTBEATS: u32 = 6;

/// The minimum heartbeat timeout, after which a leader may be considered dead. It tolerates a brief
/// pause of the process, and a killed daemon that its supervisor restarts within 0.2 s.
const MIN_HEARTBEAT_TIMEOUT: Duration = Duration::from_millis(600);

/// The minimum heartbeat timeout if the lock-delay is below `STRICT_LOCK_DELAY` (2.5 s).
///
/// This is lower than the usual minimum, because a false alarm is cheap here: it takes the VIP down
/// for only about one short lock-delay. Waiting longer for a leader that might only be paused would
/// cost more downtime than it saves.
const MIN_HEARTBEAT_TIMEOUT_IF_SHORT: Duration = Duration::from_millis(400);

/// The longest interval between refreshes of the daemon's liveness check, on a host with a short
/// lock-delay and no nftables fence.
///
/// If the daemon dies on such a host, the kernel may remove the VIP only after the lease has ended.
/// Standbys must be held back for longer, so the session must not end too early. The session ends
/// when the liveness check expires, so that check must have been refreshed shortly before the
/// crash.
///
/// With this value, the last refresh is at most 633 ms old: it is due after 300 ms (three quarters
/// of the interval), and waits up to 333 ms for the next read of the lock.
/// [`LeaseParams::min_liveness_ttl`] reserves two seconds, which covers these 633 ms plus
/// [`KERNEL_LATENESS`].
const STRICT_REFRESH_INTERVAL: Duration = Duration::from_millis(400);

/// The settings of a group from which its leases are computed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseParams {
    lock_delay: Duration,
    ttl: Duration,
    manage_vip: bool,
    kernel_lease: bool,
    has_fence: bool,
    /// The short lock-delay for the fast takeover, or `None` if the fast takeover is disabled.
    direct: Option<Duration>,
    unlisted_wait: Duration,
    broken: Option<Rule>,
}

/// How long the kernel keeps serving the VIP if the daemon stops refreshing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KernelLifetime {
    /// The kernel removes the VIP by itself after this many seconds.
    Seconds(u64),
    /// The fence (nftables rules) drops the VIP's packets from this instant on. The kernel removes
    /// the VIP a few seconds later.
    MutedAt(Timestamp),
    /// The kernel never removes the VIP by itself, because `kernel-lease` is off.
    Unlimited,
}

/// Returns the VIP's lifetime (`valid_lft`) in seconds, for a lease that ends in `left` and is
/// enforced by nftables rules that drop the VIP's packets.
///
/// The lifetime outlasts the lease, so that the kernel never removes the VIP while the lease is
/// valid, even if the daemon pauses. Including [`KERNEL_LATENESS`], the VIP is gone at most 2.5 s
/// after the lease.
pub fn muted_lifetime(left: Duration) -> u64 {
    (left + Duration::from_millis(1200)).as_secs()
}

impl LeaseParams {
    /// Returns the lease parameters for a group whose VIP this daemon manages.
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

    /// Returns the lease parameters for a group whose VIP is moved by another program, such as
    /// vip-manager.
    ///
    /// This daemon has no VIP to remove in time, so the lease is limited only by the session's TTL.
    pub const fn companion(lock_delay: Duration, ttl: Duration) -> Self {
        Self {
            manage_vip: false,
            kernel_lease: false,
            ..Self::managed(lock_delay, ttl)
        }
    }

    /// Disables the VIP's lifetime in the kernel, so that only the daemon removes the VIP. If the
    /// daemon is killed or frozen, the VIP stays, which can cause a split brain.
    pub const fn without_kernel_lease(self) -> Self {
        Self {
            kernel_lease: false,
            ..self
        }
    }

    /// Enables the fence: nftables rules that drop the VIP's packets exactly when the lease ends.
    /// This matters only where the VIP's lifetime in the kernel, which has whole seconds, would end
    /// too late or too early.
    pub const fn with_fence(self) -> Self {
        Self {
            has_fence: true,
            ..self
        }
    }

    /// Enables the fast takeover, in which a standby takes the lock without waiting for the dead
    /// leader's session to end. The standby waits for `lock_delay`, capped at the ordinary
    /// lock-delay. Has no effect without the nftables fence.
    pub const fn with_direct_lock_delay(self, lock_delay: Duration) -> Self {
        Self {
            direct: Some(lock_delay),
            ..self
        }
    }

    /// Shortens the time for which a leader may keep the VIP without the store (normally 10
    /// minutes), so that a simulation can reach that limit. The daemon never calls this, because
    /// all hosts must agree on the limit.
    pub const fn with_unlisted_wait(self, unlisted_wait: Duration) -> Self {
        Self {
            unlisted_wait,
            ..self
        }
    }

    /// Disables one safety rule, to show that the tests detect its absence. The daemon never calls
    /// this.
    pub const fn breaking(self, rule: Rule) -> Self {
        Self {
            broken: Some(rule),
            ..self
        }
    }

    pub(super) fn keeps(&self, rule: Rule) -> bool {
        self.broken != Some(rule)
    }

    /// Returns whether the kernel stops serving the VIP by the end of the lease, even if the daemon
    /// is dead or frozen. Either the address expires, or nftables drops its packets.
    pub fn kernel_suffices(&self) -> bool {
        self.is_removed_in_time() || self.is_fenced()
    }

    /// Returns whether the VIP's lifetime alone makes the kernel remove the VIP within the lease.
    fn is_removed_in_time(&self) -> bool {
        self.kernel_lease && self.lock_delay >= STRICT_LOCK_DELAY
    }

    /// Returns the value for the `LockDelay` field of this host's Consul sessions.
    ///
    /// A leader may switch between a long lock-delay and a short one (for the fast takeover), but
    /// its session has only one value. The session gets the short one if that is available, or
    /// Consul would refuse the lock to a standby that has waited long enough. This is safe, because
    /// standbys enforce the lock-delay with their own timers.
    pub fn session_lock_delay(&self) -> Duration {
        self.direct().lock_delay
    }

    /// Returns whether these settings allow the fast takeover, in which a standby takes the lock
    /// from a dead leader whose session still holds it. That requires a short lock-delay, the
    /// nftables fence and `kernel-lease`.
    pub fn may_be_direct(&self) -> bool {
        let is_short = |direct: Duration| direct.min(self.lock_delay) <= LONGEST_DIRECT_LOCK_DELAY;
        self.direct.is_some_and(is_short) && self.has_fence && self.kernel_lease
    }

    /// Returns the lease parameters that apply while a fast takeover is permitted, which have the
    /// short lock-delay. Returns `self` unchanged if the fast takeover is unavailable.
    pub fn direct(&self) -> Self {
        let direct = self.direct.filter(|_| self.may_be_direct());
        Self {
            lock_delay: direct.map_or(self.lock_delay, |delay| delay.min(self.lock_delay)),
            ..*self
        }
    }

    /// Returns whether nftables drops the VIP's packets from the end of the lease until the VIP is
    /// removed.
    pub(super) const fn is_muted_until_gone(&self) -> bool {
        self.has_fence && self.kernel_lease
    }

    /// Returns whether this host relies on nftables rules (the fence) to drop the VIP's packets
    /// when the lease ends. A host with a fence does so if the lease is too short for the kernel's
    /// address expiry, which counts whole seconds and can be late.
    pub fn is_fenced(&self) -> bool {
        self.has_fence && self.kernel_lease && !self.is_removed_in_time()
    }

    /// Returns whether this daemon adds and removes the VIP itself.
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

    /// Returns the longest time for which a leader may keep the VIP without the store, normally 10
    /// minutes.
    ///
    /// During that time, the leader relies on peers that promise not to take the lock. A host that
    /// is not one of those peers cannot tell when the promises stop, so it must wait this long
    /// before it replaces a failed leader.
    pub(crate) const fn unlisted_wait(&self) -> Duration {
        self.unlisted_wait
    }

    /// Returns the length of a lease before the safety margin is subtracted. If the store confirms
    /// this host's lock, no other host can hold the lock for this long after the request was sent.
    pub fn span(&self) -> Duration {
        if self.manage_vip && self.keeps(Rule::LeaseWithinLockDelay) {
            self.lock_delay.min(self.ttl)
        } else {
            self.ttl
        }
    }

    /// Returns the safety margin by which a lease is shortened: 1 % for differing clock rates, plus
    /// 50 ms for the time between the daemon's reading of the clock and the kernel's action.
    pub fn margin(&self) -> Duration {
        Duration::from_millis(50) + self.span() / 100
    }

    /// Returns the length of a lease after the safety margin is subtracted. Without a new lease,
    /// this host must stop answering on the VIP within this time.
    fn usable_span(&self) -> Duration {
        self.span().saturating_sub(self.margin())
    }

    /// Returns the shortest safe TTL for the liveness check, whose expiry ends the session of a
    /// dead or frozen daemon. A standby takes over one lock-delay after that. So the TTL plus the
    /// lock-delay must be long enough for the kernel to remove the old leader's VIP.
    ///
    /// This matters only below [`STRICT_LOCK_DELAY`]; from there on, the kernel removes the VIP in
    /// time however the session ends. Two seconds are added to the VIP's lifetime. Of these,
    /// [`KERNEL_LATENESS`] covers the kernel being late. The rest covers the time from the last
    /// refresh of the liveness check to the last refresh of the VIP.
    pub fn min_liveness_ttl(&self) -> Duration {
        if !self.keeps(Rule::LivenessOutlastsKernel) || self.is_fenced() {
            return Duration::from_millis(200);
        }
        (self.longest_kernel_lifetime() + Duration::from_secs(2)).saturating_sub(self.lock_delay)
    }

    /// Returns the interval at which to refresh a liveness check whose TTL is `ttl`.
    pub(super) fn refresh_interval(&self, ttl: Duration) -> Duration {
        let third = ttl / 3;
        let spare = ttl.saturating_sub(self.direct().lock_delay) / 2;
        if self.may_be_direct() && spare >= STRICT_REFRESH_INTERVAL {
            // Refresh often enough that the liveness check outlives a crashed daemon by more than
            // one lock-delay. A standby needs that long for a fast takeover. If the check expired
            // sooner, the store would end the session, and the standby's wait would start over.
            third.min(spare)
        } else if self.kernel_suffices() || !self.manage_vip {
            third
        } else {
            third.min(STRICT_REFRESH_INTERVAL)
        }
    }

    /// Returns for how long other hosts must miss the leader's heartbeats, sent every `interval`,
    /// before they may end the leader's session.
    ///
    /// A standby takes over one lock-delay after the session ends. The timeout is chosen so that
    /// the old leader's VIP has stopped answering by then, even if its daemon is dead. This relies
    /// on the leader sending a heartbeat before each refresh of the VIP's lifetime.
    pub(super) fn heartbeat_timeout(&self, interval: Duration) -> Duration {
        let min = match self.lock_delay < STRICT_LOCK_DELAY {
            true => MIN_HEARTBEAT_TIMEOUT_IF_SHORT,
            false => MIN_HEARTBEAT_TIMEOUT,
        };
        let few = (interval * MISSED_HEARTBEATS).max(min);
        if !self.keeps(Rule::HeartbeatTimeoutOutlastsKernel) || self.is_fenced() {
            // A fast takeover is due one lock-delay after the last heartbeat. A standby sleeps
            // until the heartbeat timeout expires, so cap that timeout at the lock-delay, or the
            // standby would wake up too late.
            return match self.may_be_direct() && self.direct() == *self {
                true => few.min(self.lock_delay),
                false => few,
            };
        }
        let kernel = self.longest_kernel_lifetime() + KERNEL_LATENESS + interval;
        few.max(kernel.saturating_sub(self.lock_delay))
    }

    /// Returns the longest lifetime (`valid_lft`) that the VIP is ever given. Callers use it to
    /// make standbys wait until the kernel has removed a dead leader's VIP. Returns zero if the
    /// VIP's lifetime is unlimited, because waiting for the kernel is then pointless.
    fn longest_kernel_lifetime(&self) -> Duration {
        match self.kernel_lifetime(self.usable_span()) {
            Some(KernelLifetime::Seconds(seconds)) => Duration::from_secs(seconds),
            Some(KernelLifetime::MutedAt(_) | KernelLifetime::Unlimited) | None => Duration::ZERO,
        }
    }

    /// Returns the interval at which a leader requests confirmations that it still holds the lock.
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
                    true => interval.min(self.longest_answer_for_lifetime()),
                    false => interval,
                }
            }
        }
    }

    /// Returns how often a leader asks the store to confirm its lock while all its voters reply to
    /// its heartbeats. Those replies extend the lease too, so the interval can be longer than
    /// usual.
    pub(crate) fn relaxed_interval(&self) -> Duration {
        let often = self.confirm_interval();
        let rarely = (self.lock_delay / 2).max(Duration::from_secs(1));
        rarely.min(self.ttl / 4).max(often)
    }

    /// Returns how long the store may take to confirm that this host holds the lock.
    ///
    /// A lease starts when the request is sent, so a slow response leaves little of it. Normally,
    /// enough must be left to give the VIP its minimum lifetime (`valid_lft`) of one second. With a
    /// short lock-delay, enough must be left to last until the next confirmation.
    pub fn longest_answer(&self) -> Duration {
        match self.is_removed_in_time() {
            true => self.longest_answer_for_lifetime(),
            false => self.time_beyond_confirm(),
        }
    }

    /// Returns how long the store may take to confirm the lock, assuming that this host's nftables
    /// fence, if any, works.
    ///
    /// This can exceed [`longest_answer`](Self::longest_answer). The fence drops the VIP's packets
    /// exactly when the lease ends, so the lease needs no room for an address lifetime of a whole
    /// second.
    pub fn longest_fenced_answer(&self) -> Duration {
        match self.may_end_fenced() {
            true => self.time_beyond_confirm(),
            false => self.longest_answer(),
        }
    }

    pub(super) fn time_beyond_confirm(&self) -> Duration {
        self.usable_span().saturating_sub(self.confirm_interval())
    }

    /// Returns whether nftables rules (the fence) can enforce the end of a lease that normally
    /// relies on the kernel's address expiry.
    ///
    /// Address lifetimes are whole seconds and can expire late, so they cannot cover the last part
    /// of a lease. The fence drops the VIP's packets exactly on time, which lets the VIP stay up
    /// for the whole lease.
    pub(crate) fn may_end_fenced(&self) -> bool {
        self.has_fence && self.is_removed_in_time()
    }

    fn longest_answer_for_lifetime(&self) -> Duration {
        self.usable_span()
            .saturating_sub(KERNEL_LATENESS + Duration::from_secs(1))
    }

    /// Returns the lifetime that the VIP may be given when `left` of the lease remains, or `None`
    /// if the VIP must no longer be added or refreshed.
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
            // With such a short lock-delay, even the kernel's minimum lifetime of 1 s may outlast
            // the lease. Use 1 s anyway: a running daemon removes the VIP on time by itself. If the
            // daemon dies, the kernel may remove the VIP too late, which is why this configuration
            // causes a warning.
            0 if self.lock_delay < STRICT_LOCK_DELAY => Some(KernelLifetime::Seconds(1)),
            0 => None,
            seconds => Some(KernelLifetime::Seconds(seconds)),
        }
    }
}

/// The time for which a leader may hold the VIP without another response from the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    params: LeaseParams,
    confirmed_at: Timestamp,
}

impl Lease {
    /// Starts a lease after the store has confirmed that this host holds the lock. The request was
    /// sent no earlier than `sent_at`, and the response arrived at `answered_at`.
    pub(super) fn from_confirm(
        params: LeaseParams,
        sent_at: Timestamp,
        answered_at: Timestamp,
    ) -> Self {
        // The lease counts from the request, because the response may have been delayed for any
        // length of time.
        let from_request = params.keeps(Rule::LeaseCountsFromRequest);
        Self::new(params, if from_request { sent_at } else { answered_at })
    }

    /// Starts a lease that counts from `confirmed_at`. Pass the time at which the request that
    /// confirmed the lock was sent, or an earlier time.
    pub const fn new(params: LeaseParams, confirmed_at: Timestamp) -> Self {
        Self {
            params,
            confirmed_at,
        }
    }

    /// Starts a lease that is granted by peers (the voters) instead of the store. Each voter has
    /// promised not to take the lock, in reply to a heartbeat sent at `requested_at` or later.
    ///
    /// Hosts that are not voters have promised nothing, and wait for only 10 minutes. The lease is
    /// therefore capped: it ends less than 10 minutes after `confirmation_at`, when the store last
    /// confirmed this host's lock.
    pub(super) fn vouched(
        params: LeaseParams,
        requested_at: Timestamp,
        confirmation_at: Timestamp,
    ) -> Self {
        if !params.keeps(Rule::LeaseWithinUnlistedWait) {
            return Self::new(params, requested_at);
        }
        let limit = params.unlisted_wait;
        let margin = Duration::from_millis(50) + limit / 100;
        let latest = confirmation_at + limit.saturating_sub(margin + params.usable_span());
        Self::new(params, requested_at.min(latest))
    }

    /// Returns the parameters from which this lease was computed.
    pub const fn params(&self) -> &LeaseParams {
        &self.params
    }

    /// Returns the instant from which the lease counts: when the request that granted it was sent.
    pub const fn confirmed_at(&self) -> Timestamp {
        self.confirmed_at
    }

    /// Returns the end of the lease, by which the VIP must be removed or muted.
    pub fn end(&self) -> Timestamp {
        self.confirmed_at + self.params.usable_span()
    }

    /// Returns whether the lease is still valid at `now`.
    pub fn is_live(&self, now: Timestamp) -> bool {
        now < self.end()
    }

    /// Returns how much of the lease is left at `now`.
    pub fn left(&self, now: Timestamp) -> Duration {
        self.end().since(now)
    }

    /// Returns the lifetime that the VIP may be given at `now`, or `None` if the VIP must no longer
    /// be added or refreshed.
    pub(crate) fn kernel_lifetime(&self, now: Timestamp) -> Option<KernelLifetime> {
        if !self.is_live(now) {
            return None;
        }
        if self.params.is_fenced() {
            let within = self.params.keeps(Rule::KernelLifetimeWithinLease);
            let late = Duration::from_secs(if within { 0 } else { 1 });
            return Some(KernelLifetime::MutedAt(self.end() + late));
        }
        self.params.kernel_lifetime(self.left(now))
    }

    /// Returns the kernel lifetime with which the VIP may be added at `now`, or `None` if it must
    /// not be added. Near the end of the lease, even a lifetime of one second is too long. The VIP
    /// may then be added only if `fence_works`, so that nftables silences it on time.
    pub(crate) fn lifetime_to_add(
        &self,
        now: Timestamp,
        fence_works: bool,
    ) -> Option<KernelLifetime> {
        let is_muted = fence_works && self.params.may_end_fenced() && self.is_live(now);
        let muted = is_muted.then(|| KernelLifetime::MutedAt(self.end()));
        self.kernel_lifetime(now).or(muted)
    }

    /// Returns the last instant at which the VIP's lifetime should be refreshed under this lease.
    /// Soon after it, even the minimum lifetime of one second could outlast the lease.
    ///
    /// With a lock-delay below 2.5 s, the lifetime is not expected to end within the lease, so this
    /// returns the end of the lease.
    pub(crate) fn last_refresh(&self) -> Timestamp {
        let reserve = KERNEL_LATENESS + Duration::from_secs(1) + TIMER_LATENESS;
        if self.params.lock_delay < STRICT_LOCK_DELAY {
            self.end()
        } else {
            self.confirmed_at + self.params.usable_span().saturating_sub(reserve)
        }
    }
}
