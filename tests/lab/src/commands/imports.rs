//! Driver: `cargo lab imports`, which compares keepalived with vip-elector on many generated and
//! imported keepalived configurations.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use vip_lab::keepalived_comparison::{self, Outcome};
use vip_lab::{parts, runner};

use crate::support::logs;
use crate::support::screen::Screen;

/// The arguments of `cargo lab imports`.
#[derive(clap::Args, Debug)]
pub(super) struct Arguments {
    /// The seed of the first pair; each further pair has the next one
    #[arg(long, default_value_t = 1)]
    seed: u32,
    /// How many pairs to test
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    pairs: u32,
    /// How many pairs run at the same time
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u8).range(1..))]
    jobs: u8,
    /// Run this executable instead of building the daemon
    #[arg(long, value_name = "PATH")]
    pub(super) daemon: Option<PathBuf>,
}

/// Runs the comparisons. Returns `true` if all could run, and `vip-elector import` warned about
/// every observed difference.
pub(super) fn run(arguments: &Arguments, daemon: &Path) -> anyhow::Result<bool> {
    parts::keepalived()?;
    runner::take_priority_of_units();
    let (screen, logs) = (Screen::new(), logs::fresh("imports", "run-")?);
    screen.note(&format!("logs: {}", logs.display()));
    let (next, totals) = (AtomicU32::new(0), <[AtomicU32; 5]>::default());
    let [same, refused, named, unnamed, untried] = &totals;
    let work = || {
        let numbers = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        for number in numbers.take_while(|number| *number < arguments.pairs) {
            let seed = arguments.seed.wrapping_add(number);
            let (total, text) =
                match keepalived_comparison::play(seed, daemon, &logs.join(seed.to_string())) {
                    Ok(Outcome::Same) => (same, "same".to_owned()),
                    Ok(Outcome::Refused(why)) => (refused, format!("refused: {why}")),
                    Ok(Outcome::Named(which)) => (
                        named,
                        format!("named difference: {}", Vec::from_iter(which).join(", ")),
                    ),
                    Ok(Outcome::Unnamed(text)) => (unnamed, format!("UNNAMED difference\n{text}")),
                    Err(error) => (untried, format!("NOT TRIED: {error:#}")),
                };
            total.fetch_add(1, Ordering::Relaxed);
            screen.plain(&format!("seed {seed}: {text}"));
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..arguments.pairs.min(arguments.jobs.into()) {
            scope.spawn(work);
            // Stagger the jobs, because starting Consul is the most CPU-intensive part of each.
            std::thread::sleep(Duration::from_millis(500));
        }
    });
    let [same, refused, named, unnamed, untried] = totals.map(AtomicU32::into_inner);
    let good = unnamed + untried == 0;
    screen.verdict(good, &format!("{} pairs: {same} same, {refused} refused, {named} named, {unnamed} unnamed, {untried} not tried", arguments.pairs));
    Ok(good)
}
