//! Tests of what is new in 0.8.

use vip_elector::status::GroupReport;
use vip_elector::status::verdict::{HostReport, State, Verdict};

use super::assert_read_whole;
use super::release::V0_8;
use super::stores::Keys;

#[test]
fn a_report_has_the_notes_and_the_warning_of_its_host() {
    let group = Keys::of_consul(&V0_8.json("consul-notes.json")).group();
    let (_, report) = group.reports.iter().find(|it| it.0 == "web2").unwrap();
    let report: HostReport = assert_read_whole(&serde_json::from_slice(report).unwrap());
    let report = serde_json::to_value(report).unwrap();
    assert_eq!(report["reasons"][0]["code"], "edited-file");
    assert_eq!(report["notes"][0]["code"], "unread-file");
    assert!(report["warning"].as_str().unwrap().contains("429"));
}

#[test]
fn what_the_status_command_says_of_them_is_read_and_written() {
    let group = &V0_8.json("command-notes.json")["groups"][0];
    assert_read_whole::<GroupReport>(&group["daemon"]);
    let verdict: Verdict = assert_read_whole(&group["verdict"]);
    assert_eq!((verdict.state, verdict.notes.len()), (State::AtRisk, 3));
}
