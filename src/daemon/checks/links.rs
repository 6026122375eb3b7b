//! Applier: tests whether this machine's etcd member can reach each of the other members.
//!
//! A working cluster does not prove that. Raft followers talk to each other only after they lose
//! their leader, so commits succeed even if the link between two followers is broken.
//!
//! The test uses only port probes and the kernel's TCP state, because etcd's own counters differ
//! between minor versions.
//!
//! A firewall may log these probes of the other members' peer ports.

use std::net::{IpAddr, SocketAddr};

use futures_util::future::join_all;
use tokio::task::spawn_blocking;
use vip_netlink::connections::retransmissions;
use vip_store::servers::{Server, StoreHealth};

use super::port_probe::probe_port;
use crate::interfaces::tcp_socket;
use crate::status::verdict::links::{Link, Links};

/// A TCP connection is considered stuck after this many retransmissions, because its backoff then
/// exceeds the duration of a raft election.
const STUCK_AFTER: u8 = 3;

pub(super) async fn try_all(health: &StoreHealth, own: &Server) -> Links {
    let Some(own_port) = health.peer_ports.get(&own.name).copied() else {
        return Links::new();
    };
    // Also check etcd's existing connections. After a link is repaired, new connections work at
    // once, but TCP retries the old ones up to 2 minutes apart.
    let listed = spawn_blocking(move || retransmissions(own_port)).await;
    let mut stuck = listed.ok().and_then(Result::ok).unwrap_or_default();
    stuck.retain(|(_, count)| *count >= STUCK_AFTER);
    let stuck = Vec::from_iter(stuck.into_iter().map(|(peer, _)| peer));
    let others = Vec::from_iter(health.servers.voters.iter().filter(|other| *other != own));
    let links = join_all(others.iter().map(|other| try_one(health, other, &stuck))).await;
    let named = others.into_iter().zip(links);
    named
        .filter_map(|(other, link)| Some((other.name.clone(), link?)))
        .collect()
}

async fn try_one(health: &StoreHealth, other: &Server, stuck: &[IpAddr]) -> Option<Link> {
    if !other.is_up? {
        return Some(Link::Unreached);
    }
    let port = health
        .peer_ports
        .get(&other.name)
        .copied()
        .filter(|_| !other.addresses.is_empty())?;
    let knocks = other.addresses.iter().map(|address| {
        let peer = SocketAddr::new(*address, port);
        probe_port(peer, move || tcp_socket(peer, |_| None))
    });
    let is_open = join_all(knocks).await.contains(&Ok(()));
    let is_stuck = other
        .addresses
        .iter()
        .any(|address| stuck.contains(address));
    Some(match (is_open, is_stuck) {
        (true, false) => Link::Open,
        (true, true) => Link::Stuck,
        (false, _) => Link::Closed,
    })
}
