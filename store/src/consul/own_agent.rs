//! Driver: polls this host's own Consul agent for its health checks, through any endpoint that
//! reaches it.
//!
//! The host's own agent is taken to be the one at the first endpoint, in configuration order, that
//! has ever responded. Later endpoints are queried only while that one fails. Their responses are
//! used only if they name the same node, because other nodes have checks with the same IDs.

use std::collections::BTreeMap;
use std::future;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::debug;
use vip_core::election::call::{Failure, FailureKind};

use crate::admin::Check;
use crate::consul::agent::Scripts;
use crate::consul::client::Client;

/// The request timeout. While the servers are unreachable, an agent with ACLs waits 7 s for them
/// (`rpc_hold_timeout`) before it falls back to its cached copy of the token.
const TIMEOUT: Duration = Duration::from_secs(10);

type Reply = Result<(Vec<Check>, Scripts), Failure>;

/// A response from this host's own Consul agent.
pub struct Answer {
    /// The agent's health checks; `None` if the agent has refused the request.
    pub shown: Option<Vec<Check>>,
    /// Whether the agent may have restarted since its previous answer.
    pub was_interrupted: bool,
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
        }
    }

    /// Sends a request for the agent's checks, unless one is still in flight. Later endpoints are
    /// queried only while earlier ones fail.
    pub fn request_checks(&mut self) {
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

    /// Waits for the next answer. Cancel safe.
    pub async fn answer(&mut self) -> Answer {
        while let Some(Ok((client, result))) = self.requests.join_next().await {
            let in_flight_since = entry(&mut self.endpoints, &client).in_flight_since.take();
            let answer = self.accept(&client, result);
            entry(&mut self.endpoints, &client).fails = answer.is_none();
            if let (Some(answer), Some(in_flight_since)) = (answer, in_flight_since) {
                self.last_sent_at = in_flight_since;
                return answer;
            }
        }
        future::pending().await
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
        let mut clients = self.client.clients_per_endpoint().into_iter();
        let own = clients.find(|client| entry(&mut self.endpoints, client).has_answered)?;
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
        })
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
