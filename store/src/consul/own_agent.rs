//! Driver: polls this host's own Consul agent for its health checks, through any endpoint that
//! reaches it.
//!
//! The host's own agent is taken to be the one at the first endpoint, in configuration order, that
//! has ever responded. Later endpoints are queried only while that one fails. Their responses are
//! used only if they name the same node, because other nodes have checks with the same IDs.
//!
//! Two more requests explain what the list of checks leaves open. If the list is overdue, the agent
//! is asked whether the servers have a raft leader. If a check has disappeared from the list, it is
//! looked up in the catalog.

use std::collections::{BTreeMap, BTreeSet};
use std::future;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::debug;
use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::check::POLL_INTERVAL;

use crate::admin::Check;
use crate::consul::agent::Scripts;
use crate::consul::client::Client;

/// The request timeout. While the servers are unreachable, an agent with ACLs waits 7 s for them
/// (`rpc_hold_timeout`) before it falls back to its cached copy of the token.
const TIMEOUT: Duration = Duration::from_secs(10);

type Reply = Result<(Vec<Check>, Scripts), Failure>;

/// A response from this host's own Consul agent.
pub enum Response {
    /// The agent has listed its checks, or refused to.
    Checks(Answer),
    /// The list of checks is overdue, and the agent reports that the servers have no raft leader.
    NoRaftLeader,
}

/// The agent's response to a request for its checks.
pub struct Answer {
    /// The agent's health checks; `None` if the agent has refused the request.
    pub shown: Option<Vec<Check>>,
    /// Whether the agent may have restarted since its previous answer.
    pub was_interrupted: bool,
    /// For each check passed to [`OwnAgent::request_catalog`], whether the catalog showed it before
    /// the agent was asked for this list. Empty if no such result is new.
    pub in_catalog: BTreeMap<String, bool>,
}

/// Polls this host's own Consul agent for its checks, with at most one request in flight for each
/// endpoint.
pub struct OwnAgent {
    client: Client,
    requests: JoinSet<(Client, Reply)>,
    /// The request state of each endpoint, by its label.
    endpoints: BTreeMap<String, Endpoint>,
    node: Option<String>,
    /// The send time of the request that produced the last accepted response.
    last_sent_at: Instant,
    /// The script checks in the last accepted response.
    scripts: Scripts,
    /// The request for the raft leader that is in flight, if any. It yields whether the agent has
    /// reported that there is none.
    leader_request: JoinSet<bool>,
    /// The read of the catalog that is in flight, if any. It yields `None` if it fails.
    catalog_request: JoinSet<Option<CatalogRead>>,
    /// The finished read of the catalog that no `Answer` has passed on yet.
    catalog: Option<CatalogRead>,
}

struct CatalogRead {
    finished_at: Instant,
    in_catalog: BTreeMap<String, bool>,
}

#[derive(Default)]
struct Endpoint {
    /// When the request in flight was sent; `None` if there is none.
    in_flight_since: Option<Instant>,
    has_answered: bool,
    /// Whether the last request failed, or was answered by another node's agent.
    fails: bool,
}

impl OwnAgent {
    /// Creates the poller without sending a request.
    pub fn new(client: Client) -> Self {
        Self {
            client,
            requests: JoinSet::new(),
            endpoints: BTreeMap::new(),
            node: None,
            last_sent_at: Instant::now(),
            scripts: Scripts::new(),
            leader_request: JoinSet::new(),
            catalog_request: JoinSet::new(),
            catalog: None,
        }
    }

    /// Sends a request for the agent's checks, unless one is still in flight. Later endpoints are
    /// queried only while earlier ones fail.
    pub fn request_checks(&mut self) {
        self.request_raft_leader();
        for client in self.client.clients_per_endpoint() {
            let endpoint = entry(&mut self.endpoints, &client);
            if endpoint.in_flight_since.is_none() {
                endpoint.in_flight_since = Some(Instant::now());
                self.requests.spawn(async move {
                    let result = client.checks_and_scripts(TIMEOUT).await;
                    (client, result)
                });
            }
            if !endpoint.fails {
                break;
            }
        }
    }

    /// Looks up the checks `ids` in the catalog, unless an earlier lookup is still pending. The
    /// result arrives with a later [`Answer`].
    pub fn request_catalog(&mut self, ids: BTreeSet<String>) {
        let is_pending = !self.catalog_request.is_empty() || self.catalog.is_some();
        let Some(node) = self.node.clone().filter(|_| !is_pending && !ids.is_empty()) else {
            return;
        };
        let client = self.client.clone();
        self.catalog_request.spawn(async move {
            let shown = client.catalog_check_ids(&node, TIMEOUT).await;
            let log =
                |failure: &Failure| debug!(error = failure.message, "cannot read the catalog");
            let shown = shown.inspect_err(log).ok()?;
            let in_catalog = ids.into_iter().map(|id| (id.clone(), shown.contains(&id)));
            Some(CatalogRead {
                finished_at: Instant::now(),
                in_catalog: in_catalog.collect(),
            })
        });
    }

    /// Waits for the next response. Cancel safe.
    pub async fn response(&mut self) -> Response {
        loop {
            let response = tokio::select! {
                Some(Ok((client, result))) = self.requests.join_next() => {
                    self.complete(&client, result).map(Response::Checks)
                }
                Some(Ok(lacks_leader)) = self.leader_request.join_next() => {
                    lacks_leader.then_some(Response::NoRaftLeader)
                }
                else => future::pending().await,
            };
            if let Some(response) = response {
                return response;
            }
        }
    }

    /// Records the end of a request for the agent's checks, and returns its answer if it is usable.
    fn complete(&mut self, client: &Client, result: Reply) -> Option<Answer> {
        let sent_at = entry(&mut self.endpoints, client).in_flight_since.take();
        let answer = self.accept(client, result);
        entry(&mut self.endpoints, client).fails = answer.is_none();
        let (answer, sent_at) = answer.zip(sent_at)?;
        self.last_sent_at = sent_at;
        Some(Answer {
            in_catalog: self.take_catalog(sent_at),
            ..answer
        })
    }

    /// Converts a request's result into an `Answer`; `None` if there was no response, or it came
    /// from another node's agent.
    fn accept(&mut self, client: &Client, result: Reply) -> Option<Answer> {
        let (shown, scripts) = match result {
            Ok((shown, scripts)) => (Some(shown), scripts),
            Err(Failure { kind, message, .. }) => {
                debug!(error = message, "cannot list the agent's checks");
                if kind == FailureKind::Unavailable {
                    return None;
                }
                (None, Scripts::new())
            }
        };
        entry(&mut self.endpoints, client).has_answered = true;
        let own = self.own_client()?;
        let any_check = shown.as_ref().and_then(|shown| shown.first());
        let node = any_check.map(|check| check.node.clone());
        if own.label() == client.label() {
            self.node = node.or(self.node.take());
        } else if node != self.node {
            return None;
        }
        self.scripts = scripts;
        // A broken connection may mean that the agent has restarted. Report any break since the
        // previous request was sent. Counting from the arrival of its response could miss a
        // restart, because the agent may respond and restart before we process the response.
        let interrupted_at = client.interrupted_at();
        Some(Answer {
            shown,
            was_interrupted: interrupted_at.is_some_and(|at| at >= self.last_sent_at),
            in_catalog: BTreeMap::new(),
        })
    }

    /// Returns the client for the first endpoint that has ever responded.
    fn own_client(&mut self) -> Option<Client> {
        let mut clients = self.client.clients_per_endpoint().into_iter();
        clients.find(|client| entry(&mut self.endpoints, client).has_answered)
    }

    /// Asks the agent for the raft leader, if its list of checks is overdue. An agent that is busy
    /// reporting to the servers still answers this request, but a dead or frozen one does not.
    fn request_raft_leader(&mut self) {
        let Some(own) = self.own_client() else { return };
        let since = entry(&mut self.endpoints, &own).in_flight_since;
        let is_overdue = since.is_some_and(|since| since.elapsed() >= POLL_INTERVAL);
        if is_overdue && self.leader_request.is_empty() {
            self.leader_request
                .spawn(async move { matches!(own.raft_leader(TIMEOUT).await, Ok(None)) });
        }
    }

    /// Takes the result of a catalog read that has finished before `sent_at`, when the agent was
    /// asked for its checks. An earlier list could be filtered by rights that the agent was unable
    /// to resolve, during an outage that has ended in time for the catalog read.
    fn take_catalog(&mut self, sent_at: Instant) -> BTreeMap<String, bool> {
        if let Some(Ok(read)) = self.catalog_request.try_join_next() {
            self.catalog = read;
        }
        let read = self.catalog.take_if(|read| read.finished_at <= sent_at);
        read.map(|read| read.in_catalog).unwrap_or_default()
    }

    /// Returns the agent's script checks (health checks that run a command), as of its last
    /// response.
    pub const fn scripts(&self) -> &Scripts {
        &self.scripts
    }
}

fn entry<'a>(endpoints: &'a mut BTreeMap<String, Endpoint>, client: &Client) -> &'a mut Endpoint {
    let label = client.label().unwrap_or_default();
    endpoints.entry(label.to_owned()).or_default()
}
