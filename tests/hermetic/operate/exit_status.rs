//! Tests that commands fail if their result is incomplete or unsafe.

use serde_json::json;

use super::consul::{Consul, Content};
use super::edited::run;
use super::{code_and_output, config_dir, led, write};

#[test]
fn retiring_a_vip_ignores_store_read_errors_for_groups_that_do_not_have_that_vip() {
    for (vip_of_unreadable, expected) in [("192.0.2.1", 1), ("192.0.2.2", 0)] {
        let folder = config_dir(["vip/a"]);
        let text = format!("dcs-type: consul\ntrigger-key: vip/b\nip: {vip_of_unreadable}\n");
        write(folder.path(), "b", &text);
        let content = led(&["vip/a", "vip/b"]).key("vip/a/removed/192.0.2.1", "x");
        let consul = Consul::with(content.unreadable("vip/b"));
        let (status, text) =
            code_and_output(&consul.run(folder.path(), &["retire", "--ip=192.0.2.1"]));
        assert_eq!(status, Some(expected), "{text}");
        assert!(
            text.contains("vip/a: 192.0.2.1 is removed already"),
            "{text}"
        );
    }
}

#[test]
fn status_command_in_patroni_mode_exits_0_if_another_host_is_leader() {
    for (content, expected) in [(Content::default(), 1), (led(&["pg/leader"]), 0)] {
        let (consul, folder) = (Consul::with(content), config_dir([]));
        let url = &consul.url;
        let text = format!(
            "ip: 192.0.2.1\nnetmask: 24\ninterface: lo\ndcs-type: consul\ndcs-endpoints: [{url}]\n\
             trigger-key: pg/leader\ntrigger-value: web2\nvip-elector:\n  patroni-url: {url}\n"
        );
        write(folder.path(), "pg", &text);
        let (status, text) = run(
            folder.path(),
            &["status", "--follow", "--config=pg.yml", "web2"],
        );
        assert_eq!(status, Some(expected), "{text}");
        assert!(text.contains("no group is led by web2"), "{text}");
    }
}

#[test]
fn guarded_drain_is_refused_if_the_only_standby_has_vip_manager_stopped() {
    let stopped = json!({"state": "at-risk", "code": "no-vip-manager",
        "what": "vip-manager is stopped", "remedy": "start vip-manager"});
    for (reasons, is_refused) in [(json!([stopped]), true), (json!([]), false)] {
        let report = json!({"session": "of-web2", "reasons": reasons}).to_string();
        let content = Content::default().group("vip/a", &["web1", "web2"]);
        let consul = Consul::with(content.key("vip/a/reports/web2", &report));
        let words = ["drain", "web1", "--unless-last"];
        let (_, text) = code_and_output(&consul.run(config_dir(["vip/a"]).path(), &words));
        assert_eq!(consul.changes().is_empty(), is_refused, "{text}");
        assert_eq!(
            text.contains("vip-manager is stopped"),
            is_refused,
            "{text}"
        );
    }
}

#[test]
fn guarded_drain_of_a_leader_without_vip_manager_is_refused_unless_the_vip_is_down() {
    let stopped = json!({"state": "at-risk", "code": "no-vip-manager",
        "what": "web1: vip-manager is stopped", "remedy": "start vip-manager"});
    let down = json!({"state": "down", "code": "no-address", "what": "no VIP", "remedy": "add it"});
    for (reasons, is_refused) in [(json!([stopped]), true), (json!([stopped, down]), false)] {
        let report = json!({"session": "of-web1", "leads": true, "reasons": reasons}).to_string();
        let content = Content::default().group("vip/a", &["web1", "web2"]);
        let consul = Consul::with(content.key("vip/a/reports/web1", &report));
        let words = ["drain", "web1", "--unless-last"];
        let (_, text) = code_and_output(&consul.run(config_dir(["vip/a"]).path(), &words));
        assert_eq!(consul.changes().is_empty(), is_refused, "{text}");
    }
}

#[test]
fn planned_moves_do_not_silently_choose_a_standby_whose_vip_manager_is_stopped() {
    let stopped = json!({"state": "at-risk", "code": "no-vip-manager",
        "what": "vip-manager is stopped", "remedy": "start vip-manager"});
    // The host and the session of the report, the command, whether the command warns, and whether
    // it writes to the store.
    let cases: [(_, _, &[&str], _, _); 9] = [
        ("web2", "of-web2", &["switchover", "web2"], true, false),
        ("web2", "of-web2", &["switchover"], true, false),
        ("web2", "of-web2", &["switchover", "web3"], false, true),
        ("web2", "ended", &["switchover", "web2"], false, true),
        ("web1", "of-web1", &["switchover"], false, true),
        ("web2", "of-web2", &["drain", "web1"], true, false),
        ("web2", "of-web2", &["drain", "web1", "--force"], true, true),
        ("web1", "of-web1", &["drain", "web1"], false, true),
        ("web2", "of-web2", &["drain", "web3"], false, true),
    ];
    for (host, session, words, warns, writes) in cases {
        let report = json!({"session": session, "reasons": [stopped]}).to_string();
        let content = Content::default().group("vip/a", &["web1", "web2", "web3"]);
        let consul = Consul::with(content.key(&format!("vip/a/reports/{host}"), &report));
        let (_, text) = code_and_output(&consul.run(config_dir(["vip/a"]).path(), words));
        let has_warned = text.contains("vip-manager is stopped on");
        let outcome = (has_warned, !consul.changes().is_empty());
        assert_eq!(outcome, (warns, writes), "{words:?}: {text}");
    }
}

#[test]
fn script_may_drain_the_last_host_only_if_the_vip_is_already_down() {
    for (code, is_drained) in [("no-address", true), ("two-holders", false)] {
        let reason = json!({"state": "down", "code": code, "what": "a fault", "remedy": "fix it"});
        let report = json!({"session": "of-web1", "leads": true, "reasons": [reason]});
        let content = Content::default().group("vip/a", &["web1"]);
        let consul = Consul::with(content.key("vip/a/reports/web1", &report.to_string()));
        let (_, text) =
            code_and_output(&consul.run(config_dir(["vip/a"]).path(), &["drain", "web1"]));
        assert_eq!(!consul.changes().is_empty(), is_drained, "{text}");
    }
}
