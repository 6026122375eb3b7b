//! Driver: batches the groups' concurrent checks of whether their trigger keys belong to Patroni.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::oneshot;
use vip_base::lock::lock;
use vip_core::election::call::Failure;
use vip_core::election::session::SessionId;

use crate::consul::client::Client;
use crate::consul::lock;
use crate::explanation::unavailable;
use crate::owner::{Owner, OwnerChecks};

/// How long to wait for other groups that also want to check whether their key belongs to Patroni,
/// so that the checks can be sent as one batch.
const GATHER: Duration = Duration::from_millis(1);

/// A trigger key to check, and the channel for the result.
type PendingCheck = (String, oneshot::Sender<Result<bool, Failure>>);

/// Batches the Patroni ownership checks of all groups of a process.
pub(crate) struct SharedChecks {
    client: Client,
    waiting: Mutex<Vec<PendingCheck>>,
}

impl SharedChecks {
    pub(crate) fn new(client: Client) -> Arc<Self> {
        let waiting = Mutex::default();
        Arc::new(Self { client, waiting })
    }

    async fn enqueue(self: &Arc<Self>, key: &str, timeout: Duration) -> Result<bool, Failure> {
        let (answer, answered) = oneshot::channel();
        {
            let mut waiting = lock(&self.waiting);
            if waiting.is_empty() {
                self.client.spawn(Arc::clone(self).run_batch(timeout));
            }
            waiting.push((key.to_owned(), answer));
        }
        answered.await.unwrap_or_else(|_| {
            let activity = format!("read the keys next to '{key}'");
            Err(unavailable(&activity, "the daemon is shutting down"))
        })
    }

    async fn run_batch(self: Arc<Self>, timeout: Duration) {
        tokio::time::sleep(GATHER).await;
        let waiting = std::mem::take(&mut *lock(&self.waiting));
        let (keys, answers): (Vec<_>, Vec<_>) = waiting.into_iter().unzip();
        let keys: Vec<&str> = keys.iter().map(String::as_str).collect();
        let found = self.client.patroni_keys(&keys, timeout).await;
        let found = found.unwrap_or_else(|failure| vec![Err(failure); keys.len()]);
        for (answer, found) in answers.into_iter().zip(found) {
            // The group may have given up meanwhile.
            let _ = answer.send(found);
        }
    }
}

impl OwnerChecks for SharedChecks {
    fn is_patronis(
        self: Arc<Self>,
        key: &str,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<bool, Failure>> {
        async move { self.enqueue(key, timeout).await }.boxed()
    }

    fn foreign_holder<'a>(
        &'a self,
        key: &'a str,
        holder: &'a SessionId,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Option<Owner>, Failure>> {
        self.client.foreign_holder(key, holder, timeout).boxed()
    }

    fn delete_command(&self, key: &str) -> String {
        lock::delete_command(key)
    }
}
