//! Holds the resources that all groups of the process share, and builds each group's runtime from
//! them.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, Once};

use tokio::sync::{Notify, Semaphore, watch};
use tracing::{info, warn};
use vip_base::clock::BootClock;
use vip_base::lock::lock;
use vip_core::election::machine::new_addresses::NewAddressCheck;
use vip_core::election::pacing::Pacing;
use vip_core::election::session::SessionId;
use vip_core::election::session_record::PreviousSession;
use vip_core::election::voters::MachineId;
use vip_core::sharing::{CHANGES, OPERATIONS};
use vip_store::connection::{Connection, LockToConfirm, Published};

use super::active_config::Newest;
use super::addresses::GroupAddresses;
use super::group_runtime::GroupRuntime;
use super::instance_lock::HostLocks;
use super::peer_network::PeerNetwork;
use super::plan::{GroupPlan, Host, Scale, session_settings};
use super::reservations::{AddressReservation, AddressReservations};
use super::store::StoreConnection;
use super::{Error, setup};
use crate::config::{Config, Group};
use crate::health::GroupHealths;
use crate::history::Histories;
use crate::logging::code;
use crate::peers::wire::group_id;
use crate::runtime::RuntimeDirectory;
use crate::runtime::disk::Disk;
use crate::runtime::secret::SecretFile;
use crate::runtime::session::{LastRecord, SessionFile, SessionWriter};
use crate::status::checks::Checks;
use crate::status::snapshot::Snapshot;
use crate::status::socket::StatusSocket;
use crate::vip::probe::Prober;
use crate::vip::shared_kernel::SharedKernel;

/// The maximum number of groups in a process that hand over their locks concurrently. The other
/// groups keep leading meanwhile, so each VIP is down only during its own handover.
///
/// The limit is the number of handovers that fit into the store transactions that may be in flight
/// at once. Each handover takes four operations: check the successor's entry, release the lock,
/// lock the key for the successor, and delete our own entry.
pub(super) const HANDOVERS: usize = CHANGES * (OPERATIONS / 4);

/// The resources that all groups of the process share: those that a reload never replaces, and
/// channels that deliver updates to every group.
pub(super) struct ProcessContext {
    /// The configuration at startup. Read only those settings from it that a reload cannot change.
    pub(super) config: Config,
    pub(super) newest: Newest,
    pub(super) directory: RuntimeDirectory,
    pub(super) disk: Disk,
    /// The sessions that the previous process also used for groups that are no longer configured.
    /// No group may adopt them.
    pub(super) orphaned_sessions: BTreeSet<SessionId>,
    pub(super) store: StoreConnection,
    /// A random ID of this process, which is part of its session names.
    pub(super) process: u64,
    /// This machine's ID, which hosts need in order to extend each other's leases during a store
    /// outage (vouching). `None` if that feature is disabled or the machine has no ID.
    pub(super) machine: Option<MachineId>,
    pub(super) kernel: Option<Arc<SharedKernel>>,
    pub(super) prober: Arc<Prober>,
    /// The results of the daemon's periodic checks of this host.
    pub(super) host_checks: watch::Receiver<Arc<Checks>>,
    pub(super) clock: BootClock,
    pub(super) peer_network: PeerNetwork,
    pub(super) healths: GroupHealths,
    pub(super) histories: Arc<Histories>,
    /// Wakes the task that writes this host's reports to the store.
    pub(super) report_due: Arc<Notify>,
    pub(super) reservations: AddressReservations,
    /// The locks that exclude other vip-elector processes on this host. `None` if they are
    /// unavailable.
    pub(super) presence: Option<Arc<HostLocks>>,
    pub(super) socket: StatusSocket,
    /// The timing parameters that depend on the number of groups in the latest configuration.
    pub(super) scale: Mutex<Scale>,
    /// Limits the number of concurrent handovers to [`HANDOVERS`].
    pub(super) handover_permits: Arc<Semaphore>,
    /// Limits the warning about a raised lock-delay to one per process.
    pub(super) lock_delay_warning: Once,
}

impl ProcessContext {
    /// Updates the timing parameters for the groups of `config`. Call this before starting any of
    /// them.
    pub(super) fn expect_groups(&self, config: &Config) {
        let mut scale = lock(&self.scale);
        *scale = Scale::of(config, Some(&scale));
        if self.machine.is_some() && scale.pacing.vouches {
            self.healths.expect_vouching();
        }
    }

    /// Returns the intervals and limits for a group that starts now, which depend on the number of
    /// groups.
    pub(super) fn pacing(&self) -> Arc<Pacing> {
        Arc::clone(&lock(&self.scale).pacing)
    }

    /// Computes the lease parameters and election options for a group that starts now.
    pub(super) fn plan(&self, group: &Arc<Group>) -> GroupPlan {
        GroupPlan::new(self.host(), &lock(&self.scale), group)
    }

    /// Creates a group's runtime without starting it. The runtime publishes its state through
    /// `snapshot_tx`.
    ///
    /// `last` is what the previous process saved on disk about its session. It is `None` if this
    /// process does not hold the group's lock file; the runtime then saves no state to disk.
    pub(super) async fn create_group_runtime(
        &self,
        plan: GroupPlan,
        reservation: AddressReservation,
        last: Option<LastRecord>,
        snapshot_tx: &watch::Sender<Snapshot>,
    ) -> Result<GroupRuntime, Error> {
        let secret = match last {
            // Load or create the secret that signs the heartbeats to this host and its replies to
            // them. Keep it on disk only if vouching is enabled, in which those replies let a
            // leader keep the VIP. The leader can then still verify them after this daemon
            // restarts.
            Some(_) if plan.options.machine.is_some() => {
                let file = SecretFile::of(&self.directory, plan.group.name());
                self.disk.run(move || file.get()).await.flatten()
            }
            Some(_) | None => None,
        };
        let (plan, before) = match &last {
            Some(last) => self.resume(plan, last)?,
            None => (plan, PreviousSession::Nothing),
        };
        let (group, lease_params) = (&plan.group, plan.lease_params);
        snapshot_tx.send_if_modified(|seen| {
            seen.moves.report_to(&self.histories);
            std::mem::replace(&mut seen.about.lease_params, lease_params) != lease_params
        });
        let peers = self.peer_network.of(group, secret, &plan.pacing).await;
        let contact = match &peers {
            Some(peers) => peers.contact(),
            None => watch::channel(None).1,
        };
        let first_contact = *contact.borrow();
        self.log_start(&plan);
        let (seen, role) = (snapshot_tx.subscribe(), snapshot_tx.subscribe());
        let memory = match last {
            Some(_) => Some(SessionWriter {
                file: self.session_file(group, session_settings(&self.config, group))?,
                disk: self.disk.clone(),
            }),
            None => None,
        };
        let published = Published {
            addresses: plan.options.addresses,
            vips: Arc::clone(&plan.options.vips),
            reason: Arc::new(move || seen.borrow().public_reason()),
            since: Box::new(move || role.borrow().since),
        };
        let health = self.healths.subscribe(group.name());
        let settings = plan.binding_settings(contact);
        let lock = LockToConfirm {
            key: group.trigger_key.as_str().into(),
            confirmation: Arc::default(),
        };
        Ok(GroupRuntime {
            addresses: GroupAddresses {
                group: Arc::clone(&plan.configured),
                id: group_id(plan.configured.name()),
                kernel: self.kernel.clone(),
                is_watched: plan.wants_fence,
                lifetime: self.config.address_lifetime,
                directory: self.directory.clone(),
                reservation,
            },
            plan,
            first_contact,
            peers,
            health,
            store: self.store.bind(settings, published, &before),
            memory,
            previous_session: before,
            process: self.process,
            prober: Arc::clone(&self.prober),
            host_checks: self.host_checks.clone(),
            new_address_check: match self.newest.borrow().has_machine_file {
                true => NewAddressCheck::FullWait,
                false => NewAddressCheck::SingleProbe,
            },
            clock: self.clock.clone(),
            snapshot_tx: snapshot_tx.clone(),
            handover_permits: Arc::clone(&self.handover_permits),
            lock,
        })
    }

    /// Logs the start of a group, and warns if its lock-delay is longer than the configured one.
    fn log_start(&self, plan: &GroupPlan) {
        let (group, lease_params) = (&plan.group, plan.lease_params);
        let session = &group.session;
        if !self.host().has_fence
            && !group.is_witness
            && self.config.raises_lock_delay_without_fence(session)
        {
            self.lock_delay_warning.call_once(|| {
                warn!(
                    "this host has no nftables fence, so it uses a lock-delay of {:?} instead of \
                     the configured {:?}, and a failover takes longer; run `vip-elector doctor` \
                     to see what the kernel lacks",
                    lease_params.lock_delay(),
                    session.shown_lock_delay()
                );
            });
        }
        info!(
            name: code::GROUP_STARTED,
            group = group.name(),
            value = group.trigger_value,
            check_id = session.check_id,
            ttl = ?session.ttl,
            lock_delay = ?lease_params.direct().lock_delay(),
            manage_vip = self.config.manage_vip,
            "joining the election"
        );
    }

    /// Returns the settings to run the group with, and whether it can adopt the session of the
    /// previous daemon process.
    ///
    /// A session can be adopted only if its settings match. If it cannot, the VIP moves. But the
    /// previous process may have used other default timeouts, because it had a different number of
    /// groups or was another version. If that is the only difference, the group keeps the old
    /// timeouts.
    fn resume(
        &self,
        plan: GroupPlan,
        last: &LastRecord,
    ) -> Result<(GroupPlan, PreviousSession), Error> {
        let before = self.classify_session(&plan.group, last)?;
        if matches!(before, PreviousSession::Leftover { .. }) {
            for group in plan.possible_times() {
                let before = self.classify_session(&group, last)?;
                if matches!(before, PreviousSession::Adoptable { .. }) {
                    return Ok((plan.with_times(self.host(), group), before));
                }
            }
        }
        Ok((plan, before))
    }

    fn host(&self) -> Host<'_> {
        Host {
            config: &self.config,
            machine: self.machine,
            has_fence: self
                .kernel
                .as_ref()
                .is_some_and(|kernel| kernel.fence.is_some()),
        }
    }

    /// Returns whether this group can adopt the session that the previous process has recorded.
    fn classify_session(&self, group: &Group, last: &LastRecord) -> Result<PreviousSession, Error> {
        let file = self.session_file(group, session_settings(&self.config, group))?;
        let previous = file.classify(last);
        if let PreviousSession::Adoptable { name, session } = &previous
            && self.orphaned_sessions.contains(session)
        {
            let (name, session) = (name.clone(), Some(session.clone()));
            return Ok(PreviousSession::Leftover { name, session });
        }
        Ok(previous)
    }

    fn session_file(&self, group: &Group, lease_params: String) -> Result<SessionFile, Error> {
        SessionFile::of(
            &self.directory,
            group.name(),
            &group.trigger_value,
            lease_params,
        )
        .map_err(setup("the session record"))
    }
}
