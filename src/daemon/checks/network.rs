//! Applier: periodically checks that this host can reach other machines on the VIPs' network. The
//! results help to assess whether a failover would work.

mod firewall;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::time::{Instant, sleep, timeout};
use vip_base::clock::tick;
use vip_base::lock::lock;
use vip_core::election::machine::WATCH_DELAY_AFTER_CHANGE;
use vip_core::election::peer::Neighbours;
use vip_core::vip::leader_watch::Answerer;
use vip_netlink::{Netlink, Tables};

use self::firewall::Suspicion;
use super::port_probe::REPLY_TIMEOUT;
use super::{LOCAL_CHECK_INTERVAL, first_group};
use crate::config::{Group, Vip};
use crate::daemon::active_config::Newest;
use crate::status::Role;
use crate::status::registry::StatusRegistry;
use crate::status::snapshot::Snapshot;
use crate::status::verdict::network::NetworkReport;
use crate::vip::probing::source;
use crate::vip::reach::Reach;
use crate::vip::reachability_monitor::ReachabilityMonitor;

/// The maximum number of MAC addresses in a host's report.
const MAX_MACS: usize = 12;

pub(in crate::daemon) struct NetworkChecks {
    pub(in crate::daemon) netlink: Arc<Netlink>,
    pub(in crate::daemon) reach: Arc<Reach>,
    pub(in crate::daemon) answers: Option<Arc<ReachabilityMonitor>>,
}

/// The network state of one group, as far as it is known without sending probes.
struct Known {
    group: Arc<Group>,
    own: NetworkReport,
    leads: bool,
    /// The reports of the standbys if this host leads, otherwise the leader's report, by host name.
    others: BTreeMap<String, NetworkReport>,
}

impl Known {
    fn interface(&self) -> &str {
        self.group.vips.first().map_or("", |vip| &vip.interface)
    }

    /// Returns whether this host must probe a neighbour to verify its own connectivity. Only a
    /// leader must, and only if no standby already reports getting replies from the VIP.
    fn needs_neighbour(&self) -> bool {
        self.leads
            && self
                .others
                .values()
                .all(|other| other.answered_by != Answerer::Host)
    }
}

impl NetworkChecks {
    /// Runs the network checks periodically, until the future is dropped.
    pub(in crate::daemon) async fn run(self, registry: StatusRegistry, config: Newest) {
        // Remember the interfaces on which another machine has ever replied. The kernel forgets
        // unresponsive neighbours, so a dead switch port would soon look like an empty network.
        let mut inhabited = BTreeSet::new();
        let mut suspicions = BTreeMap::<String, Suspicion>::new();
        registry.update_checks(|checks| checks.network = Some(Arc::default()));
        let mut awaits_answer = true;
        let (mut roles, mut checked_at) = (None, Instant::now());
        loop {
            let first_answer = async {
                self.answers.as_ref()?.first_answer().await;
                Some(())
            };
            // Run the checks periodically, and also when a host's role changes or the leader's VIP
            // answers our probes for the first time. Every host needs these results before it can
            // report whether a failover would work.
            tokio::select! {
                () = tick(LOCAL_CHECK_INTERVAL) => {}
                // After a role change, pause briefly so that writing our report does not slow down
                // the handover's store requests. The pause must be short, or `status` right after a
                // `switchover` would show outdated reports.
                Some(()) = change_of_roles(&registry, roles.as_ref()) => sleep(WATCH_DELAY_AFTER_CHANGE).await,
                Some(()) = first_answer, if awaits_answer => {}
            }
            roles = first_group(&registry).map(|group| roles_in(&group.borrow()));
            let since_last = std::mem::replace(&mut checked_at, Instant::now()).elapsed();
            let all = self.known(&registry, &config.borrow().groups);
            let services = all
                .iter()
                .flat_map(|known| firewall::services(&known.own, &known.others));
            let knocking = firewall::probe_ports(services.collect());
            let (neighbours, knocks) = tokio::join!(self.neighbours(&all), knocking);
            let answered = all
                .iter()
                .filter(|known| known.own.answered_by != Answerer::NoMachine);
            let answered = BTreeSet::from_iter(answered.map(Known::interface));
            let mut reports = BTreeMap::new();
            for known in &all {
                let (mut own, interface) = (known.own.clone(), known.interface());
                let found = neighbours
                    .get(interface)
                    .filter(|_| known.needs_neighbour());
                let misses_standbys = inhabited.contains(interface)
                    && known.others.values().all(|other| other.awaits_answer);
                own.reaches_neighbour = found.and_then(|found| match found {
                    Neighbours::Others(_) | Neighbours::LeaderHost => Some(true),
                    Neighbours::NoReplies => (!own.macs.is_empty()).then_some(false),
                    Neighbours::Alone => misses_standbys.then_some(false),
                });
                let is_probed = known.leads && !known.needs_neighbour();
                if is_probed || answered.contains(interface) || own.reaches_neighbour == Some(true)
                {
                    inhabited.insert(interface.to_owned());
                }
                own.awaits_answer &= self.answers.is_some() && !answered.contains(interface);
                firewall::record(&mut own, &known.others, &knocks);
                let name = known.group.name().to_owned();
                let suspicion = suspicions.entry(name.clone()).or_default();
                own.is_closed =
                    suspicion.update(&known.group.trigger_value, &own, &known.others, since_last);
                reports.insert(name, own);
            }
            awaits_answer = reports.values().all(|report| report.awaits_answer);
            suspicions.retain(|group, _| reports.contains_key(group));
            registry.update_checks(|checks| checks.network = Some(Arc::new(reports)));
        }
    }

    fn known(&self, registry: &StatusRegistry, groups: &[Arc<Group>]) -> Vec<Known> {
        let groups = BTreeMap::from_iter(
            groups
                .iter()
                .filter(|group| !group.is_witness)
                .map(|group| (group.name(), group)),
        );
        // Cache this host's addresses per interface, because thousands of groups may share an
        // interface that has thousands of addresses.
        let mut locations = BTreeMap::new();
        let mut of_group = |snapshot: &Snapshot| {
            let group = Arc::clone(groups.get(snapshot.about.group.as_str())?);
            let (leads, mut others) = (
                snapshot.role == Role::Leader,
                snapshot.network_reports().clone(),
            );
            let interfaces = group
                .vips
                .iter()
                .map(|vip| (vip.interface.clone(), vip.address.is_ipv4()));
            let location = locations
                .entry(Vec::from_iter(interfaces))
                .or_insert_with(|| self.netlink.read_cached(|tables| location(tables, &group)));
            let monitor = self.answers.as_ref().filter(|_| !leads);
            let answered_by = monitor.and_then(|monitor| monitor.answerer(group.name()));
            let health_port = group
                .probe
                .as_ref()
                .and_then(|probe| firewall::port_of(&probe.what));
            let own = NetworkReport {
                duplicates: lock(&snapshot.others)
                    .duplicates()
                    .to_report()
                    .take(MAX_MACS)
                    .collect(),
                answered_by: answered_by.unwrap_or_default(),
                service_port: group.service_port.or(health_port),
                is_health_port: group.service_port.is_none() && health_port.is_some(),
                ..location.clone().unwrap_or_default()
            };
            others.retain(|host, _| snapshot.is_counterpart(host));
            Some(Known {
                group,
                own,
                leads,
                others,
            })
        };
        let present = registry.groups().borrow().present.clone();
        present
            .iter()
            .filter_map(|snapshot| of_group(&snapshot.borrow()))
            .collect()
    }

    async fn neighbours<'a>(&self, all: &'a [Known]) -> BTreeMap<&'a str, Neighbours> {
        let mut found = BTreeMap::new();
        let vips = BTreeSet::from_iter(
            all.iter()
                .flat_map(|known| &known.group.vips)
                .map(|vip| vip.address),
        );
        let interfaces = BTreeSet::from_iter(
            all.iter()
                .filter(|known| known.needs_neighbour())
                .map(Known::interface),
        );
        for interface in interfaces {
            // Add an outer timeout, because reading the kernel's neighbour table may block.
            let probed = timeout(
                REPLY_TIMEOUT,
                self.reach
                    .probe_network(interface, None, &vips, REPLY_TIMEOUT / 2),
            );
            found.extend(
                probed
                    .await
                    .ok()
                    .flatten()
                    .map(|neighbours| (interface, neighbours)),
            );
        }
        found
    }
}

/// The election state that determines which hosts to probe: this host's role, the leader, the
/// number of candidates, and whether the store has a problem.
type Roles = (Role, Option<String>, usize, bool);

fn roles_in(group: &Snapshot) -> Roles {
    (
        group.role,
        group.leader().map(str::to_owned),
        group.ready.len(),
        group.status.problem.is_some(),
    )
}

async fn change_of_roles(registry: &StatusRegistry, last: Option<&Roles>) -> Option<()> {
    let (mut group, last) = (first_group(registry)?, last?);
    let changed = group.wait_for(|group| roles_in(group) != *last).await;
    changed.ok().map(drop)
}

/// Returns a report with this host's own MAC and IP addresses on the network of the group's VIPs.
fn location(tables: &Tables, group: &Group) -> NetworkReport {
    let links = group
        .vips
        .iter()
        .filter_map(|vip| tables.link(&vip.interface));
    let mut macs = Vec::from_iter(links.filter(|link| link.arp).filter_map(|link| link.mac));
    // A bond uses the MAC address of one of its ports but may reply from any of them, so list them
    // all.
    let ports = Vec::from_iter(
        tables
            .links()
            .filter(|link| link.is_port)
            .filter_map(|link| link.mac),
    );
    if ports.iter().any(|mac| macs.contains(mac)) {
        macs.extend(ports);
    }
    macs.dedup();
    let source = |vip: &Vip| {
        let link = tables
            .link(&vip.interface)
            .filter(|link| link.arp && link.mac.is_some())?;
        source::own(tables, link, vip.address)
    };
    NetworkReport {
        macs: macs
            .iter()
            .take(MAX_MACS)
            .map(ToString::to_string)
            .collect(),
        address: group.vips.first().and_then(source),
        awaits_answer: group.vips.iter().all(|vip| source(vip).is_some()),
        ..NetworkReport::default()
    }
}
