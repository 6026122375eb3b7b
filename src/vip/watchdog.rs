//! Driver: passes a group's desired VIP state from the election to the task that adds and removes
//! the VIPs.
//!
//! It also writes each lease's end to the fence, the nftables rules that drop a VIP's packets after
//! that time. This cannot be left to the VIP task, which may be blocked in the kernel. See
//! [`vip_core::vip::watchdog`] for the rationale.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;
use vip_base::clock;
use vip_base::lock::lock;
use vip_core::election::target::{DesiredVipState, VipReport, VipTarget};
use vip_core::election::time::Timestamp;
use vip_core::vip::reconcile::Step;
use vip_core::vip::watchdog::{Watchdog, mute_at};

use crate::status::counters::AddressCounters;
use crate::vip::fence::AddressFence;

/// The remaining lease time is written to nftables at least this often, even if the lease has not
/// changed.
///
/// Our nftables rules support only a fixed list of timeouts, up to 15 s, so the remaining time is
/// rounded down. Without another write, nftables could drop the VIP's packets before the lease has
/// expired.
const RENEWAL_PAUSE: Duration = Duration::from_secs(1);

/// A group's VIPs, with the fence and the channels to and from its VIP task.
pub(crate) struct Watched {
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) fence: Option<Arc<AddressFence>>,
    pub(crate) desired_tx: watch::Sender<DesiredVipState>,
    pub(crate) reports: watch::Sender<Option<VipReport>>,
    pub(crate) counters: Arc<AddressCounters>,
}

impl Watched {
    /// Applies each new desired state to the fence, and forwards it to the VIP task, until the
    /// driver exits.
    pub(crate) async fn run(self, mut desired_rx: watch::Receiver<DesiredVipState>) {
        let mut watchdog = Watchdog::default();
        loop {
            let desired = *desired_rx.borrow_and_update();
            let is_done = mute_at(&desired).is_some_and(|end| self.mute_at(end));
            // Publish the new desired state to the task that manages the VIPs. Do not wake that
            // task if the lease was merely extended and nftables already has the new expiry, since
            // waking it would cost more than the nftables update did. The task still wakes in time,
            // because it has set a timer for before the old expiry.
            self.desired_tx.send_if_modified(|last| {
                let last = std::mem::replace(last, desired);
                last.version != desired.version || last != desired && !is_done
            });
            self.reports.send_if_modified(|last| {
                let step = *lock(&self.counters.step);
                // The watchdog reports a VIP task that seems stuck. Reset it while the task probes
                // for an address conflict, because that may take the whole configured timeout.
                if step == Some(Step::Probe) {
                    watchdog = Watchdog::default();
                }
                let is_adding = matches!(step, Some(Step::Add { .. }));
                let overdue = watchdog.check(clock::now(), &desired, last.as_ref(), is_adding);
                overdue.is_some() && std::mem::replace(last, overdue) != *last
            });
            let changed = match desired.target {
                VipTarget::HeldUntil(_) => timeout(RENEWAL_PAUSE, desired_rx.changed())
                    .await
                    .unwrap_or(Ok(())),
                VipTarget::Absent | VipTarget::Kept => desired_rx.changed().await,
            };
            if changed.is_err() {
                self.mute_at(Timestamp::ZERO);
                return;
            }
        }
    }

    /// Tells nftables to start dropping the packets of all the group's VIPs at the time `end`.
    ///
    /// Returns true if nothing else needs to be done. Returns false if the task that manages the
    /// VIPs must be woken: this group does not use the fence, setting the deadline failed, or a
    /// VIP's `valid_lft` needs a refresh.
    fn mute_at(&self, end: Timestamp) -> bool {
        let Some(fence) = &self.fence else {
            return false;
        };
        let mut is_done = true;
        for address in &self.addresses {
            is_done &= fence.set_deadline(*address, end);
        }
        is_done
    }
}
