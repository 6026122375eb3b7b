//! `check-config` and `acl-policy`: what follows from the typed configuration, without a daemon or a store.

use vip_core::election::candidate::GroupRead;

use super::typed;
use crate::cli::Cli;
use crate::config::{self, Config, Problems};
use crate::daemon;
use crate::doctor::acl;
use crate::operate;
use crate::status::takeover;

/// Describes the configuration that was typed. If none was, describes each installed file by itself, as its service reads it.
pub(super) fn description(cli: &Cli, host_name: &str) -> anyhow::Result<String> {
    let (loaded, installed) = (typed::load(cli, host_name), operate::installed_files());
    let is_unnamed = |problems: &Problems| {
        problems.lack_a_file() || cli.follows() && cli.flags.follow.config.is_empty()
    };
    if installed.is_empty() || !loaded.as_ref().is_err_and(is_unnamed) {
        return Ok(describe(cli, &loaded.map_err(point_to_service)?));
    }
    let mut texts = Vec::new();
    for file in installed {
        let mut cli = cli.clone();
        cli.add_files(vec![file]);
        texts.push(describe(&cli, &typed::load(&cli, host_name)?));
    }
    Ok(texts.join("\n"))
}

/// Returns each value of the configuration with its origin, and what follows from them.
fn describe(cli: &Cli, config: &Config) -> String {
    let mut text = config.describe();
    if cli.follows() {
        return text;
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
    text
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
