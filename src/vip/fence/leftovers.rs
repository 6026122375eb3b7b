//! Applier: cleans up the nftables entries that a killed daemon has left behind. Each entry keeps
//! dropping one VIP's packets on this host, even if another program adds that IP later.

use std::collections::BTreeSet;
use std::net::IpAddr;

use vip_netlink::fence::{Ruleset, delete_empty_fence, fenced_addresses};
use vip_netlink::{Error, Netlink, Tables};

/// A VIP whose packets our nftables rules still drop, although no daemon has it on an interface.
pub(crate) struct Leftover {
    pub(crate) address: IpAddr,
    /// Whether another program has added the VIP to an interface.
    pub(crate) is_up: bool,
}

/// Returns all VIPs that are muted on this host although no daemon has them on an interface.
pub(crate) async fn find() -> Result<Vec<Leftover>, Error> {
    let muted = Ruleset::open()?.muted()?;
    let read = |tables: &Tables| {
        let left = muted
            .into_iter()
            .filter(|address| is_gone(tables, *address));
        Vec::from_iter(left.map(|address| Leftover {
            address,
            is_up: tables.count(address) > 0,
        }))
    };
    Netlink::open()?.read_fresh(read).await
}

/// Returns every VIP that has an entry in our nftables rules, whether or not its packets are being
/// dropped now. Returns an empty set on an error.
pub(crate) fn fenced() -> BTreeSet<IpAddr> {
    Ruleset::open()
        .and_then(|ruleset| fenced_addresses(&ruleset))
        .unwrap_or_default()
}

/// Returns whether the fence is dropping a VIP's packets, without creating the fence. Returns false
/// on an error.
pub(crate) fn is_mute(address: IpAddr) -> bool {
    Ruleset::open()
        .and_then(|ruleset| ruleset.muted())
        .is_ok_and(|muted| muted.contains(&address))
}

/// Removes a VIP from the fence, without creating the fence if it is missing.
pub(crate) fn remove(address: IpAddr) -> Result<(), Error> {
    Ruleset::open()?.release(address)
}

/// Returns the `nft` command with which an operator can remove a VIP from the fence.
pub(crate) fn command(address: IpAddr) -> String {
    let delete = |family| format!("delete element {family} vip-elector held {{ {address} }}");
    match address.is_ipv4() {
        true => format!("nft '{}; {}'", delete("ip"), delete("arp")),
        false => format!("nft '{}'", delete("ip6")),
    }
}

/// Deletes the fence's tables, unless they contain a VIP. Returns whether they are gone. Call this
/// only while no daemon runs.
pub(crate) fn delete_tables() -> Result<bool, Error> {
    // If no nf_tables socket can be opened, the kernel has no fence to delete.
    Ruleset::open().map_or(Ok(true), |ruleset| delete_empty_fence(&ruleset))
}

/// Returns whether the VIP is absent from this host's interfaces, ignoring addresses that other
/// programs added. Old kernels cannot record who added an address, so one with a short lifetime
/// counts as vip-elector's.
pub(crate) fn is_gone(tables: &Tables, address: IpAddr) -> bool {
    let mut copies = tables
        .links()
        .flat_map(|link| tables.at(link.index, address));
    copies.all(|copy| !copy.is_ours() && copy.outlasts_leases())
}
