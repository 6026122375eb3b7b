use std::time::{Duration, UNIX_EPOCH};

use vip_store::validity::Validity;

use super::diagnosis::{Data, Effect, EtcdFacts, Member, RunState, Unit, WrongSource, problems};
use super::exit_cause::{ExitCause, find};
use crate::status::verdict::{Kind, State, Verdict};
use crate::system::etcd::Version;

const RUNNING: &str = "LoadState=loaded\nActiveState=active\nSubState=running\nUnitFileState=enabled\nNRestarts=0\nMainPID=7\nExecMainStartTimestampMonotonic=0";

fn unit(changed: &str, age: u64) -> Unit {
    Unit::read(
        "etcd",
        &crate::system::unit::Unit(format!("{changed}\n{RUNNING}")),
        Duration::from_secs(age),
    )
    .unwrap()
}

/// Returns the facts of a healthy machine on day `today`, modified by `change`. Its certificates
/// are valid from day 10 to day 20.
fn machine(today: u64, change: impl FnOnce(&mut Member)) -> EtcdFacts {
    let day = |day: u64| UNIX_EPOCH + Duration::from_secs(day * 86_400);
    let mut member = Member {
        unit: unit("", 0),
        has_binary: true,
        inaccessible_binary: None,
        version: None,
        data: Data::Present,
        free_bytes: Some(1 << 30),
        is_read_only: false,
        exit_cause: None,
    };
    change(&mut member);
    EtcdFacts {
        now: day(today),
        certificates: vec![Validity {
            from: day(10),
            until: day(20),
        }],
        lost_address: None,
        wrong_source: None,
        member: Some(member),
        daemon: None,
    }
}

#[test]
fn etcd_unit_counts_as_crashing_until_restarted_process_stays_up() {
    assert_eq!(unit("", 1).run, RunState::Running);
    assert_eq!(unit("NRestarts=3", 1).run, RunState::Crashing);
    assert_eq!(unit("NRestarts=3", 60).run, RunState::Running);
    assert_eq!(unit("SubState=auto-restart", 60).run, RunState::Crashing);
    assert_eq!(
        unit("NRestarts=3\nActiveState=inactive", 1).run,
        RunState::Stopped
    );
}

#[test]
fn certificate_dates_are_checked_on_host_without_etcd_member() {
    let on = |day| {
        problems(&EtcdFacts {
            member: None,
            ..machine(day, |_| ())
        })
    };
    assert_eq!(on(15), []);
    assert!(
        on(0)[0]
            .what
            .contains("behind: it shows 1970-01-01 00:00:00 UTC")
    );
    assert!(on(21)[0].remedy.contains("init --update"));
}

#[test]
fn source_ip_not_matching_certificate_is_reported_only_on_etcd_hosts() {
    let [own, to, used] = [11, 12, 99].map(|last| [192, 0, 2, last].into());
    let mut facts = machine(15, |_| ());
    facts.wrong_source = Some(WrongSource { own, to, used });
    let mut silent = Verdict::unknown("silence", "wait");
    silent.explain_by(&problems(&facts), true);
    assert!(silent.summary().contains("from 192.0.2.99"));
    facts.member = None;
    assert_eq!(problems(&facts), []);
}

#[test]
fn etcd_corruption_error_is_attributed_to_full_disk_when_no_space_is_left() {
    let found = problems(&machine(15, |member| {
        member.unit = unit("NRestarts=1", 1);
        (member.free_bytes, member.exit_cause) = (Some(0), Some(ExitCause::Damaged));
    }));
    assert!(matches!(&found[..], [only] if only.what.contains("disk is full")));
}

#[test]
fn reason_for_etcd_crash_is_extracted_from_the_log_of_its_latest_run() {
    let log = r#"panic: failed to open database
{"level":"panic","msg":"failed to open database","error":"permission denied\u001b"}
{"level":"fatal","msg":"discovery failed","error":"walpb: crc mismatch"}"#;
    assert!(
        matches!(find(log), Some(ExitCause::Other(message)) if message.contains("denied") && !message.contains('\x1b'))
    );
    let killed = "etcd.service: Failed with result 'signal'.\nStarting etcd.service";
    assert_eq!(find(&format!("{killed}\n{log}")), None);
    assert_eq!(find(r#"{"level":"warn","msg":"wal: slow"}"#), None);
}

#[test]
fn etcd_upgrade_is_suggested_when_etcd_panics_with_not_implemented() {
    let remedy = |own, log| {
        let found = problems(&machine(15, |member| {
            member.unit = unit("NRestarts=1", 1);
            (member.version, member.exit_cause) = (Version::read(own), find(log));
        }));
        found[0].remedy.clone()
    };
    assert!(remedy("3.4.23", "panic: not implemented").contains("release 3.5.x"));
    let logged = r#"panic: not implemented apply
{"level":"panic","msg":"not implemented apply","raft-request":"header:<ID:1 > "}"#;
    assert!(remedy("3.5.16", logged).contains("release 3.6.x"));
    assert!(!remedy("3.4.23", "panic: function not implemented").contains("release"));
}

#[test]
fn repeated_clean_exits_are_diagnosed_as_removed_member() {
    let exit_lines =
        "etcd.service: Scheduled restart job\netcd.service: Deactivated successfully.\n";
    assert_eq!(find(&format!("{exit_lines}panic: earlier")), None);
    assert_eq!(find(&exit_lines.repeat(2)), Some(ExitCause::Removed));
}

#[test]
fn corruption_is_diagnosed_only_if_crashing_goroutine_is_in_bbolt() {
    let crash = |first, second| {
        find(&format!(
            "{second}\ngoroutine 2\n{first}\ngoroutine 1\nfatal error: fault"
        ))
    };
    let database = "go.etcd.io/bbolt.(*DB).freepages";
    assert_eq!(crash(database, "main.main"), Some(ExitCause::Damaged));
    assert_eq!(
        crash("main.main", database),
        Some(ExitCause::Other("fatal error: fault".into()))
    );
}

#[test]
fn stopped_local_etcd_does_not_change_an_already_bad_overall_status() {
    let stopped = problems(&machine(15, |member| {
        member.unit = unit("ActiveState=inactive", 1)
    }));
    assert_eq!(stopped[0].effect, Effect::MemberDown);
    let mut unknown = Verdict::unknown("silence", "wait");
    unknown.explain_by(&stopped, true);
    assert_eq!(
        (unknown.state, unknown.summary()),
        (State::Unknown, stopped[0].what.clone())
    );

    let reasons = vec![State::Down.because(Kind::NoLeader, "all are unfit", "mend one")];
    let mut down = Verdict {
        reasons,
        ..Verdict::default()
    }
    .conclude(None);
    down.explain_by(&stopped, false);
    assert_eq!(
        (down.state, &*down.summary()),
        (State::Down, "all are unfit")
    );

    let ready = Verdict::default().conclude(Some(Duration::ZERO));
    assert!(!ready.agrees_with(&stopped[0], true));
}

/// The log line is synthetic, derived from the source code of etcd 3.6.14.
#[test]
fn etcd_3_6_is_too_old_for_the_data_of_3_7() {
    let line = r#"{"level":"fatal","msg":"discovery failed","error":"version \"3.7.0\" is not supported"}"#;
    assert_eq!(
        find(line),
        Some(ExitCause::TooOld {
            needed: "3.7".to_owned()
        })
    );
}
