//! Tests that this version understands what the released version (commit 1321d8c) wrote, and that
//! the released version can read what this one writes. `tests/released` has the samples, and
//! describes how they were made. The modules test later releases, with the checks in this file.

mod c22e87ab;
mod consul;
mod datagrams;
mod host;
mod keys;
mod release;
mod setup;
mod stores;
mod version_5;
mod version_6;
mod version_7;
mod version_8;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::watch;
use vip_core::election::call::{Call, Change};
use vip_core::election::candidate::{Candidate, Contact, Request, Secret};
use vip_core::election::note::{PreviousSession, SessionRecord};
use vip_core::election::peer::{Datagram, GroupId, Message};
use vip_core::election::session::SessionId;
use vip_elector::config::HookKind as HookRole;
use vip_elector::config::{Group, Hooks};
use vip_elector::hooks::state::HookState;
use vip_elector::hooks::{self, About};
use vip_elector::operate::{self, HostRole, Inspector, report_in, survey};
use vip_elector::peers::wire::{Key, Unverified, group_id};
use vip_elector::runtime::RuntimeDirectory;
use vip_elector::runtime::session::SessionFile;
use vip_elector::status;
use vip_store::consul::{BindingSettings, ConsulGroup};

use self::consul::Consul;
use crate::config::Host;
use crate::status::{NOW, ask, leader, view};

const KEY: &str = "service/db/leader";
const LIMIT: Duration = Duration::from_secs(30);

const CONSUL: &str = include_str!("../released/consul.json");
const DATAGRAMS: &str = include_str!("../released/datagrams.json");

/// The sessions of web1, web2 and web3 in Consul.
const SESSIONS: [&str; 3] = [
    "dd58968a-3c53-fa34-5a58-4efc9c07a9fb",
    "ca199fc1-ebe8-cc45-b0fe-9131ff3811ea",
    "dd3cf67b-5ddc-a1bc-c288-8b261568c6a5",
];

fn group() -> Group {
    let file = format!("dcs-type: consul\ntrigger-key: {KEY}\ntrigger-value: web1\n");
    Host::with_file(file).good().groups[0].as_ref().clone()
}

fn contact(address: &str, secret: &str) -> Option<Contact> {
    let digits = |at: usize| u8::from_str_radix(&secret[2 * at..2 * at + 2], 16).unwrap();
    Some(Contact {
        address: address.parse().unwrap(),
        secret: Secret(std::array::from_fn(digits)),
    })
}

fn web3() -> Candidate {
    let secret = "277db196cb75b38eac636511806ffb6b2633369499a7dd211fd72297e7f996a3";
    Candidate {
        value: "web3".to_owned(),
        session: SessionId::new(SESSIONS[2]),
        priority: 3,
        lock_delay: Duration::from_secs(3),
        contact: contact("10.77.0.13:8547", secret),
        machine: None,
        addresses: None,
    }
}

#[tokio::test]
async fn who_stands_below_the_trigger_key_is_read() {
    let looker = Inspector {
        client: Consul::start(CONSUL).client,
        directories: vec![RuntimeDirectory::of(Some("/nowhere"))],
    };
    let seen = looker.see(&group()).await.unwrap();
    let secret = "5716b2e9328557b458cedc4b78ab861be8081db456ad73f6be9d35e8765408b3";
    let web1 = Candidate {
        value: "web1".to_owned(),
        session: SessionId::new(SESSIONS[0]),
        priority: 1,
        contact: contact("10.77.0.11:8547", secret),
        ..web3()
    };
    assert_eq!(seen.below.candidates, [web1, web3()]);
    assert_eq!(seen.below.drained, ["web2"]);
    let to = Some("web3".to_owned());
    assert_eq!(seen.below.request, Some(Request { index: 27, to }));

    let view = survey(KEY, "web1", None, seen);
    assert_eq!(view.leader.as_deref(), Some("web1"));
    assert_eq!(view.lock, operate::Lock::Held);
    assert_eq!(view.unseen, [""; 0]);
    let hosts = view.hosts.iter();
    let hosts = hosts.map(|host| (host.host.as_str(), host.role, host.health.as_str()));
    let drained = "drained by root@vm since 2026-12-18T17:05:15Z";
    let expected = [
        ("web1", HostRole::Leader, "healthy"),
        ("web2", HostRole::Standby, drained),
        ("web3", HostRole::Candidate, "healthy"),
    ];
    assert_eq!(hosts.collect::<Vec<_>>(), expected);
}

#[tokio::test]
async fn what_is_written_into_consul_is_what_was_written() {
    let consul = Consul::start(CONSUL);
    let sample: Value = serde_json::from_str(CONSUL).unwrap();
    let web3 = web3();
    let (_keep, contact) = watch::channel(web3.contact);
    let binding = ConsulGroup::new(
        consul.client.clone(),
        BindingSettings {
            key: KEY.to_owned(),
            value: web3.value,
            ttl: Duration::from_secs(10),
            lock_delay: web3.lock_delay,
            session_lock_delay: web3.lock_delay,
            check_id: None,
            priority: web3.priority,
            contact,
            liveness_ttl: Some(Duration::from_secs(3)),
            machine: None,
            witness: false,
        },
    );
    // The answer does not matter here.
    let _ = binding
        .call(Call::Change(Change::RegisterCandidate(web3.session)), LIMIT)
        .await;
    let written = consul.written(&format!("{KEY}/candidates/web3"));
    let mut written: Value = serde_json::from_str(&written).unwrap();
    let then = sample["below"][1]["Value"].as_str().unwrap();
    let then: Value = serde_json::from_str(then).unwrap();
    // These fields are only for people: when the host started, and its version.
    for text in ["since", "version"] {
        assert!(written[text].is_string());
        written[text] = then[text].clone();
    }
    assert_has(&written, &then);

    let call = Call::RegisterLivenessCheck { leads: false };
    let _ = binding.call(call, LIMIT).await;
    let (written, then) = (consul.service(), &sample["services"][2]);
    assert_eq!(written["ID"], then["Service"]["ID"]);
    assert_eq!(written["Name"], then["Service"]["Service"]);
    assert_eq!(written["Tags"], then["Service"]["Tags"]);
    assert!(written["Meta"]["since"].is_string());
    assert_eq!(written["Check"]["CheckID"], then["Checks"][1]["CheckID"]);

    let client = &consul.client;
    let _ = client.ask_for_switchover(KEY, Some("web3"), LIMIT).await;
    assert_eq!(consul.written(&format!("{KEY}/switchover")), "web3");
    let _ = client.drain(KEY, "web2", b"a note", &[], LIMIT).await;
    assert_eq!(consul.written(&format!("{KEY}/drain/web2")), "a note");
}

#[test]
fn datagrams_are_read_and_written_to_the_byte() {
    let samples: Value = serde_json::from_str(DATAGRAMS).unwrap();
    let bytes = |name: &str| unhex(&samples[name]);
    let key = Key::new(&Secret(bytes("secret").try_into().unwrap()));
    // The sample of the question was recorded at another time, so the host that asks and the leader
    // have other sessions.
    let (asks, asked_of) = (
        "8cde836e-878c-b263-25a9-1510b851e719",
        "512c4499-390b-be9a-0458-a928e6200907",
    );
    let group = GroupId(699_220_780_984_786_241);
    assert_eq!(group_id(KEY), group);
    let milliseconds = Duration::from_millis;
    for (name, from, leader, sequence, message) in [
        (
            "heartbeat",
            SESSIONS[2],
            SESSIONS[2],
            3_434_279_926,
            Message::Heartbeat {
                patience: milliseconds(600),
                question: 0,
            },
        ),
        ("question", asks, asked_of, 3_463_315_225, Message::Question),
        (
            "heard",
            asks,
            SESSIONS[2],
            3_436_302_758,
            Message::Heard {
                question: 1_797_613_523_841_913,
                ago: milliseconds(3),
            },
        ),
        (
            "given",
            SESSIONS[2],
            "91de4e7d-29c3-23c6-faf8-e930ca19694f",
            3_437_309_604,
            Message::Given { group },
        ),
    ] {
        let means = Datagram {
            from: SessionId::new(from),
            leader: SessionId::new(leader),
            sequence,
            message,
        };
        let bytes = bytes(name);
        let read = Unverified::parse(&bytes).and_then(|sealed| sealed.open(&key));
        assert_eq!(read.as_ref(), Some(&means), "{name}");
        assert_eq!(key.sign(&means).unwrap()[..], bytes, "{name}");
    }
}

#[test]
fn the_session_of_the_process_before_is_adopted_or_given_up() {
    let samples = [
        include_str!("../released/live.session"),
        include_str!("../released/spent.session"),
    ];
    assert_sessions_are_read(samples, "web2", SESSIONS[1]);
}

/// Checks the records of a live and of a spent session of a host.
fn assert_sessions_are_read(samples: [&str; 2], host: &str, session: &str) {
    let directory = tempfile::tempdir().unwrap();
    let runtime = RuntimeDirectory::of(directory.path().to_str());
    let samples = samples.map(|text| serde_json::from_str::<Value>(text).unwrap());
    let terms = samples[0]["terms"].as_str().unwrap().to_owned();
    let file = SessionFile::of(&runtime, KEY, host, terms).unwrap();
    let name = file.path().file_name().unwrap();
    assert_eq!(name, "service_2fdb_2fleader.session");

    let note = SessionRecord::Live {
        name: samples[0]["name"].as_str().unwrap().to_owned(),
        session: SessionId::new(session),
    };
    assert_eq!(file.remember(&note), (true, None));
    let written: Value = serde_json::from_slice(&fs::read(file.path()).unwrap()).unwrap();
    for mut sample in samples {
        // Make the sample look as if it had been written on this machine since it was booted.
        for here in ["boot_id", "network"] {
            sample[here] = written[here].clone();
        }
        fs::write(file.path(), sample.to_string()).unwrap();
        let (name, session) = (
            sample["name"].as_str().unwrap().to_owned(),
            SessionId::new(session),
        );
        let expected = if sample["spent"] == true {
            let session = Some(session);
            PreviousSession::Leftover { name, session }
        } else {
            assert_has(&written, &sample);
            PreviousSession::Adoptable { name, session }
        };
        assert_eq!(file.before(), expected);
    }
}

/// Reads a sample of `/status`, and checks that each of its fields is still written.
fn read_status(sample: &str) -> status::GroupReport {
    let now = ask(&view(vec![leader(KEY)]), NOW, "/status").body;
    let now: Value = serde_json::from_str(&now).unwrap();
    let mut then: Value = serde_json::from_str(sample).unwrap();
    // Their fields come and go with what there is to say. `assert_read_whole` holds those.
    for part in ["/groups/0/verdict", "/groups/0/host-report"] {
        if let Some(Value::Object(fields)) = then.pointer_mut(part) {
            fields.clear();
        }
    }
    assert_shaped(&now, &then, "");
    let head = format!(
        "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n",
        sample.len()
    );
    report_in(format!("{head}{sample}").as_bytes(), KEY).unwrap()
}

#[test]
fn what_a_daemon_says_of_itself_is_read_and_still_said() {
    let web3 = read_status(include_str!("../released/status-leader.json"));
    assert_eq!((web3.role, web3.why), (status::Role::Leader, None));
    assert!(web3.healthy == Some(true) && web3.addresses[0].held && web3.term == Some(28));
    let web2 = read_status(include_str!("../released/status-drained.json"));
    assert_eq!(web2.role, status::Role::Standby);
    assert!(web2.drained && web2.healthy == Some(false) && !web2.candidate);
    assert_eq!(web2.leader.as_deref(), Some("web3"));
}

#[test]
fn every_series_of_the_metrics_is_still_there() {
    let page = ask(&view(vec![leader(KEY)]), NOW, "/metrics").body;
    assert_has_series(&page, include_str!("../released/metrics.txt"));
}

fn assert_has_series(page: &str, then: &str) {
    let now: BTreeSet<String> = page.lines().filter_map(series).collect();
    let gone: Vec<String> = then
        .lines()
        .filter_map(series)
        .filter(|series| !now.contains(series))
        .collect();
    assert_eq!(gone, [""; 0]);
}

/// Returns a series without its value, and without the labels that depend on the host or the
/// moment.
fn series(line: &str) -> Option<String> {
    let (name, labels) = line.split_once('{').unwrap_or((line, ""));
    if name.starts_with('#') {
        return None;
    }
    let moves = name == "vip_elector_transitions_total";
    let labels = labels.split('}').next().unwrap_or_default();
    let labels = labels.split(',').map(|label| match label.split_once('=') {
        Some((label @ ("group" | "address" | "interface" | "version"), _)) => label,
        Some((label, _)) if moves => label,
        _ => label,
    });
    let name = name.split(' ').next().unwrap_or_default();
    Some(format!("{name} {}", labels.collect::<Vec<_>>().join(" ")))
}

#[tokio::test]
async fn hooks_are_told_the_same_in_the_same_variables() {
    for (role, leader, reason, term, told) in [
        (
            HookRole::Leader,
            "web3",
            "this host holds the lock",
            Some(49),
            include_str!("../released/hook-leader.txt"),
        ),
        (
            HookRole::Standby,
            "web2",
            "web2 leads",
            Some(49),
            include_str!("../released/hook-standby.txt"),
        ),
        (
            HookRole::Fault,
            "web1",
            "this host is not healthy: drained",
            None,
            include_str!("../released/hook-fault.txt"),
        ),
    ] {
        assert_hook_is_told(role, leader, reason, term, told).await;
    }
}

async fn assert_hook_is_told(
    role: HookRole,
    leader: &str,
    reason: &str,
    term: Option<u64>,
    told: &str,
) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("told");
    let command = format!("env | grep ^VIP_ELECTOR_ | sort >{}", file.display());
    let (_hooks, hooks) = watch::channel(Hooks {
        on_leader: Some(command.clone()),
        on_standby: Some(command.clone()),
        on_fault: Some(command),
        on_address: None,
        timeout: LIMIT,
    });
    let about = About {
        group: KEY.to_owned(),
        addresses: vec!["10.77.0.100".parse().unwrap()],
        runs: Arc::default(),
    };
    let standing = HookState {
        role,
        reason: reason.to_owned(),
        term,
        leader: Some(leader.to_owned()),
    };
    // Drop the sender, as a driver that has ended does: this is the last state.
    let (_, standing) = watch::channel(Some(standing));
    hooks::run(about, hooks, standing, None).await;
    let now = fs::read_to_string(file).unwrap();
    let missing: Vec<&str> = told
        .lines()
        .filter(|line| !now.lines().any(|now| now == *line))
        .collect();
    assert_eq!(missing, [""; 0], "{now}");
}

#[test]
fn files_are_taken_as_they_were() {
    for (text, means) in [
        (
            include_str!("../released/every-option.yml"),
            include_str!("../released/every-option.txt"),
        ),
        (
            include_str!("../released/older-names.yml"),
            include_str!("../released/older-names.txt"),
        ),
    ] {
        // These lines differ on purpose. Beside vip-manager, a lock-delay of 1 s is too short:
        // vip-manager may need that long to notice a change, and two hosts would have the address.
        // More heartbeats show a dead host earlier, and hosts of both versions understand them.
        let mended = ["  lock-delay: 1s", "peer-interval: 100ms"];
        let means = means.lines().filter(|line| !mended.contains(line));
        assert_file_means(Host::with_file(text), means);
    }
}

/// Checks that `check-config` says each of these lines of a host's file.
fn assert_file_means<'a>(mut host: Host, means: impl Iterator<Item = &'a str>) {
    let directory = Path::new("/etc/vip-elector");
    for (name, text) in [
        ("ca.pem", include_str!("../pki/ca.pem")),
        ("client.pem", include_str!("../pki/client.pem")),
        ("key.pem", include_str!("../pki/key.pem")),
        ("cas/ca.pem", include_str!("../pki/ca.pem")),
        ("token", "secret\n"),
        ("peer-secret", "a-throw-away-sample-secret\n"),
        ("auth", "user:secret\n"),
    ] {
        host = host.file(&directory.join(name).to_string_lossy(), text);
    }
    let now = host.good().describe();
    // Remove where each value comes from.
    let now: Vec<&str> = now
        .lines()
        .map(|line| line.split("  #").next().unwrap_or_default().trim_end())
        .collect();
    let missing: Vec<&str> = means.filter(|line| !now.contains(line)).collect();
    assert_eq!(missing, [""; 0], "{now:#?}");
}

fn unhex(text: &Value) -> Vec<u8> {
    let digits = text.as_str().unwrap().as_bytes().chunks(2);
    let byte = |two| u8::from_str_radix(std::str::from_utf8(two).unwrap(), 16).unwrap();
    digits.map(byte).collect()
}

/// Checks that `now` has everything that is in `then`, with the same values. It may have more.
fn assert_has(now: &Value, then: &Value) {
    assert!(then.is_object());
    assert_has_at(now, then, "");
}

fn assert_has_at(now: &Value, then: &Value, place: &str) {
    match (now, then) {
        (Value::Object(now), Value::Object(then)) => {
            for (name, then) in then {
                let place = format!("{place}.{name}");
                let now = now.get(name).unwrap_or_else(|| panic!("{place} is gone"));
                assert_has_at(now, then, &place);
            }
        }
        (Value::Array(now), Value::Array(then)) if now.len() == then.len() => {
            for (now, then) in now.iter().zip(then) {
                assert_has_at(now, then, place);
            }
        }
        _ => assert_eq!(now, then, "{place}"),
    }
}

/// Checks the same only for the names and types of the values.
fn assert_shaped(now: &Value, then: &Value, place: &str) {
    match (now, then) {
        (Value::Object(now), Value::Object(then)) => {
            for (name, then) in then {
                let place = format!("{place}.{name}");
                let now = now.get(name);
                assert_shaped(
                    now.unwrap_or_else(|| panic!("{place} is gone")),
                    then,
                    &place,
                );
            }
        }
        (Value::Array(now), Value::Array(then)) => {
            for (now, then) in now.iter().zip(then) {
                assert_shaped(now, then, place);
            }
        }
        // The value may be missing in either version.
        (Value::Null, _) | (_, Value::Null) => {}
        _ => assert_eq!(
            std::mem::discriminant(now),
            std::mem::discriminant(then),
            "{place}"
        ),
    }
}

/// Reads a sample, and checks that none of it is lost when it is written again.
fn assert_read_whole<T: DeserializeOwned + Serialize>(then: &Value) -> T {
    let read = T::deserialize(then).unwrap();
    assert_has(&serde_json::to_value(&read).unwrap(), then);
    read
}
