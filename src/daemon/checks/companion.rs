//! Applier: checks vip-manager and the VIPs on this host, for the groups in which the daemon only
//! elects.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use tokio::task::spawn_blocking;
use vip_core::election::candidate::GroupRead;
use vip_core::election::machine::VipManagerState;

use crate::config::Group;
use crate::interfaces::{finds, lacks_address};
use crate::status::Role;
use crate::status::checks::Companion;
use crate::status::registry::StatusRegistry;
use crate::status::snapshot::Snapshot;
use crate::status::verdict::companion::{
    CompanionReport, PreviousProcess, Sample, VipOrigin, may_keep_vip, standby_vips,
};
use crate::status::verdict::{HostReport, Kind};
use crate::system::vip_manager::VipManagerWatch;
use crate::vip::probe::Manager;

#[derive(Default)]
pub(super) struct CompanionChecks {
    pub(super) manager: VipManagerWatch,
    /// How the VIP got onto this host, by group.
    origins: BTreeMap<String, VipOrigin>,
    /// All VIPs that a group's file has named since the daemon started, by group.
    own_vips: BTreeMap<String, BTreeSet<IpAddr>>,
    /// The groups whose file has not changed since vip-manager started.
    current_groups: BTreeSet<String>,
    /// Whether this daemon writes reports to the store. Without them, it cannot tell a permanent VIP
    /// from one that vip-manager left behind before the daemon's restart.
    writes_reports: bool,
}

impl CompanionChecks {
    pub(super) fn new(writes_reports: bool) -> Self {
        Self {
            writes_reports,
            ..Self::default()
        }
    }

    /// Checks whether vip-manager runs, if any of `groups` leaves its VIP to vip-manager.
    pub(super) async fn check_manager(&mut self, groups: &[Arc<Group>]) {
        if groups.iter().any(|group| Manager::of(group).is_some()) {
            let (manager, groups) = (self.manager.clone(), groups.to_vec());
            let update = spawn_blocking(move || {
                let manager = manager.updated(Path::new("/"));
                let current = groups
                    .iter()
                    .filter(|group| manager.is_newer_than(&group.file));
                let current = current.map(|group| group.name().to_owned()).collect();
                (manager, current)
            });
            (self.manager, self.current_groups) = update.await.unwrap_or_default();
        }
    }

    /// Checks this host's addresses, and returns the findings by group.
    pub(super) fn check_vips(
        &mut self,
        registry: &StatusRegistry,
        groups: &[Arc<Group>],
    ) -> BTreeMap<String, Companion> {
        let hooked = groups
            .iter()
            .filter(|group| group.hooks.on_standby.is_some());
        let hooked = BTreeSet::from_iter(hooked.map(|group| group.name()));
        let managers = groups
            .iter()
            .filter_map(|group| Some((group.name(), Manager::of(group)?)));
        let managers = BTreeMap::from_iter(managers);
        self.origins
            .retain(|group, _| managers.contains_key(group.as_str()));
        self.own_vips
            .retain(|group, _| managers.contains_key(group.as_str()));
        let mut findings = BTreeMap::new();
        for snapshot in &registry.groups().borrow().present {
            let snapshot = snapshot.borrow();
            if let Some(manager) = managers.get(snapshot.about.group.as_str()) {
                let has_standby_hook = hooked.contains(snapshot.about.group.as_str());
                let found = self.check_group(manager, &snapshot, has_standby_hook);
                findings.insert(snapshot.about.group.clone(), found);
            }
        }
        findings
    }

    fn check_group(
        &mut self,
        manager: &Manager,
        snapshot: &Snapshot,
        has_standby_hook: bool,
    ) -> Companion {
        let (own, entries) = (&snapshot.about.value, snapshot.entries.as_deref());
        let sample = Sample {
            vip: manager.vip,
            has_vip: manager.vip.and_then(finds) == Some(true),
            leads: snapshot.role == Role::Leader,
            is_led_elsewhere: snapshot.is_led_elsewhere(),
        };
        let origin = self.origins.entry(snapshot.about.group.clone());
        let origin = origin.or_default();
        if self.writes_reports {
            origin.record(sample, || previous_process(snapshot));
        }
        let mut report = CompanionReport {
            vip: manager.vip,
            has_seen_vip_manager: self.manager.is_known() || origin.predecessor_saw_vip_manager,
            is_vip_manager_current: self.current_groups.contains(&snapshot.about.group),
            had_vip_before_leading: origin.had_vip_before_leading,
            conflicting_vip: None,
        };
        let candidates = entries.map(|entries| candidate_reports(entries, own));
        let candidates = candidates.unwrap_or_default();
        let own_vips = self.own_vips.entry(snapshot.about.group.clone());
        let own_vips = own_vips.or_default();
        own_vips.extend(manager.vip);
        let standby_vips = standby_vips(&candidates, own_vips);
        let may_keep_vip = entries.is_some_and(|entries| {
            let is_seen_elsewhere = is_seen_elsewhere(entries, own);
            may_keep_vip(&report, &candidates, has_standby_hook, is_seen_elsewhere)
        });
        report.conflicting_vip = manager
            .conflicting_vip(&standby_vips)
            .filter(|_| !may_keep_vip);
        Companion {
            state: self.state(manager),
            report,
            may_keep_vip,
            standby_vips,
        }
    }

    fn state(&self, manager: &Manager) -> VipManagerState {
        if !self.manager.is_stopped {
            VipManagerState::NotStopped
        } else if manager.exposed_vip().is_some() {
            VipManagerState::StoppedWithVip
        } else if !manager.is_routed && manager.vip.is_some_and(lacks_address) {
            VipManagerState::StoppedWithoutVip
        } else {
            VipManagerState::StoppedVipUnknown
        }
    }
}

/// Returns what the store shows of this host's previous process, or `None` before the first read.
/// The result is valid only until this process writes its own report.
fn previous_process(snapshot: &Snapshot) -> Option<PreviousProcess> {
    let (entries, own) = (snapshot.entries.as_deref()?, &snapshot.about.value);
    Some(PreviousProcess {
        has_reported: entries.reports.iter().any(|(host, _)| host == own),
        report: HostReport::stored(entries, own).and_then(|stored| stored.companion),
    })
}

/// Returns what the running daemon of each candidate except `own` has reported, if anything.
fn candidate_reports(entries: &GroupRead, own: &str) -> Vec<Option<CompanionReport>> {
    let others = entries.candidates.iter().filter(|host| host.value != own);
    let reports = others.map(|host| {
        let report = HostReport::stored(entries, &host.value)?;
        report
            .companion
            .filter(|_| report.session == host.session.as_str())
    });
    reports.collect()
}

/// Returns whether any host except `own` has seen vip-manager.
fn is_seen_elsewhere(entries: &GroupRead, own: &str) -> bool {
    let hosts = entries.reports.iter().filter(|(host, _)| host != own);
    let mut reports = hosts.filter_map(|(host, _)| HostReport::stored(entries, host));
    reports.any(|report| has_seen_vip_manager(&report))
}

/// Returns whether a host has seen vip-manager. A host that runs 0.9 shows that only by reporting
/// vip-manager as stopped.
fn has_seen_vip_manager(report: &HostReport) -> bool {
    let (mut parts, mut reasons) = (report.companion.iter(), report.reasons.iter());
    parts.any(|part| part.has_seen_vip_manager)
        || reasons.any(|reason| reason.is(Kind::NoVipManager))
}
