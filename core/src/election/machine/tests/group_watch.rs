//! Tests that the keys below the trigger key are read again in cases where their watch would miss a
//! change.

use super::vouching::after_a_loss;
use super::*;

const FRESH_WATCH: Call = Call::WatchGroup { index: 0 };

#[test]
fn group_is_reread_once_when_lock_is_deleted() {
    let mut bench = after_a_loss(&[("web2", 2), ("web1", 1)]);
    bench.answer(Kind::Watch, Ok(Answer::Lock(missing(9))));
    assert!(bench.has_request(FRESH_WATCH));
    bench.lose(FRESH_WATCH);
    bench.answer_read(missing(10));
    assert!(!bench.has_request(FRESH_WATCH));
}

#[test]
fn group_state_is_reread_when_store_index_goes_backwards() {
    let mut bench = after_a_loss(&[("web2", 2), ("web1", 1)]);
    bench.answer_group(3, Vec::new(), None);
    bench.advance(ms(200));
    assert!(bench.has_request(FRESH_WATCH));
}
