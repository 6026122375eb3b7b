//! Pure: the settings for how the hosts watch one another.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use super::describe::Lines;
use super::layers::ConfigLayers;
use super::options::{PEER_INTERVAL, PEER_LISTEN, PEER_WATCH};
use super::report::{Fault, Findings};
use super::resolver::{Resolver, Time, socket_address, time_within};

/// How the hosts watch one another, so that a dead leader is noticed sooner than by Consul.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peers {
    /// The UDP address on which this host listens for heartbeats. The port is never 0.
    pub listen: SocketAddr,
    /// The time from one heartbeat to the next; 10 ms to 10 s.
    pub interval: Duration,
}

pub(super) const LISTEN: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 8547);
const INTERVAL: Duration = Duration::from_millis(50);
const LEAST_INTERVAL: Duration = Duration::from_millis(10);
const MAX_INTERVAL: Duration = Duration::from_secs(10);

/// Returns `None` if watching is turned off, or if a problem was reported.
pub(super) fn resolve(
    layers: &ConfigLayers<'_>,
    default: SocketAddr,
    findings: &mut Findings,
    lines: &mut Lines,
) -> Option<Peers> {
    let mut resolver = Resolver { layers, findings };
    let watch = resolver.choice(&PEER_WATCH, true);
    let listen = resolver.option(&PEER_LISTEN, default, |text| {
        listen_address(text, default.ip())
    });
    let interval = resolver.option(
        &PEER_INTERVAL,
        Time::default(INTERVAL),
        time_within(LEAST_INTERVAL..=MAX_INTERVAL),
    );
    lines.add_choice(&PEER_WATCH, watch.as_ref());
    if !watch.is_some_and(|watch| watch.value) {
        let without = "peer-watch on";
        resolver.warn_without_effect(PEER_LISTEN.name, listen.as_ref(), without);
        resolver.warn_without_effect(PEER_INTERVAL.name, interval.as_ref(), without);
        return None;
    }
    lines.add(PEER_LISTEN.name, listen.as_ref(), SocketAddr::to_string);
    lines.add(PEER_INTERVAL.name, interval.as_ref(), Time::show);
    Some(Peers {
        listen: listen?.value,
        interval: interval?.value.duration,
    })
}

fn listen_address(text: &str, usual: IpAddr) -> Result<SocketAddr, Fault> {
    socket_address(text, usual)
        .filter(|it| !it.ip().is_multicast())
        .ok_or(Fault::PeerListen)
}
