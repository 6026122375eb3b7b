//! Applier: mutes our addresses when their leases end, through the fence of `vip-netlink`.
//!
//! A change to the fence waits while another program changes nftables, which may take some 100 ms. So
//! one thread makes all changes, one after the other, and the elections go on meanwhile. It also puts
//! the fence back whenever another program has removed it. [`AddressFence::open`] starts it, and it
//! ends with the last reference to the fence. Renewals never wait, and need no thread.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use tokio::runtime::Builder;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::{info, warn};
use vip_base::clock;
use vip_base::error_chain::Chain;
use vip_base::lock::lock;
use vip_core::election::time::Timestamp;
use vip_netlink::{Error, Fence, Link, Operation};

use crate::process::privileges;

/// The pause before the fence is put back again, if that has not worked.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The kernel's fence.
pub trait KernelFence: Send + Sync + 'static {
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
pub struct AddressFence<K = Fence> {
    kernel: Arc<K>,
    leases: Arc<Leases>,
    changes: mpsc::UnboundedSender<Change>,
    trouble: watch::Receiver<Option<String>>,
}

/// A change that the thread is to make. It says when it has.
enum Change {
    Hold(Link, IpAddr, oneshot::Sender<Result<(), Error>>),
    Release(IpAddr, oneshot::Sender<()>),
}

impl AddressFence {
    /// Opens the fence, and puts it back whenever somebody removes it.
    ///
    /// # Errors
    ///
    /// Why this host has none, in a few words.
    pub fn open() -> Result<Self, String> {
        Self::start(Fence::open)
    }

    /// Returns whether the lease of an address that an earlier process has left may be over.
    pub(crate) fn mutes(&self, address: IpAddr) -> bool {
        self.kernel.mutes(address).unwrap_or(true)
    }
}

impl<K: KernelFence> AddressFence<K> {
    /// Starts the thread, which opens the fence.
    fn start(open: impl FnOnce() -> Result<K, Error> + Send + 'static) -> Result<Self, String> {
        let leases = Arc::new(Leases::default());
        let (changes, todo) = mpsc::unbounded_channel();
        let (trouble_tx, trouble) = watch::channel(None);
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

    /// Returns why the fence is not there at present, if somebody has removed it and it cannot be put
    /// back.
    pub fn trouble(&self) -> watch::Receiver<Option<String>> {
        self.trouble.clone()
    }

    /// Returns whether an address is in the fence, and has no lease of this process that lasts.
    pub(super) fn has_ended(&self, address: IpAddr) -> bool {
        self.leases
            .lock()
            .get(&address)
            .is_some_and(|it| it.is_there && it.end <= clock::now())
    }

    /// Records an address that an earlier process has put on this interface. If that process had it
    /// muted at the end of its lease, that stays so. But if somebody removes the fence now, nobody knows
    /// that end, and the address is mute until it has a lease again.
    pub fn inherit(&self, link: &Link, address: IpAddr) {
        let is_there = self.kernel.has(address).unwrap_or(true);
        self.leases.inherit(link, address, is_there);
    }

    /// Lets an address on this interface be used until `end`, and no longer, whatever happens to this
    /// process. To be called before the address is added, which must wait for the result.
    ///
    /// # Errors
    ///
    /// Those of [`Fence::hold`], or [`Error::NoAnswer`] if the kernel has not done it before `end`.
    pub async fn mute_at(&self, link: &Link, address: IpAddr, end: Timestamp) -> Result<(), Error> {
        let left = || end.since(clock::now());
        // A renewal costs little. If it fails, somebody has removed the fence, or the last lease is
        // over.
        if self.leases.put(link, address, end)
            && matches!(self.kernel.renew(address, &left), Ok(true))
        {
            return Ok(());
        }
        let (done_tx, done) = oneshot::channel();
        let _ = self
            .changes
            .send(Change::Hold(link.clone(), address, done_tx));
        let Ok(Ok(held)) = timeout(left(), done).await else {
            let operation = Operation::Fence(address, link.name.clone());
            return Err(Error::NoAnswer { operation });
        };
        held?;
        self.leases.confirm(address);
        Ok(())
    }

    /// Does the same for an address that is up. It stays up even if the fence cannot be put back:
    /// [`trouble`](Self::trouble) says so, and the leader then has the others wait for longer.
    ///
    /// # Errors
    ///
    /// Those of [`mute_at`](Self::mute_at), while the fence is there or is being put back.
    pub async fn prolong(&self, link: &Link, address: IpAddr, end: Timestamp) -> Result<(), Error> {
        let muted = self.mute_at(link, address, end).await;
        match self.trouble.borrow().is_some() {
            true => Ok(()),
            false => muted,
        }
    }

    /// Takes an address out that stays up, because the kernel removes it in time by itself. It is kept out when somebody
    /// loads a saved ruleset that has it.
    pub(super) async fn exempt(&self, address: IpAddr) {
        lock(&self.leases.exempt).insert(address);
        self.take_out(address).await;
    }

    /// Forgets an address that is off.
    pub async fn release(&self, address: IpAddr) {
        lock(&self.leases.exempt).remove(&address);
        self.take_out(address).await;
    }

    async fn take_out(&self, address: IpAddr) {
        if self.leases.remove(address) {
            let (done_tx, done) = oneshot::channel();
            let _ = self.changes.send(Change::Release(address, done_tx));
            let _ = done.await;
        }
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

/// The addresses of this process.
#[derive(Default)]
struct Leases {
    /// Those that are in the fence, or are being put there.
    fenced: Mutex<BTreeMap<IpAddr, FencedLease>>,
    /// Those that are up, and must not be in the fence.
    exempt: Mutex<BTreeSet<IpAddr>>,
}

#[derive(Clone)]
struct FencedLease {
    link: Link,
    /// Zero if an earlier process gave the lease.
    end: Timestamp,
    /// Whether the address may be in the fence.
    is_there: bool,
    /// Whether the kernel has said that it mutes the address.
    is_confirmed: bool,
}

impl Leases {
    /// Records a lease. Returns whether the kernel knows of an earlier one.
    fn put(&self, link: &Link, address: IpAddr, end: Timestamp) -> bool {
        lock(&self.exempt).remove(&address);
        let mut leases = self.lock();
        let before = leases.get(&address);
        let is_confirmed = before.is_some_and(|before| before.is_confirmed);
        let lease = FencedLease {
            link: link.clone(),
            end,
            is_there: true,
            is_confirmed,
        };
        leases.insert(address, lease);
        is_confirmed
    }

    fn inherit(&self, link: &Link, address: IpAddr, is_there: bool) {
        let lease = FencedLease {
            link: link.clone(),
            end: Timestamp::ZERO,
            is_there,
            is_confirmed: false,
        };
        self.lock().entry(address).or_insert(lease);
    }

    fn confirm(&self, address: IpAddr) {
        if let Some(lease) = self.lock().get_mut(&address) {
            lease.is_confirmed = true;
        }
    }

    /// Forgets an address. Returns whether it may be in the fence.
    fn remove(&self, address: IpAddr) -> bool {
        let lease = self.lock().remove(&address);
        lease.is_some_and(|lease| lease.is_there)
    }

    /// Returns what is left of a lease by now.
    fn left(&self, address: IpAddr) -> Duration {
        let end = self.lock().get(&address).map(|lease| lease.end);
        end.map_or(Duration::ZERO, |end| end.since(clock::now()))
    }

    /// Returns all addresses, to be put into the fence. One whose
    /// lease is over may still be on its interface.
    fn all(&self) -> Vec<(Link, IpAddr)> {
        let mut leases = self.lock();
        let all = leases.iter_mut().map(|(address, lease)| {
            lease.is_there = true;
            (lease.link.clone(), *address)
        });
        all.collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<IpAddr, FencedLease>> {
        lock(&self.fenced)
    }
}

/// What the thread does.
struct Keeper<K> {
    kernel: Arc<K>,
    leases: Arc<Leases>,
    trouble: watch::Sender<Option<String>>,
    /// When to put the fence back again, if that has not worked.
    restore_at: Option<Instant>,
}

impl<K: KernelFence> Keeper<K> {
    async fn run(mut self, mut todo: mpsc::UnboundedReceiver<Change>) {
        loop {
            let broken = async {
                match self.restore_at {
                    Some(at) => sleep_until(at).await,
                    None => self.kernel.broken().await,
                }
            };
            tokio::select! {
                change = todo.recv() => match change {
                    Some(change) => self.carry_out(change),
                    None => return,
                },
                () = broken => self.restore(),
            }
        }
    }

    fn carry_out(&self, change: Change) {
        match change {
            Change::Hold(link, address, done) => {
                let held = self
                    .kernel
                    .hold(&link, address, &|| self.leases.left(address));
                let _ = done.send(held);
            }
            Change::Release(address, done) => {
                if let Err(error) = self.kernel.release(address) {
                    warn!(
                        %address,
                        error = %Chain(&error),
                        "this host may get no packets from the address for some seconds"
                    );
                }
                let _ = done.send(());
            }
        }
    }

    /// Puts the fence back after another program has removed it. Until that is done, only this process
    /// takes the addresses off in time.
    fn restore(&mut self) {
        let restored = self.kernel.restore(&[]).and_then(|()| self.hold_all());
        self.restore_at = restored.is_err().then(|| Instant::now() + RETRY_PAUSE);
        let Err(error) = restored else {
            self.keep_exempt_out();
            self.trouble.send_replace(None);
            return info!("somebody had removed the nftables table vip-elector, and it is back");
        };
        let is_news = self.trouble.borrow().is_none();
        let why = match error.is_permission() {
            // This thread has the capability.
            true => "another program owns a table of that name".to_owned(),
            false => why_not(&error),
        };
        if is_news {
            warn!(
                error = why,
                "somebody has removed the nftables table vip-elector, and it cannot be put back"
            );
        }
        self.trouble.send_replace(Some(format!(
            "somebody has removed the nftables table vip-elector, and it cannot be put back: {why}"
        )));
    }

    /// A saved ruleset has the addresses that were in the fence when it was saved. One that is fenced again meanwhile is
    /// put in by this thread, so after this.
    fn keep_exempt_out(&self) {
        let exempt = lock(&self.leases.exempt).clone();
        for address in exempt {
            if self.kernel.has(address).unwrap_or(true) {
                let _ = self.kernel.release(address);
            }
        }
    }

    /// Gives each address what is left of its lease at that moment, also if that fails for another one.
    fn hold_all(&self) -> Result<(), Error> {
        let hold = |(link, address)| {
            self.kernel
                .hold(&link, address, &|| self.leases.left(address))
        };
        Vec::from_iter(self.leases.all().into_iter().map(hold))
            .into_iter()
            .collect()
    }
}

#[cfg(test)]
mod tests;
