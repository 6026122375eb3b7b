//! Driver: fetches a full listing of a key prefix from the raft leader, for groups that need fresh
//! data because they are starting.
//!
//! A large listing may take longer than a group's timeout. So the listing continues after the
//! requesting groups give up, and a group that retries keeps its position in the queue. Otherwise
//! every retry would start a new listing, and overload Consul. For the same reason, a group is
//! queued as soon as it is added: thousands of groups take seconds to start, and one listing can
//! serve them all.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use vip_base::lock::lock;
use vip_core::election::call::Failure;

use super::PrefixWatch;
use crate::consul::client::Client;
use crate::consul::kv::Consistency;
use crate::prefix_cache::Source;

/// The timeout of a prefix listing is this base, plus `FOR_EACH_GROUP` for each group. One fixed
/// timeout would have to suit thousands of groups. A request to a vanished raft leader would then
/// hang that long even for a small prefix.
const LISTING_TIMEOUT: Duration = Duration::from_secs(2);
const FOR_EACH_GROUP: Duration = Duration::from_millis(3);

/// How long a group's request for a fresh read of the key prefix stays valid.
///
/// If the group asks again within this time, that counts as a retry, and any read that started
/// after the original request answers it. After this time, the group must wait for a new read.
const POSITION_LIFETIME: Duration = Duration::from_secs(30);

/// The queue of groups that wait for a fresh listing, and the progress of the listings.
#[derive(Default)]
pub(super) struct Refresh {
    queue: Mutex<Queue>,
    progress: watch::Sender<Progress>,
}

#[derive(Default)]
struct Queue {
    /// The sequence number of the latest request to read the key prefix afresh. One read answers
    /// all requests that were made before it started.
    last_position: u64,
    /// The queue position of each waiting group, and when it was assigned, by trigger key.
    places: BTreeMap<String, (u64, Instant)>,
    /// Whether a task is currently fetching listings.
    is_listing: bool,
}

#[derive(Clone, Default)]
struct Progress {
    /// The number of the last request that has been answered. Requests for fresh data are numbered
    /// in order, and one successful read of the prefix answers all that were made before it
    /// started.
    served: u64,
    /// How many listings have failed, and the last failure.
    failed: u64,
    failure: Option<Failure>,
}

impl PrefixWatch {
    /// Waits until the cache has fresh data for the group `key`, from a read of the whole key
    /// prefix from the raft leader. Groups that wait at the same time share one read.
    ///
    /// The read must have started after the group was queued. That may be before this call: a group
    /// is queued as soon as it is added, and stays queued across retries.
    pub(super) async fn refresh_from_leader(
        self: &Arc<Self>,
        client: &Client,
        key: &str,
    ) -> Result<(), Failure> {
        self.list_up_to(client, self.refresh.queue(key)).await?;
        self.refresh.forget(key);
        Ok(())
    }

    /// Waits until all pending requests to refresh the cache have been served, by a read of the
    /// whole key prefix from the raft leader.
    pub(super) async fn first_listing(self: &Arc<Self>, client: &Client) -> Result<(), Failure> {
        let last = lock(&self.refresh.queue).last_position;
        self.list_up_to(client, last).await
    }

    async fn list_up_to(self: &Arc<Self>, client: &Client, ticket: u64) -> Result<(), Failure> {
        let mut progress = self.refresh.progress.subscribe();
        let (served, failed) = {
            let now = progress.borrow();
            (now.served, now.failed)
        };
        if served < ticket && self.refresh.begins() {
            client.spawn(Arc::clone(self).list_for_all(client.clone()));
        }
        // This cannot fail, because `self` owns the channel's sender.
        let done = progress
            .wait_for(|now| now.served >= ticket || now.failed != failed)
            .await;
        let now = done.map(|now| now.clone()).unwrap_or_default();
        let failure = now.failure.filter(|_| now.served < ticket);
        failure.map_or(Ok(()), Err)
    }

    /// Reads the whole key prefix from the raft leader, and repeats that while any group is waiting
    /// for fresh data. Stops if a read fails.
    async fn list_for_all(self: Arc<Self>, client: Client) {
        while let Some(all) = self.refresh.next() {
            let begun = Instant::now();
            let listing = client.watch_shared_prefix(
                &self.name,
                0,
                Consistency::Default,
                self.capacity(),
                LISTING_TIMEOUT + FOR_EACH_GROUP * self.groups(),
            );
            let taken = match listing.await {
                Ok(listing) => {
                    self.lengthen_pause(listing.length());
                    self.take(listing, Source::Leader).await
                }
                Err(failure) => Err(failure),
            };
            let failure = taken.err();
            let is_over = failure.is_some();
            if is_over {
                // Clear the flag before publishing the failure, so that the next request starts a
                // new task.
                lock(&self.refresh.queue).is_listing = false;
            }
            self.refresh.progress.send_modify(|now| match failure {
                None => now.served = all,
                Some(failure) => {
                    now.failed += 1;
                    now.failure = Some(failure);
                }
            });
            if is_over {
                return;
            }
            // Pause between listings, because the queue never empties while thousands of groups
            // hand over. The slower Consul responds, the longer the pause.
            let pause = (begun.elapsed() * 2).min(*lock(&self.pause));
            sleep(pause).await;
        }
    }
}

impl Refresh {
    /// Queues a group, and returns its position. A group that is already queued keeps its position
    /// for up to `POSITION_LIFETIME`.
    pub(super) fn queue(&self, key: &str) -> u64 {
        let mut queue = lock(&self.queue);
        let next = queue.last_position + 1;
        let new = (next, Instant::now());
        let known = queue.places.get(key).copied();
        let (ticket, since) = known
            .filter(|(_, since)| since.elapsed() < POSITION_LIFETIME)
            .unwrap_or(new);
        queue.places.insert(key.to_owned(), (ticket, since));
        queue.last_position = queue.last_position.max(ticket);
        ticket
    }

    /// Marks the listing task as running. Returns true if it was not running, so that the caller
    /// must spawn it.
    fn begins(&self) -> bool {
        !std::mem::replace(&mut lock(&self.queue).is_listing, true)
    }

    /// Returns the sequence number of the latest request for fresh data; a read that starts now
    /// answers all requests up to it. Returns `None` if all have been answered.
    fn next(&self) -> Option<u64> {
        let mut queue = lock(&self.queue);
        queue.is_listing = queue.last_position > self.progress.borrow().served;
        queue.is_listing.then_some(queue.last_position)
    }

    /// Forgets a group's request for fresh data, once it has been answered or the group has
    /// stopped.
    pub(super) fn forget(&self, key: &str) {
        lock(&self.queue).places.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn repeated_refresh_request_keeps_its_queue_position_for_a_limited_time() {
        let refresh = Refresh::default();
        assert_eq!(refresh.queue("a"), 1);
        assert!(refresh.begins());
        assert_eq!(refresh.queue("b"), 2);
        assert!(!refresh.begins(), "one task lists for all");
        assert_eq!(refresh.queue("a"), 1, "it has asked again");
        tokio::time::advance(POSITION_LIFETIME).await;
        assert_eq!(refresh.queue("a"), 3, "an earlier listing says too little");
    }
}
