//! Queries Consul's servers and agent, and tests the token's permissions, without changing
//! anything.
//!
//! Consul has no API that lists a token's permissions. So they are tested with writes that can
//! never succeed, since Consul checks the ACL before it validates a write. The test writes require
//! a key to be both missing and at a given index, create a session with a TTL of 1 ms, or update a
//! nonexistent service at a given index.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use serde_json::{Value, json};
use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::cause::Cause;

use crate::consul::client::Client;
use crate::consul::request::{Operation, Request};
use crate::consul::session::{BoundCheck, KeysAtEnd, NewSession};
use crate::consul::txn::Op;
use crate::deadline::Deadline;
use crate::text as name;
use crate::text::shorten;

/// Whether the ACL allows a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The ACL allows it.
    Allowed,
    /// The ACL denies it. Contains Consul's message.
    Denied(String),
    /// There was no usable answer. Contains the reason.
    Unknown(String),
}

impl Verdict {
    /// Converts an unexpected failure of a permission test: `Denied` if the ACL refused the
    /// request, and otherwise `Unknown`.
    pub fn of(failure: Failure) -> Self {
        if failure.kind == FailureKind::Denied {
            Self::Denied(failure.message)
        } else {
            Self::Unknown(failure.message)
        }
    }
}

/// Consul's metadata about the ACL token.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Token {
    /// When the token expires, in RFC 3339 format; `None` if it never expires.
    pub expiration_time: Option<String>,
}

/// The settings of an agent that the life of a session depends on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AgentSettings {
    /// The agent's node name.
    pub node: String,
    /// The version of Consul.
    pub version: String,
    /// Whether the agent is a Consul server.
    pub server: bool,
    /// Whether the agent leaves the cluster on SIGTERM, which invalidates all sessions of its node.
    pub leaves_on_terminate: Option<bool>,
    /// The checks defined in the agent's configuration files.
    pub checks: Vec<CheckSettings>,
}

/// The definition of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CheckSettings {
    /// The check's ID.
    pub id: String,
    /// The time from one run to the next, formatted as Go formats durations; `0s` if it does not
    /// run by itself.
    pub interval: String,
    /// The timeout of one run; `0s` for Consul's default.
    pub timeout: String,
    /// The state before the first run; empty for critical.
    pub status: String,
    /// Whether the check runs a program.
    pub is_script: bool,
    /// How many runs in a row must fail before the check is critical; 0 has the same effect as 1.
    pub failures_before_critical: u32,
}

impl Client {
    /// Returns the address of the raft leader, as the server that answers knows it. Needs no ACL
    /// permission.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn raft_leader(&self, timeout: Duration) -> Result<Option<String>, Failure> {
        let leader: String = self
            .status("status/leader", "look up the raft leader", timeout)
            .await?;
        Ok(Some(leader).filter(|leader| !leader.is_empty()))
    }

    /// Returns the metadata of the client's token; `None` if ACLs are disabled. Needs a valid
    /// token, but no permission.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn own_token(&self, timeout: Duration) -> Result<Option<Token>, Failure> {
        match self
            .status("acl/token/self", "look up the token", timeout)
            .await
        {
            Err(failure) if failure.has(&Cause::AclDisabled) => Ok(None),
            answer => answer.map(Some),
        }
    }

    /// Returns whether the token may write all of these keys.
    pub async fn may_write_keys(&self, keys: &[String], timeout: Duration) -> Verdict {
        verdict(self.try_writing(keys, timeout).await, &[])
    }

    /// Tests the permission to write all of these keys, with a transaction that must roll back.
    pub(super) async fn try_writing(
        &self,
        keys: &[String],
        timeout: Duration,
    ) -> Result<(), Failure> {
        let Some(first) = keys.first() else {
            return Ok(());
        };
        let mut operations = vec![Op::CheckNotExists(first), Op::CheckIndex(first, 1)];
        operations.extend(keys.iter().map(|key| Op::DeleteCas(key, 1)));
        let activity = "check the permission to write keys";
        match self.transact(&operations, activity, timeout).await {
            Err(failure) if failure.kind != FailureKind::Changed => Err(failure),
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Returns whether the token may create sessions of a node, and the lowest and highest TTL that
    /// the servers accept.
    pub async fn may_create_session(
        &self,
        node: &str,
        timeout: Duration,
    ) -> (Verdict, Option<(String, String)>) {
        self.try_session(Some(node), timeout).await
    }

    /// Tests whether the token may create a session on `node` (`None` for the agent's own node), by
    /// requesting an invalid one. Also returns the lowest and highest TTL that the servers accept,
    /// if Consul's error names them.
    pub(super) async fn try_session(
        &self,
        node: Option<&str>,
        timeout: Duration,
    ) -> (Verdict, Option<(String, String)>) {
        let new = NewSession {
            name: "vip-elector doctor",
            ttl: Duration::from_millis(1),
            lock_delay: Duration::ZERO,
            node,
            checks: &[BoundCheck::Node("vip-elector-doctor-no-such-check")],
            keys: KeysAtEnd::Delete,
        };
        match self.create_session(new, timeout).await {
            Ok(session) => {
                // No tested Consul version accepts this invalid session, but clean up if one does.
                let _ = self.destroy_session(&session, timeout).await;
                (Verdict::Allowed, None)
            }
            Err(failure) => {
                let bounds = failure.causes.iter().find_map(|cause| {
                    let Cause::TtlOutOfRange(least, most) = cause else {
                        return None;
                    };
                    Some((least.clone(), most.clone()))
                });
                let hoped = [FailureKind::CheckMissing, FailureKind::Refused];
                (verdict(Err(failure), &hoped), bounds)
            }
        }
    }

    /// Returns whether the token may register services with this name.
    pub async fn may_write_service(&self, service: &str, timeout: Duration) -> Verdict {
        let mut body = json!({ "ID": "vip-elector-doctor", "Service": service, "ModifyIndex": 1 });
        let tenancy = self.tenancy();
        for (name, value) in [
            ("Namespace", &tenancy.namespace),
            ("Partition", &tenancy.partition),
        ] {
            if let Some(value) = value {
                body[name] = json!(value);
            }
        }
        let operation = json!([{ "Service": {
            "Verb": "cas",
            "Node": "vip-elector-doctor-no-such-node",
            "Service": body,
        }}]);
        let request = Request::put(
            Operation::WriteService,
            "txn",
            Some(operation.to_string().into_bytes()),
            "check the permission to register a service".to_owned(),
        );
        match self.send(&request, Deadline::within(timeout)).await {
            Ok(_) => Verdict::Allowed,
            // The test transaction is meant to roll back, and the rollback arrives here as an
            // error. Its cause gives the result: an ACL error means denied, and a stale index means
            // that the ACL allowed the write.
            Err(failure)
                if failure.has(&Cause::NoPermission) || failure.has(&Cause::UnknownToken) =>
            {
                Verdict::Denied(failure.message)
            }
            Err(failure) if failure.has(&Cause::StaleIndex) => Verdict::Allowed,
            Err(failure) => Verdict::Unknown(failure.message),
        }
    }

    /// Returns how many names of services the token may see.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn services_seen(&self, timeout: Duration) -> Result<usize, Failure> {
        let seen: BTreeMap<String, Value> = self
            .status("catalog/services", "list services", timeout)
            .await?;
        Ok(seen.len())
    }

    /// Returns how many nodes the token may see.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn nodes_seen(&self, timeout: Duration) -> Result<usize, Failure> {
        let seen: Vec<Value> = self.status("catalog/nodes", "list nodes", timeout).await?;
        Ok(seen.len())
    }

    /// Returns the settings of the agent. Needs `agent:read`.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn agent_settings(&self, timeout: Duration) -> Result<AgentSettings, Failure> {
        let activity = "read the agent's settings".to_owned();
        let request = Request::get(Operation::ReadAgent, "agent/self", activity);
        let reply = self.send(&request, Deadline::within(timeout)).await?;
        let agent_info: Value = reply.json()?;
        let node = text(&agent_info["Config"]["NodeName"]);
        let settings = &agent_info["DebugConfig"];
        Ok(AgentSettings {
            node: name::node(node).map_err(|why| reply.invalid_answer(&why))?,
            version: shorten(text(&agent_info["Config"]["Version"]).as_bytes()),
            server: agent_info["Config"]["Server"] == true,
            leaves_on_terminate: settings["LeaveOnTerm"].as_bool(),
            checks: checks(settings),
        })
    }

    async fn status<T: serde::de::DeserializeOwned>(
        &self,
        path: &str,
        activity: &str,
        timeout: Duration,
    ) -> Result<T, Failure> {
        let request = Request::get(Operation::ReadChecks, path, activity.to_owned());
        let reply = self.send(&request, Deadline::within(timeout)).await?;
        reply.json()
    }
}

/// Converts the result of a permission test into a `Verdict`. `hoped` lists the failure kinds that
/// are expected if the ACL has allowed the request.
fn verdict(answer: Result<(), Failure>, hoped: &[FailureKind]) -> Verdict {
    match answer {
        Ok(()) => Verdict::Allowed,
        Err(failure) if hoped.contains(&failure.kind) => Verdict::Allowed,
        Err(failure) => Verdict::of(failure),
    }
}

/// Returns all definitions of checks, both those on their own and those inside a service.
fn checks(settings: &Value) -> Vec<CheckSettings> {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let of_services = list(&settings["Services"])
        .into_iter()
        .flat_map(|service| [list(&service["Checks"]), vec![service["Check"].clone()]].concat());
    list(&settings["Checks"])
        .into_iter()
        .chain(of_services)
        .map(|check| {
            let id = [&check["CheckID"], &check["ID"]].map(text);
            CheckSettings {
                id: id.into_iter().find(|id| !id.is_empty()).unwrap_or_default(),
                interval: text(&check["Interval"]),
                timeout: text(&check["Timeout"]),
                status: text(&check["Status"]),
                is_script: !list(&check["ScriptArgs"]).is_empty(),
                failures_before_critical: u32::deserialize(&check["FailuresBeforeCritical"])
                    .unwrap_or_default(),
            }
        })
        .filter(|check| !check.id.is_empty())
        .collect()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn check_definitions_are_found_at_top_level_and_in_services() {
        let settings = json!({
            "Checks": [{ "ID": "node", "Interval": "5s", "Timeout": "0s", "Status": "" }],
            "Services": [
                { "Check": { "CheckID": "" }, "Checks": [
                    { "CheckID": "web", "Interval": "2s", "Timeout": "1s", "Status": "passing" },
                ] },
                { "Check": { "CheckID": "one", "Interval": "3s", "ScriptArgs": ["true"],
                    "FailuresBeforeCritical": 4 }, "Checks": null },
            ],
        });
        let check = |id: &str, interval: &str, timeout: &str, status: &str| CheckSettings {
            id: id.into(),
            interval: interval.into(),
            timeout: timeout.into(),
            status: status.into(),
            ..CheckSettings::default()
        };
        assert_eq!(
            checks(&settings),
            [
                check("node", "5s", "0s", ""),
                check("web", "2s", "1s", "passing"),
                CheckSettings {
                    is_script: true,
                    failures_before_critical: 4,
                    ..check("one", "3s", "", "")
                },
            ]
        );
        assert_eq!(checks(&Value::Null), []);
    }
}
