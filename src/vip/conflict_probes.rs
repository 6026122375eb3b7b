//! Applier: probes whether other machines also have a VIP that this host holds.
//!
//! A machine that has the VIP but sends nothing would otherwise go unnoticed. This module only
//! sends; the conflict monitor receives the replies. Neither the probes nor their unicast replies
//! change any neighbour's cache entry for the VIP.
//! `duplicate_probe_by_holder_does_not_redirect_clients` in `vip-netlink` tests that.
//!
//! A machine that also replies for this host's own IP is treated as a proxy for every address. So a
//! machine on the network can hide its replies from the operator that way, but not its
//! announcements.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::sleep;
use tracing::{debug, warn};
use vip_base::error_chain::Chain;
use vip_base::lock::lock;
use vip_netlink::{Error, Mac, Netlink, Tables};

use crate::vip::announcement_queue::AnnouncementQueue;
use crate::vip::probing::rate_limits::least_gap;
use crate::vip::probing::source;

/// The period in which every VIP is probed once. With many VIPs, the rate limit makes it longer.
const ROUND: Duration = Duration::from_secs(60);

/// The minimum time between adding a VIP and probing it, since its previous holder may still reply
/// at first.
const FIRST_PROBE_DELAY: Duration = Duration::from_secs(5);

/// An interface index, and an IP address on that interface.
pub(crate) type LinkAddress = (u32, IpAddr);

/// Sends conflict probes, and tracks which machines are proxies that reply for every address.
pub(crate) struct ConflictProbes {
    netlink: Arc<Netlink>,
    announcements: Arc<AnnouncementQueue>,
    /// This host's own IPs that are probed to detect ARP or NDP proxies. No other machine should
    /// have them, so any machine that replies is a proxy.
    controls: Mutex<BTreeMap<LinkAddress, Control>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Control {
    answered_by: Option<Mac>,
    /// The proxy that the last warning named, so that it is logged only once.
    logged_proxy: Option<Mac>,
}

impl ConflictProbes {
    /// Creates a prober that uses the given netlink connection and packet socket.
    pub(crate) fn new(netlink: Arc<Netlink>, announcements: Arc<AnnouncementQueue>) -> Self {
        Self {
            netlink,
            announcements,
            controls: Mutex::default(),
        }
    }

    /// Probes each of these VIPs once, spread evenly over `ROUND`.
    pub(crate) async fn probe_all(&self, link_addresses: &[LinkAddress]) {
        self.probe_own(link_addresses).await;
        sleep(FIRST_PROBE_DELAY).await;
        let gap = ROUND
            / u32::try_from(link_addresses.len())
                .unwrap_or(u32::MAX)
                .max(1);
        for link_address in link_addresses {
            self.probe_address(*link_address).await;
            sleep(gap.max(least_gap(link_address.1))).await;
        }
    }

    /// Returns whether `link_address` is one of this host's own IPs that we probe to detect proxy
    /// ARP or proxy NDP. No other machine has such an IP, so any machine that replies for it is
    /// probably a proxy.
    pub(crate) fn is_control(&self, link_address: LinkAddress) -> bool {
        lock(&self.controls).contains_key(&link_address)
    }

    /// Records that another machine, with the MAC address `by`, answered a probe for this host's
    /// own IP. That machine is probably an ARP or NDP proxy.
    pub(crate) fn control_answered(&self, link_address: LinkAddress, by: Mac) {
        if let Some(control) = lock(&self.controls).get_mut(&link_address) {
            control.answered_by = Some(by);
            if control.logged_proxy.replace(by) != Some(by) {
                warn!(
                    address = %link_address.1,
                    mac = %by,
                    "another machine responds for this host's own address, and probably for every \
                     address, as some gateways and clouds do; ignoring its replies for VIPs. If \
                     it is not such a proxy, remove this host's address from that machine"
                );
            }
        }
    }

    /// Returns whether `mac` is a proxy that replies for every address on this interface.
    pub(crate) fn answers_for_all(&self, interface: u32, mac: Mac) -> bool {
        let controls = lock(&self.controls);
        let mut here = controls.iter().filter(|((at, _), _)| *at == interface);
        here.any(|(_, control)| control.answered_by == Some(mac))
    }

    /// Detects machines that do proxy ARP or proxy NDP, by probing for this host's own IPs, for
    /// which no other machine should reply. Uses one IP per interface and address family.
    async fn probe_own(&self, link_addresses: &[LinkAddress]) {
        let wanted = BTreeMap::from_iter(
            link_addresses
                .iter()
                .map(|&(at, vip)| ((at, vip.is_ipv4()), vip)),
        );
        let own = |tables: &Tables| -> BTreeSet<LinkAddress> {
            let own = wanted.iter().filter_map(|(&(interface, _), &vip)| {
                // Never pick a VIP as this host's own IP. A VIP can look like a regular address if
                // another program has added it with a subnet prefix.
                let is_vip = |own: &IpAddr| link_addresses.contains(&(interface, *own));
                Some((interface, source::unique(tables, interface, vip, is_vip)?))
            });
            own.collect()
        };
        let own = self.netlink.read_fresh(own).await.unwrap_or_default();
        {
            let mut controls = lock(&self.controls);
            let kept = |link_address: &LinkAddress| Control {
                answered_by: None,
                ..controls.get(link_address).copied().unwrap_or_default()
            };
            *controls = own
                .iter()
                .map(|link_address| (*link_address, kept(link_address)))
                .collect();
        }
        for (number, link_address) in own.into_iter().enumerate() {
            // Space out the probes, since several interfaces may share one switch port.
            if number > 0 {
                sleep(least_gap(link_address.1)).await;
            }
            self.probe_address(link_address).await;
        }
    }

    /// Probes for duplicates of `address`, if it is usable on the interface.
    pub(super) async fn probe_address(&self, (interface, address): LinkAddress) {
        let there = |tables: &Tables| {
            // Skip a tentative address, since a reply would make duplicate address detection remove
            // it.
            let usable = tables.at(interface, address).any(|one| !one.tentative);
            let link = tables.link_at(interface).filter(|_| usable)?;
            Some((link.clone(), source::neutral(tables, interface, address)?))
        };
        let probed = match self.netlink.read_fresh(there).await {
            Ok(Some((link, source))) => self.announcements.probe_others(&link, source, address),
            Ok(None) => Ok(()),
            Err(error) => Err(error),
        };
        match probed {
            // Loopback and tunnels have no neighbours.
            Ok(()) | Err(Error::NotEthernet(_)) => {}
            Err(error) => debug!(%address, error = %Chain(&error), "cannot probe the VIP"),
        }
    }
}
