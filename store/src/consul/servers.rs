//! Driver: determines which Consul servers vote and which are up, from the raft peer list, the raft
//! configuration and the agent's gossip member list.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures_util::future::join;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use vip_base::lock::lock;
use vip_core::election::call::{Failure, FailureKind};

use super::client::Client;
use super::request::{Operation, Request};
use crate::deadline::Deadline;
use crate::servers::{MAX_SERVERS, Server, Servers};
use crate::text::shorten;

/// The `Status` value of a live gossip member.
const ALIVE: u8 = 1;

/// The gossip tags of a server that is configured not to vote: the current name, and the one before
/// Consul 1.9.
const NON_VOTER_TAGS: [&str; 2] = ["read_replica", "nonvoter"];

/// How long the raft configuration is not requested after a denial, because the agent logs an error
/// for each denied request.
const PAUSE_AFTER_DENIAL: Duration = Duration::from_secs(600);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RaftConfiguration {
    servers: Vec<RaftServer>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RaftServer {
    address: SocketAddr,
    voter: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Member {
    name: String,
    addr: IpAddr,
    status: u8,
    tags: BTreeMap<String, String>,
}

pub(super) async fn of(client: &Client, timeout: Duration) -> Result<Servers, Failure> {
    let deadline = Deadline::within(timeout);
    let peers: Vec<SocketAddr> = read(client, request("status/peers"), deadline).await?;
    // This needs only the right to read nodes. Agents before 1.15.5, and 1.16.0, ignore the filter.
    let members = request("agent/members").query("filter", r#"Tags["role"] == "consul""#);
    let (members, voting) = join(
        read(client, members, deadline),
        voting(client, &peers, deadline),
    )
    .await;
    let members: Vec<Member> = match members {
        // Return timeouts as errors, because an empty member list is taken to mean that the token
        // may not read nodes.
        Err(failure) if failure.kind == FailureKind::Unavailable => return Err(failure),
        members => members.unwrap_or_default(),
    };
    let voters = peers.iter().take(MAX_SERVERS).filter_map(|peer| {
        let port = peer.port().to_string();
        let there = members
            .iter()
            .filter(|member| member.addr == peer.ip() && member.tags.get("port") == Some(&port));
        // Prefer a live member, because a replaced server at the same address stays listed for
        // days.
        let member = there.max_by_key(|member| member.status == ALIVE);
        let votes = match &voting {
            Some(voting) => voting.contains(peer),
            None => !member.is_some_and(Member::is_read_replica),
        };
        votes.then(|| Server {
            name: member.map_or_else(
                || peer.to_string(),
                |member| shorten(member.name.as_bytes()),
            ),
            addresses: vec![peer.ip()],
            is_up: member.map(|member| member.status == ALIVE),
        })
    });
    Ok(Servers {
        voters: voters.collect(),
        alarms: Ok(Vec::new()),
    })
}

impl Member {
    fn is_read_replica(&self) -> bool {
        NON_VOTER_TAGS
            .iter()
            .any(|tag| self.tags.contains_key(*tag))
    }
}

/// Returns the addresses of the servers that vote, since `peers` also lists those that do not.
/// `None` if the raft configuration cannot be read, which needs `operator:read`.
async fn voting(
    client: &Client,
    peers: &[SocketAddr],
    deadline: Deadline,
) -> Option<Vec<SocketAddr>> {
    if let [only] = peers {
        return Some(vec![*only]);
    }
    let denied_at = client.raft_configuration_denied_at();
    if lock(denied_at).is_some_and(|at| at.elapsed() < PAUSE_AFTER_DENIAL) {
        return None;
    }
    let request = request("operator/raft/configuration").query("stale", "");
    let read = read::<RaftConfiguration>(client, request, deadline).await;
    if read.as_ref().is_err_and(Failure::is_final) {
        *lock(denied_at) = Some(Instant::now());
    }
    let voters = read.ok()?.servers.into_iter().filter(|server| server.voter);
    Some(voters.map(|server| server.address).collect())
}

fn request(path: &str) -> Request {
    let activity = "list Consul's servers".to_owned();
    Request::get(Operation::ReadChecks, path, activity)
}

async fn read<T: DeserializeOwned>(
    client: &Client,
    mut request: Request,
    deadline: Deadline,
) -> Result<T, Failure> {
    // Treat this like a blocking query, so that a slow response does not make the election switch
    // to another endpoint.
    request.waits = true;
    client.send(&request, deadline).await?.json()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;
    use crate::consul::tests::scripted::{self, Behavior, access, answer};

    /// Starts a Consul with the servers s1 to s3. s2 has no vote yet, and s3 is a read replica.
    fn consul(may_read_configuration: bool) -> (scripted::Server, Client) {
        let address = |number| format!("192.0.2.{number}:8300");
        let member = |number| {
            let mut tags = json!({"port": "8300"});
            if number == 3 {
                tags["read_replica"] = json!("1");
            }
            let (name, ip) = (format!("s{number}"), format!("192.0.2.{number}"));
            json!({"Name": name, "Addr": ip, "Status": 1, "Tags": tags})
        };
        let script = move |line: &str, _: &[u8]| {
            let body = if line.contains("/status/peers") {
                json!([1, 2, 3].map(address))
            } else if line.contains("/agent/members") {
                json!([1, 2, 3].map(member))
            } else if may_read_configuration {
                let server = |number| json!({"Address": address(number), "Voter": number == 1});
                json!({"Servers": ([1, 2, 3].map(server))})
            } else {
                return answer(403, "Permission denied");
            };
            answer(200, &body.to_string())
        };
        let server = scripted::Server::start(Behavior::By(Arc::new(script)));
        let client = Client::new(&access(&[server.url()])).unwrap();
        (server, client)
    }

    async fn voters(client: &Client) -> Vec<String> {
        let servers = of(client, Duration::from_secs(10)).await.unwrap();
        assert!(servers.voters.iter().all(|one| one.is_up == Some(true)));
        servers.voters.into_iter().map(|one| one.name).collect()
    }

    #[tokio::test]
    async fn servers_without_vote_are_not_counted() {
        let (_server, client) = consul(true);
        assert_eq!(voters(&client).await, ["s1"]);
    }

    #[tokio::test]
    async fn only_read_replicas_are_subtracted_if_raft_configuration_is_denied() {
        let (server, client) = consul(false);
        assert_eq!(voters(&client).await, ["s1", "s2"]);
        assert_eq!(server.requests(), 3);
        assert_eq!(voters(&client).await, ["s1", "s2"]);
        assert_eq!(server.requests(), 5, "the denied request was repeated");
    }
}
