//! Tests that JSON output, metrics and hook variables keep every field of 0.9 and 0.10.

use std::collections::BTreeSet;
use std::fs;
use std::sync::Arc;

use serde_json::Value;
use tokio::sync::{Notify, watch};
use vip_elector::config::{HookKind, Hooks, MetricsDetail};
use vip_elector::doctor;
use vip_elector::doctor::report::{Findings, Subject};
use vip_elector::hooks::state::HookState;
use vip_elector::hooks::{self, About};
use vip_elector::status::verdict::{State, Verdict};
use vip_elector::status::{GroupReport, Report, Role};

use super::consul::Consul;
use super::release::{FULL_SETS, Release, V0_5, V0_7, V0_9, V0_10};
use super::{KEY, TIMEOUT, assert_has, assert_read_whole, assert_shaped};
use crate::status::{NOW, leader, respond_to, view};

/// Returns the JSON that a command prints when Consul has the keys of `release`.
fn json_output(release: Release, command: &str) -> Value {
    let consul = Consul::start(&release.text("consul.json"));
    consul.run(command).parse().unwrap()
}

#[test]
fn status_command_prints_same_json_for_same_keys() {
    for release in FULL_SETS {
        let now = json_output(release, "status --json");
        let mut then = release.json("status-command.json");
        // Compare only the types of `remarks` and `verdict`. Their values depend on the current
        // time, and on Consul's servers, which the mock lacks.
        let fields = then["groups"][0].as_object_mut().unwrap();
        assert!(fields.remove("remarks").is_some() && now["groups"][0]["remarks"].is_array());
        assert_read_whole::<Verdict>(&fields.remove("verdict").unwrap());
        assert!(now["groups"][0]["verdict"].is_object());
        assert_has(&now, &then);
    }
}

#[test]
fn history_command_prints_same_json_for_same_keys() {
    for release in FULL_SETS {
        let now = json_output(release, "history --json");
        assert_has(&now, &release.json("history-command.json"));
    }
}

/// The samples of 0.5 and 0.7 show faults that the newer ones do not.
#[test]
fn verdict_and_daemon_report_of_status_command_keep_all_fields() {
    for (release, name, state) in [
        (V0_5, "defects", State::AtRisk),
        (V0_5, "disk-full", State::AtRisk),
        (V0_5, "by-hand", State::AtRisk),
        (V0_7, "mistakes", State::AtRisk),
        (V0_9, "notes", State::AtRisk),
        (V0_9, "site", State::Ready),
        (V0_10, "notes", State::AtRisk),
        (V0_10, "site", State::Ready),
        (V0_10, "groups", State::Ready),
    ] {
        let group = &release.json(&format!("command-{name}.json"))["groups"][0];
        assert_read_whole::<GroupReport>(&group["daemon"]);
        let verdict: Verdict = assert_read_whole(&group["verdict"]);
        assert_eq!(verdict.state, state, "{name}");
    }
}

#[test]
fn status_endpoint_keeps_all_fields() {
    for release in FULL_SETS {
        assert_status_keeps_fields(release);
    }
}

fn assert_status_keeps_fields(release: Release) {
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
        let mut then = release.json(&format!("status-{name}.json"));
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
        // `why-codes` is omitted if it is empty, as it is for the leader in `now`.
        then["groups"][0]
            .as_object_mut()
            .unwrap()
            .remove("why-codes");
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
fn status_endpoint_keeps_reason_codes() {
    for release in FULL_SETS {
        for (name, codes) in [
            ("codes", &["foreign-address"][..]),
            ("code-drained", &["drained"]),
            ("code-hold-down", &["hold-down"]),
            ("code-keepalived", &["foreign-address", "keepalived"]),
            ("code-no-host-answers", &["no-host-answers"]),
            ("code-prepared", &["prepared"]),
        ] {
            let report: Report = assert_read_whole(&release.json(&format!("status-{name}.json")));
            assert_eq!(report.groups[0].why_codes, codes, "{release:?}");
        }
    }
}

#[test]
fn status_endpoint_keeps_fields_of_pause_and_dead_link() {
    for (file, pointer, expected) in [
        ("status-pause.json", "/pause/reason", "upgrade"),
        ("status-dead-link.json", "/host-report/dead-link", "eth0"),
    ] {
        let report: Report = assert_read_whole(&V0_10.json(file));
        let group = serde_json::to_value(&report.groups[0]).unwrap();
        assert_eq!(group.pointer(pointer).unwrap(), expected);
    }
}

#[test]
fn status_and_history_commands_print_same_json_for_same_pause() {
    let consul = Consul::start(&V0_10.text("consul-pause.json"));
    let [status, history]: [Value; 2] =
        ["status --json", "history --json"].map(|command| consul.run(command).parse().unwrap());
    let then = V0_10.json("command-pause.json");
    assert_has(&status["groups"][0]["pause"], &then["groups"][0]["pause"]);
    assert_has(&history, &V0_10.json("history-pause.json"));
}

#[test]
fn status_endpoint_keeps_verdict_on_leader_that_cannot_reach_store() {
    for release in FULL_SETS {
        let sample = release.json("status-store-notice.json");
        let report: Report = assert_read_whole(&sample);
        assert_eq!(report.groups[0].role, Role::Standby);
        let verdict: Verdict = assert_read_whole(&sample["groups"][0]["verdict"]);
        assert_eq!(verdict.state, State::AtRisk);
    }
}

/// The trigger keys of the two daemons in the samples `*-several.json`.
const SEVERAL: [&str; 2] = [KEY, "service/mail/leader"];

#[test]
fn status_and_history_of_several_daemons_have_same_shape_as_for_one() {
    for release in FULL_SETS {
        for (command, file) in [
            ("status --json", "command-several.json"),
            ("history --json", "history-several.json"),
        ] {
            let (now, mut then) = (json_output(release, command), release.json(file));
            let groups = then["groups"].as_array_mut().unwrap();
            assert_eq!(groups.len(), SEVERAL.len(), "{file}");
            for (group, key) in groups.iter_mut().zip(SEVERAL) {
                assert_eq!(group["group"], key, "{file}");
                // The mock has neither a daemon nor Consul's servers, on which these fields depend.
                let fields = group.as_object_mut().unwrap();
                if let Some(daemon) = fields.remove("daemon") {
                    assert_eq!(assert_read_whole::<GroupReport>(&daemon).group, key);
                    assert_read_whole::<Verdict>(&fields.remove("verdict").unwrap());
                }
                assert_shaped(&now["groups"][0], group, file);
            }
        }
    }
}

#[test]
fn doctor_report_of_several_daemons_keeps_all_fields() {
    let mut findings = Findings::of(Some(KEY));
    findings.warning(Subject::Lock, "a problem", "a remedy");
    let report = doctor::report::Report {
        findings: findings.done(),
        ..Default::default()
    };
    let now: Value = report.json().unwrap().parse().unwrap();
    for release in FULL_SETS {
        let then = release.json("doctor-several.json");
        assert_shaped(&now, &then, "doctor");

        let findings = then["findings"].as_array().unwrap().iter();
        let groups = BTreeSet::from_iter(findings.filter_map(|finding| finding["group"].as_str()));
        assert_eq!(groups, SEVERAL.into());
    }
}

#[test]
fn metrics_keep_all_series() {
    for release in FULL_SETS {
        for (detail, file) in [
            (MetricsDetail::Groups, "metrics.txt"),
            (MetricsDetail::Summary, "metrics-summary.txt"),
        ] {
            let mut view = view(vec![leader(KEY)]);
            view.metrics = detail;
            let [now, then] = [respond_to(&view, NOW, "/metrics").body, release.text(file)]
                .map(|page| BTreeSet::from_iter(page.lines().filter_map(series)));
            assert!(then.is_subset(&now), "{file}: {:?}", then.difference(&now));
        }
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
    for release in FULL_SETS {
        for (role, file) in [
            (HookKind::Leader, "hook-leader.txt"),
            (HookKind::Standby, "hook-standby.txt"),
            (HookKind::Fault, "hook-fault.txt"),
        ] {
            assert_hook_gets(role, &release.text(file)).await;
        }
    }
}

/// `before-leader` and `before-standby` can only be run by an election. One function builds the
/// variables of all hooks, so this test runs the `on-*` hook with the same role.
#[tokio::test]
async fn before_hooks_get_same_variables_as_other_hooks() {
    for (role, file) in [
        (HookKind::Leader, "hook-before-leader.txt"),
        (HookKind::Standby, "hook-before-standby.txt"),
    ] {
        assert_hook_gets(role, &V0_10.text(file)).await;
    }
}

/// Runs the hook for `role`, and asserts that its environment has every line of `sample`.
async fn assert_hook_gets(role: HookKind, sample: &str) {
    let variable = |prefix| sample.lines().find_map(|line| line.strip_prefix(prefix));
    let reason = variable("VIP_ELECTOR_REASON=").unwrap();
    let term = variable("VIP_ELECTOR_TERM=").unwrap().parse().ok();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("variables");
    let command = format!("env | grep ^VIP_ELECTOR_ | sort >{}", file.display());
    let (_hooks, hooks) = watch::channel(Hooks {
        on_leader: Some(command.clone()),
        on_standby: Some(command.clone()),
        on_fault: Some(command),
        timeout: TIMEOUT,
        ..Hooks::default()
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
        leader: variable("VIP_ELECTOR_LEADER=").map(str::to_owned),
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
