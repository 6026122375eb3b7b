//! Pure: the variations of a correctly configured test cluster: its networks, firewall and service.

use std::fmt;
use std::time::Duration;

/// The network layout and service of a test cluster.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Layout {
    pub(crate) networks: Networks,
    /// Whether every machine drops the ICMP that it receives.
    pub(crate) drops_icmp: bool,
    /// Whether the clients' network has a gateway.
    pub(crate) has_gateway: bool,
    pub(crate) service: Service,
}

/// Where etcd and the heartbeats run.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Networks {
    /// On the clients' network.
    One,
    /// On a second network.
    Two,
    /// On a second network, which is the witness's only one.
    WitnessApart,
}

/// The service that the client uses through the VIP.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Service {
    /// A UDP echo service without a health check. The client sends a request at this interval.
    Datagrams(Duration),
    /// A TCP service that runs on both hosts, with a `health-port` check.
    Checked,
    /// A TCP service that `on-leader` starts. It has no check, because a standby would fail that.
    StartedByHook,
}

/// The current role of a machine in the cluster.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Role {
    Leader,
    Standby,
    Witness,
}

impl Layout {
    /// One network without a gateway or a firewall.
    pub(crate) fn plain(service: Service) -> Self {
        Self {
            networks: Networks::One,
            drops_icmp: false,
            has_gateway: false,
            service,
        }
    }
}

impl fmt::Display for Layout {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = [
            Some(match self.networks {
                Networks::One => "one network",
                Networks::Two => "two networks",
                Networks::WitnessApart => "two networks, witness apart",
            }),
            self.drops_icmp.then_some("no ICMP"),
            self.has_gateway.then_some("gateway"),
            (self.service == Service::StartedByHook).then_some("on-leader"),
        ];
        out.write_str(&Vec::from_iter(words.into_iter().flatten()).join(", "))
    }
}

impl fmt::Display for Role {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&format!("{self:?}").to_lowercase())
    }
}
