//! Applier: the command `cargo lab`.
//!
//! Subcommands have modules of the same name, and `guest` implements `--kernel`.

mod bench;
mod chaos;
mod demo;
mod fetch;
mod fleet;
mod guest;
mod help;
mod imports;
mod mixed;
mod pictures;
mod silence;
mod soak;
mod support;
mod verdicts;

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};
use vip_lab::cluster::Store;
use vip_lab::sandbox::{self, Sandbox};

use self::support::compile;

/// Runs virtual hosts with a real Consul or etcd and the real daemon. Works as root and, if the kernel
/// allows user namespaces, without root; leaves nothing behind.
#[derive(Parser)]
#[command(
    name = "cargo lab",
    bin_name = "cargo lab",
    arg_required_else_help = true,
    after_help = help::KERNEL
)]
struct Arguments {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    guest: guest::Arguments,
}

#[derive(Subcommand)]
enum Command {
    /// Inject one fault after another into a cluster of three hosts, and print each failover time
    /// (about a minute)
    Demo {
        /// Keep the cluster running afterwards, until Ctrl-C
        #[arg(long)]
        keep: bool,
        /// The store to run on
        #[arg(long, value_enum, default_value_t)]
        store: Store,
        /// Run this executable instead of building the daemon
        #[arg(long, value_name = "PATH")]
        daemon: Option<PathBuf>,
    },
    /// Inject the same faults many times, with vip-elector and with other programs, and report the
    /// failover times: a table, bench.json, and a timeline of each fault
    #[command(after_help = bench::HELP)]
    Bench(bench::Arguments),
    /// Run the election on simulated hosts, with random faults from a seed, and check that its
    /// safety guarantee holds
    #[command(disable_help_flag = true)]
    Simulate {
        #[arg(allow_hyphen_values = true)]
        arguments: Vec<OsString>,
    },
    /// Inject faults of every kind into a cluster of three hosts, in random order; fail if two
    /// hosts ever answered for a VIP at the same time, if clients got no response while the
    /// leader was healthy, or if no host had the VIP at the end
    #[command(after_help = help::CHAOS)]
    Chaos(chaos::Arguments),
    /// Test failovers and rolling upgrades in a cluster that mixes two versions; fail if two hosts
    /// ever answered for the VIP at the same time, if no host had the VIP at the end, if a command
    /// was not carried out, or if an upgrade moved the VIP (about three minutes)
    Mixed(mixed::Arguments),
    /// Suspend and restart the store, destroy the leader's session, and print the outage that
    /// clients saw; fail if a healthy leader ever lost the VIP (about four minutes)
    Silence(silence::Arguments),
    /// Put clusters into healthy and faulty states, read the verdict, and power off a machine; fail
    /// if a verdict is wrong, or a failover takes longer than predicted; then run a week's worth of
    /// routine events (about 20 minutes)
    #[command(after_help = help::VERDICTS)]
    Verdicts(verdicts::Arguments),
    /// Run generated pairs of keepalived.conf under keepalived and, imported, under vip-elector; fail
    /// if they differ in a way that `import` has not reported (about 6 minutes)
    #[command(after_help = help::IMPORTS)]
    Imports(imports::Arguments),
    /// Run elections as fast as possible, and fail if any of these grows: memory,
    /// open files, threads, sessions, services, keys, or the log of an election
    #[command(after_help = soak::HELP)]
    Soak(soak::Arguments),
    /// Run routine operations on many groups and hosts, and fail if they cause too many VIP moves,
    /// outages or requests
    Fleet(fleet::Arguments),
    /// Draw the pictures of the README (about two minutes)
    Pictures(pictures::Arguments),
    /// Download Consul, etcd and the other programs that the tests need, and print their paths
    Fetch,
}

fn main() -> ExitCode {
    let Arguments { command, guest } = Arguments::parse();
    let done = match (guest.kernel(), command) {
        (Some(kernel), _) => {
            let matches = Arguments::command().get_matches();
            guest::run(
                kernel,
                &guest,
                matches.subcommand().map(|(_, arguments)| arguments),
            )
        }
        (None, Some(command)) => run(command),
        (None, None) => Err(anyhow::anyhow!("specify a command or --kernel; see --help")),
    };
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            use std::io::Write;
            let _ = writeln!(std::io::stderr(), "lab: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> anyhow::Result<bool> {
    match command {
        Command::Demo {
            keep,
            store,
            daemon,
        } => demo(keep, store, daemon),
        Command::Bench(arguments) => bench::run(&arguments),
        Command::Simulate { arguments } => simulate(&arguments),
        Command::Chaos(arguments) => chaos(&arguments),
        Command::Mixed(arguments) => mixed(&arguments),
        Command::Silence(arguments) => silence(&arguments),
        Command::Verdicts(arguments) => verdicts(&arguments),
        Command::Imports(arguments) => imports(&arguments),
        Command::Soak(arguments) => soak(&arguments),
        Command::Fleet(arguments) => fleet(&arguments),
        Command::Pictures(arguments) => pictures(&arguments).map(|()| true),
        Command::Fetch => fetch::run(),
    }
}

fn demo(keep: bool, store: Store, daemon: Option<PathBuf>) -> anyhow::Result<bool> {
    let daemon = daemon.map_or_else(|| compile::daemon(compile::Profile::Unoptimised), Ok)?;
    let (sandbox, daemon) = prepare(Some(daemon), store)?;
    demo::run(
        sandbox,
        &daemon,
        store,
        if keep {
            demo::After::Keep
        } else {
            demo::After::Leave
        },
    )
}

/// The simulation is a program of its own, so that no other command has to wait until it is built.
fn simulate(arguments: &[OsString]) -> anyhow::Result<bool> {
    let mut simulation = std::process::Command::new(compile::simulation()?);
    let error = simulation.args(arguments).exec();
    Err(anyhow::Error::new(error).context("cannot start the simulation"))
}

fn chaos(arguments: &chaos::Arguments) -> anyhow::Result<bool> {
    if arguments.patroni {
        return chaos::patroni::run(&daemon(arguments.daemon())?, arguments);
    }
    let results = arguments.open_results()?;
    let (_, daemon) = prepare(arguments.daemon(), arguments.store)?;
    chaos::run(&daemon, arguments, results)
}

fn mixed(arguments: &mixed::Arguments) -> anyhow::Result<bool> {
    let other = arguments.other()?;
    let (_, daemon) = prepare(arguments.daemon(), Store::Consul)?;
    mixed::run(daemon, other)
}

fn silence(arguments: &silence::Arguments) -> anyhow::Result<bool> {
    let (_, daemon) = prepare(arguments.daemon(), arguments.store)?;
    silence::run(arguments, &daemon)
}

fn verdicts(arguments: &verdicts::Arguments) -> anyhow::Result<bool> {
    verdicts::run(arguments, &daemon(arguments.daemon.clone())?)
}

fn imports(arguments: &imports::Arguments) -> anyhow::Result<bool> {
    let (_, daemon) = prepare(arguments.daemon.clone(), Store::Consul)?;
    imports::run(arguments, &daemon)
}

fn soak(arguments: &soak::Arguments) -> anyhow::Result<bool> {
    let (_, daemon) = prepare(arguments.daemon.clone(), Store::Consul)?;
    soak::run(arguments, daemon)
}

fn fleet(arguments: &fleet::Arguments) -> anyhow::Result<bool> {
    let (_, daemon) = prepare(Some(arguments.daemon()?), Store::Consul)?;
    fleet::run(arguments, daemon)
}

fn pictures(arguments: &pictures::Arguments) -> anyhow::Result<()> {
    let daemon = daemon(arguments.daemon())?;
    arguments.draw_demo(&daemon)?;
    let (_, daemon) = prepare(Some(daemon), Store::Consul)?;
    arguments.draw_status(&daemon)
}

/// Builds or finds the programs, and then enters the sandbox. In this order, because the programs
/// need the real machine: its compiler and its network.
fn prepare(daemon: Option<PathBuf>, store: Store) -> anyhow::Result<(Sandbox, PathBuf)> {
    let daemon = self::daemon(daemon)?;
    store.program()?;
    Ok((sandbox::enter()?, daemon))
}

fn daemon(path: Option<PathBuf>) -> anyhow::Result<PathBuf> {
    match path {
        Some(path) => Ok(std::path::absolute(path)?),
        None => compile::daemon(compile::Profile::Development),
    }
}
