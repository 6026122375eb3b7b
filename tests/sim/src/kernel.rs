//! Pure: a model of one host's kernel, limited to one address with a lifetime.
//!
//! The bounds were measured on Linux: a lifetime of N whole seconds ends between 20 ms early and
//! 1.3 s late, for N up to 15. Adding an address fails if it is already there. Refreshing an
//! address that has gone adds it again, as kernels before Linux 4.1 do: the safety argument does
//! not depend on the kernel refusing that.
//!
//! A fence mutes the address when its lease ends. Another program can remove the fence: then the
//! address answers until its lifetime is over, unless the daemon puts the fence back. A daemon that does
//! not know when the lease ends, because an earlier one gave it, lets it end then.
//!
//! The model leaves out a process that is stopped after it has looked at the lease and before the
//! kernel receives the request that follows. In that case, the address is up for one netlink round
//! trip after the process goes on, until the process has looked at the lease again. This is hazard H2
//! of `docs/design/safety.md`.

use std::time::Duration;

use fastrand::Rng;
use vip_core::election::lease::{KernelLifetime, muted_lifetime};
use vip_core::vip::reconcile::{Observed, ObservedLink, ObservedVip, VipState};

use crate::clock::Clock;

const EARLY: Duration = Duration::from_millis(20);
const LATE: Duration = Duration::from_millis(1300);

/// The prefix length of the address.
const PREFIX: u8 = 32;

/// An interface and the address on it.
#[derive(Clone, Debug, Default)]
pub struct Kernel {
    address: Option<Address>,
    /// How many active faults keep the interface down.
    pub down: u32,
    /// Whether somebody has removed the fence, and no daemon has put it back.
    pub lacks_fence: bool,
    changes: u64,
}

#[derive(Clone, Copy, Debug)]
struct Address {
    token: u64,
    since: Duration,
    /// When the lease ends that the fence was given, in true time, if it was given one.
    lease_end: Option<Duration>,
    /// Whether the fence has that lease, and mutes the address when it ends.
    is_fenced: bool,
    /// Whether the daemon that runs has given the lease, and not an earlier one.
    is_known: bool,
    /// Whether somebody has removed the fence, and the daemon was killed or frozen before it had put
    /// the lease back.
    is_forsaken: bool,
}

/// The end of a lifetime that was just set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// Identifies the lifetime in a call of [`Kernel::expire`].
    pub token: u64,
    /// When the lifetime ends, in true time; `None` if it is unlimited.
    pub at: Option<Duration>,
}

impl Kernel {
    /// Returns since when the address has been up, if it is up and not muted at `now`.
    pub fn answers_since(&self, now: Duration) -> Option<Duration> {
        let is_over = |address: &Address| address.lease_end.is_some_and(|end| end <= now);
        let is_heard = |address: &Address| !(address.is_fenced && is_over(address));
        self.address.filter(is_heard).map(|address| address.since)
    }

    /// Returns when the fence would have muted the address, if somebody has removed it and the daemon
    /// was killed or frozen before it had put it back.
    pub fn forsaken_since(&self) -> Option<Duration> {
        let forsaken = self.address.filter(|address| address.is_forsaken);
        forsaken.and_then(|address| address.lease_end)
    }

    /// Removes the fence, as `nft flush ruleset` does. A daemon that has just been started does not take
    /// the address off when the lease ends that an earlier one gave.
    pub const fn remove_fence(&mut self) {
        self.lacks_fence = true;
        if let Some(address) = &mut self.address {
            address.is_fenced = false;
            address.is_forsaken |= !address.is_known && address.lease_end.is_some();
        }
    }

    /// Puts the fence back, with the lease of the address. It ends at once if the daemon does not know it.
    pub fn restore_fence(&mut self, now: Duration) {
        self.lacks_fence = false;
        if let Some(address) = &mut self.address {
            if !address.is_known {
                address.lease_end = Some(now);
            }
            address.is_fenced = address.lease_end.is_some();
            address.is_forsaken = false;
        }
    }

    /// Records that the daemon is killed or frozen.
    pub fn forsake(&mut self) {
        if let Some(address) = &mut self.address {
            address.is_forsaken |= address.lease_end.is_some() && !address.is_fenced;
        }
    }

    /// Records that another daemon starts. It finds the fence as it is, or makes a new one, and does
    /// not know when the lease of the address ends.
    pub fn join_fence(&mut self) {
        self.forsake();
        self.lacks_fence = false;
        if let Some(address) = &mut self.address {
            address.is_known = false;
        }
    }

    /// Returns what a netlink dump would show.
    pub fn observe(&self) -> Observed {
        let vip = ObservedVip {
            prefix: PREFIX,
            ours: true,
            state: VipState::Usable,
        };
        Observed {
            link: Some(ObservedLink {
                up: self.down == 0,
                mac: Some([2, 0, 0, 0, 0, 1]),
                moves: 0,
            }),
            vips: self.address.iter().map(|_| vip).collect(),
            prefix: PREFIX,
            ..Observed::default()
        }
    }

    /// Adds the address, unless it is already there.
    ///
    /// # Errors
    ///
    /// The kernel's error message, if the address is already there.
    pub fn add(
        &mut self,
        now: Duration,
        lifetime: KernelLifetime,
        clock: &Clock,
        draw: &mut Rng,
    ) -> Result<Expiry, String> {
        if self.address.is_some() {
            return Err("File exists".to_owned());
        }
        Ok(self.set(now, now, lifetime, clock, draw))
    }

    /// Sets the lifetime of the address, and adds the address again if it has gone.
    pub fn refresh(
        &mut self,
        now: Duration,
        lifetime: KernelLifetime,
        clock: &Clock,
        draw: &mut Rng,
    ) -> Expiry {
        let since = self.address.map_or(now, |address| address.since);
        self.set(now, since, lifetime, clock, draw)
    }

    /// Removes the address, and returns whether it was there.
    pub fn remove(&mut self) -> bool {
        self.address.take().is_some()
    }

    /// Removes the address at the end of the lifetime that `token` identifies, unless another
    /// lifetime was set since. Returns whether it did.
    pub fn expire(&mut self, token: u64) -> bool {
        self.address.is_some_and(|address| address.token == token) && self.remove()
    }

    fn set(
        &mut self,
        now: Duration,
        since: Duration,
        lifetime: KernelLifetime,
        clock: &Clock,
        draw: &mut Rng,
    ) -> Expiry {
        self.changes += 1;
        let token = self.changes;
        let (seconds, lease_end) = match lifetime {
            KernelLifetime::Seconds(seconds) => (Some(seconds), None),
            KernelLifetime::MutedAt(end) => {
                let left = end.since(clock.read(now));
                (Some(muted_lifetime(left)), Some(clock.when(end)))
            }
            KernelLifetime::Unlimited => (None, None),
        };
        self.address = Some(Address {
            token,
            since,
            lease_end,
            is_fenced: lease_end.is_some() && !self.lacks_fence,
            is_known: true,
            is_forsaken: false,
        });
        let at = seconds.map(|seconds| {
            let end = now + clock.lasts(Duration::from_secs(seconds));
            // Half of the lifetimes end about as late as possible, because problems would show
            // there.
            match draw.u8(..4) {
                0 => end.saturating_sub(EARLY.mul_f64(draw.f64())),
                1 => end + LATE.mul_f64(draw.f64()),
                _ => end + LATE - Duration::from_millis(draw.u64(..50)),
            }
        });
        Expiry { token, at }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_add_is_exclusive_and_a_refresh_resurrects() {
        let (mut kernel, mut draw) = (Kernel::default(), Rng::with_seed(1));
        let clock = Clock::new(Duration::ZERO, Duration::ZERO, 0);
        let first = kernel
            .add(
                Duration::ZERO,
                KernelLifetime::Seconds(2),
                &clock,
                &mut draw,
            )
            .unwrap();
        assert!(first.at.unwrap() >= Duration::from_millis(1980));
        assert!(first.at.unwrap() <= Duration::from_millis(3300));
        assert!(
            kernel
                .add(
                    Duration::ZERO,
                    KernelLifetime::Seconds(2),
                    &clock,
                    &mut draw
                )
                .is_err()
        );
        let second = kernel.refresh(
            Duration::from_secs(1),
            KernelLifetime::Seconds(2),
            &clock,
            &mut draw,
        );
        assert!(
            !kernel.expire(first.token),
            "another lifetime was set since"
        );
        assert!(kernel.expire(second.token));
        kernel.refresh(
            Duration::from_secs(4),
            KernelLifetime::Unlimited,
            &clock,
            &mut draw,
        );
        let four = Duration::from_secs(4);
        assert_eq!(kernel.answers_since(four), Some(four));
    }

    #[test]
    fn without_its_fence_an_address_answers_until_a_daemon_puts_it_back() {
        let ms = Duration::from_millis;
        let clock = Clock::new(Duration::ZERO, Duration::ZERO, 0);
        let leased = || {
            let (mut kernel, mut draw) = (Kernel::default(), Rng::with_seed(1));
            let lifetime = KernelLifetime::MutedAt(clock.read(ms(400)));
            kernel.add(ms(0), lifetime, &clock, &mut draw).unwrap();
            kernel
        };
        let answers = |kernel: &Kernel, at| kernel.answers_since(ms(at)).is_some();
        let mut kernel = leased();
        assert!(answers(&kernel, 399) && !answers(&kernel, 400));
        kernel.remove_fence();
        assert!(answers(&kernel, 400));
        assert_eq!(kernel.forsaken_since(), None, "its daemon runs");
        kernel.restore_fence(ms(300));
        assert!(!answers(&kernel, 400));
        kernel.forsake();
        assert_eq!(kernel.forsaken_since(), None, "the fence is there");

        let mut kernel = leased();
        kernel.remove_fence();
        kernel.forsake();
        kernel.join_fence();
        kernel.restore_fence(ms(300));
        assert!(!answers(&kernel, 300), "another daemon does not know it");
    }
}
