//! Applier: the networks of a site, and the filters in its switches and machines.

use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::Context;
use vip_lab::cluster::VIP;
use vip_lab::netns::{Namespace, Port, Switch};

use super::host::output;

/// The interface on the clients' network.
pub(super) const CLIENTS: &str = "eth0";

/// A switch with a /24.
pub(crate) struct Network {
    pub(super) interface: &'static str,
    prefix: Ipv4Addr,
    switch: Switch,
}

impl Network {
    pub(super) fn of_clients(suffix: &str) -> anyhow::Result<Self> {
        Ok(Self {
            interface: CLIENTS,
            prefix: VIP,
            switch: Switch::new(&format!("switch{suffix}"))?,
        })
    }

    pub(super) fn of_store(suffix: &str) -> anyhow::Result<Self> {
        Ok(Self {
            interface: "eth1",
            prefix: Ipv4Addr::new(10, 78, 0, 0),
            switch: Switch::new(&format!("second{suffix}"))?,
        })
    }

    pub(super) fn address(&self, number: u8) -> Ipv4Addr {
        let [a, b, c, _] = self.prefix.octets();
        Ipv4Addr::new(a, b, c, number)
    }

    pub(crate) fn plug(&self, machine: &Namespace, number: u8) -> anyhow::Result<Port> {
        let address = format!("{}/24", self.address(number));
        Ok(self.switch.plug_with(machine, self.interface, &[address])?)
    }

    /// Makes the switch drop the frames between two machines that satisfy any of the nftables
    /// `matches`.
    pub(crate) fn drop_between(
        &self,
        [one, other]: [&str; 2],
        matches: &[&str],
    ) -> anyhow::Result<()> {
        let mut rules = "add table bridge lab; add counter bridge lab lost; \
            add chain bridge lab links { type filter hook forward priority 0; }"
            .to_owned();
        for (from, to) in [(one, other), (other, one)] {
            for frames in matches {
                rules += &format!(
                    "; add rule bridge lab links iifname to-{from} oifname to-{to} {frames} counter name lost drop"
                );
            }
        }
        nft(self.switch.namespace(), &rules).map(drop)
    }

    /// Makes the switch drop all traffic from and to these machines for `time`. They keep their
    /// carrier.
    pub(crate) fn silence(&self, machines: &[&str], time: Duration) -> anyhow::Result<()> {
        let element = |machine| format!("\"to-{machine}\" timeout {}ms", time.as_millis());
        let elements = Vec::from_iter(machines.iter().map(element)).join(", ");
        let rules = format!(
            "add table bridge lab; add set bridge lab silent {{ type ifname; flags timeout; }}; \
             add chain bridge lab silence {{ type filter hook forward priority 0; }}; \
             add rule bridge lab silence iifname @silent drop; add rule bridge lab silence oifname @silent drop; \
             add element bridge lab silent {{ {elements} }}"
        );
        nft(self.switch.namespace(), &rules).map(drop)
    }

    /// Makes the switch drop `percent` of all frames except those of the `spared` machine. Blocks
    /// for `time`, and then removes the rule.
    pub(crate) fn lose(&self, percent: u8, spared: &str, time: Duration) -> anyhow::Result<()> {
        let rules = format!(
            "add table bridge loss; add chain bridge loss frames {{ type filter hook forward priority 0; }}; \
             add rule bridge loss frames iifname != to-{spared} oifname != to-{spared} numgen random mod 100 lt {percent} drop"
        );
        nft(self.switch.namespace(), &rules)?;
        std::thread::sleep(time);
        nft(self.switch.namespace(), "delete table bridge loss").map(drop)
    }

    /// Returns how many frames [`drop_between`](Self::drop_between) has dropped.
    pub(crate) fn dropped(&self) -> anyhow::Result<u64> {
        let counter = nft(self.switch.namespace(), "list counter bridge lab lost")?;
        let mut words = counter
            .split_whitespace()
            .skip_while(|word| *word != "packets");
        Ok(words.nth(1).context("nft shows no counter")?.parse()?)
    }
}

/// Makes a machine's firewall drop incoming packets that satisfy the nftables match `packets`.
pub(crate) fn drop_incoming(machine: &Namespace, packets: &str) -> anyhow::Result<()> {
    let rules = format!(
        "add table inet filter; add chain inet filter input {{ type filter hook input priority 0; }}; \
         add rule inet filter input iifname != lo {packets} drop"
    );
    nft(machine, &rules).map(drop)
}

/// Removes all nftables rules of a machine, including the daemon's, as a power failure does.
pub(crate) fn flush_firewall(machine: &Namespace) -> anyhow::Result<()> {
    nft(machine, "flush ruleset").map(drop)
}

fn nft(namespace: &Namespace, commands: &str) -> anyhow::Result<String> {
    output(namespace.command("nft").arg(commands))
}
