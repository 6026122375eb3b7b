//! Pure: finds settings that work only while a group's own VIP is up, and so prevent a failover.
//!
//! These are not errors of loading: a daemon that already has such a setting must still start.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use url::Host;
use vip_store::access::Endpoint;

use super::{Config, Group, ProbeTarget};

/// A setting that connects to a VIP of a group that relies on the setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum VipDependency {
    /// The health check `option` connects to a VIP. Only the IP and port of a URL are kept, because
    /// messages are logged and published.
    Check {
        option: &'static str,
        address: SocketAddr,
    },
    /// Every endpoint of the store is a VIP of one group; `first` is the first endpoint.
    Endpoints { store: &'static str, first: IpAddr },
}

impl Config {
    /// Returns the settings that depend on a VIP. A health check may connect to the VIP of a group
    /// that does not use the check. The endpoints apply to all groups.
    ///
    /// `is_permanent` returns whether this host has an IP address even while it does not lead. It
    /// also gets the interface on which the leader adds that VIP, if the interface is known.
    pub(crate) fn vip_dependencies(
        &self,
        is_permanent: impl Fn(IpAddr, Option<&str>) -> bool,
    ) -> Vec<VipDependency> {
        let moves_with = |group: &Group, address: IpAddr| {
            let address = address.to_canonical();
            let managed = group.vips.iter().find(|vip| vip.address == address);
            (managed.is_some() || group.unmanaged.contains(&address))
                && !group.is_routed
                && !is_permanent(address, managed.map(|vip| vip.interface.as_str()))
        };
        let checks = self.groups.iter().flat_map(|group| {
            group.checks().filter_map(|check| {
                let (option, address) = (check.option(), address_of(check)?);
                moves_with(group, address.ip()).then_some(VipDependency::Check { option, address })
            })
        });
        let endpoints = self.access.endpoints.iter().map(Endpoint::ip);
        let endpoints: Vec<_> = endpoints.collect::<Option<_>>().unwrap_or_default();
        let has_all = |group: &Group| endpoints.iter().all(|ip| moves_with(group, *ip));
        let first = endpoints.first().copied();
        let first = first.filter(|_| self.groups.iter().any(|group| has_all(group)));
        let store = self.wording().title;
        checks
            .chain(first.map(|first| VipDependency::Endpoints { store, first }))
            .collect()
    }
}

impl VipDependency {
    /// Returns the setting and its consequence, as a sentence.
    pub(crate) fn what(&self) -> String {
        match self {
            Self::Check { option, address } => format!(
                "{option} checks the VIP itself ({address}), so once the VIP is down, no host can \
                 become healthy again"
            ),
            Self::Endpoints { store, first } => format!(
                "{store} is reached only through the VIP itself ({first}), so once the leader \
                 fails, no host can take over"
            ),
        }
    }

    /// Returns how to correct the setting.
    pub(crate) const fn remedy(&self) -> &'static str {
        match self {
            Self::Check { .. } => "point the check at 127.0.0.1 or the host's own IP address",
            Self::Endpoints { .. } => {
                "use the servers' own IP addresses in dcs-endpoints, or in the option that \
                 overrides it"
            }
        }
    }
}

impl fmt::Display for VipDependency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; {}", self.what(), self.remedy())
    }
}

/// Returns the IP address and port that a health check connects to, if the check names them.
fn address_of(check: &ProbeTarget) -> Option<SocketAddr> {
    match check {
        ProbeTarget::Url(url) => match (url.host()?, url.port_or_known_default()?) {
            (Host::Ipv4(host), port) => Some((host, port).into()),
            (Host::Ipv6(host), port) => Some((host, port).into()),
            (Host::Domain(_), _) => None,
        },
        ProbeTarget::Port(address) => Some(*address),
        ProbeTarget::Command(_)
        | ProbeTarget::Unit(_)
        | ProbeTarget::LocalPort(_)
        | ProbeTarget::Interface(_)
        | ProbeTarget::All(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crate::config::{Sources, load};

    const VIP: &str = "ip: 192.0.2.10\ninterface: eth0\ntrigger-key: web\ntrigger-value: a\n";

    /// Returns the dependencies in the config file `VIP` + `more`, in the given `mode`.
    fn found(mode: &str, more: &str, is_permanent: bool) -> Vec<super::VipDependency> {
        let words = format!("vip-elector {mode} --config=/v.yml");
        let cli = crate::cli::parse(words.split_whitespace().map(Into::into)).unwrap();
        let read = |_: &Path| Ok(format!("{VIP}{more}").into_bytes());
        let config = load(&cli.flags, &Sources::of_files(&read)).unwrap();
        config.vip_dependencies(|_, _| is_permanent)
    }

    #[test]
    fn message_quotes_only_ip_and_port_of_url() {
        let more = "dcs-type: consul\nvip-elector: {health-url: 'http://192.0.2.10/SECRET'}";
        let text = found("--manage-vip", more, false)[0].to_string();
        assert!(text.contains("(192.0.2.10:80)"), "{text}");
        assert!(!text.contains("SECRET"), "{text}");
    }

    #[test]
    fn checks_and_endpoints_at_own_vip_are_found_unless_vip_is_permanent() {
        let count = |mode, more: &str, is_permanent| found(mode, more, is_permanent).len();
        for store in ["consul", "etcd"] {
            for (endpoints, own, expected) in [
                ("http://192.0.2.10:1", "", 1),
                ("http://192.0.2.10:1, http://192.0.2.10:2", "", 1),
                ("http://192.0.2.10:1, http://192.0.2.11:1", "", 0),
                ("http://192.0.2.10:1, http://store:1", "", 0),
                ("http://192.0.2.20:1", "", 0),
                ("http://store:1", "health-port: '192.0.2.10:80'", 1),
                ("http://store:1", "health-url: 'http://192.0.2.10/x'", 1),
                ("http://store:1", "health-port: '192.0.2.20:80'", 0),
                ("http://store:1", "health-port: 80", 0),
            ] {
                let more = format!(
                    "dcs-type: {store}\ndcs-endpoints: [{endpoints}]\nvip-elector: {{{own}}}\n"
                );
                for mode in ["--manage-vip", "", "follow"] {
                    assert_eq!(count(mode, &more, false), expected, "{mode} {more}");
                    assert_eq!(count(mode, &more, true), 0, "{mode} {more}");
                }
                let routed = format!("manager-type: hetzner\n{more}");
                assert_eq!(count("", &routed, false), 0, "{more}");
            }
        }
    }
}
