//! Driver: `cargo lab fleet`, which tests routine operations, such as restarts and drains, on many
//! groups and hosts.

mod churn;
mod rest;
mod restart;
mod site;

use std::path::PathBuf;

use self::site::Site;
use crate::support::compile::{self, Profile};
use crate::support::logs;

/// The arguments of `cargo lab fleet`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Needs two idle cores. After a failure, the logs are in target/fleet.")]
pub(super) struct Arguments {
    #[command(subcommand)]
    work: Work,
    /// How many hosts [default: 10 for restart, else 5]
    #[arg(long, global = true, value_name = "N", value_parser = clap::value_parser!(u8).range(3..=100))]
    hosts: Option<u8>,
    /// How many groups [default: 100 for restart, else 200]
    #[arg(long, global = true, value_name = "N", value_parser = clap::value_parser!(u16).range(2..=10_000))]
    groups: Option<u16>,
    /// Seed for the random choices
    #[arg(long, global = true, default_value_t = 1)]
    seed: u64,
    /// Run this executable instead of building a release of the daemon
    #[arg(long, global = true, value_name = "PATH")]
    daemon: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, clap::Subcommand)]
enum Work {
    /// Restart one host after the other; fail if a VIP moves more than 1.5 times on average, or
    /// is on no host for as long as a failover takes
    Restart,
    /// Start, stop, drain, reload and switch over at random; fail if a VIP is on no host for more
    /// than 10 s, or if memory, open files, sessions or keys grow
    Churn {
        /// For how many minutes, after a warm-up in which each VIP leaves each host 16 times
        #[arg(long, value_name = "M", default_value_t = 10)]
        minutes: u64,
    },
    /// Count the requests at rest before and after switchovers and changes of single groups; fail if
    /// they have grown by more than one a second for each host
    Rest,
}

impl Arguments {
    /// Builds or finds the daemon.
    pub(super) fn daemon(&self) -> anyhow::Result<PathBuf> {
        let release = || compile::daemon(Profile::Release);
        self.daemon.clone().map_or_else(release, Ok)
    }
}

/// Runs the selected test. Returns whether it stayed within its limits, and no VIP was ever on two
/// hosts.
pub(super) fn run(arguments: &Arguments, daemon: PathBuf) -> anyhow::Result<bool> {
    let (hosts, groups) = match arguments.work {
        Work::Restart => (10, 100),
        Work::Churn { .. } | Work::Rest => (5, 200),
    };
    let hosts = arguments.hosts.unwrap_or(hosts);
    let groups = arguments.groups.unwrap_or(groups);
    let mut site = Site::start(daemon, hosts, groups, arguments.seed)?;
    let done = site.spread().and_then(|()| match arguments.work {
        Work::Restart => restart::run(&mut site),
        Work::Churn { minutes } => churn::run(&mut site, minutes),
        Work::Rest => rest::run(&mut site),
    });
    let good = site.judge_overlap()? && matches!(done, Ok(true));
    if !good {
        let kept = logs::keep(&site.cluster, "fleet")?;
        site.screen.plain(&format!("logs: {}", kept.display()));
    }
    done.map(|_| good)
}
