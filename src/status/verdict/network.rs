//! Pure: whether clients reach the leader, and would reach a standby, by what the hosts see on their network.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};
use vip_core::vip::leader_watch::Answerer;

use super::kind::Kind;
use super::value::State::Unknown;
use super::value::{Reason, Verdict};

/// The remedy while a proof is pending. A fault that blocks the proof is reported as a separate reason.
pub(super) const WAIT: &str =
    "that is normal for some seconds after a move or a start, so ask again";

/// What a host saw on its network when it last checked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", default)]
pub(crate) struct NetworkReport {
    /// The Ethernet addresses from which the host would answer for a virtual IP.
    pub(crate) macs: Vec<String>,
    pub(crate) address: Option<IpAddr>,
    pub(crate) service_port: Option<u16>,
    /// Whether `service_port` is only the port of the health check, which is never tried at the virtual IP.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_health_port: bool,
    /// False if even the host itself is refused at `address` and `service_port`.
    pub(crate) listens: bool,
    /// Whether this host gets through each other host's firewall to the service port; `None` if the attempt was inconclusive.
    pub(crate) passes: BTreeMap<String, Option<bool>>,
    /// Who answers this standby for the leader's address.
    #[serde(with = "AnswererName")]
    pub(crate) answered_by: Answerer,
    /// Whether this host can probe the network, but no leader's address has answered yet. One answer proves the interface for all groups.
    pub(crate) awaits_answer: bool,
    /// Whether any machine answers this leader. The leader asks only while no standby gets an answer from it.
    pub(crate) reaches_neighbour: Option<bool>,
    /// Whether this host's service port is closed to another host whose own service port is open.
    pub(crate) is_closed: bool,
    /// The addresses that it leaves to other machines, with their MACs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) duplicates: Vec<(IpAddr, [u8; 6])>,
}

/// How a report names an [`Answerer`].
#[derive(Serialize, Deserialize)]
#[serde(remote = "Answerer", rename_all = "kebab-case")]
enum AnswererName {
    Nobody,
    Anybody,
    Host,
}

impl NetworkReport {
    /// Returns the report of a host before its first look.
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

/// Adds what a standby and its leader have not proven of each other. A silence is a reason in their own reports.
pub(super) fn judge(
    (standby, of_standby): (&str, &NetworkReport),
    (leader, of_leader): (&str, Option<&NetworkReport>),
    verdict: &mut Verdict,
) {
    if of_standby.awaits_answer {
        return verdict.push(awaits_answer(standby));
    }
    verdict.unchecked.extend(match of_standby.answered_by {
        Answerer::Nobody => Some(format!("whether the address answers {standby}")),
        Answerer::Anybody => Some(format!(
            "whether it is {leader} that answers for the address"
        )),
        Answerer::Host => None,
    });
    verdict.unchecked.extend(of_standby.is_health_port.then(|| {
        "a firewall rule that closes only the virtual IP, for lack of a service-port".to_owned()
    }));
    let ways = [
        of_standby.passes_to(leader),
        of_leader.and_then(|report| report.passes_to(standby)),
    ];
    // The standby itself says that its port is closed, once it has read the leader's report.
    let is_pending = of_leader.is_some_and(|report| !report.passes.contains_key(standby))
        || of_standby.listens && ways == [Some(true), Some(false)] && !of_standby.is_closed;
    if of_standby.service_port.is_none() {
        let what = "firewalls, for lack of a health-port or service-port";
        verdict.unchecked.push(what.to_owned());
    } else if is_pending {
        let what = format!("{leader} has not reached the service's port on {standby} yet");
        verdict.push(Unknown.because(Kind::NotChecked, what, WAIT));
    } else if ways != [Some(true); 2] {
        let what = format!("the firewalls of {leader} and {standby}");
        verdict.unchecked.push(what);
    }
}

/// Returns the reason for a standby whose probes of the VIP have had no reply yet.
pub(super) fn awaits_answer(standby: &str) -> Reason {
    let what = format!("{standby} has had no answer from the address yet");
    Unknown.because(Kind::NotChecked, what, WAIT)
}
