//! Applier: times the request with which a leader proves its lock.

use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep};
use vip_core::election::call::Failure;
use vip_store::admin::{Admin, Freshness};
use vip_store::any::Any;

use crate::daemon::store::AdminClient;

/// When the requests of a round are sent. They overlap as those of daemons do: on a slow disk, each waits for the one before it.
const STARTS_MS: [u64; 3] = [0, 10, 20];

/// Returns how long a proof takes, up to `patience`; `None` if the store refuses it. The better of two rounds counts, so that
/// one pause of this host does not.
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
