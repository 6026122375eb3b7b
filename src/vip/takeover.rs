//! Applier: in Patroni mode, takes over a VIP that vip-manager has added, without interrupting its
//! traffic.
//!
//! vip-manager leaves its VIP on the interface when it stops. This module updates that address in
//! place: it sets a lifetime (`valid_lft`), and tags the address as ours (`IFA_PROTO`). From then
//! on, the daemon refreshes or removes it like a VIP that it added itself. A daemon that runs its
//! own election never does this.

use std::iter;
use std::net::IpAddr;
use std::time::Duration;

use vip_base::error_chain::Chain;
use vip_netlink::{Address, Lifetime, Link, Netlink, Tables, is_covered};
use vip_store::text::shell_word;

use crate::config::Vip;

/// Checks whether another program, normally vip-manager, has already added the VIP, so that this
/// daemon can take it over. Returns the interface if so.
///
/// `named` are the IPs that Patroni lists for its members. Such an IP is a host's own address, and
/// is never taken over.
///
/// # Errors
///
/// Fails if the existing address is unsafe to take over, for example because it may be this host's
/// own IP. The message says why, and how to fix that manually.
pub(crate) fn find(tables: &Tables, vip: &Vip, named: &[IpAddr]) -> Result<Option<Link>, String> {
    let Some(link) = tables.link(&vip.interface) else {
        return Ok(None);
    };
    // Look only for copies that another program added. A copy with a short lifetime was left by the
    // previous daemon on this host, and is handled by `claim_leftover`.
    let is_foreign =
        |copy: &&Address| !copy.is_ours() && tables.leased_at(link.index, copy).is_none();
    let mut found = None;
    for copy in tables.at(link.index, vip.address).filter(is_foreign) {
        let lifetime = copy
            .valid
            .map(|_| "another program, such as a DHCP client, gave it a lifetime".to_owned());
        let Some(why) = lifetime.or_else(|| guard(tables, link, vip, copy, named)) else {
            found = Some(link.clone());
            continue;
        };
        let (address, prefix, interface) = (copy.address, copy.prefix, &link.name);
        return Err(format!(
            "{address}/{prefix} is already on {interface}, and cannot be taken over, because \
             {why}. If it is this host's own address, fix `ip` in the config file. Otherwise it \
             would stay here when another host becomes the leader: stop the program that adds \
             it, run `ip address del {address}/{prefix} dev {}`, and start vip-elector again",
            shell_word(interface)
        ));
    }
    Ok(found)
}

fn guard(
    tables: &Tables,
    link: &Link,
    vip: &Vip,
    copy: &Address,
    named: &[IpAddr],
) -> Option<String> {
    let is_of_host = |other: &&Address| {
        let is_automatic = match other.address {
            IpAddr::V4(v4) => v4.is_link_local(),
            IpAddr::V6(v6) => v6.is_unicast_link_local(),
        };
        other.address != copy.address
            && other.address.is_ipv4() == copy.address.is_ipv4()
            && !is_automatic
            && !other.is_ours()
    };
    let is_older = |other: &Address| {
        other
            .created
            .zip(copy.created)
            .is_some_and(|(other, copy)| other < copy)
    };
    let others = || tables.addresses(link.index).filter(is_of_host);
    // Removing the primary IPv4 address of a subnet also removes the others in it, so find those.
    let is_sibling = |other: &&Address| {
        other.prefix == copy.prefix && is_covered(other.address, iter::once(copy))
    };
    let siblings = || {
        others()
            .filter(is_sibling)
            .filter(|other| other.address.is_ipv4())
    };
    if named.contains(&copy.address) {
        Some("Patroni uses it as a member's address".to_owned())
    } else if let Some(own) = siblings().next().filter(|_| !siblings().any(is_older)) {
        Some(format!(
            "it is the primary address of its subnet, and the kernel would remove {} with it \
             unless net.ipv4.conf.{}.promote_secondaries is 1",
            own.address, link.name
        ))
    } else if !others().any(is_older) {
        Some("it is the only or the first address of that interface".to_owned())
    } else {
        (copy.prefix != vip.prefix)
            .then(|| format!("the config file sets netmask to {}", vip.prefix))
    }
}

/// Marks as ours a VIP that the previous daemon on this host took over from vip-manager.
///
/// Before Linux 6.4, such a VIP lacks our tag (`IFA_PROTO`), so it is recognised by its short
/// lifetime. The lifetime is left unchanged, so that the VIP does not outlast the previous daemon's
/// lease.
pub(crate) async fn claim_leftover(netlink: &Netlink, vip: &Vip) {
    let found = netlink.read_fresh(|tables| {
        let link = tables.link(&vip.interface)?;
        let is_left = |copy: &Address| {
            tables.leased_at(link.index, copy).is_some()
                && guard(tables, link, vip, copy, &[]).is_none()
        };
        tables
            .at(link.index, vip.address)
            .any(is_left)
            .then(|| link.clone())
    });
    if let (Ok(Some(link)), Some(address)) =
        (found.await, vip_netlink::Vip::new(vip.address, vip.prefix))
    {
        netlink.claim(&link, address);
    }
}

/// Returns whether another program's copy of the VIP is on the interface.
pub(crate) async fn is_needed(netlink: &Netlink, vip: &Vip) -> bool {
    let found = netlink.read_fresh(|tables| find(tables, vip, &[])).await;
    found.is_ok_and(|found| found != Ok(None))
}

/// Takes over the VIP if another program has already added it to the interface, by setting its
/// `valid_lft` to `lifetime`. Returns whether there was such an address.
///
/// # Errors
///
/// Fails if [`find`] judges the address unsafe to take over, or if the kernel returns an error.
pub(crate) async fn take_over(
    netlink: &Netlink,
    vip: &Vip,
    named: &[IpAddr],
    lifetime: Duration,
) -> Result<bool, String> {
    let failed = |error| format!("cannot take over {vip}: {}", Chain(&error));
    let found = netlink.read_fresh(|tables| find(tables, vip, named)).await;
    let wanted =
        vip_netlink::Vip::new(vip.address, vip.prefix).zip(Lifetime::seconds(lifetime.as_secs()));
    let Some((link, (address, lifetime))) = found.map_err(failed)??.zip(wanted) else {
        return Ok(false);
    };
    match netlink.refresh(&link, address, lifetime) {
        Ok(()) => Ok(true),
        Err(vip_netlink::Error::NotThere(_)) => Ok(false),
        Err(error) => Err(failed(error)),
    }
}
