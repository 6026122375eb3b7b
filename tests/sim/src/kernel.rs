//! Pure: a model of one host's kernel, limited to one VIP with a lifetime.
//!
//! The bounds were measured on Linux: a lifetime of N whole seconds ends between 20 ms early and
//! 1.3 s late, for N up to 15. Adding an address fails if it already exists. Refreshing an expired
//! address adds it again, as kernels before Linux 4.1 do: the safety argument does not depend on
//! the kernel refusing that.
//!
//! While the rtnl lock is held, the kernel neither expires the VIP nor carries out a [`Request`].
//! The [`Fence`] needs no lock to mute the VIP or to be renewed. The daemon's handling of the fence
//! around each step is modelled here too, for both electors and followers.
//!
//! The model omits a process that is paused between checking its lease and sending the netlink
//! request. In that case the VIP is up for one netlink round trip after the process resumes, until
//! the process checks the lease again. This is hazard H2 of `docs/design/safety.md`.

mod fence;
mod rules;
#[cfg(test)]
mod tests;

use std::time::Duration;

use fastrand::Rng;
use vip_core::election::lease::{KernelLifetime, muted_lifetime};
use vip_core::election::target::{DesiredVipState, VipTarget};
use vip_core::vip::reconcile::{Observed, ObservedLink, ObservedVip, Step, VipState};
use vip_core::vip::watchdog::mute_at;

use self::fence::Entry;
pub use self::fence::Fence;
pub use self::rules::KernelRule;
use crate::clock::Clock;

const EARLY: Duration = Duration::from_millis(20);
const LATE: Duration = Duration::from_millis(1300);

/// The prefix length of the VIP.
const PREFIX: u8 = 32;

/// How long after the lease's end the fence stops muting a VIP if [`KernelRule::MuteUntilGone`] is
/// disabled.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(3);

/// How long a daemon may need to remove its VIPs once the rtnl lock is released.
const CATCHING_UP: Duration = Duration::from_millis(100);

/// A simulated network interface with its VIP.
#[derive(Clone, Debug, Default)]
pub struct Kernel {
    address: Option<Address>,
    /// How many active faults keep the interface down.
    pub down: u32,
    /// Whether another program has also added the VIP, with the network's prefix length.
    pub(crate) has_foreign_address: bool,
    /// The nftables fence, which mutes the VIP when the lease ends.
    pub fence: Fence,
    /// The settings of the daemon that was started last.
    pub setup: Setup,
    /// The end of the lease that the daemon last set for the VIP, in true time.
    lease_until: Duration,
    is_rtnl_held: bool,
    /// When a daemon will have finished the work that was blocked by the rtnl lock.
    caught_up_at: Duration,
    changes: u64,
}

/// The daemon settings that affect the kernel model.
#[derive(Clone, Copy, Debug, Default)]
pub struct Setup {
    /// Whether the daemon uses the nftables fence.
    pub has_fence: bool,
    /// The option `address-lifetime` in seconds; 0 if it is not set.
    pub address_lifetime: u64,
    /// The rule that the simulation deliberately disables, if any.
    pub broken: Option<KernelRule>,
    /// Whether the kernel's reports omit that another program also has the VIP.
    pub hides_copy: bool,
}

/// A netlink request that adds, refreshes or removes the VIP. It needs the rtnl lock.
#[derive(Clone, Copy, Debug)]
pub struct Request {
    step: Step,
    /// The VIP's lifetime in seconds; `None` means unlimited.
    seconds: Option<u64>,
    /// Whether `address-lifetime` has lengthened the lifetime.
    is_lengthened: bool,
    /// Whether the lifetime may outlast the lease, so that only the fence mutes the VIP in time.
    needs_fence: bool,
    is_late: bool,
}

/// The end of a lifetime that was just set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// Identifies the lifetime in a call of [`Kernel::expire`].
    pub token: u64,
    /// When the lifetime ends, in true time.
    pub at: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Address {
    token: u64,
    since: Duration,
    /// The request that set the VIP's lifetime. `ends` is when the lifetime ends if the kernel is
    /// punctual.
    request: Request,
    ends: Option<Duration>,
    /// Whether the lifetime has ended, but the removal is waiting for the rtnl lock.
    is_expired: bool,
}

impl Request {
    /// Returns this request, flagged as having waited for a kernel lock.
    #[must_use]
    pub const fn late(self) -> Self {
        Self {
            is_late: true,
            ..self
        }
    }

    /// Returns the reconciler step that this request carries out.
    pub const fn step(&self) -> Step {
        self.step
    }

    /// Returns the name of the statistics counter for such requests that waited for the rtnl lock.
    pub const fn late_name(&self) -> &'static str {
        match self.step {
            Step::Add { .. } => "adds that waited for rtnl",
            Step::Remove { .. } => "removals that waited for rtnl",
            Step::Refresh { .. } | Step::Announce | Step::Probe => "refreshes that waited for rtnl",
        }
    }
}

impl Kernel {
    /// Returns whether the VIP is on the interface, muted or not.
    pub const fn is_present(&self) -> bool {
        self.address.is_some()
    }

    /// Returns when the VIP was added, or `None` if it is absent or muted at `now`.
    pub fn answers_since(&self, now: Duration) -> Option<Duration> {
        let (since, Fence { entry, end, .. }) = (self.address.as_ref()?.since, self.fence);
        let is_mute = entry == Entry::Present
            && end <= now
            && (self.keeps(KernelRule::MuteUntilGone) || now < end + FORGOTTEN_AFTER);
        (!is_mute).then_some(since)
    }

    /// Returns whether the VIP is on the interface, but the fence drops its packets.
    pub fn is_muted(&self, now: Duration) -> bool {
        self.is_present() && self.answers_since(now).is_none()
    }

    /// Returns when the fence would have muted the VIP. Returns `None` unless the VIP depends on
    /// the fence, another program removed the fence, and the daemon was killed or frozen before
    /// restoring it.
    pub fn unfenced_since(&self) -> Option<Duration> {
        let needs_fence = self.address?.request.needs_fence;
        (needs_fence && self.fence.entry == Entry::Forsaken).then_some(self.fence.end)
    }

    /// Returns the latest time at which the kernel expires the VIP, provided that rtnl is free.
    pub fn gone_by(&self) -> Option<Duration> {
        Some(self.address?.ends? + LATE)
    }

    /// Returns whether hazard H25 applies: the lease has ended, no working fence mutes the VIP, and
    /// either rtnl is held or the VIP's lifetime began late.
    pub fn is_overdue(&self, now: Duration) -> bool {
        let Some(address) = &self.address else {
            return false;
        };
        let is_exposed =
            !self.setup.has_fence || matches!(self.fence.entry, Entry::Removed | Entry::Forsaken);
        let is_late = address.request.is_late && Some(now) <= self.gone_by();
        is_exposed
            && self.lease_until <= now
            && (self.is_rtnl_held || now < self.caught_up_at || is_late)
    }

    /// Records that a daemon with a fence starts. If the previous daemon had none, a VIP that it
    /// left behind is not covered by the new fence.
    pub const fn get_fence(&mut self) {
        if !self.setup.has_fence && self.is_present() {
            self.fence.entry = Entry::Removed;
        }
        self.setup.has_fence = true;
    }

    /// Updates the fence's deadline from a new desired VIP state.
    pub fn follow(&mut self, now: Duration, desired: &DesiredVipState, clock: &Clock) {
        let Some(end) = mute_at(desired) else { return };
        self.lease_until = clock.when(end).max(self.lease_until.min(now));
        if self.keeps(KernelRule::FenceFollowsOrders) {
            self.fence.end = self.lease_until;
            self.fence.is_known |= desired.target != VipTarget::Absent;
        }
    }

    /// Returns what a netlink dump would show. If the VIP is gone, also removes it from the fence,
    /// as the daemon does.
    pub fn observe(&mut self) -> Observed {
        if !self.is_present() {
            self.fence.entry = Entry::Absent;
        }
        let vip = ObservedVip {
            prefix: PREFIX,
            ours: true,
            state: VipState::Usable,
        };
        let foreign = self.has_foreign_address.then_some(ObservedVip {
            prefix: 24,
            ours: false,
            ..vip
        });
        Observed {
            link: Some(ObservedLink {
                up: self.down == 0,
                mac: Some([2, 0, 0, 0, 0, 1]),
                moves: 0,
            }),
            vips: self.address.iter().map(|_| vip).chain(foreign).collect(),
            prefix: PREFIX,
            lacks_fence: self.fence.is_lost,
            bypass: (self.has_foreign_address && !self.setup.hides_copy).then(|| "eth0".into()),
            ..Observed::default()
        }
    }

    /// Returns whether a step has to wait while nftables is held or the table is missing.
    pub fn needs_nftables(&self, step: Step) -> bool {
        matches!(step, Step::Add { lifetime, .. } if self.fences(lifetime))
    }

    /// Adds the VIP to the fence before a `step` that was planned for the desired state `desired`.
    /// Returns the netlink request, if the step needs one.
    pub fn prepare(
        &mut self,
        now: Duration,
        step: Step,
        desired: &DesiredVipState,
        clock: &Clock,
    ) -> Option<Request> {
        let mut request = Request {
            step,
            seconds: None,
            is_lengthened: false,
            needs_fence: false,
            is_late: false,
        };
        let lifetime = match step {
            Step::Add { lifetime, .. } | Step::Refresh { lifetime, .. } => lifetime,
            Step::Remove { .. } => return Some(request),
            Step::Announce | Step::Probe => return None,
        };
        self.fence.is_known = true;
        self.fence.entry = match (self.fences(lifetime), self.fence.is_missing) {
            (false, _) => Entry::Absent,
            (true, false) => Entry::Present,
            (true, true) => Entry::Removed,
        };
        if !self.keeps(KernelRule::FenceFollowsOrders)
            && let Some(end) = mute_at(desired)
        {
            self.fence.end = clock.when(end);
        }
        let usual = match lifetime {
            KernelLifetime::Seconds(seconds) => seconds,
            KernelLifetime::MutedAt(end) => muted_lifetime(end.since(clock.read(now))),
            KernelLifetime::Unlimited => return Some(request),
        };
        let long = self.setup.address_lifetime;
        request.is_lengthened = long > usual
            && self.fence.entry == Entry::Present
            && self.keeps(KernelRule::MuteUntilGone)
            && self.keeps(KernelRule::FenceAtEveryLockDelay);
        request.seconds = Some(if request.is_lengthened { long } else { usual });
        request.needs_fence =
            request.is_lengthened || matches!(lifetime, KernelLifetime::MutedAt(_));
        // A long lifetime is refreshed only when half of it has passed.
        let lasts =
            |address: Address| address.ends > Some(now + Duration::from_secs(usual.max(long / 2)));
        let is_spared = request.is_lengthened
            && matches!(step, Step::Refresh { .. })
            && self.address.is_some_and(lasts);
        (!is_spared).then_some(request)
    }

    /// Returns the request by which a daemon that has lost its fence shortens the VIP's lifetime,
    /// or `None` if `address-lifetime` has not lengthened it.
    pub fn shortening(&self, now: Duration) -> Option<Request> {
        let last = self
            .address
            .filter(|address| address.request.is_lengthened)?
            .request;
        let seconds = muted_lifetime(self.lease_until.saturating_sub(now));
        Some(Request {
            step: Step::Refresh {
                prefix: PREFIX,
                lifetime: KernelLifetime::Seconds(seconds),
            },
            seconds: Some(seconds),
            is_lengthened: false,
            ..last
        })
    }

    /// Carries out a request, and returns the end of the lifetime that it has set, if any.
    ///
    /// # Errors
    ///
    /// The kernel's error message, if an address is added that is already there.
    pub fn carry_out(
        &mut self,
        now: Duration,
        request: Request,
        clock: &Clock,
        draw: &mut Rng,
    ) -> Result<Option<Expiry>, String> {
        if matches!(request.step, Step::Remove { .. }) {
            self.remove();
            return Ok(None);
        }
        if matches!(request.step, Step::Add { .. }) && self.is_present() {
            return Err("File exists".to_owned());
        }
        self.changes += 1;
        let token = self.changes;
        let ends = request
            .seconds
            .map(|seconds| now + clock.lasts(Duration::from_secs(seconds)));
        let since = self.address.map_or(now, |address| address.since);
        self.address = Some(Address {
            token,
            since,
            request,
            ends,
            is_expired: false,
        });
        // Half of the lifetimes end about as late as possible, because problems would show there.
        let at = ends.map(|end| match draw.u8(..4) {
            0 => end.saturating_sub(EARLY.mul_f64(draw.f64())),
            1 => end + LATE.mul_f64(draw.f64()),
            _ => end + LATE - Duration::from_millis(draw.u64(..50)),
        });
        Ok(at.map(|at| Expiry { token, at }))
    }

    /// Removes the VIP, and returns whether it was present.
    pub fn remove(&mut self) -> bool {
        self.address.take().is_some()
    }

    /// Expires the lifetime that `token` identifies, and returns whether the VIP was removed. The
    /// VIP stays if it has been refreshed since, or if rtnl is held.
    pub fn expire(&mut self, token: u64) -> bool {
        let Some(address) = self
            .address
            .as_mut()
            .filter(|address| address.token == token)
        else {
            return false;
        };
        address.is_expired = true;
        !self.is_rtnl_held && self.remove()
    }

    /// Records that another task holds the rtnl lock.
    pub const fn hold_rtnl(&mut self) {
        self.is_rtnl_held = true;
    }

    /// Frees rtnl, and returns the token of the lifetime that has ended meanwhile, if one has.
    pub fn free_rtnl(&mut self, now: Duration) -> Option<u64> {
        (self.is_rtnl_held, self.caught_up_at) = (false, now + CATCHING_UP);
        self.address
            .filter(|address| address.is_expired)
            .map(|address| address.token)
    }

    fn fences(&self, lifetime: KernelLifetime) -> bool {
        self.setup.has_fence
            && (self.keeps(KernelRule::FenceAtEveryLockDelay)
                || matches!(lifetime, KernelLifetime::MutedAt(_)))
    }

    fn keeps(&self, rule: KernelRule) -> bool {
        rule.is_kept(self.setup.broken)
    }
}
