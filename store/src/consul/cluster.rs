//! Driver: identifies each endpoint's Consul cluster by its list of raft peers. Other responses do
//! not identify the cluster, so each endpoint is polled.

use std::collections::BTreeSet;

use futures_util::FutureExt;
use tokio::time::timeout_at;

use crate::clusters::{Cluster, QUERY_INTERVAL};
use crate::consul::exchange::send_to_endpoint;
use crate::consul::request::{Operation, Request};
use crate::consul::transport::Transport;
use crate::deadline::Deadline;
use crate::explanation::Explanation;

/// Returns an explanation if the endpoint with index `at` must not be used, because it belongs to
/// another cluster or the check has timed out.
pub(super) async fn refusal(
    transport: &Transport,
    at: usize,
    deadline: Deadline,
) -> Option<Explanation> {
    let clusters = transport.clusters()?;
    clusters.spawn_queries(|at| fetch_servers(transport.clone(), at).map(drop).boxed());
    match timeout_at(deadline.at, clusters.first_answers(at)).await {
        Ok(()) => clusters.refusal(at),
        Err(_) => Some("the endpoints have not yet reported which cluster they belong to".into()),
    }
}

/// Fetches and records the raft peers of the endpoint with index `at`. The request needs neither an
/// ACL permission nor a raft leader.
async fn fetch_servers(transport: Transport, at: usize) -> Option<()> {
    let activity = "list Consul's servers".to_owned();
    let request = Request::get(Operation::ReadChecks, "status/peers", activity).query("stale", "");
    let reply = send_to_endpoint(
        &transport,
        &transport.endpoints()[at],
        &request,
        QUERY_INTERVAL,
        Deadline::within(QUERY_INTERVAL),
    );
    let servers: BTreeSet<String> = reply.await.ok()?.json().ok()?;
    // A server that has not joined a cluster yet returns an empty list.
    if !servers.is_empty() {
        transport.clusters()?.record(at, &Cluster::Servers(servers));
    }
    Some(())
}
