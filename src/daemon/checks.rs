//! Applier: finds out what a verdict needs beside the election, and keeps this host's part of it in the store.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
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

use super::certificates::Reach;
use super::links;
use super::store::AdminClient;
use super::stray_vips::StrayVips;
use crate::config::Group;
use crate::follow::{Cluster, Source};
use crate::health::GroupChecks;
use crate::interfaces::lacks_address;
use crate::peers::own::has_address;
use crate::private_etcd::{MAKE_ROOM, lacks_room};
use crate::status::board::Board;
use crate::status::snapshot::Snapshot;
use crate::status::verdict::links::{Link, Links};
use crate::status::verdict::patience::Symptoms;
use crate::status::verdict::servers::{ServerFaults, is_refused};
use crate::status::verdict::{Kind, Reason, State, Verdict};
use crate::system::vip_manager::VipManagerWatch;
use crate::vip::own_routes::obstacle;
use crate::vip::probe::Manager;
use crate::vip::shared_kernel::SharedKernel;
use crate::wording;

/// The time between two looks at other machines, and between two at this host. While there is a fault, the first is as short as the second.
pub(super) const REMOTE_PACE: Duration = Duration::from_secs(15);
pub(super) const OWN_PACE: Duration = Duration::from_secs(2);

pub(crate) const TIMEOUT: Duration = Duration::from_secs(3);

/// Looks at the store's servers and at the certificates, for as long as it is polled.
pub(super) async fn of_store(
    board: Board,
    store: impl Fn() -> Option<AdminClient>,
    mut newest: watch::Receiver<Reach>,
    follows: bool,
) {
    let mut reach = newest.borrow_and_update().clone();
    let mut memory = ServerMemory {
        follows,
        ..ServerMemory::default()
    };
    // The first requests of a new process decide whether it keeps the address.
    sleep(OWN_PACE).await;
    loop {
        let (began, at, signs, store) =
            (Instant::now(), clock::now(), signs_of_loss(&board), store());
        let (mut health, mut found) = tokio::join!(servers(store.as_ref()), reach.check(TIMEOUT));
        let least_pause = memory.least_pause(health.as_ref().ok(), began.elapsed());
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
                Ok(health) => !ServerFaults::of(health, None).all_commit() || health.deaf.len() > 1,
            };
        let pace = if has_fault { OWN_PACE } else { REMOTE_PACE };
        let faults = memory.compare(&mut health);
        board.update_checks(|checks| {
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
            checks.servers = Some(health.map_err(|failure| failure.message));
            (checks.server_faults, checks.servers_at) = (faults, Some(at));
        });
        let has_news = || newest.has_changed().unwrap_or_default();
        let until_change = async {
            while !has_news() && signs == signs_of_loss(&board) {
                tick(OWN_PACE).await;
            }
        };
        sleep(least_pause).await;
        let _ = timeout(pace.saturating_sub(began.elapsed()), until_change).await;
        if has_news() {
            reach = newest.borrow_and_update().clone();
        }
    }
}

/// Returns a reason if this machine's member of the private etcd is about to run out of room.
async fn full_disk() -> Option<Reason> {
    let is_full = wording::store().is_private && spawn_blocking(lacks_room).await.ok()?;
    let what = "its disk is full or nearly so, and etcd stops without room";
    is_full.then(|| State::AtRisk.because(Kind::DiskFull, what, MAKE_ROOM))
}

/// What earlier looks at the store's servers have shown.
#[derive(Default)]
struct ServerMemory {
    /// The servers that this host has asked itself, and not through an agent.
    asked: Vec<String>,
    /// The faults of the last look that had an answer.
    last: ServerFaults,
    last_links: Links,
    /// Whether the store has worked at the last look, but none of its servers has committed in time.
    was_slow: bool,
    spares: bool,
    follows: bool,
}

impl ServerMemory {
    /// Returns how soon another look may follow this one. Each has every server write to its disk, so a slow store gets fewer
    /// of them than a sound one. A store that only lacks a majority lists its servers at once, and the look then `took` half its time.
    fn least_pause(&mut self, health: Option<&StoreHealth>, took: Duration) -> Duration {
        if let Some(StoreHealth { servers, slow, .. }) = health {
            let is_quick = |it: &Server| it.is_up != Some(false) && !slow.contains(&it.name);
            let works = !slow.is_empty() || took > TIMEOUT * 2 / 3;
            let is_slow = works && !servers.voters.iter().any(is_quick);
            // One late look may have met a pause of this machine. And an elector's `ready` depends on the disks, so it makes sure.
            let is_sure = self.was_slow || self.follows && !slow.is_empty();
            (self.was_slow, self.spares) = (is_slow, is_slow && is_sure);
        }
        if self.spares {
            REMOTE_PACE * 2
        } else {
            OWN_PACE
        }
    }

    /// Returns the links of a look, without those that have failed for the first time: this machine itself may have paused.
    fn confirm(&mut self, mut links: Links, confirmed: &Links) -> Links {
        let last = std::mem::replace(&mut self.last_links, links.clone());
        links.retain(|name, link| {
            let was_broken = confirmed.get(name).is_some_and(|was| *was != Link::Open);
            *link == Link::Open || was_broken || last.get(name) == Some(link)
        });
        links
    }

    /// Returns the faults of a look. A server stays slow in it only if the last one had a doubt, too: any disk has bad moments.
    fn compare(&mut self, health: &mut Result<StoreHealth, Failure>) -> Option<ServerFaults> {
        match health {
            Ok(health) => {
                let servers = health.servers.voters.iter();
                let asked = servers.filter(|_| health.disks_unchecked.is_none());
                self.asked = asked.map(|server| server.name.clone()).collect();
                let last = std::mem::replace(&mut self.last, ServerFaults::of(health, None));
                health.slow.retain(|name| last.doubts(name));
                Some(ServerFaults::of(health, None))
            }
            Err(failure) => (!is_refused(failure.kind, &failure.causes))
                .then(|| ServerFaults::of_silence(self.asked.clone(), failure.message.clone())),
        }
    }
}

/// Returns what changes in an election when a machine is lost or returns. The servers are looked at soon then.
fn signs_of_loss(board: &Board) -> Option<(Option<usize>, Option<String>, bool)> {
    let group = first_group(board)?;
    let group = group.borrow();
    let leader = group.leader().map(str::to_owned);
    Some((group.candidates, leader, group.status.trouble.is_some()))
}

/// Returns the group that stands for all, because the loss of a machine or network concerns each.
pub(super) fn first_group(board: &Board) -> Option<watch::Receiver<Snapshot>> {
    board.groups().borrow().present.first().cloned()
}

/// Asks the store for its servers. A follower may have none.
pub(crate) async fn servers(store: Option<&AdminClient>) -> Result<StoreHealth, Failure> {
    let none = || Failure::new(FailureKind::Refused, "only Patroni is asked");
    store
        .ok_or_else(none)?
        .store_health(wording::store().commit_limit, TIMEOUT)
        .await
}

/// Returns the time as reports have it.
pub(crate) fn time_of_day() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

fn is_here(server: &Server) -> bool {
    // Debian gives a host's own name the address 127.0.1.1. Every host has 127.0.0.1, which a single server may name.
    let is_own = |address: &IpAddr| {
        if address.is_loopback() {
            *address == Ipv4Addr::new(127, 0, 1, 1)
        } else {
            has_address(*address)
        }
    };
    server.addresses.iter().any(is_own)
}

/// Returns the members of the private etcd that have got an address of which this machine has not been told.
fn unlisted(reach: &Reach, health: &StoreHealth) -> Vec<String> {
    // An owner who has written names here keeps them up to date himself.
    let listed: Option<Vec<_>> = reach.endpoints.iter().map(Endpoint::ip).collect();
    let Some(listed) = listed.filter(|_| wording::store().is_private) else {
        return Vec::new();
    };
    let servers = health.servers.voters.iter();
    let unlisted = servers.filter(|server| !server.addresses.iter().any(|it| listed.contains(it)));
    unlisted.map(|server| server.name.clone()).collect()
}

/// Returns a reason if this host loses the store with one other machine, although the store goes on.
fn only_endpoint(reach: &Reach, health: &StoreHealth) -> Option<Reason> {
    let (servers, endpoints) = (&health.servers, reach.endpoints.iter().enumerate());
    let working =
        Vec::from_iter(endpoints.filter(|(place, _)| !health.failed_endpoints.contains(place)));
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
    let remedy = "name all servers in dcs-endpoints, and let that host reach them";
    let reason = State::AtRisk.because(Kind::OneEndpoint, what, remedy);
    Some(reason.if_lost(name.as_str()))
}

/// Asks Patroni's members, for as long as it is polled.
pub(super) async fn of_patroni(
    board: Board,
    sources: watch::Receiver<Arc<Source>>,
    mut clusters: watch::Receiver<Arc<Cluster>>,
) {
    loop {
        let source = Arc::clone(&sources.borrow());
        let cluster = Arc::clone(&clusters.borrow_and_update());
        let patroni = source.check_members(&cluster).await;
        let mut answers = patroni.members.values();
        let eligible = answers.clone().filter(|answer| **answer == Ok(true));
        let is_well = eligible.count() > 1 && answers.all(Result::is_ok);
        board.update_checks(|checks| checks.patroni = Some(patroni));
        let differs = |newer: &Arc<Cluster>| {
            (&newer.members, newer.settings, &newer.leader)
                != (&cluster.members, cluster.settings, &cluster.leader)
        };
        let pause = if is_well { REMOTE_PACE } else { OWN_PACE };
        if let Ok(Err(_)) = timeout(pause, clusters.wait_for(differs)).await {
            return;
        }
    }
}

/// Looks at this host, for as long as it is polled. With a store, it keeps the host's reports there up to date.
pub(super) async fn of_host(
    board: Board,
    groups: watch::Receiver<Vec<Arc<Group>>>,
    kernel: Option<Arc<SharedKernel>>,
    store: Option<AdminClient>,
    polled: GroupChecks,
) {
    let (mut findings, mut symptoms) = (board.checks.subscribe(), Symptoms::default());
    let mut writes_at = Instant::now();
    let mut pace = WritePace::default();
    let (mut stray_vips, mut manager) = (StrayVips::default(), VipManagerWatch::default());
    loop {
        // A large process would spend too long on that, and a follower has other reasons.
        let lasting = store
            .is_some()
            .then(|| symptoms.lasting(&verdicts(&board), clock::now()));
        let configured = groups.borrow().clone();
        if configured.iter().any(|group| Manager::of(group).is_some()) {
            let update = spawn_blocking(move || manager.updated(Path::new("/")));
            manager = update.await.unwrap_or_default();
        }
        let of_group = |group: &Arc<Group>| {
            let mut reasons = match &kernel {
                Some(kernel) => of_routes(group, kernel),
                None => of_vip_manager(group, manager.is_stopped, store.is_some()),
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
        let strays = stray_vips.update(clock::now(), &board, &configured);
        board.update_checks(|checks| {
            checks.stray_vips = strays;
            (checks.of_groups, checks.warnings, checks.lasting) = (of_groups, warnings, lasting);
        });
        findings.mark_unchanged();
        let began = Instant::now();
        if let Some(store) = store.as_ref().filter(|_| began >= writes_at) {
            let reports = reports_to_write(&board);
            let writes = !reports.is_empty();
            let is_refused = write_reports(&board, store, reports).await;
            if writes {
                writes_at = began + pace.after(began.elapsed());
            }
            if is_refused {
                sleep(REMOTE_PACE).await;
            }
        }
        // The other hosts wait for what a look has found.
        tokio::select! {
            () = tick(OWN_PACE) => {}
            Ok(()) = findings.changed(), if store.is_some() => {
                sleep_until(writes_at.min(Instant::now() + OWN_PACE)).await;
            }
        }
    }
}

fn verdicts(board: &Board) -> Vec<Verdict> {
    let groups = board.look(None).groups.into_iter();
    Vec::from_iter(groups.filter_map(|group| group.report(clock::now()).verdict))
}

/// Spaces the writes of reports. Each wakes the watches of all hosts, and a slow store gives them much to report.
#[derive(Default)]
struct WritePace {
    last: Duration,
}

impl WritePace {
    /// Returns the least time from the beginning of a write that `took` so long to the next. One late answer may have met
    /// an outage of the network. The others then have this host's report from that outage, and need the next one soon.
    fn after(&mut self, took: Duration) -> Duration {
        std::mem::replace(&mut self.last, took).min(took) * 4
    }
}

/// Returns whether the store has refused one.
async fn write_reports(board: &Board, store: &AdminClient, reports: Reports) -> bool {
    let mut refusal = None;
    for (host, reports) in reports {
        let borrowed = reports.iter().map(|(group, report)| (&**group, &**report));
        let reports = Vec::from_iter(borrowed);
        let failure = store.write_reports(&reports, &host, TIMEOUT).await.err();
        refusal = refusal.or(failure
            .filter(|failure| failure.kind != FailureKind::Unavailable)
            .map(|failure| failure.message));
    }
    board.update_checks(|checks| checks.refusal.clone_from(&refusal));
    refusal.is_some()
}

/// Returns the reasons of a host that leaves the VIP to vip-manager. A missing VIP is reported
/// only if `checks_vip` is set, and applies only while the host leads.
fn of_vip_manager(group: &Group, is_stopped: bool, checks_vip: bool) -> Vec<Reason> {
    // The host may have the VIP all the same, if this process has a network of its own.
    let state = match is_stopped && !group.is_routed {
        true => State::Down,
        false => State::Unknown,
    };
    let remedy =
        "see that vip-manager runs there; in a container, give vip-elector the host's network";
    let vips = group.unmanaged.iter();
    let missing = vips.filter(|vip| checks_vip && lacks_address(**vip));
    let missing = missing.map(|vip| format!("it leads, and {vip} is not seen there"));
    let stopped = is_stopped.then(|| {
        let what = "vip-manager is stopped, so the VIP can move neither to nor from that host";
        State::AtRisk.because(Kind::NoVipManager, what, "start vip-manager there")
    });
    let missing = missing.map(|what| state.because(Kind::NoAddress, what, remedy));
    missing.chain(stopped).collect()
}

/// Returns the reason of a host whose Consul agent does not show the check `id` to the daemon.
fn hidden_check(id: &str) -> Reason {
    let what =
        format!("Consul does not show check '{id}', so a script's exit status 1 goes unnoticed");
    let rule = Rule::read("service_prefix", "");
    let remedy =
        format!("add `{rule}` to the token's policy, or register the check if it is missing");
    State::Unknown.because(Kind::NotChecked, what, remedy)
}

/// Returns a reason for each route of the group that this host could not add.
fn of_routes(group: &Group, kernel: &SharedKernel) -> Vec<Reason> {
    let reasons = group.routes.iter().filter_map(|(_, route)| {
        let why = kernel
            .netlink
            .glance(|tables| obstacle(tables, group, route))??;
        let what = format!("it cannot add the route {route}: {why}");
        let remedy = "correct `routes`, or the network of that host";
        Some(State::AtRisk.because(Kind::Route, what, remedy))
    });
    reasons.collect()
}

/// The groups and their reports, by this host's name in them.
type Reports = BTreeMap<String, Vec<(String, Vec<u8>)>>;

fn reports_to_write(board: &Board) -> Reports {
    let (mut reports, checks) = (Reports::new(), Arc::clone(&board.checks.borrow()));
    let groups = board.groups().borrow().present.clone();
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
    fn a_link_is_broken_from_the_second_look_until_it_is_open() {
        use Link::{Closed, Open, Stuck, Unreached};
        let (mut memory, mut confirmed) = (ServerMemory::default(), Links::new());
        let found = [Closed, Open, Unreached, Unreached, Stuck, Open].map(|link| {
            confirmed = memory.confirm([("b".to_owned(), link)].into(), &confirmed);
            confirmed.values().any(|link| *link != Open)
        });
        assert_eq!(found, [false, false, false, true, true, false]);
    }

    #[test]
    fn a_server_is_slow_only_in_the_second_look_in_a_row() {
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
    fn only_a_store_that_stays_slow_is_looked_at_seldom() {
        let pauses = |looks: [(bool, Duration); 4]| {
            let mut memory = ServerMemory::default();
            looks.map(|(is_in_time, took)| {
                let health = StoreHealth::from(Servers {
                    voters: vec![Server {
                        name: "arb".to_owned(),
                        addresses: Vec::new(),
                        is_up: Some(is_in_time),
                    }],
                    alarms: Ok(Vec::new()),
                });
                memory.least_pause(Some(&health), took).as_secs()
            })
        };
        let (quick, slow, silent) = (
            (true, Duration::ZERO),
            (false, TIMEOUT),
            (false, TIMEOUT / 2),
        );
        assert_eq!(pauses([slow, slow, slow, quick]), [2, 30, 30, 2]);
        assert_eq!(pauses([slow, silent, silent, slow]), [2; 4]);
    }

    #[test]
    fn a_slow_server_does_not_become_sound_by_missing_an_answer() {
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
    fn only_a_store_that_is_slow_twice_gets_fewer_reports() {
        let mut pace = WritePace::default();
        let took = [5, 2500, 5, 900, 800, 900].map(Duration::from_millis);
        let pauses = took.map(|it| pace.after(it).as_millis());
        assert_eq!(pauses, [0, 20, 20, 20, 3200, 3200]);
    }
}
