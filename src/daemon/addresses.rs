//! Runs the task that adds and removes one group's VIPs (the VIP task) for as long as the group's
//! driver runs.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;
use vip_core::election::peer::GroupId;
use vip_core::election::target::DesiredVipState;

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

/// Everything that is needed to start the task that adds and removes one group's VIPs.
pub(super) struct GroupAddresses {
    pub(super) group: Arc<Group>,
    /// Identifies the group in the lists of client connections that hosts exchange.
    pub(super) id: GroupId,
    /// Access to the kernel. `None` if this daemon does not manage the VIPs, in which case no task
    /// is started.
    pub(super) kernel: Option<Arc<SharedKernel>>,
    /// Whether to run the watchdog task, which passes the end of the lease to the nftables rules
    /// that then mute the VIPs. If set, the task runs regardless of the lock-delay.
    pub(super) is_watched: bool,
    /// The value of the option `address-lifetime`, if it is set.
    pub(super) lifetime: Option<Duration>,
    pub(super) directory: RuntimeDirectory,
    pub(super) reservation: AddressReservation,
}

/// The running tasks that manage one group's VIPs, and the group's reservation of those VIPs.
pub(super) struct RunningAddresses {
    name: String,
    tasks: JoinSet<()>,
    reservation: AddressReservation,
}

impl GroupAddresses {
    /// Starts the task that adds and removes the VIPs, with `first` as its initial desired state.
    ///
    /// Also returns the channels to that task, or `None` if this daemon manages no VIPs.
    /// `listeners` are the hosts that receive the list of this host's client connections.
    pub(super) fn start(
        self,
        first: DesiredVipState,
        listeners: Option<Listeners>,
        left_out: LeftOut,
        snapshot_tx: &watch::Sender<Snapshot>,
    ) -> (RunningAddresses, Option<Link>) {
        let group = self.group;
        let name = group.name().to_owned();
        let mut tasks = JoinSet::new();
        let link = self.kernel.map(|shared| {
            let (mut desired_tx, desired_rx) = watch::channel(first);
            let (reports, reports_rx) = watch::channel(None);
            let counters = Arc::clone(&snapshot_tx.borrow().about.address_counters);
            if self.is_watched {
                let watched = Watched {
                    addresses: group.addresses(),
                    fence: shared.fence.clone(),
                    desired_tx: std::mem::replace(&mut desired_tx, watch::Sender::new(first)),
                    reports: reports.clone(),
                    counters: Arc::clone(&counters),
                };
                tasks.spawn(watched.run(desired_tx.subscribe()));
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
                desired_rx,
                reports,
                counters,
            };
            let (name, clock) = (name.clone(), shared.clock.clone());
            let permits = shared.add_permits.clone();
            let (fence, addresses) = (shared.fence.clone(), group.addresses());
            let task = async move {
                task::run(&name, kernels, permits, clock, ends, left_out).await;
                if let Some(fence) = fence {
                    fence.untrack(&addresses).await;
                }
            };
            tasks.spawn_on(task, &shared.runtime);
            Link {
                desired_tx,
                reports: reports_rx,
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
    /// Runs `driver` to completion, waits until the VIPs are removed, releases their reservation,
    /// and returns the driver's result.
    ///
    /// `driver` must own the channels to the VIP task, because that task ends when they close.
    ///
    /// # Errors
    ///
    /// Fails if the VIP task ends before the driver, or is aborted.
    pub(super) fn serve<F: Future<Output: Send> + Send + 'static>(
        self,
        driver: F,
    ) -> impl Future<Output = Result<F::Output, Error>> {
        let Self {
            name,
            mut tasks,
            reservation,
        } = self;
        // Spawn the driver as its own task, so that its wakeups do not also poll the other futures
        // that our callers are waiting on.
        let mut driving = JoinSet::new();
        driving.spawn(driver);
        async move {
            let ended = tokio::select! {
                biased;
                ended = driving.join_next() => ended,
                // A VIP task has ended before the driver, which is a failure. In a normal shutdown
                // the driver ends first.
                Some(_) = tasks.join_next() => None,
            };
            // Without the VIP task, the state of the VIPs is unknown, so fail and let the group be
            // restarted.
            let Some(Ok(outcome)) = ended else {
                driving.shutdown().await;
                return Err(Error::Crashed(name));
            };
            // The driver has dropped its channel to the VIP task, which now removes any remaining
            // VIPs and ends.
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
