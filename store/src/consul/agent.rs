//! Queries a Consul agent for its node name and its node's health checks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Deserialize;
use vip_core::election::call::Failure;

use crate::admin::{Check, CheckState};
use crate::consul::client::Client;
use crate::consul::request::{Operation, Request};
use crate::deadline::Deadline;
use crate::text as name;
use crate::urls::cut_urls;

/// The extra response size allowed for an agent's list of checks, in bytes. Each check has up to 4
/// KiB of output.
const CAPACITY_FOR_CHECKS: usize = 3 * 1024 * 1024;

/// The check types whose state comes from a program's exit status. For these, `warning` means exit
/// status 1, which is how most programs report failure.
const SCRIPTS: [&str; 2] = ["script", "docker"];

/// Maps the ID of each of an agent's script checks to its interval, such as `10s`. The interval may
/// be empty, because Consul before 1.11 does not always report it.
pub type Scripts = BTreeMap<String, String>;

/// The answer to one read of a node's checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeChecks {
    /// The index for the next blocking read. Never 0.
    pub index: u64,
    /// The checks that the token may read; empty if there is no such node.
    pub checks: Vec<Check>,
}

impl Client {
    /// Returns the name of the agent's node.
    ///
    /// # Errors
    /// See [`Failure`]; `Denied` unless the token may read the agent.
    pub async fn agent_node(&self, timeout: Duration) -> Result<String, Failure> {
        let activity = "read the agent's name".to_owned();
        let request = Request::get(Operation::ReadAgent, "agent/self", activity);
        let reply = self.send(&request, Deadline::within(timeout)).await?;
        let wire: WireAgent = reply.json()?;
        name::node(wire.config.node_name).map_err(|why| reply.invalid_answer(&why))
    }

    /// Returns the agent's node name, taken from its health checks; `None` if the token can see no
    /// check. Needs only the permission to read one check.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn node_of_checks(&self, timeout: Duration) -> Result<Option<String>, Failure> {
        let request = Request::get(
            Operation::ReadChecks,
            "agent/checks",
            "read the agent's node".to_owned(),
        );
        let reply = self.send(&request, Deadline::within(timeout)).await?;
        let checks: BTreeMap<String, WireCheck> = reply.json()?;
        let first = checks.into_values().next();
        first
            .map(|check| name::node(check.node).map_err(|why| reply.invalid_answer(&why)))
            .transpose()
    }

    /// Returns the agent's checks that the token may read, and the intervals of the script checks
    /// among them. The agent can answer without reaching the servers, though sometimes slowly.
    pub(super) async fn checks_and_scripts(
        &self,
        timeout: Duration,
    ) -> Result<(Vec<Check>, Scripts), Failure> {
        let activity = "list the agent's checks".to_owned();
        let mut request = Request::get(Operation::ReadChecks, "agent/checks", activity);
        request.extra_bytes = CAPACITY_FOR_CHECKS;
        // Treat this like a blocking query, so that a slow response does not make other requests
        // switch to another endpoint.
        request.waits = true;
        let reply = self.send(&request, Deadline::within(timeout)).await?;
        let checks: BTreeMap<String, WireCheck> = reply.json()?;
        let scripts = checks
            .values()
            .filter(|check| SCRIPTS.contains(&&*check.kind));
        let scripts = scripts
            .map(|check| (check.check_id.clone(), check.interval.clone()))
            .collect();
        Ok((checks.into_values().map(Check::from).collect(), scripts))
    }

    /// Returns the IDs of the checks of `node` that the catalog shows to the token. The raft leader
    /// answers, so the result reflects the token's current rights.
    pub(super) async fn catalog_check_ids(
        &self,
        node: &str,
        timeout: Duration,
    ) -> Result<BTreeSet<String>, Failure> {
        let activity = format!("list the checks of node '{node}'");
        let mut request =
            Request::get(Operation::ReadChecks, "health/node", activity).segment(node);
        request.extra_bytes = CAPACITY_FOR_CHECKS;
        // A slow response must not make other requests switch to another endpoint.
        request.waits = true;
        let reply = self.send(&request, Deadline::within(timeout)).await?;
        let checks: Vec<WireCheck> = reply.json()?;
        Ok(checks.into_iter().map(|check| check.check_id).collect())
    }

    /// Waits until a check of `node` has changed since `index`, but no longer than `wait` and only
    /// as long as `timeout` allows. Then returns the checks. With index 0 it returns at once. Any
    /// server may answer, even one that lags behind.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn node_checks(
        &self,
        node: &str,
        index: u64,
        wait: Duration,
        timeout: Duration,
    ) -> Result<NodeChecks, Failure> {
        let request = Request::get(
            Operation::ReadChecks,
            "health/node",
            format!("watch the checks of node '{node}'"),
        )
        .segment(node)
        .query("stale", "")
        .blocking(index, wait, timeout);
        let reply = self.send(&request, Deadline::within(timeout)).await?;
        let checks: Vec<WireCheck> = reply.json()?;
        Ok(NodeChecks {
            index: reply.index(Some(index))?,
            checks: checks.into_iter().map(Check::from).collect(),
        })
    }

    /// Looks up a check of `node`, or of the agent's own node if `node` is `None`. Returns `None`
    /// if there is no such check, or if the token may not read it.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn check(
        &self,
        id: &str,
        node: Option<&str>,
        timeout: Duration,
    ) -> Result<Option<Check>, Failure> {
        let activity = format!("look up check '{id}'");
        let request = match node {
            Some(node) => {
                Request::get(Operation::ReadChecks, "health/node", activity).segment(node)
            }
            None => Request::get(Operation::ReadChecks, "agent/checks", activity),
        };
        // The filter only reduces the response size. Omit it for an ID with quotes or backslashes,
        // which not all Consul versions can escape.
        let request = if id.contains(['"', '\\']) {
            request
        } else {
            request.query("filter", format!("CheckID == \"{id}\""))
        };
        let reply = self.send(&request, Deadline::within(timeout)).await?;
        let checks: Vec<WireCheck> = match node {
            Some(_) => reply.json()?,
            None => reply
                .json::<BTreeMap<String, WireCheck>>()?
                .into_values()
                .collect(),
        };
        let check = checks.into_iter().find(|check| check.check_id == id);
        let Some(check) = check.map(Check::from) else {
            return Ok(None);
        };
        let node = name::node(check.node).map_err(|why| reply.invalid_answer(&why))?;
        Ok(Some(Check { node, ..check }))
    }

    /// Returns the IDs of the agent's checks that are scripts.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn script_checks(&self, timeout: Duration) -> Result<BTreeSet<String>, Failure> {
        let (_, scripts) = self.checks_and_scripts(timeout).await?;
        Ok(scripts.into_keys().collect())
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireAgent {
    config: WireConfig,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireConfig {
    node_name: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireCheck {
    #[serde(rename = "CheckID")]
    check_id: String,
    node: String,
    status: CheckState,
    output: String,
    #[serde(default)]
    notes: String,
    #[serde(rename = "ServiceID")]
    service_id: String,
    #[serde(default, rename = "Type")]
    kind: String,
    #[serde(default)]
    interval: String,
}

impl From<WireCheck> for Check {
    fn from(wire: WireCheck) -> Self {
        Self {
            id: wire.check_id,
            node: wire.node,
            service: Some(wire.service_id).filter(|id| !id.is_empty()),
            state: wire.status,
            output: without_secrets(&wire.output),
            notes: wire.notes,
        }
    }
}

/// Cuts the URLs in a check's output. Consul begins the output of an HTTP check with the check's
/// URL, including its password and query.
fn without_secrets(output: &str) -> String {
    // Of a script's long output, Consul keeps only the end, which may start in the middle of a URL.
    match output.split_once(" bytes\n...\n") {
        Some((count, end)) if count.starts_with("Captured ") => {
            let end = end.trim_start_matches(|c: char| !c.is_whitespace());
            cut_urls(&format!("{count} bytes\n...{end}"))
        }
        Some(_) | None => cut_urls(output),
    }
}
