//! Tests that host pairs behave the same under keepalived and under the configuration imported from
//! it. `cargo lab imports` runs many more random configurations.

use std::path::Path;

use libtest_mimic::{Failed, Trial};
use vip_lab::keepalived_comparison::{self, Outcome};

use crate::DAEMON;

/// Seeds for three generated keepalived configurations: `nopreempt` on one host; a sync group with
/// a long `preempt_delay`; and a `weight` together with every notify script.
const SEEDS: [u32; 3] = [3, 14, 45];

pub(crate) fn trials() -> Vec<Trial> {
    let name = "imported_configs_differ_from_keepalived_only_as_import_reports";
    vec![
        Trial::test(name, || {
            let pairs = SEEDS.map(|seed| std::thread::spawn(move || compare(seed)));
            let mut ends = pairs.map(std::thread::JoinHandle::join).into_iter();
            ends.try_for_each(|end| end.map_err(|_| "a pair's thread panicked")?)
        })
        .with_ignored_flag(vip_lab::parts::keepalived().is_err()),
    ]
}

fn compare(seed: u32) -> Result<(), Failed> {
    let logs = Path::new("/run/imported").join(seed.to_string());
    let why = match keepalived_comparison::play(seed, DAEMON.as_ref(), &logs) {
        Ok(Outcome::Same | Outcome::Named(_)) => return Ok(()),
        Ok(Outcome::Refused(why) | Outcome::Unnamed(why)) => why,
        Err(error) => format!("{error:#}"),
    };
    Err(format!("{why}\nagain, with logs: cargo lab imports --seed {seed} --pairs 1").into())
}
