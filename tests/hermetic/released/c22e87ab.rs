//! Tests that what commit c22e87ab wrote is understood, and is still written. The samples are in
//! `tests/released/c22e87ab`.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use serde_json::Value;
use tokio::sync::watch;
use vip_core::election::call::{Call, Change};
use vip_core::election::candidate::{AddressesId, Candidate, Secret};
use vip_core::election::lock::LockState;
use vip_core::election::peer::{Datagram, Message};
use vip_core::election::session::SessionId;
use vip_core::election::voters::{MachineId, VoterKind};
use vip_elector::config::{HookKind, MetricsDetail};
use vip_elector::operate::{GroupData, Inspector, survey};
use vip_elector::peers::wire::{Key, Unverified, group_id, list, vouch};
use vip_elector::runtime::RuntimeDirectory;
use vip_elector::runtime::address::{AddressFile, AddressRecord};
use vip_elector::runtime::secret::SecretFile;
use vip_elector::status::Role;
use vip_store::consul::{BindingSettings, ConsulGroup};
use vip_store::reason::NotLeadingReason;

use super::consul::Consul;
use super::{
    KEY, LIMIT, assert_file_means, assert_has, assert_has_series, assert_hook_is_told,
    assert_sessions_are_read, assert_shaped, contact, group, read_status, unhex,
};
use crate::status::{NOW, ask, leader, view};

/// The sessions of the hosts.
const WEB1: &str = "090403a0-d0a1-d3bd-ef48-c869c199f575";
const WEB2: &str = "e578dedc-5657-16d6-8c1e-7c9e8c53a121";
const WEB3: &str = "eb1c9eec-058b-c694-9184-12bb26240620";
const WEB4: &str = "4b82267a-ea15-4462-6037-232f284e7837";

/// The question in the heartbeat, which the voter repeats.
const QUESTION: u64 = 0xf4bb_971d_0730_a33e;

#[tokio::test]
async fn candidates_witnesses_voters_and_drains_are_read() {
    let seen = see(&Consul::start(&sample("consul.json"))).await;
    assert_eq!(seen.below.candidates[1..], [web3()]);
    assert_eq!(seen.below.witnesses, [web4()]);
    assert_eq!(seen.below.drained, ["web2"]);
    assert_eq!(seen.host_drains.keys().collect::<Vec<_>>(), ["web5"]);
    let voters = &seen.below.voters.as_ref().unwrap().voters;
    assert_eq!(voters.number.0.get(), 2_973_061_579);
    assert_eq!(voters.lock_delay, Duration::from_millis(500));
    assert!(voters.names("web3", web3().machine));
    assert!(!voters.names("web3", web4().machine));
    let guarded = LockState::Held {
        by: SessionId::new(WEB1),
        value: "web1".to_owned(),
        index: 35,
        is_marked: true,
        list: Some(voters.number),
    };
    assert_eq!(seen.lock, guarded);
}

#[tokio::test]
async fn the_status_command_says_the_same_of_each_host() {
    let seen = see(&Consul::start(&sample("consul.json"))).await;
    let now = serde_json::to_value(survey(KEY, "elsewhere", None, seen)).unwrap();
    let then = &json("status-command.json")["groups"][0];
    for name in ["group", "leader", "lock", "voters", "lock-delay-ms"] {
        assert_eq!(now[name], then[name], "{name}");
    }
    for (place, host) in then["hosts"].as_array().unwrap().iter().enumerate() {
        assert_has(&now["hosts"][place], host);
    }
}

#[tokio::test]
async fn entries_voters_and_the_guard_are_written_as_they_were() {
    let (consul, then) = (Consul::start(&sample("consul.json")), json("consul.json"));
    let voters = see(&consul).await.below.voters.map(|read| read.voters);
    let session = SessionId::new(WEB3);
    let list = Change::SetVoters {
        session,
        index: 35,
        voters,
    };
    for (host, change, place) in [
        (web3(), Change::RegisterCandidate(web3().session), 1),
        (web3(), list, 3),
        (web4(), Change::RegisterCandidate(web4().session), 4),
    ] {
        // The answer does not matter here.
        let _ = binding(&consul, host)
            .call(Call::Change(change), LIMIT)
            .await;
        let entry = &then["below"][place];
        let key = entry["Key"].as_str().unwrap();
        assert_eq!(consul.operation(key)["Flags"], entry["Flags"], "{key}");
        let written = serde_json::from_str(&consul.written(key)).unwrap();
        let mut value = serde_json::from_str(entry["Value"].as_str().unwrap()).unwrap();
        assert_shaped(&written, &value, key);
        // These fields are only for people.
        for text in ["since", "version"] {
            value[text] = written[text].clone();
        }
        assert_has(&written, &value);
    }
    assert_eq!(consul.operation(KEY)["Flags"], then["key"][0]["Flags"]);
}

#[tokio::test]
async fn the_service_and_the_session_of_a_host_are_made_as_they_were() {
    let (consul, then) = (Consul::start(&sample("consul.json")), json("consul.json"));
    let value = "web6".to_owned();
    let binding = binding(&consul, Candidate { value, ..web3() }).with_reason_source(|| {
        Some(NotLeadingReason {
            why: "health-command 'false' exited with status 1".to_owned(),
            since: "2026-12-27T06:17:29.405Z".to_owned(),
        })
    });
    let _ = binding
        .call(Call::RegisterLivenessCheck { leads: false }, LIMIT)
        .await;
    let (written, service) = (consul.service(), &then["services"][5]["Service"]);
    assert_eq!(written["Name"], service["Service"]);
    for field in ["/ID", "/Tags", "/Meta/why", "/Meta/why-since"] {
        assert_eq!(written.pointer(field), service.pointer(field), "{field}");
    }

    let session = &then["sessions"][5];
    let name = session["Name"].as_str().unwrap().to_owned();
    let _ = binding
        .call(
            Call::CreateSession {
                name,
                liveness: true,
            },
            LIMIT,
        )
        .await;
    let written = consul.session();
    for field in [
        "/Name",
        "/Behavior",
        "/TTL",
        "/NodeChecks",
        "/ServiceChecks/0/ID",
    ] {
        assert_eq!(written.pointer(field), session.pointer(field), "{field}");
    }
}

#[test]
fn datagrams_are_read_and_written_to_the_byte() {
    let group = group_id(KEY);
    let [patience, ago, silence] = [600, 50, 4007].map(Duration::from_millis);
    let heartbeat = Message::Heartbeat {
        patience,
        question: QUESTION,
    };
    let question = 0x36d4_4a41;
    let (heard, asked) = (
        Message::Heard { question, ago },
        Message::Asked { group, silence },
    );
    for (name, from, leader, sequence, message) in [
        ("heartbeat", WEB1, WEB1, 0x35e8_b9ce, heartbeat),
        ("question", WEB3, WEB1, question, Message::Question),
        ("heard", WEB2, WEB1, 0x36d4_4e1b, heard),
        ("given", WEB1, WEB3, 0x36f4_c835, Message::Given { group }),
        ("asked", WEB2, WEB1, 0x36ae_c84c, asked),
    ] {
        let means = Datagram {
            from: SessionId::new(from),
            leader: SessionId::new(leader),
            sequence,
            message,
        };
        let (key, bytes) = datagram(name);
        let read = Unverified::parse(&bytes).and_then(|sealed| sealed.open(&key));
        assert_eq!(read.as_ref(), Some(&means), "{name}");
        assert_eq!(key.sign(&means).unwrap()[..], bytes, "{name}");
    }
}

#[test]
fn the_answer_of_a_voter_is_read_and_written_to_the_byte() {
    let (key, bytes) = datagram("vouch");
    let means = vouch::Vouch {
        question: QUESTION,
        voter: VoterKind::Prompt,
        groups: vec![group_id(KEY)],
    };
    assert_eq!(means.sign(&key), bytes);
    assert_eq!(
        vouch::Unverified::parse(&bytes).unwrap().open(&key),
        Some(means)
    );
}

#[test]
fn a_list_of_clients_is_read_and_written_to_the_byte() {
    let (key, bytes) = datagram("list");
    let head = list::Head {
        from: SessionId::new(WEB1),
        sequence: 0x3629_e373,
        group: group_id(KEY),
        address: "10.77.0.100".parse().unwrap(),
    };
    let clients = [list::Connection {
        port: 5432,
        client: "10.77.0.1:40000".parse().unwrap(),
    }];
    let read = list::Unverified::parse(&bytes).unwrap().open(&key).unwrap();
    assert_eq!((&read.head, read.number, read.of), (&head, 0, 1));
    assert_eq!(read.connections().collect::<Vec<_>>(), clients);
    assert_eq!(list::write(&head, &clients).unwrap()[0].sign(&key), bytes);
}

#[test]
fn the_runtime_directory_is_read_and_written_as_it_was() {
    assert_sessions_are_read(
        [&sample("live.session"), &sample("spent.session")],
        "web3",
        WEB3,
    );

    let directory = tempfile::tempdir().unwrap();
    let runtime = RuntimeDirectory::of(directory.path().to_str());
    let names = sample("runtime.txt");
    let path = |kind| {
        directory
            .path()
            .join(names.lines().find(|name| name.ends_with(kind)).unwrap())
    };
    assert_eq!(runtime.lock_file(KEY), path("lock"));
    assert_eq!(runtime.socket(KEY), path("sock"));
    // Replaces a file by its sample, as if that had been written on this machine since it was booted.
    let replace = |kind| {
        let written = serde_json::from_slice(&fs::read(path(kind)).unwrap()).unwrap();
        let mut then = json(&format!("web3.{kind}"));
        assert_shaped(&written, &then, kind);
        for here in ["boot_id", "network"] {
            if let Some(value) = then.get_mut(here) {
                *value = written[here].clone();
            }
        }
        fs::write(path(kind), then.to_string()).unwrap();
    };

    let file = SecretFile::of(&runtime, KEY);
    file.get().unwrap();
    replace("secret");
    assert_eq!(file.get(), web3().contact.map(|contact| contact.secret));

    let address = "10.77.0.100".parse().unwrap();
    let file = AddressFile::of(&runtime, KEY, address);
    let record = AddressRecord::now("eth0", address).unwrap();
    file.write(&record).unwrap();
    replace("address");
    assert_eq!(file.read(), Some(record));
}

#[test]
fn what_a_daemon_says_of_itself_is_read_and_still_said() {
    for (name, role, is_candidate, is_healthy) in [
        ("leader", Role::Leader, true, true),
        ("standby", Role::Standby, true, true),
        ("witness", Role::Standby, false, true),
        ("drained", Role::Standby, false, false),
        ("unhealthy", Role::Standby, false, false),
    ] {
        let file = format!("status-{name}.json");
        let read = read_status(&sample(&file));
        assert_eq!((read.role, read.candidate), (role, is_candidate), "{name}");
        assert_eq!(read.healthy, Some(is_healthy), "{name}");
        assert_has(
            &serde_json::to_value(read).unwrap(),
            &json(&file)["groups"][0],
        );
    }
}

#[test]
fn every_series_of_the_metrics_is_still_there() {
    let mut view = view(vec![leader(KEY)]);
    assert_has_series(&ask(&view, NOW, "/metrics").body, &sample("metrics.txt"));
    view.metrics = MetricsDetail::Summary;
    assert_has_series(
        &ask(&view, NOW, "/metrics").body,
        &sample("metrics-summary.txt"),
    );
}

#[tokio::test]
async fn hooks_are_told_the_same_in_the_same_variables() {
    let (holds, drained) = (
        "this host holds the lock",
        "this host is not healthy: drained",
    );
    for (role, reason, term, file) in [
        (HookKind::Leader, holds, Some(17), "hook-leader.txt"),
        (HookKind::Standby, "web1 leads", None, "hook-standby.txt"),
        (HookKind::Fault, drained, None, "hook-fault.txt"),
    ] {
        assert_hook_is_told(role, "web1", reason, term, &sample(file)).await;
    }
}

#[test]
fn files_are_taken_as_they_were() {
    for name in ["every-option", "other-options"] {
        let [text, means] = ["yml", "txt"].map(|kind| sample(&format!("{name}.{kind}")));
        assert_file_means(&text, means.lines());
    }
}

fn sample(name: &str) -> String {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/c22e87ab");
    fs::read_to_string(folder.join(name)).unwrap()
}

fn json(name: &str) -> Value {
    serde_json::from_str(&sample(name)).unwrap()
}

/// Returns the key that a datagram is signed with, and its bytes.
fn datagram(name: &str) -> (Key, Vec<u8>) {
    let sample = &json("datagrams.json")[name];
    let secret = Secret(unhex(&sample["secret"]).try_into().unwrap());
    (Key::new(&secret), unhex(&sample["bytes"]))
}

async fn see(consul: &Consul) -> GroupData {
    let inspector = Inspector {
        client: consul.client.clone(),
        directories: vec![RuntimeDirectory::of(Some("/nowhere"))],
    };
    inspector.see(&group()).await.unwrap()
}

fn web3() -> Candidate {
    let secret = "4e1aec5d588f7842a3f3e34c8f1b9c7610a530d26c36d6c29fa0d94fc70c7248";
    Candidate {
        value: "web3".to_owned(),
        session: SessionId::new(WEB3),
        priority: 3,
        lock_delay: Duration::from_secs(3),
        contact: contact("10.77.0.13:8547", secret),
        machine: Some(MachineId(0xcac5_37ea_78a4_fa96)),
        addresses: Some(AddressesId(0xa3d9_6a84_8dde_c8dd)),
    }
}

/// Returns the witness.
fn web4() -> Candidate {
    let secret = "4a5b66ab19b426e1f0e1e1d1839c4e491ef32b8d94dd14e370e1931965b8be09";
    Candidate {
        value: "web4".to_owned(),
        session: SessionId::new(WEB4),
        priority: 4,
        contact: contact("10.77.0.14:8547", secret),
        machine: Some(MachineId(0xbad8_ab18_5700_85e8)),
        ..web3()
    }
}

fn binding(consul: &Consul, host: Candidate) -> ConsulGroup {
    let settings = BindingSettings {
        key: KEY.to_owned(),
        witness: host == web4(),
        value: host.value,
        ttl: Duration::from_secs(10),
        lock_delay: host.lock_delay,
        session_lock_delay: Duration::from_millis(500),
        check_id: None,
        priority: host.priority,
        contact: watch::channel(host.contact).1,
        liveness_ttl: Some(Duration::from_secs(3)),
        machine: host.machine,
    };
    ConsulGroup::new(consul.client.clone(), settings)
        .with_addresses(host.addresses)
        .with_since_source(SystemTime::now)
}
