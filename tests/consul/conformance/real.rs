//! Adapts a real Consul to the interface of the conformance tests, using vip-elector's own client
//! for every operation that it supports.

use std::time::{Duration, Instant};

use serde_json::json;
use vip_core::election::call::FailureKind;
use vip_core::election::session::SessionId;
use vip_sim::store::{Command, Health, Op, Reply, Session, Write};
use vip_store::consul::Client;
use vip_store::consul::kv::Consistency;
use vip_store::consul::kv::KeyRead;
use vip_store::consul::session::{KeysAtEnd, NewSession};
use vip_store::consul::txn;

use super::interface::Consul;
use crate::access;
use crate::agent::{Agent, GENEROUS};

/// A single real Consul server. The nodes and checks that tests create exist only in its catalog,
/// without an agent.
pub(crate) struct Real {
    agent: Agent,
    client: Client,
    started: Instant,
}

impl Real {
    pub(crate) fn start() -> Self {
        let agent = Agent::server();
        Self {
            client: Client::new(&access(&[agent.url()])).unwrap(),
            agent,
            started: Instant::now(),
        }
    }

    pub(crate) fn agent(&self) -> &Agent {
        &self.agent
    }

    /// Creates a session bound to exactly `session.checks`, with a raw request. Our client always
    /// adds `serfHealth`, which a node without an agent soon loses.
    fn create_bare(&self, session: &Session) -> Result<SessionId, FailureKind> {
        let body = json!({
            "Name": session.name, "Node": session.node, "Behavior": "delete",
            "TTL": format!("{}ms", session.ttl.as_millis()),
            "LockDelay": format!("{}ms", session.lock_delay.as_millis()),
            "NodeChecks": session.checks,
        });
        let output = self
            .agent
            .request("PUT", "session/create", &body.to_string());
        match serde_json::from_str::<serde_json::Value>(&output) {
            Ok(created) => Ok(SessionId::new(created["ID"].as_str().unwrap())),
            Err(_) if output.contains("is in critical state") => Err(FailureKind::CheckCritical),
            Err(_) if output.starts_with("Missing ") => Err(FailureKind::CheckMissing),
            Err(_) => panic!("{output}"),
        }
    }

    /// Sends a raw request, and asserts that the response body is `true`.
    fn agreed(&self, method: &str, path: &str, body: &str) -> Reply {
        let output = self.agent.request(method, path, body);
        assert_eq!(output.trim(), "true", "{method} {path} {body}");
        Ok(Vec::new())
    }

    async fn transact(&self, operations: &[Op]) -> Reply {
        let wire: Vec<txn::Op<'_>> = operations.iter().map(on_the_wire).collect();
        self.client
            .transact(&wire, "test", GENEROUS)
            .await
            .map_err(|failure| known(failure.kind, &failure.message))
    }
}

impl Consul for Real {
    async fn create(&mut self, session: &Session) -> Result<SessionId, FailureKind> {
        if session.checks != ["serfHealth"] {
            return self.create_bare(session);
        }
        let new = NewSession {
            name: &session.name,
            ttl: session.ttl,
            lock_delay: session.lock_delay,
            node: Some(&session.node),
            checks: &[],
            keys: KeysAtEnd::Delete,
        };
        self.client
            .create_session(new, GENEROUS)
            .await
            .map_err(|failure| known(failure.kind, &failure.message))
    }

    async fn renew(&mut self, id: &SessionId) -> Result<(), FailureKind> {
        self.client
            .renew_session(id, GENEROUS)
            .await
            .map_err(|failure| known(failure.kind, &failure.message))
    }

    async fn alive(&mut self, id: &SessionId) -> bool {
        self.client.session(id, GENEROUS).await.unwrap().is_some()
    }

    async fn write(&mut self, command: &Command) -> Reply {
        match command {
            Command::CreateSession { .. } => panic!("consul names its sessions itself"),
            Command::Restore(_) | Command::LoseData => panic!("only the model does that"),
            Command::DestroySession(id) => {
                self.client.destroy_session(id, GENEROUS).await.unwrap();
                Ok(Vec::new())
            }
            Command::RegisterNode(node) => {
                self.agreed("PUT", "catalog/register", &registration(node, None))
            }
            Command::DeregisterNode(node) => {
                let body = json!({ "Node": node });
                self.agreed("PUT", "catalog/deregister", &body.to_string())
            }
            Command::SetCheck {
                node,
                check,
                health,
            } => {
                let body = registration(node, Some((check, *health)));
                self.agreed("PUT", "catalog/register", &body)
            }
            Command::DeregisterCheck { node, check } => {
                let body = json!({ "Node": node, "CheckID": check });
                self.agreed("PUT", "catalog/deregister", &body.to_string())
            }
            Command::Put(Write { key, value, flags }) => {
                let value = std::str::from_utf8(value).unwrap();
                self.agreed("PUT", &format!("kv/{key}?flags={flags}"), value)
            }
            Command::Delete(key) => self.agreed("DELETE", &format!("kv/{key}"), ""),
            Command::Txn(operations) => self.transact(operations).await,
        }
    }

    async fn read(&mut self, key: &str) -> KeyRead {
        self.client
            .read(key, Consistency::Consistent, GENEROUS)
            .await
            .unwrap()
    }

    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    async fn pass(&mut self, time: Duration) {
        tokio::time::sleep(time).await;
    }
}

/// Returns `kind` if it is an expected rejection by Consul. Panics on `Denied` or `Unavailable`,
/// which mean that the test setup is broken.
fn known(kind: FailureKind, message: &str) -> FailureKind {
    match kind {
        FailureKind::Denied | FailureKind::Unavailable => panic!("{message}"),
        FailureKind::SessionGone
        | FailureKind::CheckMissing
        | FailureKind::CheckRemoved
        | FailureKind::CheckCritical
        | FailureKind::CheckPending
        | FailureKind::Held
        | FailureKind::LockDelayed
        | FailureKind::Changed
        | FailureKind::Refused => kind,
    }
}

fn registration(node: &str, check: Option<(&str, Health)>) -> String {
    let mut body = json!({ "Node": node, "Address": "127.0.0.2" });
    if let Some((id, health)) = check {
        let status = match health {
            Health::Passing => "passing",
            Health::Critical => "critical",
        };
        body["Check"] = json!({ "Node": node, "CheckID": id, "Name": id, "Status": status });
    }
    body.to_string()
}

fn on_the_wire(operation: &Op) -> txn::Op<'_> {
    match operation {
        Op::CheckIndex(key, index) => txn::Op::CheckIndex(key, *index),
        Op::CheckNotExists(key) => txn::Op::CheckNotExists(key),
        Op::CheckSession(key, session) => txn::Op::CheckSession(key, session),
        Op::Set(new) => txn::Op::Set(write(new)),
        Op::Lock(new, session) => txn::Op::Lock(write(new), session),
        Op::Unlock(new, session) => txn::Op::Unlock(write(new), session),
        Op::Delete(key) => txn::Op::Delete(key),
    }
}

fn write(new: &Write) -> txn::Write<'_> {
    txn::Write {
        key: &new.key,
        value: &new.value,
        flags: new.flags,
    }
}
