use super::*;

fn time(second: u64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(1_800_000_000_123 + 1000 * second)
}

fn began(second: u64, after: Option<&str>, sign: PreviousEnd) -> Event {
    let after = after.map(|host| (host.to_owned(), time(second - 1)));
    Event::Began {
        at: time(second),
        after,
        previous_end: sign,
    }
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
    let said = |moved: &Move| {
        format!(
            "{}>{} {}",
            moved.from.as_ref().unwrap(),
            moved.to,
            moved.cause.as_deref().unwrap_or("?")
        )
    };
    history.moves[1..].iter().map(said).collect()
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
fn step_down_reason_is_not_attached_to_unrelated_move() {
    let back = [ended("ill"), began(5, Some("old"), PreviousEnd::None)];
    let next = [began(9, Some("a"), PreviousEnd::Unreachable)];
    assert_eq!(
        after(&[("a", &back), ("b", &next)]),
        ["old>a ?", "a>b a fell silent"]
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
    for (sample, list, name, value) in [
        (consul, "/below", "Key", "Value"),
        (etcd, "", "key", "value"),
        (consul_0_8, "/below", "Key", "Value"),
        (etcd_0_8, "", "key", "value"),
        (consul_0_9, "/below", "Key", "Value"),
        (etcd_0_9, "", "key", "value"),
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
