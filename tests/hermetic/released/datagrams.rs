//! Tests that the datagrams between electors of 0.9 and 0.10 are read and written unchanged.
//!
//! Next to its bytes, each sample lists the values in them that differ from run to run.

use std::time::Duration;

use serde_json::Value;
use vip_core::election::candidate::Secret;
use vip_core::election::peer::{Datagram, Message};
use vip_core::election::session::SessionId;
use vip_core::election::voters::VoterKind;
use vip_elector::peers::wire::inquiry::Inquiry;
use vip_elector::peers::wire::{Key, Unverified, group_id, list, vouch};

use super::KEY;
use super::release::{FULL_SETS, V0_9};

#[test]
fn every_datagram_kind_matches_previous_release_byte_for_byte() {
    for release in FULL_SETS {
        let samples = release.json("datagrams.json");
        let samples = samples.as_object().unwrap();
        assert_eq!(samples.len(), if release == V0_9 { 11 } else { 13 });
        for (kind, sample) in samples {
            assert_kind(kind, sample);
        }
    }
}

/// Both datagrams have the same kind, so receivers tell them apart by the sender.
#[test]
fn store_notice_is_probe_report_from_leader_itself() {
    for release in FULL_SETS {
        let samples = release.json("datagrams.json");
        let is_from_leader = |kind: &str| samples[kind]["from"] == samples[kind]["leader"];
        assert_eq!(["store-notice", "asked"].map(is_from_leader), [true, false]);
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
    let assert_message = |message| {
        let expected = Datagram {
            from: session("from"),
            leader: session("leader"),
            sequence: number("sequence"),
            message,
        };
        assert_datagram(sample, &expected);
    };
    match kind {
        "heartbeat" => assert_message(Message::Heartbeat {
            heartbeat_timeout: time(),
            vouch_request: number("number"),
        }),
        "question" | "question-of-leader" => assert_message(Message::LeaderQuery),
        "heard" => assert_message(Message::LeaderHeard {
            query: number("number"),
            ago: time(),
        }),
        "given" => assert_message(Message::HandedOver { group }),
        "giving-way" => assert_message(Message::SteppingDown { group }),
        "asked" | "store-notice" => assert_message(Message::ProbeReport {
            group,
            silence: time(),
        }),
        "vip-lost" => assert_message(Message::VipLost { group }),
        "vouch" => assert_vouch(sample, number("number")),
        "list" => assert_list(sample, session("from"), number("sequence")),
        "inquiry" => {
            assert_eq!(Inquiry::parse(&bytes), Some(inquiry()));
            assert_eq!(inquiry().encode_request()[..], bytes);
        }
        "inquiry-answer" => assert_eq!(inquiry().answer()[..], bytes),
        _ => panic!("no test reads {kind}"),
    }
}

fn assert_datagram(sample: &Value, expected: &Datagram) {
    let (key, bytes) = signed(sample);
    let read = Unverified::parse(&bytes).and_then(|unverified| unverified.open(&key));
    assert_eq!(read.as_ref(), Some(expected));
    assert_eq!(key.sign(expected).unwrap()[..], bytes, "{expected:?}");
}

fn assert_vouch(sample: &Value, request_id: u64) {
    let (key, bytes) = signed(sample);
    let expected = vouch::Vouch {
        request_id,
        voter: VoterKind::Prompt,
        groups: vec![group_id(KEY)],
    };
    assert_eq!(expected.sign(&key), bytes);
    assert_eq!(
        vouch::Unverified::parse(&bytes).unwrap().open(&key),
        Some(expected)
    );
}

fn assert_list(sample: &Value, from: SessionId, sequence: u64) {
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

fn unhex(text: &Value) -> Vec<u8> {
    let digits = text.as_str().unwrap().as_bytes().chunks(2);
    let byte = |two| u8::from_str_radix(std::str::from_utf8(two).unwrap(), 16).unwrap();
    digits.map(byte).collect()
}
