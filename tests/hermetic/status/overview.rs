//! Tests the HTML status page, and the `/overview` data that it fetches.

use std::sync::Arc;

use serde_json::Value;
use tokio::sync::watch;
use vip_base::clock;
use vip_core::election::call::Answer;
use vip_core::election::candidate::{Candidate, GroupRead, KnownHost};
use vip_core::election::health::Health;
use vip_core::election::lock::{LockRead, LockState};
use vip_core::election::status::{StoreOperation, StoreProblem, Unanswered};
use vip_core::election::voters::{ListNumber, Voters, VotersRead};
use vip_elector::config::MetricsDetail;
use vip_elector::status::counters::Conflict;
use vip_elector::status::http::{Response, parse};
use vip_elector::status::registry::{GroupSnapshots, StatusRegistry};
use vip_elector::status::serve::respond;
use vip_store::history::Move;
use vip_store::reason::HostReason;
use vip_store::servers::{Server, Servers};

use super::*;

fn board(groups: impl IntoIterator<Item = Snapshot>) -> StatusRegistry {
    let groups = groups.into_iter().map(|group| watch::channel(group).1);
    let groups = GroupSnapshots {
        present: groups.collect(),
        gone: Arc::default(),
    };
    let metrics = watch::channel(MetricsDetail::Groups).1;
    let board = StatusRegistry::new(begin(), metrics, watch::channel(groups).1);
    let voters = ["s1", "s2", "s3"].map(|name| Server {
        name: name.to_owned(),
        addresses: Vec::new(),
        is_up: Some(true),
    });
    board.record_servers(Ok(Servers {
        voters: voters.into(),
        alarms: Ok(Vec::new()),
    }));
    board
}

fn get(board: &StatusRegistry, path: &str, accept: &str) -> Response {
    let head = format!("GET {path} HTTP/1.1\r\nAccept: {accept}\r\n\r\n");
    respond(board, &parse(head.as_bytes()).unwrap().unwrap())
}

fn overview(board: &StatusRegistry, query: &str) -> Value {
    let answer = get(board, &format!("/overview{query}"), "*/*");
    assert_eq!(answer.status.code(), "200");
    serde_json::from_str(&answer.body).unwrap()
}

/// Updates `group` as if it had received `answer` from the store.
fn apply_response(group: &mut Snapshot, answer: Answer) {
    let output = group.record_loop_run(NOW, Some(&completed(Ok(answer))));
    let (at, status) = (group.since + Duration::from_secs(1), group.status.clone());
    group.update_status(at, output, status);
}

fn entries(ready: &[&str], drained: &[&str]) -> GroupRead {
    let candidate = |host: &&str| Candidate {
        value: (*host).to_owned(),
        session: SessionId::new(*host),
        priority: 0,
        lock_delay: Duration::ZERO,
        contact: None,
        machine: None,
        addresses: None,
    };
    GroupRead {
        index: 1,
        candidates: ready.iter().map(candidate).collect(),
        witnesses: Vec::new(),
        versions: Vec::new(),
        reports: Vec::new(),
        vip_keys: Default::default(),
        pause: Default::default(),
        known: Vec::new(),
        members: Vec::new(),
        vips: Default::default(),
        request: None,
        drained: drained.iter().map(|host| (*host).to_owned()).collect(),
        voters: None,
    }
}

/// Returns a group led by web1, with the candidates `ready` and the `drained` hosts.
fn led(key: &str, ready: &[&str], drained: &[&str]) -> Snapshot {
    let mut group = leader(key);
    apply_response(&mut group, Answer::Group(entries(ready, drained)));
    group
}

fn problem_texts(problems: &Value) -> Vec<&str> {
    let problems = problems.as_array().unwrap().iter();
    problems.map(|one| one["what"].as_str().unwrap()).collect()
}

#[test]
fn html_page_is_served_only_if_client_accepts_html() {
    let board = board([leader("a")]);
    let accepts = "text/html,application/xhtml+xml;q=0.9,*/*;q=0.8";
    let page = get(&board, "/", accepts);
    assert_eq!(page.content_type, "text/html; charset=utf-8");
    for accept in ["*/*", "text/plain", "application/json, text/*"] {
        let text = get(&board, "/", accept);
        assert_eq!((text.status.code(), text.content_type), ("200", http::TEXT));
        assert!(text.body.contains("/metrics  Prometheus metrics"));
    }
    for path in ["/status", "/livez", "/readyz", "/leader"] {
        let [browser, program] = [accepts, "*/*"].map(|accept| {
            let mut answer = get(&board, path, accept);
            // Remove the digits, because the remaining lease time differs between the two requests.
            answer.body.retain(|letter| !letter.is_ascii_digit());
            answer
        });
        assert_eq!(browser, program, "{path}");
    }
}

#[test]
fn status_page_allows_only_its_own_script() {
    let page = get(&board([]), "/", "text/html");
    let policy = page.headers.lines().next().unwrap();
    assert!(policy.starts_with("content-security-policy: default-src 'none'; script-src 'sha256-"));
    assert!(!policy.contains("unsafe"), "{policy}");
    for header in ["x-content-type-options: nosniff", "x-frame-options: DENY"] {
        assert!(page.headers.contains(header), "{header}");
    }
    for word in [
        "innerHTML",
        "outerHTML",
        "insertAdjacent",
        "eval(",
        " src=",
        "https:",
        " style=",
    ] {
        assert!(!page.body.contains(word), "{word}");
    }
}

#[test]
fn overview_lists_all_hosts_of_group() {
    let mut group = led("a", &["web1", "web2", "web3"], &["web4"]);
    apply_response(
        &mut group,
        Answer::Group(entries(&["web1", "web2"], &["web4"])),
    );
    let board = board([group]);
    let output = HostReason {
        codes: Vec::new(),
        host: "web3".into(),
        group: "a".into(),
        is_alive: true,
        why: Some("the disk is full".into()),
    };
    board
        .host_reasons()
        .update(Some([output].into_iter().collect()));
    let group = &overview(&board, "")["group"];
    assert_eq!(group["leader"], "web1");
    assert_eq!(group["addresses"][0], "192.0.2.1");
    let parts = group["hosts"].as_array().unwrap().iter();
    let parts: Vec<_> = parts.map(|host| host["part"].as_str().unwrap()).collect();
    assert_eq!(parts, ["leads", "ready", "out", "drained"]);
    assert_eq!(
        problem_texts(&group["verdict"]["notes"]),
        ["web4 is drained", "web3 cannot lead: the disk is full"]
    );
}

#[test]
fn overview_shows_each_check_failure_under_its_group() {
    let group = |key: &str, ready: &[&str], report: Value| {
        let (mut group, mut read) = (led(key, &["web1", "web2"], &[]), entries(ready, &[]));
        read.reports = vec![("web2".to_owned(), report.to_string().into_bytes().into())];
        let value = "web2".to_owned();
        read.known = vec![KnownHost { value, index: 1 }];
        if report["failing"].is_string() {
            read.candidates[1].priority = -10_000;
        }
        apply_response(&mut group, Answer::Group(read));
        group
    };
    let unfit = |why| serde_json::json!({"at": u32::MAX, "not-leading": {"why": why}});
    let failing = serde_json::json!({"session": "web2", "failing": "slow"});
    let board = board([
        group("a", &["web1", "web3"], unfit("no name server")),
        group("b", &["web1", "web3"], unfit("no database")),
        group("c", &["web1", "web2", "web3"], failing),
        group("d", &["web1", "web2", "web3"], serde_json::json!({})),
    ]);
    let shown = |is_alive| {
        let record = HostReason {
            codes: Vec::new(),
            host: "web2".into(),
            group: "a".into(),
            is_alive,
            why: Some("no name server (in a)".into()),
        };
        let records = [record].into_iter().collect();
        board.host_reasons().update(Some(records));
        overview(&board, "")["summary"].take()
    };
    let summary = shown(true);
    let problems = [0, 1, 2, 3].map(|at| summary["groups"][at]["host_problems"][0].as_str());
    let expected = ["web2: no name server", "web2: no database", "web2: slow"];
    assert_eq!(
        (&problems[..3], problems[3]),
        (&expected.map(Some)[..], None)
    );
    assert_eq!(summary["hosts"][1]["failing"], 1);
    for (group, is_failing) in [("c", true), ("d", false)] {
        let details = overview(&board, &format!("?group={group}"));
        assert_eq!(details["group"]["hosts"][1]["failing"], is_failing);
    }
    assert!(!shown(false).to_string().contains("no database"));
}

#[test]
fn overview_describes_each_kind_of_problem() {
    let alone = board([led("a", &["web1"], &[])]);
    let problems = &overview(&alone, "")["group"]["problems"];
    assert_eq!(
        problem_texts(problems),
        ["there is no standby to take over from web1"]
    );
    let taken = led("a", &["web1", "web2"], &[]);
    let counters = Arc::clone(&taken.about.address_counters);
    *counters.last_conflict.lock().unwrap() = Some(Conflict {
        address: [192, 0, 2, 10].into(),
        mac: "02:00:00:00:00:07".to_owned(),
        at: SystemTime::now(),
        received_at: clock::now(),
    });
    let taken = overview(&board([taken]), "");
    let why = "web1: another machine (MAC 02:00:00:00:00:07) also claims 192.0.2.10";
    assert!(problem_texts(&taken["group"]["problems"])[0].starts_with(why));
    let mut unreached = led("a", &["web1", "web2"], &[]);
    then(&mut unreached, |status| {
        let (silent, asking) = (2, 2);
        status.unanswered = Some(Unanswered {
            silent,
            probing: asking,
        });
    });
    let unreached = overview(&board([unreached]), "");
    let problem = &unreached["group"]["problems"][0];
    assert_eq!(problem["level"], "down");
    let what = problem["what"].as_str().unwrap();
    let why = "web1: 2 of 2 standbys get no response from ";
    assert!(what.starts_with(why), "{what}");
    let mut unanswered = standby("a");
    unanswered.about.vips = leader("a").about.vips;
    then(&mut unanswered, |status| {
        status.address_answers = Some(false)
    });
    let unanswered = overview(&board([unanswered]), "");
    let why = "web1: this host gets no response from ";
    let output = problem_texts(&unanswered["group"]["problems"]);
    assert!(
        output.iter().any(|what| what.starts_with(why)),
        "{output:?}"
    );
    let mut deaf = standby("a");
    then(&mut deaf, |status| {
        status.problem = Some(StoreProblem {
            operation: StoreOperation::Standing,
            kind: FailureKind::Unavailable,
            message: "no answer".into(),
            causes: Vec::new(),
        });
    });
    let mut alone = deaf.clone();
    then(&mut alone, |status| status.holder = None);
    let deaf = overview(&board([deaf]), "");
    let why = "cannot tell whether any host has the VIP: no answer";
    assert!(problem_texts(&deaf["group"]["problems"])[0].starts_with(why));
    let alone = &overview(&board([alone]), "")["group"];
    assert_eq!(
        (&alone["old"], &alone["leader"]),
        (&true.into(), &Value::Null)
    );
    assert_eq!(alone["verdict"]["state"], "unknown");
    assert!(problem_texts(&alone["problems"])[0].starts_with(why));
    let mut free = standby("a");
    apply_response(
        &mut free,
        Answer::Lock(lock(LockState::Released { index: 7 })),
    );
    apply_response(&mut free, Answer::Group(entries(&[], &[])));
    then(&mut free, |status| {
        (status.holder, status.candidate) = (None, false)
    });
    let free = overview(&board([free]), "");
    let problem = &free["group"]["problems"][0];
    assert_eq!(problem["level"], "down");
    let why = "web1 cannot lead: http://127.0.0.1/ answers 500; fix the problem on web1";
    assert_eq!(free["group"]["verdict"]["reasons"][0]["remedy"], why);
}

#[test]
fn lost_machine_is_reported_as_a_single_problem() {
    let mut group = led("a", &["web1", "web2"], &[]);
    apply_response(&mut group, Answer::Group(entries(&["web1"], &[])));
    let board = board([group]);
    let voters = ["web1", "web2", "s3"].map(|name| Server {
        name: name.to_owned(),
        addresses: Vec::new(),
        is_up: Some(name != "web2"),
    });
    board.record_servers(Ok(Servers {
        voters: voters.into(),
        alarms: Ok(Vec::new()),
    }));
    let group = &overview(&board, "")["group"];
    assert_eq!(problem_texts(&group["verdict"]["reasons"]).len(), 2);
    assert_eq!(problem_texts(&group["problems"]).len(), 1, "{group:#}");
    let shown = group["problems"][0].to_string();
    for reason in group["verdict"]["reasons"].as_array().unwrap() {
        assert!(shown.contains(&reason["what"].to_string()), "{shown}");
        assert!(shown.contains(&reason["remedy"].to_string()), "{shown}");
    }
}

#[test]
fn unrelated_faults_are_separate_problems() {
    let mut group = led("a", &["web1"], &[]);
    then(&mut group, |status| status.cut_off = true);
    let group = &overview(&board([group]), "")["group"];
    assert_eq!(problem_texts(&group["problems"]).len(), 2, "{group:#}");
}

#[test]
fn status_page_shows_output_of_failed_health_check_only_once() {
    let reason = "health-command exited with status 1, and said \"<html>\"";
    let mut group = led("a", &["web1", "web2"], &[]);
    then(&mut group, |status| {
        (status.phase, status.candidate) = (Phase::Standby, false);
        status.health = Health::Bad(reason.into());
        status.step_down_reason = Some(vip_core::election::status::StepDownReason::Unhealthy(
            reason.into(),
        ));
    });
    apply_response(&mut group, Answer::Group(entries(&["web2"], &[])));
    group.show_moves(vec![Move {
        at: String::new(),
        from: Some("web1".to_owned()),
        to: "web2".to_owned(),
        cause: Some(format!("web1 was unhealthy: {reason}")),
    }]);
    let group = &overview(&board([group]), "")["group"];
    let shown = ["problems", "hosts", "changes", "moves"].map(|part| group[part].to_string());
    assert_eq!(shown.concat().matches("<html>").count(), 1, "{group:#}");
    assert_eq!(group["moves"][0]["cause"], "web1 was unhealthy");
}

fn lock(state: LockState) -> LockRead {
    LockRead {
        index: 7,
        created: 1,
        state,
    }
}

#[test]
fn status_page_shows_leader_start_time_recorded_in_the_store() {
    let mut group = standby("a");
    let number = ListNumber(std::num::NonZero::new(3).unwrap());
    let mut since = |list| {
        let (by, value, index, is_marked) = (SessionId::new("6a5c"), "web2".into(), 7, true);
        let held = LockState::Held {
            by,
            value,
            index,
            is_marked,
            is_leaving: false,
            list,
        };
        apply_response(&mut group, Answer::Lock(lock(held)));
        let mut read = entries(&["web2"], &[]);
        let (lock_delay, hosts) = (Duration::ZERO, Vec::new());
        read.voters = Some(VotersRead {
            index: 7,
            voters: Voters {
                number,
                is_direct: false,
                unlisted_wait: Duration::from_secs(600),
                lock_delay,
                hosts,
            },
            since: Some(Arc::new("2025-12-24T00:00:00.000Z".into())),
        });
        apply_response(&mut group, Answer::Group(read));
        let group = &overview(&board([group.clone()]), "")["group"];
        (group["since"].clone(), group["longer"].clone())
    };
    assert_eq!(
        since(Some(number)),
        ("2025-12-24T00:00:00.000Z".into(), false.into())
    );
    // The lock does not refer to the voter list, so the list's time belongs to an earlier leader
    // and is not used.
    assert_eq!(
        since(None),
        ("2026-01-02T03:04:06.678Z".into(), true.into())
    );
}

#[test]
fn overview_omits_unchanged_group_list_on_later_requests() {
    let groups = (0..1000).map(|number| match number {
        7 => led("service/7/lock", &["web1"], &["web3"]),
        _ => led(
            &format!("service/{number}/lock"),
            &["web1", "web2"],
            &["web3"],
        ),
    });
    let board = board(groups);
    let first = get(&board, "/overview", "*/*").body;
    assert!(first.len() < 250_000, "{}", first.len());
    let first: Value = serde_json::from_str(&first).unwrap();
    assert_eq!(first["group"], Value::Null);
    let groups = first["summary"]["groups"].as_array().unwrap();
    assert_eq!(groups.len(), 1000);
    assert_eq!(
        groups[8]["problem"],
        Value::Null,
        "the line of web3 says it"
    );
    assert_eq!(
        groups[7]["problem"]["what"],
        "there is no standby to take over from web1; web3 is drained"
    );
    let hosts = first["summary"]["hosts"].as_array().unwrap();
    assert_eq!(
        (&hosts[1]["ready"], &hosts[2]["drained"]),
        (&999.into(), &1000.into())
    );
    let list = first["list"].as_str().unwrap();
    let next = get(
        &board,
        &format!("/overview?list={list}&group=service%2F7%2Flock"),
        "*/*",
    );
    assert!(next.body.len() < 2000, "{}", next.body);
    assert!(!next.body.contains("summary"));
    assert!(next.body.contains("\"group\":\"service/7/lock\""));
}
