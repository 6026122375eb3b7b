//! Tests that each reason in the verdict disappears once its cause is gone, on all hosts and
//! without a restart.
//!
//! The tests cover the state kept in snapshots and stored reports. They supply the election's
//! status, the store's keys and the results of the daemon's periodic checks as inputs. So they
//! cannot verify that a new check overwrites its field of `Checks` on every run, which it must do.

mod site;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::json;
use vip_base::lock::lock;
use vip_core::election::call::FailureKind;
use vip_core::election::health::Health;
use vip_core::election::machine::new_addresses::NewAddresses;
use vip_core::election::status::{LockDelay, Phase, Status, StoreOperation, StoreProblem};

use self::site::{NOW, Site, VIP};
use super::checks::HookProgram;
use super::counters::{Conflict, Unfinished};
use super::verdict::network::NetworkReport;
use super::verdict::{Kind, Patroni, Reason, State};
use super::why::NotLeading;

/// Returns the snapshot of a healthy leader that has read its lock.
pub(super) fn leading_snapshot() -> super::snapshot::Snapshot {
    let mut site = Site::new();
    site.codes();
    site.a.snapshot
}

/// Injects a fault into the test site if the flag is true, and removes it otherwise.
type Fault = fn(&mut Site, bool);

/// The kinds that only a command detects, from a fresh read. They cannot become stale, so they need
/// no test here.
const ONLY_IN_COMMANDS: [Kind; 1] = [Kind::KeyOverwritten];

const FAULTS: &[(Kind, Fault)] = &[
    (Kind::BrokenFile, |site, on| {
        site.b.checks.of_files = found(Kind::BrokenFile, on).pop()
    }),
    (Kind::ByHand, |site, on| {
        let copies = &site.a.snapshot.about.address_counters.copies;
        *lock(copies) = on.then_some((VIP, 32)).into_iter().collect();
    }),
    (Kind::Certificate, |site, on| {
        site.b.checks.reasons = found(Kind::Certificate, on)
    }),
    (Kind::CheckFails, |site, on| {
        let (reason, interval) = ("it fails".into(), None);
        let failing = on.then_some(Health::Failing { reason, interval });
        site.a.status.health = failing.unwrap_or(Health::Good);
    }),
    (Kind::CheckWarns, |site, on| {
        site.b.checks.warnings = of_group(on, "it warns".to_owned())
    }),
    (Kind::ChecksAddress, |site, on| {
        site.b.checks.of_settings = found(Kind::ChecksAddress, on)
    }),
    (Kind::ClosedPort, |site, on| {
        site.a.status.unreachable_hosts = list(on, "b".to_owned())
    }),
    (Kind::CutOff, |site, on| site.b.status.cut_off = on),
    (Kind::DiskFull, |site, on| {
        site.b.checks.reasons = found(Kind::DiskFull, on)
    }),
    (Kind::EditedFile, |site, on| {
        site.b.checks.of_files = found(Kind::EditedFile, on).pop()
    }),
    (Kind::Firewall, |site, on| {
        let report = NetworkReport {
            service_port: Some(80),
            is_closed: on,
            ..NetworkReport::default()
        };
        site.b.checks.network = Some(Arc::new(of_group(true, report)));
    }),
    (Kind::Hook, |site, on| {
        hook_has_failed(&mut site.b);
        let changed_at = UNIX_EPOCH + Duration::from_secs(if on { 5 } else { 15 });
        hook_program(&mut site.b).changed_at = Some(changed_at);
    }),
    (Kind::Hook, |site, on| {
        hook_has_failed(&mut site.b);
        hook_program(&mut site.b).command += if on { "" } else { " --fixed" };
    }),
    (Kind::LacksCheck, |site, on| {
        site.a.checks.settings = settings(json!({"checks": ["health-port"]}));
        site.b.checks.settings = settings(json!({"checks": list(!on, "health-port")}));
    }),
    (Kind::OtherFile, |site, on| {
        site.a.checks.settings = settings(json!({"file": {"health-port": 1}}));
        site.b.checks.settings = settings(json!({"file": {"health-port": 1 + u8::from(on)}}));
    }),
    (Kind::NewAddress, |site, on| {
        lock(&site.b.snapshot.others).record_new(&NewAddresses {
            awaited: list(on, VIP),
            ..NewAddresses::default()
        });
    }),
    (Kind::NoAddress, |site, on| site.a.has_vip = !on),
    (Kind::NoAddress, |site, on| {
        site.b.status.address_answers = Some(!on)
    }),
    (Kind::NoFollower, |site, on| {
        patroni(site);
        site.b.status.unreachable_hosts = list(on, "c".to_owned());
    }),
    (Kind::NoLeader, |site, on| site.has_leader = !on),
    (Kind::NoStandby, |site, on| {
        site.missing_keys = [list(on, "candidates/b"), list(on, "candidates/c")].concat();
    }),
    (Kind::NoVipManager, |site, on| {
        site.b.checks.of_groups = of_group(on, found(Kind::NoVipManager, on))
    }),
    (Kind::NoWitness, |site, on| {
        site.missing_keys = list(on, "candidates/c")
    }),
    (Kind::NotChecked, |site, on| {
        site.b.checks.network = on.then(Arc::default)
    }),
    (Kind::OneEndpoint, |site, on| {
        site.b.checks.reasons = found(Kind::OneEndpoint, on)
    }),
    (Kind::OtherAddress, |site, on| {
        site.entry("b")["addresses"] = json!(format!("{:016}", u8::from(on)));
    }),
    (Kind::OtherLockDelay, |site, on| {
        let delay = |ms| settings(json!({"lock-delay-ms": ms, "sets-lock-delay": true}));
        site.a.checks.settings = delay(2000);
        site.b.checks.settings = delay(if on { 3000 } else { 2000 });
    }),
    (Kind::PatroniPaused, |site, on| patroni(site).is_paused = on),
    (Kind::PatroniPort, |site, on| {
        let answer = if on {
            Err("refused".to_owned())
        } else {
            Ok(true)
        };
        patroni(site).members.insert("c".to_owned(), answer);
    }),
    (Kind::Paused, |site, on| {
        site.keys.insert("pause".to_owned(), json!({"leader": "a"}));
        site.missing_keys = list(!on, "pause");
    }),
    (Kind::Removed, |site, on| {
        lock(&site.b.snapshot.others).record_removed(Some(&list(on, VIP)));
    }),
    (Kind::Route, |site, on| {
        site.b.checks.of_groups = of_group(on, found(Kind::Route, on))
    }),
    (Kind::Route, |site, on| {
        let about = site.a.snapshot.about.clone();
        if on {
            lock(&about.address_counters.refused_routes).insert(VIP, "refused".to_owned());
        } else {
            site.a.snapshot.restart(about, UNIX_EPOCH, NOW);
        }
    }),
    (Kind::SameName, |site, on| {
        site.b.status.twin = on.then(|| ([192, 0, 2, 9], 8547).into())
    }),
    (Kind::StoreFull, |site, on| {
        site.servers.alarms = Ok(list(on, "NOSPACE".to_owned()))
    }),
    (Kind::StoreQuorum, |site, on| {
        site.servers.voters[2].is_up = Some(!on)
    }),
    (Kind::StoreSilent, |site, on| {
        site.a.status.problem = store_problem(FailureKind::Unavailable, on)
    }),
    (Kind::StoreTrouble, |site, on| {
        site.b.status.problem = store_problem(FailureKind::Denied, on)
    }),
    (Kind::StoreTrouble, |site, on| {
        site.b.checks.refusal = on.then(|| "denied".to_owned())
    }),
    (Kind::TwoHolders, conflict_ends_while_vip_is_away),
    (Kind::TwoHolders, |site, on| {
        site.a.checks.patroni = Some(patroni(site).clone());
        conflict_ends_while_vip_is_away(site, on);
    }),
    (Kind::TwoHolders, |site, on| {
        site.b.checks.stray_vips = of_group(on, VIP)
    }),
    (Kind::UnreadFile, |site, on| {
        site.b.checks.unread_files = found(Kind::UnreadFile, on)
    }),
    (Kind::UnsupportedVersion, |site, on| {
        site.entry("b")["version"] = json!(if on { "0.8.0" } else { "0.9.0" });
    }),
];

#[test]
fn every_reason_code_has_test_case() {
    let covered = FAULTS.iter().map(|(kind, _)| kind).chain(&ONLY_IN_COMMANDS);
    assert_eq!(
        BTreeSet::from_iter(covered.map(|kind| kind.code())),
        BTreeSet::from_iter(Kind::ALL.iter().map(|kind| kind.code())),
        "add a row to FAULTS for each new code"
    );
}

#[test]
fn every_reason_disappears_when_its_cause_is_fixed() {
    let mut problems = BTreeSet::new();
    for (row, (kind, fault)) in FAULTS.iter().enumerate() {
        let (mut site, code) = (Site::new(), kind.code());
        for on in [false, true, false, true, false] {
            fault(&mut site, on);
            let codes = site.codes();
            if on && !codes.contains(code) {
                problems.insert(format!("row {row}: no {code} in {codes:?}"));
            } else if !on && !codes.is_empty() {
                problems.insert(format!("row {row}: {codes:?} without a cause"));
            }
        }
    }
    assert!(problems.is_empty(), "{problems:#?}");
}

#[test]
fn stored_report_omits_output_of_consul_check() {
    let mut site = Site::new();
    let reason = vip_store::explanation::Explanation::quoting_local_output(
        "check 'c' exits with 1: output".to_owned(),
        "check 'c' exits with 1".to_owned(),
    );
    let interval = None;
    site.a.status.health = Health::Failing { reason, interval };
    site.codes();
    let report = &site.keys["reports/a"];
    assert_eq!(report["failing"], "check 'c' exits with 1");
    assert!(!report.to_string().contains("output"), "{report}");
}

#[test]
fn urls_in_report_of_earlier_release_are_cut() {
    let text = "check 'c' warns: GET http://u:pw@web/?t=1: 429";
    let entry = vip_store::entries::Entry {
        value: json!({ "session": "a", "failing": text, "warning": text })
            .to_string()
            .into(),
        session: None,
        index: 1,
    };
    let (group, _) = vip_store::entries::read("k", 1, [("k/reports/a".to_owned(), entry)]);
    let report = super::verdict::HostReport::stored(&group, "a").unwrap();
    let expected = Some("check 'c' warns: GET http://web: 429".to_owned());
    assert_eq!([&report.failing, &report.warning], [&expected; 2]);
}

#[test]
fn hook_failure_stays_in_status_after_the_hooks_command_line_is_edited() {
    let mut site = Site::new();
    hook_has_failed(&mut site.a);
    hook_program(&mut site.a).command += " --fixed";
    assert!(site.codes().contains(Kind::Hook.code()));
}

fn conflict_ends_while_vip_is_away(site: &mut Site, on: bool) {
    if on {
        *lock(&site.a.snapshot.about.address_counters.last_conflict) = Some(Conflict {
            address: VIP,
            mac: "02:00:00:00:00:07".to_owned(),
            at: UNIX_EPOCH,
            received_at: NOW,
        });
    } else {
        site.a.has_vip = false;
        site.codes();
        site.a.has_vip = true;
    }
}

/// Records that `on-leader` failed 10 s after the epoch.
fn hook_program(daemon: &mut site::Daemon) -> &mut HookProgram {
    let hooks = Arc::make_mut(&mut daemon.checks.hooks).values_mut().next();
    Arc::make_mut(&mut hooks.unwrap()[0].1)
}

fn hook_has_failed(daemon: &mut site::Daemon) {
    let (command, at) = (
        "/opt/start".to_owned(),
        UNIX_EPOCH + Duration::from_secs(10),
    );
    let program = HookProgram {
        command: command.clone(),
        ..HookProgram::default()
    };
    daemon.checks.hooks = Arc::new(of_group(true, vec![("on-leader", Arc::new(program))]));
    let runs = &daemon.snapshot.about.hooks;
    lock(&runs.unfinished).insert("on-leader", Unfinished::Failed { command, at });
}

/// Switches host `b` to Patroni mode, and returns its view of Patroni's cluster.
fn patroni(site: &mut Site) -> &mut Patroni {
    site.b.checks.patroni.get_or_insert_with(|| Patroni {
        members: ["a", "b", "c"]
            .map(|name| (name.to_owned(), Ok(true)))
            .into(),
        ..Patroni::default()
    })
}

fn store_problem(kind: FailureKind, on: bool) -> Option<StoreProblem> {
    on.then(|| StoreProblem {
        operation: StoreOperation::Renewing,
        kind,
        message: "the request failed".to_owned(),
        causes: Vec::new(),
    })
}

/// Returns a periodic check's result: one reason of this `kind` if `on`, otherwise none.
fn found(kind: Kind, on: bool) -> Vec<Reason> {
    list(
        on,
        State::AtRisk.because(kind, "a check fails", "repair it"),
    )
}

fn settings<T: serde::de::DeserializeOwned>(json: serde_json::Value) -> BTreeMap<String, T> {
    of_group(true, serde_json::from_value(json).unwrap())
}

fn of_group<T>(on: bool, value: T) -> BTreeMap<String, T> {
    BTreeMap::from_iter(list(on, ("k".to_owned(), value)))
}

fn list<T>(on: bool, item: T) -> Vec<T> {
    Vec::from_iter(on.then_some(item))
}

#[test]
fn standby_status_mentions_a_lost_leader_only_if_a_leader_was_actually_lost() {
    let why = |lock_delay| {
        let status = Status {
            phase: Phase::Standby,
            health: Health::Good,
            lock_delay: Some(lock_delay),
            ..Status::default()
        };
        NotLeading::of(&status).unwrap().to_string()
    };
    // A new group's first leader has this wait, too.
    let ordinary = why(LockDelay::Until(NOW));
    assert!(
        ordinary.starts_with("waiting") && !ordinary.contains("leader"),
        "{ordinary}"
    );
    assert!(why(LockDelay::Unlisted(NOW)).contains("lost leader"));
}

#[test]
fn hosts_renew_unchanged_reports_together() {
    let mut site = Site::new();
    let mut written_at = |[a, b, c]: [u64; 3]| {
        (site.a.checks.at, site.b.checks.at, site.c.checks.at) = (a, b, c);
        site.codes();
        ["a", "b", "c"].map(|host| site.keys[&format!("reports/{host}")]["at"].clone())
    };
    assert_eq!(written_at([1000, 1000, 1000]), [1000, 1000, 1000]);
    assert_eq!(written_at([1045, 1059, 1015]), [1000, 1000, 1000]);
    // Host b's report is due, and host a joins in. Host c's clock shows its report as too recent.
    assert_eq!(written_at([1045, 1060, 1015]), [1045, 1060, 1000]);
    assert_eq!(written_at([1075, 1075, 1030]), [1045, 1060, 1030]);
}

/// Lets the health check of `b` fail, so that it is no longer a candidate.
fn make_unfit(site: &mut Site) {
    (site.b.status.health, site.b.status.candidate) = (Health::Bad("port closed".into()), false);
    site.missing_keys.push("candidates/b");
    site.codes();
}

#[test]
fn unfit_host_changes_only_the_reason_in_its_report() {
    for has_leader in [true, false] {
        let mut site = Site::new();
        site.codes();
        let before = site.keys["reports/b"].clone();
        site.has_leader = has_leader;
        hook_has_failed(&mut site.b);
        make_unfit(&mut site);
        let mut report = site.keys["reports/b"].clone();
        let reason = report.as_object_mut().unwrap().remove("not-leading");
        assert_eq!(reason.unwrap()["why"], "port closed");
        assert_eq!(report, before);

        (site.b.status.health, site.b.status.candidate) = (Health::Good, true);
        site.missing_keys.clear();
        site.codes();
        assert_eq!(site.keys["reports/b"].get("not-leading"), None);
    }
}

#[test]
fn unfit_host_writes_first_report_only_below_a_key_that_lists_it() {
    let mut site = Site::new();
    make_unfit(&mut site);
    assert_eq!(site.keys.get("reports/b"), None);
    site.keys.insert("hosts/b".to_owned(), json!({}));
    site.codes();
    let report = &site.keys["reports/b"];
    assert_eq!(report["not-leading"]["why"], "port closed");
    // Version 0.9 ignores a report that does not name a candidate's session.
    assert_eq!(report["session"], "");
}
