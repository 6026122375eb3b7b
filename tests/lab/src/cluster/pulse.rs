//! Driver: records when the store is available to each host, by repeating a consistent read, which
//! needs the Raft leader.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::setup::failed;
use super::{Cluster, Error, Host, StoreClient};
use crate::history::History;
use crate::observer::measure::Span;
use crate::worker::Worker;

/// The time between two requests, and the timeout of each.
const INTERVAL: Duration = Duration::from_millis(200);
const LIMIT: Duration = Duration::from_millis(500);

/// The request interval and timeout while waiting for a store outage to end. It is short because a
/// request sent during the outage hangs long after the outage has ended.
const EAGER: Duration = Duration::from_millis(30);

/// The longest store outage through which a leader is certain to keep its VIP, with a lock-delay of
/// 3 s.
const TOLERATED_SILENCE: Duration = Duration::from_millis(1_300);

/// How long a leader may need to restore its VIP after a longer store outage.
const RETURN: Duration = Duration::from_secs(1);

/// A record of when the store answered a host. Recording ends when this is dropped.
#[derive(Debug)]
pub(super) struct StoreMonitor {
    host: Arc<str>,
    beats: History<Instant>,
    _worker: Worker,
}

impl StoreMonitor {
    /// Starts sending requests from a host.
    fn start(host: &Host) -> Result<Self, Error> {
        let beats = History::default();
        let (client, record) = (host.store_client(), beats.clone());
        let worker = Worker::start("pulse", move |stop| {
            while stop.pause(INTERVAL) {
                let asked = Instant::now();
                if client.has_leader(LIMIT) {
                    record.push(asked);
                }
            }
        });
        Ok(Self {
            host: host.name().into(),
            beats,
            _worker: worker.map_err(|cause| failed("ask the store of", host.name(), cause))?,
        })
    }
}

impl Cluster {
    /// Starts monitoring the store's availability from every host, unless that is already running.
    pub fn watch_store(&mut self) -> Result<(), Error> {
        if self.pulses.is_empty() {
            let pulses = self.hosts.iter().map(StoreMonitor::start);
            self.pulses = pulses.collect::<Result<_, _>>()?;
        }
        Ok(())
    }

    /// Waits up to `limit` until a consistent read succeeds on a host other than `dead`. Returns
    /// when that read was sent.
    pub fn wait_for_raft_leader(&self, dead: &str, limit: Duration) -> Option<Instant> {
        let end = Instant::now() + limit;
        let wait = |client: StoreClient| {
            while Instant::now() < end {
                let asked = Instant::now();
                if client.has_leader(EAGER) {
                    return Some(asked);
                }
                std::thread::sleep(EAGER.saturating_sub(asked.elapsed()));
            }
            None
        };
        std::thread::scope(|scope| {
            let clients = self.others(dead).map(Host::store_client);
            let waits: Vec<_> = clients
                .map(|client| scope.spawn(move || wait(client)))
                .collect();
            waits
                .into_iter()
                .filter_map(|thread| thread.join().ok()?)
                .min()
        })
    }

    /// Returns the periods within `window` in which a store outage was long enough that a leader
    /// may have lost its VIP. Recording starts with [`watch_store`](Self::watch_store).
    pub fn store_silences(&self, window: Range<Instant>) -> Vec<Span> {
        let silences = |pulse: &StoreMonitor| {
            let beats = &pulse.beats;
            beats.read(|beats| silences(&pulse.host, beats, window.clone()))
        };
        self.pulses.iter().flat_map(silences).collect()
    }
}

fn silences(host: &Arc<str>, beats: &[Instant], window: Range<Instant>) -> Vec<Span> {
    let first = beats.partition_point(|beat| *beat < window.start);
    let last = beats.partition_point(|beat| *beat < window.end);
    let before = first.checked_sub(1).map(|before| beats[before]);
    let mut edges = vec![before.unwrap_or(window.start)];
    edges.extend(&beats[first..last]);
    edges.push(window.end);
    let silent = edges
        .windows(2)
        .filter(|pair| pair[1] - pair[0] > TOLERATED_SILENCE);
    silent
        .map(|pair| Span {
            host: Arc::clone(host),
            from: pair[0],
            until: Some(pair[1] + RETURN),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_outages_longer_than_tolerated_are_reported() {
        let (start, host) = (Instant::now(), Arc::from("web1"));
        let at = |milliseconds| start + Duration::from_millis(milliseconds);
        let beats = [0, 200, 1_400, 1_600, 3_100, 3_300, 8_000].map(at);
        let found = |from, until| -> Vec<(Instant, Option<Instant>)> {
            let found = silences(&host, &beats, at(from)..at(until)).into_iter();
            found.map(|span| (span.from, span.until)).collect()
        };
        let one = (at(1_600), Some(at(4_100)));
        assert_eq!(found(100, 3_400), [one]);
        assert_eq!(found(100, 9_000), [one, (at(3_300), Some(at(9_000)))]);
        assert_eq!(found(5_000, 7_000), [(at(3_300), Some(at(8_000)))]);
        assert_eq!(found(8_100, 9_900), [(at(8_000), Some(at(10_900)))]);
        assert_eq!(found(0, 500), []);
    }
}
