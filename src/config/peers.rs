//! Pure: the settings for UDP heartbeats between the hosts.

use std::net::SocketAddr;
use std::time::Duration;

use super::layers::Reader;
use super::options::{PEER_INTERVAL, PEER_LISTEN, PEER_WATCH};
use super::parse::peer_address;

/// The settings for heartbeats, by which the hosts detect a dead leader sooner than the store does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peers {
    /// The UDP address on which this host listens for heartbeats. The port is never 0.
    pub listen: SocketAddr,
    /// The time from one heartbeat to the next; 10 ms to 10 s.
    pub interval: Duration,
}

/// Reads the heartbeat settings. Returns `None` if `peer-watch` is off or a problem was reported.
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
