//! Tests of what is new in 0.7. `setup.rs` runs `init`, and `src/setup/join/tests.rs` reads the files that it wrote.

use std::fs;
use std::net::IpAddr;

use serde_json::{Value, json};
use vip_core::election::machine::new_addresses::was_held;
use vip_core::election::machine::removed::is_removed;
use vip_elector::status::verdict::{HostReport, Reason, State, Verdict};
use vip_elector::status::{GroupReport, Report};
use vip_store::entries::{held_key, removed_key};

use super::consul::Consul;
use super::release::{EARLY_V0_7, V0_7};
use super::stores::Keys;
use super::{KEY, assert_read_whole};
use crate::config::Host;
use crate::init::run;

fn keys() -> Keys {
    // The reader of these tests has another trigger key.
    let keys = EARLY_V0_7.text("etcd.json").replace("vip/vip", KEY);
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
    let shared = EARLY_V0_7.text("a/etc/vip-elector/vip.yml") + "interface: bond0\n";
    let host = Host::with_file(shared).file(machine, EARLY_V0_7.text(&format!("a{machine}")));
    let config = with_certificates(host, &EARLY_V0_7.json("a.join")).good();
    let group = &config.groups[0];
    assert_eq!((group.name(), &*group.trigger_value), ("vip/vip", "a"));
    assert_eq!(config.peers.unwrap().listen.to_string(), "10.77.0.11:8547");
}

#[test]
fn a_host_and_a_witness_complete_the_same_file_with_their_own() {
    let shared = V0_7.text("setup/addresses/vip.yml");
    for (name, last, priority) in [("b", 12, Some(100)), ("c", 13, None)] {
        let installed = |file: &str| V0_7.text(&format!("setup/{name}/etc/vip-elector/{file}"));
        assert_eq!(installed("vip.yml"), shared);
        let mut host = Host::new()
            .argument("--config=/etc/vip-elector/vip.yml")
            .file("/etc/vip-elector/vip.yml", shared.replace("eth0", "bond0"));
        let local = priority.map(|_| "local/vip.yml");
        for file in local.into_iter().chain(["etcd/machine.yml"]) {
            host = host.file(&format!("/etc/vip-elector/{file}"), installed(file));
        }
        let config = with_certificates(host, &V0_7.json(&format!("setup/{name}.join"))).good();
        let group = &config.groups[0];
        assert_eq!((group.name(), &*group.trigger_value), ("vip/vip", name));
        let described = config.describe();
        let says = |setting: &str| described.contains(setting);
        assert!(says(&format!("peer-listen: 10.77.0.{last}:8547 ")));
        assert!(says(&format!("priority: {} ", priority.unwrap_or(0))));
        // The witness ignores the check in the shared file.
        assert_eq!(says("witness: true"), name == "c");
        assert_eq!(says("health-unit: web"), name == "b");
    }
}

fn with_certificates(mut host: Host, join: &Value) -> Host {
    for (name, pem) in [
        ("ca", &join["site"]["ca"]),
        ("cert", &join["certificate"]),
        ("key", &join["key"]),
    ] {
        let path = format!("/etc/vip-elector/etcd/{name}.pem");
        host = host.file(&path, pem.as_str().unwrap());
    }
    host
}

fn address(last: u8) -> IpAddr {
    [10, 77, 0, last].into()
}

/// Returns whether the group has held the address that ends with `last`, and whether it has removed it.
fn marks(keys: &Keys, last: u8) -> (Option<bool>, bool) {
    let (group, address) = (keys.group(), address(last));
    (was_held(&group, address), is_removed(&group, address))
}

#[test]
fn the_marks_of_a_leader_of_retire_and_of_resume_mean_the_same_in_both_stores() {
    for keys in [
        Keys::of_consul(&V0_7.json("consul-marks.json")),
        Keys::of_etcd(&V0_7.json("etcd-marks.json")),
    ] {
        assert_eq!(marks(&keys, 100), (Some(true), false));
        assert_eq!(marks(&keys, 101), (Some(true), true));
        assert_eq!(marks(&keys, 102), (Some(false), false));
        assert_eq!(marks(&keys, 103), (None, true));
        // Whoever writes these keys takes their names from here.
        assert_eq!(keys.text(&held_key(KEY, address(100))), "held");
        assert_eq!(keys.text(&removed_key(KEY, address(101))), "");
    }
}

#[test]
fn the_marks_of_join_say_what_is_removed_and_what_is_new_again() {
    for (file, first) in [
        ("etcd-join-removed.json", (Some(true), true)),
        ("etcd-join-lifted.json", (Some(false), false)),
    ] {
        // The reader of these tests has another trigger key.
        let keys = V0_7.text(file).replace("vip/api", KEY);
        let keys = Keys::of_etcd(&keys.parse().unwrap());
        assert_eq!(marks(&keys, 101), first, "{file}");
        assert_eq!(marks(&keys, 102), (Some(true), true), "{file}");
    }
}

#[test]
fn retire_and_resume_write_the_same_marks() {
    let sample = V0_7.json("consul-marks.json");
    let consul = Consul::start(&json!({"key": [], "below": sample}).to_string());
    let folder = tempfile::tempdir().unwrap();
    let file = format!(
        "dcs-type: consul\ndcs-endpoints: [{}]\ntrigger-key: {KEY}\ntrigger-value: web1\n",
        consul.url
    );
    fs::write(folder.path().join("db.yml"), file).unwrap();
    for command in ["retire --ip 10.77.0.100", "resume --ip 10.77.0.101"] {
        run(folder.path(), &format!("{command} --config db.yml")).unwrap();
    }
    // In the sample, the commands were given for the next address.
    let then = Keys::of_consul(&sample);
    for (folder, last) in [("removed", 100), ("held", 101)] {
        let key = |last| format!("{KEY}/{folder}/{}", address(last));
        let now = consul.operation(&key(last));
        assert_eq!(now["Verb"], "set");
        assert_eq!(now["Flags"].as_u64().unwrap_or(0), 0);
        assert_eq!(consul.written(&key(last)), then.text(&key(last + 1)));
    }
    let lifted = consul.operation(&format!("{KEY}/removed/10.77.0.101"));
    assert_eq!(lifted["Verb"], "delete");
}

fn codes(reasons: &[Reason]) -> Vec<&str> {
    reasons.iter().map(|reason| &*reason.code).collect()
}

#[test]
fn a_daemon_tells_of_the_removed_and_the_new_address_in_its_file() {
    let status: Report = assert_read_whole(&V0_7.json("status-marks.json"));
    let held = status.groups[0].addresses.iter().map(|it| it.held);
    assert_eq!(Vec::from_iter(held), [true, false, false]);
    let group = &serde_json::to_value(status).unwrap()["groups"][0];
    assert_eq!(group["host-report"]["removed"], json!(["10.77.0.101"]));
    assert_eq!(group["host-report"]["waits-for-new-addresses"], true);
    let verdict: Verdict = assert_read_whole(&group["verdict"]);
    assert_eq!(verdict.state, State::AtRisk);
    assert_eq!(
        codes(&verdict.reasons)[1..3],
        ["removed-address", "new-address"]
    );
}

#[test]
fn a_report_in_consul_has_the_mistakes_in_the_files_of_its_host() {
    let group = Keys::of_consul(&V0_7.json("consul-mistakes.json")).group();
    let (_, report) = group.reports.iter().find(|it| it.0 == "web2").unwrap();
    let report: HostReport = assert_read_whole(&serde_json::from_slice(report).unwrap());
    let report = serde_json::to_value(report).unwrap();
    assert_eq!(
        report["settings"],
        json!({"lock-delay-ms": 1500, "sets-lock-delay": true, "checks": ["health-url"]})
    );
    let reasons: Vec<Reason> = serde_json::from_value(report["reasons"].clone()).unwrap();
    assert_eq!(codes(&reasons), ["checks-address", "broken-file"]);
}

#[test]
fn what_the_status_command_says_of_mistakes_in_files_is_read_and_written() {
    let group = &V0_7.json("command-mistakes.json")["groups"][0];
    assert_read_whole::<GroupReport>(&group["daemon"]);
    let verdict: Verdict = assert_read_whole(&group["verdict"]);
    assert_eq!(verdict.state, State::AtRisk);
    assert_eq!(
        codes(&verdict.reasons)[1..4],
        ["checks-address", "broken-file", "other-lock-delay"]
    );
    assert_eq!(codes(&verdict.notes), ["lacks-check"]);
}
