//! Tests of a host that is configured with other VIPs than the rest of its group.

use std::net::IpAddr;

use super::takeover::{candidate, confirmed_for, options};
use super::vouching::{NUMBER, left, listing, vouching};
use super::*;
use crate::election::candidate::{Candidate, GroupRead};

/// A host's name, and the last octet of each of its VIPs.
type Host<'a> = (&'a str, &'a [u8]);

pub(super) fn vips(bytes: &[u8]) -> Arc<[IpAddr]> {
    bytes.iter().map(|last| [10, 0, 0, *last].into()).collect()
}

pub(super) fn group(index: u64, hosts: &[Host]) -> GroupRead {
    let mut read = GroupRead {
        voters: None,
        candidates: Vec::new(),
        ..listing(index, NUMBER, &[], D)
    };
    for (name, bytes) in hosts {
        let session = SessionId::new(*name);
        read.vips.of_candidates.push((session.clone(), vips(bytes)));
        read.candidates.push(Candidate {
            session,
            ..candidate(name, 0)
        });
    }
    read
}

fn show(bench: &mut Bench, read: GroupRead) {
    bench.advance(ms(200));
    bench.answer(Kind::WatchGroup, Ok(Answer::Group(read)));
}

/// Returns a standby with the VIPs 10.0.0.1 and 10.0.0.2. It has seen a leader with the VIPs
/// `leader` disappear, and now sees the candidates `others` and the lock state `lock`.
fn after(leader: Option<&[u8]>, others: &[Host], lock: LockRead) -> Bench {
    let mut bench = Bench::with(
        Options {
            vips: vips(&[1, 2]),
            ..vouching()
        },
        vec![],
    );
    if let Some(leader) = leader {
        show(&mut bench, group(7, &[("theirs", leader)]));
    }
    show(&mut bench, group(8, others));
    bench.answer(Kind::Watch, Ok(Answer::Lock(lock.clone())));
    if bench.has_request(Kind::Read) {
        bench.answer_read(lock);
    }
    bench
}

#[test]
fn host_with_mismatched_vip_config_lets_other_hosts_try_for_the_lock_first() {
    type Case<'a> = (Option<&'a [u8]>, &'a [Host<'a>], bool);
    let cases: [Case; 9] = [
        (Some(&[9]), &[("web3", &[9])], true),
        (Some(&[9]), &[("web3", &[9]), ("web4", &[1])], true),
        (Some(&[9]), &[("earlier", &[])], true),
        (None, &[("web3", &[9]), ("web4", &[9])], true),
        (Some(&[2, 9]), &[("web3", &[9])], false),
        (Some(&[]), &[("web3", &[9]), ("web4", &[9])], false),
        (Some(&[9]), &[("web3", &[1])], false),
        (Some(&[9]), &[], false),
        (None, &[("web3", &[9])], false),
    ];
    for (leader, others, waits) in cases {
        for lock in [released(9), left(9, "web2", None)] {
            let mut bench = after(leader, others, lock);
            bench.advance(D + ms(10));
            assert_eq!(
                !bench.has_request(Kind::Acquire),
                waits,
                "{leader:?} {others:?}"
            );
            bench.advance(T);
            assert!(bench.has_request(Kind::Acquire), "none of the others could");
        }
    }
}

#[test]
fn host_with_mismatched_vip_config_acquires_lock_once_no_other_candidate_is_left() {
    let mut bench = after(Some(&[9]), &[("web3", &[9])], released(9));
    let mismatch = bench.machine.status().mismatch.unwrap();
    assert_eq!(
        (mismatch.ours, mismatch.theirs),
        (vips(&[1, 2]), vips(&[9]))
    );
    assert!(!bench.has_request(Kind::Acquire));
    show(&mut bench, group(10, &[]));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn misconfigured_standby_frees_dead_leaders_lock_for_other_hosts() {
    let mut bench = after(None, &[], left(9, "web2", Some(NUMBER)));
    let mut read = group(10, &[("web3", &[9])]);
    read.voters = listing(7, NUMBER, &[("web2", 2), ("web1", 1)], D).voters;
    read.vips.of_list = vips(&[9]);
    show(&mut bench, read);
    bench.advance(D + ms(400));
    assert!(bench.has_request(Kind::Free) && !bench.has_request(Kind::Acquire));
}

#[test]
fn candidate_with_different_vips_does_not_preempt() {
    for (theirs, stays) in [([8, 9], true), ([1, 9], false)] {
        let options = Options {
            vips: vips(&[1]),
            priority: -1,
            preempt_after: Some(ms(100)),
            ..options()
        };
        let mut bench = Bench::leading(options, vec![]);
        show(&mut bench, group(10, &[("web2", &theirs)]));
        confirmed_for(&mut bench, 3_000);
        assert_eq!(bench.leads(), stays);
    }
}
