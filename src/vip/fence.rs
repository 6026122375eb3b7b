//! Applier: mutes our addresses when their leases end, through the fence of `vip-netlink`.
//!
//! A change to the fence waits while another program changes nftables, which may take seconds. So
//! one thread makes all changes, one after the other, and the elections go on meanwhile. It also puts
//! the fence back whenever another program has removed it. [`AddressFence::open`] starts it, and it
//! ends with the last reference to the fence. Renewals never wait, and need no thread.

mod keeper;
mod leases;
pub(crate) mod leftovers;

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use tokio::runtime::Builder;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;
use vip_base::clock;
use vip_base::error_chain::Chain;
use vip_base::lock::lock;
use vip_core::election::time::Timestamp;
use vip_netlink::{Error, Fence, Link, Operation};

use self::keeper::{Change, Keeper, report_missing};
use self::leases::{Leases, Stage};
use crate::process::privileges;

/// The kernel takes no renewal for less.
const SHORTEST_RENEWAL: Duration = Duration::from_millis(20);

/// The kernel's fence.
pub(crate) trait KernelFence: Send + Sync + 'static {
    /// As [`Fence::hold`].
    ///
    /// # Errors
    ///
    /// Those of [`Fence::hold`].
    fn hold(&self, link: &Link, address: IpAddr, left: &dyn Fn() -> Duration) -> Result<(), Error>;

    /// As [`Fence::has`].
    ///
    /// # Errors
    ///
    /// Those of [`Fence::has`].
    fn has(&self, address: IpAddr) -> Result<bool, Error>;

    /// As [`Fence::renew`].
    ///
    /// # Errors
    ///
    /// Those of [`Fence::renew`].
    fn renew(&self, address: IpAddr, left: &dyn Fn() -> Duration) -> Result<bool, Error>;

    /// As [`Fence::revive`].
    ///
    /// # Errors
    ///
    /// Those of [`Fence::revive`].
    fn revive(&self, address: IpAddr, left: &dyn Fn() -> Duration) -> Result<bool, Error>;

    /// As [`Fence::release`].
    ///
    /// # Errors
    ///
    /// Those of [`Fence::release`].
    fn release(&self, address: IpAddr) -> Result<(), Error>;

    /// As [`Fence::broken`].
    fn broken(&self) -> impl Future<Output = ()> + Send;

    /// As [`Fence::restore`].
    ///
    /// # Errors
    ///
    /// Those of [`Fence::restore`].
    fn restore(&self, held: &[(Link, IpAddr, Duration)]) -> Result<(), Error>;
}

impl KernelFence for Fence {
    fn hold(&self, link: &Link, address: IpAddr, left: &dyn Fn() -> Duration) -> Result<(), Error> {
        self.hold(link, address, left)
    }

    fn has(&self, address: IpAddr) -> Result<bool, Error> {
        self.has(address)
    }

    fn renew(&self, address: IpAddr, left: &dyn Fn() -> Duration) -> Result<bool, Error> {
        self.renew(address, left)
    }

    fn revive(&self, address: IpAddr, left: &dyn Fn() -> Duration) -> Result<bool, Error> {
        self.revive(address, left)
    }

    fn release(&self, address: IpAddr) -> Result<(), Error> {
        self.release(address)
    }

    async fn broken(&self) {
        self.broken().await;
    }

    fn restore(&self, held: &[(Link, IpAddr, Duration)]) -> Result<(), Error> {
        self.restore(held)
    }
}

/// The fence, and the addresses of this process that are in it.
pub(crate) struct AddressFence<K = Fence> {
    kernel: Arc<K>,
    leases: Arc<Mutex<Leases>>,
    changes: mpsc::UnboundedSender<Change>,
    trouble: watch::Sender<Option<String>>,
}

impl AddressFence {
    /// Opens the fence, and puts it back whenever somebody removes it.
    ///
    /// # Errors
    ///
    /// Why this host has none, in a few words.
    pub(crate) fn open() -> Result<Self, String> {
        Self::start(Fence::open)
    }

    /// Returns whether an address is known to be in the fence, whichever process has put it there.
    pub(crate) fn has(&self, address: IpAddr) -> bool {
        self.kernel.has(address).unwrap_or(false)
    }

    /// Returns whether the lease of an address that an earlier process has left may be over.
    pub(crate) fn mutes(&self, address: IpAddr) -> bool {
        self.kernel.mutes(address).unwrap_or(true)
    }
}

impl<K: KernelFence> AddressFence<K> {
    /// Starts the thread, which opens the fence.
    fn start(open: impl FnOnce() -> Result<K, Error> + Send + 'static) -> Result<Self, String> {
        let leases = Arc::default();
        let (changes, todo) = mpsc::unbounded_channel();
        let trouble = watch::Sender::new(None);
        let trouble_tx = trouble.clone();
        let (opened_tx, opened) = std::sync::mpsc::channel();
        let of_thread = Arc::clone(&leases);
        let work = move || {
            let runtime = Builder::new_current_thread()
                .enable_io()
                .enable_time()
                .build();
            let runtime = match runtime {
                Ok(runtime) => runtime,
                Err(error) => return drop(opened_tx.send(Err(error.to_string()))),
            };
            runtime.block_on(async {
                let opened = open().map(Arc::new);
                privileges::keep_net_admin();
                let _ = opened_tx.send(match &opened {
                    Ok(kernel) => Ok(Arc::clone(kernel)),
                    Err(error) => Err(why_not(error)),
                });
                if let Ok(kernel) = opened {
                    let keeper = Keeper {
                        kernel,
                        leases: of_thread,
                        trouble: trouble_tx,
                        restore_at: None,
                    };
                    keeper.run(todo).await;
                }
            });
        };
        let thread = thread::Builder::new().name("fence".to_owned()).spawn(work);
        thread.map_err(|error| format!("no thread can be started for it: {error}"))?;
        let kernel = opened.recv().map_err(|error| error.to_string())??;
        Ok(Self {
            kernel,
            leases,
            changes,
            trouble,
        })
    }

    /// Returns why the fence is not there at present, if somebody has removed it.
    pub(crate) fn trouble(&self) -> watch::Receiver<Option<String>> {
        self.trouble.subscribe()
    }

    /// Returns whether an address is in the fence, and has no lease of this process that lasts.
    pub(super) fn has_ended(&self, address: IpAddr) -> bool {
        let leases = lock(&self.leases);
        let lease = leases.fenced.get(&address);
        lease.is_some_and(|lease| lease.stage > Stage::Outside) && leases.left(address).is_zero()
    }

    /// Returns whether an address stays mute for longer than some seconds after its lease.
    pub(super) fn is_pinned(&self, address: IpAddr) -> bool {
        lock(&self.leases)
            .fenced
            .get(&address)
            .is_some_and(|lease| lease.is_pinned)
    }

    /// Returns how often an address has stayed up from one lease to another. Another host may have had it in between.
    pub(super) fn revivals(&self, address: IpAddr) -> u32 {
        lock(&self.leases)
            .fenced
            .get(&address)
            .map_or(0, |lease| lease.revivals)
    }

    /// Records an address that an earlier process has put on this interface. If that process had it
    /// muted at the end of its lease, that stays so. But if somebody removes the fence now, nobody knows
    /// that end, and the address is mute until it has a lease again.
    pub(crate) fn inherit(&self, link: &Link, address: IpAddr) {
        let is_there = self.kernel.has(address).unwrap_or(true);
        let stage = if is_there {
            Stage::Inherited
        } else {
            Stage::Outside
        };
        lock(&self.leases).entry(link, address).reach(stage);
    }

    /// Lets the lease of an address end at `end`, whatever the other methods are told from now on. Never waits.
    /// Returns whether that is all there is to do.
    pub(super) fn order(&self, address: IpAddr, end: Timestamp) -> bool {
        lock(&self.leases).ordered.insert(address, end);
        self.renew(address)
            && lock(&self.leases)
                .fenced
                .get(&address)
                .is_some_and(|lease| end < lease.covered_until)
    }

    /// Records that the lifetime of an address is enough for leases that end before `until`.
    pub(super) fn cover(&self, address: IpAddr, until: Timestamp) {
        if let Some(lease) = lock(&self.leases).fenced.get_mut(&address) {
            lease.covered_until = until;
        }
    }

    /// Returns the end that was last [ordered](Self::order), unless the fence is known not to work.
    pub(super) fn ordered_end(&self, address: IpAddr) -> Option<Timestamp> {
        let leases = lock(&self.leases);
        leases
            .ordered
            .get(&address)
            .copied()
            .filter(|_| !leases.has_failed)
    }

    /// Lets an address on this interface be used until `end`, and no longer, whatever happens to this
    /// process. To be called before the address is added, which must wait for the result.
    ///
    /// # Errors
    ///
    /// Those of [`Fence::hold`], or [`Error::NoAnswer`] if the kernel has not done it before `end`.
    pub(crate) async fn mute_at(
        &self,
        link: &Link,
        address: IpAddr,
        end: Timestamp,
    ) -> Result<(), Error> {
        let is_confirmed = {
            let mut leases = lock(&self.leases);
            let lease = leases.entry(link, address);
            lease.end = end;
            lease.reach(Stage::Requested);
            lease.stage == Stage::Confirmed
        };
        if is_confirmed && self.trouble.borrow().is_none() && self.renew(address) {
            return Ok(());
        }
        let (done_tx, done) = oneshot::channel();
        let _ = self
            .changes
            .send(Change::Hold(link.clone(), address, Some(done_tx)));
        let Ok(Ok(held)) = timeout(end.since(clock::now()), done).await else {
            let operation = Operation::Fence(address, link.name.clone());
            return Err(Error::NoAnswer(operation));
        };
        held?;
        lock(&self.leases)
            .entry(link, address)
            .reach(Stage::Confirmed);
        // The lease may have run out during the wait, and have been prolonged.
        self.renew(address);
        Ok(())
    }

    /// Extends the lease of an address that is already up until `end`. Never waits.
    ///
    /// The address stays up while the fence is missing: [`trouble`](Self::trouble) reports that, and
    /// the leader then makes the other hosts wait longer.
    ///
    /// # Errors
    ///
    /// [`Error::NoAnswer`] if too little is left of the lease.
    pub(crate) fn prolong(
        &self,
        link: &Link,
        address: IpAddr,
        end: Timestamp,
    ) -> Result<(), Error> {
        let is_given = {
            let mut leases = lock(&self.leases);
            let lease = leases.entry(link, address);
            lease.end = end;
            let given = lease.given;
            given == leases.end(address)
        };
        if is_given || self.renew(address) || self.trouble.borrow().is_some() {
            return Ok(());
        }
        let operation = Operation::Fence(address, link.name.clone());
        Err(Error::NoAnswer(operation))
    }

    /// Gives the kernel what is left of a lease, if the address is to be in the fence. Returns whether the address is live.
    fn renew(&self, address: IpAddr) -> bool {
        let end = {
            let mut leases = lock(&self.leases);
            let Some(lease) = leases.fenced.get_mut(&address) else {
                return false;
            };
            if lease.reach(Stage::Requested) {
                let _ = self
                    .changes
                    .send(Change::Hold(lease.link.clone(), address, None));
            }
            leases.end(address)
        };
        let left = || lock(&self.leases).left(address);
        let was_live = matches!(self.kernel.renew(address, &left), Ok(true));
        let is_live = was_live || matches!(self.kernel.revive(address, &left), Ok(true));
        // The kernel tells of a flush only when all that came with it is done.
        let has_time =
            end.is_some_and(|end| end.since(clock::now()).min(left()) >= SHORTEST_RENEWAL);
        if !is_live && has_time && report_missing(&self.trouble) {
            let _ = self.changes.send(Change::Restore);
        }
        if let Some(lease) = lock(&self.leases).fenced.get_mut(&address) {
            let is_revived = is_live && !was_live && lease.given.is_some();
            lease.revivals = lease.revivals.wrapping_add(is_revived.into());
            lease.given = if is_live {
                end
            } else {
                lease.given.map(|_| Timestamp::ZERO)
            };
        }
        is_live
    }

    /// Takes an address out that is gone, or that has to do without the fence, whichever process has put it there. It is kept
    /// out when somebody loads a saved ruleset that has it. Never waits.
    pub(super) fn exempt(&self, address: IpAddr) {
        let mut leases = lock(&self.leases);
        leases.fenced.remove(&address);
        if leases.exempt.insert(address) {
            let _ = self.changes.send(Change::Release(address));
        }
    }

    /// Does the same, but returns only when the kernel has taken the address out, so that a copy of it answers again.
    pub(crate) async fn unmute(&self, address: IpAddr) {
        let is_exempt = lock(&self.leases).exempt.contains(&address);
        self.exempt(address);
        if !is_exempt {
            self.until_made().await;
        }
    }

    /// Leaves addresses to whichever process manages them next, once all changes are made. One that may be up stays mute.
    pub(crate) async fn hand_back(&self, addresses: &[IpAddr]) {
        for address in addresses {
            let mut leases = lock(&self.leases);
            leases.exempt.remove(address);
            leases.ordered.remove(address);
            leases.fenced.remove(address);
        }
        self.until_made().await;
    }

    /// Waits until all changes that were asked for are made.
    async fn until_made(&self) {
        let (done_tx, done) = oneshot::channel();
        let _ = self.changes.send(Change::Tell(done_tx));
        let _ = done.await;
    }
}

/// Returns why a daemon on this host would have no fence, or `None` if this process may not find that out.
pub(crate) fn check() -> Option<Result<(), String>> {
    match Fence::check() {
        Err(error) if error.is_permission() => None,
        checked => Some(checked.map_err(|error| why_not(&error))),
    }
}

/// Returns in a few words what keeps this host from having a fence.
fn why_not(error: &Error) -> String {
    if let Error::Unsupported { missing, .. } = error {
        format!("the kernel has no {missing}")
    } else if let Error::Permission { capability, .. } = error {
        format!("{capability} is missing")
    } else {
        Chain(error).to_string()
    }
}

#[cfg(test)]
mod tests;
