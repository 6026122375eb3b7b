//! Driver: finds out where etcd's own leader runs.
//!
//! A member's status names it. Some versions give that to root only (<https://github.com/etcd-io/etcd/issues/21663>), and then
//! each endpoint's metrics say whether it leads.

use std::net::{IpAddr, Ipv4Addr};
use std::sync::Mutex;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::timeout;
use url::Url;
use vip_base::lock::lock;
use vip_core::election::call::{Failure, FailureKind};

use super::client::Client;
use super::metrics::Metrics;
use super::wire;
use crate::access::Endpoint;
use crate::deadline::Deadline;

const DOING: &str = "ask for etcd's leader";

/// Stands for a leader that is none of the endpoints. No host has this address.
const ELSEWHERE: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

#[derive(Default)]
pub(super) struct RaftLeader {
    /// A term of raft, and what the metrics have said in it. A term has one leader, and each page has some 170 kB.
    known: Mutex<Option<(u64, Option<IpAddr>)>>,
}

impl RaftLeader {
    /// Returns the address of etcd's leader, if it has one and names it by an address.
    pub(super) async fn find(
        &self,
        client: &Client,
        within: Duration,
    ) -> Result<Option<IpAddr>, Failure> {
        let deadline = Deadline::within(within);
        let known = *lock(&self.known);
        if let Some((known_term, address)) = known
            && known_term == term(client, deadline).await?
        {
            return Ok(address);
        }
        self.forget();
        match client
            .ask(DOING, wire::STATUS, &wire::Empty {}, deadline.left())
            .await
        {
            Ok(wire::Status { leader, .. }) => address_of(client, leader, deadline).await,
            Err(failure) if failure.kind == FailureKind::Denied => {
                self.find_by_metrics(client, deadline).await
            }
            Err(failure) => Err(failure),
        }
    }

    pub(super) fn forget(&self) {
        *lock(&self.known) = None;
    }

    async fn find_by_metrics(
        &self,
        client: &Client,
        deadline: Deadline,
    ) -> Result<Option<IpAddr>, Failure> {
        let (term, transport) = (term(client, deadline).await?, client.transport());
        let endpoints = transport.members();
        let pages = endpoints
            .iter()
            .map(|it| timeout(deadline.left() / 2, Metrics::of(it)));
        let pages = Vec::from_iter(join_all(pages).await.into_iter().flatten().flatten());
        let mut leaders = Vec::from_iter(pages.iter().filter(|it| it.is_leader));
        leaders.dedup_by_key(|it| it.id);
        let address = match leaders[..] {
            [leader] => match address_of(client, leader.id, deadline).await {
                // 3.5.28 keeps the list of members from users, too. A single endpoint may be a balancer.
                Err(failure) if failure.kind == FailureKind::Denied => {
                    leader.from.filter(|_| endpoints.len() > 1)
                }
                address => address?,
            },
            [] if pages.len() == endpoints.len() => Some(ELSEWHERE),
            // It may be the one that has not answered this time.
            [] => return Ok(Some(ELSEWHERE)),
            // One of them has yet to learn that it was replaced.
            _ => return Ok(None),
        };
        *lock(&self.known) = Some((term, address));
        Ok(address)
    }
}

/// Returns raft's term. The question for a lease that does not exist needs no right, and is answered only while there is a leader.
async fn term(client: &Client, deadline: Deadline) -> Result<u64, Failure> {
    let none = wire::Lease::default();
    let wire::AnyAnswer { header } = client
        .ask(DOING, wire::TIME_TO_LIVE, &none, deadline.left())
        .await?;
    Ok(header.map_or(0, |header| header.term))
}

async fn address_of(
    client: &Client,
    id: u64,
    deadline: Deadline,
) -> Result<Option<IpAddr>, Failure> {
    let members = client.members(deadline.left()).await?;
    let member = members.iter().filter(|member| member.id == id);
    let mut urls = member.flat_map(|member| &member.peer_urls);
    Ok(urls.find_map(|url| Endpoint::Http(Url::parse(url).ok()?).ip()))
}
