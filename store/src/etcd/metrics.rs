//! Driver: reads an etcd member's state from its `/metrics` page, which any client that can connect
//! may fetch.

use std::net::IpAddr;

use reqwest::Response;

use super::member::Member;
use crate::names::NamedHost;
use crate::pool;
use crate::text::shorten;

/// How much of the metrics page is read, in bytes. The page is sorted by name, and the `etcd_*`
/// metrics take only a tenth of this limit.
const MAX_PAGE: usize = 1 << 20;

pub(super) struct Metrics {
    pub(super) id: u64,
    pub(super) version: String,
    pub(super) has_leader: bool,
    pub(super) is_leader: bool,
    /// The IDs of the other members that this member is connected to.
    pub(super) peers: Vec<u64>,
    /// The IP address that served the metrics page.
    pub(super) from: Option<IpAddr>,
}

impl Metrics {
    /// Fetches and parses a member's metrics; `None` if that fails. The caller must apply a
    /// timeout.
    pub(super) async fn of(member: &Member) -> Option<Self> {
        let (mut answer, mut text) = (page(member).await?, Vec::new());
        while text.len() < MAX_PAGE
            && let Some(chunk) = answer.chunk().await.ok()?
        {
            text.extend_from_slice(&chunk);
        }
        let from = answer.remote_addr().map(|address| address.ip());
        Self::parse(&String::from_utf8_lossy(&text), from)
    }

    fn parse(page: &str, from: Option<IpAddr>) -> Option<Self> {
        let after = |start: &str| page.lines().find_map(|line| line.strip_prefix(start));
        let label = |start| Some(after(start)?.split_once('"')?.0);
        Some(Self {
            id: u64::from_str_radix(label("etcd_server_id{server_id=\"")?, 16).ok()?,
            version: shorten(label("etcd_server_version{server_version=\"")?.as_bytes()),
            has_leader: after("etcd_server_has_leader ")? == "1",
            is_leader: after("etcd_server_is_leader ")? == "1",
            peers: page.lines().filter_map(active_peer).collect(),
            from,
        })
    }
}

/// Parses a line of the metric `etcd_network_active_peers`, and returns the peer's ID if it is
/// connected. Any positive value means connected: a member that has joined a running cluster
/// reports 2 instead of 1 until it restarts.
fn active_peer(line: &str) -> Option<u64> {
    let (labels, count) = line
        .strip_prefix("etcd_network_active_peers{")?
        .split_once("\"} ")?;
    let peer = u64::from_str_radix(labels.split_once("Remote=\"")?.1, 16).ok()?;
    (count.parse::<u32>().ok()? > 0).then_some(peer)
}

async fn page(member: &Member) -> Option<Response> {
    let url = member.base.join("/metrics").ok()?;
    if url.scheme() == "https" {
        return member.pool.connections().client.get(url).send().await.ok();
    }
    // Use HTTP/1.1, because without TLS etcd treats all HTTP/2 traffic as gRPC.
    let mut plain = pool::builder(None);
    if let Some(name) = url.domain() {
        plain = plain.dns_resolver(NamedHost::of(name));
    }
    plain.build().ok()?.get(url).send().await.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The metrics pages are synthetic, with values taken from the source code of these etcd
    /// versions.
    #[test]
    fn connected_peers_are_parsed_from_metrics_of_each_etcd_version() {
        for (version, heartbeat) in [("3.5.16", 60), ("3.6.14", 40), ("3.7.1", 4)] {
            let page = format!(
                r#"etcd_network_active_peers{{Local="a",Remote="b"}} 0
etcd_network_active_peers{{Local="a",Remote="c"}} 1
etcd_network_active_peers{{Local="a",Remote="d"}} 2
etcd_network_peer_received_bytes_total{{From="0"}} {heartbeat}
etcd_server_has_leader 1
etcd_server_id{{server_id="a"}} 1
etcd_server_is_leader 0
etcd_server_version{{server_version="{version}"}} 1
"#
            );
            assert_eq!(Metrics::parse(&page, None).unwrap().peers, [0xc, 0xd]);
        }
    }
}
