//! Pure: the settings for how the hosts watch one another.

use std::net::SocketAddr;
use std::time::Duration;

use super::describe::Lines;
use super::layers::ConfigLayers;
use super::options::{PEER_INTERVAL, PEER_LISTEN, PEER_WATCH};
use super::parse::peer_address;
use super::report::Findings;
use super::resolver::Reader;

/// How the hosts watch one another, so that a dead leader is noticed sooner than by Consul.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peers {
    /// The UDP address on which this host listens for heartbeats. The port is never 0.
    pub listen: SocketAddr,
    /// The time from one heartbeat to the next; 10 ms to 10 s.
    pub interval: Duration,
}

/// Returns `None` if watching is turned off, or if a problem was reported.
pub(super) fn resolve(
    layers: &ConfigLayers<'_>,
    default: SocketAddr,
    findings: &mut Findings,
    lines: &mut Lines,
) -> Option<Peers> {
    let mut reader = Reader::new(layers, findings, lines);
    let watches = reader.get(&PEER_WATCH);
    let mut reader = reader.only_if(watches, "peer-watch on");
    let parse = |text: &str| peer_address(text, default.ip());
    let listen = reader.resolver.option_with(&PEER_LISTEN, default, parse);
    reader.record(&PEER_LISTEN, listen.as_ref());
    let interval = reader.get(&PEER_INTERVAL);
    let listen = listen?.value;
    watches.then_some(Peers { listen, interval })
}
