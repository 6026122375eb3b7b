//! Driver: full listings of a folder by the raft leader, for groups that have just begun.
//!
//! A long listing may take longer than a group waits for it. So it goes on when the groups that asked
//! for it give up, and a group that asks again finds its place kept. Otherwise each of them would begin
//! anew, and Consul would do nothing but list the folder. For the same reason, a group has its first place
//! from when it enters the folder: thousands of groups take seconds to start, and one listing serves them all.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use vip_base::lock::lock;
use vip_core::election::call::Failure;

use super::Folder;
use crate::consul::client::Client;
use crate::consul::kv::Consistency;
use crate::folder::Source;

/// How long a listing may take, and how much longer for each group. A request to a raft leader that has
/// vanished hangs until then, so a short folder must not wait for as long as one with thousands of groups.
const LISTING_TIMEOUT: Duration = Duration::from_secs(2);
const FOR_EACH_GROUP: Duration = Duration::from_millis(3);

/// For how long a group that has given up keeps its place. Later, it asks for another reason, and needs a
/// listing that begins after that.
const PLACE_KEPT: Duration = Duration::from_secs(30);

/// Who waits for a listing.
#[derive(Default)]
pub(super) struct Refresh {
    queue: Mutex<Queue>,
    progress: watch::Sender<Progress>,
}

#[derive(Default)]
struct Queue {
    /// How many calls have asked for a listing that begins after them.
    asked: u64,
    /// The places of the groups that wait, and since when, by trigger key.
    places: BTreeMap<String, (u64, Instant)>,
    /// Whether a task lists the folder.
    is_listing: bool,
}

#[derive(Clone, Default)]
struct Progress {
    /// Up to which place the calls have been served.
    served: u64,
    /// How many listings have failed, and the last failure.
    failed: u64,
    failure: Option<Failure>,
}

impl Folder {
    /// Has the raft leader list the folder after the group has first asked for that. Groups that wait
    /// at the same time share a listing.
    pub(super) async fn refresh_from_leader(
        self: &Arc<Self>,
        client: &Client,
        key: &str,
    ) -> Result<(), Failure> {
        self.list_up_to(client, self.refresh.queue(key)).await?;
        self.refresh.forget(key);
        Ok(())
    }

    /// Waits for the listing that serves all groups which have a place by now.
    pub(super) async fn first_listing(self: &Arc<Self>, client: &Client) -> Result<(), Failure> {
        let last = lock(&self.refresh.queue).asked;
        self.list_up_to(client, last).await
    }

    async fn list_up_to(self: &Arc<Self>, client: &Client, place: u64) -> Result<(), Failure> {
        let mut progress = self.refresh.progress.subscribe();
        let (served, failed) = {
            let now = progress.borrow();
            (now.served, now.failed)
        };
        if served < place && self.refresh.begins() {
            client.spawn(Arc::clone(self).list_for_all(client.clone()));
        }
        // The folder has the sender.
        let done = progress
            .wait_for(|now| now.served >= place || now.failed != failed)
            .await;
        let now = done.map(|now| now.clone()).unwrap_or_default();
        let failure = now.failure.filter(|_| now.served < place);
        failure.map_or(Ok(()), Err)
    }

    /// Lists the folder until nobody waits any more, or a listing fails.
    async fn list_for_all(self: Arc<Self>, client: Client) {
        while let Some(all) = self.refresh.next() {
            let begun = Instant::now();
            let listing = client.watch_folder(
                &self.name,
                0,
                Consistency::Default,
                self.room(),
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
                // Who asks from now on begins another listing.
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
            // While thousands of groups hand over, there is always one that has just begun. The slower
            // Consul is, the more rarely it is asked.
            let pause = (begun.elapsed() * 2).min(*lock(&self.pause));
            sleep(pause).await;
        }
    }
}

impl Refresh {
    /// Returns the place of a group, which it keeps until it is served.
    pub(super) fn queue(&self, key: &str) -> u64 {
        let mut queue = lock(&self.queue);
        let next = queue.asked + 1;
        let new = (next, Instant::now());
        let known = queue.places.get(key).copied();
        let (place, since) = known
            .filter(|(_, since)| since.elapsed() < PLACE_KEPT)
            .unwrap_or(new);
        queue.places.insert(key.to_owned(), (place, since));
        queue.asked = queue.asked.max(place);
        place
    }

    /// Returns whether the caller has to start a task that lists the folder.
    fn begins(&self) -> bool {
        !std::mem::replace(&mut lock(&self.queue).is_listing, true)
    }

    /// Returns up to which place the next listing serves the calls, if anybody waits.
    fn next(&self) -> Option<u64> {
        let mut queue = lock(&self.queue);
        queue.is_listing = queue.asked > self.progress.borrow().served;
        queue.is_listing.then_some(queue.asked)
    }

    /// Forgets the place of a group that was served, or has ended.
    pub(super) fn forget(&self, key: &str) {
        lock(&self.queue).places.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_group_that_gives_up_keeps_its_place_for_a_while() {
        let refresh = Refresh::default();
        assert_eq!(refresh.queue("a"), 1);
        assert!(refresh.begins());
        assert_eq!(refresh.queue("b"), 2);
        assert!(!refresh.begins(), "one task lists for all");
        assert_eq!(refresh.queue("a"), 1, "it has asked again");
        tokio::time::advance(PLACE_KEPT).await;
        assert_eq!(refresh.queue("a"), 3, "an earlier listing says too little");
    }
}
