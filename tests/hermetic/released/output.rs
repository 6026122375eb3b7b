//! Tests that JSON output, metrics and hook variables keep every field of the previous release.

use std::collections::BTreeSet;
use std::fs;
use std::sync::Arc;

use serde_json::Value;
use tokio::sync::{Notify, watch};
use vip_elector::config::{HookKind, Hooks, MetricsDetail};
use vip_elector::hooks::state::HookState;
use vip_elector::hooks::{self, About};
use vip_elector::status::verdict::{State, Verdict};
use vip_elector::status::{GroupReport, Report, Role};

use super::consul::Consul;
use super::release::{PREVIOUS, V0_5, V0_7, V0_8};
use super::{KEY, TIMEOUT, assert_has, assert_read_whole, assert_shaped};
use crate::status::{NOW, leader, respond_to, view};

/// Returns the JSON that a command prints when Consul has the keys of the previous release.
fn json_output(command: &str) -> Value {
    let consul = Consul::start(&PREVIOUS.text("consul.json"));
    consul.run(command).parse().unwrap()
}

#[test]
fn status_command_prints_same_json_for_same_keys() {
    let now = json_output("status --json");
    let mut then = PREVIOUS.json("status-command.json");
    // Compare only the types of `remarks` and `verdict`. Their values depend on the current time,
    // and on Consul's servers, which the mock lacks.
    let fields = then["groups"][0].as_object_mut().unwrap();
    assert!(fields.remove("remarks").is_some() && now["groups"][0]["remarks"].is_array());
    assert_read_whole::<Verdict>(&fields.remove("verdict").unwrap());
    assert!(now["groups"][0]["verdict"].is_object());
    assert_has(&now, &then);
}

#[test]
fn history_command_prints_same_json_for_same_keys() {
    let now = json_output("history --json");
    assert_has(&now, &PREVIOUS.json("history-command.json"));
}

/// The samples of 0.5 and 0.7 show faults that the newer ones do not.
#[test]
fn verdict_and_daemon_report_of_status_command_keep_all_fields() {
    for (release, name, state) in [
        (V0_5, "defects", State::AtRisk),
        (V0_5, "disk-full", State::AtRisk),
        (V0_5, "by-hand", State::AtRisk),
        (V0_7, "mistakes", State::AtRisk),
        (V0_8, "notes", State::AtRisk),
        (V0_8, "site", State::Ready),
    ] {
        let group = &release.json(&format!("command-{name}.json"))["groups"][0];
        assert_read_whole::<GroupReport>(&group["daemon"]);
        let verdict: Verdict = assert_read_whole(&group["verdict"]);
        assert_eq!(verdict.state, state, "{name}");
    }
}

#[test]
fn status_endpoint_keeps_all_fields() {
    let now = respond_to(&view(vec![leader(KEY)]), NOW, "/status").body;
    let now: Value = now.parse().unwrap();
    for (name, role, is_candidate, is_healthy) in [
        ("leader", Role::Leader, true, true),
        ("standby", Role::Standby, true, true),
        ("witness", Role::Standby, false, true),
        ("drained", Role::Standby, false, false),
        ("unhealthy", Role::Standby, false, false),
        ("follower", Role::Leader, true, true),
    ] {
        let mut then = PREVIOUS.json(&format!("status-{name}.json"));
        let group = assert_read_whole::<Report>(&then).groups.remove(0);
        assert_eq!(
            (group.role, group.candidate),
            (role, is_candidate),
            "{name}"
        );
        assert_eq!(group.healthy, Some(is_healthy), "{name}");
        assert_eq!(group.addresses[0].held, role == Role::Leader, "{name}");
        assert_eq!(group.drained, name == "drained");

        // These objects omit empty fields, so only `assert_read_whole` can check them.
        for part in ["verdict", "host-report"] {
            then["groups"][0][part].as_object_mut().unwrap().clear();
        }
        assert_shaped(&now, &then, name);
    }
}

#[test]
fn status_endpoint_keeps_fields_of_removed_and_new_vips() {
    let report: Report = assert_read_whole(&V0_7.json("status-marks.json"));
    let held = report.groups[0].addresses.iter().map(|vip| vip.held);
    assert_eq!(Vec::from_iter(held), [true, false, false]);
}

#[test]
fn metrics_keep_all_series() {
    for (detail, file) in [
        (MetricsDetail::Groups, "metrics.txt"),
        (MetricsDetail::Summary, "metrics-summary.txt"),
    ] {
        let mut view = view(vec![leader(KEY)]);
        view.metrics = detail;
        let [now, then] = [respond_to(&view, NOW, "/metrics").body, PREVIOUS.text(file)]
            .map(|page| BTreeSet::from_iter(page.lines().filter_map(series)));
        assert!(then.is_subset(&now), "{file}: {:?}", then.difference(&now));
    }
}

/// Returns a line's series without its value, and without label values that depend on the host or
/// the moment.
fn series(line: &str) -> Option<String> {
    let (name, labels) = line.split_once('{').unwrap_or((line, ""));
    if name.starts_with('#') {
        return None;
    }
    let is_transition = name == "vip_elector_transitions_total";
    let labels = labels.split('}').next().unwrap_or_default();
    let labels = labels.split(',').map(|label| match label.split_once('=') {
        Some((label @ ("group" | "address" | "interface" | "version"), _)) => label,
        Some((label, _)) if is_transition => label,
        _ => label,
    });
    let name = name.split(' ').next().unwrap_or_default();
    Some(format!("{name} {}", labels.collect::<Vec<_>>().join(" ")))
}

#[tokio::test]
async fn hooks_get_same_variables() {
    for (role, reason, file) in [
        (
            HookKind::Leader,
            "this host holds the lock",
            "hook-leader.txt",
        ),
        (HookKind::Standby, "web1 leads", "hook-standby.txt"),
        (
            HookKind::Fault,
            "this host is not healthy: drained",
            "hook-fault.txt",
        ),
    ] {
        assert_hook_gets(role, reason, &PREVIOUS.text(file)).await;
    }
}

/// Runs the hook for `role`, and asserts that its environment has every line of `sample`.
async fn assert_hook_gets(role: HookKind, reason: &str, sample: &str) {
    let term = sample
        .lines()
        .find_map(|line| line.strip_prefix("VIP_ELECTOR_TERM=")?.parse().ok());
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("variables");
    let command = format!("env | grep ^VIP_ELECTOR_ | sort >{}", file.display());
    let (_hooks, hooks) = watch::channel(Hooks {
        on_leader: Some(command.clone()),
        on_standby: Some(command.clone()),
        on_fault: Some(command),
        on_address: None,
        timeout: TIMEOUT,
    });
    let about = About {
        group: KEY.to_owned(),
        addresses: vec!["10.77.0.100".parse().unwrap()],
        runs: Arc::default(),
    };
    let state = HookState {
        role,
        reason: reason.to_owned(),
        term,
        leader: Some("web1".to_owned()),
    };
    // Dropping the sender makes this the last state, so the task ends after the hook.
    let (_, state) = watch::channel(Some(state));
    hooks::run(about, hooks, state, None, &Notify::new()).await;
    let now = fs::read_to_string(file).unwrap();
    let missing: Vec<&str> = sample
        .lines()
        .filter(|line| !now.lines().any(|now| now == *line))
        .collect();
    assert_eq!(missing, [""; 0], "{now}");
}
