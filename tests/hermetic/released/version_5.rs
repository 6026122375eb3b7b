//! Tests of what is new in 0.5. `setup.rs` reads the files of `init` and `join`.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use vip_core::election::call::Change;
use vip_core::election::candidate::QUORUM_ENDS;
use vip_core::election::lock::LockState;
use vip_elector::status::verdict::{HostReport, Verdict};
use vip_elector::status::{GroupReport, Report, Role};
use vip_store::etcd::changes::Writer;

use super::keys::writer;
use super::release::V0_5;
use super::stores::Keys;
use super::{assert_file_means, assert_read_whole};
use crate::config::Host;

#[test]
fn the_new_options_are_taken_as_they_were() {
    let host = Host::with_file(V0_5.text("new-options.yml"));
    assert_file_means(host, V0_5.text("new-options.txt").lines());
}

#[test]
fn the_warning_of_a_member_that_stops_is_read() {
    let group = Keys::of_etcd(&V0_5.json("etcd-warning.json")).group();
    assert_eq!(group.request.unwrap().to.as_deref(), Some(QUORUM_ENDS));
}

#[tokio::test]
async fn a_list_with_only_the_leader_is_read_and_written() {
    let keys = Keys::of_etcd(&V0_5.json("etcd-alone.json"));
    let group = keys.group();
    let voters = group.voters.unwrap().voters;
    assert_eq!(voters.hosts.len(), 1);
    assert!(voters.names("lb1", group.candidates[0].machine));
    assert_eq!(voters.unlisted_wait, Duration::from_secs(600));
    let LockState::Held {
        by, index, list, ..
    } = keys.lock()
    else {
        panic!("{:?}", keys.lock());
    };
    assert_eq!(list, Some(voters.number));

    let leader = Writer {
        vips: &group.vips.of_list,
        leads_since: Some(SystemTime::now()),
        ..writer("lb1")
    };
    let change = Change::SetVoters {
        session: by,
        index,
        voters: Some(voters),
    };
    keys.assert_written(leader, change, &["", "/lock", "/holder", "/voters"])
        .await;
}

#[test]
fn reports_say_what_each_host_sees_on_the_network() {
    let group = Keys::of_etcd(&V0_5.json("etcd-withheld.json")).group();
    let [_, lb1, lb2] = ["arb", "lb1", "lb2"].map(|name| {
        let (_, report) = group.reports.iter().find(|(host, _)| host == name).unwrap();
        let report: Value = serde_json::from_slice(report).unwrap();
        assert_read_whole::<HostReport>(&report);
        report["network"].clone()
    });
    assert_eq!(
        lb1["duplicates"],
        json!([["10.77.0.101", [2, 0, 0, 0, 1, 1]]])
    );
    assert_eq!(lb2["passes"], json!({"lb1": true}));
}

#[test]
fn what_a_daemon_says_of_itself_is_read_and_written() {
    let [lb1, lb2] = ["status-withheld.json", "status-drained.json"].map(|file| {
        assert_read_whole::<Report>(&V0_5.json(file))
            .groups
            .remove(0)
    });
    assert_eq!((lb1.role, lb2.role), (Role::Leader, Role::Standby));
    assert!(lb1.addresses[0].held && !lb1.addresses[1].held);
    assert!(lb2.drained);
}

#[test]
fn reports_in_consul_tell_of_a_firewall_and_of_a_gateway_that_answers() {
    let [defects, anybody] = ["consul-defects.json", "consul-anybody.json"].map(|file| {
        let group = Keys::Consul(V0_5.json(file).as_array().unwrap().clone()).group();
        let reports = group.reports.iter().map(|(_, report)| {
            let report: HostReport = assert_read_whole(&serde_json::from_slice(report).unwrap());
            serde_json::to_value(report).unwrap()["network"].take()
        });
        <[Value; 2]>::try_from(Vec::from_iter(reports)).unwrap()
    });
    assert_eq!(defects[0]["passes"], json!({"web2": false}));
    assert_eq!(defects[1]["is-closed"], true);
    assert_eq!(anybody[1]["answered-by"], "anybody");
}

#[test]
fn what_the_status_command_says_of_new_defects_is_read_and_written() {
    for name in ["defects", "disk-full", "by-hand"] {
        let group = &V0_5.json(&format!("command-{name}.json"))["groups"][0];
        assert_read_whole::<Verdict>(&group["verdict"]);
        assert_read_whole::<GroupReport>(&group["daemon"]);
    }
}
