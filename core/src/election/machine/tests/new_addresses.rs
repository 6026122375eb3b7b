//! Tests of a host whose file has an address that is new to the group.

use super::removed::{beside_a_free_lock, show_keys};
use super::*;
use crate::election::status::Occupant;

const SERVER: Occupant = Occupant {
    address: core::net::IpAddr::V4(core::net::Ipv4Addr::new(10, 0, 0, 2)),
    mac: [2; 6],
};

/// Returns a host with 10.0.0.1 and 10.0.0.2 that has read these keys.
fn host(waits: bool, keys: &[(&str, &str)]) -> Bench {
    let mut bench = beside_a_free_lock();
    if waits {
        bench.machine.wait_for_new_addresses();
    }
    let key = |(name, content): &(&str, &str)| ((*name).into(), content.as_bytes().into());
    show_keys(&mut bench, 6, keys.iter().map(key).collect());
    bench
}

fn awaited(bench: &Bench) -> usize {
    bench.machine.new_addresses().awaited().len()
}

/// Answers the next probe when it is due.
fn probe(bench: &mut Bench, found: Option<Occupant>) {
    bench.now = bench
        .now
        .max(bench.machine.next_new_address_probe().unwrap());
    assert!(bench.machine.begin_new_address_probe(bench.now));
    bench.machine.end_new_address_probe(bench.now, found);
    bench.step(Event::DeadlineReached);
}

fn time_until_free(bench: &mut Bench) -> Duration {
    let begun = bench.now;
    for _ in 0..100 {
        if awaited(bench) > 0 {
            probe(bench, None);
        }
    }
    assert_eq!(awaited(bench), 0);
    bench.now.since(begun)
}

#[test]
fn only_what_a_record_lacks_is_new() {
    for (waits, keys, new) in [
        (true, &[][..], 0),
        (true, &[("held/10.0.0.1", "y"), ("held/10.0.0.2", "y")], 0),
        (true, &[("held/10.0.0.1", "y"), ("removed/10.0.0.2", "")], 0),
        (true, &[("held/10.0.0.1", "y")], 1),
        (true, &[("held/10.0.0.1", "y"), ("held/10.0.0.2", "")], 1),
        (true, &[("held/10.0.0.9", "y")], 2),
        (false, &[("held/10.0.0.9", "y")], 0),
    ] {
        let bench = host(waits, keys);
        assert_eq!(awaited(&bench), new, "{keys:?}");
        assert_eq!(bench.asks("Acquire"), new < 2, "{keys:?}");
    }
}

#[test]
fn a_host_with_only_new_addresses_may_lead_after_the_wait_of_a_first_leader() {
    let mut bench = host(true, &[("held/10.0.0.9", "y"), ("removed/10.0.0.1", "")]);
    assert!(bench.machine.status().blocker.is_some());
    assert!(time_until_free(&mut bench) > T * 2 + D);
    assert_eq!(bench.machine.status().blocker, None);
}

#[test]
fn an_answer_or_a_pause_begins_the_wait_anew() {
    let mut bench = host(true, &[("held/10.0.0.9", "y")]);
    time_until_free(&mut bench);
    probe(&mut bench, Some(SERVER));
    assert_eq!(bench.machine.new_addresses().occupant, Some(SERVER));
    assert!(time_until_free(&mut bench) > T * 2 + D);

    bench.now = bench.now + T * 10;
    bench.step(Event::DeadlineReached);
    assert!(time_until_free(&mut bench) > T * 2 + D);
}

#[test]
fn a_host_without_a_carrier_has_not_heard_that_an_address_is_free() {
    let mut bench = host(true, &[("held/10.0.0.9", "y")]);
    time_until_free(&mut bench);
    bench.blocked();
    assert_eq!(awaited(&bench), 2);
    assert_eq!(bench.machine.next_new_address_probe(), None);
}

#[test]
fn a_tenure_takes_back_once_what_its_file_lacks() {
    let keys = |more: &[(&str, &str)]| {
        let all = [("held/10.0.0.1", "y"), ("held/10.0.0.2", "y")];
        let key = |(name, content): &(&str, &str)| ((*name).into(), content.as_bytes().into());
        all.iter().chain(more).map(key).collect()
    };
    let unserved = |bench: &Bench| bench.machine.new_addresses().unserved.len();
    let mut bench = host(true, &[]);
    show_keys(
        &mut bench,
        7,
        keys(&[("held/10.0.0.8", "y"), ("held/10.0.0.9", "y")]),
    );
    bench.answer("Acquire", Ok(Answer::Done));
    assert_eq!(unserved(&bench), 0, "its own addresses are not up yet");
    bench.on();
    assert_eq!(unserved(&bench), 2);
    show_keys(
        &mut bench,
        8,
        keys(&[("held/10.0.0.8", ""), ("held/10.0.0.9", "y")]),
    );
    assert_eq!(unserved(&bench), 1);
    // An operator has ended the wait of a standby.
    show_keys(
        &mut bench,
        9,
        keys(&[("held/10.0.0.8", "y"), ("held/10.0.0.9", "")]),
    );
    assert_eq!(unserved(&bench), 0);
}

#[test]
fn the_wait_for_a_server_outlasts_a_change_of_another_record() {
    let mut bench = host(true, &[("held/10.0.0.1", "y")]);
    for _ in 0..5 {
        probe(&mut bench, Some(SERVER));
    }
    let needed = bench.machine.new_addresses().needed_silence;
    assert!(needed > (T * 2 + D) * 2);
    show_keys(
        &mut bench,
        7,
        vec![("held/10.0.0.1".into(), Arc::default())],
    );
    assert!(time_until_free(&mut bench) >= needed);
}
