//! Applier: probes the network to find out whether any machine has a VIP.
//!
//! The kernel's neighbour table is not used. It keeps a dead leader's entry for a while, and holds
//! only one MAC address per IP address, which may be that of a gateway doing proxy ARP.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use futures_util::future::join_all;
use vip_base::error_chain::Chain;
use vip_netlink::{Error, Link, Netlink, Tables, is_covered};

use super::plan::{Refusal, VirtualIp};
use crate::vip::probing::{ProbeMode, ProbeSender, datagram, source};

/// Probes all `vips` concurrently. Returns a refusal for each one that is in use or cannot be
/// probed.
pub(super) async fn refusals(vips: &[&VirtualIp]) -> BTreeMap<IpAddr, Refusal> {
    let failed = |error: Error| Chain(&error).to_string();
    let netlink = &Netlink::open().map(Arc::new).map_err(failed);
    let asker = &netlink
        .clone()
        .and_then(|netlink| ProbeSender::open(netlink).map_err(failed));
    let is_vip = |other: &IpAddr| vips.iter().any(|vip| vip.address == *other);
    // Returns a description of the machine that has the VIP, `None` if none has it, or an error if
    // the probe is impossible.
    let locate = async |vip: &VirtualIp| -> Result<Option<String>, String> {
        let here = |tables: &Tables| (tables.count(vip.address) > 0, link(tables, vip));
        let (is_here, link) = netlink.as_ref()?.read_fresh(here).await.map_err(failed)?;
        if is_here {
            return Ok(Some("on this host".to_owned()));
        }
        let link = link.ok_or("this host is not on its network")?;
        if !link.arp || link.mac.is_none() {
            let is_reached = datagram::is_reached(vip.address).await;
            let is_reached = is_reached.map_err(|error| error.to_string())?;
            return Ok(is_reached.then(|| "on another machine".to_owned()));
        }
        if !link.up || !link.carrier {
            return Err("the interface is down or has no carrier".to_owned());
        }
        let source = |tables: &Tables| source::neutral(tables, link.index, vip.address);
        let source = netlink.as_ref()?.read_fresh(source).await.map_err(failed)?;
        source.ok_or("the interface has no IPv6 address")?;
        let occupant = asker
            .as_ref()?
            .occupant(&link, vip.address, is_vip, ProbeMode::Strict);
        let occupant = occupant.await.map_err(failed)?;
        Ok(occupant.map(|mac| format!("on the machine with the MAC {mac}")))
    };
    let refusals = vips.iter().map(async |vip| {
        let refusal = match locate(vip).await {
            Ok(locate) => Refusal::VipInUse(vip.address, locate?),
            Err(why) => Refusal::CannotProbe(vip.address, why),
        };
        Some((vip.address, refusal))
    });
    join_all(refusals).await.into_iter().flatten().collect()
}

fn link(tables: &Tables, vip: &VirtualIp) -> Option<Link> {
    let has_network = |link: &&Link| is_covered(vip.address, tables.networks(link.index));
    match &vip.interface {
        Some(name) => tables.link(name).cloned(),
        None => tables.links().find(has_network).cloned(),
    }
}
