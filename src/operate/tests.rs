//! Tests of what is shown about a group, and of which commands are refused.

mod outcomes;
mod pause;
mod refusals;
mod report;
mod takeover;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::num::NonZero;

use vip_core::election::candidate::{Candidate, Contact, GroupRead, Request, Secret};
use vip_core::election::lock::{LockState, VACANT};
use vip_core::election::session::SessionId;
use vip_core::election::voters::{Host, ListNumber, MachineId, Voters, VotersRead};
use vip_store::admin::{Attribution, Check, CheckState, Instance, Session};
use vip_store::consul::kv::{Entry, KeyRead};
use vip_store::consul::lock::LOCK_FLAG;
use vip_store::reason::NotLeadingReason;
use vip_store::servers::{Server, Servers};

use super::group::{build_view, local_only};
use super::status::reader::leads;
use super::status::{WATCH_INTERVAL, poll_interval};
use super::*;
use crate::cli::style::Style;
use crate::operate::group::view::{HostRole, Lock};
use crate::operate::render::layout::Layout;
use crate::status::{
    AddressConflict, GroupReport, RefusedReload, Role as Own, Transition, UnansweredAddress,
};

const KEY: &str = "service/web/leader";

/// The layout of `status --wide` without a terminal.
const PLAIN: Layout = Layout {
    style: Style::Plain,
    width: None,
    now: None,
    verbose: false,
};

thread_local! {
    /// Captures the commands' output while it is `Some`. They write directly to stdout, which the
    /// test runner does not capture.
    static PRINTED: RefCell<Option<String>> = const { RefCell::new(None) };
}

pub(super) fn catches(line: &str) -> bool {
    PRINTED.with_borrow_mut(|buffer| {
        buffer
            .as_mut()
            .map(|buffer| buffer.push_str(line))
            .is_some()
    })
}

fn lock(session: Option<&str>, value: &str, flags: u64) -> LockState {
    let read = KeyRead {
        index: 40,
        entry: Some(Entry {
            value: Some(value.as_bytes().to_vec()),
            flags,
            session: session.map(SessionId::new),
            create_index: 1,
            modify_index: 40,
        }),
    };
    read.lock(KEY).state
}

fn candidate(value: &str, priority: i32) -> Candidate {
    Candidate {
        value: value.to_owned(),
        session: SessionId::new(format!("of {value}")),
        priority,
        lock_delay: Duration::from_secs(3),
        contact: None,
        machine: None,
        addresses: None,
    }
}

fn session(value: &str, node: &str) -> Session {
    Session {
        id: SessionId::new(format!("of {value}")),
        name: format!("vip-elector {KEY} {value} 00000000000000ff-0"),
        node: node.to_owned(),
        lock_delay: Duration::from_secs(3),
        checks: Vec::new(),
    }
}

fn service(value: &str, node: &str, leads: bool) -> Instance {
    Instance {
        id: format!("vip-elector/{KEY}/{value}"),
        node: node.to_owned(),
        leads,
        since: Some("2026-11-22T12:03:11Z".to_owned()),
        not_leading: None,
        alive: true,
    }
}

fn critical(node: &str) -> Option<Check> {
    Some(Check {
        id: "vip-http".to_owned(),
        node: node.to_owned(),
        service: Some("web".to_owned()),
        state: CheckState::Critical,
        output: "HTTP GET http://127.0.0.1: 503 Service Unavailable Output: \u{1b}[31mno\n"
            .to_owned(),
        notes: String::new(),
    })
}

fn all<T>(those: impl Into<Vec<T>>) -> Result<Arc<Vec<T>>, String> {
    Ok(Arc::new(those.into()))
}

fn edit<T: Clone>(list: &mut Result<Arc<Vec<T>>, String>) -> &mut Vec<T> {
    Arc::make_mut(list.as_mut().unwrap())
}

/// Returns a typical group: web1 leads, web2 is a candidate, web3 is drained, and web4 has no
/// session because its health check is critical.
fn usual() -> GroupData {
    GroupData {
        lock: lock(Some("of web1"), "web1", LOCK_FLAG),
        entries: GroupRead {
            index: 50,
            candidates: vec![candidate("web1", 0), candidate("web2", 10)],
            request: None,
            drained: vec!["web3".to_owned()],
            voters: None,
            witnesses: Vec::new(),
            versions: Vec::new(),
            reports: Vec::new(),
            vip_keys: Default::default(),
            pause: Default::default(),
            known: Vec::new(),
            members: Vec::new(),
            vips: Default::default(),
        },
        since: BTreeMap::from([("web2".to_owned(), "2026-11-22T11:00:00Z".to_owned())]),
        led_since: None,
        last_move: None,
        host_drains: Arc::default(),
        attributions: BTreeMap::from([(
            "web3".to_owned(),
            Attribution {
                by: "ada@desk".to_owned(),
                since: "2026-11-22T12:00:00Z".to_owned(),
            },
        )]),
        sessions: all([
            session("web1", "n1"),
            session("web2", "n2"),
            session("web3", "n3"),
        ]),
        services: all([
            service("web1", "n1", true),
            service("web2", "n2", false),
            service("web3", "n3", false),
            service("web4", "n4", false),
        ]),
        checks: BTreeMap::from([("n4".to_owned(), critical("n4"))]),
        daemon: None,
    }
}

pub(super) fn daemon(value: &str, role: Own, why: Option<&str>) -> GroupReport {
    GroupReport {
        group: KEY.to_owned(),
        value: value.to_owned(),
        role,
        since: "2026-11-22T12:03:11.250Z".to_owned(),
        why: why.map(str::to_owned),
        why_codes: Vec::new(),
        why_since: None,
        lock_delay_left_ms: None,
        unlisted_wait_left_ms: None,
        twin: None,
        occupied: None,
        old_holder: None,
        verdict: None,
        host_report: None,
        version: None,
        cut_off: false,
        mismatch: None,
        voters: None,
        no_voters: None,
        on_voters_since: None,
        lock_delay_ms: None,
        not_quick: None,
        silent_hosts: Vec::new(),
        beside_raft_leader: false,
        leader: Some("web1".to_owned()),
        hosts: Vec::new(),
        session: Some(format!("of {value}")),
        lease_left_ms: (role == Own::Leader).then_some(2_140),
        term: None,
        candidate: true,
        priority: 0,
        healthy: Some(true),
        health: "healthy".to_owned(),
        drained: false,
        pause: None,
        addresses: Vec::new(),
        conflict: None,
        unanswered: None,
        unrouted: None,
        moves: Vec::new(),
        transitions: vec![
            Transition {
                at: "2026-11-22T12:00:00.000Z".to_owned(),
                from: Own::Joining,
                to: Own::Standby,
                reason: "created a session".to_owned(),
            },
            Transition {
                at: "2026-11-22T12:03:11.250Z".to_owned(),
                from: Own::Standby,
                to: role,
                reason: "web4 handed the lock over".to_owned(),
            },
        ],
        trouble: None,
        lost: BTreeMap::new(),
        refused_reload: None,
    }
}

fn seen(own: &str, seen: GroupData) -> GroupView {
    let voters = ["s1", "s2", "s3"].map(|name| Server {
        name: name.to_owned(),
        addresses: Vec::new(),
        is_up: Some(true),
    });
    let servers = Ok(Servers {
        voters: voters.into(),
        alarms: Ok(Vec::new()),
    }
    .into());
    build_view::build_view(
        KEY,
        own,
        Some("vip-http"),
        seen,
        Some(&servers),
        (Duration::from_secs(10), 0),
    )
}

fn shown(own: &str, from: GroupData) -> String {
    let groups = vec![seen(own, from)];
    show(&GroupsReport { groups }, PLAIN)
}

#[test]
fn status_of_healthy_group_matches_snapshots() {
    insta::assert_snapshot!("elsewhere", shown("desk", usual()));
    let leader = GroupData {
        daemon: Some(daemon("web1", Own::Leader, None)),
        ..usual()
    };
    insta::assert_snapshot!("leader", shown("web1", leader.clone()));
    let groups = vec![seen("web1", leader)];
    insta::assert_snapshot!(
        "leader_coloured",
        show(&GroupsReport { groups }, Style::Coloured)
    );
    let standby = GroupData {
        daemon: Some(daemon("web2", Own::Standby, Some("web1 leads"))),
        ..usual()
    };
    insta::assert_snapshot!("standby", shown("web2", standby));
}

#[test]
fn terminal_output_shows_ages_and_wraps_long_lines() {
    let mut buffer = daemon("web2", Own::Standby, Some("web1 leads"));
    buffer.conflict = Some(AddressConflict {
        address: [192, 0, 2, 1].into(),
        mac: "02:00:00:00:00:09".to_owned(),
        at: "2026-11-22T12:08:00.000Z".to_owned(),
    });
    buffer.refused_reload = Some(RefusedReload {
        at: "2026-11-22T10:08:00.000Z".to_owned(),
        why: "check_id (/etc/vip-manager.yml line 3) is not known; did you mean check-id?"
            .to_owned(),
    });
    let data = GroupData {
        daemon: Some(buffer),
        ..usual()
    };
    let layout = Layout {
        style: Style::Plain,
        width: Some(80),
        now: vip_base::calendar::parse("2026-11-22T12:08:11Z"),
        verbose: true,
    };
    let groups = vec![seen("web2", data)];
    let text = layout.wrap_lines(&layout.with_ages(&show(&GroupsReport { groups }, layout)));
    assert!(
        text.lines().all(|line| line.chars().count() <= 80),
        "{text}"
    );
    insta::assert_snapshot!("on_a_terminal", text);
}

#[test]
fn status_shows_local_daemon_report_if_store_is_unreachable() {
    let shown_alone = |daemon| {
        let groups = vec![local_only::view(KEY, "no answer", Some(daemon))];
        show(&GroupsReport { groups }, PLAIN)
    };
    let leader = daemon("web1", Own::Leader, None);
    insta::assert_snapshot!("daemon_leads", shown_alone(leader));
    let standby = daemon("web2", Own::Standby, Some("consul does not answer"));
    insta::assert_snapshot!("daemon_stands_by", shown_alone(standby));
}

#[test]
fn during_store_outage_status_trusts_only_the_leaders_own_daemon() {
    let silent = "no answer from http://127.0.0.1:8500 within 5000 ms";
    let alone = |daemon| local_only::view(KEY, silent, daemon);
    let leading = alone(Some(daemon("web1", Own::Leader, None)));
    assert!(leads(&leading));
    assert!(!leads(&alone(None)));
    let standby = alone(Some(daemon("web2", Own::Standby, Some("web1 leads"))));
    assert!(!leads(&standby), "what it knows may be old");
    let groups = vec![leading, standby, alone(None)];
    let text = serde_json::to_string_pretty(&GroupsReport { groups }).unwrap();
    insta::assert_snapshot!("json_alone", text);
}

#[test]
fn witness_host_is_shown_as_healthy() {
    let mut group = usual();
    group.entries.witnesses.push(candidate("web5", 0));
    let host = seen("desk", group).host("web5").cloned().unwrap();
    assert_eq!((host.role, host.fit), (HostRole::Witness, true));
}

/// web1's session has ended, but its voter web2 still extends its lease.
#[test]
fn leader_that_lost_its_session_is_still_shown_while_known_to_be_alive() {
    let number = ListNumber(NonZero::<u32>::MIN);
    let contact = Contact {
        address: ([10, 0, 0, 1], 8547).into(),
        secret: Secret([1; 32]),
    };
    let host = |value: &str| Host {
        value: value.to_owned(),
        machine: MachineId(1),
        address: Some(contact.address),
    };
    let voters = Voters {
        number,
        is_direct: false,
        unlisted_wait: Duration::from_secs(600),
        lock_delay: Duration::from_secs(3),
        hosts: vec![host("web1"), host("web2")],
    };
    let mut group = usual();
    for candidate in &mut group.entries.candidates {
        candidate.machine = Some(MachineId(1));
        candidate.contact = Some(contact);
    }
    group.entries.voters = Some(VotersRead {
        index: 41,
        voters,
        since: None,
    });
    group.lock = LockState::Abandoned {
        index: 42,
        value: "web1".to_owned(),
        list: Some(number),
    };
    let mut gone = group.clone();
    insta::assert_snapshot!("goes_on", shown("desk", group.clone()));
    let refused = refuse::switchover(&seen("desk", group.clone()), KEY, None);
    assert!(refused.is_err_and(|why| why.to_string().contains("stop vip-elector on web1")));
    edit(&mut gone.services)[0].alive = false;
    insta::assert_snapshot!("may_go_on", shown("desk", gone));

    // web1 has disappeared from Consul, but web2's daemon still reports it as the leader.
    let mut vouched = group.clone();
    vouched.entries.candidates.remove(0);
    edit(&mut vouched.sessions).remove(0);
    edit(&mut vouched.services).remove(0);
    vouched.daemon = Some(daemon("web2", Own::Standby, Some("web1 leads")));
    insta::assert_snapshot!("vouched_for", shown("web2", vouched));

    // A host that died together with its Consul agent still appears alive in Consul. But its voter
    // web2 receives no heartbeats, so web1 is not shown as the leader.
    let why = "waiting in case another host still has the VIP";
    group.daemon = Some(GroupReport {
        leader: None,
        lock_delay_left_ms: Some(2_000),
        ..daemon("web2", Own::Standby, Some(why))
    });
    assert_eq!(seen("web2", group.clone()).leader, None);

    // If the listed voter is a different machine named web2, the lack of heartbeats on this one
    // proves nothing.
    let list = &mut group.entries.voters.as_mut().unwrap().voters;
    list.hosts[1].address = "192.0.2.2:8547".parse().ok();
    assert_eq!(seen("web2", group.clone()).leader.as_deref(), Some("web1"));

    // The running web1 is a different machine from the one that led.
    group.entries.candidates[0].machine = Some(MachineId(2));
    assert_eq!(seen("web2", group).leader, None);
}

#[test]
fn duplicate_host_name_is_reported_on_leader_and_standby() {
    for role in [Own::Leader, Own::Standby] {
        let daemon = Some(GroupReport {
            session: None,
            twin: "192.0.2.9:8547".parse().ok(),
            ..daemon("web1", role, None)
        });
        let shown = shown("web1", GroupData { daemon, ..usual() });
        assert_eq!(shown.contains("web1 (this host)"), role == Own::Leader);
        let expected =
            "two hosts use the name web1: this host and the host at 192.0.2.9:8547\n    -> stop";
        assert!(shown.contains(expected), "{shown}");
    }
}

#[test]
fn unreachable_vip_is_reported_on_leader_and_standby() {
    for (host, role, standbys, expected) in [
        (
            "web1",
            Own::Leader,
            Some((1, 2)),
            "1 of 2 standbys gets no response from 192.0.2.10, since ",
        ),
        (
            "web1",
            Own::Leader,
            Some((2, 2)),
            "2 of 2 standbys get no response from 192.0.2.10, since ",
        ),
        (
            "web1",
            Own::Leader,
            Some((1, 1)),
            "the standby gets no response from 192.0.2.10, since ",
        ),
        (
            "web2",
            Own::Standby,
            None,
            "this host gets no response from 192.0.2.10, since ",
        ),
    ] {
        let mut group = usual();
        group.daemon = Some(GroupReport {
            unanswered: Some(UnansweredAddress {
                address: [192, 0, 2, 10].into(),
                is_one_of_several: false,
                silent: standbys.map(|(silent, _)| silent),
                asking: standbys.map(|(_, asking)| asking),
                since: "2026-11-22T12:04:05.678Z".to_owned(),
            }),
            ..daemon(host, role, None)
        });
        let view = seen(host, group);
        let is_reported = view.remarks.iter().any(|remark| remark.contains(expected));
        assert!(is_reported, "{:?}", view.remarks);
    }
}

#[test]
fn status_suggests_forced_failover_while_takeover_from_dead_leader_is_delayed() {
    let mut group = usual();
    edit(&mut group.services)[0].alive = false;
    group.lock = LockState::Abandoned {
        index: 42,
        value: "web1".to_owned(),
        list: Some(ListNumber(1.try_into().unwrap())),
    };
    group.daemon = Some(GroupReport {
        leader: None,
        unlisted_wait_left_ms: Some(594_000),
        unanswered: Some(UnansweredAddress {
            address: [192, 0, 2, 10].into(),
            is_one_of_several: false,
            silent: None,
            asking: None,
            since: "2026-11-22T12:04:05.678Z".to_owned(),
        }),
        ..daemon("web2", Own::Standby, None)
    });
    let faults = seen("web2", group).faults;
    assert!(faults[0].contains("failover --force"), "{faults:?}");
    assert!(!faults.concat().contains("switchover"), "{faults:?}");
}

#[test]
fn lock_holder_is_not_shown_as_leader_unless_daemon_leads() {
    let mut dead = usual();
    edit(&mut dead.services)[0].alive = false;
    let view = seen("desk", dead);
    assert_eq!((view.lock, &view.leader), (Lock::Held, &None));
    assert!(
        view.remarks[0].contains("does not report itself as the leader"),
        "{view:?}"
    );
    let waiting = GroupData {
        daemon: Some(daemon(
            "web1",
            Own::Standby,
            Some("the proofs come too late"),
        )),
        ..usual()
    };
    assert_eq!(seen("web1", waiting).leader, None);
}

#[test]
fn status_says_trigger_key_was_deleted_instead_of_printing_internal_marker_value() {
    let mut group = usual();
    group.lock = LockState::Abandoned {
        index: 42,
        value: VACANT.to_owned(),
        list: Some(ListNumber(NonZero::<u32>::MIN)),
    };
    let shown = shown("desk", group);
    assert!(shown.contains("the trigger key was deleted"), "{shown}");
    assert!(!shown.contains(VACANT), "{shown}");
}

#[test]
fn reason_for_not_leading_is_shown_with_its_time() {
    let mut sick = usual();
    // The daemons of web2 and web4 publish why they are not leading. web4's reason is shown only if
    // its health check cannot be read.
    let word = |why: &str| {
        Some(NotLeadingReason {
            codes: Vec::new(),
            why: why.to_owned(),
            since: "2026-11-22T12:04:05.678Z".to_owned(),
        })
    };
    sick.entries.candidates.retain(|one| one.value != "web2");
    let services = edit(&mut sick.services);
    services[1].not_leading = word("http://127.0.0.1/ answered 500\u{1b}[31m");
    services[3].not_leading = word("check 'vip-http' is critical");
    insta::assert_snapshot!("words", shown("desk", sick.clone()));
    let mut unknown = sick.clone();
    unknown.checks.clear();
    insta::assert_snapshot!("words_without_the_check", shown("desk", unknown));

    let why = "unhealthy: http://127.0.0.1/ answered 500";
    let here = GroupReport {
        why_codes: Vec::new(),
        why_since: Some("2026-11-22T12:04:05.678Z".to_owned()),
        healthy: Some(false),
        health: "http://127.0.0.1/ answered 500".to_owned(),
        ..daemon("web2", Own::Standby, Some(why))
    };
    let dated = GroupData {
        daemon: Some(here),
        ..sick
    };
    insta::assert_snapshot!("dated", shown("web2", dated));

    let why = "waiting in case another host still has the VIP";
    let waiting = GroupData {
        lock: lock(None, "(vacant)", LOCK_FLAG),
        daemon: Some(GroupReport {
            leader: None,
            lock_delay_left_ms: Some(640),
            ..daemon("web2", Own::Standby, Some(why))
        }),
        ..usual()
    };
    insta::assert_snapshot!("lock_delay", shown("web2", waiting.clone()));
    let mut long = waiting.clone();
    long.lock = lock(None, "web1", LOCK_FLAG);
    let daemon = long.daemon.as_mut().unwrap();
    daemon.lock_delay_left_ms = Some(561_200);
    daemon.unlisted_wait_left_ms = Some(561_200);
    insta::assert_snapshot!("long_wait", shown("web2", long));
    let groups = vec![seen("web2", waiting)];
    assert_eq!(poll_interval(&groups), POLL_INTERVAL, "it is seen to tick");
    let groups = vec![seen("web2", usual())];
    assert_eq!(poll_interval(&groups), WATCH_INTERVAL);
}

/// The time must come from the voter list, because the Consul service only records when the process
/// first led any of its groups.
#[test]
fn status_reads_leadership_start_time_from_the_current_leaders_record() {
    let mut group = usual();
    let number = ListNumber(NonZero::<u32>::MIN);
    let hosts = Vec::new();
    let voters = Voters {
        number,
        is_direct: false,
        unlisted_wait: Duration::from_secs(600),
        lock_delay: Duration::from_secs(3),
        hosts,
    };
    group.entries.voters = Some(VotersRead {
        index: 41,
        voters,
        since: None,
    });
    group.led_since = Some("2026-11-22T12:34:56.789Z".to_owned());
    let since = |group: &GroupData| {
        let view = seen("desk", group.clone());
        view.host("web1").unwrap().since.clone()
    };
    let earlier = since(&group);
    let LockState::Held { list, .. } = &mut group.lock else {
        panic!("web1 leads");
    };
    *list = Some(number);
    assert_eq!(since(&group).as_deref(), Some("2026-11-22T12:34:56Z"));
    assert_ne!(since(&group), earlier, "that list is not in force");
}

#[test]
fn status_of_faulty_groups_matches_snapshots() {
    let below = |drained: &[&str]| GroupRead {
        candidates: Vec::new(),
        drained: drained.iter().map(ToString::to_string).collect(),
        ..usual().entries
    };
    let no_leader = GroupData {
        lock: lock(None, "", LOCK_FLAG),
        entries: below(&["web3"]),
        sessions: all([session("web3", "n3")]),
        services: all([service("web4", "n4", false)]),
        ..usual()
    };
    insta::assert_snapshot!("nobody_leads", shown("web4", no_leader));
    let foreign = GroupData {
        lock: lock(None, "settings", 0),
        ..usual()
    };
    insta::assert_snapshot!("not_a_lock", shown("desk", foreign));
    let overwritten = GroupData {
        lock: lock(Some("of web1"), "web1.example.com", LOCK_FLAG),
        ..usual()
    };
    insta::assert_snapshot!("overwritten", shown("desk", overwritten));
    let mut twice = usual();
    let again = Session {
        id: SessionId::new("another"),
        ..session("web2", "n9")
    };
    edit(&mut twice.sessions).push(again);
    insta::assert_snapshot!("one_value_twice", shown("desk", twice));
    let hidden = GroupData {
        sessions: Err("cannot list sessions: the token needs session_prefix".to_owned()),
        services: Err(
            "cannot list the services 'vip-elector': the token needs node_prefix".to_owned(),
        ),
        entries: GroupRead {
            request: Some(Request {
                index: 49,
                to: Some("web2".to_owned()),
            }),
            ..usual().entries
        },
        ..usual()
    };
    insta::assert_snapshot!("little_right", shown("desk", hidden));
    let nothing = GroupData {
        lock: LockState::Missing,
        entries: below(&[]),
        sessions: all([]),
        services: all([]),
        ..usual()
    };
    insta::assert_snapshot!("nothing_yet", shown("desk", nothing));
}

#[test]
fn status_json_matches_snapshot() {
    let groups = vec![seen("desk", usual())];
    let text = serde_json::to_string_pretty(&GroupsReport { groups }).unwrap();
    insta::assert_snapshot!("json", text);
}

#[test]
fn status_ignores_the_older_of_two_consul_registrations_for_a_host() {
    let mut again = usual();
    let services = edit(&mut again.services);
    for service in services.iter_mut() {
        service.id = service.id.replace(KEY, &format!("{KEY}#2"));
    }
    let leader = services[0].clone();
    let first = Instance {
        id: leader.id.replace("#2", ""),
        since: Some("2026-11-20T00:00:00Z".to_owned()),
        ..leader
    };
    services.push(first);
    assert_eq!(seen("desk", again), seen("desk", usual()));
}

#[test]
fn remedy_at_end_of_long_message_is_not_truncated() {
    let remedy = "let its check pass";
    let why = format!("cannot create session '{}': {remedy}", "x".repeat(300));
    let here = GroupData {
        daemon: Some(daemon("web2", Own::Standby, Some(&why))),
        ..usual()
    };
    assert!(shown("web2", here).contains(remedy));
}

#[test]
fn status_finds_hosts_consul_node_even_if_groups_share_a_session() {
    let mut seen = usual();
    for session in edit(&mut seen.sessions) {
        session.name = session.name.replace(KEY, "another/key");
    }
    for service in edit(&mut seen.services) {
        service.id = service.id.replace(KEY, "another/key");
        service.alive = service.node != "n2";
    }
    // Add the leftover service of a dead process on the same host.
    let dead = Instance {
        id: "vip-elector/a/third/key/web1".to_owned(),
        alive: false,
        ..service("web1", "n1", false)
    };
    edit(&mut seen.services).insert(0, dead);
    let view = build_view(KEY, "desk", None, seen, None, (Duration::ZERO, 0));
    let host = |name: &str| view.hosts.iter().find(|host| host.host == name).unwrap();
    assert_eq!(host("web1").node.as_deref(), Some("n1"));
    assert!(host("web1").fit);
    assert_eq!(host("web2").health, "no response from its daemon");
}

#[test]
fn host_wide_drain_is_shown_in_every_group() {
    let attribution = Attribution {
        by: "ada@desk".to_owned(),
        since: "2026-11-22T12:00:00Z".to_owned(),
    };
    let drains = Arc::new(BTreeMap::from([("web2".to_owned(), attribution)]));
    let drained = GroupData {
        host_drains: Arc::clone(&drains),
        ..usual()
    };
    // In the second group, web2 is invisible: its entry is gone, and its session is named after the
    // first group.
    let mut hidden = seen("desk", drained.clone());
    hidden.hosts.retain(|host| host.host != "web2");
    let mut views = [seen("desk", drained), hidden];
    build_view::show_host_drains(&mut views, &drains);
    for view in &views {
        let host = view.host("web2").unwrap();
        assert!(host.drained && !host.fit, "{host:?}");
        let expected = "drained by ada@desk since 2026-11-22T12:00:00Z";
        assert_eq!(host.health, expected);
    }
}
