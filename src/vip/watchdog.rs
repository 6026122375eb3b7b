//! Driver: stands between a group's election and its VIP task, and does what cannot wait for the kernel.
//! [`vip_core::vip::watchdog`] has the argument.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;
use vip_base::clock;
use vip_base::lock::lock;
use vip_core::election::target::{VipOrder, VipReport, VipTarget};
use vip_core::election::time::Timestamp;
use vip_core::vip::reconcile::Step;
use vip_core::vip::watchdog::{Watchdog, mute_at};

use crate::status::counters::AddressCounters;
use crate::vip::fence::AddressFence;

/// The longest pause between two renewals. The fence's steps are coarse for a long lease, and none is as long as the longest.
const RENEWAL_PAUSE: Duration = Duration::from_secs(1);

/// The addresses of one group, and the way to their task.
pub(crate) struct Watched {
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) fence: Option<Arc<AddressFence>>,
    pub(crate) orders: watch::Sender<VipOrder>,
    pub(crate) reports: watch::Sender<Option<VipReport>>,
    pub(crate) counters: Arc<AddressCounters>,
}

impl Watched {
    /// Gives each order to the fence and then to the VIP task, until the driver is gone.
    pub(crate) async fn run(self, mut orders: watch::Receiver<VipOrder>) {
        let mut watchdog = Watchdog::default();
        loop {
            let order = *orders.borrow_and_update();
            let is_done = mute_at(&order).is_some_and(|end| self.mute_at(end));
            // To wake the other thread costs more than the renewal. It wakes by itself before the last lease that it knows ends.
            self.orders.send_if_modified(|last| {
                let last = std::mem::replace(last, order);
                last.version != order.version || last != order && !is_done
            });
            self.reports.send_if_modified(|last| {
                let step = *lock(&self.counters.step);
                // The neighbours get the time that was configured for them.
                if step == Some(Step::Ask) {
                    watchdog = Watchdog::default();
                }
                let is_adding = matches!(step, Some(Step::Add { .. }));
                let overdue = watchdog.check(clock::now(), &order, last.as_ref(), is_adding);
                overdue.is_some() && std::mem::replace(last, overdue) != *last
            });
            let changed = match order.target {
                VipTarget::HeldUntil(_) => timeout(RENEWAL_PAUSE, orders.changed())
                    .await
                    .unwrap_or(Ok(())),
                VipTarget::Absent | VipTarget::Kept => orders.changed().await,
            };
            if changed.is_err() {
                self.mute_at(Timestamp::ZERO);
                return;
            }
        }
    }

    /// Returns whether the addresses need nothing else for that.
    fn mute_at(&self, end: Timestamp) -> bool {
        let Some(fence) = &self.fence else {
            return false;
        };
        let mut is_done = true;
        for address in &self.addresses {
            is_done &= fence.order(*address, end);
        }
        is_done
    }
}
