//! Pure: generates a keepalived configuration in which the VIP stays on its host until that host
//! fails.

use std::net::Ipv4Addr;

use vip_lab::cluster::VIP;

/// The hosts' VRRP priorities, around the default of 100.
///
/// They must differ, because two backups with equal priority take over simultaneously. If the
/// loser's gratuitous ARP arrives last, clients send to the loser until the winner repeats its own
/// after `garp_master_delay`, which is 5 s.
const PRIORITIES: [u8; 3] = [110, 100, 90];

/// How often the VRRP master sends advertisements.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Adverts {
    /// Every second, which is the default.
    Default,
    /// Every 100 ms, which needs VRRP version 3.
    Fast,
    /// Every 10 ms, which is the shortest interval of VRRP version 3.
    Fastest,
}

/// A VRRP instance on up to three hosts.
pub(super) struct Instance<'a> {
    pub(super) adverts: Adverts,
    /// The host names, by which each keepalived finds its priority.
    pub(super) hosts: &'a [String],
    /// The health check command. It runs every second, which is keepalived's shortest interval.
    pub(super) check: &'a str,
    /// Whether a failed check only lowers the priority.
    pub(super) prefers: bool,
    /// A second VIP that moves together with the first.
    pub(super) second: Option<Ipv4Addr>,
}

impl Instance<'_> {
    /// Returns the configuration file, which is the same on all hosts.
    pub(super) fn configuration(&self) -> String {
        let timing = match self.adverts {
            Adverts::Default => "advert_int 1",
            Adverts::Fast => "version 3\n    advert_int 0.1",
            Adverts::Fastest => "version 3\n    advert_int 0.01",
        };
        // A weight has no effect without preemption. `fall` and `rise` are the defaults of vip-elector.
        let (weight, preemption) = match self.prefers {
            true => ("weight -30\n    fall 3\n    rise 2", ""),
            false => ("", "nopreempt"),
        };
        let priorities = self.hosts.iter().zip(PRIORITIES);
        let priorities = priorities.map(|(host, priority)| format!("@{host} priority {priority}"));
        let addresses = [VIP].into_iter().chain(self.second);
        let addresses = addresses.map(|address| format!("{address}/24 dev eth0"));
        // Without a `router_id`, keepalived looks up its host name when it starts. The lab has no DNS, so
        // that takes 10 s behind a gateway.
        format!(
            "global_defs {{
    router_id lab
    script_user root
    enable_script_security
}}
vrrp_script health {{
    script \"{check}\"
    interval 1
    {weight}
}}
vrrp_instance vip {{
    state BACKUP
    {preemption}
    {priorities}
    interface eth0
    virtual_router_id 51
    {timing}
    virtual_ipaddress {{
        {addresses}
    }}
    track_script {{
        health
    }}
}}
",
            check = self.check,
            priorities = Vec::from_iter(priorities).join("\n    "),
            addresses = Vec::from_iter(addresses).join("\n        "),
        )
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn hosts_have_distinct_priorities() {
        let file = Instance {
            adverts: Adverts::Default,
            hosts: &["a", "b", "c"].map(str::to_owned),
            check: "/bin/true",
            prefers: false,
            second: None,
        }
        .configuration();
        let lines = file
            .lines()
            .filter_map(|line| line.split_once(" priority "));
        let (hosts, priorities): (BTreeSet<_>, BTreeSet<_>) = lines.unzip();
        assert_eq!((hosts.len(), priorities.len()), (3, 3));
    }
}
