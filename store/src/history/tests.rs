use super::*;

fn time(second: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(1_800_000_000_123 + 1000 * second)
}

fn takeover(second: u64, after: Option<&str>, previous_end: PreviousEnd) -> Takeover {
    let after = after.map(|host| SeenHolder {
        name: host.to_owned(),
        since: time(second - 1),
        had_vip: false,
    });
    Takeover {
        at: time(second),
        after,
        previous_end,
    }
}

fn began(second: u64, after: Option<&str>, sign: PreviousEnd) -> Event {
    Event::Began(takeover(second, after, sign))
}

fn ended(why: &str) -> Event {
    Event::Ended(why.to_owned())
}

/// Applies `writes` to a history whose first leader is `a`, and returns the later moves as text.
/// Each write is applied twice, to simulate a retry after a lost response.
fn after(writes: &[(&str, &[Event])]) -> Vec<String> {
    let mut history = History::default();
    history.add(
        "a",
        &[began(1, None, PreviousEnd::Lost)],
        &Requesters::default(),
    );
    for (host, events) in writes.iter().flat_map(|write| [write, write]) {
        history.add(host, events, &Requesters::default());
        history = History::parse(&history.to_bytes(1)).unwrap();
    }
    described(&history).split_off(1)
}

/// Returns the moves as text, with the words about an interim holder shortened.
fn described(history: &History) -> Vec<String> {
    let describe = |moved: &Move| {
        let from = moved.from.as_deref().unwrap_or("-");
        let cause = moved.cause.as_deref().unwrap_or("?");
        let cause = cause.replace(
            "got the lock but is not known to have had the VIP",
            "locked",
        );
        format!("{from}>{} {cause}", moved.to)
    };
    history.moves.iter().map(describe).collect()
}

/// Asserts that three hosts' `writes` give the `expected` moves in every order.
#[track_caller]
fn assert_in_any_order(writes: [(&str, &[Event]); 3], expected: &[&str]) {
    for order in [
        [0, 1, 2],
        [0, 2, 1],
        [1, 0, 2],
        [1, 2, 0],
        [2, 0, 1],
        [2, 1, 0],
    ] {
        assert_eq!(
            after(&order.map(|position| writes[position])),
            expected,
            "{order:?}"
        );
    }
}

#[test]
fn successor_that_died_without_vip_is_named_only_in_cause() {
    assert_in_any_order(
        [
            ("a", &[ended("ill")]),
            ("w", &[deposed("b", 6)]),
            ("c", &[began(9, Some("b"), PreviousEnd::Released)]),
        ],
        &["a>c ill; b locked; b fell silent"],
    );
}

#[test]
fn host_that_failed_to_add_vip_is_named_only_in_cause() {
    let failed = takeover(5, Some("a"), PreviousEnd::Unreachable);
    assert_in_any_order(
        [
            ("w", &[deposed("a", 3)]),
            (
                "b",
                &[Event::NeverBegan(failed, Some("hook failed".to_owned()))],
            ),
            ("c", &[began(9, Some("b"), PreviousEnd::None)]),
        ],
        &["a>c a fell silent; b locked; hook failed"],
    );
}

#[test]
fn brief_leader_gets_its_own_move_in_any_write_order() {
    assert_in_any_order(
        [
            ("a", &[ended("ill")]),
            (
                "b",
                &[began(5, Some("a"), PreviousEnd::None), ended("stopped")],
            ),
            ("c", &[began(9, Some("b"), PreviousEnd::None)]),
        ],
        &["a>b ill", "b>c stopped"],
    );
    assert_in_any_order(
        [
            ("a", &[ended("ill")]),
            ("b", &[began(5, Some("a"), PreviousEnd::None)]),
            ("c", &[began(9, Some("b"), PreviousEnd::Unreachable)]),
        ],
        &["a>b ill", "b>c b fell silent"],
    );
}

#[test]
fn first_move_names_previous_holder_only_if_it_is_known_to_have_had_vip() {
    let first = |writes: &[(&str, &Event)]| {
        let mut history = History::default();
        for (host, event) in writes {
            history.add(host, &[(*event).clone()], &Requesters::default());
        }
        described(&history)
    };
    let mut seen = takeover(5, Some("a"), PreviousEnd::Unreachable);
    let (old, new) = (("a", &ended("ill")), ("b", &Event::Began(seen.clone())));
    assert_eq!(
        first(&[new]),
        ["->b first leader on record; a locked; a fell silent"]
    );
    assert_eq!(first(&[old, new]), ["a>b a fell silent; ill"]);
    assert_eq!(first(&[new, old]), ["a>b a fell silent; ill"]);
    seen.after.as_mut().unwrap().had_vip = true;
    let (witness, new) = (("w", &deposed("a", 4)), ("b", &Event::Began(seen)));
    assert_eq!(first(&[new]), ["a>b a fell silent"]);
    assert_eq!(first(&[witness, new]), ["a>b a fell silent"]);

    let mut history = History::default();
    history.add("b", std::slice::from_ref(new.1), &Requesters::default());
    let late = [began(1, None, PreviousEnd::Lost), ended("cut off")];
    history.add("a", &late, &Requesters::default());
    assert_eq!(
        described(&history),
        ["->a first leader on record", "a>b a fell silent; cut off"]
    );
}

#[test]
fn moves_written_by_version_0_9_are_linked_to_hosts_that_had_vip() {
    let read = |moves: &str| {
        let texts = r#"["a","b","c","b fell silent",
            "ill; b got the lock but is not known to have had the VIP; b fell silent"]"#;
        let stored = format!(r#"{{"texts":{texts},"moves":[[1,null,0,null],{moves}]}}"#);
        described(&History::parse(stored.as_bytes()).unwrap()).split_off(1)
    };
    assert_eq!(read("[9,1,2,3]"), ["a>c b locked; b fell silent"]);
    // Version 0.9 inserts a late move without correcting the next one.
    assert_eq!(
        read("[5,0,1,null],[9,0,2,4]"),
        ["a>b ill", "b>c b fell silent"]
    );
}

#[test]
fn cause_collected_by_witness_of_version_0_9_is_attached_to_interim_holder() {
    let stored = br#"{"texts":["a"],"moves":[[1,null,0,null]],"ended":["b","b fell silent"]}"#;
    let mut history = History::parse(stored).unwrap();
    history.add(
        "a",
        &[began(9, Some("b"), PreviousEnd::Released)],
        &Requesters::default(),
    );
    assert_eq!(described(&history)[1], "a>a b locked; b fell silent");
}

#[test]
fn old_and_new_leader_can_write_history_in_either_order() {
    let (old, new) = ([ended("ill")], [began(5, Some("a"), PreviousEnd::None)]);
    assert_eq!(after(&[("a", &old), ("b", &new)]), ["a>b ill"]);
    assert_eq!(after(&[("b", &new), ("a", &old)]), ["a>b ill"]);
}

fn deposed(leader: &str, second: u64) -> Event {
    Event::Deposed {
        leader: leader.to_owned(),
        unreachable_since: time(second),
    }
}

#[test]
fn failover_cause_reported_by_observer_is_recorded_regardless_of_write_order() {
    let (witness, new) = (
        [deposed("a", 4)],
        [began(5, Some("a"), PreviousEnd::Released)],
    );
    assert_eq!(
        after(&[("c", &witness), ("b", &new)]),
        ["a>b a fell silent"]
    );
    assert_eq!(
        after(&[("b", &new), ("c", &witness)]),
        ["a>b a fell silent"]
    );
}

#[test]
fn failover_cause_recorded_late_is_not_attached_to_the_next_move() {
    let writes: [(_, &[_]); 4] = [
        ("a", &[began(5, Some("a"), PreviousEnd::Released)]),
        ("c", &[deposed("a", 4)]),
        ("a", &[ended("stopped")]),
        ("b", &[began(9, Some("a"), PreviousEnd::None)]),
    ];
    assert_eq!(after(&writes), ["a>a a fell silent", "a>b stopped"]);
}

#[test]
fn planned_move_is_not_blamed_on_earlier_heartbeat_loss() {
    for (event, cause) in [
        (Event::Switchover(None), "a>b a switchover was requested"),
        (Event::Drained, "a>b a was drained"),
    ] {
        let writes: [(_, &[_]); 3] = [
            ("c", &[deposed("a", 4)]),
            ("a", &[event]),
            ("b", &[began(9, Some("a"), PreviousEnd::None)]),
        ];
        assert_eq!(after(&writes), [cause]);
    }
}

#[test]
fn move_is_failover_only_if_previous_leader_failed() {
    for (from, cause, is_failover) in [
        (Some("a"), Some("a fell silent"), true),
        (Some("a"), Some("a lost the lock without a handover"), true),
        (Some("a"), Some("a was drained"), false),
        (Some("a"), None, false),
        (
            Some("a"),
            Some(
                "a was drained; c got the lock but is not known to have had the VIP; c fell silent",
            ),
            true,
        ),
        (None, Some("first leader on record"), false),
    ] {
        let moved = Move {
            at: String::new(),
            from: from.map(str::to_owned),
            to: "b".to_owned(),
            cause: cause.map(str::to_owned),
        };
        assert_eq!(moved.is_failover(), is_failover, "{moved:?}");
    }
}

#[test]
fn step_down_reason_is_attached_only_to_next_move() {
    let back = [ended("ill"), began(5, Some("old"), PreviousEnd::None)];
    let next = [began(9, Some("a"), PreviousEnd::Unreachable)];
    assert_eq!(
        after(&[("a", &back), ("b", &next)]),
        ["a>a ill; old locked", "a>b a fell silent"]
    );
}

#[test]
fn late_move_is_inserted_in_chronological_order() {
    let late = [began(5, Some("a"), PreviousEnd::None), ended("cut off")];
    let next = [began(9, Some("b"), PreviousEnd::Unreachable)];
    assert_eq!(
        after(&[("c", &next), ("b", &late)]),
        ["a>b ?", "b>c b fell silent; cut off"]
    );
}

#[test]
fn daemon_restart_without_leader_change_is_not_recorded_in_history() {
    let adopted = [began(5, None, PreviousEnd::Adopted)];
    assert_eq!(after(&[("a", &adopted), ("b", &adopted)]), ["a>b ?"]);
}

#[test]
fn failover_history_keeps_fewer_entries_per_group_when_there_are_many_groups() {
    let mut history = History::default();
    for (second, host) in (1..80).zip(["a", "b"].iter().cycle()) {
        history.add(
            host,
            &[began(second, None, PreviousEnd::None), Event::Drained],
            &Requesters {
                drain: Some("root@a".to_owned()),
                switchover: None,
            },
        );
    }
    for (groups, kept) in [(1, 50), (40, 50), (1000, 1)] {
        let read = History::parse(&history.to_bytes(groups)).unwrap();
        assert_eq!(read.moves, history.moves[79 - kept..]);
    }
    for second in 80..140 {
        let long = ended(&format!("{second}{}", "語".repeat(9000)));
        history.add(
            "a",
            &[long, began(second, None, PreviousEnd::None)],
            &Requesters::default(),
        );
    }
    assert!(History::parse(&history.to_bytes(1)).is_some());
}

#[test]
fn parse_rejects_malformed_history_and_sanitizes_names() {
    for garbage in ["", "[", r#"{"texts":[],"moves":[[1,null,7,null]]}"#] {
        assert_eq!(History::parse(garbage.as_bytes()), None);
    }
    let odd = br#"{"texts":["a\u001b\nb"],"moves":[[18446744073709551615,0,0,0]]}"#;
    let history = History::parse(odd).unwrap();
    assert_eq!(history.moves[0].to, "a  b");
    assert!(History::parse(&history.to_bytes(1)).is_some());
}

#[test]
fn urls_stored_by_earlier_release_are_neither_shown_nor_written_back() {
    let stored = br#"{"texts":["a","b","check 'c' is critical: GET http://u:pw@web/?t=1: 404"],
        "moves":[[1,0,1,2]],"ended":["b","GET http://u:pw@web/?t=1"]}"#;
    let history = History::parse(stored).unwrap();
    assert_eq!(
        history.moves[0].why(),
        "check 'c' is critical: GET http://web: 404"
    );
    let written = String::from_utf8(history.to_bytes(1)).unwrap();
    assert_eq!(written.matches("http://web").count(), 2, "{written}");
    assert!(!written.contains("t=1"), "{written}");
}

#[test]
fn history_from_released_versions_round_trips() {
    let consul = include_str!("../../../tests/released/597231f5/consul.json");
    let etcd = include_str!("../../../tests/released/597231f5/etcd.json");
    let consul_0_8 = include_str!("../../../tests/released/d600da71/consul.json");
    let etcd_0_8 = include_str!("../../../tests/released/d600da71/etcd.json");
    let consul_0_9 = include_str!("../../../tests/released/3cdee8f6/consul.json");
    let etcd_0_9 = include_str!("../../../tests/released/3cdee8f6/etcd.json");
    let consul_0_10 = include_str!("../../../tests/released/0.10.0/consul.json");
    let etcd_0_10 = include_str!("../../../tests/released/0.10.0/etcd.json");
    for (sample, list, name, value) in [
        (consul, "/below", "Key", "Value"),
        (etcd, "", "key", "value"),
        (consul_0_8, "/below", "Key", "Value"),
        (etcd_0_8, "", "key", "value"),
        (consul_0_9, "/below", "Key", "Value"),
        (etcd_0_9, "", "key", "value"),
        (consul_0_10, "/below", "Key", "Value"),
        (etcd_0_10, "", "key", "value"),
    ] {
        let sample: serde_json::Value = sample.parse().unwrap();
        let mut entries = sample.pointer(list).unwrap().as_array().unwrap().iter();
        let entry = entries.find(|entry| entry[name] == key("service/db/leader"));
        let content = entry.unwrap()[value].as_str().unwrap().as_bytes();
        let history = History::parse(content).unwrap();
        let moves = history
            .moves
            .iter()
            .map(|moved| (moved.from.as_deref(), &*moved.to));
        assert_eq!(
            Vec::from_iter(moves),
            [(None, "web3"), (Some("web3"), "web1")]
        );
        assert_eq!(history.moves[0].why(), "first leader on record");
        assert_eq!(history.to_bytes(1), content);
    }
}

#[test]
fn history_with_pauses_from_version_0_10_round_trips() {
    let sample = include_str!("../../../tests/released/0.10.0/etcd-pause.json");
    let keys: Vec<serde_json::Value> = serde_json::from_str(sample).unwrap();
    let name = key("service/db/leader");
    let entry = keys.iter().find(|entry| entry["key"] == name).unwrap();
    let content = entry["value"].as_str().unwrap().as_bytes();
    let history = History::parse(content).unwrap();
    assert_eq!((history.moves.len(), history.pauses.len()), (2, 3));
    assert_eq!(history.to_bytes(1), content);
}

#[test]
fn history_attributes_switchover_only_to_user_who_made_that_request() {
    let requesters = Requesters {
        drain: None,
        switchover: Some((7, "ada@a".to_owned())),
    };
    for (request, cause) in [
        (Some(7), "a switchover was requested by ada@a"),
        (Some(9), "a switchover was requested"),
        (None, "a switchover was requested"),
    ] {
        let mut history = History::default();
        history.add("a", &[Event::Switchover(request)], &requesters);
        history.add("b", &[began(5, Some("a"), PreviousEnd::None)], &requesters);
        assert_eq!(history.moves[0].why(), cause);
    }
}

#[test]
fn pauses_are_recorded_once_and_leave_room_for_moves() {
    let paused = |number: u64| {
        Event::Pause(PauseEvent {
            at: rfc3339(time(number)),
            what: format!("paused by ada: https://tickets/{number:090}"),
        })
    };
    let mut history = History::default();
    let first = began(1, None, PreviousEnd::Lost);
    let events = (0..30).flat_map(|number| [paused(number), paused(number)]);
    let events = Vec::from_iter([first].into_iter().chain(events));
    history.add("a", &events, &Requesters::default());
    assert_eq!(history.pauses.len(), 30);
    assert!(history.pauses[29].what.ends_with("029"));
    for (groups, kept) in [(1, PAUSE_EVENTS), (100, 1), (1000, 0)] {
        let stored = History::parse(&history.to_bytes(groups)).unwrap();
        assert_eq!(stored.pauses, history.pauses[30 - kept..], "{groups}");
        assert_eq!(stored.moves, history.moves);
    }
}
