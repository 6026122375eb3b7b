//! Driver: runs the blocking queries on a key prefix that several groups share.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep};
use vip_base::lock::lock;
use vip_core::election::call::{Failure, FailureKind};

use super::{POLL_PAUSE, PrefixWatch};
use crate::consul::blocking::WATCH_TIMEOUT;
use crate::consul::client::Client;
use crate::consul::kv::Consistency;
use crate::prefix_cache::Source;

/// The minimum interval between the starts of two blocking queries, if the first returns no change.
const MIN_INTERVAL: Duration = Duration::from_millis(200);

/// The minimum pause after a blocking query that returns a change, so that the requests triggered
/// by the change go first.
const PAUSE_AFTER_CHANGE: Duration = Duration::from_millis(10);

/// The minimum pause between two reads of the key prefix, per KiB of the response. This limits the
/// load on Consul, which sends all keys under the prefix to every host on every change.
const PER_KIB: Duration = Duration::from_micros(250);

/// The range in which the number of hosts affects the pause between two reads of the key prefix.
///
/// Every host reads the same keys, so more hosts put more load on Consul. Above `FEW_HOSTS`, the
/// pause therefore grows in proportion. It stops growing at `MANY_HOSTS`, or hosts would learn too
/// late that a lock is free.
const FEW_HOSTS: u32 = 5;
const MANY_HOSTS: u32 = 20;

/// A key prefix counts as large if the pause between two reads of it exceeds this time. That pause
/// grows with the amount of data.
///
/// A large prefix is watched with a cheap query for key names only. The values are fetched only
/// after a change.
const PAUSE_IF_LONG: Duration = Duration::from_millis(250);

/// The maximum factor by which the pause between listings grows while Consul is slow. It is limited
/// so that a leader still sees an operator's switchover request before that command times out.
const IF_SLOW: u32 = 2;

/// The pause after a failure.
const PAUSE: Duration = Duration::from_millis(500);

/// Repeats a blocking query on a key prefix until the task is aborted.
pub(super) struct Stream {
    pub(super) client: Client,
    pub(super) prefix_watch: Arc<PrefixWatch>,
    pub(super) source: Source,
    pub(super) open: Arc<Semaphore>,
    pub(super) polls: Arc<Semaphore>,
}

/// The semaphore permit for one read. With `capacity_permit`, the read may be a blocking query.
/// With only `poll_permit`, it must return immediately.
struct ReadPermit {
    capacity_permit: Option<OwnedSemaphorePermit>,
    poll_permit: Option<OwnedSemaphorePermit>,
}

impl Stream {
    pub(super) async fn run(self) {
        self.prefix_watch.is_watched.wait().await;
        // Starting groups have already requested a read of the whole prefix. Let that read fill the
        // cache, so that the loop below does not fetch the same keys at the same time. Ignore a
        // failure here, since the loop reports its own errors.
        if self.prefix_watch.first_listing(&self.client).await.is_ok() {
            let pause = *lock(&self.prefix_watch.pause);
            sleep(pause).await;
        }
        let mut index = 0;
        loop {
            let begun = Instant::now();
            let read = match self.source {
                Source::Any => self.list(&mut index, begun).await,
                Source::Leader => self.compare(&mut index, begun).await,
            };
            let pause = match read {
                Ok(pause) => pause,
                Err(failure) => {
                    let denied = failure.kind == FailureKind::Denied;
                    self.prefix_watch.fail(self.source, failure);
                    if denied {
                        self.prefix_watch.refused.store(true, Ordering::Relaxed);
                        return;
                    }
                    PAUSE.max(*lock(&self.prefix_watch.pause))
                }
            };
            sleep(pause).await;
        }
    }

    /// Waits until a key under the prefix changes, and updates the cache with the result. This uses
    /// a blocking query in Consul's `stale` consistency mode. Returns the pause before the next
    /// query.
    async fn list(&self, index: &mut u64, begun: Instant) -> Result<Duration, Failure> {
        let read_permit = self.read_permit().await;
        // Wait from the cache's index if that is higher, as after a listing from the raft leader.
        let waits_on = read_permit.waits_on((*index).max(lock(&self.prefix_watch.keys).index()));
        // Tracks whether the listing below will return without blocking. Only then does its
        // duration measure Consul's latency, and not the wait for a change.
        let mut is_answered_at_once = false;
        if waits_on > 0 && *lock(&self.prefix_watch.pause) > PAUSE_IF_LONG {
            // A blocking query that times out still returns the full listing. So wait on the key
            // names, which are much shorter.
            let (name, capacity) = (&self.prefix_watch.name, self.prefix_watch.capacity());
            let names = self.client.watch_names(
                name,
                waits_on,
                Consistency::Stale,
                capacity,
                WATCH_TIMEOUT,
            );
            let newest = names.await?;
            if newest == waits_on {
                return Ok(MIN_INTERVAL.saturating_sub(begun.elapsed()));
            }
            is_answered_at_once = newest > waits_on;
        }
        let requested_at = Instant::now();
        let listing = self
            .client
            .watch_shared_prefix(
                &self.prefix_watch.name,
                waits_on,
                Consistency::Stale,
                self.prefix_watch.capacity(),
                WATCH_TIMEOUT,
            )
            .await?;
        drop(read_permit.poll_permit);
        let answered = Instant::now();
        *index = listing.index;
        let length = listing.length();
        let update = self.prefix_watch.take(listing, Source::Any).await?;
        let took = is_answered_at_once.then(|| answered - requested_at);
        let hosts = lock(&self.prefix_watch.keys).hosts();
        // Many groups make a listing large. Scale the pause with its cost, so that listings take
        // only a fraction of this process's time and of Consul's.
        let yields = PAUSE_AFTER_CHANGE
            .max(answered.elapsed() * 2)
            .max(pause_after(length, hosts, took.unwrap_or_default()));
        *lock(&self.prefix_watch.pause) = yields;
        Ok(match (read_permit.capacity_permit, update) {
            (Some(_), true) => yields,
            (Some(_), false) => yields.max(MIN_INTERVAL.saturating_sub(begun.elapsed())),
            (None, _) => POLL_PAUSE,
        })
    }

    /// Detects and corrects an outdated key cache. The cache is normally filled by stale reads,
    /// which may come from a Consul server that lags behind.
    ///
    /// Waits until the raft leader reports a change under the prefix. If the cache does not catch
    /// up soon, or the index has gone backwards, reads all keys from the raft leader instead.
    /// Returns how long to pause before the next call.
    async fn compare(&self, index: &mut u64, begun: Instant) -> Result<Duration, Failure> {
        let read_permit = self.read_permit().await;
        let (name, capacity) = (&self.prefix_watch.name, self.prefix_watch.capacity());
        let said = self
            .client
            .watch_names(
                name,
                read_permit.waits_on(*index),
                Consistency::Default,
                capacity,
                WATCH_TIMEOUT,
            )
            .await?;
        drop(read_permit.poll_permit);
        let fell = said < std::mem::replace(index, said);
        if fell || !self.prefix_watch.shows(said).await {
            let listing = self
                .client
                .watch_shared_prefix(name, 0, Consistency::Default, capacity, WATCH_TIMEOUT)
                .await?;
            self.prefix_watch.take(listing, Source::Leader).await?;
        }
        let interval = MIN_INTERVAL.max(*lock(&self.prefix_watch.pause));
        Ok(match read_permit.capacity_permit {
            Some(_) => interval
                .saturating_sub(begun.elapsed())
                .max(PAUSE_AFTER_CHANGE),
            None => POLL_PAUSE,
        })
    }

    async fn read_permit(&self) -> ReadPermit {
        match Arc::clone(&self.open).try_acquire_owned() {
            Ok(capacity_permit) => ReadPermit {
                capacity_permit: Some(capacity_permit),
                poll_permit: None,
            },
            Err(_) => ReadPermit {
                capacity_permit: None,
                poll_permit: Arc::clone(&self.polls).acquire_owned().await.ok(),
            },
        }
    }
}

impl PrefixWatch {
    /// Lengthens the pause between reads of the prefix, if it is too short for a response of
    /// `length` bytes. Larger responses need longer pauses, to limit the load on Consul.
    pub(super) fn lengthen_pause(&self, length: usize) {
        let min = pause_after(length, lock(&self.keys).hosts(), Duration::ZERO);
        let mut pause = lock(&self.pause);
        *pause = min.max(*pause);
    }
}

impl ReadPermit {
    /// Returns `index` if this permit allows a blocking query, and otherwise 0, which makes Consul
    /// respond immediately.
    fn waits_on(&self, index: u64) -> u64 {
        match self.capacity_permit {
            Some(_) => index,
            None => 0,
        }
    }
}

/// Returns the pause after a listing of `length` bytes. `hosts` is the number of hosts that fetch
/// the listing, and `took` is how long Consul took to respond.
fn pause_after(length: usize, hosts: usize, took: Duration) -> Duration {
    let [kib, hosts] = [length / 1024, hosts].map(|count| u32::try_from(count).unwrap_or(u32::MAX));
    let alone = PER_KIB * kib;
    let shared = alone * hosts.clamp(FEW_HOSTS, MANY_HOSTS) / FEW_HOSTS;
    // The number of hosts must not raise the pause beyond `POLL_PAUSE`, which is already long. The
    // size of the response alone may do so, if it is very large.
    let usual = shared.min(POLL_PAUSE).max(alone);
    (took * 2).clamp(usual, usual * IF_SLOW)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consul_is_polled_less_often_as_the_number_of_hosts_grows() {
        let pauses = |kib: usize| {
            [3, 5, 10, 100].map(|hosts| pause_after(kib * 1024, hosts, Duration::ZERO).as_millis())
        };
        assert_eq!(pauses(400), [100, 100, 200, 400]);
        assert_eq!(pauses(8_000), [2_000; 4]);
    }

    #[test]
    fn pause_between_key_listings_grows_with_consul_latency_up_to_limit() {
        let pause = |took| pause_after(8_000 * 1024, 3, Duration::from_millis(took)).as_secs();
        assert_eq!([0, 1000, 1500, 2000, 60_000].map(pause), [2, 2, 3, 4, 4]);
    }
}
