//! Applier: measures the latency of the store request with which a leader confirms that it holds
//! the lock.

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

/// Measures how long the store takes to confirm a lock, with `patience` as the timeout. Returns
/// `None` if the request fails before the timeout.
///
/// The faster of two rounds is used, so that a single pause of this host does not distort the
/// result.
pub(super) async fn look(store: &AdminClient, key: &str, patience: Duration) -> Option<Duration> {
    let round = || async {
        let proofs = STARTS_MS.map(|start| async move {
            sleep(Duration::from_millis(start)).await;
            time_proof(store, key, patience).await
        });
        try_join_all(proofs).await.ok()?.into_iter().max()
    };
    Some(round().await?.min(round().await?))
}

async fn time_proof(
    store: &AdminClient,
    key: &str,
    patience: Duration,
) -> Result<Duration, Failure> {
    let asked_at = Instant::now();
    let proof = match store {
        Any::Consul(client) => client
            .read_lock(key, Freshness::Confirmed, patience)
            .await
            .map(drop),
        Any::Etcd(client) => client.try_to_prove(key, patience).await,
    };
    match (proof, asked_at.elapsed()) {
        (Err(failure), took) if took < patience => Err(failure),
        (_, took) => Ok(took),
    }
}
