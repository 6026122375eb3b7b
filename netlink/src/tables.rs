//! Pure: the links and addresses of a network namespace, built up from the kernel's messages.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::SystemTime;

use crate::address::{Address, PROTOCOL_ID, Vip, address_bits};
use crate::link::{Link, Mac};
use crate::prefix::is_covered;

/// The links and addresses of the kernel, as far as it has reported them.
///
/// Looking up one address, or the networks of an interface, costs the same however many addresses
/// there are.
#[derive(Debug, Default)]
pub struct Tables {
    links: BTreeMap<u32, Link>,
    names: BTreeMap<String, u32>,
    addresses: BTreeMap<AddressKey, Address>,
    /// A sequence number for each address. Older addresses have lower numbers, matching the
    /// kernel's order.
    numbers: BTreeMap<AddressKey, u64>,
    count: u64,
    /// The addresses that we own, each with its creation time. The protocol ID alone is not enough,
    /// because it is cleared when another program modifies the address.
    own: BTreeMap<AddressKey, Option<u32>>,
    /// The addresses for which [`Address::is_ours`] is false.
    foreign: BTreeSet<AddressKey>,
    /// When each address with a short lifetime was last refreshed, according to the last dump; see
    /// [`Self::leased_at`].
    leases: BTreeMap<AddressKey, SystemTime>,
    /// The value of [`Link::notify_peers_count`], for the interfaces where it is not zero.
    moves: BTreeMap<u32, u32>,
    /// For each IP, how often IPv6 duplicate address detection has removed it. Zero counts are
    /// omitted.
    duplicates: BTreeMap<IpAddr, u32>,
}

impl Tables {
    /// Looks up an interface by its name or by an alternative name.
    pub fn link(&self, name: &str) -> Option<&Link> {
        self.links.get(self.names.get(name)?)
    }

    /// Looks up an interface by the kernel's index.
    pub fn link_at(&self, index: u32) -> Option<&Link> {
        self.links.get(&index)
    }

    /// Returns all interfaces.
    pub fn links(&self) -> impl Iterator<Item = &Link> {
        self.links.values()
    }

    /// Returns all addresses of an interface.
    pub fn addresses(&self, index: u32) -> impl Iterator<Item = &Address> {
        let of_link = AddressKey::first(index)..AddressKey::first(index.saturating_add(1));
        self.addresses.range(of_link).map(|(_, address)| address)
    }

    /// Returns the addresses of an interface for which [`Address::is_ours`] is false. The cost does
    /// not depend on the number of VIPs on the interface.
    pub fn foreign_addresses(&self, index: u32) -> impl Iterator<Item = &Address> {
        let of_link = AddressKey::first(index)..AddressKey::first(index.saturating_add(1));
        let keys = self.foreign.range(of_link);
        keys.filter_map(|key| self.addresses.get(key))
    }

    /// Returns all entries of one address on an interface. They differ in their prefix length or
    /// peer.
    pub fn at(&self, index: u32, address: IpAddr) -> impl Iterator<Item = &Address> {
        let single = AddressKey::exact(index, Vip::host(address));
        let singles = AddressKey::lowest(single)..=AddressKey::highest(single);
        let wide = self
            .networks(index)
            .filter(move |network| network.address == address);
        wide.chain(self.addresses.range(singles).map(|(_, address)| address))
    }

    /// Returns the addresses of an interface that have a subnet, that is, all except /32 and /128.
    pub fn networks(&self, index: u32) -> impl Iterator<Item = &Address> {
        let wide = AddressKey::first(index)..AddressKey::first_single(index);
        self.addresses.range(wide).map(|(_, address)| address)
    }

    /// Returns whether `address` is in the network of at least one interface, and none of these
    /// interfaces has a carrier.
    pub fn lacks_carrier(&self, address: IpAddr) -> bool {
        let towards = |link: &&Link| is_covered(address, self.networks(link.index));
        let mut candidates = self.links().filter(towards).peekable();
        candidates.peek().is_some() && candidates.all(|link| !link.carrier)
    }

    /// Returns whether `address` is in the network of an interface that has a carrier. `lo` and
    /// dummy interfaces do not count.
    pub fn has_link_to(&self, address: IpAddr) -> bool {
        let mut working = (self.links()).filter(|link| link.carrier && link.has_neighbours());
        working.any(|link| is_covered(address, self.networks(link.index)))
    }

    /// Returns whether the IPv4 VIP `address`, a /32, was added to the interface before all of its
    /// regular IPv4 addresses (those with a shorter prefix). Returns `false` if the interface lacks
    /// the VIP, or has no regular address.
    ///
    /// The order matters because the kernel uses the oldest address as the source when no route or
    /// subnet selects one, as for multicast. A VIP should not be used for that.
    pub fn comes_first(&self, index: u32, address: IpAddr) -> bool {
        let number = |key: &AddressKey| self.numbers.get(key).copied();
        let wide = self
            .addresses
            .range(AddressKey::first(index)..AddressKey::first_single(index));
        let others = wide.filter(|(key, _)| key.address.is_ipv4() && key.address != address);
        let first = others.filter_map(|(key, _)| number(key)).min();
        let own = number(&AddressKey::exact(index, Vip::host(address)));
        matches!((own, first), (Some(own), Some(first)) if own < first) && address.is_ipv4()
    }

    /// Returns the interfaces that have `address` with [`crate::PROTOCOL_ID`]: those to which
    /// this process, or an earlier one, has added it.
    pub fn carriers_of(&self, address: IpAddr) -> impl Iterator<Item = &Link> {
        self.links()
            .filter(move |link| self.at(link.index, address).any(Address::is_ours))
    }

    /// Returns how many entries an address has on all interfaces together, whoever added them.
    pub fn count(&self, address: IpAddr) -> usize {
        let interfaces = self.links.keys();
        interfaces
            .map(|index| self.at(*index, address).count())
            .sum()
    }

    /// Returns how often the kernel has removed an address because another machine has it (IPv6
    /// duplicate address detection), since this connection was opened.
    pub fn duplicates(&self, address: IpAddr) -> u32 {
        self.duplicates.get(&address).copied().unwrap_or_default()
    }

    /// Returns whether an Ethernet address belongs to one of this host's interfaces.
    pub fn is_own(&self, mac: Mac) -> bool {
        self.links.values().any(|link| link.mac == Some(mac))
    }

    /// Returns when `address` was last refreshed, provided that it looks like one of our VIPs: it
    /// was given a lifetime of at most [`crate::Lifetime::MAX`]. This helps to recognise a VIP that
    /// an earlier process left behind without our protocol ID.
    ///
    /// The time comes from the last full dump of the kernel's addresses, so the result is `None` if
    /// the address has changed since.
    pub fn leased_at(&self, index: u32, address: &Address) -> Option<SystemTime> {
        let key = AddressKey::exact(index, Vip::new(address.address, address.prefix)?);
        self.leases.get(&key).copied()
    }

    pub(crate) fn set_leases(&mut self, leases: BTreeMap<AddressKey, SystemTime>) {
        self.leases = leases;
    }

    pub(crate) fn has(&self, key: &AddressKey) -> bool {
        self.addresses.contains_key(key)
    }

    /// Records that this process owns an address, even if the kernel does not store protocol IDs.
    pub(crate) fn claim(&mut self, key: AddressKey) {
        if let Some(address) = self.addresses.get_mut(&key) {
            address.protocol = Some(PROTOCOL_ID);
            self.own.insert(key, address.created);
            self.foreign.remove(&key);
        }
    }

    /// Returns whether `address` is one that we added, even if another program has modified it
    /// since. It is recognised by its creation time.
    fn was_ours(&self, key: &AddressKey, address: &Address) -> bool {
        let same = |created: &Option<u32>| created.is_none() || *created == address.created;
        self.own.get(key).is_some_and(same)
    }

    /// Returns empty tables, to be filled from a new dump. They keep what a dump cannot tell: the
    /// event counters, and which addresses are known to be ours.
    pub(crate) fn emptied(&self) -> Self {
        Self {
            moves: self.moves.clone(),
            duplicates: self.duplicates.clone(),
            own: self.own.clone(),
            ..Self::default()
        }
    }

    /// Applies one change, and returns what it affects; `None` if it changes nothing of interest.
    pub(crate) fn apply(&mut self, change: TableChange) -> Option<Touched> {
        match change {
            TableChange::Link {
                mut link,
                requests_announcement: asks_to_tell,
            } => {
                if asks_to_tell {
                    let moves = self.moves.entry(link.index).or_default();
                    *moves = moves.wrapping_add(1);
                }
                link.notify_peers_count = self.moves.get(&link.index).copied().unwrap_or_default();
                if self.links.get(&link.index) == Some(&link) {
                    return None;
                }
                let mut names = self.forget_names(link.index);
                for name in link.names() {
                    self.names.insert(name.to_owned(), link.index);
                    names.push(name.to_owned());
                }
                self.links.insert(link.index, link);
                Some(Touched::Interface(names))
            }
            TableChange::LinkGone(index) => {
                let names = self.forget_names(index);
                self.moves.remove(&index);
                self.links.remove(&index)?;
                self.addresses.retain(|key, _| key.index != index);
                self.own.retain(|key, _| key.index != index);
                self.foreign.retain(|key| key.index != index);
                self.numbers.retain(|key, _| key.index != index);
                Some(Touched::Interface(names))
            }
            TableChange::Address(key, mut address) => {
                self.leases.remove(&key);
                if address.is_ours() || self.was_ours(&key, &address) {
                    address.protocol = Some(PROTOCOL_ID);
                    self.own.insert(key, address.created);
                    self.foreign.remove(&key);
                } else {
                    self.own.remove(&key);
                    self.foreign.insert(key);
                }
                let is_unchanged = |old: &Address| old.is_like(&address);
                let quiet = self.addresses.get(&key).is_some_and(is_unchanged);
                if self.addresses.insert(key, address).is_none() {
                    self.count += 1;
                    self.numbers.insert(key, self.count);
                }
                (!quiet).then_some(Touched::Address(key))
            }
            TableChange::AddressGone { key, is_duplicate } => {
                if is_duplicate {
                    let duplicates = self.duplicates.entry(key.address).or_default();
                    *duplicates = duplicates.wrapping_add(1);
                }
                self.own.remove(&key);
                self.foreign.remove(&key);
                self.addresses.remove(&key)?;
                self.numbers.remove(&key);
                Some(Touched::Address(key))
            }
        }
    }

    fn forget_names(&mut self, index: u32) -> Vec<String> {
        let old: Vec<String> = match self.links.get(&index) {
            Some(link) => link.names().map(str::to_owned).collect(),
            None => Vec::new(),
        };
        for name in &old {
            // Another interface may have the name by now.
            if self.names.get(name) == Some(&index) {
                self.names.remove(name);
            }
        }
        old
    }
}

/// The key of an address in the kernel's table. No two entries have the same key.
///
/// Within an interface, addresses with a subnet sort before /32 and /128 addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AddressKey {
    pub(crate) index: u32,
    single: bool,
    pub(crate) address: IpAddr,
    pub(crate) prefix: u8,
    /// The other end of a point-to-point address, or else the address itself.
    peer: IpAddr,
}

/// The lowest and the highest of all addresses.
const LOWEST: IpAddr = IpAddr::V4(std::net::Ipv4Addr::UNSPECIFIED);
const HIGHEST: IpAddr = IpAddr::V6(std::net::Ipv6Addr::from_bits(u128::MAX));

impl AddressKey {
    pub(crate) fn new(index: u32, vip: Vip, peer: IpAddr) -> Self {
        let (address, prefix) = (vip.address(), vip.prefix());
        Self {
            index,
            single: prefix == address_bits(address),
            address,
            prefix,
            peer,
        }
    }

    /// Returns the lookup key for `vip` on the interface `index`, assuming no point-to-point peer.
    pub(crate) fn exact(index: u32, vip: Vip) -> Self {
        Self::new(index, vip, vip.address())
    }

    fn first(index: u32) -> Self {
        Self {
            index,
            single: false,
            address: LOWEST,
            prefix: 0,
            peer: LOWEST,
        }
    }

    fn first_single(index: u32) -> Self {
        Self {
            single: true,
            ..Self::first(index)
        }
    }

    fn lowest(self) -> Self {
        Self {
            peer: LOWEST,
            ..self
        }
    }

    fn highest(self) -> Self {
        Self {
            peer: HIGHEST,
            ..self
        }
    }
}

/// A change to the kernel's links and addresses, from a dump or from a notification.
#[derive(Debug)]
pub(crate) enum TableChange {
    Link {
        link: Link,
        /// Whether the addresses should be announced to the neighbours again.
        requests_announcement: bool,
    },
    LinkGone(u32),
    Address(AddressKey, Address),
    AddressGone {
        key: AddressKey,
        /// Whether the address was removed because another machine has it.
        is_duplicate: bool,
    },
}

/// The interface or address that a change affects.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Touched {
    /// An interface, with its old and its new names.
    Interface(Vec<String>),
    /// An address.
    Address(AddressKey),
}

#[cfg(test)]
mod tests;
