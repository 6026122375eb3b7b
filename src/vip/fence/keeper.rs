//! Applier: the thread that maintains the fence, the nftables rules that drop a VIP's packets once
//! its lease expires. It recreates the rules if another program deletes them.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until};
use tracing::{info, warn};
use vip_base::error_chain::Chain;
use vip_base::lock::lock;
use vip_netlink::{Error, Link};

use super::leases::{Leases, Stage};
use super::{KernelFence, why_not};

/// The retry delay after a failed attempt to restore the fence.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

const REMOVED: &str = "another program removed the nftables table vip-elector";

/// A request to the fence thread. Requests are processed in order.
pub(super) enum Change {
    Hold(Link, IpAddr, Option<oneshot::Sender<Result<(), Error>>>),
    Release(IpAddr),
    Restore,
    /// Signals the sender once all earlier requests have been processed.
    Flush(oneshot::Sender<()>),
}

pub(super) struct Keeper<K> {
    pub(super) kernel: Arc<K>,
    pub(super) leases: Arc<Mutex<Leases>>,
    pub(super) problem: watch::Sender<Option<String>>,
    /// When to retry restoring the fence; `None` unless the last attempt failed.
    pub(super) restore_at: Option<Instant>,
}

/// Reports on `problem` that the fence is missing. Returns true unless that was already reported.
pub(super) fn report_missing(problem: &watch::Sender<Option<String>>) -> bool {
    problem.send_if_modified(|problem| {
        let is_new_problem = problem.is_none();
        problem.get_or_insert_with(|| format!("{REMOVED}; restoring it"));
        is_new_problem
    })
}

impl<K: KernelFence> Keeper<K> {
    pub(super) async fn run(mut self, mut todo: mpsc::UnboundedReceiver<Change>) {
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

    fn carry_out(&mut self, change: Change) {
        match change {
            Change::Hold(link, address, done) => {
                let held = self.hold(&link, address).or_else(|error| {
                    self.restore();
                    self.restore_at.map_or(Ok(()), |_| Err(error))
                });
                if let Some(done) = done {
                    let _ = done.send(held);
                }
            }
            Change::Release(address) => {
                if let Err(error) = self.kernel.release(address) {
                    warn!(
                        %address,
                        error = %Chain(&error),
                        "the VIP stays muted by the nftables fence on this host, even if another \
                         program adds it; run `vip-elector doctor`"
                    );
                }
            }
            Change::Restore if self.problem.borrow().is_none() => {}
            Change::Restore => self.restore(),
            Change::Flush(done) => drop(done.send(())),
        }
    }

    /// Recreates our nftables rules after another program has removed them. Until that succeeds,
    /// the kernel does not drop the packets of a VIP whose lease has expired, so only this process
    /// can stop the VIP in time.
    fn restore(&mut self) {
        report_missing(&self.problem);
        let restored = self.kernel.restore(&[]).and_then(|()| self.hold_all());
        self.restore_at = restored.is_err().then(|| Instant::now() + RETRY_PAUSE);
        let had_failed = std::mem::replace(&mut lock(&self.leases).has_failed, restored.is_err());
        let Err(error) = restored else {
            self.keep_exempt_out();
            self.problem.send_replace(None);
            return info!(
                "restored the nftables table vip-elector, which another program had removed"
            );
        };
        let why = match error.is_permission() {
            // This thread has `CAP_NET_ADMIN`, so a permission error means that another program
            // owns the table.
            true => "another program owns a table of that name".to_owned(),
            false => why_not(&error),
        };
        if !had_failed {
            warn!(
                error = why,
                "another program removed the nftables table vip-elector, and it cannot be restored"
            );
        }
        self.problem
            .send_replace(Some(format!("{REMOVED}, and it cannot be restored: {why}")));
    }

    /// Deletes the nftables entries of the VIPs in `exempt`, whose packets must not be dropped. A
    /// firewall reload may have brought those entries back from a saved ruleset.
    ///
    /// If one of these VIPs needs an entry again meanwhile, it still gets one: this same thread
    /// adds it, after the deletion.
    fn keep_exempt_out(&self) {
        let exempt = lock(&self.leases).exempt.clone();
        for address in exempt {
            let _ = self.kernel.release(address);
        }
    }

    /// Writes an nftables entry for every tracked VIP, which lets its packets pass until its lease
    /// expires. Continues after errors.
    ///
    /// A VIP whose lease has already expired needs an entry too, since it may still be on its
    /// interface.
    fn hold_all(&self) -> Result<(), Error> {
        let all = Vec::from_iter(
            lock(&self.leases)
                .fenced
                .iter_mut()
                .map(|(address, lease)| {
                    lease.reach(Stage::Requested);
                    (lease.link.clone(), *address)
                }),
        );
        let held = all.iter().map(|(link, address)| self.hold(link, *address));
        Vec::from_iter(held).into_iter().collect()
    }

    fn hold(&self, link: &Link, address: IpAddr) -> Result<(), Error> {
        self.kernel
            .hold(link, address, &|| lock(&self.leases).left(address))?;
        if let Some(lease) = lock(&self.leases).fenced.get_mut(&address) {
            lease.is_pinned = true;
        }
        Ok(())
    }
}
