//! Tests of the electors' datagrams since 0.3. Beside its bytes, each sample has the numbers in them that differ from run to run.

use std::time::Duration;

use serde_json::Value;
use vip_core::election::candidate::Secret;
use vip_core::election::peer::{Datagram, Message};
use vip_core::election::session::SessionId;
use vip_core::election::voters::VoterKind;
use vip_elector::peers::wire::inquiry::Inquiry;
use vip_elector::peers::wire::{Key, Unverified, group_id, list, vouch};

use super::release::V0_3;
use super::{KEY, unhex};

#[test]
fn each_kind_is_read_and_written_to_the_byte() {
    for release in V0_3.onwards() {
        for (kind, sample) in release.json("datagrams.json").as_object().unwrap() {
            assert_kind(kind, sample);
        }
    }
}

fn assert_kind(kind: &str, sample: &Value) {
    let (group, bytes) = (group_id(KEY), unhex(&sample["bytes"]));
    let number = |name: &str| sample[name].as_u64().unwrap();
    let session = |name: &str| SessionId::new(sample[name].as_str().unwrap());
    let time = || Duration::from_millis(number("ms"));
    let inquiry = || Inquiry {
        group,
        nonce: number("number"),
    };
    let says = |message| {
        let means = Datagram {
            from: session("from"),
            leader: session("leader"),
            sequence: number("sequence"),
            message,
        };
        assert_datagram(sample, &means);
    };
    match kind {
        "heartbeat" => says(Message::Heartbeat {
            patience: time(),
            question: number("number"),
        }),
        "question" => says(Message::Question),
        "heard" => says(Message::Heard {
            question: number("number"),
            ago: time(),
        }),
        "given" => says(Message::Given { group }),
        "giving-way" => says(Message::GivingWay { group }),
        "asked" => says(Message::Asked {
            group,
            silence: time(),
        }),
        "vouch" => assert_vouch(sample, number("number")),
        "list" => assert_list(sample, session("from"), number("sequence")),
        "inquiry" => {
            assert_eq!(Inquiry::parse(&bytes), Some(inquiry()));
            assert_eq!(inquiry().question()[..], bytes);
        }
        "inquiry-answer" => assert_eq!(inquiry().answer()[..], bytes),
        _ => panic!("no test reads {kind}"),
    }
}

pub(super) fn assert_datagram(sample: &Value, means: &Datagram) {
    let (key, bytes) = signed(sample);
    let read = Unverified::parse(&bytes).and_then(|sealed| sealed.open(&key));
    assert_eq!(read.as_ref(), Some(means));
    assert_eq!(key.sign(means).unwrap()[..], bytes, "{means:?}");
}

pub(super) fn assert_vouch(sample: &Value, question: u64) {
    let (key, bytes) = signed(sample);
    let means = vouch::Vouch {
        question,
        voter: VoterKind::Prompt,
        groups: vec![group_id(KEY)],
    };
    assert_eq!(means.sign(&key), bytes);
    assert_eq!(
        vouch::Unverified::parse(&bytes).unwrap().open(&key),
        Some(means)
    );
}

pub(super) fn assert_list(sample: &Value, from: SessionId, sequence: u64) {
    let (key, bytes) = signed(sample);
    let head = list::Head {
        from,
        sequence,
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

/// Returns the key that a datagram is signed with, and its bytes.
fn signed(sample: &Value) -> (Key, Vec<u8>) {
    let secret = Secret(unhex(&sample["secret"]).try_into().unwrap());
    (Key::new(&secret), unhex(&sample["bytes"]))
}
