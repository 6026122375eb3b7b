//! Applier: a client for a host's Consul agent. It sends its requests from inside the host's
//! namespace.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::{AGENT_PORT, Error};
use crate::netns::Namespace;

/// The timeout of a request. It is short because a Consul server without a Raft leader blocks
/// requests for half a minute.
pub(super) const TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout for listing the keys of thousands of groups, and the maximum response size in bytes.
pub(super) const LISTING_TIMEOUT: Duration = Duration::from_secs(20);
const LONGEST_ANSWER: u64 = 100_000_000;

/// A client for a host's Consul agent.
#[derive(Clone, Debug)]
pub struct Agent {
    namespace: Namespace,
}

/// A KV entry in the format of Consul's API. For an etcd key, the session is its lease, the index
/// is its revision, and the flags are 0.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq)]
#[serde(rename_all = "PascalCase")]
pub struct Key {
    /// The key's name.
    pub key: String,
    /// The value; `None` if the API returns null.
    #[serde(deserialize_with = "base64_text")]
    pub value: Option<String>,
    /// An opaque number set by the writer. Consul's lock tools use it to identify their keys.
    pub flags: u64,
    /// The session that holds the lock.
    pub session: Option<String>,
    /// The raft index of the key's last change.
    pub modify_index: u64,
}

/// A session, as Consul's API returns it.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq)]
#[serde(rename_all = "PascalCase")]
pub struct Session {
    /// The session's id.
    #[serde(rename = "ID")]
    pub id: String,
    /// The node that the session belongs to.
    pub node: String,
    /// What happens to the keys that the session has locked when it ends.
    pub behavior: String,
}

/// A service that is registered with the agent itself.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Service {
    service: String,
}

/// A health check and its state.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Check {
    node: String,
    #[serde(rename = "CheckID")]
    id: String,
    status: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Autopilot {
    healthy: bool,
    servers: Vec<Server>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Server {
    voter: bool,
}

/// An HTTP response from the store.
pub(super) struct Reply {
    pub(super) status: u16,
    pub(super) body: String,
    fresh: bool,
}

impl Agent {
    pub(super) fn new(namespace: Namespace) -> Self {
        Self { namespace }
    }

    /// Returns a key, or `None` if it does not exist.
    pub fn key(&self, key: &str) -> Result<Option<Key>, Error> {
        self.read_key(&format!("/v1/kv/{key}")).map(|(key, _)| key)
    }

    /// Returns a key as this agent's own server has it (a stale read). The outer `None` means that
    /// this server has lost its leader, so its data may be outdated.
    pub fn stale_key(&self, key: &str) -> Result<Option<Option<Key>>, Error> {
        let (key, fresh) = self.read_key(&format!("/v1/kv/{key}?stale"))?;
        Ok(fresh.then_some(key))
    }

    /// Returns all keys whose names begin with `prefix`.
    pub fn keys_below(&self, prefix: &str) -> Result<Vec<Key>, Error> {
        self.read_keys(&format!("/v1/kv/{prefix}?recurse"))
            .map(|(keys, _)| keys)
    }

    /// Returns all sessions.
    pub fn sessions(&self) -> Result<Vec<Session>, Error> {
        self.get("/v1/session/list")
    }

    /// Returns the id of the service of the daemon's liveness check, if it is registered.
    pub fn liveness_service(&self) -> Result<Option<String>, Error> {
        let services: BTreeMap<String, Service> = self.get("/v1/agent/services")?;
        let mut services = services.into_iter();
        Ok(services
            .find(|(_, service)| service.service == "vip-elector")
            .map(|(id, _)| id))
    }

    /// Returns the address of the raft leader.
    pub fn raft_leader(&self) -> Result<std::net::Ipv4Addr, Error> {
        let path = "/v1/status/leader";
        let leader: String = self.get(path)?;
        let address = leader.split(':').next().and_then(|ip| ip.parse().ok());
        address.ok_or_else(|| Error::Answer {
            host: self.namespace.name().to_owned(),
            path: path.to_owned(),
            answer: leader,
        })
    }

    /// Returns whether a consistent read, which needs the Raft leader, succeeds within `limit`.
    pub(super) fn has_leader(&self, limit: Duration) -> bool {
        let path = "/v1/kv/vip-lab?consistent";
        let reply = self
            .namespace
            .enter(|| exchange(AGENT_PORT, "GET", path, "", limit));
        // The key does not exist, so a 404 from the Raft leader is the successful outcome.
        matches!(reply, Ok(Ok(Reply { status: 404, .. })))
    }

    /// Sends a GET request, and parses the JSON answer.
    pub fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Error> {
        let reply = self.call("GET", path, "")?;
        if reply.status != 200 {
            return Err(self.unexpected(path, &reply));
        }
        serde_json::from_str(&reply.body).map_err(|_| self.unexpected(path, &reply))
    }

    /// Sends a GET request, and returns the answer as text.
    pub fn text(&self, path: &str) -> Result<String, Error> {
        let reply = self.call("GET", path, "")?;
        if reply.status == 200 {
            Ok(reply.body)
        } else {
            Err(self.unexpected(path, &reply))
        }
    }

    /// Sends a PUT request, and returns the body of the answer.
    pub fn put(&self, path: &str, body: &str) -> Result<String, Error> {
        let reply = self.call("PUT", path, body)?;
        if reply.status == 200 {
            Ok(reply.body)
        } else {
            Err(self.unexpected(path, &reply))
        }
    }

    /// Deletes a key.
    pub(super) fn delete(&self, key: &str) -> Result<(), Error> {
        let delete = serde_json::json!([{ "KV": { "Verb": "delete", "Key": key } }]);
        self.put("/v1/txn", &delete.to_string()).map(drop)
    }

    /// Checks that this agent sees all `hosts` as healthy, and `expected` voting servers. The error
    /// describes what is missing.
    pub(super) fn check_healthy(&self, hosts: &[&str], expected: usize) -> Result<(), String> {
        let name = self.namespace.name();
        // Check this agent's local view first. The next two requests are forwarded to the Raft
        // leader, so they give the same result on every agent.
        let leader: String = self
            .get("/v1/status/leader")
            .map_err(|error| crate::chain(&error))?;
        if leader.is_empty() {
            return Err(format!("{name} knows no leader"));
        }
        let servers: Autopilot = self
            .get("/v1/operator/autopilot/health")
            .map_err(|error| crate::chain(&error))?;
        let voters = servers.servers.iter().filter(|server| server.voter).count();
        if !servers.healthy || voters != expected {
            return Err(format!(
                "{voters} of {expected} servers vote, all healthy: {}",
                servers.healthy
            ));
        }
        let checks: Vec<Check> = self
            .get("/v1/health/state/any")
            .map_err(|error| crate::chain(&error))?;
        if let Some(bad) = checks.iter().find(|check| check.status != "passing") {
            return Err(format!(
                "check {} of {} is {}",
                bad.id, bad.node, bad.status
            ));
        }
        for host in hosts {
            for id in ["serfHealth", super::setup::CHECK_ID] {
                if !checks
                    .iter()
                    .any(|check| check.node == *host && check.id == id)
                {
                    return Err(format!("{host} has no check {id}"));
                }
            }
        }
        Ok(())
    }

    fn read_key(&self, path: &str) -> Result<(Option<Key>, bool), Error> {
        let (keys, fresh) = self.read_keys(path)?;
        Ok((keys.into_iter().next(), fresh))
    }

    fn read_keys(&self, path: &str) -> Result<(Vec<Key>, bool), Error> {
        let limit = match path.ends_with("?recurse") {
            true => LISTING_TIMEOUT,
            false => TIMEOUT,
        };
        let reply = self.call_within(limit, "GET", path, "")?;
        match reply.status {
            404 => Ok((Vec::new(), reply.fresh)),
            200 => serde_json::from_str(&reply.body)
                .map(|keys| (keys, reply.fresh))
                .map_err(|_| self.unexpected(path, &reply)),
            _ => Err(self.unexpected(path, &reply)),
        }
    }

    fn call(&self, method: &str, path: &str, body: &str) -> Result<Reply, Error> {
        self.call_within(TIMEOUT, method, path, body)
    }

    fn call_within(
        &self,
        limit: Duration,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<Reply, Error> {
        let result = self
            .namespace
            .enter(|| exchange(AGENT_PORT, method, path, body, limit))?;
        result.map_err(|cause| {
            let (host, path) = (self.namespace.name().to_owned(), path.to_owned());
            Error::Store {
                host,
                path,
                cause: Box::new(cause),
            }
        })
    }

    fn unexpected(&self, path: &str, reply: &Reply) -> Error {
        let answer = format!("{} {}", reply.status, reply.body);
        Error::Answer {
            host: self.namespace.name().to_owned(),
            path: path.to_owned(),
            answer,
        }
    }
}

/// Sends one request on a new connection. A reused connection might belong to an agent that has
/// been restarted since.
pub(super) fn exchange(
    port: u16,
    method: &str,
    path: &str,
    body: &str,
    limit: Duration,
) -> Result<Reply, ureq::Error> {
    let client: ureq::Agent = ureq::Agent::config_builder()
        .timeout_global(Some(limit))
        .http_status_as_error(false)
        .proxy(None)
        .build()
        .into();
    let request = ureq::http::Request::builder()
        .method(method)
        .uri(format!("http://127.0.0.1:{port}{path}"))
        .body(body.to_owned())?;
    let mut response = client.run(request)?;
    let known = response.headers().get("x-consul-knownleader");
    let fresh = known.is_some_and(|value| value.as_bytes() == b"true");
    let status = response.status().as_u16();
    Ok(Reply {
        status,
        body: response
            .body_mut()
            .with_config()
            .limit(LONGEST_ANSWER)
            .read_to_string()?,
        fresh,
    })
}

fn base64_text<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    let Some(text) = Option::<String>::deserialize(from)? else {
        return Ok(None);
    };
    let bytes = STANDARD.decode(text).map_err(serde::de::Error::custom)?;
    Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
}
