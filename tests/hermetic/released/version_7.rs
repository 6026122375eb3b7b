//! Tests of what is new in 0.7. `src/setup/join/tests.rs` reads the file of `init`.

use serde_json::json;
use vip_core::internal::{is_removed, was_held};
use vip_elector::status::verdict::HostReport;

use super::release::V0_7;
use super::stores::Keys;
use super::{KEY, assert_read_whole};
use crate::config::Host;

fn keys() -> Keys {
    // The reader of these tests has another trigger key.
    let keys = V0_7.text("etcd.json").replace("vip/vip", KEY);
    Keys::of_etcd(&keys.parse().unwrap())
}

#[test]
fn the_keys_say_which_address_was_held_and_which_is_removed() {
    let group = keys().group();
    let marks = ["10.77.0.100", "10.77.0.101"].map(|address| {
        let address = address.parse().unwrap();
        (was_held(&group, address), is_removed(&group, address))
    });
    assert_eq!(marks, [(Some(true), false), (None, true)]);
}

#[test]
fn a_report_has_the_settings_that_hosts_compare() {
    let group = keys().group();
    let (_, report) = group.reports.iter().find(|it| it.0 == "a").unwrap();
    let report: HostReport = assert_read_whole(&serde_json::from_slice(report).unwrap());
    assert_eq!(
        serde_json::to_value(report).unwrap()["settings"],
        json!({"lock-delay-ms": 2000, "sets-lock-delay": true, "checks": ["health-unit"]})
    );
}

#[test]
fn a_shared_file_is_read_together_with_the_file_of_its_machine() {
    let machine = "/etc/vip-elector/etcd/machine.yml";
    let shared = V0_7.text("a/etc/vip-elector/vip.yml") + "interface: bond0\n";
    let mut host = Host::with_file(shared).file(machine, V0_7.text(&format!("a{machine}")));
    let join = V0_7.json("a.join");
    for (name, pem) in [
        ("ca", &join["site"]["ca"]),
        ("cert", &join["certificate"]),
        ("key", &join["key"]),
    ] {
        let path = format!("/etc/vip-elector/etcd/{name}.pem");
        host = host.file(&path, pem.as_str().unwrap());
    }
    let config = host.good();
    let group = &config.groups[0];
    assert_eq!((group.name(), &*group.trigger_value), ("vip/vip", "a"));
    assert_eq!(config.peers.unwrap().listen.to_string(), "10.77.0.11:8547");
}
