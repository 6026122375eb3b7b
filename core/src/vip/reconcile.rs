//! Pure: decides the steps that make the kernel's state of one VIP match the desired state.
//!
//! # The argument
//!
//! After every step, [`Reconciler::next`] is called again with a new `now`. So the lease is checked
//! before each add and refresh *and after it*: if an add was delayed past the end of the lease, the
//! next step removes the VIP. A refresh never adds a VIP that is absent.
//!
//! To keep a takeover fast, three steps may rely on the last read of the kernel's state, however
//! old: an add, the probe before an add, and the removal of a VIP whose lifetime has not ended. An
//! old read is enough for an add because the add is exclusive: the kernel refuses it if the VIP
//! exists with the same prefix length. If another program has added the VIP with a different prefix
//! length, the result is the same as if it had done so just after this daemon.
//!
//! Every other step needs a read of the kernel since the task last waited, or a step since then
//! that the kernel has acknowledged. So does an add after the VIP was refused or removed. A probe
//! is treated as a wait. The VIP is never reported as absent without a read that follows its
//! removal.
//!
//! Another program may change the VIP's lifetime, so that the kernel would keep it forever. The
//! reconciler then limits the lifetime again at once. If no lifetime is allowed, because there is
//! no lease or too little of it is left for a lifetime of one second, the VIP is removed.

mod observed;
mod restore;
#[cfg(test)]
mod tests;

use alloc::borrow::ToOwned;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

pub use self::observed::{Observed, ObservedLink, ObservedVip, VipState};
pub use self::restore::OwnAddress;
use self::restore::{EMPTIED, RestoreWait, Wait};
use crate::election::lease::{KernelLifetime, Lease};
use crate::election::target::{Blocker, DesiredVipState, VipReport, VipTarget};
use crate::election::time::Timestamp;
use crate::vip::announce::Announcing;
use crate::vip::announce::Schedule;
use crate::vip::rate_limit::RateLimit;

/// The safety margin for refreshing the VIP's lifetime (`valid_lft`): a refresh is due at least
/// this long before the lifetime ends. The kernel may expire the VIP 20 ms early, and this task may
/// run late.
const REFRESH_AHEAD: Duration = Duration::from_millis(300);

/// How much of the VIP's lifetime in the kernel may be left when a routine refresh becomes due. If
/// a third of the whole lifetime is longer than this, that third applies instead.
///
/// Refreshing after every extension of the lease would be expensive, because the kernel scans all
/// addresses of the interface for each refresh.
const CONFIRMED_AHEAD: Duration = Duration::from_secs(3);

/// The pause before a failed step is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// How many times an add is tried before this host is reported as unable to hold the VIP.
const ADD_TRIES: u32 = 3;

/// After an add has failed repeatedly, or another machine was found with the VIP, this host is
/// reported as unable to hold the VIP for this long.
const REFUSED_PAUSE: Duration = Duration::from_secs(5);

/// How often to poll for changes that the kernel sends no notification for, such as IPv6 being
/// enabled again on the interface.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// For how long an unanswered probe remains valid as evidence that no other machine has the VIP.
const PROBE_VALIDITY: Duration = Duration::from_secs(1);

/// The reason shown to the operator when this host cannot hold the VIP, because IPv6 duplicate
/// address detection has found it on another machine.
const DUPLICATE: &str = "another machine has the VIP (found by IPv6 duplicate address detection); find that machine \
     with `ip -6 neighbour` or `ndisc6` on another host, and remove the VIP there";

/// The rate limit for adding the VIP again after another program has removed or displaced it. That
/// program may keep doing so forever.
const RESTORE_RATE: RateLimit = RateLimit::new(5, Duration::from_millis(500));

/// How often the daemon may shorten the VIP's lifetime again after another program has lengthened
/// it. The limit is generous, because until then the kernel would not remove the VIP in time.
const RESTORE_LIFETIME_RATE: RateLimit = RateLimit::new(20, Duration::from_millis(50));

/// One operation that the VIP task performs on the kernel or the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Add the VIP. This fails if the VIP already exists with the same prefix length.
    Add {
        /// The prefix length.
        prefix: u8,
        /// How long the kernel keeps the VIP.
        lifetime: KernelLifetime,
    },
    /// Set a new lifetime for the existing VIP, without removing it.
    Refresh {
        /// The prefix length.
        prefix: u8,
        /// How long the kernel keeps the VIP from now on.
        lifetime: KernelLifetime,
    },
    /// Remove the VIP.
    Remove {
        /// The prefix length.
        prefix: u8,
    },
    /// Announce the VIP by gratuitous ARP or an unsolicited neighbour advertisement.
    Announce,
    /// Probe whether another machine has the VIP. The step fails if one does.
    Probe,
}

/// What the VIP task must do next.
#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    /// Read the kernel's state, and pass the result to [`Reconciler::record_observed`].
    Read,
    /// Take this step, and pass the result to [`Reconciler::done`].
    Do(Step),
    /// Nothing is left to do: send the report, and wait for a change.
    Idle {
        /// The VIP's current state, for the election.
        report: VipReport,
        /// When to run the reconciler again even if nothing has changed.
        wake_at: Option<Timestamp>,
    },
}

/// Decides, step by step, how to bring one VIP into its desired state.
#[derive(Debug)]
pub struct Reconciler {
    announcing: Announcing,
    /// The last read of the kernel's state, updated with the steps that the kernel has acknowledged
    /// since.
    seen: Option<Observed>,
    /// Whether the cached kernel state was read or updated since the task last slept, and so can be
    /// taken as current.
    fresh: bool,
    /// The lifetime that the VIP was last given. `None` until the VIP is added or refreshed, and
    /// again once it is no longer meant to be up.
    given_lifetime: Option<GivenLifetime>,
    announce: Option<Schedule>,
    /// The interface's MAC address, and its count of path changes ([`ObservedLink::moves`]), at the
    /// last announcement of the VIP. If either changes, the neighbours' tables are outdated, so a
    /// new burst of announcements starts.
    announced_path: Option<([u8; 6], u32)>,
    /// When the last probe of the VIP finished without a reply.
    probed_at: Option<Timestamp>,
    duplicates: Option<u32>,
    is_duplicate: bool,
    not_before: Timestamp,
    failed_adds: u32,
    refused: Option<(String, Timestamp)>,
    restore: RestoreWait,
    restore_rate: RateLimit,
    restore_lifetime_rate: RateLimit,
}

/// The lifetime that the VIP was given by the last add or refresh.
#[derive(Clone, Copy, Debug)]
struct GivenLifetime {
    confirmed_at: Timestamp,
    at: Timestamp,
    /// When the lifetime ends. `None` if the kernel never removes the VIP by itself.
    ends: Option<Timestamp>,
    /// Whether nftables (the fence) starts to drop the VIP's packets when this lifetime ends.
    is_fenced: bool,
}

impl GivenLifetime {
    /// Returns whether the expiry that was last set for the VIP is still valid for `lease`. It may
    /// not be if the lease's parameters have changed, for example to a shorter lock-delay. The VIP
    /// must then be refreshed at once.
    ///
    /// The VIP and the lease must agree on whether nftables enforces the expiry. If it does, its
    /// deadline must not be after the end of the lease.
    fn fits(&self, lease: &Lease) -> bool {
        let is_late = || self.ends.is_none_or(|ends| ends > lease.end());
        self.is_fenced == lease.params().is_fenced() && !(self.is_fenced && is_late())
    }
}

impl Reconciler {
    /// Creates a reconciler that has not read the kernel's state yet.
    pub fn new(announcing: Announcing) -> Self {
        Self {
            announcing,
            seen: None,
            fresh: false,
            given_lifetime: None,
            announce: None,
            announced_path: None,
            probed_at: None,
            duplicates: None,
            is_duplicate: false,
            not_before: Timestamp::ZERO,
            failed_adds: 0,
            refused: None,
            restore: RestoreWait::default(),
            restore_rate: RESTORE_RATE,
            restore_lifetime_rate: RESTORE_LIFETIME_RATE,
        }
    }

    /// Starts a new pass after the task has waited, and marks the last read of the kernel as
    /// possibly outdated.
    pub fn begin(&mut self) {
        self.fresh = false;
    }

    /// Returns what to do now.
    pub fn next(&mut self, now: Timestamp, desired: &DesiredVipState) -> Next {
        let Some(seen) = self.seen.clone() else {
            return Next::Read;
        };
        let lasts = self.cannot_have_expired(now);
        let is_first_add = self.refused.is_none() && self.given_lifetime.is_none();
        match (self.fresh, self.plan(now, desired, &seen)) {
            (true, Some(step)) => Next::Do(step),
            (true, None) => Next::Idle {
                report: self.report(now, desired, &seen),
                wake_at: self.wake_at(now, desired, &seen),
            },
            (false, Some(step @ (Step::Add { .. } | Step::Probe))) if is_first_add => {
                Next::Do(step)
            }
            (false, Some(step @ Step::Remove { .. })) if lasts => Next::Do(step),
            (false, _) => Next::Read,
        }
    }

    /// Returns the VIP's current state for the election, without taking any step. Used while a
    /// [`Step::Add`] has to wait its turn, because only a few groups may add VIPs at a time.
    pub fn report_while_waiting(
        &self,
        now: Timestamp,
        desired: &DesiredVipState,
    ) -> Option<VipReport> {
        Some(self.report(now, desired, self.seen.as_ref()?))
    }

    /// Returns whether the VIP that this daemon added has certainly not expired yet. It can then be
    /// removed without reading the kernel first, because it cannot have been replaced by another
    /// program's copy.
    fn cannot_have_expired(&self, now: Timestamp) -> bool {
        let lasts = |ends: Timestamp| now + REFRESH_AHEAD < ends;
        self.given_lifetime
            .as_ref()
            .is_some_and(|given_lifetime| given_lifetime.ends.is_none_or(lasts))
    }

    /// Records what was read from the kernel at `now`. `own` describes the interface's regular
    /// (non-VIP) address.
    pub fn record_observed(&mut self, now: Timestamp, seen: Observed, own: OwnAddress) {
        let has_lifetime = self.given_lifetime.is_some();
        if self.restore.record(now, own, has_lifetime, seen.is_held()) {
            // Another program has just removed the VIP, so pause before adding it again. That
            // program may be NetworkManager taking the connection down. It would then remove the
            // host's regular address a few milliseconds later, and the VIP must stay off.
            self.not_before = now + RETRY_PAUSE;
        }
        let before = self.duplicates.replace(seen.duplicates);
        let taken_off =
            self.given_lifetime.is_some() && before.is_some_and(|before| before != seen.duplicates);
        let marked = |vip: &ObservedVip| vip.ours && vip.state == VipState::Duplicate;
        self.is_duplicate |= taken_off || seen.vips.iter().any(marked);
        self.seen = Some(seen);
        self.fresh = true;
    }

    /// Returns the next step, if there is one.
    fn plan(&mut self, now: Timestamp, desired: &DesiredVipState, seen: &Observed) -> Option<Step> {
        let ours = seen.vips.iter().find(|vip| vip.ours);
        if desired.target == VipTarget::Kept {
            // `Kept` means that the daemon neither adds nor removes the VIP, and lets the kernel
            // expire it. But if another program has lengthened the VIP's lifetime, it could still
            // be up when another host takes over. In that case, remove it now.
            return ours
                .filter(|vip| vip.state == VipState::Changed && self.may_act(now))
                .map(|vip| Step::Remove { prefix: vip.prefix });
        }
        if core::mem::take(&mut self.is_duplicate) {
            self.refused = Some((DUPLICATE.to_owned(), now + REFUSED_PAUSE));
        }
        let held = match &desired.target {
            VipTarget::HeldUntil(lease) if lease.is_live(now) => Some(lease),
            VipTarget::HeldUntil(_) | VipTarget::Kept | VipTarget::Absent => None,
        };
        let (Some(lease), None) = (held, self.blocker(now, seen)) else {
            self.announce = None;
            self.given_lifetime = None;
            return ours
                .filter(|_| self.may_act(now))
                .map(|vip| Step::Remove { prefix: vip.prefix });
        };
        let Some(vip) = ours else {
            if !seen.vips.is_empty() || self.restore.wait(now).is_some() {
                return None;
            }
            let lifetime = lease.lifetime_to_add(now, !seen.lacks_fence);
            let lifetime = lifetime.filter(|_| self.may_act(now))?;
            if seen.probes_first && self.given_lifetime.is_none() && !self.has_probed(now) {
                return Some(Step::Probe);
            }
            if self.given_lifetime.is_some() && self.restore_rate.next(now) > now {
                return None;
            }
            return Some(Step::Add {
                prefix: seen.prefix,
                lifetime,
            });
        };
        let prefix = vip.prefix;
        if vip.state == VipState::Changed
            && self.may_act(now)
            && self.restore_lifetime_rate.next(now) <= now
        {
            let refresh = |lifetime| Step::Refresh { prefix, lifetime };
            // Another program has lengthened the lifetime, so the kernel would not remove the VIP
            // in time. Limit the lifetime again, or remove the VIP if too little of the lease is
            // left for that.
            let lifetime = lease.kernel_lifetime(now);
            return Some(lifetime.map_or(Step::Remove { prefix }, refresh));
        }
        if self.refresh_at(lease) <= now
            && self.may_act(now)
            && let Some(lifetime) = lease.kernel_lifetime(now)
            && self.needs_refresh(now, lease, lifetime)
        {
            return Some(Step::Refresh { prefix, lifetime });
        }
        if self.fence_at(lease, seen).is_some_and(|at| at <= now)
            && self.may_act(now)
            && lease.kernel_lifetime(now).is_none()
        {
            let lifetime = KernelLifetime::MutedAt(lease.end());
            return Some(Step::Refresh { prefix, lifetime });
        }
        match vip.state {
            VipState::Tentative | VipState::Duplicate => None,
            // The VIP endangers the interface's regular addresses. Either it has the subnet's
            // prefix length, so that removing it could take them along, or it is listed first, so
            // that the kernel may use it as the source address. Remove it, so that the next step
            // adds it again as a single address at the end of the list.
            VipState::Misplaced
                if self.may_replace(now, lease, seen) && self.restore_rate.next(now) <= now =>
            {
                Some(Step::Remove { prefix })
            }
            VipState::Usable | VipState::Changed | VipState::Misplaced => {
                self.announce_if_due(now, seen)
            }
        }
    }

    /// Records the result of a step that was done at `now`.
    pub fn done(
        &mut self,
        now: Timestamp,
        desired: &DesiredVipState,
        step: Step,
        result: Result<(), String>,
    ) {
        self.count_answer(now, step);
        let seen = self.seen.take().filter(|_| result.is_ok());
        self.seen = seen.and_then(|seen| seen.after(step));
        self.fresh = self.seen.is_some();
        match (step, result) {
            (Step::Announce, _) => {
                if let Some(schedule) = &mut self.announce {
                    schedule.sent(now);
                }
            }
            (Step::Add { lifetime, .. } | Step::Refresh { lifetime, .. }, Ok(())) => {
                if let VipTarget::HeldUntil(lease) = &desired.target {
                    self.restore.lock_delay = lease.params().direct().lock_delay();
                    let ends = ends(now, lifetime);
                    self.given_lifetime = Some(GivenLifetime {
                        confirmed_at: lease.confirmed_at(),
                        at: now,
                        ends,
                        is_fenced: matches!(lifetime, KernelLifetime::MutedAt(_)),
                    });
                }
                if matches!(step, Step::Add { .. }) {
                    self.restore.is_up = true;
                    self.announce = Some(Schedule::start(self.announcing, now));
                }
                self.failed_adds = 0;
                self.refused = None;
                self.probed_at = None;
            }
            (Step::Probe, Ok(())) => self.probed_at = Some(now),
            (Step::Probe, Err(message)) => self.refused = Some((message, now + REFUSED_PAUSE)),
            (Step::Remove { .. }, Ok(())) => (self.not_before, self.restore.is_up) = (now, false),
            (Step::Add { .. }, Err(message)) => {
                self.failed_adds += 1;
                self.not_before = now + RETRY_PAUSE;
                if self.failed_adds >= ADD_TRIES {
                    self.failed_adds = 0;
                    self.refused = Some((message, now + REFUSED_PAUSE));
                }
            }
            (Step::Refresh { .. } | Step::Remove { .. }, Err(_)) => {
                self.not_before = now + RETRY_PAUSE;
            }
        }
    }

    /// If `step` undoes another program's change to the VIP, counts it against a rate limit.
    /// Restoring a deleted VIP and correcting an extended lifetime are limited separately.
    fn count_answer(&mut self, now: Timestamp, step: Step) {
        let was = |state| {
            let mut vips = self.seen.iter().flat_map(|seen| &seen.vips);
            vips.any(|vip| vip.ours && vip.state == state)
        };
        match step {
            Step::Add { .. } if self.given_lifetime.is_some() => self.restore_rate.sent(now),
            Step::Refresh { .. } if was(VipState::Changed) => self.restore_lifetime_rate.sent(now),
            Step::Add { .. }
            | Step::Remove { .. }
            | Step::Refresh { .. }
            | Step::Announce
            | Step::Probe => {}
        }
    }

    fn report(&self, now: Timestamp, desired: &DesiredVipState, seen: &Observed) -> VipReport {
        VipReport {
            version: desired.version,
            held: seen.is_held(),
            is_fenced: match (&desired.target, &self.given_lifetime) {
                (VipTarget::HeldUntil(lease), Some(given)) => {
                    given.is_fenced && given.fits(lease) && !seen.lacks_fence
                }
                (_, _) => false,
            },
            is_bypassed: seen.bypass.is_some(),
            blocker: self.blocker(now, seen),
        }
    }

    fn wake_at(
        &self,
        now: Timestamp,
        desired: &DesiredVipState,
        seen: &Observed,
    ) -> Option<Timestamp> {
        let mut at: Vec<Timestamp> = Vec::new();
        at.extend(self.refused.as_ref().map(|(_, until)| *until));
        at.extend(seen.lacks_ipv6.then(|| now + POLL_INTERVAL));
        at.extend(self.restore.read_at(now));
        if self.not_before > now {
            at.push(self.not_before);
        }
        if let VipTarget::HeldUntil(lease) = &desired.target {
            at.push(lease.end());
            at.extend(self.fence_at(lease, seen));
            at.extend(
                [&self.restore_rate, &self.restore_lifetime_rate].map(|limit| limit.next(now)),
            );
            at.extend(self.announce.as_ref().and_then(Schedule::next));
            if seen.is_held() && lease.kernel_lifetime(self.refresh_at(lease)).is_some() {
                at.push(self.refresh_at(lease));
            }
        }
        at.into_iter().filter(|at| *at > now).min()
    }

    /// Returns when to refresh the VIP's lifetime in the kernel.
    ///
    /// If the lease has been extended since the last refresh, the next one is due when 3 s of the
    /// lifetime are left. For a lifetime over 9 s, it is due when a third is left.
    ///
    /// Otherwise the refresh is due shortly before the lifetime ends. But it is never later than
    /// the last moment at which the kernel's minimum lifetime of one second still fits into the
    /// lease.
    fn refresh_at(&self, lease: &Lease) -> Timestamp {
        match &self.given_lifetime {
            Some(given_lifetime) if !given_lifetime.fits(lease) => Timestamp::ZERO,
            Some(given_lifetime) if given_lifetime.confirmed_at >= lease.confirmed_at() => {
                // A VIP with an unlimited lifetime needs no refresh.
                let Some(ends) = given_lifetime.ends else {
                    return lease.end();
                };
                let last = lease.last_refresh().max(lease.confirmed_at());
                // `last` is the last moment at which the rest of the lease is long enough for a new
                // address lifetime. If the VIP was refreshed that late, another refresh would gain
                // almost nothing. So plan none until the lease is extended.
                if given_lifetime.at >= last {
                    return lease.end();
                }
                ends.before(REFRESH_AHEAD).min(last)
            }
            Some(given_lifetime) => given_lifetime.ends.map_or(Timestamp::ZERO, |ends| {
                ends.before(CONFIRMED_AHEAD.max(ends.since(given_lifetime.at) / 3))
            }),
            None => Timestamp::ZERO,
        }
    }

    /// Returns when to stop relying on the VIP's address lifetime, and have nftables block the VIP
    /// at the end of the lease instead.
    ///
    /// The kernel may remove an expired address late, so the lifetime has to end seconds before the
    /// lease does. nftables is exact. Switching to it just before the lifetime runs out keeps the
    /// VIP up for those last seconds.
    ///
    /// Returns `None` if nftables is unavailable, or if the lifetime already reaches the end of the
    /// lease.
    fn fence_at(&self, lease: &Lease, seen: &Observed) -> Option<Timestamp> {
        let works = lease.params().may_end_fenced() && !seen.lacks_fence;
        let ends = self.given_lifetime?.ends?;
        (works && ends < lease.end()).then(|| ends.before(REFRESH_AHEAD))
    }

    /// Returns whether to replace the VIP's lifetime in the kernel with `lifetime`. That is needed
    /// if the new one ends later, or if the lease's parameters have changed and no longer allow the
    /// old one. Lifetimes are rounded down to whole seconds, so even an extended lease may not
    /// yield a later end.
    fn needs_refresh(&mut self, now: Timestamp, lease: &Lease, lifetime: KernelLifetime) -> bool {
        let Some(given_lifetime) = &mut self.given_lifetime else {
            return true;
        };
        if !given_lifetime.fits(lease) {
            return true;
        }
        let longer = match (ends(now, lifetime), given_lifetime.ends) {
            (Some(new), Some(old)) => new > old,
            (None, Some(_)) => true,
            (_, None) => false,
        };
        if !longer {
            given_lifetime.confirmed_at = lease.confirmed_at();
        }
        longer
    }

    fn announce_if_due(&mut self, now: Timestamp, seen: &Observed) -> Option<Step> {
        let path = seen.link.and_then(|link| Some((link.mac?, link.moves)));
        if self.announced_path != path {
            self.announced_path = path;
            self.announce = Some(Schedule::start(self.announcing, now));
        }
        self.announce
            .as_ref()
            .and_then(Schedule::next)
            .filter(|due| *due <= now)
            .map(|_| Step::Announce)
    }

    fn blocker(&self, now: Timestamp, seen: &Observed) -> Option<Blocker> {
        if let Some(blocker) = seen.blocker(self.given_lifetime.is_some()) {
            return Some(blocker);
        }
        if self.restore.wait(now) == Some(Wait::Blocked) {
            return Some(Blocker::Refused(EMPTIED.to_owned()));
        }
        let (message, until) = self.refused.as_ref()?;
        (now < *until).then(|| Blocker::Refused(message.clone()))
    }

    fn has_probed(&self, now: Timestamp) -> bool {
        self.probed_at
            .is_some_and(|at| now.since(at) < PROBE_VALIDITY)
    }

    /// Returns whether the VIP could be added again immediately if it were removed now.
    fn may_replace(&self, now: Timestamp, lease: &Lease, seen: &Observed) -> bool {
        self.may_act(now) && seen.vips.len() == 1 && lease.kernel_lifetime(now).is_some()
    }

    fn may_act(&self, now: Timestamp) -> bool {
        self.not_before <= now
    }
}

fn ends(now: Timestamp, lifetime: KernelLifetime) -> Option<Timestamp> {
    match lifetime {
        KernelLifetime::Seconds(seconds) => Some(now + Duration::from_secs(seconds)),
        KernelLifetime::MutedAt(end) => Some(end),
        KernelLifetime::Unlimited => None,
    }
}
