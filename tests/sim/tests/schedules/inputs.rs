//! Tests that the schedules give the election every input that the daemon gives.

use vip_sim::sweep::sweep;
use vip_sim::tally::Given;
use vip_sim::world::RunOptions;

#[test]
fn schedules_give_every_input() {
    let several = RunOptions {
        has_several_groups: true,
        ..RunOptions::default()
    };
    let mut tally = sweep(0..200, RunOptions::default(), 1).tally;
    tally.add(&sweep(0..50, several, 1).tally);
    let missing = Given::ALL
        .iter()
        .copied()
        .filter(|input| !tally.has_given(*input));
    // `companion` gives the first, and `voter_of_short_lease_withdraws_before_it_stops` the second.
    let expected = [Given::Looked, Given::Withdraw];
    assert_eq!(Vec::from_iter(missing), expected);
}
