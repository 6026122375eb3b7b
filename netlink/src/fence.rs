//! The fence: nftables rules that mute a VIP (drop its packets) as soon as the leader's lease
//! expires, even if the daemon is dead or frozen.
//!
//! An address lifetime alone is too coarse. The kernel counts it in whole seconds, and removes the
//! address up to 1.3 s late, or not at all while the rtnl lock is held. An nftables set element has
//! a timeout in milliseconds, and expires without a lock. So each VIP is in a set for the duration
//! of its lease. After that, rules drop its packets until the VIP is released from the fence.
//!
//! Leases are granted and renewed by sending a packet that a rule matches. Changing nftables
//! instead would force programs that are listing the rules to restart at every renewal.
//!
//! In measurements, the kernel muted a VIP 0.4 to 27 ms before the end of its lease. In QEMU, with
//! 50 leases of 61 ms on each kernel, it did so 1 to 5 ms early on Linux 5.10 with `HZ=250`, and 1
//! to 11 ms early on Linux 6.1 with `HZ=100`. The test
//! `fence_mutes_vip_within_safety_margin_of_lease` measures this.
//!
//! On Linux 4.19, a saved ruleset that contains the fence's tables may fail to load as a whole.
//! After `nft flush ruleset`, the daemon recreates its tables.

mod attribute;
mod chain;
mod commit;
mod elements;
mod expression;
pub(crate) mod message;
mod renewal;
mod rules;
pub(crate) mod ruleset;
mod self_test;
mod steps;
mod watch;

use std::net::IpAddr;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{io, iter};

use elements::Elements;
use renewal::Renewals;
use ruleset::{Entry, lacks, no_socket, unchecked};
pub use ruleset::{Ruleset, delete_empty_fence, fenced_addresses};
use steps::Purpose;
use tokio::time::{sleep, timeout};
use watch::{Change, Watch};

use crate::error::{Error, KernelFeature, Operation};
use crate::link::Link;

/// How often to check that our VIPs are still in the fence's nftables sets. Changes to tables,
/// chains and rules are detected through notifications instead.
const PAUSE: Duration = Duration::from_secs(1);

/// The nftables rules that drop a VIP's packets once its lease expires, in the network namespace of
/// the thread that opened the fence.
///
/// The rules apply to network traffic on every interface. This host can still use a muted VIP
/// locally, and packet sockets bypass the rules.
///
/// Several processes may share the fence. The rules are the same for all, and each process adds and
/// removes its own VIPs.
///
/// All methods may be called concurrently. [`Fence::renew`] never waits, and needs no capability.
/// All others need `CAP_NET_ADMIN` in the thread that calls them, or that polls [`Fence::broken`];
/// they wait while another program changes nftables, which may take seconds.
#[derive(Debug)]
pub struct Fence {
    ruleset: Ruleset,
    renewals: Renewals,
    watch: Watch,
    /// The last VIP that could not be added to the nftables sets, and its interface.
    ///
    /// If this is set, `restore` tests whether adding works again. A failed attempt can leave the
    /// address blocked, so the test uses a dummy address of the same family instead of the real
    /// VIP.
    refused: Mutex<Option<(Link, IpAddr)>>,
}

impl Fence {
    /// Creates the fence's nftables tables, or reuses existing ones, and then runs a self-test.
    /// Missing rules are recreated, and VIPs already in the sets are kept. Must be called on a
    /// tokio runtime with I/O enabled.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Permission`] without `CAP_NET_ADMIN` or `CAP_NET_RAW`,
    /// [`Error::Unsupported`] if the kernel lacks a feature, or [`Error::InterfaceDown`] if `lo` is
    /// down.
    pub fn open() -> Result<Self, Error> {
        let fence = Self {
            watch: Watch::open().map_err(no_socket)?,
            ruleset: Ruleset::open()?,
            renewals: open_renewals()?,
            refused: Mutex::default(),
        };
        // Create the nftables rules only if they are missing or modified, so that other daemons
        // that share them are not disturbed. Also do so if chains of version 0.4 are left from an
        // upgrade without a reboot; recreating the rules deletes them.
        if !matches!(fence.is_intact(), Ok(true)) || fence.ruleset.has_earlier_chains() {
            fence.ruleset.make(|| Operation::OpenFence)?;
        }
        try_element(&fence.ruleset, &fence.renewals)?;
        Ok(fence)
    }

    /// Checks whether [`Fence::open`] would succeed, by testing the fence in a temporary network
    /// namespace. If the process may not create one, the kernel only validates the rules.
    ///
    /// # Errors
    ///
    /// The same as for [`Fence::open`], but it does not notice that `lo` is down.
    pub fn check() -> Result<(), Error> {
        let tried = self_test::apart(|| {
            let ruleset = Ruleset::open()?;
            ruleset.make(|| Operation::OpenFence)?;
            try_element(&ruleset, &open_renewals()?)
        });
        tried.unwrap_or_else(|| {
            Ruleset::open()?.try_out()?;
            open_renewals().map(drop)
        })
    }

    /// Puts a VIP under the control of the nftables rules, which let its packets pass for `left()`
    /// from now (the lease) and then drop them. Call this before adding the VIP to an interface.
    ///
    /// If the rules already control the VIP, it gets the new lease, even if the old one had
    /// expired. Once a lease has expired, the packets are dropped until [`Fence::release`], even
    /// after this process exits.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NoFence`] if another program has removed the rules ([`Fence::restore`]
    /// recreates them), [`Error::Permission`] or [`Error::Refused`].
    pub fn hold(
        &self,
        link: &Link,
        address: IpAddr,
        left: impl Fn() -> Duration,
    ) -> Result<(), Error> {
        self.give_and_pin(link, address, left)
            .inspect_err(|_| *self.refused() = Some((link.clone(), address)))
    }

    fn give_and_pin(
        &self,
        link: &Link,
        address: IpAddr,
        left: impl Fn() -> Duration,
    ) -> Result<(), Error> {
        let (ruleset, tables) = (&self.ruleset, Elements::of(address));
        let operation = || Operation::Fence(address, link.name.clone());
        let refused = |source| Error::refused(operation(), source);
        let is_given = self
            .renewals
            .give(address, Purpose::Hold, left)
            .map_err(refused)?;
        if !is_given
            || !ruleset.finds(tables.clone().take(1), |entry| {
                entry.is_held && entry.is_live
            })?
        {
            let is_lost = is_given && self.renewals.lasts(address, Duration::ZERO);
            self.renewals.forget(address);
            ruleset.commit(
                &Vec::from_iter(tables.clone().flat_map(Elements::mute)),
                operation,
            )?;
            if is_lost {
                return Err(refused(io::Error::other(
                    "a firewall chain with a priority below -500 drops IP protocol 254 on lo; \
                     allow protocols 253 and 254 on lo",
                )));
            }
        }
        ruleset.change_while(tables, |entry| !entry.is_pinned, Elements::pin, operation)?;
        // Versions before 0.4 used a `netdev` table, in which a killed daemon may have left this
        // VIP blocked. Remove the VIP from that table only now that the current tables cover it, so
        // that it is never unprotected. Keep the old table itself, which may still block another
        // group's VIP.
        ruleset.remove(iter::once(Elements::earlier(address)), address)
    }

    /// Returns whether the nftables rules control the VIP, regardless of which process added it to
    /// their sets.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`] if the sets cannot be read.
    pub fn has(&self, address: IpAddr) -> Result<bool, Error> {
        self.ruleset
            .finds(Elements::anywhere(address), |entry| entry.is_held)
    }

    /// Returns whether the fence is dropping the VIP's packets because its lease has expired.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`].
    pub fn mutes(&self, address: IpAddr) -> Result<bool, Error> {
        self.ruleset.finds(Elements::anywhere(address), |entry| {
            entry.is_held && !entry.is_live
        })
    }

    /// Lets a VIP's packets pass for at most `left()` from now. After that time, nftables drops
    /// them. Returns false if it may already be dropping them. This method cannot undo that, but
    /// [`Fence::hold`] can.
    ///
    /// `left` is called right before and after the renewal is sent. One renewal lasts at most 15 s.
    /// The shortest supported timeout is 20 ms, so with less time left the renewal fails, and the
    /// dropping starts within 20 ms.
    ///
    /// # Errors
    ///
    /// Returns [`Error::InterfaceDown`] if `lo` is down, or [`Error::Refused`]. The previous expiry
    /// time then still applies.
    pub fn renew(&self, address: IpAddr, left: impl Fn() -> Duration) -> Result<bool, Error> {
        self.renewals
            .give(address, Purpose::Renew, left)
            .map_err(|source| Error::refused(Operation::Renew(address), source))
    }

    /// Lets a VIP's packets pass for at most `left()` from now, even if its lease had expired and
    /// nftables was already dropping them. Returns false if no lease time is left, or if the
    /// nftables rules are gone.
    ///
    /// # Errors
    ///
    /// The same as for [`Fence::renew`].
    pub fn revive(&self, address: IpAddr, left: impl Fn() -> Duration) -> Result<bool, Error> {
        self.renewals
            .give(address, Purpose::Hold, left)
            .map_err(|source| Error::refused(Operation::Renew(address), source))
    }

    /// Removes a VIP from the fence. Call this only after removing the VIP from its interface,
    /// because nothing drops its packets afterwards.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Permission`] or [`Error::Refused`].
    pub fn release(&self, address: IpAddr) -> Result<(), Error> {
        self.renewals.forget(address);
        self.ruleset.release(address)
    }

    /// Returns whether the fence's tables are active, and all their chains and rules are
    /// unmodified.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`], also if other programs keep changing nftables.
    pub fn is_intact(&self) -> Result<bool, Error> {
        self.ruleset.is_intact()
    }

    /// Waits until another program has changed or removed the fence, which then needs
    /// [`Fence::restore`]. Until it is restored, expired VIPs are not muted, and [`Fence::renew`]
    /// may wrongly report success. Only one task may wait at a time.
    ///
    /// Cancel safe.
    pub async fn broken(&self) {
        loop {
            let change = timeout(PAUSE, self.watch.next(self.ruleset.commits.port)).await;
            match change {
                Ok(Ok(Change::Removed)) => return,
                _ if self.has_lost_an_element() => return,
                Ok(Ok(Change::Touched)) => {}
                Ok(Err(_)) => sleep(PAUSE).await,
                Err(_) => continue,
            }
            // Another daemon may already have restored the rules.
            if !matches!(self.is_intact(), Ok(true)) {
                return;
            }
        }
    }

    fn has_lost_an_element(&self) -> bool {
        self.renewals.live().into_iter().any(|address| {
            let is_lacking = |entry: Entry| !(entry.is_pinned && entry.is_live);
            let lacks = self.ruleset.finds(Elements::of(address), is_lacking);
            // If the VIP is missing from one of our nftables sets, or has an unexpected timeout
            // there, another program may have changed the set. But the entry may also just have
            // expired while we read it. So report a loss only if the entry should still be valid.
            matches!(lacks, Ok(true)) && self.renewals.lasts(address, Duration::ZERO)
        })
    }

    /// Recreates the fence's rules, and adds each VIP in `held` with its remaining lease time.
    ///
    /// # Errors
    ///
    /// The same as for [`Fence::open`] and [`Fence::hold`].
    pub fn restore(&self, held: &[(Link, IpAddr, Duration)]) -> Result<(), Error> {
        let start = Instant::now();
        self.ruleset.make(|| Operation::RestoreFence)?;
        // If adding a VIP to the nftables sets failed earlier, test that it works now, because
        // recreating the rules may not have helped. A failed attempt can leave the address blocked,
        // so test with a dummy address instead of the real VIP.
        let refused = self.refused().take();
        if let Some((link, address)) = refused {
            let stand_in = self_test::stand_in(&self.ruleset.commits, address);
            self.hold(&link, stand_in, || PAUSE)
                .and(self.release(stand_in))?;
        }
        held.iter().try_for_each(|(link, address, left)| {
            self.hold(link, *address, || left.saturating_sub(start.elapsed()))
        })
    }

    fn refused(&self) -> MutexGuard<'_, Option<(Link, IpAddr)>> {
        self.refused.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn open_renewals() -> Result<Renewals, Error> {
    Renewals::open().map_err(|source| Error::refused(Operation::OpenRenewals, source))
}

fn try_element(ruleset: &Ruleset, renewals: &Renewals) -> Result<(), Error> {
    let passes = self_test::passes(&ruleset.commits, renewals).map_err(unchecked)?;
    passes
        .then_some(())
        .ok_or_else(|| lacks(Operation::OpenFence, KernelFeature::SetTimeouts))
}
