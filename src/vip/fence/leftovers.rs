//! Applier: what a process that was killed has left in the fence. That mutes the address on this host, whoever adds it.

use std::collections::BTreeSet;
use std::net::IpAddr;

use vip_netlink::fence::{Ruleset, delete_empty_fence, fenced_addresses};
use vip_netlink::{Error, Netlink, Tables};

/// An address that is mute, although no daemon's copy of it is here.
pub(crate) struct Leftover {
    pub(crate) address: IpAddr,
    /// Whether somebody else has added it.
    pub(crate) is_up: bool,
}

/// Returns all leftovers of this host.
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
    Netlink::open()?.look(read).await
}

/// Returns the addresses that are known to be in the fence, also those whose lease still lasts.
pub(crate) fn fenced() -> BTreeSet<IpAddr> {
    Ruleset::open()
        .and_then(|ruleset| fenced_addresses(&ruleset))
        .unwrap_or_default()
}

/// Returns whether an address is known to be mute, without opening the fence.
pub(crate) fn is_mute(address: IpAddr) -> bool {
    Ruleset::open()
        .and_then(|ruleset| ruleset.muted())
        .is_ok_and(|muted| muted.contains(&address))
}

/// Takes an address out of the fence, without opening that.
pub(crate) fn remove(address: IpAddr) -> Result<(), Error> {
    Ruleset::open()?.release(address)
}

/// Returns the command by which an operator does the same.
pub(crate) fn command(address: IpAddr) -> String {
    let delete = |family| format!("delete element {family} vip-elector held {{ {address} }}");
    match address.is_ipv4() {
        true => format!("nft '{}; {}'", delete("ip"), delete("arp")),
        false => format!("nft '{}'", delete("ip6")),
    }
}

/// Deletes the fence's tables, unless an address is in them. Returns whether they are gone. No daemon may run.
pub(crate) fn delete_tables() -> Result<bool, Error> {
    // A kernel that cannot be asked has no fence.
    Ruleset::open().map_or(Ok(true), |ruleset| delete_empty_fence(&ruleset))
}

/// Returns whether no copy of an address is here that a daemon may have added. Old kernels mark none, so the lifetime counts, too.
pub(crate) fn is_gone(tables: &Tables, address: IpAddr) -> bool {
    let mut copies = tables
        .links()
        .flat_map(|link| tables.at(link.index, address));
    copies.all(|copy| !copy.is_ours() && copy.outlasts_leases())
}
