//! Runs one group's election, together with the task that adds and removes the group's VIPs
//! accordingly.

use std::collections::hash_map::RandomState;
use std::hash::{BuildHasher, Hasher};
use std::sync::{Arc, Mutex};

use futures_util::FutureExt;
use tokio::sync::{Semaphore, oneshot, watch};
use tracing::warn;
use vip_base::clock::BootClock;
use vip_core::election::candidate::Contact;
use vip_core::election::health::Health;
use vip_core::election::machine::new_addresses::NewAddressCheck;
use vip_core::election::machine::{Options, Params};
use vip_core::election::session_record::PreviousSession;
use vip_core::election::status::Outcome;
use vip_core::vip::other_machines::OtherMachines;
use vip_store::connection::LockToConfirm;
use vip_store::session_name::session_name;

use super::Error;
use super::addresses::GroupAddresses;
use super::peer_network::GroupPeers;
use super::plan::GroupPlan;
use super::probes::GroupProbes;
use super::store::GroupStore;
use crate::driver::{self, Environment};
use crate::hooks::before::BeforeHooks;
use crate::peers::wire::group_id;
use crate::runtime::session::SessionWriter;
use crate::status::checks::Checks;
use crate::status::snapshot::Snapshot;
use crate::vip::probe::Prober;
use crate::vip::task::LeftOut;
use crate::wording;

/// Returns a random number that is, in practice, unique across processes and groups.
pub(super) fn random() -> u64 {
    RandomState::new().build_hasher().finish()
}

/// One group on this host, ready to run.
pub(super) struct GroupRuntime {
    pub(super) plan: GroupPlan,
    pub(super) addresses: GroupAddresses,
    /// The address and secret with which other hosts can reach this one when the group starts.
    /// `None` if they cannot.
    pub(super) first_contact: Option<Contact>,
    pub(super) peers: Option<GroupPeers>,
    pub(super) health: watch::Receiver<Health>,
    pub(super) store: GroupStore,
    pub(super) memory: Option<SessionWriter>,
    /// The state of the group's session as left by the previous process on this host.
    pub(super) previous_session: PreviousSession,
    /// A random ID of this process, which is part of its session names.
    pub(super) process: u64,
    pub(super) prober: Arc<Prober>,
    pub(super) host_checks: watch::Receiver<Arc<Checks>>,
    pub(super) new_address_check: NewAddressCheck,
    pub(super) clock: BootClock,
    pub(super) snapshot_tx: watch::Sender<Snapshot>,
    /// Limits the number of concurrent handovers across all groups of the process.
    pub(super) handover_permits: Arc<Semaphore>,
    /// Receives the result of an early read of the group's lock, made while other groups are still
    /// being prepared. A result is stored only if the lock is abandoned (free, but not cleanly
    /// released). The election then counts the lock-delay from that read, and so can take the lock
    /// sooner.
    pub(super) lock: LockToConfirm,
}

impl GroupRuntime {
    /// Runs the group until `stopping` fires and its VIPs, lock and session are released, or until
    /// an error occurs.
    pub(super) fn run(
        mut self,
        hooks: BeforeHooks,
        stopping: oneshot::Receiver<()>,
    ) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        let (plan, peers, snapshot_tx) = (self.plan, self.peers, self.snapshot_tx);
        let group = plan.configured;
        let name = group.name().to_owned();
        let seed = random();
        let options = Options {
            first_contact: self.first_contact,
            health: self.health.borrow_and_update().clone(),
            has_long_lifetime: self.addresses.lifetime.is_some(),
            ..plan.options
        };
        let params = Params {
            lease_params: plan.lease_params,
            session_name: session_name(&name, &group.trigger_value, self.process, seed),
            group: group_id(&name),
            value: group.trigger_value.clone(),
            options,
            pacing: plan.pacing,
            nouns: &wording::store().core,
            previous_session: self.previous_session,
            confirmed_lock: self.lock.confirmation.get().cloned(),
        };
        let listeners = peers.as_ref().map(GroupPeers::audience);
        let should_probe = params.options.probes_before_adding;
        let others = Arc::new(Mutex::new(OtherMachines::new(
            group.addresses(),
            should_probe,
        )));
        snapshot_tx.send_if_modified(|snapshot| {
            snapshot.others = Arc::clone(&others);
            snapshot.waits_for_new_addresses = !group.vips.is_empty();
            false
        });
        let probes = Box::new(GroupProbes {
            prober: self.prober,
            host_checks: self.host_checks,
            group,
            others,
            withheld_changed: Arc::default(),
            new_address_check: self.new_address_check,
            host_macs: Arc::default(),
            answers: peers.as_ref().and_then(GroupPeers::leader_watch),
        });
        let left_out = LeftOut {
            others: Arc::clone(&probes.others),
            withheld_changed: Arc::clone(&probes.withheld_changed),
            duplicates: probes.duplicate_watch(params.lease_params.lock_delay()),
        };
        let (addresses, desired) = (self.addresses, params.first_desired_state());
        let (addresses, link) = addresses.start(desired, listeners, left_out, &snapshot_tx);
        let world = Environment {
            store: Arc::new(self.store),
            clock: self.clock,
            memory: self.memory,
            link,
            peers,
            health: self.health,
            hooks,
            stop: stopping,
            snapshot_tx,
            handover_permits: self.handover_permits,
        };
        let driver = driver::run(&name, params, seed, world, Some(probes));
        addresses.serve(driver).map(move |outcome| match outcome? {
            Outcome::Stopped => Ok(()),
            Outcome::SessionLeft => {
                warn!(
                    group = name,
                    "{} did not confirm that the session was destroyed; the session expires after \
                     its ttl",
                    wording::store().title
                );
                Ok(())
            }
            Outcome::NotALock(found) => Err(Error::NotALock(wording::with_current_endpoints(
                &found.message,
            ))),
        })
    }
}
