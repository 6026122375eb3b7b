//! `retire --ip` and `resume --ip`: finds the group that is meant, among those that were typed or run on this host.

use std::net::IpAddr;
use std::process::ExitCode;

use super::target::{self, Purpose};
use super::typed;
use crate::cli::{Cli, Command};
use crate::config::options::IP;
use crate::operate::{self, Settings};

pub(super) fn run(cli: &Cli, address: IpAddr, host_name: &str) -> anyhow::Result<ExitCode> {
    let mut each = Settings::of_each(&typed::arguments(), cli)?;
    if each.is_empty() {
        each.push(Settings::of(&typed::arguments(), cli.clone())?);
    }
    let removes = cli.command == Some(Command::Retire);
    let is_named = operate::names_a_group(cli) || cli.daemon.is_some();
    let mut is_known = false;
    // A follower takes no orders.
    for mut settings in each.into_iter().filter(|it| !it.cli.follows()) {
        // Here the flag does not describe the group.
        settings.cli.flags.set(IP.name, None);
        let target = target::find(&settings, Purpose::Operate, host_name)??;
        let groups = &target.config.groups;
        is_known |= operate::mark(&target.store?, groups, address, removes, is_named)?;
    }
    if !is_known {
        let why = format!(
            "nothing has changed: no group here has had {address}; if its daemon does not run here, name its file with --config"
        );
        return Err(operate::Error::NoSuchGroup(why).into());
    }
    Ok(ExitCode::SUCCESS)
}
