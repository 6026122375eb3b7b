//! Driver: resolves host names in the background, and caches their addresses.
//!
//! getaddrinfo(3) blocks for 5 s for each dead name server, which is longer than a request can
//! wait. So a lookup continues after the request that needed it has timed out. A new connection
//! uses the cached addresses immediately, while the name is resolved again. For each name, at most
//! one thread waits for a name server.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use tokio::net::lookup_host;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, timeout_at};
use tracing::warn;
use vip_base::lock::lock;

/// The minimum interval between two DNS lookups of the same name.
const LOOKUP_INTERVAL: Duration = Duration::from_millis(500);

/// The time in which a healthy name server answers.
const HEALTHY_LOOKUP_TIME: Duration = Duration::from_millis(200);

/// How long a Consul agent may be unresponsive before another address of the same host name is
/// tried. It exceeds the duration of a raft election, because switching is costly: another agent
/// does not have this daemon's liveness check.
const MAX_AGENT_SILENCE: Duration = Duration::from_secs(10);

/// Limits the number of concurrent DNS lookups, since each occupies one of a limited number of
/// threads.
static LOOKUP_PERMITS: Semaphore = Semaphore::const_new(4);

const FOR_EVER: Duration = Duration::from_secs(24 * 60 * 60);

/// A host name and its cached addresses. Clones share the cache.
#[derive(Clone)]
pub struct NamedHost(Arc<Inner>);

struct Inner {
    name: String,
    known: watch::Sender<Known>,
}

#[derive(Default)]
struct Known {
    /// The resolved addresses, with port 0, in the order in which connections try them. Never empty
    /// after the first successful lookup.
    addresses: Vec<SocketAddr>,
    /// Why the last look-up found no address; `None` if it found one.
    problem: Option<String>,
    begun_at: Option<Instant>,
    in_flight: bool,
    /// When a request last got a response, or when `record_request` last switched to another IP
    /// address. It starts as the time of the first recorded request.
    ///
    /// If that is too long ago, `record_request` switches to the next IP address that the name
    /// resolves to.
    answered_at: Option<Instant>,
}

impl Known {
    fn rotate_from(&mut self, first: SocketAddr) {
        if self.addresses.first() == Some(&first) {
            self.addresses.rotate_left(1);
        }
    }
}

impl NamedHost {
    /// Returns the cache entry for `name`. All callers share one entry while it is in use or being
    /// resolved, so a configuration reload neither loses the addresses nor starts another lookup.
    pub fn of(name: &str) -> Self {
        static ALL: Mutex<BTreeMap<String, Weak<Inner>>> = Mutex::new(BTreeMap::new());
        let mut all = lock(&ALL);
        if let Some(inner) = all.get(name).and_then(Weak::upgrade) {
            return Self(inner);
        }
        all.retain(|_, inner| inner.strong_count() > 0);
        let inner = Arc::new(Inner {
            name: name.to_owned(),
            known: watch::Sender::default(),
        });
        all.insert(name.to_owned(), Arc::downgrade(&inner));
        Self(inner)
    }

    /// Returns the cached addresses if at least one is not in `tried`. Otherwise starts a DNS
    /// lookup, and waits for it no later than `until`. Returns an empty list if there is still no
    /// untried address.
    ///
    /// If `tried` is not empty, the wait is limited to [`HEALTHY_LOOKUP_TIME`], because the tried
    /// addresses may work on the next attempt.
    pub(crate) async fn addresses(&self, tried: &[SocketAddr], until: Instant) -> Vec<SocketAddr> {
        let has_new = |known: &Known| known.addresses.iter().any(|one| !tried.contains(one));
        if !has_new(&self.0.known.borrow()) {
            self.look_up();
            let until = match tried {
                [] => until,
                [..] => until.min(Instant::now() + HEALTHY_LOOKUP_TIME),
            };
            let mut known = self.0.known.subscribe();
            let settled = known.wait_for(|known| has_new(known) || !known.in_flight);
            let _ = timeout_at(until, settled).await;
        }
        let known = self.0.known.borrow();
        match has_new(&known) {
            true => known.addresses.clone(),
            false => Vec::new(),
        }
    }

    /// Returns an error message if the last DNS lookup failed, or if a lookup is still in flight.
    pub(crate) fn problem(&self) -> Option<String> {
        let known = self.0.known.borrow();
        let problem = match &known.problem {
            _ if known.in_flight => "no name server has responded yet",
            Some(problem) => problem,
            None => return None,
        };
        Some(format!(
            "cannot resolve {}: {problem}; check the name, and the name servers in \
             /etc/resolv.conf",
            self.0.name
        ))
    }

    /// Moves the address `first` to the end of the list, if it is still at the front, so that later
    /// connections try another address first.
    pub(crate) fn rotate_from(&self, first: SocketAddr) {
        self.0.known.send_if_modified(|known| {
            known.rotate_from(first);
            false
        });
    }

    /// Records whether a request to the address `first` got a response. If there has been no
    /// response for [`MAX_AGENT_SILENCE`], moves that address to the end of the list.
    pub(crate) fn record_request(&self, first: SocketAddr, answered: bool) {
        self.0.known.send_if_modified(|known| {
            let since = *known.answered_at.get_or_insert_with(Instant::now);
            if !answered && since.elapsed() > MAX_AGENT_SILENCE {
                known.rotate_from(first);
            }
            if answered || since.elapsed() > MAX_AGENT_SILENCE {
                known.answered_at = Some(Instant::now());
            }
            false
        });
    }

    /// Waits until DNS no longer returns any of the addresses that are currently cached.
    pub(crate) async fn wait_until_moved(&self) {
        let mut known = self.0.known.subscribe();
        let before = known.borrow().addresses.clone();
        let stays = |known: &Known| known.addresses.iter().any(|one| before.contains(one));
        // This cannot fail, because `self` owns the channel's sender.
        let _ = known
            .wait_for(|known| !before.is_empty() && !stays(known))
            .await;
    }

    /// Starts a DNS lookup, unless one is in flight or was started within `LOOKUP_INTERVAL`.
    fn look_up(&self) {
        let begins = self.0.known.send_if_modified(|known| {
            let was_just_now = known
                .begun_at
                .is_some_and(|at| at.elapsed() < LOOKUP_INTERVAL);
            let begins = !known.in_flight && !was_just_now;
            if begins {
                (known.in_flight, known.begun_at) = (true, Some(Instant::now()));
            }
            begins
        });
        if begins {
            let in_flight = InFlight(self.clone());
            tokio::spawn(async move {
                let InFlight(host) = &in_flight;
                let _permit = LOOKUP_PERMITS.acquire().await;
                let found = lookup_host((&*host.0.name, 0)).await;
                host.learn(found.map(Iterator::collect));
            });
        }
    }

    /// Records the result of a DNS lookup. Cached addresses keep their order, so that round-robin
    /// DNS does not make the client switch between agents.
    fn learn(&self, found: io::Result<Vec<SocketAddr>>) {
        let problem = match found {
            Ok(found) if !found.is_empty() => {
                self.0.known.send_modify(|known| {
                    known.problem = None;
                    known.addresses.retain(|one| found.contains(one));
                    for one in found {
                        if !known.addresses.contains(&one) {
                            known.addresses.push(one);
                        }
                    }
                });
                return;
            }
            Ok(_) => "the name has no IP address".to_owned(),
            Err(error) => error.to_string(),
        };
        let last = self.0.known.borrow().addresses.first().map(SocketAddr::ip);
        if let Some(address) = last {
            let name = &self.0.name;
            warn!(name, %address, error = problem, "cannot resolve the host name; using its last known address");
        }
        self.0
            .known
            .send_modify(|known| known.problem = Some(problem));
    }
}

/// A guard that clears the `in_flight` flag when the DNS lookup ends, or when its runtime shuts
/// down.
struct InFlight(NamedHost);

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.0.known.send_modify(|known| known.in_flight = false);
    }
}

/// Each new connection triggers a background DNS lookup, to detect changed addresses.
impl Resolve for NamedHost {
    fn resolve(&self, _: Name) -> Resolving {
        self.look_up();
        let host = self.clone();
        Box::pin(async move {
            // The caller limits the time of the whole connection attempt.
            let known = host.addresses(&[], Instant::now() + FOR_EVER).await;
            match host.problem() {
                Some(problem) if known.is_empty() => Err(problem.into()),
                Some(_) | None => Ok(Box::new(known.into_iter()) as Addrs),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses<const N: usize>(last: [u8; N]) -> Vec<SocketAddr> {
        last.map(|last| ([192, 0, 2, last], 0).into()).to_vec()
    }

    fn first(host: &NamedHost) -> SocketAddr {
        host.0.known.borrow().addresses[0]
    }

    #[test]
    fn cached_addresses_survive_dns_shuffling_and_failures() {
        let host = NamedHost::of("shuffled.test");
        for (found, kept) in [
            ([1, 2, 3], [1, 2, 3]),
            ([3, 1, 2], [1, 2, 3]),
            ([4, 3, 2], [2, 3, 4]),
            ([5, 6, 7], [5, 6, 7]),
        ] {
            host.learn(Ok(addresses(found)));
            assert_eq!(host.0.known.borrow().addresses, addresses(kept));
        }
        host.learn(Err(io::Error::other("no answer")));
        host.learn(Ok(Vec::new()));
        assert_eq!(host.0.known.borrow().addresses, addresses([5, 6, 7]));
        assert!(
            host.problem()
                .unwrap()
                .contains("the name has no IP address")
        );
    }

    #[test]
    fn dns_cache_entry_is_shared_until_last_user_drops_it() {
        let before = NamedHost::of("used.test");
        before.learn(Ok(addresses([1])));
        let after = NamedHost::of("used.test");
        drop(before);
        assert_eq!(first(&after), addresses([1])[0]);
        drop(after);
        assert!(
            NamedHost::of("used.test")
                .0
                .known
                .borrow()
                .addresses
                .is_empty()
        );
    }

    #[tokio::test(start_paused = true)]
    async fn next_dns_address_is_tried_when_agent_stays_unresponsive() {
        let host = NamedHost::of("silent.test");
        host.learn(Ok(addresses([1, 2])));
        let [one, two] = [1, 2].map(|last| addresses([last])[0]);
        for (answered, now_first) in [
            (false, one),
            (true, one),
            (false, one),
            (false, two),
            (false, two),
            (false, one),
        ] {
            host.record_request(first(&host), answered);
            assert_eq!(first(&host), now_first);
            tokio::time::advance(MAX_AGENT_SILENCE * 2 / 3).await;
        }
        host.rotate_from(two);
        assert_eq!(first(&host), one, "it is not the first");
    }
}
