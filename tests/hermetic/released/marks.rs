//! Tests of the keys below `held/` and `removed/`, which record the VIPs that a group has had.

use serde_json::json;
use vip_core::election::machine::new_addresses::was_held;
use vip_core::election::machine::removed::is_removed;

use super::KEY;
use super::consul::Consul;
use super::release::{EARLY_V0_7, FULL_SETS, V0_7, V0_8};
use super::stores::Keys;

/// Returns whether the group has held `10.77.0.{last}` (`None` if the key is missing), and whether
/// that VIP is removed.
fn marks(keys: &Keys, last: u8) -> (Option<bool>, bool) {
    let (group, vip) = (keys.group(), [10, 77, 0, last].into());
    (was_held(&group, vip), is_removed(&group, vip))
}

#[test]
fn active_and_retired_vip_records_of_earlier_release_are_parsed() {
    let keys = Keys::load(EARLY_V0_7, "etcd.json");
    assert_eq!(marks(&keys, 100), (Some(true), false));
    assert_eq!(marks(&keys, 101), (None, true));

    // In 0.8, only hosts with a shared config file, as set up by `init`, wrote `held/` keys.
    let site = Keys::load(V0_8, "etcd-site.json");
    assert_eq!(marks(&site, 100), (Some(true), false));
    for keys in Keys::of_release(V0_8) {
        assert_eq!(marks(&keys, 100), (None, false));
        assert_eq!(marks(&keys, 101), (None, true));
    }
}

#[test]
fn vip_records_are_parsed_with_and_without_shared_file() {
    for release in FULL_SETS {
        let site = Keys::load(release, "etcd-site.json");
        assert_eq!(marks(&site, 100), (Some(true), false));
        assert_eq!(marks(&site, 101), (Some(true), false));
        for keys in Keys::of_release(release) {
            assert_eq!(marks(&keys, 100), (Some(true), false));
            assert_eq!(marks(&keys, 101), (None, true));
        }
    }
}

#[test]
fn vip_resumed_after_retirement_is_treated_as_newly_added() {
    for file in ["consul-marks.json", "etcd-marks.json"] {
        let keys = Keys::load(V0_7, file);
        assert_eq!(marks(&keys, 100), (Some(true), false));
        assert_eq!(marks(&keys, 101), (Some(true), true));
        assert_eq!(marks(&keys, 102), (Some(false), false));
        assert_eq!(marks(&keys, 103), (None, true));
    }
}

#[test]
fn vips_that_join_removed_or_restored_are_read() {
    for (file, first) in [
        ("etcd-join-removed.json", (Some(true), true)),
        ("etcd-join-lifted.json", (Some(false), false)),
    ] {
        let keys = Keys::load(V0_7, file);
        assert_eq!(marks(&keys, 101), first, "{file}");
        assert_eq!(marks(&keys, 102), (Some(true), true), "{file}");
    }
}

#[test]
fn retire_and_resume_commands_write_same_keys_as_earlier_release() {
    let sample = V0_7.json("consul-marks.json");
    let consul = Consul::start(&json!({"key": [], "below": sample}).to_string());
    consul.run("retire --ip 10.77.0.100");
    consul.run("resume --ip 10.77.0.101");

    // The sample has the results of the same commands for other VIPs.
    let then = Keys::load(V0_7, "consul-marks.json");
    for (prefix, last, last_in_sample) in [("removed", 100, 101), ("held", 101, 102)] {
        let key = |last| format!("{KEY}/{prefix}/10.77.0.{last}");
        let now = consul.operation(&key(last));
        assert_eq!(now["Verb"], "set");
        assert_eq!(now["Flags"].as_u64().unwrap_or(0), 0);
        assert_eq!(consul.written(&key(last)), then.text(&key(last_in_sample)));
    }
    let tombstone = consul.operation(&format!("{KEY}/removed/10.77.0.101"));
    assert_eq!(tombstone["Verb"], "delete");
}
