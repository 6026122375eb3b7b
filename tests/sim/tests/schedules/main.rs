//! Tests that run handwritten simulation schedules, and a few hundred random ones.
//!
//! `cargo test --test sweeps` runs thousands. Only that suite checks that every kind of fault has
//! occurred, and that each disabled rule is detected.
#![expect(
    clippy::unwrap_used,
    reason = "in a test, what must be there is unwrapped"
)]

use vip_core::election::rules::Rule;
use vip_sim::sweep::sweep;
use vip_sim::{StoreKind, follow, world};

use crate::violations::assert_no_violation;

mod companion;
mod filtered_vip;
mod hooks;
mod inputs;
mod pause;
mod regressions;
mod violations;

#[test]
fn short_election_sweep_finds_no_split_brain() {
    for store in [StoreKind::Consul, StoreKind::Etcd] {
        for (has_several_groups, seeds) in [(false, 300), (true, 30)] {
            let options = world::RunOptions {
                store,
                has_several_groups,
                ..world::RunOptions::default()
            };
            let tally = assert_no_violation(0..seeds, options);
            assert!(tally.count("leaderships") > seeds, "{tally}");
        }
    }
}

#[test]
fn short_patroni_mode_sweep_finds_no_overlapping_leases() {
    let tally = assert_no_violation(0..100, follow::RunOptions::default());
    assert!(tally.count("leases handed over") > 10, "{tally}");
}

#[test]
fn hash_of_simulation_run_is_deterministic_and_changes_with_seeds_or_election_rules() {
    let digest = |seeds, broken| {
        let options = world::RunOptions {
            broken,
            ..world::RunOptions::default()
        };
        sweep(seeds, options, usize::MAX).tally.digest
    };
    let usual = digest(0..40, None);
    assert_eq!(digest(0..40, None), usual);
    assert_ne!(digest(1..41, None), usual);
    assert_ne!(digest(0..40, Some(Rule::LeaseCountsFromRequest)), usual);

    let of_followers = |seeds| sweep(seeds, follow::RunOptions::default(), 1).tally.digest;
    assert_eq!(of_followers(0..4), of_followers(0..4));
    assert_ne!(of_followers(0..4), of_followers(1..5));
}
