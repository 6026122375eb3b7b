//! Tests of the event plan, the checks and the report of `cargo lab verdicts --week`.

use std::ops::Range;
use std::sync::LazyLock;

use vip_lab::observer::Answer;
use vip_lab::verdict_check::{Reading, Reason, Verdict};

use super::judge::Offence;
use super::*;
use crate::support::init_cluster::Role;

const TIME: Duration = Duration::from_secs(2);
const PAUSE: Event = Event::Pause(Role::Standby, TIME);
const WAIT: &str = "check again then";

fn at(milliseconds: u64) -> Instant {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    *START + Duration::from_millis(milliseconds)
}

fn says(state: &str, remedy: &str, during: Range<u64>) -> Statement {
    let reasons = vec![Reason {
        code: "code".to_owned(),
        what: format!("since {}", during.start),
        remedy: remedy.to_owned(),
        machine: None,
    }];
    let verdict = Ok(Verdict {
        state: state.to_owned(),
        within_ms: None,
        reasons,
        notes: Vec::new(),
    });
    Statement {
        during: at(during.start)..at(during.end),
        reading: Reading {
            host: "lb1".to_owned(),
            source: "/status",
            verdict,
        },
        line: None,
    }
}

/// Returns a record that barely passes. `event` affects lb2 from 10 to 12 s, during which no host
/// serves the client. The VIP moves at 20 s.
fn week(event: Event) -> Record {
    let times = (0..10_000).chain(12_000..30_000).step_by(40);
    let answers = Vec::from_iter(times.map(|time| Answer {
        at: at(time),
        by: if time < 20_000 { "lb1" } else { "lb2" }.into(),
        to: time,
    }));
    Record {
        machines: ["lb1", "lb2", "arb"].map(str::to_owned).into(),
        events: vec![Played {
            event,
            machine: "lb2".to_owned(),
            title: event.to_string(),
            during: at(10_000)..at(12_000),
        }],
        statements: vec![says("ready", "", 0..1); 1000],
        service: judge::service(&answers),
        errors: Vec::new(),
    }
}

#[test]
fn soak_test_fails_if_status_output_is_wrong_or_missing_too_often() {
    let with = |count, said| {
        let mut week = week(PAUSE);
        week.statements[..count].fill(said);
        week.mistakes().join(", ")
    };
    assert_eq!(with(10, says("at-risk", WAIT, 0..1)), "");
    assert_eq!(
        with(11, says("unknown", WAIT, 0..1)),
        "11 of 1000 not READY in calm times"
    );
    assert_eq!(
        with(1000, says("ready", "", 11_000..11_001)),
        "0 of 0 not READY in calm times"
    );
    assert_eq!(
        with(1, says("down", WAIT, 2000..2001)),
        "1 DOWN while one host served"
    );
    let mut said = says("ready", "replace the disk", 0..1);
    let verdict = said.reading.verdict.as_mut().unwrap();
    verdict.notes.append(&mut verdict.reasons);
    assert_eq!(
        with(1, said.clone()),
        "1 with advice that is not listed as harmless"
    );
    said.reading.verdict = Err("silence".to_owned());
    assert_eq!(
        with(11, said),
        "only 989 verdicts, 11 of 1000 not READY in calm times"
    );
}

#[test]
fn soak_test_reports_failed_steps_and_a_client_that_was_never_served() {
    let mut week = week(PAUSE);
    week.service.clear();
    week.errors.push("reload".to_owned());
    assert_eq!(
        week.mistakes(),
        ["the client was never served", "cannot play the reload"]
    );
}

#[test]
fn reporting_down_while_vip_is_continuously_reachable_counts_as_false_alarm() {
    for (during, is_false) in [
        (13_000..19_000, true),
        (12_999..19_000, false),
        (9000..10_500, false),
        (9000..14_000, false),
        (20_500..20_600, false),
        (21_000..21_100, true),
    ] {
        let said = says("down", WAIT, during.clone());
        assert_eq!(
            week(PAUSE).commits(&said, Offence::FalseDown),
            is_false,
            "{during:?}"
        );
    }
}

#[test]
fn status_warnings_count_as_false_alarms_except_around_an_injected_disruption() {
    for (event, during, is_due) in [
        (PAUSE, 9000..9999, true),
        (PAUSE, 9000..10_001, false),
        (PAUSE, 16_999..18_000, false),
        (PAUSE, 17_000..18_000, true),
        (Event::Loss(TIME), 11_000..11_001, true),
        (Event::Reload, 11_000..11_001, true),
    ] {
        let said = says("at-risk", WAIT, during.clone());
        assert_eq!(
            week(event).commits(&said, Offence::NotReady),
            is_due,
            "{event} {during:?}"
        );
    }
}

#[test]
fn soak_test_flags_troubleshooting_advice_that_does_not_fit_the_injected_fault() {
    let restart = Event::Restart(Role::Standby);
    let start = "lb2 is up, so start vip-elector there, or run `vip-elector status` there if it \
                 is already running";
    for (event, reader, remedy, asked, is_wrong) in [
        (
            PAUSE,
            "lb1",
            "check again then; open the port",
            11_000,
            true,
        ),
        (PAUSE, "lb1", "check again then and reboot", 11_000, true),
        (
            PAUSE,
            "lb1",
            "power on lb2; check again then",
            16_999,
            false,
        ),
        (PAUSE, "lb1", "power on lb2", 17_000, true),
        (PAUSE, "lb1", "power on arb", 11_000, true),
        (PAUSE, "lb2", "power on lb2", 12_000, true),
        (Event::Blink(TIME), "lb1", "power on lb2", 11_000, true),
        (restart, "lb1", "power on lb2", 11_000, true),
        (restart, "lb1", start, 11_000, false),
        (Event::Switchover, "lb1", start, 11_000, true),
    ] {
        let mut said = says("at-risk", remedy, asked..asked + 1);
        said.reading.host = reader.to_owned();
        assert_eq!(
            week(event).commits(&said, Offence::WrongAdvice),
            is_wrong,
            "{event}: {remedy}"
        );
    }
}

#[test]
fn report_merges_status_messages_that_differ_only_in_numbers() {
    let mut week = week(PAUSE);
    week.statements = [11_000, 14_500]
        .map(|asked| says("at-risk", "mend it", asked..asked + 1))
        .into();
    assert_eq!(
        report::offenders(&week)[2..4],
        [
            "  WrongAdvice x2: at-risk [code: since 11000 => mend it]",
            "      /status on lb1 x2 -1.0..+2.5 s"
        ]
    );
}

#[test]
fn same_seed_gives_same_events() {
    assert_eq!(plan::draw(1), plan::draw(1));
    assert_ne!(plan::draw(1), plan::draw(2));
}
