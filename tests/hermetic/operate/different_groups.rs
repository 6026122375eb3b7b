//! Tests commands for groups of one daemon in which a host has different roles or problems.

use std::time::UNIX_EPOCH;

use serde_json::Value;

use super::consul::{Consul, Content};
use super::{code_and_output, config_dir, led, write};

const GROUPS: [&str; 3] = ["vip/a", "vip/b", "vip/c"];

#[test]
fn unfit_host_is_shown_with_its_reason_for_each_group() {
    let now = UNIX_EPOCH.elapsed().unwrap().as_secs();
    for (at, expected) in [(now, "no database"), (now - 600, "no name server")] {
        let content = Content::default()
            .group("vip/a", &["web1", "web2"])
            .group("vip/b", &["web1"])
            .group("vip/c", &["web1"])
            .unfit("vip/b", "web2", "no name server", now)
            .unfit("vip/c", "web2", "no database", at);
        let (consul, directory) = (Consul::with(content), config_dir(GROUPS));
        let output = consul.run(directory.path(), &["status", "--json"]);
        let json: Value = serde_json::from_slice(&output.stdout).unwrap();
        for (group, why) in ["healthy", "no name server", expected].iter().enumerate() {
            let health = json["groups"][group]["hosts"][1]["health"].as_str();
            assert!(health.unwrap().starts_with(why), "{json:#}");
        }
        let verdict = json["groups"][2]["verdict"].to_string();
        assert!(
            verdict.contains(&format!("web2 cannot lead: {expected}")),
            "{verdict}"
        );
        let (_, text) = code_and_output(&consul.run(directory.path(), &["status"]));
        assert!(text.ends_with("; web2 is unfit\n"), "{text}");
    }
}

#[test]
fn switchover_of_all_groups_skips_those_of_which_the_host_is_a_witness() {
    let content = Content::default()
        .group("vip/a", &["web2", "web1"])
        .group("vip/b", &["web1"])
        .group("vip/c", &["web1"])
        .witness("vip/b", "web2")
        .witness("vip/c", "web2")
        .witness("vip/a", "web3")
        .witness("vip/b", "web3")
        .witness("vip/c", "web3");
    let (consul, directory) = (Consul::with(content), config_dir(GROUPS));
    let run = |words: &[&str]| code_and_output(&consul.run(directory.path(), words));
    let (status, text) = run(&["switchover", "web2"]);
    assert_eq!(status, Some(0), "{text}");
    assert!(
        text.contains("skipped vip/b, vip/c, of which web2 is a witness"),
        "{text}"
    );
    for words in [&["switchover", "web2", "b"][..], &["switchover", "web3"]] {
        let (status, text) = run(words);
        assert!(
            status == Some(1) && text.contains("it is a witness"),
            "{text}"
        );
    }
    let (status, text) = run(&["rebalance"]);
    assert!(
        status == Some(0) && text.contains("nothing to move"),
        "{text}"
    );
    assert_eq!(consul.changes(), [""; 0]);
}

#[test]
fn entry_is_selected_by_its_name_whatever_its_trigger_key() {
    let (consul, directory) = (Consul::with(led(&["vip/a", "pg/leader"])), config_dir([]));
    let text = "dcs-type: consul\ntrigger-key: vip/a\n\
        vip-elector: {groups: {db: {trigger-key: pg/leader}}}\n";
    write(directory.path(), "a", text);
    for words in [
        &["status", "db"][..],
        &["history", "db"],
        &["switchover", "web2", "db"],
    ] {
        let (_, text) = code_and_output(&consul.run(directory.path(), words));
        assert!(
            text.contains("pg/leader") && !text.contains("vip/a"),
            "{text}"
        );
    }
}
