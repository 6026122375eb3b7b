//! Applier: periodically checks the store's servers and the TLS certificates.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use vip_base::clock::{self, tick};
use vip_core::election::call::{Failure, FailureKind};
use vip_store::access::Endpoint;
use vip_store::admin::Admin;
use vip_store::servers::{Server, StoreHealth};

use super::certificates::Reach;
use super::{
    LOCAL_CHECK_INTERVAL, REMOTE_CHECK_INTERVAL, TIMEOUT, first_group, links, time_of_day,
};
use crate::daemon::store::AdminClient;
use crate::interfaces::{has_link_to, lacks_address};
use crate::peers::own::has_address;
use crate::private_etcd::{FREE_DISK_SPACE, is_disk_nearly_full};
use crate::status::registry::StatusRegistry;
use crate::status::verdict::links::{Link, Links};
use crate::status::verdict::servers::{ServerFaults, is_refused};
use crate::status::verdict::{Kind, Reason, State};
use crate::wording;

/// Periodically checks the store's servers and the TLS certificates, until the future is dropped.
pub(in crate::daemon) async fn run(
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
}
