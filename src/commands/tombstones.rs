//! Entry point of `retire --ip` and `resume --ip`: collects the groups that the VIP may belong to,
//! from the command line or from this host's daemons.

use std::net::IpAddr;
use std::process::ExitCode;

use super::load_config;
use super::target::{self, Purpose};
use crate::cli::{Cli, Command};
use crate::config::options::IP;
use crate::operate::{self, Settings};

pub(super) fn run(cli: &Cli, address: IpAddr, host_name: &str) -> anyhow::Result<ExitCode> {
    let mut targets = Vec::new();
    let all = Settings::of_all(&load_config::arguments(), cli)?;
    // Skip daemons in Patroni mode, which do not support these commands.
    for mut settings in all.into_iter().filter(|settings| !settings.cli.follows()) {
        // For these commands, `--ip` names the VIP to act on, so it must not override the group's
        // configuration.
        settings.cli.flags.set(IP.name, None);
        let target = target::find(&settings, Purpose::Operate, host_name)??;
        targets.push((target.store?, target.config));
    }
    let is_retire = cli.command == Some(Command::Retire);
    let is_named = operate::names_a_group(cli) || cli.daemon.is_some();
    operate::set_tombstone(&targets, address, is_retire, is_named)?;
    Ok(ExitCode::SUCCESS)
}
