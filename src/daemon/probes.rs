//! Connects one group's election to the network probes that detect other machines using its VIPs.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinSet;
use tracing::{info, warn};
use vip_base::clock;
use vip_base::lock::lock;
use vip_core::election::machine::new_addresses::{
    NewAddressCheck, NewAddresses, ProbeReply, ReplySource,
};
use vip_core::election::machine::{Event, VipManagerState};
use vip_core::election::session::SessionId;
use vip_core::election::status::Occupant;
use vip_core::vip::leader_watch::{Answerer, LeaderReport};
use vip_core::vip::other_machines::OtherMachines;

use crate::config::Group;
use crate::driver::Probes;
use crate::peers::UNKNOWN_LEADER;
use crate::status::checks::Checks;
use crate::status::mistakes::list;
use crate::status::snapshot::Snapshot;
use crate::vip::duplicates::DuplicateWatch;
use crate::vip::probe::Prober;
use crate::vip::probing::ProbeSender;
use crate::vip::reachability_monitor::WatchedLeader;

pub(super) struct GroupProbes {
    pub(super) prober: Arc<Prober>,
    pub(super) group: Arc<Group>,
    /// The results of the daemon's periodic checks of this host.
    pub(super) host_checks: watch::Receiver<Arc<Checks>>,
    pub(super) others: Arc<Mutex<OtherMachines>>,
    /// Wakes the task that adds the VIPs when the set of VIPs that it must not add changes. These
    /// are the VIPs that were removed from the group, and new ones that are still being probed.
    pub(super) withheld_changed: Arc<Notify>,
    pub(super) new_address_check: NewAddressCheck,
    /// The MAC addresses of the group's other hosts, from their reports, used to tell who has
    /// replied to a probe. The map is not updated while there is no leader, unless it is empty.
    pub(super) host_macs: Arc<Mutex<BTreeMap<[u8; 6], ReplySource>>>,
    /// The results of probing the leader's VIPs. `None` if this host sends no such probes.
    pub(super) answers: Option<WatchedLeader>,
}

impl GroupProbes {
    /// Returns the prober that detects which of the group's VIPs other machines already use, so
    /// that a leader can leave those out and serve the rest. `None` if this group never leads with
    /// only some of its VIPs.
    pub(super) fn duplicate_watch(&self, lock_delay: Duration) -> Option<Box<DuplicateWatch>> {
        Some(Box::new(DuplicateWatch {
            prober: self
                .shared_prober()
                .filter(|_| lock(&self.others).may_withhold())?,
            others: Arc::clone(&self.others),
            group: Arc::clone(&self.group),
            lock_delay,
            runtime: Handle::current(),
            probes: JoinSet::new(),
        }))
    }

    fn record_host_macs(&self, snapshot: &Snapshot) {
        let mut known = lock(&self.host_macs);
        if snapshot.leader().is_none() && !known.is_empty() {
            return;
        }
        known.clear();
        for (host, report) in snapshot.network_reports().iter() {
            let source = match snapshot.leader() == Some(host) {
                true => ReplySource::Leader,
                false => ReplySource::OtherHost,
            };
            known.extend(report.macs().map(|mac| (mac, source)));
        }
    }

    fn shared_prober(&self) -> Option<Arc<ProbeSender>> {
        Some(Arc::clone(
            &self.prober.kernel.as_ref()?.announcements.prober,
        ))
    }
}

impl Probes for GroupProbes {
    fn occupant(&self, is_urgent: bool) -> BoxFuture<'static, Option<Occupant>> {
        let (prober, mut group) = (Arc::clone(&self.prober), Arc::clone(&self.group));
        let others = Arc::clone(&self.others);
        Box::pin(async move {
            for removed in lock(&others).removed() {
                Arc::make_mut(&mut group)
                    .vips
                    .retain(|vip| vip.address != *removed);
            }
            prober
                .occupants(&group.vips, is_urgent)
                .await
                .first()
                .copied()
        })
    }

    fn new_address_check(&self) -> NewAddressCheck {
        self.new_address_check
    }

    fn probe(&self, addresses: &[IpAddr], is_urgent: bool) -> BoxFuture<'static, Vec<ProbeReply>> {
        let (prober, host_macs) = (Arc::clone(&self.prober), Arc::clone(&self.host_macs));
        let mut vips = self.group.vips.clone();
        vips.retain(|vip| addresses.contains(&vip.address));
        Box::pin(async move {
            let occupants = prober.occupants(&vips, is_urgent).await;
            let reply = |occupant: Occupant| ProbeReply {
                occupant,
                source: *lock(&host_macs)
                    .get(&occupant.mac)
                    .unwrap_or(&ReplySource::Unknown),
            };
            occupants.into_iter().map(reply).collect()
        })
    }

    fn old_holder(
        &self,
        hosts: Option<Vec<IpAddr>>,
        met: Option<Vec<IpAddr>>,
        last: Option<Occupant>,
    ) -> BoxFuture<'static, Event> {
        let (group, others) = (Arc::clone(&self.group), Arc::clone(&self.others));
        let shared_prober = self.shared_prober();
        Box::pin(async move {
            let probe_params = lock(&others).holder_probe_params(hosts, met);
            let (probed_at, replies) = match shared_prober {
                Some(shared_prober) => {
                    shared_prober
                        .probe_holder(&group.vips, &probe_params.hosts, last)
                        .await
                }
                None => (clock::now(), Vec::new()),
            };
            let found = lock(&others).old_holder(&probe_params, &replies);
            Event::HolderAnswer {
                requested_at: probed_at,
                found,
            }
        })
    }

    fn is_vip_muted(&self) -> bool {
        let kernel = self.prober.kernel.as_ref();
        kernel.is_some_and(|kernel| {
            self.group
                .vips
                .iter()
                .any(|vip| kernel.is_muted(vip.address))
        })
    }

    fn check_local_vip(&self) -> (Option<Duration>, Option<IpAddr>) {
        let found = self
            .host_checks
            .borrow()
            .companions
            .get(self.group.name())
            .cloned();
        self.prober
            .check_local_vip(&self.group, &found.unwrap_or_default())
    }

    fn vip_manager_states(&self) -> Option<BoxStream<'static, VipManagerState>> {
        self.group.removal_time?;
        let start = (
            self.host_checks.clone(),
            Arc::clone(&self.group),
            VipManagerState::default(),
        );
        let states = stream::unfold(start, |(mut checks, group, last)| async move {
            let state = |checks: &Checks| Some(checks.companions.get(group.name())?.state);
            let differs = |checks: &Arc<Checks>| state(checks).is_some_and(|state| state != last);
            let next = checks
                .wait_for(differs)
                .await
                .ok()
                .and_then(|newest| state(&newest))?;
            Some((next, (checks, group, next)))
        });
        Some(states.fuse().boxed())
    }

    fn claims(&self) -> Option<mpsc::Receiver<Occupant>> {
        let conflicts = &self.prober.kernel.as_ref()?.conflicts;
        Some(conflicts.pass_claims_on(self.group.name()))
    }

    fn record_tombstones(&self, removed: Option<&[IpAddr]>, new: &NewAddresses) {
        // A VIP must not be added while it is listed as removed or as new, and it may move from one
        // list to the other. Update both under one lock, so that no other thread finds it on
        // neither.
        let (has_removed_changed, has_new_changed) = {
            let mut others = lock(&self.others);
            (others.record_removed(removed), others.record_new(new))
        };
        if !has_removed_changed && !has_new_changed {
            return;
        }
        self.withheld_changed.notify_one();
        for address in removed.filter(|_| has_removed_changed).unwrap_or_default() {
            warn!(
                group = self.group.name(),
                %address,
                "this VIP was removed from the group, so this host will not add it; run \
                 `vip-elector status` to see how to update the config file"
            );
        }
        let (group, all, awaited) = (self.group.name(), list(&new.all), list(&new.awaited));
        match (new.occupant, new.awaited.is_empty()) {
            _ if new.all.is_empty() || !has_new_changed => {}
            (Some(occupant), _) => warn!(
                group,
                "not adding {awaited}, which is new to the group: {occupant}; remove the VIP from \
                 the other machine, or fix the config file"
            ),
            (None, false) => info!(
                group,
                "{awaited} is new to the group; checking that no other machine uses it"
            ),
            (None, true) => info!(group, "no other machine responded to probes for {all}"),
        }
    }

    fn record_reports(&self, snapshot: &Snapshot) {
        let (reports, mut others) = (snapshot.network_reports(), lock(&self.others));
        let leader = snapshot.leader().and_then(|host| reports.get(host));
        let hosts = reports.values().filter_map(|report| report.address);
        others.record_leader_reports(leader.map(|report| &report.duplicates[..]), hosts);
        self.record_host_macs(snapshot);
        let Some(answers) = &self.answers else { return };
        let mut report = LeaderReport::default();
        if snapshot.status.holder.is_none() {
            // A standby briefly does not know the leader whenever it rereads the lock. The probes
            // then still target the previous leader, so keep what that leader has reported, such as
            // its MAC addresses.
            if lock(&answers.watch).leader().map(SessionId::as_str) != Some(UNKNOWN_LEADER) {
                return;
            }
            // While the store names no leader, any host may have the VIP.
            report
                .macs
                .extend(reports.values().flat_map(|host| host.macs()));
            report.left_out = others
                .duplicates()
                .to_report()
                .map(|duplicate| duplicate.0)
                .collect();
        } else if let Some(leader) = leader {
            report.macs.extend(leader.macs());
            report.left_out = leader
                .duplicates
                .iter()
                .map(|duplicate| duplicate.0)
                .collect();
            report.reaches_neighbour = leader.reaches_neighbour;
        }
        report.left_out.extend(snapshot.unknown_to_leader());
        report.left_out.extend(others.removed());
        report.left_out.extend(&others.new_addresses().all);
        let mut standbys = snapshot
            .ready
            .iter()
            .filter_map(|standby| reports.get(&standby.0));
        if standbys.any(|standby| standby.answered_by == Answerer::Host) {
            report.reaches_neighbour.get_or_insert(true);
        }
        *lock(&answers.address) = leader.and_then(|leader| leader.address);
        lock(&answers.watch).record_report(report);
    }
}
