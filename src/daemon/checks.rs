//! Applier: periodically checks the store, Patroni and this host for problems that would prevent a
//! failover, and publishes this host's findings in the store.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use vip_base::clock;
use vip_base::clock::tick;
use vip_core::election::call::{Failure, FailureKind};
use vip_store::access::Endpoint;
use vip_store::admin::Admin;
use vip_store::consul::rule::Rule;
use vip_store::servers::{Server, StoreHealth};

use super::active_config::Newest;
use super::certificates::Reach;
use super::companion::CompanionChecks;
use super::links;
use super::store::AdminClient;
use super::stray_vips::StrayVips;
use crate::config::Group;
use crate::follow::{Cluster, Source};
use crate::health::GroupHealths;
use crate::interfaces::{has_link_to, lacks_address, only_dead_link};
use crate::peers::own::has_address;
use crate::private_etcd::{FREE_DISK_SPACE, is_disk_nearly_full};
use crate::status::registry::StatusRegistry;
use crate::status::snapshot::Snapshot;
use crate::status::verdict::links::{Link, Links};
use crate::status::verdict::repair_delay::ProblemTimers;
use crate::status::verdict::servers::{ServerFaults, is_refused};
use crate::status::verdict::{Kind, Reason, State, Verdict};
use crate::vip::own_routes::obstacle;
use crate::vip::shared_kernel::SharedKernel;
use crate::wording;

/// The interval between checks of the store's servers and Patroni's members. While one of them has
/// a fault, `LOCAL_CHECK_INTERVAL` applies instead.
pub(super) const REMOTE_CHECK_INTERVAL: Duration = Duration::from_secs(15);
pub(super) const LOCAL_CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub(crate) const TIMEOUT: Duration = Duration::from_secs(3);

/// Periodically checks the store's servers and the TLS certificates, until the future is dropped.
pub(super) async fn of_store(
    registry: StatusRegistry,
    store: impl Fn() -> Option<AdminClient>,
    mut newest: watch::Receiver<Reach>,
    follows: bool,
) {
    let mut reach = newest.borrow_and_update().clone();
    let mut memory = ServerMemory {
        follows,
        ..ServerMemory::default()
    };
    // Delay the first check, so that it does not compete with the startup requests that decide
    // whether this process keeps the VIP.
    sleep(LOCAL_CHECK_INTERVAL).await;
    loop {
        let (began, at, signs, store) = (
            Instant::now(),
            clock::now(),
            signs_of_loss(&registry),
            store(),
        );
        let (mut health, mut found) = tokio::join!(servers(store.as_ref()), reach.check(TIMEOUT));
        let min_pause = memory.min_pause(health.as_ref().ok(), began.elapsed());
        found.reasons.extend(full_disk().await);
        let own = health.as_ref().ok().and_then(|health| {
            let mut servers = health.servers.voters.iter();
            Some((health, servers.find(|server| is_here(server))?))
        });
        let own_server = own.map(|(_, server)| server.name.clone());
        let tried = match own {
            Some((health, server)) => links::try_all(health, server).await,
            None => Links::new(),
        };
        let has_fault = tried.values().any(|link| *link != Link::Open)
            || match &health {
                Err(failure) => failure.kind == FailureKind::Unavailable,
                Ok(health) => {
                    !ServerFaults::of(health, None).all_commit() || health.disconnected.len() > 1
                }
            };
        let interval = if has_fault {
            LOCAL_CHECK_INTERVAL
        } else {
            REMOTE_CHECK_INTERVAL
        };
        let faults = memory.compare(&mut health);
        registry.update_checks(|checks| {
            checks.at = time_of_day();
            checks.links = memory.confirm(tried, &checks.links);
            if let Ok(health) = &health {
                checks.own_server = own_server;
                checks.unlisted = unlisted(&reach, health);
                found.reasons.extend(only_endpoint(&reach, health));
            }
            (checks.certificates, checks.reasons, checks.unchecked) =
                (found.certificates, found.reasons, found.unchecked);
            checks.of_servers = found.of_servers;
            let mut addresses = reach.endpoints.iter().filter_map(|endpoint| endpoint.ip());
            checks.has_link_to_store = addresses.any(has_link_to);
            checks.servers = Some(health.map_err(|failure| failure.message));
            (checks.server_faults, checks.servers_at) = (faults, Some(at));
        });
        let has_update = || newest.has_changed().unwrap_or_default();
        let until_change = async {
            while !has_update() && signs == signs_of_loss(&registry) {
                tick(LOCAL_CHECK_INTERVAL).await;
            }
        };
        sleep(min_pause).await;
        let _ = timeout(interval.saturating_sub(began.elapsed()), until_change).await;
        if has_update() {
            reach = newest.borrow_and_update().clone();
        }
    }
}

/// Returns a problem for the verdict if this machine's member of the private etcd is about to run
/// out of disk space.
async fn full_disk() -> Option<Reason> {
    let is_full = wording::store().is_private && spawn_blocking(is_disk_nearly_full).await.ok()?;
    let what = "its disk is full or nearly full, and etcd stops when space runs out";
    is_full.then(|| State::AtRisk.because(Kind::DiskFull, what, FREE_DISK_SPACE))
}

/// Results of earlier checks of the store's servers, used to ignore one-off faults.
#[derive(Default)]
struct ServerMemory {
    /// The names of the servers that this host has contacted directly, rather than through a Consul
    /// agent.
    contacted: Vec<String>,
    /// The faults found by the last check to which the store responded.
    last: ServerFaults,
    last_links: Links,
    /// Whether, at the last check, the store was working but none of its servers committed a write
    /// in time.
    was_slow: bool,
    spares: bool,
    follows: bool,
}

impl ServerMemory {
    /// Returns the minimum pause before the next health check of the store's servers. Each check
    /// makes every server write to disk, so a slow store is checked less often.
    ///
    /// A store without a quorum also fails that write, but must not count as slow. It is recognised
    /// by `took`, the duration of the last check. Such a store lists its servers at once, and the
    /// write gives up after half of the check's timeout. So only a check that took clearly longer
    /// indicates a slow store.
    fn min_pause(&mut self, health: Option<&StoreHealth>, took: Duration) -> Duration {
        if let Some(StoreHealth { servers, slow, .. }) = health {
            let is_fast =
                |server: &Server| server.is_up != Some(false) && !slow.contains(&server.name);
            let works = !slow.is_empty() || took > TIMEOUT * 2 / 3;
            let is_slow = works && !servers.voters.iter().any(is_fast);
            // Check less often only after two slow checks in a row, since a single one may be due
            // to a pause of this machine. In Patroni mode, one report of a slow disk is enough. In
            // election mode it is not, because the daemon needs an up-to-date check of the disks
            // before it can report that a failover would work.
            let is_confirmed = self.was_slow || self.follows && !slow.is_empty();
            (self.was_slow, self.spares) = (is_slow, is_slow && is_confirmed);
        }
        if self.spares {
            REMOTE_CHECK_INTERVAL * 2
        } else {
            LOCAL_CHECK_INTERVAL
        }
    }

    /// Filters the results of testing the connections from this machine's store server to the other
    /// servers. A failure is left out the first time that it is seen, because it may be due to a
    /// pause of this machine. `confirmed` is this function's previous result.
    fn confirm(&mut self, mut links: Links, confirmed: &Links) -> Links {
        let last = std::mem::replace(&mut self.last_links, links.clone());
        links.retain(|name, link| {
            let was_broken = confirmed.get(name).is_some_and(|was| *was != Link::Open);
            *link == Link::Open || was_broken || last.get(name) == Some(link)
        });
        links
    }

    /// Returns the server faults in `health`, or `None` if the store refused the request.
    ///
    /// A server is reported as slow only if it was also slow or down at the previous check, because
    /// any disk is slow occasionally.
    fn compare(&mut self, health: &mut Result<StoreHealth, Failure>) -> Option<ServerFaults> {
        match health {
            Ok(health) => {
                let servers = health.servers.voters.iter();
                let contacted = servers.filter(|_| health.disks_unchecked.is_none());
                self.contacted = contacted.map(|server| server.name.clone()).collect();
                let last = std::mem::replace(&mut self.last, ServerFaults::of(health, None));
                health.slow.retain(|name| last.has_fault(name));
                Some(ServerFaults::of(health, None))
            }
            Err(failure) => (!is_refused(failure.kind, &failure.causes)).then(|| {
                ServerFaults::all_unreachable(self.contacted.clone(), failure.message.clone())
            }),
        }
    }
}

/// Returns the parts of the election's state that change when a machine fails or comes back. A
/// change triggers an early check of the store's servers.
fn signs_of_loss(registry: &StatusRegistry) -> Option<(Option<usize>, Option<String>, bool)> {
    let group = first_group(registry)?;
    let group = group.borrow();
    let leader = group.leader().map(str::to_owned);
    Some((group.candidates, leader, group.status.problem.is_some()))
}

/// Returns the first group's status, for noticing when a host fails or the leader changes. Watching
/// one group is enough, because a machine or network failure affects all groups.
pub(super) fn first_group(registry: &StatusRegistry) -> Option<watch::Receiver<Snapshot>> {
    registry.groups().borrow().present.first().cloned()
}

/// Queries the health of the store's servers. `store` is `None`, and the call fails, if the daemon
/// talks only to Patroni.
pub(crate) async fn servers(store: Option<&AdminClient>) -> Result<StoreHealth, Failure> {
    let none = || {
        Failure::new(
            FailureKind::Refused,
            "no store is configured, only Patroni's API",
        )
    };
    store
        .ok_or_else(none)?
        .store_health(wording::store().commit_limit, TIMEOUT)
        .await
}

/// Returns the current Unix time in seconds, as used in host reports.
pub(crate) fn time_of_day() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

fn is_here(server: &Server) -> bool {
    // Debian maps the local host name to 127.0.1.1, so that address identifies this host. 127.0.0.1
    // does not, since a remote single-server store may advertise it too.
    let is_own = |address: &IpAddr| {
        if address.is_loopback() {
            *address == Ipv4Addr::new(127, 0, 1, 1)
        } else {
            has_address(*address)
        }
    };
    server.addresses.iter().any(is_own)
}

/// Returns the etcd members that are missing from this host's `dcs-endpoints`. Applies only to the
/// etcd that `join` installs.
fn unlisted(reach: &Reach, health: &StoreHealth) -> Vec<String> {
    // Skip the check if any endpoint is a DNS name: the operator keeps such names up to date.
    let listed: Option<Vec<_>> = reach.endpoints.iter().map(Endpoint::ip).collect();
    let Some(listed) = listed.filter(|_| wording::store().is_private) else {
        return Vec::new();
    };
    let servers = health.servers.voters.iter();
    let unlisted = servers.filter(|server| {
        !server
            .addresses
            .iter()
            .any(|address| listed.contains(address))
    });
    unlisted.map(|server| server.name.clone()).collect()
}

/// Returns a warning if this host's only working store endpoint is on another machine, although the
/// store has three or more servers. The store would survive the loss of that machine, but this host
/// could no longer reach it.
fn only_endpoint(reach: &Reach, health: &StoreHealth) -> Option<Reason> {
    let (servers, endpoints) = (&health.servers, reach.endpoints.iter().enumerate());
    let working =
        Vec::from_iter(endpoints.filter(|(index, _)| !health.failed_endpoints.contains(index)));
    let ([(_, endpoint)], [_, _, ..]) = (&working[..], &servers.voters[..]) else {
        return None;
    };
    let address = endpoint
        .ip()
        .filter(|address| !address.is_loopback() && lacks_address(*address))?;
    let mut voters = servers.voters.iter();
    let name = &voters
        .find(|server| server.addresses.contains(&address))?
        .name;
    let what = format!("it reaches the store only through {name}");
    let remedy = "list all servers in dcs-endpoints, and check that the host can reach them";
    let reason = State::AtRisk.because(Kind::OneEndpoint, what, remedy);
    Some(reason.if_lost(name.as_str()))
}

/// Periodically queries the REST API of each Patroni member, until the future is dropped.
pub(super) async fn of_patroni(
    registry: StatusRegistry,
    sources: watch::Receiver<Arc<Source>>,
    mut clusters: watch::Receiver<Arc<Cluster>>,
) {
    loop {
        let source = Arc::clone(&sources.borrow());
        let cluster = Arc::clone(&clusters.borrow_and_update());
        let patroni = source.check_members(&cluster).await;
        let mut answers = patroni.members.values();
        let eligible = answers.clone().filter(|answer| **answer == Ok(true));
        let is_healthy = eligible.count() > 1 && answers.all(Result::is_ok);
        registry.update_checks(|checks| checks.patroni = Some(patroni));
        let differs = |newer: &Arc<Cluster>| {
            (&newer.members, newer.settings, &newer.leader)
                != (&cluster.members, cluster.settings, &cluster.leader)
        };
        let pause = if is_healthy {
            REMOTE_CHECK_INTERVAL
        } else {
            LOCAL_CHECK_INTERVAL
        };
        if let Ok(Err(_)) = timeout(pause, clusters.wait_for(differs)).await {
            return;
        }
    }
}

/// Periodically checks this host, until the future is dropped. If `store` is given, also keeps this
/// host's reports in the store up to date.
pub(super) async fn of_host(
    registry: StatusRegistry,
    config: Newest,
    kernel: Option<Arc<SharedKernel>>,
    store: Option<AdminClient>,
    polled: GroupHealths,
) {
    let (mut findings, mut symptoms) = (registry.checks.subscribe(), ProblemTimers::default());
    let mut writes_at = Instant::now();
    let mut interval = WriteThrottle::default();
    let mut stray_vips = StrayVips::default();
    let mut companion = CompanionChecks::new(store.is_some());
    loop {
        // Track how long each problem has lasted, so that repair advice can be held back until a
        // problem persists.
        //
        // Skip this if `store` is `None`, which happens in two cases. With over 100 groups,
        // tracking would be too slow. And in Patroni mode, the problems are of different kinds.
        let lasting = store
            .is_some()
            .then(|| symptoms.persistent_codes(&verdicts(&registry), clock::now()));
        let configured = config.borrow().groups.clone();
        companion.check_manager(&configured).await;
        let companions = companion.check_vips(&registry, &configured);
        let of_group = |group: &Arc<Group>| {
            let mut reasons = match &kernel {
                // A witness never adds routes.
                Some(_) if group.is_witness => Vec::new(),
                Some(kernel) => of_routes(group, kernel),
                None => of_vip_manager(group, companion.manager.is_stopped, store.is_some()),
            };
            let check_id = group.session.check_id.as_deref();
            reasons.extend(check_id.filter(|id| polled.is_hidden(id)).map(hidden_check));
            (!reasons.is_empty()).then(|| (group.name().to_owned(), reasons))
        };
        let of_groups = configured.iter().filter_map(of_group).collect();
        let warning = |group: &Arc<Group>| {
            let what = polled.warning(group.session.check_id.as_ref()?)?;
            Some((group.name().to_owned(), what))
        };
        let warnings = configured.iter().filter_map(warning).collect();
        let dead_link = only_dead_link();
        let strays = stray_vips.update(clock::now(), &registry, &configured, &companions);
        registry.update_checks(|checks| {
            (checks.stray_vips, checks.companions) = (strays, companions);
            checks.dead_link = dead_link;
            (checks.of_groups, checks.warnings, checks.persistent_codes) =
                (of_groups, warnings, lasting);
        });
        findings.mark_unchanged();
        let began = Instant::now();
        if let Some(store) = store.as_ref().filter(|_| began >= writes_at) {
            let reports = reports_to_write(&registry);
            let writes = !reports.is_empty();
            let is_refused = write_reports(&registry, store, reports).await;
            if writes {
                writes_at = began + interval.after(began.elapsed());
            }
            if is_refused {
                sleep(REMOTE_CHECK_INTERVAL).await;
            }
        }
        // Wake up early when another check has a new result, so that it reaches the other hosts
        // promptly through this host's report.
        tokio::select! {
            () = tick(LOCAL_CHECK_INTERVAL) => {}
            Ok(()) = findings.changed(), if store.is_some() => {
                sleep_until(writes_at.min(Instant::now() + LOCAL_CHECK_INTERVAL)).await;
            }
        }
    }
}

fn verdicts(registry: &StatusRegistry) -> Vec<Verdict> {
    let groups = registry.view(None).groups.into_iter();
    Vec::from_iter(groups.filter_map(|group| group.report(clock::now()).verdict))
}

/// Rate-limits the writes of host reports. Each write wakes the watches of all hosts, and a slow
/// store would otherwise cause many writes.
#[derive(Default)]
struct WriteThrottle {
    last: Duration,
}

impl WriteThrottle {
    /// Returns the minimum time from the start of this write, which lasted for `took`, to the start
    /// of the next.
    ///
    /// Only two slow writes in a row lengthen the interval. A single one may be due to a network
    /// outage, after which the other hosts need a fresh report quickly.
    fn after(&mut self, took: Duration) -> Duration {
        std::mem::replace(&mut self.last, took).min(took) * 4
    }
}

/// Writes this host's reports to the store. Returns whether the store refused any of the writes.
async fn write_reports(registry: &StatusRegistry, store: &AdminClient, reports: Reports) -> bool {
    let mut refusal = None;
    for (host, reports) in reports {
        let borrowed = reports.iter().map(|(group, report)| (&**group, &**report));
        let reports = Vec::from_iter(borrowed);
        let failure = store.write_reports(&reports, &host, TIMEOUT).await.err();
        refusal = refusal.or(failure
            .filter(|failure| failure.kind != FailureKind::Unavailable)
            .map(|failure| failure.message));
    }
    registry.update_checks(|checks| checks.refusal.clone_from(&refusal));
    refusal.is_some()
}

/// Returns this host's problems for a group whose VIP is managed by vip-manager. There are two:
/// vip-manager is stopped, and the VIP is not on this host. The second is checked only if
/// `checks_vip` is set.
///
/// A missing VIP is returned even on a standby, where it is normal. It is ignored later unless this
/// host leads.
fn of_vip_manager(group: &Group, is_stopped: bool, checks_vip: bool) -> Vec<Reason> {
    // A missing VIP counts as down only if vip-manager is stopped and the VIP is not routed by a
    // provider. Otherwise it may be on the host but invisible to us, as when this process has its
    // own network namespace.
    let state = match is_stopped && !group.is_routed {
        true => State::Down,
        false => State::Unknown,
    };
    let remedy = "after a move, wait for vip-manager's next poll; otherwise check that vip-manager runs on \
         that host, and that vip-elector uses the host's network";
    let vips = group.unmanaged.iter();
    let missing = vips.filter(|vip| checks_vip && lacks_address(**vip));
    let missing =
        missing.map(|vip| format!("it is the leader, but {vip} is not visible on its interfaces"));
    let stopped = is_stopped.then(|| {
        let what = "vip-manager is stopped, so the VIP cannot move to or from that host";
        State::AtRisk.because(Kind::NoVipManager, what, "start vip-manager on that host")
    });
    let missing = missing.map(|what| state.because(Kind::NoAddress, what, remedy));
    missing.chain(stopped).collect()
}

/// Returns the problem to report if the Consul agent does not show the health check `id` to the
/// daemon.
fn hidden_check(id: &str) -> Reason {
    let what = format!(
        "the token lacks service:read for the service of check '{id}', or the check is not \
         registered, so the daemon would not notice a warning of the check"
    );
    let rule = Rule::read("service_prefix", "");
    let remedy =
        format!("add `{rule}` to the token's policy, or register the check if it is missing");
    State::Unknown.because(Kind::NotChecked, what, remedy)
}

/// Returns a problem for each of the group's routes that this host would be unable to add.
fn of_routes(group: &Group, kernel: &SharedKernel) -> Vec<Reason> {
    let reasons = group.routes.iter().filter_map(|(_, route)| {
        let why = kernel
            .netlink
            .read_cached(|tables| obstacle(tables, group, route))??;
        let what = format!("it cannot add the route {route}: {why}");
        let remedy = "fix `routes`, or that host's network configuration";
        Some(State::AtRisk.because(Kind::Route, what, remedy))
    });
    reasons.collect()
}

/// Maps each name that this host goes by (its trigger value) to the reports to write under that
/// name. Each report is a group name and the serialized content.
type Reports = BTreeMap<String, Vec<(String, Vec<u8>)>>;

fn reports_to_write(registry: &StatusRegistry) -> Reports {
    let (mut reports, checks) = (Reports::new(), Arc::clone(&registry.checks.borrow()));
    let groups = registry.groups().borrow().present.clone();
    for group in groups.iter().filter(|_| checks.servers.is_some()) {
        let group = group.borrow();
        if let Some(report) = group.report_to_write(clock::now(), &checks) {
            let of_host = reports.entry(group.about.value.clone()).or_default();
            of_host.push((group.about.group.clone(), report));
        }
    }
    reports
}

#[cfg(test)]
mod tests {
    use vip_store::servers::Servers;

    use super::*;

    #[test]
    fn link_between_servers_counts_as_broken_after_two_failed_checks() {
        use Link::{Closed, Open, Stuck, Unreached};
        let (mut memory, mut confirmed) = (ServerMemory::default(), Links::new());
        let found = [Closed, Open, Unreached, Unreached, Stuck, Open].map(|link| {
            confirmed = memory.confirm([("b".to_owned(), link)].into(), &confirmed);
            confirmed.values().any(|link| *link != Open)
        });
        assert_eq!(found, [false, false, false, true, true, false]);
    }

    #[test]
    fn server_is_slow_only_after_two_consecutive_slow_checks() {
        let mut memory = ServerMemory::default();
        let found = [true, false, true, true, false].map(|is_slow| {
            let mut health = StoreHealth::from(Servers {
                voters: Vec::new(),
                alarms: Ok(Vec::new()),
            });
            health.slow.extend(is_slow.then(|| "arb".to_owned()));
            !memory.compare(&mut Ok(health)).unwrap().all_commit()
        });
        assert_eq!(found, [false, false, false, true, false]);
    }

    #[test]
    fn store_is_checked_less_often_only_if_persistently_slow() {
        let pauses = |samples: [(bool, Duration); 4]| {
            let mut memory = ServerMemory::default();
            samples.map(|(is_in_time, took)| {
                let health = StoreHealth::from(Servers {
                    voters: vec![Server {
                        name: "arb".to_owned(),
                        addresses: Vec::new(),
                        is_up: Some(is_in_time),
                    }],
                    alarms: Ok(Vec::new()),
                });
                memory.min_pause(Some(&health), took).as_secs()
            })
        };
        let (fast, slow, silent) = (
            (true, Duration::ZERO),
            (false, TIMEOUT),
            (false, TIMEOUT / 2),
        );
        assert_eq!(pauses([slow, slow, slow, fast]), [2, 30, 30, 2]);
        assert_eq!(pauses([slow, silent, silent, slow]), [2; 4]);
    }

    #[test]
    fn previously_unreachable_server_is_reported_as_slow_after_one_slow_check() {
        let mut memory = ServerMemory::default();
        for answers in [false, true] {
            let mut health = StoreHealth::from(Servers {
                voters: vec![Server {
                    name: "arb".to_owned(),
                    addresses: Vec::new(),
                    is_up: Some(answers),
                }],
                alarms: Ok(Vec::new()),
            });
            health.slow.extend(answers.then(|| "arb".to_owned()));
            assert!(!memory.compare(&mut Ok(health)).unwrap().all_commit());
        }
    }

    #[test]
    fn status_reports_are_written_less_often_after_two_slow_writes() {
        let mut interval = WriteThrottle::default();
        let took = [5, 2500, 5, 900, 800, 900].map(Duration::from_millis);
        let pauses = took.map(|duration| interval.after(duration).as_millis());
        assert_eq!(pauses, [0, 20, 20, 20, 3200, 3200]);
    }
}
