//! Wires what all groups of the process share into the runtime of each group.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use tokio::sync::{Semaphore, watch};
use tracing::info;
use vip_base::clock::BootClock;
use vip_base::lock::lock;
use vip_core::election::candidate::AddressesId;
use vip_core::election::health::Health;
use vip_core::election::lease::LeaseTerms;
use vip_core::election::machine::Options;
use vip_core::election::note::PreviousSession;
use vip_core::election::voters::MachineId;
use vip_core::sharing::{CHANGES, OPERATIONS};
use vip_store::connection::{BindingSettings, Connection, ProvenLock, Published};

use super::group_runtime::GroupRuntime;
use super::host::HostLocks;
use super::peer_network::PeerNetwork;
use super::reservations::{AddressReservation, AddressReservations};
use super::store::StoreConnection;
use super::{Error, setup};
use crate::config::{
    CheckMode, Config, Group, Hooks, KernelLease, LongTimes, MOST_PROMPT_GROUPS,
    MOST_VOUCHING_GROUPS, Session, most_quick_hosts,
};
use crate::health::GroupChecks;
use crate::runtime::disk::Disk;
use crate::runtime::secret::SecretFile;
use crate::runtime::session::{LastRecord, SessionFile, SessionWriter};
use crate::runtime::{RuntimeDirectory, checksum};
use crate::status::snapshot::Snapshot;
use crate::status::socket::StatusSocket;
use crate::status::takeover;
use crate::vip::probe::Prober;
use crate::vip::shared_kernel::SharedKernel;

/// How many groups confirm at the same instant. The proof of a new leader waits behind their requests.
const CONFIRMS_AT_ONCE: usize = 4 * OPERATIONS;

/// How many groups of a process give up their locks at a time. The others keep leading meanwhile, so that each
/// address is on no host only as long as its own handover takes.
///
/// It is as many as the store is given at a time. Each handover takes four operations: check the successor's
/// entry, release the lock, lock the key for the successor, and delete our own entry.
pub(super) const HANDOVERS: usize = CHANGES * (OPERATIONS / 4);

/// How many lists of voters are written in one transaction. Each takes four operations.
const LISTS_AT_ONCE: usize = OPERATIONS / 4;

/// What all groups of the process share: parts that no reload replaces, and channels that reach
/// every group.
pub(super) struct Common {
    /// The configuration at the start. Only settings that no reload can change may be read from it.
    pub(super) config: Config,
    pub(super) directory: RuntimeDirectory,
    pub(super) disk: Disk,
    pub(super) store: StoreConnection,
    /// A random number of this process, which is part of its session names.
    pub(super) process: u64,
    /// The machine that this host runs on, if its groups vouch for leaders and rely on that.
    pub(super) machine: Option<MachineId>,
    pub(super) kernel: Option<Arc<SharedKernel>>,
    pub(super) prober: Arc<Prober>,
    pub(super) clock: BootClock,
    pub(super) peer_network: PeerNetwork,
    pub(super) health: watch::Receiver<Health>,
    pub(super) checks: GroupChecks,
    pub(super) hooks: watch::Receiver<Hooks>,
    pub(super) reservations: AddressReservations,
    /// `None` if this process cannot lock anything against other processes of this host.
    pub(super) presence: Option<Arc<HostLocks>>,
    pub(super) socket: StatusSocket,
    /// How many groups the newest configuration has.
    pub(super) groups: AtomicUsize,
    /// The longer times that so many groups need, if they do.
    pub(super) long_times: Mutex<Option<LongTimes>>,
    /// Permits to give up locks: [`HANDOVERS`].
    pub(super) turns: Arc<Semaphore>,
}

impl Common {
    /// Records how many groups there are, before any of them starts.
    pub(super) fn expect_groups(&self, groups: &[Arc<Group>]) {
        self.groups.store(groups.len(), Ordering::Relaxed);
        *lock(&self.long_times) = LongTimes::of(groups).filter(|_| self.config.manage_vip);
    }

    /// Returns whether a group that starts now is one of too many to hear and answer every heartbeat.
    pub(super) fn is_crowded(&self) -> bool {
        self.groups.load(Ordering::Relaxed) > MOST_PROMPT_GROUPS
    }

    /// Returns at how many instants in each confirm interval the groups confirm.
    fn confirm_slots(&self) -> u32 {
        let slots = self
            .groups
            .load(Ordering::Relaxed)
            .div_ceil(CONFIRMS_AT_ONCE);
        u32::try_from(slots).unwrap_or(u32::MAX).max(1)
    }

    /// Returns the machine that this host runs on, if a group that starts now vouches for leaders.
    fn machine(&self) -> Option<MachineId> {
        let vouches = self.groups.load(Ordering::Relaxed) <= MOST_VOUCHING_GROUPS;
        self.machine.filter(|_| vouches)
    }

    /// Returns this host's health for a group. A leader that nobody vouches for ends with its session, so
    /// a check that is bound to the session need not be polled for it. A watched check is the same for
    /// all groups, and part of the host's health.
    fn health_of(&self, group: &Group) -> watch::Receiver<Health> {
        let polls = self.machine().is_some() && self.config.check_mode == CheckMode::Session;
        match &group.session.check_id {
            Some(id) if polls => self.checks.subscribe(id),
            Some(_) | None => self.health.clone(),
        }
    }

    /// Creates the runtime of a group, without starting it. It publishes its state through `snapshot_tx`. There is
    /// a `last` record only if no other process can run for the group: nothing is remembered otherwise.
    pub(super) async fn create_group_runtime(
        &self,
        group: &Arc<Group>,
        reservation: AddressReservation,
        last: Option<LastRecord>,
        snapshot_tx: &watch::Sender<Snapshot>,
    ) -> Result<GroupRuntime, Error> {
        let secret = match last {
            // Only a host that vouches has to be known again.
            Some(_) if self.machine().is_some() => {
                let file = SecretFile::of(&self.directory, group.name());
                self.disk.run(move || file.get()).await.flatten()
            }
            Some(_) | None => None,
        };
        let configured = group;
        let (group, before) = match &last {
            Some(last) => self.resume(group, last)?,
            None => (self.with_times(group), PreviousSession::Nothing),
        };
        let group = &group;
        let mut options = self.options(group);
        let terms = self.terms(group, options.in_crowd);
        snapshot_tx
            .send_if_modified(|seen| std::mem::replace(&mut seen.about.terms, terms) != terms);
        let peers = self.peer_network.of(group, secret, options.in_crowd).await;
        let contact = match &peers {
            Some(peers) => peers.contact(),
            None => watch::channel(None).1,
        };
        options.first_contact = *contact.borrow();
        let bound = self.config.check_mode == CheckMode::Session;
        let session = &group.session;
        let (seen, role) = (snapshot_tx.subscribe(), snapshot_tx.subscribe());
        info!(
            group = group.name(),
            value = group.trigger_value,
            check_id = session.check_id,
            ttl = ?session.ttl,
            lock_delay = ?session.lock_delay,
            manage_vip = self.config.manage_vip,
            "taking part in the election"
        );
        let memory = match last {
            Some(_) => Some(SessionWriter {
                file: self.session_file(group)?,
                disk: self.disk.clone(),
            }),
            None => None,
        };
        let terms_of_session = BindingSettings {
            key: group.trigger_key.clone(),
            value: group.trigger_value.clone(),
            ttl: session.ttl,
            lock_delay: session.lock_delay,
            session_lock_delay: terms.session_lock_delay(),
            check_id: session.check_id.clone().filter(|_| bound),
            priority: group.priority,
            contact,
            liveness_ttl: group.liveness_ttl,
            machine: self.machine(),
            witness: self.config.address_options.is_witness,
        };
        let published = Published {
            addresses: options.addresses,
            vips: Arc::clone(&options.vips),
            reason: Box::new(move || seen.borrow().public_reason()),
            since: Box::new(move || role.borrow().since),
        };
        Ok(GroupRuntime {
            group: Arc::clone(configured),
            terms,
            options,
            peers,
            health: self.health_of(group),
            store: self.store.bind(terms_of_session, published, &before),
            memory,
            previous_session: before,
            process: self.process,
            directory: self.directory.clone(),
            kernel: self.kernel.clone(),
            prober: Arc::clone(&self.prober),
            clock: self.clock.clone(),
            reservation,
            snapshot_tx: snapshot_tx.clone(),
            turns: Arc::clone(&self.turns),
            lock: ProvenLock {
                key: group.trigger_key.as_str().into(),
                proof: Arc::default(),
            },
        })
    }

    /// Returns the group with the times that it runs with, and what the previous process has left of its session.
    /// That process may have had another number of groups, or been another version. If only its default times
    /// differ, the group keeps them: with others, it could not adopt the session, and its address would move.
    fn resume(
        &self,
        group: &Arc<Group>,
        last: &LastRecord,
    ) -> Result<(Arc<Group>, PreviousSession), Error> {
        let wanted = self.with_times(group);
        let before = self.session_file(&wanted)?.judge(last);
        if matches!(before, PreviousSession::Leftover { .. }) {
            let longer = LongTimes::all().map(|times| times.apply(group));
            let earlier: Vec<_> = [Arc::clone(group)].into_iter().chain(longer).collect();
            for group in earlier {
                let before = self.session_file(&group)?.judge(last);
                if matches!(before, PreviousSession::Adoptable { .. }) {
                    return Ok((group, before));
                }
            }
        }
        Ok((wanted, before))
    }

    /// Returns the group with the times for as many groups as there are now.
    pub(super) fn with_times(&self, group: &Arc<Group>) -> Arc<Group> {
        lock(&self.long_times).map_or_else(|| Arc::clone(group), |times| times.apply(group))
    }

    /// Returns the terms of a group's lease on this host.
    pub(super) fn terms(&self, group: &Group, in_crowd: bool) -> LeaseTerms {
        let terms = terms(&self.config, group);
        let has_fence = |kernel: &Arc<SharedKernel>| kernel.fence.is_some();
        if !self.kernel.as_ref().is_some_and(has_fence) {
            return terms;
        }
        let obstacle = takeover::setting(&self.config, group, in_crowd);
        match self.machine().is_some() && obstacle.is_none() {
            true => terms.with_fence().with_quick_lock_delay(),
            false => terms.with_fence(),
        }
    }

    fn options(&self, group: &Group) -> Options {
        Options {
            candidates: true,
            priority: group.priority,
            preempt_after: group.preempt_after,
            liveness_ttl: group.liveness_ttl,
            peer_interval: self.config.peers.map(|peers| peers.interval),
            first_contact: None,
            machine: self.machine(),
            witness: self.config.address_options.is_witness,
            one_of_many: self.config.has_many_groups(),
            confirm_slots: self.confirm_slots(),
            waits_for_calm: self.groups.load(Ordering::Relaxed) > LISTS_AT_ONCE,
            most_quick_hosts: most_quick_hosts(self.groups.load(Ordering::Relaxed)),
            in_crowd: self.is_crowded(),
            gives_up_unanswered: self.config.address_options.gives_up_unanswered,
            addresses: addresses_id(group),
            vips: group.vips.iter().map(|vip| vip.address).collect(),
            probes: true,
            health: Health::Unknown,
        }
    }

    fn session_file(&self, group: &Group) -> Result<SessionFile, Error> {
        let terms = session_terms(&self.config, group);
        SessionFile::of(&self.directory, group.name(), &group.trigger_value, terms)
            .map_err(setup("the record of the session"))
    }
}

/// Returns what stands for the virtual IPs that this host manages in a group.
fn addresses_id(group: &Group) -> Option<AddressesId> {
    let addresses: BTreeSet<_> = group.vips.iter().map(|vip| vip.address).collect();
    (!addresses.is_empty()).then(|| AddressesId(checksum(&format!("{addresses:?}"))))
}

/// Returns what a session was created for, as text. The next process adopts the session only if its
/// own text is the same. If not, the address that belonged to the session is removed, or expires,
/// while the old lock-delay runs. A change to this text therefore makes an upgrade cost a failover.
fn session_terms(config: &Config, group: &Group) -> String {
    let Session {
        ttl,
        lock_delay,
        chose_lock_delay: _,
        chose_ttl: _,
        check_id,
    } = &group.session;
    let vips = group.vips.iter();
    let vips: Vec<_> = vips.map(|vip| (vip.address, &vip.interface)).collect();
    format!(
        "ttl={ttl:?} lock-delay={lock_delay:?} check-id={check_id:?} check-mode={} vips={vips:?} \
         kernel-lease={} liveness-ttl={:?}",
        config.check_mode.name(),
        config.kernel_lease.name(),
        group.liveness_ttl
    )
}

/// Returns the terms of a group's lease, as far as the configuration has them.
pub(crate) fn terms(config: &Config, group: &Group) -> LeaseTerms {
    let Session {
        lock_delay, ttl, ..
    } = group.session;
    match (config.manage_vip, config.kernel_lease) {
        (false, _) => LeaseTerms::companion(lock_delay, ttl),
        (true, KernelLease::Auto) => LeaseTerms::managed(lock_delay, ttl),
        (true, KernelLease::Off) => LeaseTerms::managed(lock_delay, ttl).without_kernel_lease(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli;
    use crate::config::{Sources, load};

    fn config_with(address: &str) -> Config {
        let file = format!(
            "{{dcs-type: consul, trigger-key: service/db/leader, {address}, interface: eth0}}"
        );
        let arguments = ["vip-elector", "--vip-manager-config=/a.yml", "--manage-vip"];
        let config = load(
            &cli::parse(arguments.map(Into::into)).unwrap(),
            &Sources {
                environment: &|_| None,
                read: &|_| Ok(file.clone().into()),
                list: &|_| Ok(Vec::new()),
                interface_exists: &|_| true,
                networks: &[],
                host_name: "web2",
            },
        );
        config.unwrap()
    }

    #[test]
    fn a_session_that_the_released_version_made_is_adopted_by_this_one() {
        let config = config_with("ip: 10.77.0.100, netmask: 24");
        let sample = include_str!("../../tests/released/live.session");
        let sample: serde_json::Value = serde_json::from_str(sample).unwrap();
        assert_eq!(session_terms(&config, &config.groups[0]), sample["terms"]);
    }

    #[test]
    fn a_leader_with_rare_heartbeats_is_not_quick() {
        let is_quick = |interval| {
            let config = config_with(&format!(
                "ip: 10.77.0.9, netmask: 24, vip-elector: {{peer-interval: {interval}}}"
            ));
            takeover::setting(&config, &config.groups[0], false).is_none()
        };
        assert_eq!(["300ms", "500ms"].map(is_quick), [true, false]);
    }

    #[test]
    fn leases_get_longer_with_the_number_of_groups_and_of_ipv6_addresses() {
        let span = |settings: &str, number: usize| {
            let config = config_with(settings);
            let group = &config.groups[0];
            let times = LongTimes::of(&vec![Arc::clone(group); number]);
            let group = times.map_or_else(|| Arc::clone(group), |times| times.apply(group));
            terms(&config, &group).span().as_secs()
        };
        let (ipv4, ipv6) = ("ip: 10.77.0.100, netmask: 24", "ip: 'fd00::9', netmask: 64");
        for (address, limits) in [(ipv4, [250, 2000, 7500]), (ipv6, [125, 500, 2000])] {
            assert_eq!(limits.map(|most| span(address, most)), [3, 5, 10]);
            assert_eq!(limits.map(|most| span(address, most + 1)), [5, 10, 20]);
        }
        let chosen = |time: &str| span(&format!("{ipv4}, vip-elector: {{{time}}}"), 10_000);
        assert_eq!(["lock-delay: 3s", "ttl: 10s"].map(chosen), [3, 10]);
    }
}
