use proptest::prelude::*;

use super::*;

const FROM: &str = "01234567-89ab-cdef-0123-456789abcdef";
const LEADER: &str = "fedcba98-7654-3210-fedc-ba9876543210";

const OURS: Secret = Secret([7; 32]);

fn heartbeat() -> Datagram {
    Datagram {
        from: SessionId::new(FROM),
        leader: SessionId::new(LEADER),
        sequence: 0x0102_0304_0506_0708,
        message: Message::Heartbeat {
            heartbeat_timeout: Duration::from_millis(1500),
            vouch_request: 0,
        },
    }
}

fn sealed() -> [u8; LENGTH] {
    Key::new(&OURS).sign(&heartbeat()).unwrap()
}

/// Returns what a receiver with this secret reads.
fn read(bytes: &[u8], secret: &Secret) -> Option<Datagram> {
    let key = Key::new(secret);
    let sealed = Unverified::parse(bytes)?;
    (sealed.to() == key.id())
        .then(|| sealed.open(&key))
        .flatten()
}

/// Recomputes the signature of modified bytes, as a sender with the secret could.
fn signed(mut bytes: [u8; LENGTH]) -> [u8; LENGTH] {
    let hmac = hmac::Key::new(hmac::HMAC_SHA256, &OURS.0);
    let tag = hmac::sign(&hmac, &bytes[..SIGNED]);
    bytes[SIGNED..].copy_from_slice(tag.as_ref());
    bytes
}

#[test]
fn datagram_layout_matches_documentation() {
    let bytes = sealed();
    assert_eq!(LENGTH, 106);
    assert_eq!(bytes[..6], *b"vipe\x01\x01");
    assert_eq!(bytes[6..22], Key::new(&OURS).id().0);
    assert_eq!(bytes[22..26], [0x01, 0x23, 0x45, 0x67]);
    assert_eq!(bytes[38..42], [0xfe, 0xdc, 0xba, 0x98]);
    assert_eq!(bytes[54..62], [1, 2, 3, 4, 5, 6, 7, 8]);
    assert_eq!(bytes[62..70], [0; 8]);
    assert_eq!(bytes[70..74], 1500_u32.to_be_bytes());
    assert_eq!(read(&bytes, &OURS), Some(heartbeat()));
}

/// `ProbeReport` needs a kind of its own, because early releases know only the kinds 1 to 4 and drop all
/// others.
#[test]
fn probe_report_datagram_is_encoded_with_message_type_7() {
    let probe_report = Datagram {
        message: Message::ProbeReport {
            group: GroupId(9),
            silence: Duration::from_millis(5_000),
        },
        ..heartbeat()
    };
    let bytes = Key::new(&OURS).sign(&probe_report).unwrap();
    assert_eq!(bytes[..6], *b"vipe\x01\x07");
    assert_eq!(bytes[62..70], 9_u64.to_be_bytes());
    assert_eq!(bytes[70..74], 5_000_u32.to_be_bytes());
    assert!(vouch::Unverified::parse(&bytes).is_none());
    assert!(list::Unverified::parse(&bytes).is_none());
}

/// Compares the id and the signature of one datagram with those of another implementation of
/// HMAC-SHA256.
#[test]
fn signature_matches_reference_hmac_sha256() {
    let bytes = sealed();
    assert_eq!(hex(&bytes[6..22]), ID_BY_ANOTHER);
    assert_eq!(hex(&bytes[SIGNED..]), SIGNATURE_BY_ANOTHER);
}

const ID_BY_ANOTHER: &str = "1943c6feddab38c37796a03379bbc17f";
const SIGNATURE_BY_ANOTHER: &str =
    "6be0cd04d470d1b4683bd6eec4822dc87b3ec88adbe994723c5fe2f907d72957";

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn datagram_with_any_flipped_bit_is_rejected() {
    for bit in 0..8 * LENGTH {
        let mut bytes = sealed();
        bytes[bit / 8] ^= 1 << (bit % 8);
        assert_eq!(read(&bytes, &OURS), None, "bit {bit}");
    }
}

/// A wrong header is refused before the signature is verified, even if that is valid.
#[test]
fn bad_header_is_rejected_before_signature_check() {
    let bytes = sealed();
    assert!(Unverified::parse(&bytes).is_some());
    let changed = |bit: usize, value: u8| {
        let mut bytes = bytes;
        bytes[bit] = value;
        signed(bytes)
    };
    for (what, changed) in [
        ("magic", changed(0, b'V')),
        ("version 0", changed(4, 0)),
        ("version 2", changed(4, 2)),
        ("kind 0", changed(5, 0)),
        ("kind 5", changed(5, 5)),
        ("kind 9", changed(5, 9)),
    ] {
        assert!(Unverified::parse(&changed).is_none(), "{what}");
    }
}

#[test]
fn datagram_with_wrong_length_is_rejected() {
    let long: Vec<u8> = sealed().into_iter().chain([0; 2000]).collect();
    for length in (0..LENGTH)
        .chain(LENGTH + 1..LENGTH + 64)
        .chain([1500, 2000])
    {
        assert!(
            Unverified::parse(&long[..length]).is_none(),
            "{length} bytes"
        );
    }
}

#[test]
fn datagram_is_rejected_with_wrong_secret() {
    let mut other = OURS;
    other.0[31] ^= 1;
    let bytes = sealed();
    assert_eq!(read(&bytes, &other), None);
    // Verification also fails if the lookup by secret ID is bypassed.
    assert_eq!(
        Unverified::parse(&bytes).unwrap().open(&Key::new(&other)),
        None
    );
}

#[test]
fn signing_requires_lowercase_uuid_session_ids() {
    for session in [
        "",
        "a name",
        "01234567-89AB-cdef-0123-456789abcdef",
        "0123456789abcdef0123456789abcdef",
        "01234567-89ab-cdef-0123-456789abcde",
        "01234567-89ab-cdef-0123-456789abcdef0",
        "01234567-89ab-cdef-0123-456789abcdeg",
        "01234567089ab-cdef-0123-456789abcdef",
        "{1234567-89ab-cdef-0123-456789abcdef",
        "01234567-89ab-cdef-0123-456789abcdéf",
    ] {
        for from in [true, false] {
            let mut datagram = heartbeat();
            let wrong = SessionId::new(session);
            if from {
                datagram.from = wrong;
            } else {
                datagram.leader = wrong;
            }
            assert_eq!(Key::new(&OURS).sign(&datagram), None, "{session:?}");
        }
    }
}

#[test]
fn durations_in_datagrams_are_rounded_up() {
    for (time, expected) in [
        (Duration::ZERO, 0),
        (Duration::from_nanos(1), 1),
        (Duration::from_millis(100), 100),
        (Duration::from_micros(100_001), 101),
        (Duration::MAX, u32::MAX),
    ] {
        assert_eq!(milliseconds(time), expected, "{time:?}");
    }
}

#[test]
fn key_debug_output_hides_secret() {
    let shown = format!("{:?}", Key::new(&OURS));
    assert!(shown.starts_with("Key { id: SecretId(["), "{shown}");
    assert!(shown.ends_with("]), .. }"), "{shown}");
}

fn any_session() -> impl Strategy<Value = SessionId> {
    any::<[u8; 16]>().prop_map(|bytes| SessionId::new(uuid::format(bytes)))
}

fn any_message() -> impl Strategy<Value = Message> {
    let time = || any::<u32>().prop_map(|ms| Duration::from_millis(ms.into()));
    prop_oneof![
        time().prop_map(|heartbeat_timeout| Message::Heartbeat {
            heartbeat_timeout,
            vouch_request: 0
        }),
        Just(Message::LeaderQuery),
        (any::<u64>(), time()).prop_map(|(query, ago)| Message::LeaderHeard { query, ago }),
        any::<u64>().prop_map(|group| Message::HandedOver {
            group: GroupId(group)
        }),
        any::<u64>().prop_map(|group| Message::SteppingDown {
            group: GroupId(group)
        }),
        any::<u64>().prop_map(|group| Message::VipLost {
            group: GroupId(group)
        }),
        (any::<u64>(), time()).prop_map(|(group, silence)| Message::ProbeReport {
            group: GroupId(group),
            silence
        }),
    ]
}

proptest! {
    #[test]
    fn signed_datagram_round_trips(
        from in any_session(),
        leader in any_session(),
        sequence in any::<u64>(),
        message in any_message(),
        secret in any::<[u8; 32]>().prop_map(Secret),
    ) {
        let datagram = Datagram { from, leader, sequence, message };
        let bytes = Key::new(&secret).sign(&datagram).unwrap();
        prop_assert_eq!(read(&bytes, &secret), Some(datagram));
    }

    #[test]
    fn random_bytes_are_rejected(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        prop_assert_eq!(read(&bytes, &OURS), None);
    }

    #[test]
    fn random_signature_with_valid_header_is_rejected(noise in any::<[u8; 32]>(), body in any::<[u8; 32]>()) {
        let mut bytes = sealed();
        bytes[22..54].copy_from_slice(&body);
        bytes[SIGNED..].copy_from_slice(&noise);
        prop_assert_eq!(read(&bytes, &OURS), None);
    }
}
