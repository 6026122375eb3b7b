//! Tests of a host whose config file has a VIP that is new to the group.

use super::agreement::{group, vips};
use super::removed::{show_keys, with_free_lock};
use super::vouching::vouching;
use super::*;
use crate::election::candidate::VipKeys;
use crate::election::machine::new_addresses::NewAddressWait;
use crate::election::machine::new_addresses::{NewAddressCheck, ProbeReply, ReplySource};
use crate::election::status::Occupant;

const SERVER: Occupant = Occupant {
    address: core::net::IpAddr::V4(core::net::Ipv4Addr::new(10, 0, 0, 2)),
    mac: [2; 6],
};

/// The last octet of a VIP, and whether its record in the store shows that the group serves it.
type Record = (u8, bool);

/// Returns these VIP records, and a tombstone for each last octet in `removed`.
fn keys(records: &[Record], removed: &[u8]) -> VipKeys {
    let vip = |last: &u8| [10, 0, 0, *last].into();
    VipKeys {
        records: records
            .iter()
            .map(|(last, is_held)| (vip(last), *is_held))
            .collect(),
        tombstones: removed.iter().map(vip).collect(),
    }
}

/// Returns a host with the VIPs 10.0.0.1 and 10.0.0.2 that has read `keys`. With `waits`, a new VIP
/// needs the full wait of a first leader.
fn host(waits: bool, keys: VipKeys) -> Bench {
    let mut bench = with_free_lock();
    if waits {
        bench.machine.core.new_addresses = NewAddressWait::new(Some(NewAddressCheck::FullWait));
    }
    show_keys(&mut bench, 6, keys);
    bench
}

fn awaited(bench: &Bench) -> usize {
    bench.machine.new_addresses().awaited.len()
}

/// Advances time to the next probe of new VIPs, and reports `found` as its result.
fn probe(bench: &mut Bench, found: Option<Occupant>) {
    probe_from(bench, found, ReplySource::Unknown);
}

fn probe_from(bench: &mut Bench, found: Option<Occupant>, source: ReplySource) {
    let reply = found.map(|occupant| ProbeReply { occupant, source });
    if bench.new_address_probe.is_none() {
        bench.now = bench.machine.core.next_new_address_probe().unwrap();
        bench.step(Event::DeadlineReached);
    }
    assert!(bench.new_address_probe.take().is_some());
    bench.step(Event::NewAddressesProbed(Vec::from_iter(reply)));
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
fn vip_missing_from_groups_stored_vip_list_is_treated_as_new() {
    for (waits, keys, new) in [
        (true, keys(&[], &[]), 0),
        (true, keys(&[(1, true), (2, true)], &[]), 0),
        (true, keys(&[(1, true)], &[2]), 0),
        (true, keys(&[(1, true)], &[]), 1),
        (true, keys(&[(1, true), (2, false)], &[]), 1),
        (true, keys(&[(9, true)], &[]), 2),
        (false, keys(&[(9, true)], &[]), 0),
    ] {
        let bench = host(waits, keys.clone());
        assert_eq!(awaited(&bench), new, "{keys:?}");
        assert_eq!(bench.has_request(Kind::Acquire), new < 2, "{keys:?}");
    }
}

#[test]
fn host_whose_vips_are_all_new_cannot_lead_until_probes_show_them_unused() {
    let mut bench = host(true, keys(&[(9, true)], &[1]));
    assert!(bench.machine.status().blocker.is_some());
    assert!(time_until_free(&mut bench) > T * 2 + D);
    assert_eq!(bench.machine.status().blocker, None);
}

#[test]
fn conflict_check_for_new_vip_restarts_when_another_machine_answers() {
    let mut bench = host(true, keys(&[(9, true)], &[]));
    time_until_free(&mut bench);
    probe(&mut bench, Some(SERVER));
    assert_eq!(bench.machine.new_addresses().occupant, Some(SERVER));
    assert!(time_until_free(&mut bench) > T * 2 + D);

    bench.now = bench.now + T * 10;
    bench.step(Event::DeadlineReached);
    assert!(time_until_free(&mut bench) > T * 2 + D);
}

#[test]
fn wait_for_new_vip_restarts_when_interface_loses_carrier() {
    let mut bench = host(true, keys(&[(9, true)], &[]));
    time_until_free(&mut bench);
    bench.blocked();
    assert_eq!(awaited(&bench), 2);
    assert_eq!(bench.machine.core.next_new_address_probe(), None);
}

#[test]
fn leader_clears_record_of_obsolete_vip_only_once() {
    let with_own = |more: &[Record]| keys(&[&[(1, true), (2, true)], more].concat(), &[]);
    let unserved = |bench: &Bench| bench.machine.new_addresses().unserved.len();
    let mut bench = host(true, keys(&[], &[]));
    show_keys(&mut bench, 7, with_own(&[(8, true), (9, true)]));
    bench.answer(Kind::Acquire, Ok(Answer::Done));
    assert_eq!(unserved(&bench), 0, "its own addresses are not up yet");
    bench.on();
    assert_eq!(unserved(&bench), 2);
    show_keys(&mut bench, 8, with_own(&[(8, false), (9, true)]));
    assert_eq!(unserved(&bench), 1);
    // An operator has written the record of 10.0.0.8 again, to end a standby's wait. The leader
    // must not clear it a second time.
    show_keys(&mut bench, 9, with_own(&[(8, true), (9, false)]));
    assert_eq!(unserved(&bench), 0);
}

#[test]
fn unrelated_store_update_does_not_shorten_backoff_after_address_conflict() {
    let mut bench = host(true, keys(&[(1, true)], &[]));
    for _ in 0..5 {
        probe(&mut bench, Some(SERVER));
    }
    let needed = bench.machine.new_addresses().needed_silence;
    assert!(needed > (T * 2 + D) * 2);
    show_keys(&mut bench, 7, keys(&[(1, false)], &[]));
    assert!(time_until_free(&mut bench) >= needed);
}

/// Returns a standby without `machine-file` that is configured with the VIPs 10.0.0.1 and 10.0.0.2.
fn plain_standby(leader: Option<&[u8]>, records: &[Record]) -> Bench {
    let options = Options {
        vips: vips(&[1, 2]),
        ..vouching()
    };
    let mut bench = Bench::with(options, vec![]);
    bench.machine.core.new_addresses = NewAddressWait::new(Some(NewAddressCheck::SingleProbe));
    show_group(&mut bench, 7, leader, records);
    bench
}

/// Responds to the next read of the group. `leader` has the last octets of the VIPs in the leader's
/// candidate entry, if there is a leader.
fn show_group(bench: &mut Bench, index: u64, leader: Option<&[u8]>, records: &[Record]) {
    let mut read = group(index, leader.map(|vips| ("theirs", vips)).as_slice());
    read.vip_keys = keys(records, &[]);
    bench.advance(ms(200));
    bench.answer(Kind::WatchGroup, Ok(Answer::Group(read)));
}

#[test]
fn stored_records_and_leaders_config_together_determine_which_vips_are_new() {
    let assert_new = |leader: Option<&[u8]>, records: &[Record], new: &[u8]| {
        let bench = plain_standby(leader, records);
        let found = &bench.machine.new_addresses().all;
        assert_eq!(found[..], *vips(new), "{leader:?}, {records:?}");
    };
    assert_new(None, &[], &[]);
    assert_new(None, &[(1, true)], &[2]);
    assert_new(Some(&[]), &[(1, true)], &[]);
    assert_new(Some(&[1]), &[], &[2]);
    assert_new(Some(&[9]), &[], &[1, 2]);
    assert_new(Some(&[1, 2]), &[(1, true)], &[]);
    assert_new(Some(&[1, 2]), &[(1, true), (2, false)], &[2]);
    assert_new(Some(&[1]), &[(2, true)], &[]);
}

#[test]
fn existing_vips_are_not_mistaken_for_new_when_first_recorded_in_store() {
    let mut bench = plain_standby(None, &[]);
    show_group(&mut bench, 8, None, &[(1, true)]);
    assert_eq!(bench.new_address_probe, None);
}

#[test]
fn standby_is_ready_to_lead_after_one_unanswered_probe_of_new_vip() {
    let mut bench = plain_standby(Some(&[9]), &[]);
    assert!(bench.machine.status().blocker.is_some());
    assert_eq!(bench.new_address_probe, Some(true));
    assert_eq!(time_until_free(&mut bench), Duration::ZERO);
    assert_eq!(bench.machine.status().blocker, None);
}

#[test]
fn new_vip_that_is_in_use_does_not_delay_another_that_is_unused() {
    let mut bench = plain_standby(Some(&[9]), &[]);
    probe(&mut bench, Some(SERVER));
    let new = bench.machine.new_addresses();
    assert_eq!(new.awaited, [SERVER.address]);
    assert_eq!(new.contested, [SERVER.address]);
    bench.now = bench.machine.core.next_new_address_probe().unwrap();
    bench.step(Event::DeadlineReached);
    assert_eq!(bench.new_address_probe, Some(false));
    assert!(time_until_free(&mut bench) > T * 2 + D);
}

#[test]
fn new_vip_used_by_another_machine_stays_blocked_even_if_it_is_in_leaders_config() {
    let mut bench = plain_standby(Some(&[1]), &[(1, true)]);
    probe(&mut bench, Some(SERVER));
    show_group(&mut bench, 8, Some(&[1, 2]), &[(1, true)]);
    assert_eq!(awaited(&bench), 1);
    show_group(&mut bench, 9, Some(&[1, 2]), &[(1, true), (2, false)]);
    assert_eq!(awaited(&bench), 1);
    assert!(bench.machine.new_addresses().contested.is_empty());
    show_group(&mut bench, 10, Some(&[1, 2]), &[(1, true), (2, true)]);
    assert_eq!(awaited(&bench), 0);
}

#[test]
fn probe_reply_from_leader_is_no_address_conflict_if_leader_has_the_new_vip_configured() {
    let cases: [(&[u8], _, _); 5] = [
        (&[2], ReplySource::Unknown, 0),
        (&[1, 2], ReplySource::Leader, 0),
        (&[1, 2], ReplySource::OtherHost, 1),
        (&[1, 2], ReplySource::Unknown, 1),
        (&[1], ReplySource::Leader, 1),
    ];
    for (leader, source, waiting) in cases {
        let mut bench = plain_standby(Some(leader), &[(1, true), (2, false)]);
        probe_from(&mut bench, Some(SERVER), source);
        assert_eq!(awaited(&bench), waiting, "{leader:?}, {source:?}");
    }
}

#[test]
fn address_conflict_with_host_of_same_group_does_not_increase_backoff() {
    let needed_after = |count, source| {
        let mut bench = plain_standby(Some(&[1]), &[]);
        for _ in 0..count {
            probe_from(&mut bench, Some(SERVER), source);
        }
        bench.machine.new_addresses().needed_silence
    };
    let shortest = needed_after(1, ReplySource::OtherHost);
    assert_eq!(needed_after(3, ReplySource::OtherHost), shortest);
    assert!(needed_after(3, ReplySource::Unknown) > shortest);
}

#[test]
fn store_update_for_one_vip_does_not_restart_conflict_check_of_another() {
    let mut bench = plain_standby(Some(&[9]), &[]);
    probe(&mut bench, None);
    show_group(&mut bench, 8, Some(&[9]), &[(1, true)]);
    assert_eq!(bench.machine.new_addresses().all, [SERVER.address]);
    assert_eq!(awaited(&bench), 0);
}
