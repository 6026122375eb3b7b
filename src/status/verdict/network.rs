//! Pure: determines from the hosts' network reports whether clients can reach the leader, and could
//! reach a standby.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};
use vip_core::vip::leader_watch::Answerer;

use super::kind::Kind;
use super::value::State::Unknown;
use super::value::{Reason, Verdict};

/// The advice while a network check has no result yet. If a real fault prevents the result, the
/// verdict lists that fault separately.
pub(super) const WAIT: &str =
    "this is normal just after a start or a leader change; check again in a few seconds";

/// The results of a host's latest checks of the VIP's network.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub(crate) struct NetworkReport {
    /// The MAC addresses from which the host would reply for a VIP.
    pub(crate) macs: Vec<String>,
    pub(crate) address: Option<IpAddr>,
    pub(crate) service_port: Option<u16>,
    /// True if `service_port` was inferred from the health check, because the option `service-port`
    /// is not set. Such a port is probed only at the hosts' own addresses, never at the VIP.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_health_port: bool,
    /// Whether the service appears to listen at `address` and `service_port`. False if even the
    /// host's own connection is refused.
    pub(crate) listens: bool,
    /// The results of this host's attempts to connect to the service port on the other hosts, by
    /// host name. `Some(false)` suggests that a firewall blocks the port, and `None` means that the
    /// attempt was inconclusive.
    pub(crate) passes: BTreeMap<String, Option<bool>>,
    /// What kind of machine replies to this standby's probes of the leader's VIP.
    #[serde(with = "AnswererName")]
    pub(crate) answered_by: Answerer,
    /// Whether this host is still waiting for the first reply to its probes of a leader's VIP. A
    /// reply for any group on the same interface ends the wait. False if the host cannot send
    /// probes.
    pub(crate) awaits_answer: bool,
    /// Whether any other machine on the VIP's network replies to this leader. `None` if the test
    /// was inconclusive or was not run. The leader runs it only while no standby gets replies from
    /// the VIP.
    pub(crate) reaches_neighbour: Option<bool>,
    /// Whether a firewall appears to block this host's service port. The evidence is that
    /// connections work in one direction only: from this host to another host's service port, but
    /// not from that host to ours.
    pub(crate) is_closed: bool,
    /// The VIPs that this host does not add because other machines use them, each with that
    /// machine's MAC address.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) duplicates: Vec<(IpAddr, [u8; 6])>,
}

/// The serialized form of an [`Answerer`].
#[derive(Serialize, Deserialize)]
#[serde(remote = "Answerer", rename_all = "kebab-case")]
enum AnswererName {
    #[serde(rename = "nobody")]
    NoMachine,
    #[serde(rename = "anybody")]
    UnknownHost,
    Host,
}

impl NetworkReport {
    /// Returns the report of a host that has not run its first network check yet.
    pub(crate) fn pending() -> Self {
        Self {
            awaits_answer: true,
            ..Self::default()
        }
    }

    /// Returns the host's Ethernet addresses, skipping any that do not parse.
    pub(crate) fn macs(&self) -> impl Iterator<Item = [u8; 6]> {
        self.macs.iter().filter_map(|text| {
            let bytes = text
                .split(':')
                .map(|byte| u8::from_str_radix(byte, 16).ok());
            bytes.collect::<Option<Vec<_>>>()?.try_into().ok()
        })
    }

    pub(crate) fn passes_to(&self, host: &str) -> Option<bool> {
        *self.passes.get(host)?
    }

    pub(crate) fn service(&self) -> Option<SocketAddr> {
        Some(SocketAddr::new(self.address?, self.service_port?))
    }
}

/// Adds to the verdict the network checks between a standby and its leader that are pending or
/// inconclusive. Checks that have failed are reported by the hosts themselves.
pub(super) fn evaluate(
    (standby, of_standby): (&str, &NetworkReport),
    (leader, of_leader): (&str, Option<&NetworkReport>),
    verdict: &mut Verdict,
) {
    if of_standby.awaits_answer {
        return verdict.push(awaits_answer(standby));
    }
    verdict.unchecked.extend(match of_standby.answered_by {
        Answerer::NoMachine => Some(format!("whether {standby} can reach the VIP")),
        Answerer::UnknownHost => Some(format!(
            "whether the responses from the VIP come from {leader}"
        )),
        Answerer::Host => None,
    });
    verdict.unchecked.extend(
        of_standby
            .is_health_port
            .then(|| "firewall rules that block only the VIP (service-port is not set)".to_owned()),
    );
    let directions = [
        of_standby.passes_to(leader),
        of_leader.and_then(|report| report.passes_to(standby)),
    ];
    // The leader tests whether it can connect to the standby's service port. The result is still
    // pending in two cases:
    //
    // - The leader has not tried yet.
    // - The leader has failed to connect, but the standby does not know that yet. Once the standby
    //   reads the leader's report, it will set `is_closed` and report the firewall problem itself.
    let is_pending = of_leader.is_some_and(|report| !report.passes.contains_key(standby))
        || of_standby.listens && directions == [Some(true), Some(false)] && !of_standby.is_closed;
    if of_standby.service_port.is_none() {
        let what = "firewalls (neither health-port nor service-port is set)";
        verdict.unchecked.push(what.to_owned());
    } else if is_pending {
        let what = format!("{leader} has not reached the service port on {standby} yet");
        verdict.push(Unknown.because(Kind::NotChecked, what, WAIT));
    } else if directions != [Some(true); 2] {
        let what = format!("the firewalls of {leader} and {standby}");
        verdict.unchecked.push(what);
    }
}

/// Returns the verdict entry that says that `standby` has had no reply from the VIP yet, so that
/// its network checks are still pending.
pub(super) fn awaits_answer(standby: &str) -> Reason {
    let what = format!("{standby} has had no response from the VIP yet");
    Unknown.because(Kind::NotChecked, what, WAIT)
}
