//! The commands that set up machines without an existing Consul or etcd. `init` generates a file
//! for each machine, and `join` uses it to install a private etcd and the daemon's configuration.
//! `import` converts a keepalived configuration. The daemon itself does not use this module.

mod certificates;
mod change;
mod checks;
mod compare;
mod edit;
mod etcd;
mod etcd_stop;
mod files;
mod group;
mod init;
mod init_changes;
mod init_entries;
mod init_groups;
mod init_steps;
mod join;
mod keepalived;
mod leave;
mod member;
mod member_preflight;
mod membership;
mod merge;
mod new_address;
mod outdated;
mod permissions;
mod progress;
mod removed_hosts;
mod renumber;
mod repair;
mod retry;
mod services;
mod shared;
mod site;
mod steps;
mod system;
mod takeover;
mod tombstones;
mod verdict;
mod vip_changes;

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::process::ExitCode;

use anyhow::Context;
use vip_store::text::printable;

pub use self::keepalived::import_bytes;
use crate::cli::setup::Setup;
use crate::cli::{Cli, output};
use crate::config::capped;

/// Runs the command if it is a setup command, such as `init` or `join`; otherwise returns `None`.
pub fn run(cli: &Cli) -> Option<ExitCode> {
    Some(match execute(cli.setup.clone()?) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(io::stderr(), "vip-elector: {error:#}");
            ExitCode::FAILURE
        }
    })
}

fn execute(command: Setup) -> anyhow::Result<()> {
    crate::process::privileges::conceal_memory()?;
    crate::daemon::unblock_hangup()?;
    let runtime = || {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
    };
    match command {
        Setup::Init(flags) => init::run(&flags),
        Setup::Join(flags) => match &flags.file {
            Some(file) => runtime()?.block_on(join::run(file, &flags)),
            None => runtime()?.block_on(repair::run()),
        },
        Setup::Leave { force } => runtime()?.block_on(leave::run(force)),
        Setup::BeforeEtcdStops => {
            runtime()?.block_on(etcd_stop::run());
            Ok(())
        }
        Setup::Announce { addresses } => runtime()?
            .block_on(crate::vip::manual::announce(&addresses))
            .map_err(anyhow::Error::msg),
        Setup::Import { file, name } => {
            let import = keepalived::import(&file)?;
            output::print(&import.text(name.as_deref())?).context("printing the result")?;
            // Also warn on stderr, because stdout is often redirected straight into a file.
            if import.notes.iter().any(|note| note.difference.is_some()) {
                let _ = writeln!(
                    io::stderr(),
                    "vip-elector: some settings behave differently than in keepalived; read the comments at the top of the output"
                );
            }
            if let Some(note) = import.note_on_commands() {
                let _ = writeln!(io::stderr(), "vip-elector: {note}");
            }
            Ok(())
        }
    }
}

/// Prints a line to stdout. Write errors are ignored, so that a closed pipe does not abort the
/// setup halfway.
fn print_line(line: impl std::fmt::Display) {
    let _ = output::print(&format!("{line}\n"));
}

/// Appends advice to fix the error and rerun the command, for a command that failed partway
/// through.
fn with_rerun_advice(error: anyhow::Error) -> anyhow::Error {
    anyhow::anyhow!("{error:#}\nfix the problem, then rerun the same command")
}

/// Returns an error that lists all `problems` without duplicates, or `Ok` if there are none.
fn refuse(problems: &[String]) -> anyhow::Result<()> {
    let mut seen = BTreeSet::new();
    let lines = problems.iter().map(|problem| printable(problem));
    let lines = capped(lines.filter(|line| seen.insert(line.clone())));
    anyhow::ensure!(
        lines.is_empty(),
        "nothing was changed:\n  - {}",
        lines.join("\n  - ")
    );
    Ok(())
}
