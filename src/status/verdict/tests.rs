//! Tests of the verdict for healthy and faulty sites. `cargo lab verdicts` also compares verdicts
//! with real failovers.

mod drift;
mod first;
mod observations;
mod pause;
mod servers;
mod stray_vip;
mod version;

use std::collections::BTreeMap;
use std::num::NonZero;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};
use vip_core::election::candidate::GroupRead;
use vip_core::election::session::SessionId;
use vip_core::election::voters::ListNumber;
use vip_store::entries::{self, Entry};
use vip_store::servers::{Server, Servers, StoreHealth};
use vip_store::validity::Validity;

use super::State::{AtRisk, Down, Ready, Unknown};
use super::*;
use crate::status::checks::Certificate;
use crate::wording::{CONSUL, PRIVATE_ETCD, Wording};

/// A site in which `a` leads, as a command on another machine sees it.
struct Site {
    keys: BTreeMap<String, Value>,
    servers: Servers,
}

impl Site {
    /// Returns a healthy site of the hosts `a`, `b` and `c`. They run the store servers `sa`, `sb`
    /// and `sc`, whose addresses are on a separate network.
    fn sound() -> Self {
        let list = json!({"number": 1, "lock_delay_ms": 850, "direct": true, "hosts": {}});
        let (mut keys, mut voters) = (BTreeMap::from([("voters".to_owned(), list)]), Vec::new());
        for (host, number) in [("a", 1), ("b", 2), ("c", 3)] {
            let (peer, secret, machine) = (
                format!("192.0.2.{number}:8547"),
                "0".repeat(64),
                format!("{number:016}"),
            );
            let entry = json!({"priority": 0, "lock_delay_ms": 3000, "peer": peer, "secret": secret, "machine": machine});
            let name = format!("s{host}");
            keys.insert(format!("candidates/{host}"), entry);
            keys.insert(format!("hosts/{host}"), json!(""));
            keys.insert(
                format!("reports/{host}"),
                json!({"session": host, "leads": host == "a", "server": name}),
            );
            voters.push(Server {
                name,
                addresses: vec![[198, 51, 100, number].into()],
                is_up: Some(true),
            });
        }
        Self {
            keys,
            servers: Servers {
                voters,
                alarms: Ok(Vec::new()),
            },
        }
    }

    fn stop(&mut self, host: &str) -> Value {
        self.keys.remove(&format!("candidates/{host}")).unwrap()
    }

    fn set_reported(&mut self, host: &str, field: &str, value: Value) {
        self.keys.get_mut(&format!("reports/{host}")).unwrap()[field] = value;
    }

    fn entries(&self) -> GroupRead {
        let keys = self.keys.iter().map(|(key, value)| {
            let session = key.rsplit('/').next().map(SessionId::new);
            (
                format!("k/{key}"),
                Entry {
                    value: value.to_string().into(),
                    session,
                    index: 1,
                },
            )
        });
        entries::read("k", 1, keys).0
    }

    fn verdict(&self) -> Verdict {
        self.verdict_on(&CONSUL, self.servers.clone().into())
    }

    fn verdict_on(&self, store: &'static Wording, health: StoreHealth) -> Verdict {
        let list = self
            .keys
            .get("voters")
            .map(|_| ListNumber(NonZero::<u32>::MIN));
        let lock = &LockState::Held {
            by: SessionId::new("a"),
            value: "a".to_owned(),
            index: 1,
            is_marked: true,
            is_leaving: false,
            list,
        };
        evaluate(&VerdictFacts {
            leader: Some("a"),
            election: Some(Election {
                lock,
                entries: &self.entries(),
                unfit: &BTreeMap::new(),
                ttl: Duration::from_secs(10),
                at: 1000,
            }),
            servers: Some(&Ok(health)),
            store,
            ..VerdictFacts::of(None)
        })
    }
}

fn after<T>(change: impl FnOnce(&mut Site) -> T) -> Verdict {
    let mut site = Site::sound();
    change(&mut site);
    site.verdict()
}

#[track_caller]
fn assert_only(verdict: &Verdict, state: State, kind: Kind, machine: Option<&str>) {
    let reasons = verdict.reasons.iter().map(|reason| {
        (
            &*reason.code,
            reason.machine.as_deref(),
            reason.remedy.is_empty(),
        )
    });
    assert_eq!(
        (verdict.state, verdict.within_ms, Vec::from_iter(reasons)),
        (state, None, vec![(kind.code(), machine, false)])
    );
}

#[test]
fn failover_estimate_includes_raft_election_when_vip_leader_also_runs_raft_leader() {
    let sound = Site::sound().verdict();
    assert_eq!(
        (sound.state, sound.within_ms, sound.unchecked.len()),
        (Ready, Some(5000), 0)
    );
    let on_raft_leader = after(|site| site.set_reported("a", "beside-raft-leader", json!(true)));
    assert!(
        on_raft_leader.within_ms > Some(6000) && on_raft_leader.unchecked[0].contains("timers")
    );
}

#[test]
fn group_is_at_risk_if_one_machine_failure_would_break_store_quorum() {
    let off = after(|site| site.servers.voters[2].is_up = Some(false));
    assert_only(&off, AtRisk, Kind::StoreQuorum, Some("a"));
    assert!(!off.replaces_leader);
    let shared =
        after(|site| site.servers.voters[2].addresses = site.servers.voters[1].addresses.clone());
    assert_only(&shared, AtRisk, Kind::StoreQuorum, Some("sb"));
    assert_only(
        &after(|site| site.servers.voters.pop()),
        AtRisk,
        Kind::StoreQuorum,
        Some("a"),
    );
    assert_only(
        &after(|site| site.servers.voters[2].is_up = None),
        Unknown,
        Kind::StoreQuorum,
        None,
    );
    assert_only(
        &after(|site| site.servers.alarms = Ok(vec!["NOSPACE".to_owned()])),
        AtRisk,
        Kind::StoreFull,
        Some("a"),
    );
}

#[test]
fn two_hosts_need_witness_if_standby_runs_store_server() {
    assert_only(
        &after(|site| site.stop("c")),
        AtRisk,
        Kind::NoWitness,
        Some("b"),
    );
    let apart = after(|site| {
        (
            site.stop("c"),
            site.set_reported("b", "server", Value::Null),
        )
    });
    assert_eq!(
        (apart.state, &*apart.notes[0].what),
        (Ready, "c is missing")
    );
    let mut site = Site::sound();
    let entry = site.stop("c");
    site.keys.insert("witnesses/c".to_owned(), entry);
    assert_eq!(site.verdict().state, Ready);
    site.stop("b");
    assert_only(&site.verdict(), AtRisk, Kind::NoStandby, Some("a"));
}

#[test]
fn host_report_is_ignored_if_malformed_or_from_old_session_or_role() {
    let reasons =
        json!([{"state": "down", "code": "two-holders", "what": "a\u{1b}[2J\nb", "remedy": "r"}]);
    let down = after(|site| site.set_reported("a", "reasons", reasons.clone()));
    assert_only(&down, Down, Kind::TwoHolders, None);
    assert!(!down.summary().contains(char::is_control));
    for (field, value) in [
        ("session", json!("old")),
        ("leads", json!(false)),
        ("server", json!(7)),
    ] {
        let old = after(|site| {
            (
                site.set_reported("a", "reasons", reasons.clone()),
                site.set_reported("a", field, value),
            )
        });
        assert!(
            old.reasons.is_empty() && old.unchecked[0].contains(" on a (no report"),
            "{old:?}"
        );
    }
}

#[test]
fn group_is_at_risk_when_no_peer_can_extend_leaders_lease() {
    assert_only(
        &after(|site| site.keys.remove("voters")),
        AtRisk,
        Kind::ClosedPort,
        None,
    );
}

#[test]
fn group_status_is_unknown_if_a_host_has_not_published_a_recent_report() {
    assert_eq!(
        after(|site| site.set_reported("b", "at", json!(900))).state,
        Ready
    );
    assert_only(
        &after(|site| site.set_reported("b", "at", json!(800))),
        Unknown,
        Kind::NotChecked,
        None,
    );
}

#[test]
fn verdict_is_unknown_without_data() {
    assert_eq!(evaluate(&VerdictFacts::of(None)).state, Unknown);
    assert_only(
        &evaluate(&VerdictFacts {
            store_error: Some("refused"),
            ..VerdictFacts::of(None)
        }),
        Unknown,
        Kind::StoreSilent,
        None,
    );
    assert_eq!(check_line(&[]).1, 3);
}

#[test]
fn monitoring_line_reports_worst_group() {
    let all = [
        ("x".to_owned(), Site::sound().verdict()),
        ("y|z".to_owned(), after(|site| site.stop("c"))),
    ];
    assert_eq!(
        check_line(&all[..1]),
        (
            "READY: x: if any one machine fails, the VIP is served again within 5.0 s".to_owned(),
            0
        )
    );
    let (line, status) = check_line(&all);
    assert!(
        status == 1
            && line.starts_with("AT RISK: 1 of 2 groups: y/z: c is missing; without a third host"),
        "{line}"
    );
}

#[test]
fn certificate_expiry_warning_scales_with_lifetime() {
    let hour = |number: u64| UNIX_EPOCH + Duration::from_secs(number * 3600);
    let warns = |life, left| {
        let validity = Validity {
            from: hour(0),
            until: hour(life),
        };
        Certificate {
            name: "client".to_owned(),
            validity,
        }
        .expiry_warning(&CONSUL, hour(life - left))
        .is_some()
    };
    assert!(!warns(24, 3) && warns(24, 1) && warns(24, 0));
    assert!(!warns(3650 * 24, 31 * 24) && warns(365 * 24, 29 * 24));
}

#[test]
fn group_in_health_mode_prefer_is_ready_when_leader_and_a_standby_are_healthy() {
    for (hosts, state) in [(&["a"][..], AtRisk), (&["b"], Ready), (&["b", "c"], AtRisk)] {
        let verdict = after(|site| {
            for host in hosts {
                site.keys.get_mut(&format!("candidates/{host}")).unwrap()["priority"] =
                    json!(-10_000);
                site.set_reported(host, "failing", json!("disk full"));
            }
        });
        assert_eq!(verdict.state, state, "{hosts:?}");
        let reported = verdict.reasons.iter().chain(&verdict.notes);
        assert_eq!(
            reported
                .filter(|reason| reason.what.ends_with("disk full"))
                .count(),
            hosts.len()
        );
    }
}

#[test]
fn verdict_is_unknown_until_returning_standby_passes_network_checks() {
    let verdict = |session: &str, awaits_answer: bool, passes: Value| {
        after(|site| {
            site.set_reported("a", "at", json!(1000));
            site.set_reported(
                "a",
                "network",
                json!({"service-port": 80, "passes": passes}),
            );
            site.set_reported("b", "session", json!(session));
            let network = json!({"service-port": 80, "listens": true, "passes": {"a": true}, "awaits-answer": awaits_answer});
            site.set_reported("b", "network", network);
        })
    };
    assert_eq!(verdict("b", false, json!({"b": true})).state, Ready);
    for pending in [
        verdict("its last one", false, json!({"b": true})),
        verdict("b", true, json!({"b": true})),
        verdict("b", false, json!({})),
        verdict("b", false, json!({"b": false})),
    ] {
        assert_only(&pending, Unknown, Kind::NotChecked, None);
    }
}

#[test]
fn status_advises_powering_on_third_host_when_it_is_missing() {
    let verdict = after(|site| site.stop("c"));
    assert!(verdict.reasons[0].remedy.starts_with("power on c,"));
}

#[test]
fn status_advises_starting_daemon_on_host_where_only_the_store_server_is_running() {
    let verdict = after(|site| {
        site.stop("c");
        site.servers.voters[2].name = "c".to_owned();
    });
    let remedy = &verdict.reasons[0].remedy;
    assert!(remedy.starts_with("c is up, so start"), "{remedy}");
}

#[test]
fn firewall_is_listed_as_unchecked_when_no_service_port_is_configured() {
    for is_health_port in [false, true] {
        let verdict = after(|site| {
            let network = json!({"service-port": 80, "is-health-port": is_health_port});
            site.set_reported("b", "network", network);
        });
        let is_mentioned = verdict.unchecked.concat().contains("only the VIP");
        assert_eq!((verdict.state, is_mentioned), (Ready, is_health_port));
    }
}

#[test]
fn remedy_for_missing_standby_is_to_resume_the_drained_host() {
    let verdict = after(|site| {
        site.stop("b");
        site.keys.insert("drain/c".to_owned(), json!(""))
    });
    assert!(
        verdict.reasons[0].remedy.ends_with("resume c`"),
        "{verdict:?}"
    );
}

#[test]
fn reason_codes_of_version_0_5_are_unchanged() {
    for (name, kinds) in [
        ("defects", &[Kind::Firewall, Kind::Hook][..]),
        ("disk-full", &[Kind::DiskFull]),
        ("by-hand", &[Kind::ByHand]),
    ] {
        let root = env!("CARGO_MANIFEST_DIR");
        let path = format!("{root}/tests/released/280bdfea/command-{name}.json");
        let sample: Value = std::fs::read_to_string(path).unwrap().parse().unwrap();
        let reasons = &sample["groups"][0]["verdict"]["reasons"];
        for (kind_index, kind) in kinds.iter().enumerate() {
            assert_eq!(reasons[kind_index]["code"], kind.code());
        }
    }
}

#[test]
fn reason_codes_of_versions_0_7_to_0_10_are_unchanged() {
    for (name, kind_index, kind) in [
        ("6908982d/status-marks", "reasons/1", Kind::Removed),
        ("6908982d/status-marks", "reasons/2", Kind::NewAddress),
        (
            "6908982d/command-mistakes",
            "reasons/1",
            Kind::ChecksAddress,
        ),
        ("6908982d/command-mistakes", "reasons/2", Kind::BrokenFile),
        (
            "6908982d/command-mistakes",
            "reasons/3",
            Kind::OtherLockDelay,
        ),
        ("6908982d/command-mistakes", "notes/0", Kind::LacksCheck),
        ("3cdee8f6/command-notes", "reasons/0", Kind::EditedFile),
        ("3cdee8f6/command-notes", "notes/0", Kind::CheckWarns),
        ("3cdee8f6/command-notes", "notes/2", Kind::UnreadFile),
        (
            "3cdee8f6/status-no-vip-manager",
            "reasons/0",
            Kind::NoVipManager,
        ),
        (
            "3cdee8f6/status-unsupported-version",
            "reasons/0",
            Kind::UnsupportedVersion,
        ),
        (
            "3cdee8f6/status-store-notice",
            "reasons/0",
            Kind::StoreSilent,
        ),
        ("0.10.0/command-notes", "reasons/0", Kind::EditedFile),
        (
            "0.10.0/status-no-vip-manager",
            "reasons/0",
            Kind::NoVipManager,
        ),
        (
            "0.10.0/status-unsupported-version",
            "reasons/0",
            Kind::UnsupportedVersion,
        ),
        ("0.10.0/status-store-notice", "reasons/0", Kind::StoreSilent),
        ("0.10.0/status-dead-link", "reasons/0", Kind::DeadLink),
        ("0.10.0/status-pause", "reasons/0", Kind::Paused),
    ] {
        let root = env!("CARGO_MANIFEST_DIR");
        let path = format!("{root}/tests/released/{name}.json");
        let sample: Value = std::fs::read_to_string(path).unwrap().parse().unwrap();
        let code = sample.pointer(&format!("/groups/0/verdict/{kind_index}/code"));
        assert_eq!(code.unwrap(), kind.code());
    }
}

#[test]
fn code_for_differing_shared_files_is_unchanged() {
    let sample = include_str!("../../../tests/released/0.10.0/command-groups.json");
    let sample: Value = sample.parse().unwrap();
    let note = &sample["groups"][1]["verdict"]["notes"][0];
    assert_eq!(note["code"], Kind::OtherFile.code());
}

/// If a digest changed, hosts of different versions would report that their files differ.
#[test]
fn digests_of_shared_file_equal_those_of_version_0_10() {
    let samples = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/0.10.0");
    let arguments = ["vip-elector", "--config=/etc/vip-elector/api.yml"];
    let config = crate::config::load(
        &crate::cli::parse(arguments.map(Into::into)).unwrap().flags,
        &crate::config::Sources {
            environment: &|_| None,
            read: &|path| std::fs::read(format!("{samples}/setup/groups/lb1{}", path.display())),
            list: &|_| Ok(Vec::new()),
            interface_exists: &|_| true,
            networks: &[],
            host_name: "lb1",
        },
    );
    let groups = config.unwrap().groups;
    assert_eq!(groups.len(), 2);

    let keys = std::fs::read(format!("{samples}/etcd-groups.json")).unwrap();
    let keys: Vec<Value> = serde_json::from_slice(&keys).unwrap();
    for (group, part) in groups.iter().zip(["file", "entry"]) {
        let name = format!("{}/reports/lb1", group.name());
        let key = keys.iter().find(|key| key["key"] == name).unwrap();
        let then: Value = key["value"].as_str().unwrap().parse().unwrap();
        let now = json!(super::drift::Settings::of(group));
        assert!(now[part].is_object(), "{name}");
        assert_eq!(now[part], then["settings"][part], "{name}");
    }
}

#[test]
fn advice_on_manually_added_vip_suggests_forced_failover_only_when_needed() {
    for list in [None, Some(ListNumber(NonZero::<u32>::MIN))] {
        let mut verdict = evaluate(&VerdictFacts {
            election: Some(Election {
                lock: &LockState::Abandoned {
                    value: "a".to_owned(),
                    index: 1,
                    list,
                },
                entries: &Site::sound().entries(),
                unfit: &BTreeMap::new(),
                ttl: Duration::from_secs(10),
                at: 1000,
            }),
            ..VerdictFacts::of(None)
        });
        verdict.add_manual_vip("192.0.2.9", None, true);
        let remedy = &verdict.reasons[0].remedy;
        assert_eq!(
            remedy.contains("failover --force"),
            list.is_some(),
            "{remedy}"
        );
    }
}

#[test]
fn leaderless_group_with_manually_added_vip_has_status_unknown() {
    let why = crate::status::reported::Statement::read("", &["foreign-address".to_owned()]);
    let verdict = evaluate(&VerdictFacts {
        election: Some(Election {
            lock: &LockState::Abandoned {
                value: "a".to_owned(),
                index: 1,
                list: Some(ListNumber(NonZero::<u32>::MIN)),
            },
            entries: &Site::sound().entries(),
            unfit: &[("b".to_owned(), why)].into(),
            ttl: Duration::from_secs(10),
            at: 1000,
        }),
        ..VerdictFacts::of(None)
    });
    assert_only(&verdict, Unknown, Kind::NoLeader, None);
}

#[test]
fn vip_is_not_reported_down_if_another_host_can_reach_it() {
    let mut sample: Value = include_str!("../../../tests/released/3cdee8f6/status-standby.json")
        .parse()
        .unwrap();
    let daemon = &mut sample["groups"][0];
    (daemon["value"], daemon["host-report"]) = (json!("b"), json!({"network": {}}));
    let daemon = serde_json::from_value(daemon.take()).unwrap();
    for (network, is_down) in [
        (json!({"answered-by": "host"}), false),
        (json!({"answered-by": "anybody"}), true),
        (json!({"answered-by": "host", "service-port": 80}), true),
    ] {
        let mut site = Site::sound();
        site.set_reported("c", "network", network);
        let lock = &LockState::Held {
            by: SessionId::new("a"),
            value: "a".to_owned(),
            index: 1,
            is_marked: true,
            is_leaving: false,
            list: None,
        };
        let verdict = evaluate(&VerdictFacts {
            leader: Some("a"),
            election: Some(Election {
                lock,
                entries: &site.entries(),
                unfit: &BTreeMap::new(),
                ttl: Duration::from_secs(10),
                at: 1000,
            }),
            found: &[Down.because(Kind::NoAddress, "it does not answer", "")],
            ..VerdictFacts::of(Some(&daemon))
        });
        assert_eq!(verdict.state == Down, is_down, "{verdict:?}");
    }
}

#[test]
fn remedies_suggest_init_and_join_only_for_private_etcd() {
    let mut alone = Site::sound();
    alone.stop("b");
    alone.stop("c");
    alone.keys.retain(|key, _| !key.starts_with("hosts/"));
    alone.servers.voters.truncate(1);
    let mut sample: Value = include_str!("../../../tests/released/3cdee8f6/status-standby.json")
        .parse()
        .unwrap();
    let daemon = &mut sample["groups"][0];
    (daemon["value"], daemon["host-report"]) = (json!("b"), json!({"removed": ["192.0.2.10"]}));
    let outdated = serde_json::from_value(daemon.take()).unwrap();
    for (store, is_private) in [(&CONSUL, false), (&PRIVATE_ETCD, true)] {
        let remedy = |verdict: Verdict, kind| {
            let mut reasons = verdict.reasons.into_iter();
            reasons.find(|reason| reason.is(kind)).unwrap().remedy
        };
        let verdict = alone.verdict_on(store, alone.servers.clone().into());
        let second_host = remedy(verdict, Kind::NoStandby);
        assert_eq!(
            second_host.contains("--add-host"),
            is_private,
            "{second_host}"
        );
        assert_eq!(
            second_host.contains("the same configuration file"),
            !is_private
        );
        let verdict = evaluate(&VerdictFacts {
            store,
            ..VerdictFacts::of(Some(&outdated))
        });
        let newer_file = remedy(verdict, Kind::Removed);
        assert_eq!(
            newer_file.contains("join b.join"),
            is_private,
            "{newer_file}"
        );
    }
}

#[test]
fn one_line_status_summary_always_warns_about_manually_added_vip() {
    let down = Verdict::of(State::Down.because(Kind::NoLeader, "nobody leads", "switch on lb1"));
    let mut served = down.clone();
    served.add_manual_vip("192.0.2.10", None, true);
    let (line, status) = check_line(&[("vip".to_owned(), served), ("api".to_owned(), down)]);
    assert!(
        status == 2 && line.contains("BEFORE another host"),
        "{line}"
    );
}

#[test]
fn unknown_reason_code_from_newer_version_survives_json_round_trip() {
    let written = Down.because(Kind::NotUp, "what", "remedy");
    let read: Reason = serde_json::from_value(json!(written)).unwrap();
    assert!(written.is(Kind::NotUp) && written.is(Kind::NoAddress));
    assert!(!read.is(Kind::NotUp) && read.is(Kind::NoAddress));
    assert_eq!(read, written);

    let later = json!([{"state": "at-risk", "code": "later", "what": "w", "remedy": "r"}]);
    let verdict = after(|site| site.set_reported("b", "reasons", later.clone()));
    assert_eq!(json!(verdict.reasons), later);
}
