//! Applier: measures how quickly the store responds, for `doctor`. It times the same request that a
//! leader sends to confirm that it still holds the lock.

use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep};
use vip_core::election::call::Failure;
use vip_store::admin::{Admin, Freshness};
use vip_store::any::Any;

use crate::daemon::store::AdminClient;

/// The start times of the requests in one measurement round. The requests overlap, as those of real
/// daemons do, so that they queue up on a slow disk.
const STARTS_MS: [u64; 3] = [0, 10, 20];

/// Measures how long the store takes to confirm a lock, with `timeout` as the timeout. Returns
/// `None` if the request fails before the timeout.
///
/// The faster of two rounds is used, so that a single pause of this host does not distort the
/// result.
pub(super) async fn gather(store: &AdminClient, key: &str, timeout: Duration) -> Option<Duration> {
    let round = || async {
        let confirmations = STARTS_MS.map(|start| async move {
            sleep(Duration::from_millis(start)).await;
            time_confirmation(store, key, timeout).await
        });
        try_join_all(confirmations).await.ok()?.into_iter().max()
    };
    Some(round().await?.min(round().await?))
}

async fn time_confirmation(
    store: &AdminClient,
    key: &str,
    timeout: Duration,
) -> Result<Duration, Failure> {
    let sent_at = Instant::now();
    let confirmation = match store {
        Any::Consul(client) => client
            .read_lock(key, Freshness::Confirmed, timeout)
            .await
            .map(drop),
        Any::Etcd(client) => client.try_to_confirm(key, timeout).await,
    };
    match (confirmation, sent_at.elapsed()) {
        (Err(failure), took) if took < timeout => Err(failure),
        (_, took) => Ok(took),
    }
}
