//! Driver: determines which Consul servers are up, from the raft peer list and the agent's gossip
//! member list.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use vip_core::election::call::{Failure, FailureKind};

use super::client::Client;
use super::request::{Operation, Request};
use crate::deadline::Deadline;
use crate::servers::{MAX_SERVERS, Server, Servers};
use crate::text::shorten;

/// The `Status` value of a live gossip member.
const ALIVE: u8 = 1;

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
    let request = |path| {
        Request::get(
            Operation::ReadChecks,
            path,
            "list Consul's servers".to_owned(),
        )
    };
    let peers: Vec<SocketAddr> = read(client, request("status/peers"), deadline).await?;
    // This needs only the right to read nodes. Agents before 1.16 ignore the filter.
    let members = request("agent/members").query("filter", r#"Tags["role"] == "consul""#);
    let members: Vec<Member> = match read(client, members, deadline).await {
        // Return timeouts as errors, because an empty member list is taken to mean that the token
        // may not read nodes.
        Err(failure) if failure.kind == FailureKind::Unavailable => return Err(failure),
        members => members.unwrap_or_default(),
    };
    let voters = peers.iter().take(MAX_SERVERS).map(|peer| {
        let port = peer.port().to_string();
        let there = members
            .iter()
            .filter(|member| member.addr == peer.ip() && member.tags.get("port") == Some(&port));
        // Prefer a live member, because a replaced server at the same address stays listed for
        // days.
        let member = there.max_by_key(|member| member.status == ALIVE);
        Server {
            name: member.map_or_else(
                || peer.to_string(),
                |member| shorten(member.name.as_bytes()),
            ),
            addresses: vec![peer.ip()],
            is_up: member.map(|member| member.status == ALIVE),
        }
    });
    Ok(Servers {
        voters: voters.collect(),
        alarms: Ok(Vec::new()),
    })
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
