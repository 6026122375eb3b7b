//! Wires the driver and the VIP task of one group together.

use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hasher};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::task::JoinSet;
use tracing::warn;
use vip_base::clock::BootClock;
use vip_core::election::health::Health;
use vip_core::election::lease::LeaseTerms;
use vip_core::election::machine::{Options, Params};
use vip_core::election::note::PreviousSession;
use vip_core::election::status::{Occupant, Outcome};
use vip_store::connection::ProvenLock;
use vip_store::session_name::session_name;

use super::Error;
use super::peer_network::GroupPeers;
use super::reservations::AddressReservation;
use super::store::GroupStore;
use crate::clients;
use crate::config::Group;
use crate::driver::{self, Environment};
use crate::peers::wire::group_id;
use crate::runtime::RuntimeDirectory;
use crate::runtime::address::AddressFile;
use crate::runtime::session::SessionWriter;
use crate::status::snapshot::Snapshot;
use crate::vip::conflict_monitor::MonitoredGroup;
use crate::vip::kernel::LinkKernel;
use crate::vip::probe::Prober;
use crate::vip::shared_kernel::SharedKernel;
use crate::vip::task;

/// Returns a random number. No other process, and no other group of this process, has the same one.
pub(super) fn random() -> u64 {
    RandomState::new().build_hasher().finish()
}

/// One group on this host, ready to run.
pub(super) struct GroupRuntime {
    pub(super) group: Arc<Group>,
    pub(super) terms: LeaseTerms,
    pub(super) options: Options,
    pub(super) peers: Option<GroupPeers>,
    pub(super) health: watch::Receiver<Health>,
    pub(super) store: GroupStore,
    pub(super) memory: Option<SessionWriter>,
    /// What the previous process on this host left of the group's session.
    pub(super) previous_session: PreviousSession,
    /// A random number of this process, which is part of its session names.
    pub(super) process: u64,
    pub(super) directory: RuntimeDirectory,
    pub(super) kernel: Option<Arc<SharedKernel>>,
    pub(super) prober: Arc<Prober>,
    pub(super) clock: BootClock,
    pub(super) reservation: AddressReservation,
    pub(super) snapshot_tx: watch::Sender<Snapshot>,
    /// Permits to give up locks, shared by all groups of the process.
    pub(super) turns: Arc<Semaphore>,
    /// The group's lock. It may be looked at while the group waits for its turn to run.
    pub(super) lock: ProvenLock,
}

impl GroupRuntime {
    /// Runs until the group has been asked to stop and has released everything, or until an error.
    pub(super) fn run(
        self,
        stopping: oneshot::Receiver<()>,
    ) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        let Self {
            group,
            terms,
            mut options,
            peers,
            mut health,
            store,
            memory,
            previous_session: before,
            process,
            directory,
            kernel: shared,
            prober,
            clock,
            reservation,
            snapshot_tx,
            turns,
            lock,
        } = self;
        let name = group.name().to_owned();
        let seed = random();
        options.health = health.borrow_and_update().clone();
        let params = Params {
            terms,
            session_name: session_name(&name, &group.trigger_value, process, seed),
            group: group_id(&name),
            value: group.trigger_value.clone(),
            options,
            previous_session: before,
            proven: lock.proof.get().cloned(),
        };
        let mut tasks = JoinSet::new();
        let link = match shared {
            Some(shared) => {
                let (orders, orders_seen) = watch::channel(params.first_order());
                let (reports, reports_seen) = watch::channel(None);
                if let Some(clients) = &shared.clients {
                    let of_group = clients::Group {
                        id: params.group,
                        listeners: peers.as_ref().map(GroupPeers::audience),
                        snapshot: snapshot_tx.subscribe(),
                    };
                    clients.set_addresses(of_group, group.addresses());
                }
                let counters = Arc::clone(&snapshot_tx.borrow().about.address_counters);
                let of = name.as_str().into();
                let monitored = MonitoredGroup {
                    group: of,
                    counters,
                };
                let kernels = group.vips.iter().cloned().map(|vip| {
                    let (address, announcing) = (vip.address, vip.announcing);
                    let shared = Arc::clone(&shared);
                    let file = AddressFile::of(&directory, &name, address);
                    let kernel = LinkKernel::new(vip, shared, file, monitored.clone());
                    (address, announcing, kernel)
                });
                let kernels = kernels.collect();
                let ends = task::Link {
                    orders: orders_seen,
                    reports,
                    counters: Arc::clone(&snapshot_tx.borrow().about.address_counters),
                };
                let (name, clock) = (name.clone(), shared.clock.clone());
                let turns = shared.add_turns.clone();
                let task = async move { task::run(&name, kernels, turns, clock, ends).await };
                tasks.spawn_on(task, &shared.runtime);
                Some(driver::Link {
                    orders,
                    reports: reports_seen,
                })
            }
            None => None,
        };
        let world = Environment {
            store: Arc::new(store),
            clock,
            memory,
            link,
            peers,
            health,
            stop: stopping,
            snapshot_tx,
            turns,
        };
        let probes = Box::new(GroupProbes { prober, group });
        let mut driver = Box::pin(driver::run_with_probes(
            &name,
            params,
            seed,
            world,
            Some(probes),
        ));
        async move {
            let outcome = tokio::select! {
                outcome = &mut driver => outcome,
                // Without the VIP task nothing is known about the address: it is better to start
                // over.
                Some(_) = tasks.join_next() => return Err(Error::Crashed(name)),
            };
            // Dropping the driver closes the order channel. The VIP task then removes the address,
            // if it is still there, and ends.
            drop(driver);
            while let Some(done) = tasks.join_next().await {
                if done.is_err() {
                    return Err(Error::Crashed(name));
                }
            }
            drop(reservation);
            match outcome {
                Outcome::Stopped => Ok(()),
                Outcome::SessionLeft => {
                    warn!(
                        group = name,
                        "consul did not take the session back; it ends with its ttl"
                    );
                    Ok(())
                }
                Outcome::NotALock(found) => Err(Error::NotALock(found.message.clone())),
            }
        }
    }
}

struct GroupProbes {
    prober: Arc<Prober>,
    group: Arc<Group>,
}

impl driver::Probes for GroupProbes {
    fn occupant(&self, is_urgent: bool) -> BoxFuture<'static, Option<Occupant>> {
        let (prober, group) = (Arc::clone(&self.prober), Arc::clone(&self.group));
        Box::pin(async move { prober.occupant(&group, is_urgent).await })
    }

    fn look_for_address(&self) -> (Option<Duration>, bool) {
        self.prober.look_for_address(&self.group)
    }
}
