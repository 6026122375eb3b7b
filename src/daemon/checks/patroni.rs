//! Applier: periodically checks Patroni's members.

use std::sync::Arc;

use tokio::sync::watch;
use tokio::time::timeout;

use super::{LOCAL_CHECK_INTERVAL, REMOTE_CHECK_INTERVAL};
use crate::follow::{Cluster, Source};
use crate::status::registry::StatusRegistry;

/// Periodically queries the REST API of each Patroni member, until the future is dropped.
pub(in crate::daemon) async fn run(
    registry: StatusRegistry,
    sources: watch::Receiver<Arc<Source>>,
    mut clusters: watch::Receiver<Arc<Cluster>>,
) {
    loop {
        let source = Arc::clone(&sources.borrow());
        let cluster = Arc::clone(&clusters.borrow_and_update());
        let patroni = source.check_members(&cluster).await;
        let mut answers = patroni.members.values();
        let eligible = answers.clone().filter(|answer| **answer == Ok(true));
        let is_healthy = eligible.count() > 1 && answers.all(Result::is_ok);
        registry.update_checks(|checks| checks.patroni = Some(patroni));
        let differs = |newer: &Arc<Cluster>| {
            (&newer.members, newer.settings, &newer.leader)
                != (&cluster.members, cluster.settings, &cluster.leader)
        };
        let pause = if is_healthy {
            REMOTE_CHECK_INTERVAL
        } else {
            LOCAL_CHECK_INTERVAL
        };
        if let Ok(Err(_)) = timeout(pause, clusters.wait_for(differs)).await {
            return;
        }
    }
}
