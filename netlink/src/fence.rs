//! Mutes an address on this host as soon as its lease is over, whatever has happened to the process.
//!
//! The kernel counts the lifetime of an address in whole seconds, and removes it up to 1.3 s late, or not at all while
//! something holds rtnl. An element of an nftables set has a timeout in milliseconds, and needs no lock to end. So each address
//! is in a set for as long as its lease lasts, and rules drop its packets from then on, until it is released.
//!
//! A lease is given and renewed by a packet that a rule sees, not by a change to nftables: programs that list the
//! rules begin anew at every change.

mod attribute;
mod chain;
mod commit;
mod elements;
mod expression;
pub(crate) mod message;
mod renewal;
mod rules;
pub(crate) mod ruleset;
mod steps;
mod trial;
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

/// How often the fence is looked at for what no notification tells.
const PAUSE: Duration = Duration::from_secs(1);

/// The fence of the network namespace of the thread that opened it.
///
/// It mutes an address towards the network, on every interface. This host itself can go on using the
/// address, and packet sockets get past it.
///
/// Several processes may use it. What they have in common are the rules, which are the same for all;
/// each one puts in and takes out its own addresses.
///
/// All methods may be called concurrently. [`Fence::renew`] never waits, and needs no capability. All
/// others need `CAP_NET_ADMIN` in the thread that calls them, or that polls [`Fence::broken`]; they
/// wait while another program changes nftables, which may take seconds.
#[derive(Debug)]
pub struct Fence {
    ruleset: Ruleset,
    renewals: Renewals,
    watch: Watch,
    /// The last address that could not be held, until one like it can.
    refused: Mutex<Option<(Link, IpAddr)>>,
}

impl Fence {
    /// Creates the fence, or joins the one that is there: rules that are missing are made anew, and the
    /// addresses in it stay. Then tries it. Must be called on a tokio runtime with I/O enabled.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Permission`] without `CAP_NET_ADMIN` or `CAP_NET_RAW`, [`Error::Unsupported`]
    /// if the kernel lacks something, or [`Error::InterfaceDown`] if `lo` is down.
    pub fn open() -> Result<Self, Error> {
        let fence = Self {
            watch: Watch::open().map_err(no_socket)?,
            ruleset: Ruleset::open()?,
            renewals: open_renewals()?,
            refused: Mutex::default(),
        };
        // An intact fence is left as it is, so that other processes are not disturbed. The exception
        // is a host that was upgraded from 0.4 without a reboot: `make` deletes the old chains.
        if !matches!(fence.is_intact(), Ok(true)) || fence.ruleset.has_earlier_chains() {
            fence.ruleset.make(|| Operation::OpenFence)?;
        }
        try_element(&fence.ruleset, &fence.renewals)?;
        Ok(fence)
    }

    /// Returns whether [`Fence::open`] would succeed. It changes nothing: the fence is tried in a
    /// network namespace of its own. Without the right to make one, the kernel only checks the rules.
    ///
    /// # Errors
    ///
    /// The same as for [`Fence::open`], but it does not notice that `lo` is down.
    pub fn check() -> Result<(), Error> {
        let tried = trial::apart(|| {
            let ruleset = Ruleset::open()?;
            ruleset.make(|| Operation::OpenFence)?;
            try_element(&ruleset, &open_renewals()?)
        });
        tried.unwrap_or_else(|| {
            Ruleset::open()?.try_out()?;
            open_renewals().map(drop)
        })
    }

    /// Fences an address that is about to be added to an interface. Until its lease is over, which
    /// is when `left` has passed, it can be used.
    ///
    /// An address that is fenced already gets the new lease, even if it was mute. After its lease, it stays mute
    /// until [`Fence::release`], also when this process has ended.
    ///
    /// # Errors
    ///
    /// Returns [`Error::NoFence`] if somebody has removed the fence ([`Fence::restore`] brings it
    /// back), [`Error::Permission`] or [`Error::Refused`].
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
                    "a chain with a priority below -500 drops IP protocol 254 on lo; let 253 and 254 pass",
                )));
            }
        }
        ruleset.change_while(tables, |entry| !entry.is_pinned, Elements::pin, operation)?;
        // A killed daemon older than 0.4 leaves its VIP muted in the `netdev` table. Remove the VIP
        // there last, so that one of the two fences always has it. The table itself must stay: it
        // may still mute the VIP of another group.
        ruleset.remove(iter::once(Elements::earlier(address)), address)
    }

    /// Returns whether the fence has this address, whoever has put it there.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`].
    pub fn has(&self, address: IpAddr) -> Result<bool, Error> {
        self.ruleset
            .finds(Elements::anywhere(address), |entry| entry.is_held)
    }

    /// Returns whether the fence has this address, and its lease is over.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`].
    pub fn mutes(&self, address: IpAddr) -> Result<bool, Error> {
        self.ruleset.finds(Elements::anywhere(address), |entry| {
            entry.is_held && !entry.is_live
        })
    }

    /// Lets an address stay usable until at most `left` has passed. Returns false if it may be mute: only
    /// [`Fence::hold`] makes it usable again.
    ///
    /// `left` is called right before the kernel is asked, and after it. A lease is prolonged by 15 s at
    /// most, and with less than 20 ms left the address is muted within 20 ms.
    ///
    /// # Errors
    ///
    /// Returns [`Error::InterfaceDown`] if `lo` is down, or [`Error::Refused`]. The lease then ends
    /// when it would have ended before.
    pub fn renew(&self, address: IpAddr, left: impl Fn() -> Duration) -> Result<bool, Error> {
        self.renewals
            .give(address, Purpose::Renew, left)
            .map_err(|source| Error::refused(Operation::Renew(address), source))
    }

    /// Does the same, also for an address that is mute. Returns false if the lease is over or the fence is gone.
    ///
    /// # Errors
    ///
    /// The same as for [`Fence::renew`].
    pub fn revive(&self, address: IpAddr, left: impl Fn() -> Duration) -> Result<bool, Error> {
        self.renewals
            .give(address, Purpose::Hold, left)
            .map_err(|source| Error::refused(Operation::Renew(address), source))
    }

    /// Takes an address out of the fence. Only call it when the address is off its interface: from
    /// now on, nothing mutes it.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Permission`] or [`Error::Refused`].
    pub fn release(&self, address: IpAddr) -> Result<(), Error> {
        self.renewals.forget(address);
        self.ruleset.release(address)
    }

    /// Returns whether the tables are in force, with all their chains and rules as they were made.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Refused`], also if other programs keep changing nftables.
    pub fn is_intact(&self) -> Result<bool, Error> {
        self.ruleset.is_intact()
    }

    /// Completes when somebody has changed or removed the fence, so that it has to be put back with
    /// [`Fence::restore`]. Until then, nothing mutes the addresses, and [`Fence::renew`] may take one for
    /// live. Only one task may wait for this.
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
            // Another process may have put the rules back.
            if !matches!(self.is_intact(), Ok(true)) {
                return;
            }
        }
    }

    fn has_lost_an_element(&self) -> bool {
        self.renewals.live().into_iter().any(|address| {
            let is_lacking = |entry: Entry| !(entry.is_pinned && entry.is_live);
            let lacks = self.ruleset.finds(Elements::of(address), is_lacking);
            // The lease may have ended during the look.
            matches!(lacks, Ok(true)) && self.renewals.lasts(address, Duration::ZERO)
        })
    }

    /// Puts everything back, with all addresses that this process holds and what is left of their
    /// leases.
    ///
    /// # Errors
    ///
    /// The same as for [`Fence::open`] and [`Fence::hold`].
    pub fn restore(&self, held: &[(Link, IpAddr, Duration)]) -> Result<(), Error> {
        let start = Instant::now();
        self.ruleset.make(|| Operation::RestoreFence)?;
        // The rules alone do not show that it works again, and a try with the address itself would mute that.
        let refused = self.refused().take();
        if let Some((link, address)) = refused {
            let stand_in = trial::stand_in(&self.ruleset.commits, address);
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
    let passes = trial::passes(&ruleset.commits, renewals).map_err(unchecked)?;
    passes
        .then_some(())
        .ok_or_else(|| lacks(Operation::OpenFence, KernelFeature::SetTimeouts))
}
