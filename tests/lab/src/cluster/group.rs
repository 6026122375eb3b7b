//! Pure: the groups of a cluster, each with a trigger key and a VIP.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use super::{AGENT_PORT, LOCAL_URL, SharedFile, Store};

/// The subdirectory of a host's directory that has one config file per group, in a cluster with
/// several groups.
pub(super) const GROUPS: &str = "groups";

/// The common prefix of the trigger keys in a cluster with several groups.
const KEY_PREFIX: &str = "service/vip/";

/// A trigger key and the VIP that its leader holds. A group is the same on every host.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Group {
    key: String,
    address: IpAddr,
    prefix: u8,
    file: String,
}

impl Group {
    /// Returns the group of a cluster that has only one.
    pub(super) fn only(address: IpAddr, key: &str) -> Self {
        Self {
            key: key.to_owned(),
            address,
            prefix: if address.is_ipv4() { 24 } else { 64 },
            file: "vip-manager.yml".to_owned(),
        }
    }

    /// Returns group `number` (starting at 1) of a cluster with several groups.
    ///
    /// Even numbers up to 1000 get an IPv6 VIP, and all others an IPv4 VIP. The limit exists
    /// because the kernel, which all hosts share, cannot refresh the lifetimes of thousands of IPv6
    /// addresses in time.
    pub fn numbered(number: u16) -> Self {
        let [high, low] = number.to_be_bytes();
        let v4 = Ipv4Addr::new(10, 77, 0x80 | high, low);
        let v6 = Ipv6Addr::new(0xfd00, 0x77, 0, 0, 0, 0, 1, number);
        let (address, prefix) = if number % 2 == 1 || number > 1000 {
            (v4.into(), 32)
        } else {
            (v6.into(), 128)
        };
        Self {
            key: format!("{KEY_PREFIX}{number:04}"),
            address,
            prefix,
            file: format!("{GROUPS}/{number:04}.yml"),
        }
    }

    /// Returns group `number` (starting at 1) of a cluster whose groups are in one [`SharedFile`].
    pub fn entry(number: u16) -> Self {
        Self {
            key: format!("{KEY_PREFIX}g{number}"),
            file: SharedFile::NAME.to_owned(),
            ..Self::numbered(number)
        }
    }

    /// Returns the last part of the trigger key, which is also the name of the group's entry.
    pub fn name(&self) -> &str {
        self.key.rsplit('/').next().unwrap_or_default()
    }

    /// Returns a URL below [`LOCAL_URL`] that the lab can make fail for this group alone. It also
    /// fails whenever `LOCAL_URL` does.
    pub fn health_url(&self) -> String {
        format!("{LOCAL_URL}/{}", self.name())
    }

    pub(super) fn address_with_prefix(&self) -> String {
        format!("{}/{}", self.address, self.prefix)
    }

    /// Returns the group's trigger key.
    pub fn key(&self) -> &str {
        &self.key
    }

    /// Returns the group's VIP.
    pub fn address(&self) -> IpAddr {
        self.address
    }

    /// Returns the path of the group's configuration file, relative to a host's directory.
    pub fn file(&self) -> &str {
        &self.file
    }

    /// Returns the group's config file for a host with a Consul agent. Both the daemon and
    /// vip-manager 1.0 or later can read it.
    pub fn yaml(&self, host: &str) -> String {
        let agent = SocketAddr::from((Ipv4Addr::LOCALHOST, AGENT_PORT));
        self.yaml_on(Store::Consul, &[agent], host)
    }

    /// Returns the group's config file for the given store and endpoints.
    pub(super) fn yaml_on(&self, store: Store, endpoints: &[SocketAddr], host: &str) -> String {
        let machine = machine_yaml(store, endpoints, host);
        let Self {
            key,
            address,
            prefix,
            file: _,
        } = self;
        format!(
            "ip: {address}\nnetmask: {prefix}\ninterface: eth0\ntrigger-key: {key}\n\
             {machine}manager-type: basic\n\
             interval: 1000\nretry-after: 250\nretry-num: 2\n"
        )
    }
}

impl fmt::Display for Group {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} ({})", self.key(), self.address())
    }
}

/// Returns the lines of a config file that differ between the hosts.
pub(super) fn machine_yaml(store: Store, endpoints: &[SocketAddr], host: &str) -> String {
    let line = |endpoint| format!("  - http://{endpoint}\n");
    let (store, endpoints) = (store.name(), endpoints.iter().map(line).collect::<String>());
    format!("trigger-value: {host}\ndcs-type: {store}\ndcs-endpoints:\n{endpoints}")
}

/// Returns the indexes of the groups that get a probing client: at most `limit` of `groups`, evenly
/// spread, and alternating between IPv4 and IPv6.
pub(super) fn probed(groups: usize, limit: usize) -> Vec<usize> {
    let probed = groups.min(limit);
    let spread = |number: usize| number * groups / probed;
    (0..probed)
        .map(|number| match spread(number) {
            even if probed < groups && even % 2 != number % 2 && even + 1 < groups => even + 1,
            even => even,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn thousand_generated_groups_have_distinct_vips_and_config_file_names() {
        let groups: Vec<Group> = (1..=1000).map(Group::numbered).collect();
        let addresses: BTreeSet<IpAddr> = groups.iter().map(Group::address).collect();
        let files: BTreeSet<&str> = groups.iter().map(Group::file).collect();
        assert_eq!((addresses.len(), files.len()), (1000, 1000));
        assert_eq!(addresses.iter().filter(|one| one.is_ipv4()).count(), 500);
    }

    #[test]
    fn probed_groups_are_spread_over_both_ip_families() {
        assert_eq!(probed(1, 10), [0]);
        assert_eq!(probed(3, 10), [0, 1, 2]);
        for groups in [12, 20, 100, 200, 1000] {
            let probed = probed(groups, 10);
            let different: BTreeSet<_> = probed.iter().collect();
            assert_eq!(different.len(), 10, "{probed:?}");
            let odd = probed.iter().filter(|number| *number % 2 == 1).count();
            assert!((4..=6).contains(&odd), "{probed:?}");
            assert!(probed[9] < groups && probed[9] + groups / 5 >= groups);
        }
    }
}
