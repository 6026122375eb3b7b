//! Driver: determines which etcd members are up and able to commit. It connects only to the
//! configured endpoints.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::{join, join_all, join4};
use tokio::time::{Instant, timeout};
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
use crate::servers::{MAX_SERVERS, Server, Servers, StoreHealth};
use crate::text::shorten;

pub(super) async fn health(
    client: &Client,
    commit_limit: Duration,
    within: Duration,
) -> Result<StoreHealth, Failure> {
    let (deadline, transport) = (Deadline::within(within), client.transport());
    let mut members = client.members(within).await?;
    members.retain(|member| !member.is_learner);
    members.truncate(MAX_SERVERS);
    replace_default_name(&mut members);
    let (endpoints, half) = (transport.members(), deadline.left() / 2);
    let query = |endpoint| {
        join(
            id_of(&transport, endpoint, half),
            is_slow(&transport, endpoint, commit_limit, half),
        )
    };
    let describe_alarm = |id: u64, kind: &str| match members.iter().find(|member| member.id == id) {
        Some(member) => format!("alarm:{kind} on {}", name_of(member)),
        None => format!("alarm:{kind}"),
    };
    let (answers, mut pages, addresses, alarms) = join4(
        join_all(endpoints.iter().map(query)),
        read_pages(endpoints, half),
        join_all(members.iter().map(|member| addresses_of(member, half))),
        client.alarms_with(describe_alarm, half),
    )
    .await;
    let mut up = Vec::from_iter(answers.iter().filter_map(|(id, _)| *id));
    let unresponsive = members
        .iter()
        .filter(|member| !up.contains(&member.id))
        .count();
    let ips = endpoints
        .iter()
        .map(|member| Endpoint::Http(member.base.clone()).ip());
    let responded = answers.iter().map(|(id, _)| id.is_some());
    let left_behind = left_behind(&Vec::from_iter(ips.zip(responded)), &addresses.concat());
    let mut is_sure = unresponsive <= endpoints.len() - up.len() - left_behind;
    // If more members are silent than endpoints have failed, some member is not among the
    // configured endpoints, and so was never asked. Count such a member as up if another member's
    // metrics show a connection to it.
    if !is_sure
        && !up.is_empty()
        && let Some(page) = pages.values().find(|page| page.has_leader)
    {
        up.extend(page.peers.iter().chain([&page.id]));
        is_sure = true;
    }
    let voters = members
        .iter()
        .zip(addresses)
        .map(|(member, addresses)| Server {
            name: name_of(member),
            addresses,
            is_up: Some(up.contains(&member.id)).filter(|is_up| *is_up || is_sure),
        });
    let names = |is_meant: &dyn Fn(u64) -> bool| {
        Vec::from_iter(
            members
                .iter()
                .filter(|member| is_meant(member.id))
                .map(name_of),
        )
    };
    let unseen = |what: &str, is_seen: &dyn Fn(u64) -> bool| {
        let unseen = names(&|id| up.contains(&id) && !is_seen(id)).join(", ");
        (!unseen.is_empty()).then(|| format!("no endpoint reports the {what} of {unseen}"))
    };
    let leaderless = names(&|id| pages.contains_key(&id) && !up.contains(&id));
    pages.retain(|id, _| up.contains(id));
    let raft_leader = names(&|id| pages.get(&id).is_some_and(|page| page.is_leader)).pop();
    // Returns whether a raft follower lacks a connection to another member that is up.
    //
    // The raft leader's connections need no such check. `is_slow` sends a request through each
    // follower that the leader must commit, which already tests them.
    let has_lost_a_peer = |page: &Metrics| {
        let is_lost = |peer: &u64| *peer != page.id && !page.peers.contains(peer);
        !page.is_leader && pages.keys().any(is_lost)
    };
    let peer_port = |member| Some((name_of(member), peer_url(member)?.port_or_known_default()?));
    let was_timed = |id, is_slow| answers.contains(&(Some(id), Some(is_slow)));
    let failed = endpoints
        .iter()
        .zip(&answers)
        .filter(|(_, (id, _))| id.is_none());
    Ok(StoreHealth {
        servers: Servers {
            voters: voters.collect(),
            alarms: alarms.map_err(|failure| failure.message),
        },
        raft_leader,
        leaderless,
        slow: names(&|id| was_timed(id, true)),
        disconnected: names(&|id| pages.get(&id).is_some_and(has_lost_a_peer)),
        disks_unchecked: unseen("commit latency", &|id| {
            was_timed(id, true) || was_timed(id, false)
        }),
        // In a cluster of more than two members, report the links between them as unchecked. The
        // metrics cannot prove that a link works: since etcd 3.5, an unresponsive peer is shown as
        // connected until TCP times out, which takes minutes.
        links_unchecked: (members.len() > 2)
            .then(|| "no vip-elector daemon on those machines has tested the links".to_owned()),
        peer_ports: members.iter().filter_map(peer_port).collect(),
        failed_endpoints: failed.map(|(endpoint, _)| endpoint.number).collect(),
    })
}

/// Counts the obsolete endpoints, whose address no member has any more, as after a member was
/// renumbered. Their failure to respond does not indicate that a member is down.
///
/// `endpoints` has each endpoint's IP address and whether it responded. `members` has the members'
/// peer addresses.
fn left_behind(endpoints: &[(Option<IpAddr>, bool)], members: &[IpAddr]) -> usize {
    let elsewhere = endpoints
        .iter()
        .filter(|(ip, _)| !ip.is_some_and(|ip| members.contains(&ip)));
    // `elsewhere` has the endpoints that match no member's peer address. They are not necessarily
    // obsolete: an endpoint may be a host name, or a member's separate client address. Treat them
    // as obsolete only if all of them are IP addresses that failed to respond, while some other
    // endpoint did respond.
    let is_confirmed = endpoints.iter().any(|(_, has_answered)| *has_answered)
        && elsewhere
            .clone()
            .all(|(ip, has_answered)| ip.is_some() && !has_answered);
    if is_confirmed { elsewhere.count() } else { 0 }
}

fn peer_url(member: &wire::Member) -> Option<Url> {
    member.peer_urls.iter().find_map(|url| Url::parse(url).ok())
}

/// Renames the member of a single-member etcd from `default` to the host in its client URL, because
/// messages would otherwise seem to refer to a machine called "default".
///
/// Members of a larger cluster keep their names. Daemons of all versions use those names when they
/// report on the links between members.
fn replace_default_name(members: &mut [wire::Member]) {
    if let [member] = members
        && member.name == "default"
        && let Some(url) = member
            .client_urls
            .iter()
            .find_map(|url| Url::parse(url).ok())
        && let Some(host) = url.host_str()
    {
        host.clone_into(&mut member.name);
    }
}

fn name_of(member: &wire::Member) -> String {
    match member.name.as_bytes() {
        // A member has no name if it was added but has never started.
        [] => {
            let url = peer_url(member);
            shorten(
                url.as_ref()
                    .map_or("a new member", Url::authority)
                    .as_bytes(),
            )
        }
        name => shorten(name),
    }
}

/// Returns the metrics of the endpoints that serve them, by their members' ids.
async fn read_pages(endpoints: &[Member], within: Duration) -> BTreeMap<u64, Metrics> {
    let pages = join_all(
        endpoints
            .iter()
            .map(|endpoint| timeout(within, Metrics::of(endpoint))),
    )
    .await;
    let pages = pages.into_iter().flatten().flatten();
    pages.map(|page| (page.id, page)).collect()
}

/// Tests whether commits through one etcd member are slow. Repeats a test request until one
/// completes within `limit`. Returns true if none has done so after `within`, or if the member
/// fails to answer. Returns `None` if it rejects the request.
///
/// The request lists etcd's alarms. That changes nothing, but goes through the raft log, so the
/// member responds only after its own fsync. etcd's fsync histogram is no substitute, since it
/// would not show an fsync that hangs.
async fn is_slow(
    transport: &Transport,
    endpoint: &Member,
    limit: Duration,
    within: Duration,
) -> Option<bool> {
    let body = wire::frames([&wire::Empty {}]);
    let until_quick = async {
        loop {
            let began = Instant::now();
            match transport.call(endpoint, wire::ALARMS, &body).await {
                Ok(_) if began.elapsed() <= limit => return Some(false),
                Ok(_) => {}
                // Treat a lost commit as slow.
                Err(error) => return error.is_of_member().then_some(true),
            }
        }
    };
    timeout(within, until_quick).await.unwrap_or(Some(true))
}

/// Returns the ID of the member at an endpoint; `None` if it is down or cannot reach the raft
/// leader. It uses a lease query, which needs no permission and is forwarded to the leader.
async fn id_of(transport: &Transport, endpoint: &Member, within: Duration) -> Option<u64> {
    let body = wire::frames([&wire::Lease::default()]);
    let reply = timeout(within, transport.call(endpoint, wire::TIME_TO_LIVE, &body));
    let wire::AnyAnswer { header } = decode(&reply.await.ok()?.ok()?.first).ok()?;
    Some(header?.member)
}

async fn addresses_of(member: &wire::Member, within: Duration) -> Vec<IpAddr> {
    let Some(url) = peer_url(member) else {
        return Vec::new();
    };
    let Some(host) = url.domain().map(NamedHost::of) else {
        return Vec::from_iter(Endpoint::Http(url).ip());
    };
    let found = host.addresses(&[], Deadline::within(within).at).await;
    found.iter().map(|address| address.ip()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sole_member_with_default_name_is_named_after_its_host() {
        let names = |names: &[&str]| {
            let mut members = Vec::from_iter(names.iter().map(|name| wire::Member {
                name: (*name).to_owned(),
                peer_urls: vec!["http://localhost:2380".to_owned()],
                client_urls: vec!["http://192.0.2.1:2379".to_owned()],
                ..wire::Member::default()
            }));
            replace_default_name(&mut members);
            Vec::from_iter(members.iter().map(name_of))
        };
        assert_eq!(names(&["default"]), ["192.0.2.1"]);
        assert_eq!(names(&["db1"]), ["db1"]);
        assert_eq!(names(&["default", "db2"]), ["default", "db2"]);
    }

    #[test]
    fn dead_endpoint_is_reported_as_obsolete_if_it_is_not_a_cluster_member() {
        let at = |last: u8| IpAddr::from([192, 0, 2, last]);
        let count = |endpoints: [(u8, bool); 2]| {
            let endpoints = endpoints.map(|(last, has_answered)| (Some(at(last)), has_answered));
            left_behind(&endpoints, &[at(1), at(2)])
        };
        assert_eq!(count([(1, true), (22, false)]), 1);
        assert_eq!(count([(1, true), (2, false)]), 0);
        assert_eq!(count([(11, true), (22, false)]), 0);
        assert_eq!(count([(1, false), (22, false)]), 0);
        assert_eq!(
            left_behind(&[(Some(at(1)), true), (None, false)], &[at(1)]),
            0
        );
    }
}
