//! Applier: manages this process's VIPs in the fence, the nftables rules that drop a VIP's packets
//! once its lease expires.
//!
//! A change to the fence blocks while another program is changing nftables, which may take seconds.
//! So a dedicated thread makes all changes in order, while the elections continue. It also restores
//! the fence if another program removes it. [`AddressFence::open`] starts the thread, which ends
//! when the fence is dropped. Renewals never block, and do not use that thread.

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

/// The shortest timeout that the nftables rules can set. A lease with less time left cannot be
/// renewed in nftables.
const SHORTEST_RENEWAL: Duration = Duration::from_millis(20);

/// The operations of the nftables fence, as a trait so that tests can replace the kernel.
pub(crate) trait KernelFence: Send + Sync + 'static {
    /// Adds a VIP to the nftables rules, which let its packets through for `left()` and drop them
    /// afterwards. See [`Fence::hold`].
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

/// The nftables fence, and the leases of this process's VIPs in it.
pub(crate) struct AddressFence<K = Fence> {
    kernel: Arc<K>,
    leases: Arc<Mutex<Leases>>,
    changes: mpsc::UnboundedSender<Change>,
    problem: watch::Sender<Option<String>>,
}

impl AddressFence {
    /// Opens the fence, and starts the thread that restores it if another program removes it.
    ///
    /// # Errors
    ///
    /// Returns a short reason why this host cannot have a fence.
    pub(crate) fn open() -> Result<Self, String> {
        Self::start(Fence::open)
    }

    /// Returns whether our nftables rules have an entry for this VIP, even one made by another
    /// process. Returns false on an error.
    pub(crate) fn has(&self, address: IpAddr) -> bool {
        self.kernel.has(address).unwrap_or(false)
    }

    /// Returns whether the fence is dropping a VIP's packets, as for an expired VIP of an earlier
    /// process. Returns true on an error.
    pub(crate) fn mutes(&self, address: IpAddr) -> bool {
        self.kernel.mutes(address).unwrap_or(true)
    }
}

impl<K: KernelFence> AddressFence<K> {
    /// Starts the thread, which opens the fence.
    fn start(open: impl FnOnce() -> Result<K, Error> + Send + 'static) -> Result<Self, String> {
        let leases = Arc::default();
        let (changes, todo) = mpsc::unbounded_channel();
        let problem = watch::Sender::new(None);
        let problem_tx = problem.clone();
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
                // Building the rules has left 1.5 MB of free memory in this thread's malloc arena.
                vip_netlink::heap::trim();
                privileges::keep_net_admin();
                let _ = opened_tx.send(match &opened {
                    Ok(kernel) => Ok(Arc::clone(kernel)),
                    Err(error) => Err(why_not(error)),
                });
                if let Ok(kernel) = opened {
                    let keeper = Keeper {
                        kernel,
                        leases: of_thread,
                        problem: problem_tx,
                        restore_at: None,
                    };
                    keeper.run(todo).await;
                }
            });
        };
        let thread = thread::Builder::new().name("fence".to_owned()).spawn(work);
        thread.map_err(|error| format!("cannot start the fence's thread: {error}"))?;
        let kernel = opened.recv().map_err(|error| error.to_string())??;
        Ok(Self {
            kernel,
            leases,
            changes,
            problem,
        })
    }

    /// Returns a channel that holds an error message while the fence is missing, and `None` while
    /// it works.
    pub(crate) fn problem(&self) -> watch::Receiver<Option<String>> {
        self.problem.subscribe()
    }

    /// Returns whether a VIP's lease has ended: the VIP is registered with the nftables fence, but
    /// this process has no lease time left for it.
    pub(super) fn has_ended(&self, address: IpAddr) -> bool {
        let leases = lock(&self.leases);
        let lease = leases.fenced.get(&address);
        lease.is_some_and(|lease| lease.stage > Stage::Outside) && leases.left(address).is_zero()
    }

    /// Returns whether a VIP has its permanent nftables entry, which drops its packets whenever it
    /// has no lease. Without that entry, they are dropped for only a few seconds after the lease
    /// expires.
    pub(super) fn is_pinned(&self, address: IpAddr) -> bool {
        lock(&self.leases)
            .fenced
            .get(&address)
            .is_some_and(|lease| lease.is_pinned)
    }

    /// Returns how often a VIP's lease expired and was then renewed while the VIP stayed on the
    /// interface. Another host may have had the VIP in between, so it must be announced again.
    pub(super) fn revivals(&self, address: IpAddr) -> u32 {
        lock(&self.leases)
            .fenced
            .get(&address)
            .map_or(0, |lease| lease.revivals)
    }

    /// Starts tracking a VIP that an earlier daemon process left on this interface.
    ///
    /// The earlier process set an nftables timeout, after which the VIP's packets are dropped. That
    /// timeout keeps running, but this process does not know how much of it is left. If the
    /// nftables rules have to be recreated, it is therefore treated as expired: the packets are
    /// dropped until the VIP gets a new lease.
    pub(crate) fn inherit(&self, link: &Link, address: IpAddr) {
        let is_there = self.kernel.has(address).unwrap_or(true);
        let stage = if is_there {
            Stage::Inherited
        } else {
            Stage::Outside
        };
        lock(&self.leases).entry(link, address).reach(stage);
    }

    /// Sets the time at which nftables starts to drop a VIP's packets. Never blocks.
    ///
    /// `end` is the lease expiry, straight from the election. It overrides any expiry passed to
    /// `mute_at` or `extend_lease`, because the task that calls those may lag behind.
    ///
    /// Returns true if nothing is left to do: the kernel has accepted `end`, and the VIP's
    /// `valid_lft` needs no refresh.
    pub(super) fn set_deadline(&self, address: IpAddr, end: Timestamp) -> bool {
        lock(&self.leases).ordered.insert(address, end);
        self.renew(address)
            && lock(&self.leases)
                .fenced
                .get(&address)
                .is_some_and(|lease| end < lease.covered_until)
    }

    /// Records that the VIP's address lifetime (`valid_lft`) needs no refresh as long as the
    /// leader's lease expires before `until`.
    pub(super) fn cover(&self, address: IpAddr, until: Timestamp) {
        if let Some(lease) = lock(&self.leases).fenced.get_mut(&address) {
            lease.covered_until = until;
        }
    }

    /// Returns when the leader's lease on a VIP expires, as last passed to
    /// [`set_deadline`](Self::set_deadline). Returns `None` if no expiry was passed, or if our
    /// nftables rules were deleted and could not be recreated.
    pub(super) fn election_deadline(&self, address: IpAddr) -> Option<Timestamp> {
        let leases = lock(&self.leases);
        leases
            .ordered
            .get(&address)
            .copied()
            .filter(|_| !leases.has_failed)
    }

    /// Fences a VIP, so that the kernel drops its packets after `end` even if this process dies.
    /// Await this before adding the VIP to the interface.
    ///
    /// # Errors
    ///
    /// Those of [`Fence::hold`], or [`Error::NoAnswer`] if the change is not complete before `end`.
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
        if is_confirmed && self.problem.borrow().is_none() && self.renew(address) {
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
        // Renew again, since the lease may have expired or been extended during the wait.
        self.renew(address);
        Ok(())
    }

    /// Extends the lease of a VIP that is already on the interface, so that nftables lets its
    /// packets pass until `end`. Never blocks.
    ///
    /// If another program has removed our nftables rules, this still succeeds, and the VIP stays
    /// up. [`problem`](Self::problem) reports the loss, and the leader then makes the other hosts
    /// wait longer before a takeover.
    ///
    /// # Errors
    ///
    /// [`Error::NoAnswer`] if too little of the lease is left to renew it.
    pub(crate) fn extend_lease(
        &self,
        link: &Link,
        address: IpAddr,
        end: Timestamp,
    ) -> Result<(), Error> {
        let is_given = {
            let mut leases = lock(&self.leases);
            let lease = leases.entry(link, address);
            lease.end = end;
            let given = lease.renewed_until;
            given == leases.end(address)
        };
        if is_given || self.renew(address) || self.problem.borrow().is_some() {
            return Ok(());
        }
        let operation = Operation::Fence(address, link.name.clone());
        Err(Error::NoAnswer(operation))
    }

    /// Writes a VIP's remaining lease time to its nftables timeout. Returns whether the rules now
    /// let the VIP's packets pass.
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
        // If the renewal failed although the lease has time left, another program has removed our
        // nftables rules. Report that and have them restored now. Waiting for the kernel to notify
        // us would be slower, since it does so only after the other program's whole transaction has
        // finished.
        let has_time =
            end.is_some_and(|end| end.since(clock::now()).min(left()) >= SHORTEST_RENEWAL);
        if !is_live && has_time && report_missing(&self.problem) {
            let _ = self.changes.send(Change::Restore);
        }
        if let Some(lease) = lock(&self.leases).fenced.get_mut(&address) {
            let is_revived = is_live && !was_live && lease.renewed_until.is_some();
            lease.revivals = lease.revivals.wrapping_add(is_revived.into());
            lease.renewed_until = if is_live {
                end
            } else {
                lease.renewed_until.map(|_| Timestamp::ZERO)
            };
        }
        is_live
    }

    /// Deletes a VIP's entry from our nftables rules, so that they no longer drop its packets.
    /// Never blocks.
    ///
    /// Call this when the VIP has left this host, or when nftables should not enforce its lease.
    /// The entry is deleted even if another process made it, and again if a firewall reload brings
    /// it back.
    pub(super) fn exempt(&self, address: IpAddr) {
        let mut leases = lock(&self.leases);
        leases.fenced.remove(&address);
        if leases.exempt.insert(address) {
            let _ = self.changes.send(Change::Release(address));
        }
    }

    /// Stops nftables from dropping a VIP's packets, and waits until the change is applied. This
    /// matters if another program has added the same IP on this host, since our rules block its
    /// traffic too.
    pub(crate) async fn unmute(&self, address: IpAddr) {
        let is_exempt = lock(&self.leases).exempt.contains(&address);
        self.exempt(address);
        if !is_exempt {
            self.until_made().await;
        }
    }

    /// Stops tracking these VIPs, and waits until all queued nftables changes are applied. Their
    /// nftables entries stay for the next process. So the packets of a VIP that is still on an
    /// interface are still dropped once its lease ends.
    pub(crate) async fn untrack(&self, addresses: &[IpAddr]) {
        for address in addresses {
            let mut leases = lock(&self.leases);
            leases.exempt.remove(address);
            leases.ordered.remove(address);
            leases.fenced.remove(address);
        }
        self.until_made().await;
    }

    /// Waits until the fence thread has applied all queued changes.
    async fn until_made(&self) {
        let (done_tx, done) = oneshot::channel();
        let _ = self.changes.send(Change::Flush(done_tx));
        let _ = done.await;
    }
}

/// Tests whether a daemon on this host could use the fence. Returns `None` if this process lacks
/// the permission to test it.
pub(crate) fn check() -> Option<Result<(), String>> {
    match Fence::check() {
        Err(error) if error.is_permission() => None,
        checked => Some(checked.map_err(|error| why_not(&error))),
    }
}

/// Returns a short reason why the fence is unavailable on this host.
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
