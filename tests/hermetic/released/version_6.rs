//! Tests of what is new in 0.6. `src/setup/join/tests.rs` reads the files of `init` and `join`.

use serde_json::{Value, json};
use vip_elector::status::verdict::{HostReport, State, Verdict};
use vip_elector::status::{GroupReport, Report};

use super::release::V0_6;
use super::stores::Keys;
use super::{KEY, assert_has_series, assert_read_whole};
use crate::status::{NOW, ask, leader, view};

#[test]
fn reports_say_which_members_of_etcd_hear_each_other() {
    for (file, links) in [
        ("etcd-ready.json", json!({"b": "open", "c": "open"})),
        ("etcd-closed.json", json!({"b": "closed", "c": "open"})),
        (
            "etcd-unreached.json",
            json!({"b": "open", "c": "unreached"}),
        ),
    ] {
        // The reader of these tests has another trigger key.
        let keys = V0_6.text(file).replace("vip/vip", KEY);
        let group = Keys::of_etcd(&keys.parse().unwrap()).group();
        let reports = group.reports.iter().map(|(_, report)| {
            let report: HostReport = assert_read_whole(&serde_json::from_slice(report).unwrap());
            serde_json::to_value(report).unwrap()
        });
        let [leader, ..] = <[Value; 3]>::try_from(Vec::from_iter(reports)).unwrap();
        assert_eq!(leader["links"], links);
        assert_eq!(leader["network"]["is-health-port"], true);
    }
}

#[test]
fn a_daemon_tells_of_its_longest_pause_and_of_reasons_that_last() {
    let status: Report = assert_read_whole(&V0_6.json("status-unreached.json"));
    let report = &serde_json::to_value(status).unwrap()["groups"][0]["host-report"];
    assert_eq!(report["longest-pause-ms"], 1470);
    assert_eq!(report["lasting"], json!(["no-standby", "store-quorum"]));
}

#[test]
fn what_the_status_command_says_of_a_closed_link_is_read_and_written() {
    let group = &V0_6.json("command-closed.json")["groups"][0];
    assert_read_whole::<GroupReport>(&group["daemon"]);
    let verdict: Verdict = assert_read_whole(&group["verdict"]);
    assert_eq!(verdict.state, State::AtRisk);
    assert_eq!(verdict.reasons[0].machine.as_deref(), Some("c"));
}

#[test]
fn the_new_metric_is_still_there() {
    let page = ask(&view(vec![leader(KEY)]), NOW, "/metrics").body;
    assert_has_series(&page, &V0_6.text("new-metrics.txt"));
}
