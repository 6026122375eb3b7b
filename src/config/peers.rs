//! Pure: the settings for how the hosts watch one another.

use std::net::SocketAddr;
use std::time::Duration;

use super::layers::Reader;
use super::options::{PEER_INTERVAL, PEER_LISTEN, PEER_WATCH};
use super::parse::peer_address;

/// How the hosts watch one another, so that a dead leader is noticed sooner than by Consul.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peers {
    /// The UDP address on which this host listens for heartbeats. The port is never 0.
    pub listen: SocketAddr,
    /// The time from one heartbeat to the next; 10 ms to 10 s.
    pub interval: Duration,
}

/// Returns `None` if watching is turned off, or if a problem was reported.
pub(super) fn resolve(reader: &mut Reader<'_>, default: SocketAddr) -> Option<Peers> {
    let watches = reader.get(&PEER_WATCH);
    let unmet = (!watches).then_some("peer-watch on");
    let parse = |text: &str| peer_address(text, default.ip());
    let listen = reader.option_with(&PEER_LISTEN, default, parse);
    reader.record(unmet, &PEER_LISTEN, listen.as_ref());
    let interval = reader.get_unless(unmet, &PEER_INTERVAL);
    let listen = listen?.value;
    watches.then_some(Peers { listen, interval })
}
