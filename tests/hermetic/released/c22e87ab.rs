//! Tests that the keys and datagrams of commit c22e87ab are understood, and are still written. `host.rs` reads the other samples in
//! `tests/released/c22e87ab`.

use std::time::{Duration, SystemTime};

use tokio::sync::watch;
use vip_core::election::call::{Call, Change};
use vip_core::election::candidate::{AddressesId, Candidate};
use vip_core::election::lock::LockState;
use vip_core::election::peer::{Datagram, Message};
use vip_core::election::session::SessionId;
use vip_core::election::voters::MachineId;
use vip_elector::operate::{GroupData, Inspector};
use vip_elector::peers::wire::group_id;
use vip_elector::runtime::RuntimeDirectory;
use vip_store::consul::{BindingSettings, ConsulGroup};

use super::consul::Consul;
use super::datagrams::{assert_datagram, assert_list, assert_vouch};
use super::release::V0_2;
use super::{KEY, LIMIT, assert_has, assert_shaped, contact, group};

/// The sessions of the hosts.
const WEB1: &str = "090403a0-d0a1-d3bd-ef48-c869c199f575";
const WEB2: &str = "e578dedc-5657-16d6-8c1e-7c9e8c53a121";
const WEB3: &str = "eb1c9eec-058b-c694-9184-12bb26240620";
const WEB4: &str = "4b82267a-ea15-4462-6037-232f284e7837";

/// The question in the heartbeat, which the voter repeats.
const QUESTION: u64 = 0xf4bb_971d_0730_a33e;

#[tokio::test]
async fn candidates_witnesses_voters_and_drains_are_read() {
    let seen = see(&Consul::start(&V0_2.text("consul.json"))).await;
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
async fn entries_voters_and_the_guard_are_written_as_they_were() {
    let (consul, then) = (
        Consul::start(&V0_2.text("consul.json")),
        V0_2.json("consul.json"),
    );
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
            if let Some(then) = value.get_mut(text) {
                *then = written[text].clone();
            }
        }
        assert_has(&written, &value);
    }
    assert_eq!(consul.operation(KEY)["Flags"], then["key"][0]["Flags"]);
}

#[test]
fn datagrams_are_read_and_written_to_the_byte() {
    let (group, samples) = (group_id(KEY), V0_2.json("datagrams.json"));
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
        assert_datagram(&samples[name], &means);
    }
    assert_vouch(&samples["vouch"], QUESTION);
    assert_list(&samples["list"], SessionId::new(WEB1), 0x3629_e373);
}

pub(super) async fn see(consul: &Consul) -> GroupData {
    let inspector = Inspector {
        client: consul.client.clone(),
        directories: vec![RuntimeDirectory::of(Some("/nowhere"))],
    };
    inspector.see(&group()).await.unwrap()
}

pub(super) fn web3() -> Candidate {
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

pub(super) fn binding(consul: &Consul, host: Candidate) -> ConsulGroup {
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
