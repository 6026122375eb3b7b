//! Driver: waits until keys have changed. Watches that wake together share one read.

use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::oneshot;
use tokio::time::timeout_at;
use vip_base::lock::lock;
use vip_core::election::call::Failure;

use super::client::{Client, QueuedRead};
use super::error::SHUTTING_DOWN;
use super::keys::Read;
use super::seen::{Found, Keys};
use crate::deadline::Deadline;
use crate::explanation::unavailable;

/// A watch stops waiting for changes this long before its timeout. A change at the last moment
/// triggers a read of the keys, which then still has time to finish.
const SLACK: Duration = Duration::from_secs(1);

impl Client {
    /// Emulates a blocking query: waits until `keys` have changed or `wait` has elapsed, and then
    /// returns their current content.
    ///
    /// `index` is the index that the caller's previous read returned. If it is 0, the keys are read
    /// and returned immediately.
    pub(super) async fn watch(
        &self,
        keys: &Keys,
        index: u64,
        wait: Duration,
        timeout: Duration,
    ) -> Result<Found, Failure> {
        if index == 0 {
            return self.read(keys, timeout).await;
        }
        let deadline = Deadline::within(timeout);
        let waits = Deadline::within(wait.min(timeout.saturating_sub(SLACK)));
        loop {
            // Subscribe before reading, so that no change after the read is missed.
            let mut updates = lock(self.events()).subscribe(keys);
            let found = self.read_with_others(keys, deadline).await?;
            if found.index != index || waits.left().is_zero() {
                return Ok(found);
            }
            // Reopen the etcd watch streams if they are outdated. Skip that if `updates` already
            // has a notification, as it does if the configuration was reloaded during the read
            // above. The loop then reads the keys again, and reopens the streams on its next pass.
            if matches!(updates.has_changed(), Ok(false))
                && let Some(streams) = lock(self.events()).renew(self.transport())
            {
                self.spawn(streams);
            }
            if timeout_at(waits.at, updates.changed()).await.is_err() {
                return Ok(found);
            }
        }
    }

    /// Queues a read for batching with those of other watches. The request is sent after this call
    /// begins, so the result is current.
    async fn read_with_others(&self, keys: &Keys, deadline: Deadline) -> Result<Found, Failure> {
        let (answer, answered) = oneshot::channel();
        {
            let mut queue = lock(self.queued_reads());
            if queue.is_empty() {
                self.spawn(self.clone().read_queued().boxed());
            }
            queue.push(QueuedRead {
                keys: keys.clone(),
                deadline,
                answer,
            });
        }
        let ended = |_| Err(unavailable("watch keys", SHUTTING_DOWN));
        answered.await.unwrap_or_else(ended)
    }

    async fn read_queued(self) {
        let queue = std::mem::take(&mut *lock(self.queued_reads()));
        let timeout = queue.iter().map(|request| request.deadline.left()).min();
        let sets = Vec::from_iter(queue.iter().map(|request| request.keys.clone()));
        let found = self.read_each(&sets, Read::Linearizable, timeout.unwrap_or_default());
        for (read, found) in queue.into_iter().zip(found.await) {
            // The watch may have been dropped meanwhile.
            let _ = read.answer.send(found);
        }
    }
}
