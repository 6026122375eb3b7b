//! `check-config` and `acl-policy`: what follows from the typed configuration, without a daemon or a store.

use vip_core::election::candidate::GroupRead;

use super::typed;
use crate::cli::Cli;
use crate::config::{self, Problems};
use crate::daemon;
use crate::doctor::acl;
use crate::operate;
use crate::status::takeover;

/// Returns each value of the configuration with its origin, and what follows from them.
pub(super) fn description(cli: &Cli, host_name: &str) -> anyhow::Result<String> {
    let config = &typed::load(cli, host_name).map_err(point_to_service)?;
    let mut text = config.describe();
    if cli.follows() {
        return Ok(text);
    }
    let files = daemon::OpenFiles::of(config);
    text.push_str(&format!(
        "limits: {} of {} groups, {} of this shell's {} open files, up to {} hosts in a group\n",
        config.groups.len(),
        config::MOST_GROUPS,
        files.needed,
        files.limit,
        GroupRead::MAX_CANDIDATES
    ));
    if let Some(outlook) = takeover::outlook(config) {
        text.push_str(&format!("{outlook}\n"));
    }
    if let Err(too_few) = files.check() {
        text.push_str(&format!(
            "warning: with the limits of this shell, the daemon would not start: {too_few}\n"
        ));
    }
    Ok(text)
}

/// Returns the policy for the daemon's token.
pub(super) fn acl_policy(cli: &Cli, host_name: &str) -> Result<String, Problems> {
    // The token or the user is created from this policy, so the file with its secret may not exist yet.
    let config = typed::load_by(config::load_without_secrets, cli, host_name)?;
    Ok(acl::policy(&config))
}

/// Adds which flags the service of this host has, if no file is named.
fn point_to_service(problems: Problems) -> anyhow::Error {
    match problems.lack_a_file().then(operate::how_to_check).flatten() {
        Some(how) => anyhow::Error::from(problems).context(how),
        None => problems.into(),
    }
}
