//! Driver: checks that all configured endpoints belong to one store cluster, and blocks requests to
//! endpoints of any other cluster.
//!
//! A server that was reinstalled as a separate cluster knows nothing about the current leader, and
//! would grant the lock to a second host.
//!
//! The check has two gaps. If only the wrong cluster responds within `FIRST_WAIT` of the start, it
//! is used until the other endpoints respond. And a single Consul endpoint is not checked at all.

mod votes;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};
use tracing::{info, warn};
use vip_base::lock::lock;
use vip_core::election::cause::Cause;

pub(crate) use self::votes::Cluster;
use self::votes::Votes;
use crate::explanation::Explanation;

/// How long the first requests wait for unresponsive endpoints to identify their cluster. It is
/// short because a restarting leader has only 0.6 s to confirm its lock.
const FIRST_WAIT: Duration = Duration::from_millis(200);

/// The minimum interval between two cluster identity queries to one endpoint, and the timeout of
/// each query.
pub(crate) const QUERY_INTERVAL: Duration = Duration::from_secs(1);

/// Tracks which store cluster each endpoint belongs to. Endpoints are identified by their index in
/// the configuration.
pub(crate) struct Clusters {
    votes: Mutex<Votes>,
    follows_majority: AtomicBool,
    queries: Mutex<Vec<IdentityQuery>>,
    first_queried_at: OnceLock<Instant>,
    query_ended: Notify,
}

#[derive(Clone, Default)]
struct IdentityQuery {
    queried_at: Option<Instant>,
    has_ever_ended: bool,
}

impl Clusters {
    pub(crate) fn new(labels: impl ExactSizeIterator<Item = String>) -> Arc<Self> {
        Arc::new(Self {
            queries: Mutex::new(vec![IdentityQuery::default(); labels.len()]),
            votes: Mutex::new(Votes::new(labels)),
            follows_majority: AtomicBool::new(false),
            first_queried_at: OnceLock::new(),
            query_ended: Notify::new(),
        })
    }

    /// From now on, trusts whichever cluster most endpoints currently report, even if another
    /// cluster was trusted before.
    pub(crate) fn follow_majority(&self) {
        self.follows_majority.store(true, Ordering::Relaxed);
    }

    /// After a configuration reload, keeps trusting the cluster that was trusted before. `last` is
    /// the tracker from the old configuration.
    pub(crate) fn inherit(&self, last: &Self) {
        if !std::ptr::eq(self, last) {
            lock(&self.votes).inherit(&lock(&last.votes));
        }
    }

    /// Spawns a cluster identity query for each endpoint that has not been queried within `QUERY_INTERVAL`.
    /// `query` creates the query, which must [record](Self::record) its result.
    pub(crate) fn spawn_queries(self: &Arc<Self>, query: impl Fn(usize) -> BoxFuture<'static, ()>) {
        for (number, last) in lock(&self.queries).iter_mut().enumerate() {
            if last
                .queried_at
                .is_some_and(|at| at.elapsed() < QUERY_INTERVAL)
            {
                continue;
            }
            last.queried_at = Some(Instant::now());
            let (clusters, query) = (Arc::clone(self), query(number));
            tokio::spawn(async move {
                // On a timeout, assume that the endpoint still belongs to the same cluster.
                // Ordinary requests to it will report that it is unreachable.
                let _ = timeout(QUERY_INTERVAL, query).await;
                lock(&clusters.queries)[number].has_ever_ended = true;
                clusters.query_ended.notify_waiters();
            });
        }
    }

    /// Records the cluster that the endpoint with this index has reported, and logs when a conflict
    /// between endpoints begins, changes or ends.
    pub(crate) fn record(&self, number: usize, cluster: &Cluster) {
        let mut votes = lock(&self.votes);
        let before = votes.conflict();
        if self.follows_majority.load(Ordering::Relaxed) {
            votes.withdraw(number);
        }
        votes.record(number, cluster);
        match votes.conflict() {
            same if same == before => {}
            Some(conflict) => warn!("{conflict}"),
            None => info!("all endpoints belong to the same cluster again"),
        }
    }

    /// Waits until it is known whether the endpoint with index `number` belongs to the right store
    /// cluster.
    ///
    /// At startup, every endpoint is asked which cluster it belongs to. This returns once all those
    /// queries have ended, or once this endpoint has answered and one cluster has a majority. It
    /// gives up `FIRST_WAIT` after the first call.
    pub(crate) async fn first_answers(&self, number: usize) {
        let until = *self.first_queried_at.get_or_init(Instant::now) + FIRST_WAIT;
        while Instant::now() < until {
            let ended = self.query_ended.notified();
            let have_all_ended = lock(&self.queries).iter().all(|query| query.has_ever_ended);
            if have_all_ended || lock(&self.votes).is_settled_for(number) {
                return;
            }
            let _ = timeout_at(until, ended).await;
        }
    }

    /// Returns whether the endpoint is known to belong to the trusted cluster.
    pub(crate) fn is_ours(&self, number: usize) -> bool {
        lock(&self.votes).is_ours(number)
    }

    /// Returns an explanation if the endpoint must not be used because it belongs to another
    /// cluster.
    pub(crate) fn refusal(&self, number: usize) -> Option<Explanation> {
        let why = lock(&self.votes).refusal(number)?;
        Some(Explanation::from(why).with(Cause::OtherCluster))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn client_switches_to_cluster_of_most_endpoints_only_in_patroni_mode() {
        for follows in [false, true] {
            let clusters = Clusters::new((0..3).map(|number: u8| number.to_string()));
            if follows {
                clusters.follow_majority();
            }
            let ours = || [0, 1, 2].map(|number| clusters.is_ours(number));
            for (number, id) in [(0, 1), (1, 1), (2, 1), (0, 2)] {
                clusters.record(number, &Cluster::Id(id));
            }
            assert_eq!(ours(), [false, true, true]);
            clusters.record(1, &Cluster::Id(2));
            assert_eq!(ours(), [follows, follows, !follows]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn startup_skips_unresponsive_endpoint_once_most_endpoints_have_answered() {
        for (endpoints, wait) in [(3, Duration::ZERO), (2, FIRST_WAIT)] {
            let clusters = Clusters::new((0..endpoints).map(|number: u8| number.to_string()));
            let start = Instant::now();
            clusters.spawn_queries(|number| match (number, Arc::clone(&clusters)) {
                (0, _) => std::future::pending().boxed(),
                (_, all) => async move { all.record(number, &Cluster::Id(7)) }.boxed(),
            });
            for _ in 0..2 {
                clusters.first_answers(1).await;
                assert_eq!((start.elapsed(), clusters.refusal(1)), (wait, None));
            }
        }
    }
}
