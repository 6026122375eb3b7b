//! Driver: asks this host's own agent for its checks, whichever endpoints lead to it.
//!
//! The own agent is the one behind the first endpoint, in the configured order, that has ever
//! answered. Later endpoints are asked only while that one fails, and count only if they name the
//! same node: other nodes have checks with the same IDs.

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

/// While the servers are silent, an agent with ACLs waits 7 s for them (`rpc_hold_timeout`) before it
/// goes by what it remembers of the token.
const TIMEOUT: Duration = Duration::from_secs(10);

type Reply = Result<(Vec<Check>, Scripts), Failure>;

/// An answer of the own agent.
pub struct Answer {
    /// `None` if the agent refuses to show its checks.
    pub shown: Option<Vec<Check>>,
    /// Whether the agent may have restarted since its previous answer.
    pub was_interrupted: bool,
}

/// The requests to the own agent: at most one at a time through each endpoint.
pub struct OwnAgent {
    client: Client,
    requests: JoinSet<(Client, Reply)>,
    /// By the label of the endpoint.
    endpoints: BTreeMap<String, Endpoint>,
    node: Option<String>,
    /// When the request was sent that got the last answer.
    last_asked: Instant,
    /// The scripts among the checks of that answer.
    scripts: Scripts,
}

#[derive(Default)]
struct Endpoint {
    /// When the request that is under way was sent.
    asked: Option<Instant>,
    has_answered: bool,
    /// Whether the last request brought no answer of the own agent.
    fails: bool,
}

impl OwnAgent {
    /// Sends nothing yet.
    pub fn new(client: Client) -> Self {
        Self {
            client,
            requests: JoinSet::new(),
            endpoints: BTreeMap::new(),
            node: None,
            last_asked: Instant::now(),
            scripts: Scripts::new(),
        }
    }

    /// Asks the agent, unless it still owes an answer.
    pub fn ask(&mut self) {
        for client in self.client.clients_per_endpoint() {
            let endpoint = entry(&mut self.endpoints, &client);
            if endpoint.asked.is_none() {
                endpoint.asked = Some(Instant::now());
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
            let asked = entry(&mut self.endpoints, &client).asked.take();
            let answer = self.accept(&client, result);
            entry(&mut self.endpoints, &client).fails = answer.is_none();
            if let (Some(answer), Some(asked)) = (answer, asked) {
                self.last_asked = asked;
                return answer;
            }
        }
        future::pending().await
    }

    /// Returns the answer, if there is one and it is the own agent's.
    fn accept(&mut self, client: &Client, result: Reply) -> Option<Answer> {
        let (shown, scripts) = match result {
            Ok((shown, scripts)) => (Some(shown), scripts),
            Err(Failure { kind, message, .. }) => {
                debug!(error = message, "cannot ask the agent for its checks");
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
        // The last answer may have been written at any time after its request was sent.
        let interrupted_at = client.interrupted_at();
        Some(Answer {
            shown,
            was_interrupted: interrupted_at.is_some_and(|at| at >= self.last_asked),
        })
    }

    /// Returns the scripts among the checks of the agent's last response.
    pub const fn scripts(&self) -> &Scripts {
        &self.scripts
    }
}

fn entry<'a>(endpoints: &'a mut BTreeMap<String, Endpoint>, client: &Client) -> &'a mut Endpoint {
    let label = client.label().unwrap_or_default();
    endpoints.entry(label.to_owned()).or_default()
}
