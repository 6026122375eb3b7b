//! Runs the election of one group, which gives the orders for its addresses.

use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hasher};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::{Semaphore, oneshot, watch};
use tracing::warn;
use vip_base::clock::{self, BootClock};
use vip_base::lock::lock;
use vip_core::election::candidate::Contact;
use vip_core::election::health::Health;
use vip_core::election::machine::{Event, Options, Params};
use vip_core::election::note::PreviousSession;
use vip_core::election::status::{Occupant, Outcome};
use vip_core::vip::duplicates::Duplicates;
use vip_store::connection::ProvenLock;
use vip_store::session_name::session_name;

use super::Error;
use super::addresses::GroupAddresses;
use super::peer_network::GroupPeers;
use super::plan::GroupPlan;
use super::store::GroupStore;
use crate::config::Group;
use crate::driver::{self, Environment};
use crate::peers::wire::group_id;
use crate::runtime::session::SessionWriter;
use crate::status::counters::AddressCounters;
use crate::status::snapshot::Snapshot;
use crate::vip::duplicates::DuplicateWatch;
use crate::vip::probe::Prober;
use crate::wording;

/// Returns a random number. No other process, and no other group of this process, has the same one.
pub(super) fn random() -> u64 {
    RandomState::new().build_hasher().finish()
}

/// One group on this host, ready to run.
pub(super) struct GroupRuntime {
    pub(super) plan: GroupPlan,
    pub(super) addresses: GroupAddresses,
    /// How other hosts reach this one when the group begins, if they can.
    pub(super) first_contact: Option<Contact>,
    pub(super) peers: Option<GroupPeers>,
    pub(super) health: watch::Receiver<Health>,
    pub(super) store: GroupStore,
    pub(super) memory: Option<SessionWriter>,
    /// What the previous process on this host left of the group's session.
    pub(super) previous_session: PreviousSession,
    /// A random number of this process, which is part of its session names.
    pub(super) process: u64,
    pub(super) prober: Arc<Prober>,
    pub(super) clock: BootClock,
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
            plan,
            addresses,
            first_contact,
            peers,
            mut health,
            store,
            memory,
            previous_session: before,
            process,
            prober,
            clock,
            snapshot_tx,
            turns,
            lock,
        } = self;
        let group = plan.configured;
        let name = group.name().to_owned();
        let seed = random();
        let options = Options {
            first_contact,
            health: health.borrow_and_update().clone(),
            ..plan.options
        };
        let params = Params {
            terms: plan.terms,
            session_name: session_name(&name, &group.trigger_value, process, seed),
            group: group_id(&name),
            value: group.trigger_value.clone(),
            options,
            previous_session: before,
            proven: lock.proof.get().cloned(),
        };
        let listeners = peers.as_ref().map(GroupPeers::audience);
        let counters = Arc::clone(&snapshot_tx.borrow().about.address_counters);
        // The counters may outlast a reload that changes the addresses.
        *vip_base::lock::lock(&counters.duplicates) = Duplicates::default();
        let may_withhold = params.options.asks_before_adding && group.vips.len() > 1;
        let search = prober.old_holders.clone().filter(|_| may_withhold);
        let duplicates = search.map(|search| {
            let (group, counters) = (Arc::clone(&group), Arc::clone(&counters));
            Box::new(DuplicateWatch::new(
                search,
                group,
                counters,
                params.terms.lock_delay(),
            ))
        });
        let (addresses, link) =
            addresses.start(params.first_order(), listeners, duplicates, &snapshot_tx);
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
        let probes = Box::new(GroupProbes {
            prober,
            group,
            counters,
        });
        let driver = driver::run_with_probes(&name, params, plan.pacing, seed, world, Some(probes));
        addresses.serve(driver).map(move |outcome| match outcome? {
            Outcome::Stopped => Ok(()),
            Outcome::SessionLeft => {
                warn!(
                    group = name,
                    "{} did not take the session back; it ends with its ttl",
                    wording::store().name
                );
                Ok(())
            }
            Outcome::NotALock(found) => Err(Error::NotALock(wording::aimed(&found.message))),
        })
    }
}

struct GroupProbes {
    prober: Arc<Prober>,
    group: Arc<Group>,
    counters: Arc<AddressCounters>,
}

impl driver::Probes for GroupProbes {
    fn occupant(&self, is_urgent: bool) -> BoxFuture<'static, Option<Occupant>> {
        let (prober, group) = (Arc::clone(&self.prober), Arc::clone(&self.group));
        Box::pin(async move { prober.occupant(&group, is_urgent).await })
    }

    fn old_holder(
        &self,
        hosts: Option<Vec<IpAddr>>,
        met: Option<Vec<IpAddr>>,
        last: Option<Occupant>,
    ) -> BoxFuture<'static, Event> {
        let (prober, group) = (Arc::clone(&self.prober), Arc::clone(&self.group));
        let counters = Arc::clone(&self.counters);
        Box::pin(async move {
            let (asked_at, found) = match (&prober.old_holders, met) {
                (Some(search), Some(mut met)) => {
                    met.extend(lock(&counters.host_addresses).iter());
                    met.sort();
                    met.dedup();
                    let (asked_at, replies) = search.survey(&group.vips, &met, last).await;
                    let mut duplicates = lock(&counters.duplicates);
                    (asked_at, duplicates.before_lock(&replies, hosts.is_none()))
                }
                (Some(search), None) => search.ask(&group.vips, hosts.as_deref(), last).await,
                (None, _) => (clock::now(), None),
            };
            Event::HolderAnswer { asked_at, found }
        })
    }

    fn look_for_address(&self) -> (Option<Duration>, bool) {
        self.prober.look_for_address(&self.group)
    }
}
