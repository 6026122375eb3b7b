//! Applier: `cargo lab simulate`: runs any number of simulations, or prints one of them line by
//! line.

mod broken_rules;

use std::fmt::Debug;
use std::io::{self, Write};
use std::process::ExitCode;
use std::time::Instant;

use anyhow::bail;
use clap::Parser;
use vip_sim::invariants::Violation;
use vip_sim::rules::{self, ModelRule};
use vip_sim::shrink::shrink;
use vip_sim::simulation::Simulation;
use vip_sim::sweep::{Failed, Swept, sweep};
use vip_sim::trace::Trace;
use vip_sim::world::OperatorFeature;
use vip_sim::{StoreKind, companion, follow, world};

/// How many failing seeds each thread collects before it stops.
const MAX_FAILED_SEEDS: usize = 5;

/// Run the election on simulated hosts, with faults drawn from a seed, and check that its safety
/// guarantee holds
#[derive(Parser)]
#[command(name = "cargo lab simulate", bin_name = "cargo lab simulate")]
struct Arguments {
    /// Simulate this many schedules
    #[arg(
        long,
        value_name = "N",
        default_value_t = 10_000,
        conflicts_with = "seed"
    )]
    seeds: u64,
    /// Begin with this seed
    #[arg(long, value_name = "S", default_value_t = 0, conflicts_with = "seed")]
    from: u64,
    /// Simulate only the schedule of this seed
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Leave out these faults of the schedule, by number
    #[arg(long, value_name = "N,N", value_delimiter = ',', requires = "seed")]
    without: Vec<usize>,
    /// The store to simulate: consul or etcd
    #[arg(long, default_value = "consul", value_parser = store)]
    store: StoreKind,
    /// Simulate several groups in one process on each host
    #[arg(long)]
    many: bool,
    /// Simulate `vip-elector follow` beside Patroni
    #[arg(long, conflicts_with_all = ["store", "many", "looks_ahead"])]
    follow: bool,
    /// Simulate electors alongside vip-managers that may stop or lag
    #[arg(long, conflicts_with_all = ["many", "follow", "looks_ahead", "rules"])]
    companion: bool,
    /// Simulate an operator who pauses and unpauses groups
    #[arg(long, conflicts_with_all = ["follow", "companion", "looks_ahead", "rules"])]
    pause: bool,
    /// Simulate hosts that have before-leader and before-standby
    #[arg(long, conflicts_with_all = ["follow", "companion", "looks_ahead", "rules", "pause"])]
    hooks: bool,
    /// Let each process look at the lock some time before its group runs, as one with many groups does
    #[arg(long, conflicts_with = "many")]
    looks_ahead: bool,
    /// Print everything that happens in the schedule
    #[arg(long, requires = "seed")]
    trace: bool,
    /// Break a safety rule, by name, to check that the simulation detects it
    #[arg(long = "break", value_name = "RULE")]
    broken: Option<String>,
    /// Break each rule in turn, and print how soon that is noticed (some minutes)
    #[arg(long, conflicts_with_all = ["seed", "broken"])]
    rules: bool,
}

fn main() -> anyhow::Result<ExitCode> {
    let has_held = run(&Arguments::parse())?;
    Ok(ExitCode::from(u8::from(!has_held)))
}

/// Runs the simulations and prints the results. Returns whether the safety guarantee held.
fn run(arguments: &Arguments) -> anyhow::Result<bool> {
    let broken_in_model = model_rule(arguments);
    if arguments.companion {
        if let Some(rule) = broken_in_model {
            bail!("{rule} is a rule of hosts that manage the VIP: leave --companion out");
        }
        let (store, broken) = (
            arguments.store,
            broken(arguments, &rules::election::COMPANION)?,
        );
        return simulate(arguments, companion::RunOptions { store, broken });
    }
    if let Some(rule) = broken_in_model.filter(|rule| rule.of_kernel().is_none())
        && (arguments.follow || arguments.many)
    {
        bail!("{rule} is a rule of one group's election: leave --follow and --many out");
    }
    if arguments.follow {
        let broken = broken(arguments, &rules::follower::ALL)?;
        return match arguments.rules {
            true => Ok(broken_rules::print_of_follower()?),
            false => simulate(
                arguments,
                follow::RunOptions {
                    broken,
                    broken_kernel_rule: broken_in_model.and_then(ModelRule::of_kernel),
                },
            ),
        };
    }
    let (feature, own_rules): (_, &[_]) = if arguments.pause {
        (Some(OperatorFeature::Pause), &rules::election::PAUSE)
    } else if arguments.hooks {
        (Some(OperatorFeature::Hooks), &rules::election::HOOKS)
    } else {
        (None, &[])
    };
    let broken = broken(
        arguments,
        &[
            &rules::election::ALL[..],
            &rules::election::SHARED[..],
            own_rules,
        ]
        .concat(),
    )?;
    if let Some(rule) = broken
        && rules::election::SHARED.contains(&rule) != arguments.many
    {
        bail!(
            "{rule:?} is a rule of {}",
            if arguments.many {
                "one group alone: leave --many out"
            } else {
                "what several groups share: add --many"
            }
        );
    }
    let store = arguments.store;
    if arguments.rules {
        return Ok(broken_rules::print(store, arguments.many)?);
    }
    let options = world::RunOptions {
        store,
        broken,
        broken_in_model,
        looks_ahead: arguments.looks_ahead,
        has_several_groups: arguments.many,
        feature,
        ..world::RunOptions::default()
    };
    simulate(arguments, options)
}

fn simulate(arguments: &Arguments, simulation: impl Simulation) -> anyhow::Result<bool> {
    match arguments.seed {
        Some(seed) => one(arguments, simulation, seed),
        None => all(arguments, simulation),
    }
}

fn one<S: Simulation>(arguments: &Arguments, simulation: S, seed: u64) -> anyhow::Result<bool> {
    let trace = if arguments.trace {
        Trace::kept()
    } else {
        Trace::default()
    };
    let schedule = simulation.schedule(seed, &arguments.without);
    let ended = simulation.run(&schedule, trace);
    let mut out = io::stdout().lock();
    write!(out, "{schedule}")?;
    for line in &ended.trace {
        writeln!(out, "{line}")?;
    }
    match &ended.violation {
        Some((at, violation)) => writeln!(out, "at {:.4} s: {violation}", at.as_secs_f64())?,
        None => writeln!(out, "no violation")?,
    }
    Ok(ended.violation.is_none())
}

fn all<S: Simulation>(arguments: &Arguments, simulation: S) -> anyhow::Result<bool> {
    let begun = Instant::now();
    let seeds = arguments.from..arguments.from.saturating_add(arguments.seeds);
    let Swept { tally, failures } = sweep(seeds, simulation, MAX_FAILED_SEEDS);
    let seconds = begun.elapsed().as_secs_f64();
    let mut out = io::stdout().lock();
    write!(out, "{tally}")?;
    #[expect(
        clippy::cast_precision_loss,
        reason = "a rate, printed without a fraction"
    )]
    let rate = tally.schedules as f64 / seconds;
    writeln!(out, "{seconds:.1} s, {rate:.0} schedules/s")?;
    for Failed {
        seed, violation, ..
    } in &failures
    {
        writeln!(out, "\nseed {seed}: {violation}")?;
        if let Some(shrunk) = shrink(*seed, simulation) {
            let line = simulation.replay(*seed, &shrunk.without);
            write!(out, "{}", shrunk.schedule)?;
            writeln!(out, "{}\nreplay: {line}", shrunk.violation)?;
        }
    }
    let kinds = failures.iter().map(|failure| S::kind(&failure.violation));
    let overlaps = kinds.filter(|kind| *kind == Violation::TWO_HOLDERS).count();
    let excused: u64 = tally.excused.values().sum();
    writeln!(out, "two holders: {overlaps}, and {excused} excused")?;
    for ((exception, hidden_by), count) in &tally.excused {
        writeln!(
            out,
            "  {exception:<22} hidden by {hidden_by:<20} {count:>8}"
        )?;
    }
    writeln!(out, "digest: {}", tally.digest)?;
    writeln!(out, "violations: {}", failures.len())?;
    Ok(failures.is_empty())
}

fn store(name: &str) -> Result<StoreKind, String> {
    let mut stores = [StoreKind::Consul, StoreKind::Etcd].into_iter();
    let store = stores.find(|store| store.name() == name);
    store.ok_or_else(|| "consul or etcd".to_owned())
}

/// Returns the rule among `rules` that `--break` names, if any. Fails if the name is unknown.
fn broken<R: Copy + Debug>(arguments: &Arguments, rules: &[R]) -> anyhow::Result<Option<R>> {
    let Some(name) = &arguments.broken else {
        return Ok(None);
    };
    let rule = named(arguments, rules);
    if rule.is_none() && model_rule(arguments).is_none() {
        let others = Vec::from_iter(ModelRule::all().map(|rule| rule.to_string()));
        bail!(
            "--break={name}: write one of {rules:?} or [{}]",
            others.join(", ")
        );
    }
    Ok(rule)
}

fn model_rule(arguments: &Arguments) -> Option<ModelRule> {
    let name = arguments.broken.as_ref()?;
    ModelRule::all().find(|rule| rule.to_string() == *name)
}

fn named<R: Copy + Debug>(arguments: &Arguments, rules: &[R]) -> Option<R> {
    let name = arguments.broken.as_ref()?;
    rules
        .iter()
        .copied()
        .find(|rule| format!("{rule:?}") == *name)
}
