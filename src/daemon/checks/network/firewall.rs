//! Applier: detects a host whose firewall blocks the service's TCP port.
//!
//! One failed probe does not prove a fault. A standby is probed at its own IP address, and a
//! correct firewall may allow only traffic to the VIP or from clients. But such a rule would block
//! probes in both directions. So the leader and each standby probe each other, and we report a
//! blocked port only if just one direction fails.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::net::TcpSocket;
use tokio::time::sleep;
use vip_netlink::is_covered;

use crate::config::ProbeTarget;
use crate::daemon::checks::port_probe::{REPLY_TIMEOUT, probe_port};
use crate::interfaces::tcp_socket;
use crate::status::verdict::network::NetworkReport;

/// The maximum number of concurrent port probes.
const AT_ONCE: usize = 8;

/// How long this host's service port stays reported as blocked after probes stop confirming that.
/// If they stopped because the probing host died, that host has left the group within this time,
/// and the finding is then kept.
const SUSPECTED_FOR: Duration = Duration::from_secs(16);

type PortProbeResults = BTreeMap<SocketAddr, Result<(), ErrorKind>>;
type Others = BTreeMap<String, NetworkReport>;

/// Tracks whether this host's service port appears to be blocked by its firewall. The finding
/// persists while no other host is left to probe the port.
#[derive(Default)]
pub(super) struct Suspicion {
    left: Duration,
}

impl Suspicion {
    /// Updates the state with the latest probe results, and returns whether this host's service
    /// port is considered closed. `host` is this host's name.
    pub(super) fn update(
        &mut self,
        host: &str,
        own: &NetworkReport,
        others: &Others,
        since_last: Duration,
    ) -> bool {
        let both_ways = others
            .iter()
            .map(|(name, other)| (other.passes_to(host), own.passes_to(name)));
        if own.service_port.is_none() || both_ways.clone().any(|(to_us, _)| to_us == Some(true)) {
            self.left = Duration::ZERO;
        } else if own.listens
            && both_ways
                .clone()
                .any(|ways| ways == (Some(false), Some(true)))
        {
            self.left = SUSPECTED_FOR;
        } else if !others.is_empty() {
            self.left = self.left.saturating_sub(since_last);
        }
        !self.left.is_zero()
    }
}

/// Returns the first local TCP port that the health check connects to, if any.
pub(super) fn port_of(check: &ProbeTarget) -> Option<u16> {
    match check {
        ProbeTarget::LocalPort(port) => Some(*port),
        ProbeTarget::Port(address) => address.ip().is_loopback().then_some(address.port()),
        ProbeTarget::All(checks) => checks.iter().find_map(port_of),
        ProbeTarget::Url(_)
        | ProbeTarget::Command(_)
        | ProbeTarget::Unit(_)
        | ProbeTarget::Interface(_) => None,
    }
}

/// Returns the service addresses to probe: those of the other hosts, and this host's own. Hosts
/// that report a different service port than ours are skipped, so that a forged report in the store
/// cannot make us probe an arbitrary port.
pub(super) fn services(own: &NetworkReport, others: &Others) -> impl Iterator<Item = SocketAddr> {
    let alike = others
        .values()
        .filter(|other| other.service_port == own.service_port);
    alike.flat_map(|other| other.service().into_iter().chain(own.service()))
}

pub(super) async fn probe_ports(services: BTreeSet<SocketAddr>) -> PortProbeResults {
    let one = |service| async move { (service, probe_port(service, || socket_for(service)).await) };
    let knocks = stream::iter(services).map(one).buffer_unordered(AT_ONCE);
    // Drop the probes that do not finish in time, so that they do not delay the other network
    // checks.
    knocks.take_until(sleep(2 * REPLY_TIMEOUT)).collect().await
}

pub(super) fn record(own: &mut NetworkReport, others: &Others, knocks: &PortProbeResults) {
    let result = |host: &NetworkReport| knocks.get(&host.service()?).copied();
    own.listens = result(own).is_some_and(|result| result != Err(ErrorKind::ConnectionRefused));
    for (name, other) in others {
        let passes = match result(other) {
            Some(Ok(())) => Some(true),
            Some(Err(ErrorKind::TimedOut | ErrorKind::HostUnreachable)) => Some(false),
            // A refused connection implies a firewall only if the service is listening, because the
            // kernel also refuses connections to an unused port.
            Some(Err(ErrorKind::ConnectionRefused)) if other.listens => Some(false),
            Some(Err(_)) | None => None,
        };
        own.passes.insert(name.clone(), passes);
    }
}

fn socket_for(service: SocketAddr) -> io::Result<TcpSocket> {
    tcp_socket(service, |tables| {
        let near = tables
            .links()
            .filter(|link| is_covered(service.ip(), tables.networks(link.index)));
        // If the network exists both inside and outside a VRF, prefer the interface outside.
        near.min_by_key(|link| link.table)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn firewall_warning_persists_after_the_host_that_detected_the_blocked_port_goes_away() {
        let report = |host: &str, passes| NetworkReport {
            service_port: Some(80),
            listens: true,
            passes: [(host.to_owned(), Some(passes))].into(),
            ..NetworkReport::default()
        };
        let mut suspicion = Suspicion::default();
        let mut observe = |to_us: Option<bool>, to_other| {
            let others =
                Others::from_iter(to_us.map(|passes| ("b".to_owned(), report("a", passes))));
            suspicion.update("a", &report("b", to_other), &others, SUSPECTED_FOR / 8)
        };
        assert!(!observe(Some(false), false) && !observe(Some(true), false));
        assert!(observe(Some(false), true) && !observe(Some(true), true));
        assert!(observe(Some(false), true) && (0..100).all(|_| observe(None, false)));
        assert!((0..8).any(|_| !observe(Some(false), false)));
    }
}
