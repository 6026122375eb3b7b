//! Driver: finds out which of etcd's members are up. It connects to the configured endpoints only.

use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::{join_all, join3};
use tokio::time::{timeout, timeout_at};
use url::Url;
use vip_core::election::call::Failure;

use super::client::Client;
use super::member::{Member, decode};
use super::metrics::Metrics;
use super::transport::Transport;
use super::wire;
use crate::access::Endpoint;
use crate::deadline::Deadline;
use crate::names::NamedHost;
use crate::servers::{MAX_SERVERS, Server, Servers};
use crate::text::shorten;

pub(super) async fn of(client: &Client, within: Duration) -> Result<Servers, Failure> {
    let (deadline, transport) = (Deadline::within(within), client.transport());
    let mut members = client.members(within).await?;
    members.retain(|it| !it.is_learner);
    members.truncate(MAX_SERVERS);
    let (endpoints, half) = (transport.members(), deadline.left() / 2);
    let (ids, addresses, alarms) = join3(
        join_all(endpoints.iter().map(|it| id_of(&transport, it, half))),
        join_all(members.iter().map(|it| addresses_of(it, half))),
        client.alarms(half),
    )
    .await;
    let mut up = Vec::from_iter(ids.iter().flatten().copied());
    let unheard = members.iter().filter(|it| !up.contains(&it.id)).count();
    let mut is_sure = unheard <= endpoints.len() - up.len();
    // Some member is none of the endpoints. Another one knows whether it is connected to it.
    if !is_sure
        && let Some((endpoint, _)) = endpoints.iter().zip(&ids).find(|(_, id)| id.is_some())
        && let Ok(Some(metrics)) = timeout_at(deadline.at, Metrics::of(endpoint)).await
    {
        up.extend(metrics.peers.into_iter().chain([metrics.id]));
        is_sure = true;
    }
    let voters = members
        .iter()
        .zip(addresses)
        .map(|(member, addresses)| Server {
            name: match member.name.as_bytes() {
                // It was added, and has never run.
                [] => format!("{:x}", member.id),
                name => shorten(name),
            },
            addresses,
            is_up: Some(up.contains(&member.id)).filter(|is_up| *is_up || is_sure),
        });
    Ok(Servers {
        voters: voters.collect(),
        alarms: alarms.map_err(|it| it.message),
    })
}

/// Returns which member answers at an endpoint. The question for a lease needs no right, and is passed on to the leader.
async fn id_of(transport: &Transport, endpoint: &Member, within: Duration) -> Option<u64> {
    let body = wire::frames([&wire::Lease::default()]);
    let reply = timeout(within, transport.call(endpoint, wire::TIME_TO_LIVE, &body));
    let wire::AnyAnswer { header } = decode(&reply.await.ok()?.ok()?.first).ok()?;
    Some(header?.member)
}

async fn addresses_of(member: &wire::Member, within: Duration) -> Vec<IpAddr> {
    let Some(url) = member.peer_urls.iter().find_map(|it| Url::parse(it).ok()) else {
        return Vec::new();
    };
    let Some(host) = url.domain().map(NamedHost::of) else {
        return Vec::from_iter(Endpoint::Http(url).ip());
    };
    let found = host.addresses(&[], Deadline::within(within).at).await;
    found.iter().map(|it| it.ip()).collect()
}
