//! Tests lookups, change detection and removals in the cached link and address tables.

use std::time::Duration;

use super::*;

fn link(index: u32, name: &str, other: &[&str]) -> TableChange {
    TableChange::Link {
        link: Link {
            index,
            name: name.to_owned(),
            other_names: other.iter().map(|&name| name.to_owned()).collect(),
            mac: None,
            up: true,
            carrier: true,
            arp: true,
            table: None,
            is_port: false,
            notify_peers_count: 0,
        },
        requests_announcement: false,
    }
}

fn entry(index: u32, text: &str, valid: u64) -> (AddressKey, Address) {
    let (address, prefix) = text.split_once('/').unwrap();
    let vip = Vip::new(address.parse().unwrap(), prefix.parse().unwrap()).unwrap();
    let address = Address {
        address: vip.address(),
        prefix: vip.prefix(),
        valid: Some(Duration::from_secs(valid)),
        created: Some(100),
        protocol: Some(crate::PROTOCOL_ID),
        tentative: false,
        dad_failed: false,
        is_transient: false,
    };
    (AddressKey::exact(index, vip), address)
}

fn put(tables: &mut Tables, index: u32, text: &str, valid: u64) -> Option<Touched> {
    let (key, address) = entry(index, text, valid);
    tables.apply(TableChange::Address(key, address))
}

fn gone(key: AddressKey) -> TableChange {
    TableChange::AddressGone {
        key,
        is_duplicate: false,
    }
}

fn shown<'a>(addresses: impl Iterator<Item = &'a Address>) -> Vec<String> {
    addresses
        .map(|one| format!("{}/{}", one.address, one.prefix))
        .collect()
}

#[test]
fn addresses_are_found_by_interface_by_address_and_by_network() {
    let mut tables = Tables::default();
    let all = [
        "192.0.2.1/24",
        "192.0.2.9/24",
        "2001:db8::1/64",
        "0.0.0.1/32",
        "192.0.2.9/32",
        "255.255.255.255/32",
        "2001:db8::9/128",
        "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff/128",
    ];
    for text in all {
        assert!(put(&mut tables, 3, text, 9).is_some());
    }
    for (index, text) in [(2, "192.0.2.9/32"), (4, "192.0.2.9/24")] {
        put(&mut tables, index, text, 9);
    }
    assert_eq!(shown(tables.addresses(3)), all);
    assert_eq!(shown(tables.networks(3)), all[..3]);
    let at = |address: &str| shown(tables.at(3, address.parse().unwrap()));
    assert_eq!(at("192.0.2.9"), ["192.0.2.9/24", "192.0.2.9/32"]);
    assert_eq!(at("2001:db8::9"), ["2001:db8::9/128"]);
    assert_eq!(at("192.0.2.10"), [""; 0]);
    assert_eq!(tables.addresses(5).count(), 0);
}

#[test]
fn foreign_addresses_exclude_own_claimed_and_removed_addresses() {
    let mut tables = Tables::default();
    let mut put_foreign = |index, text| {
        let (key, mut address) = entry(index, text, 9);
        address.protocol = None;
        tables.apply(TableChange::Address(key, address));
        key
    };
    put_foreign(3, "192.0.2.1/24");
    put_foreign(3, "192.0.2.2/32");
    put_foreign(4, "192.0.2.3/32");
    put_foreign(3, "192.0.2.4/32");
    let (claimed, removed) = (
        put_foreign(3, "192.0.2.5/32"),
        put_foreign(3, "192.0.2.6/32"),
    );
    put(&mut tables, 3, "192.0.2.4/32", 9);
    put(&mut tables, 3, "192.0.2.9/32", 9);
    tables.claim(claimed);
    tables.apply(gone(removed));
    assert_eq!(
        shown(tables.foreign_addresses(3)),
        ["192.0.2.1/24", "192.0.2.2/32"]
    );
}

#[test]
fn same_address_with_different_peer_is_separate_entry() {
    let mut tables = Tables::default();
    put(&mut tables, 3, "192.0.2.9/32", 9);
    let (key, address) = entry(3, "192.0.2.9/32", 9);
    let other = AddressKey {
        peer: "198.51.100.1".parse().unwrap(),
        ..key
    };
    assert!(tables.apply(TableChange::Address(other, address)).is_some());
    assert_eq!(tables.at(3, key.address).count(), 2);
    tables.apply(gone(key));
    assert!(!tables.has(&key) && tables.has(&other));
    assert_eq!(tables.at(3, key.address).count(), 1);
}

#[test]
fn lifetime_refresh_is_not_reported_as_change() {
    let mut tables = Tables::default();
    let (key, mut address) = entry(3, "192.0.2.9/32", 3);
    assert_eq!(
        put(&mut tables, 3, "192.0.2.9/32", 9),
        Some(Touched::Address(key))
    );
    assert_eq!(put(&mut tables, 3, "192.0.2.9/32", 3), None);
    for changed in [
        Address {
            valid: None,
            ..address.clone()
        },
        Address {
            valid: Some(Duration::from_secs(3600)),
            ..address.clone()
        },
        Address {
            tentative: true,
            ..address.clone()
        },
    ] {
        let change = TableChange::Address(key, changed);
        assert_eq!(tables.apply(change), Some(Touched::Address(key)));
        address.valid = Some(Duration::from_secs(1));
        tables.apply(TableChange::Address(key, address.clone()));
    }
    assert!(tables.apply(gone(key)).is_some());
    assert_eq!(tables.apply(gone(key)), None);
}

#[test]
fn name_lookup_tracks_renamed_interfaces() {
    let mut tables = Tables::default();
    let index = |tables: &Tables, name: &str| tables.link(name).map(|link: &Link| link.index);
    tables.apply(link(3, "eth0", &["uplink"]));
    assert_eq!(tables.apply(link(3, "eth0", &["uplink"])), None);
    assert_eq!(index(&tables, "uplink"), Some(3));
    let renamed = tables.apply(link(3, "eth9", &[])).unwrap();
    let all = ["eth0", "uplink", "eth9"].map(str::to_owned).to_vec();
    assert_eq!(renamed, Touched::Interface(all));
    tables.apply(link(4, "eth0", &[]));
    let found = ["eth0", "eth9", "uplink"].map(|name| index(&tables, name));
    assert_eq!(found, [Some(4), Some(3), None]);
    // An interface's deletion may be reported after another interface has taken its name.
    tables.apply(link(3, "eth0", &[]));
    tables.apply(TableChange::LinkGone(4));
    assert_eq!(index(&tables, "eth0"), Some(3));
    assert_eq!(tables.apply(TableChange::LinkGone(4)), None);
}

#[test]
fn deleting_interface_removes_its_addresses() {
    let mut tables = Tables::default();
    tables.apply(link(3, "eth0", &[]));
    tables.apply(link(4, "eth1", &[]));
    put(&mut tables, 3, "192.0.2.9/32", 9);
    put(&mut tables, 4, "192.0.2.9/32", 9);
    let vip = "192.0.2.9".parse().unwrap();
    let carriers =
        |tables: &Tables| -> Vec<u32> { tables.carriers_of(vip).map(|link| link.index).collect() };
    assert_eq!(carriers(&tables), [3, 4]);
    tables.apply(TableChange::LinkGone(3));
    assert_eq!(carriers(&tables), [4]);
    assert_eq!(tables.at(3, vip).count(), 0);
}

#[test]
fn kernel_requests_to_resend_gratuitous_arp_are_counted_per_interface() {
    let mut tables = Tables::default();
    let link_change = |requests| {
        let TableChange::Link { link, .. } = link(3, "bond0", &[]) else {
            panic!("not a link")
        };
        TableChange::Link {
            link,
            requests_announcement: requests,
        }
    };
    tables.apply(link_change(false));
    assert!(tables.apply(link_change(true)).is_some());
    assert_eq!(tables.apply(link_change(false)), None);
    assert!(tables.apply(link_change(true)).is_some());
    assert_eq!(tables.link("bond0").unwrap().notify_peers_count, 2);
}

/// The kernel only keeps the protocol ID of the last program that modified an address.
#[test]
fn daemon_still_owns_its_address_after_another_program_modifies_it() {
    let mut tables = Tables::default();
    let (key, address) = entry(3, "192.0.2.9/32", 3);
    let by = |protocol, created| Address {
        protocol,
        created,
        valid: None,
        ..address.clone()
    };
    let ours = |tables: &Tables| {
        let mut at = tables.at(3, key.address);
        at.next().is_some_and(Address::is_ours)
    };
    let changed = || TableChange::Address(key, by(None, address.created));
    tables.apply(changed());
    assert!(!ours(&tables), "somebody else's from the start");
    tables.apply(TableChange::Address(key, address.clone()));
    assert_eq!(tables.apply(changed()), Some(Touched::Address(key)));
    assert!(ours(&tables));

    // Simulate a new dump after lost notifications. The address is still ours if its creation time
    // is unchanged.
    for (created, expected) in [(address.created, true), (Some(101), false)] {
        let mut listed = tables.emptied();
        listed.apply(TableChange::Address(key, by(None, created)));
        assert_eq!(ours(&listed), expected, "{created:?}");
    }

    // The address is removed, and then added by another program.
    tables.apply(gone(key));
    tables.apply(changed());
    assert!(!ours(&tables));

    // On a kernel without protocol IDs, calling `claim` is enough to own the address.
    tables.claim(key);
    assert!(ours(&tables));
    tables.apply(changed());
    assert!(ours(&tables));
}

#[test]
fn detects_when_vip_is_listed_before_the_hosts_own_address() {
    let mut tables = Tables::default();
    let first = |tables: &Tables| tables.comes_first(3, "192.0.2.9".parse().unwrap());
    put(&mut tables, 3, "192.0.2.9/32", 3);
    put(&mut tables, 3, "192.0.2.10/32", 3);
    put(&mut tables, 3, "2001:db8::1/64", 9);
    put(&mut tables, 3, "192.0.2.9/24", 9);
    put(&mut tables, 4, "192.0.2.1/24", 9);
    assert!(!first(&tables), "no network of others");
    put(&mut tables, 3, "198.51.100.1/24", 9);
    assert!(first(&tables));
    let (key, _) = entry(3, "192.0.2.9/32", 3);
    tables.apply(gone(key));
    assert!(!first(&tables));
    put(&mut tables, 3, "192.0.2.9/32", 3);
    assert!(!first(&tables));
    put(&mut tables, 3, "192.0.2.9/32", 2);
    assert!(!first(&tables), "prolonged in its place");
}
