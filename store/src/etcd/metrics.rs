//! Driver: what a member says about itself at `/metrics`, which it serves to every client that may connect.

use std::collections::BTreeMap;
use std::net::IpAddr;

use reqwest::Response;

use super::member::Member;
use crate::names::NamedHost;
use crate::pool;
use crate::text::shorten;

/// How much of the page is read, in bytes. It is sorted by name, and etcd's own lines take a tenth of this.
const MAX_PAGE: usize = 1 << 20;

pub(super) struct Metrics {
    pub(super) id: u64,
    pub(super) version: String,
    pub(super) has_leader: bool,
    pub(super) is_leader: bool,
    /// The other members to which it is connected.
    pub(super) peers: Vec<u64>,
    /// When its process began, which is when the counters did.
    pub(super) started: String,
    /// The bytes that it has sent to each other member.
    pub(super) sent: BTreeMap<u64, f64>,
    /// The bytes of the link heartbeats that it has received. They name no sender.
    pub(super) heard: f64,
    /// The address that has answered.
    pub(super) from: Option<IpAddr>,
}

impl Metrics {
    /// Returns `None` if the endpoint serves no such page. The caller limits the time.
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
            started: shorten(
                after("process_start_time_seconds ")
                    .unwrap_or_default()
                    .as_bytes(),
            ),
            sent: page.lines().filter_map(sent_to_peer).collect(),
            heard: after("etcd_network_peer_received_bytes_total{From=\"0\"} ")
                .and_then(|bytes| bytes.parse().ok())
                .unwrap_or_default(),
            from,
        })
    }
}

fn active_peer(line: &str) -> Option<u64> {
    let labels = line
        .strip_prefix("etcd_network_active_peers{")?
        .strip_suffix("\"} 1")?;
    u64::from_str_radix(labels.split_once("Remote=\"")?.1, 16).ok()
}

fn sent_to_peer(line: &str) -> Option<(u64, f64)> {
    let (peer, bytes) = line
        .strip_prefix("etcd_network_peer_sent_bytes_total{To=\"")?
        .split_once("\"} ")?;
    Some((u64::from_str_radix(peer, 16).ok()?, bytes.parse().ok()?))
}

async fn page(member: &Member) -> Option<Response> {
    let url = member.base.join("/metrics").ok()?;
    if url.scheme() == "https" {
        return member.pool.connections().client.get(url).send().await.ok();
    }
    // Without TLS, etcd takes all of HTTP/2 for gRPC.
    let mut plain = pool::builder(None);
    if let Some(name) = url.domain() {
        plain = plain.dns_resolver(NamedHost::of(name));
    }
    plain.build().ok()?.get(url).send().await.ok()
}
