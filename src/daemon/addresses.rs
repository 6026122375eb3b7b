//! Runs the VIP task of one group for as long as something gives it orders.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use vip_core::election::peer::GroupId;
use vip_core::election::target::VipOrder;

use super::Error;
use super::reservations::AddressReservation;
use crate::clients;
use crate::config::Group;
use crate::driver::Link;
use crate::peers::socket::Listeners;
use crate::runtime::RuntimeDirectory;
use crate::runtime::address::AddressFile;
use crate::status::snapshot::Snapshot;
use crate::vip::conflict_monitor::MonitoredGroup;
use crate::vip::kernel::LinkKernel;
use crate::vip::shared_kernel::SharedKernel;
use crate::vip::task::{self, LeftOut};
use crate::vip::watchdog::Watched;

/// The addresses of one group, before their task runs.
pub(super) struct GroupAddresses {
    pub(super) group: Arc<Group>,
    /// What the lists of its clients call the group.
    pub(super) id: GroupId,
    /// `None` if this daemon does not manage the addresses. Then no task runs.
    pub(super) kernel: Option<Arc<SharedKernel>>,
    /// Whether the group has a watchdog, and with that a fence at every lock-delay.
    pub(super) is_watched: bool,
    /// The value of `address-lifetime`.
    pub(super) lifetime: Option<Duration>,
    pub(super) directory: RuntimeDirectory,
    pub(super) reservation: AddressReservation,
}

/// The addresses of one group, while their task runs.
pub(super) struct RunningAddresses {
    name: String,
    tasks: JoinSet<()>,
    reservation: AddressReservation,
}

impl GroupAddresses {
    /// Starts the VIP task with its first order. Returns the link to it, if there is one. `listeners` are the
    /// hosts that are told which clients this one has.
    pub(super) fn start(
        self,
        first: VipOrder,
        listeners: Option<Listeners>,
        left_out: LeftOut,
        snapshot_tx: &watch::Sender<Snapshot>,
    ) -> (RunningAddresses, Option<Link>) {
        let group = self.group;
        let name = group.name().to_owned();
        let mut tasks = JoinSet::new();
        let link = self.kernel.map(|shared| {
            let (mut orders, orders_seen) = watch::channel(first);
            let (reports, reports_seen) = watch::channel(None);
            let counters = Arc::clone(&snapshot_tx.borrow().about.address_counters);
            if self.is_watched {
                let watched = Watched {
                    addresses: group.addresses(),
                    fence: shared.fence.clone(),
                    orders: std::mem::replace(&mut orders, watch::Sender::new(first)),
                    reports: reports.clone(),
                    counters: Arc::clone(&counters),
                };
                tasks.spawn(watched.run(orders.subscribe()));
            }
            if let Some(clients) = &shared.clients {
                let of_group = clients::Group {
                    id: self.id,
                    listeners,
                    snapshot: snapshot_tx.subscribe(),
                };
                clients.set_addresses(of_group, group.addresses());
            }
            let monitored = MonitoredGroup {
                group: name.as_str().into(),
                counters: Arc::clone(&counters),
            };
            let kernels = group.vips.iter().cloned().map(|vip| {
                let (address, announcing) = (vip.address, vip.announcing);
                let file = AddressFile::of(&self.directory, &name, address);
                let kernel = LinkKernel::new(vip, Arc::clone(&shared), file, monitored.clone())
                    .with_lifetime(self.lifetime);
                let routes = group.routes.iter().filter(|(owner, _)| *owner == address);
                (
                    address,
                    announcing,
                    kernel.with_routes(routes.map(|(_, route)| route.clone())),
                )
            });
            let kernels = kernels.collect();
            let ends = task::Link {
                orders: orders_seen,
                reports,
                counters,
            };
            let (name, clock) = (name.clone(), shared.clock.clone());
            let turns = shared.add_turns.clone();
            let (fence, addresses) = (shared.fence.clone(), group.addresses());
            let task = async move {
                task::run(&name, kernels, turns, clock, ends, left_out).await;
                if let Some(fence) = fence {
                    fence.hand_back(&addresses).await;
                }
            };
            tasks.spawn_on(task, &shared.runtime);
            Link {
                orders,
                reports: reports_seen,
            }
        });
        let running = RunningAddresses {
            name,
            tasks,
            reservation: self.reservation,
        };
        (running, link)
    }
}

impl RunningAddresses {
    /// Runs `driver`, which must own the link, until it ends. Then waits until the addresses are off, frees
    /// them for other groups, and returns the driver's result.
    ///
    /// # Errors
    ///
    /// If the VIP task ends before the driver, or is aborted.
    pub(super) fn serve<F: Future<Output: Send> + Send + 'static>(
        self,
        driver: F,
    ) -> impl Future<Output = Result<F::Output, Error>> {
        let Self {
            name,
            mut tasks,
            reservation,
        } = self;
        // In a task of its own, an event of the driver polls nothing of what its callers wait for.
        let mut driving = JoinSet::new();
        driving.spawn(driver);
        async move {
            let ended = tokio::select! {
                biased;
                ended = driving.join_next() => ended,
                // The VIP task also ends because the driver has, but only after it.
                Some(_) = tasks.join_next() => None,
            };
            // Without the VIP task nothing is known about the address: it is better to start over.
            let Some(Ok(outcome)) = ended else {
                driving.shutdown().await;
                return Err(Error::Crashed(name));
            };
            // The driver's end has closed the order channel. The VIP task then removes the address,
            // if it is still there, and ends.
            while let Some(done) = tasks.join_next().await {
                if done.is_err() {
                    return Err(Error::Crashed(name));
                }
            }
            drop(reservation);
            Ok(outcome)
        }
    }
}
