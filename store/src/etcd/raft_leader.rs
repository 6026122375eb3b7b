//! Driver: finds the IP address of etcd's raft leader.
//!
//! A member's status normally names the leader. Some versions restrict the status call to root
//! (<https://github.com/etcd-io/etcd/issues/21663>); the leader is then found from each endpoint's
//! metrics.
//!
//! That fails if `/metrics` is unreachable, as behind a proxy or with `--listen-client-http-urls`.
//! The host with the VIP may then rely on a voter that shares a machine with the raft leader.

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

const OPERATION: &str = "look up etcd's raft leader";

/// The placeholder address for a raft leader that is not among the configured endpoints. It matches
/// no host.
const ELSEWHERE: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

#[derive(Default)]
pub(super) struct RaftLeader {
    /// A raft term, and the leader's address that the metrics showed in that term. It is cached
    /// because a term has only one leader, and each metrics page is about 170 kB.
    known: Mutex<Option<(u64, Option<IpAddr>)>>,
}

impl RaftLeader {
    /// Returns the IP address of etcd's raft leader; `None` if there is no leader, or its peer URL
    /// has no IP address.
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
            .call_idempotent(OPERATION, wire::STATUS, &wire::Empty {}, deadline.left())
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
            .map(|member| timeout(deadline.left() / 2, Metrics::of(member)));
        let pages = Vec::from_iter(join_all(pages).await.into_iter().flatten().flatten());
        let mut leaders = Vec::from_iter(pages.iter().filter(|page| page.is_leader));
        leaders.dedup_by_key(|page| page.id);
        let address = match leaders[..] {
            [leader] => match address_of(client, leader.id, deadline).await {
                // The raft leader's IP normally comes from etcd's member list, but etcd 3.5.28
                // denies that list to ordinary users too. Use the IP from which the leader's
                // metrics were fetched instead. Do not do so if only one endpoint is configured,
                // since it may be a load balancer.
                Err(failure) if failure.kind == FailureKind::Denied => {
                    leader.from.filter(|_| endpoints.len() > 1)
                }
                address => address?,
            },
            [] if pages.len() == endpoints.len() => Some(ELSEWHERE),
            // The raft leader is not among the endpoints that responded, so return `ELSEWHERE` for
            // now. Do not cache that, since the leader may be an endpoint that did not respond.
            [] => return Ok(Some(ELSEWHERE)),
            // Several members claim to be the leader; one has not yet learned that it was replaced.
            _ => return Ok(None),
        };
        *lock(&self.known) = Some((term, address));
        Ok(address)
    }
}

/// Returns the current raft term. It queries a nonexistent lease, which needs no permission, and
/// succeeds only while there is a raft leader.
async fn term(client: &Client, deadline: Deadline) -> Result<u64, Failure> {
    let none = wire::Lease::default();
    let wire::AnyAnswer { header } = client
        .call_idempotent(OPERATION, wire::TIME_TO_LIVE, &none, deadline.left())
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
