use std::time::UNIX_EPOCH;

use super::*;

const KEY: &str = "a/k";

fn candidate(session: &str, contact: Option<Contact>) -> Candidate {
    Candidate {
        value: "host1".to_owned(),
        session: SessionId::new(session),
        priority: -7,
        lock_delay: Duration::from_micros(2_999_001),
        contact,
        machine: None,
        addresses: None,
    }
}

fn contact() -> Contact {
    let mut secret = [0; 32];
    secret[0] = 0xab;
    secret[31] = 0x01;
    Contact {
        address: "10.0.0.1:8547".parse().unwrap(),
        secret: Secret(secret),
    }
}

fn entry(value: &[u8], session: Option<&str>) -> Entry {
    Entry {
        value: value.to_vec(),
        session: session.map(SessionId::new),
        index: 5,
    }
}

/// Reads keys given by their names below the trigger key.
fn read_all(entries: Vec<(&str, Entry)>) -> (GroupRead, Vec<String>) {
    let entries = entries
        .into_iter()
        .map(|(name, entry)| (format!("{KEY}/{name}"), entry));
    read(KEY, 9, entries)
}

#[test]
fn candidate_entry_is_serialized_as_expected_json() {
    let text = describe(&candidate("s1", Some(contact())), &[], UNIX_EPOCH);
    let text = String::from_utf8(text);
    let zeros = "0".repeat(60);
    assert_eq!(
        text.unwrap(),
        format!(
            r#"{{"session":"s1","priority":-7,"lock_delay_ms":3000,"version":"{}","since":"1970-01-01T00:00:00.000Z","peer":"10.0.0.1:8547","secret":"ab{zeros}01","pause":true}}"#,
            env!("CARGO_PKG_VERSION")
        )
    );
    let text = describe(&candidate("s1", None), &[], UNIX_EPOCH);
    assert!(!String::from_utf8(text).unwrap().contains("peer"));
}

#[test]
fn candidate_entry_round_trips() {
    for contact in [None, Some(contact())] {
        let own = SessionId::new("as consul says");
        let text = describe(&candidate("as it says itself", contact), &[], UNIX_EPOCH);
        assert!(text.len() < MAX_ENTRY / 2);
        let held = entry(&text, Some(own.as_str()));
        let (group, ignored) = read_all(vec![("candidates/my host", held)]);
        assert_eq!(ignored, [""; 0]);
        assert_eq!(
            group,
            GroupRead {
                index: 9,
                candidates: vec![Candidate {
                    value: "my host".to_owned(),
                    session: own.clone(),
                    priority: -7,
                    lock_delay: Duration::from_secs(3),
                    contact,
                    machine: None,
                    addresses: None,
                }],
                request: None,
                drained: Vec::new(),
                voters: None,
                witnesses: Vec::new(),
                versions: vec![(own, env!("CARGO_PKG_VERSION").to_owned())],
                reports: Vec::new(),
                vip_keys: Default::default(),
                pause: Default::default(),
                known: Vec::new(),
                members: Vec::new(),
                vips: Default::default(),
            }
        );
    }
}

#[test]
fn candidate_entry_without_session_is_ignored() {
    let good = br#"{"priority":0,"lock_delay_ms":1000}"#;
    let (group, ignored) = read_all(vec![
        ("candidates/dead", entry(good, None)),
        ("candidates/alive", entry(good, Some("s1"))),
        ("something/else", entry(b"?", Some("s1"))),
    ]);
    let values: Vec<_> = group.candidates.iter().map(|one| &one.value).collect();
    assert_eq!(values, ["alive"]);
    assert_eq!(ignored, [""; 0]);
}

#[test]
fn malformed_candidate_entry_is_skipped_with_reason() {
    let good = r#"{"priority":1,"lock_delay_ms":1000,"from":"the future"}"#;
    let secret = "0f".repeat(32);
    let with = |more: &str| format!(r#"{{"priority":1,"lock_delay_ms":1000,{more}}}"#);
    let bad = [
        (String::new(), "EOF while parsing"),
        ("[]".to_owned(), "invalid"),
        (
            r#"{"lock_delay_ms":1}"#.to_owned(),
            "missing field `priority`",
        ),
        (
            r#"{"priority":1}"#.to_owned(),
            "missing field `lock_delay_ms`",
        ),
        (
            r#"{"priority":1,"lock_delay_ms":-1}"#.to_owned(),
            "invalid value",
        ),
        (
            r#"{"priority":2147483648,"lock_delay_ms":1}"#.to_owned(),
            "invalid value",
        ),
        (with(r#""peer":"10.0.0.1:8547""#), "must be set together"),
        (
            with(&format!(r#""secret":"{secret}""#)),
            "must be set together",
        ),
        (
            with(&format!(r#""peer":"db.example:8547","secret":"{secret}""#)),
            "invalid socket address",
        ),
        (
            with(&format!(r#""peer":"10.0.0.1:8547","secret":"{secret}0""#)),
            "64 hexadecimal digits",
        ),
        (
            with(&format!(
                r#""peer":"10.0.0.1:8547","secret":"+{}""#,
                &secret[1..]
            )),
            "64 hexadecimal digits",
        ),
        (with(r#""peer":"10.0.0.1:8547","secret":"""#), "64 hexa"),
        (" ".repeat(MAX_ENTRY) + good, "longer than 1024 bytes"),
    ];
    for (text, why) in bad {
        let (group, ignored) = read_all(vec![
            ("candidates/bad", entry(text.as_bytes(), Some("s1"))),
            ("candidates/good", entry(good.as_bytes(), Some("s2"))),
        ]);
        assert_eq!(group.candidates.len(), 1, "{text}");
        assert_eq!(group.candidates[0].value, "good");
        let [ignored] = ignored.try_into().unwrap();
        assert!(
            ignored.starts_with("'a/k/candidates/bad': ") && ignored.contains(why),
            "{text}: {ignored}"
        );
        assert!(!ignored.contains("0f0f"), "{ignored}");
    }
    for name in ["candidates/", "candidates/a/b"] {
        let (group, ignored) = read_all(vec![(name, entry(good.as_bytes(), Some("s1")))]);
        assert_eq!((group.candidates.len(), ignored.len()), (0, 1), "{name}");
    }
}

/// The lock-delay is capped at Consul's maximum, so that a candidate cannot make other hosts wait
/// longer than Consul would.
#[test]
fn candidate_count_and_lock_delay_are_capped() {
    let text = format!(r#"{{"priority":1,"lock_delay_ms":{}}}"#, u64::MAX);
    let many = (0..=MAX_CANDIDATES).map(|number| {
        let key = format!("{KEY}/candidates/host{number:03}");
        (key, entry(text.as_bytes(), Some("s1")))
    });
    let (group, ignored) = read(KEY, 9, many);
    assert_eq!(group.candidates.len(), MAX_CANDIDATES);
    assert_eq!(
        ignored,
        ["'a/k/candidates/host256': the limit of 256 entries is reached"]
    );
    assert_eq!(group.candidates[0].lock_delay, MAX_LOCK_DELAY);
}

#[test]
fn switchover_target_is_trimmed_and_invalid_names_are_ignored() {
    let longest = "x".repeat(MAX_VALUE);
    for (text, to) in [
        ("", None),
        (" \n", None),
        ("host2", Some("host2")),
        (" my host\n", Some("my host")),
        (&longest, Some(longest.as_str())),
    ] {
        let (group, ignored) = read_all(vec![("switchover", entry(text.as_bytes(), None))]);
        let request = Request {
            index: 5,
            to: to.map(str::to_owned),
        };
        assert_eq!((group.request, ignored), (Some(request), Vec::new()));
    }
    for text in [b"x".repeat(MAX_VALUE + 1), b"host\xff".to_vec()] {
        let (group, ignored) = read_all(vec![("switchover", entry(&text, None))]);
        assert_eq!((group.request, ignored.len()), (None, 1), "{text:?}");
    }
}

#[test]
fn host_is_drained_if_its_drain_key_exists_with_any_value() {
    let (group, ignored) = read_all(vec![
        ("drain/", entry(b"", None)),
        ("drain/a/b", entry(b"", None)),
        ("drain/my host", entry(b"", None)),
        ("drain/web2", entry(b"{\"by\":\"me\"}", Some("s1"))),
        ("drain/web3", entry(b"\xff", None)),
    ]);
    assert_eq!(group.drained, ["my host", "web2", "web3"]);
    assert_eq!(
        ignored,
        [
            "'a/k/drain/': no trigger value",
            "'a/k/drain/a/b': no trigger value"
        ]
    );
}

fn voters() -> Voters {
    let host = |value: &str, machine| Host {
        value: value.to_owned(),
        machine: MachineId(machine),
        address: (machine == 1).then(|| "10.0.0.1:8547".parse().unwrap()),
    };
    Voters {
        number: ListNumber(NonZero::new(77).unwrap()),
        is_direct: false,
        unlisted_wait: Duration::from_secs(600),
        lock_delay: Duration::from_secs(3),
        hosts: vec![host("host1", 1), host("my \"host\"", u64::MAX)],
    }
}

#[test]
fn voter_list_round_trips() {
    let text = describe_voters(&voters(), &[], None);
    assert_eq!(
        String::from_utf8_lossy(&text),
        r#"{"number":77,"lock_delay_ms":3000,"hosts":{"host1":"0000000000000001","my \"host\"":"ffffffffffffffff"},"peers":{"host1":"10.0.0.1:8547"},"unlisted_wait_ms":600000}"#
    );
    let (group, ignored) = read_all(vec![("voters", entry(&text, None))]);
    assert_eq!(ignored, [""; 0]);
    let read = group.voters.unwrap();
    assert_eq!((read.index, read.voters), (5, voters()));
}

/// A host that finds itself on the voter list waits only one lock-delay before a takeover, so a
/// malformed list must be read as empty.
#[test]
fn malformed_voter_list_is_read_as_empty() {
    let long = vec![b' '; MAX_VOTERS + 1];
    let without_delay = br#"{"number":0,"hosts":{"host1":"1"}}"#;
    for text in [b"".as_slice(), b"garbage", b"[]", &long, without_delay] {
        let (group, _) = read_all(vec![("voters", entry(text, None))]);
        let read = group.voters.unwrap();
        assert_eq!(read.voters.hosts, [], "{}", String::from_utf8_lossy(text));
    }
}

#[test]
fn witness_entry_is_not_read_as_candidate() {
    let text = describe(&candidate("s1", Some(contact())), &[], UNIX_EPOCH);
    let (group, ignored) = read_all(vec![
        ("witnesses/third", entry(&text, Some("s1"))),
        ("witnesses/gone", entry(&text, None)),
    ]);
    assert_eq!(ignored, [""; 0]);
    assert_eq!(group.candidates, []);
    let [witness] = group.witnesses.as_slice() else {
        panic!("{:?}", group.witnesses)
    };
    assert_eq!(witness.value, "third");
}

#[test]
fn member_entry_is_readable_even_if_no_session_owns_its_key() {
    let contact = Contact {
        address: "10.0.0.1:8547".parse().unwrap(),
        secret: Secret([7; 32]),
    };
    let machine = Some(MachineId(3));
    let entry = |value| Entry {
        value,
        session: None,
        index: 5,
    };
    let entries = [
        (
            member_key("k", "db1"),
            entry(describe_member(contact, machine)),
        ),
        (member_key("k", "db2"), entry(b"{}".to_vec())),
    ];
    let (group, ignored) = super::read("k", 5, entries);
    let value = "db1".to_owned();
    assert_eq!(
        group.members,
        [Member {
            value,
            index: 5,
            contact,
            machine
        }]
    );
    assert_eq!((group.candidates.len(), ignored.len()), (0, 1));
}

/// Released versions also ignore candidate entries that are longer than `MAX_ENTRY`.
#[test]
fn entry_omits_all_vips_if_they_exceed_size_limit() {
    let address = "[ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff%4294967295]:65535"
        .parse()
        .unwrap();
    let longest = Candidate {
        priority: -1000,
        lock_delay: MAX_LOCK_DELAY,
        machine: Some(MachineId(1)),
        addresses: Some(AddressesId(1)),
        ..candidate(
            &"s".repeat(36),
            Some(Contact {
                address,
                ..contact()
            }),
        )
    };
    for count in 1..60 {
        let vips: Vec<IpAddr> = (0..count)
            .map(|last| [10, 0, 0, 100 + last].into())
            .collect();
        let entry = |value| Entry {
            value,
            session: Some(longest.session.clone()),
            index: 1,
        };
        let entries = [
            (
                candidate_key("k", "web1"),
                entry(describe(&longest, &vips, UNIX_EPOCH)),
            ),
            (
                voters_key("k"),
                entry(describe_voters(&voters(), &vips, None)),
            ),
        ];
        let (group, ignored) = read("k", 1, entries);
        assert!(ignored.is_empty(), "{ignored:?}");
        let expected = (count <= 46).then_some(&vips[..]);
        assert_eq!(
            group.vips.of_candidates.first().map(|(_, vips)| &vips[..]),
            expected
        );
        assert_eq!(*group.vips.of_list, *expected.unwrap_or_default());
    }
}
