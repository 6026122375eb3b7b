//! Tests of a host whose config file still has a VIP that an operator has removed from the group
//! with a tombstone.

use super::takeover::options;
use super::vouching::{NUMBER, listing};
use super::*;
use crate::election::candidate::{GroupRead, VipKeys};

fn host(previous_session: PreviousSession) -> Bench {
    let vips = [1, 2].map(|last| [10, 0, 0, last].into()).into();
    Bench::of(Params {
        options: Options { vips, ..options() },
        previous_session,
        ..params(LeaseParams::managed(D, T))
    })
}

pub(super) fn with_free_lock() -> Bench {
    let mut bench = host(PreviousSession::Nothing);
    bench.off();
    bench.answer_read(released(5));
    bench.answer(
        Kind::CreateSession,
        Ok(Answer::Created(SessionId::new("ours"))),
    );
    bench.answer_read(released(5));
    bench
}

fn answer_next_read(bench: &mut Bench, answer: Result<Answer, Failure>) {
    for _ in 0..100 {
        if !bench.has_request(Kind::WatchGroup) {
            bench.advance(ms(100));
        }
    }
    bench.answer(Kind::WatchGroup, answer);
}

fn show_marks(bench: &mut Bench, index: u64, last_bytes: &[u8]) {
    let removed = last_bytes.iter().map(|last| [10, 0, 0, *last].into());
    let vip_keys = VipKeys {
        tombstones: removed.collect(),
        ..VipKeys::default()
    };
    show_keys(bench, index, vip_keys);
}

pub(super) fn show_keys(bench: &mut Bench, index: u64, vip_keys: VipKeys) {
    let read = GroupRead {
        voters: None,
        candidates: Vec::new(),
        vip_keys,
        ..listing(index, NUMBER, &[], D)
    };
    answer_next_read(bench, Ok(Answer::Group(read)));
}

#[test]
fn host_does_not_acquire_if_all_its_vips_have_tombstones() {
    let mut bench = with_free_lock();
    show_marks(&mut bench, 6, &[1, 2]);
    assert!(!bench.has_request(Kind::Acquire) && !bench.has_request(Kind::RegisterCandidate));
    show_marks(&mut bench, 7, &[2, 3]);
    assert!(bench.has_request(Kind::Acquire) && bench.has_request(Kind::RegisterCandidate));
}

#[test]
fn new_daemon_reads_vip_tombstones_before_acquiring_lock() {
    let mut bench = with_free_lock();
    for _ in 0..4 {
        answer_next_read(&mut bench, Err(failure(FailureKind::Unavailable)));
        assert!(!bench.has_request(Kind::Acquire));
    }
    answer_next_read(&mut bench, Err(failure(FailureKind::Denied)));
    assert!(bench.has_request(Kind::Acquire));
}

#[test]
fn restarted_leader_steps_down_only_after_taking_down_vips_marked_as_removed_in_store() {
    let mut bench = host(adoptable());
    bench.on();
    bench.answer(
        Kind::FindSession,
        Ok(Answer::Found(Some(SessionId::new("ours")))),
    );
    bench.answer_read(held(9, "ours"));
    assert!(bench.leads());
    show_marks(&mut bench, 10, &[1, 2]);
    assert!(bench.leads());
    bench.off();
    assert!(!bench.leads());
}
