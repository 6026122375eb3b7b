//! Implements `check-config` and `acl-policy`, which only read the configuration and never contact
//! the store.

use std::ffi::OsString;
use std::path::Path;
use std::time::SystemTime;

use anyhow::Context;
use vip_base::calendar::rfc3339;
use vip_base::file;
use vip_core::election::candidate::GroupRead;
use vip_store::access::Endpoint;
use vip_store::validity::Validity;

use super::load_config;
use crate::cli::{self, Cli, Command};
use crate::config::{self, Config, Flags, KernelLease, Problems, Sources, VipDependency};
use crate::daemon;
use crate::doctor::acl;
use crate::interfaces::has_permanent_copy;
use crate::operate::{self, Settings};
use crate::status::takeover;
use crate::system::unit::{self, DAEMONS, Unit};
use crate::vip::fence;

/// The error of `check-config` for settings that depend on the VIP itself.
#[derive(Debug, thiserror::Error)]
#[error("{}", Vec::from_iter(.0.iter().map(ToString::to_string)).join("\n"))]
pub(super) struct DependsOnVip(Vec<VipDependency>);

/// Returns the output of `check-config` for the configuration named on the command line.
///
/// If none is named, it covers this host's running daemons and all other installed config files. If
/// there are none of those either, it uses the flags in the systemd units.
pub(super) fn description(cli: &Cli, host_name: &str) -> anyhow::Result<String> {
    let is_unnamed = |problems: &Problems| {
        problems.lack_a_file() || cli.follows() && cli.flags.config.is_empty()
    };
    let problems = match load_config::load(cli, host_name) {
        Err(problems) if is_unnamed(&problems) => problems,
        loaded => return describe(cli, &loaded?),
    };
    let (mut texts, mut installed) = (Vec::new(), operate::installed_files());
    let daemons = Settings::of_running(&load_config::arguments(), cli).into_iter();
    for settings in daemons.filter(|_| !operate::names_a_group(cli)) {
        let (cli, environment) = (&settings.cli, |name: &str| settings.environment(name));
        let config =
            settings.with_permissions(|| load(config::load, cli, &environment, host_name))??;
        installed.retain(|file| config.groups.iter().all(|group| group.file != *file));
        texts.push(format!(
            "with the flags of the running daemon:\n{}",
            describe(cli, &config)?
        ));
    }
    for file in installed {
        let mut cli = cli.clone();
        cli.add_files(vec![file.clone()]);
        match load_config::load(&cli, host_name) {
            // This file duplicates another config file, and no systemd service uses it, so skip it.
            // The output for the other file already warns about the duplicate.
            Err(problems)
                if problems.repeated_file().is_some()
                    && !config::has_service(&file, &config::list_directory) => {}
            loaded => texts.push(describe(&cli, &loaded?)?),
        }
    }
    if texts.is_empty() {
        texts = describe_units(host_name)?;
    }
    match texts.is_empty() {
        true => Err(with_service_hint(problems)),
        false => Ok(texts.join("\n")),
    }
}

/// Returns the output of `check-config` for each vip-elector systemd unit whose config files exist.
fn describe_units(host_name: &str) -> anyhow::Result<Vec<String>> {
    let mut texts = Vec::new();
    for unit in unit::show(&DAEMONS).unwrap_or_default() {
        if let Some(cli) = flags_of(&unit, &load_config::arguments())
            && cli
                .flags
                .vip_manager_config
                .iter()
                .all(|file| file.exists())
        {
            let environment = |name: &str| unit.variable(name).map(str::to_owned);
            let origin = format!("with the flags of {}", unit.get("Id"));
            let config = load(config::load, &cli, &environment, host_name);
            let text = describe(&cli, &config.with_context(|| origin.clone())?)?;
            texts.push(format!("{origin}:\n{text}"));
        }
    }
    Ok(texts)
}

/// Parses a systemd unit's flags, followed by the arguments in `typed`. Returns `None` if systemd's
/// output is ambiguous, as with a quoted space or a variable from an environment file.
fn flags_of(unit: &Unit, typed: &[OsString]) -> Option<Cli> {
    let mut words = Vec::new();
    for word in unit.command_line()? {
        match word.strip_prefix('$') {
            Some(name) => words.extend(unit.variable(name)?.split_whitespace()),
            None if word.contains('$') => return None,
            None => words.push(word),
        }
    }
    let words = words.into_iter().map(OsString::from);
    let cli = cli::parse(words.chain(typed.iter().skip(1).cloned())).ok()?;
    (cli.command == Some(Command::CheckConfig)).then_some(cli)
}

/// Loads a configuration with `loader`, using the environment variables of a daemon or systemd
/// unit.
fn load(
    loader: fn(&Flags, &Sources<'_>) -> Result<Config, Problems>,
    cli: &Cli,
    environment: &dyn Fn(&str) -> Option<String>,
    host_name: &str,
) -> Result<Config, Problems> {
    let (read, networks) = (|path: &Path| file::read(path), config::networks());
    loader(
        &cli.flags,
        &load_config::sources(host_name, environment, &read, &networks),
    )
}

/// Formats each setting with its source, followed by the resource limits and the expected failover
/// behaviour.
fn describe(cli: &Cli, config: &Config) -> anyhow::Result<String> {
    refuse_expired_ca(config)?;
    let dependencies = config.vip_dependencies(has_permanent_copy);
    // The daemon starts despite these settings. So do not fail a unit or a package upgrade that runs
    // this check first, which would leave the host without a daemon, or with the old version.
    if !dependencies.is_empty() && !unit::runs_this_process() {
        return Err(DependsOnVip(dependencies).into());
    }
    let mut text = config.describe();
    text.extend(dependencies.iter().map(|one| format!("warning: {one}\n")));
    text.extend(
        port_clashes(cli, config)
            .iter()
            .map(|clash| format!("warning: {clash}\n")),
    );
    if cli.follows() {
        return Ok(text + &describe_kernel_support(config));
    }
    let files = daemon::OpenFiles::of(config);
    text.push_str(&format!(
        "limits: at most {} groups ({} configured) and {} hosts per group\n\
         open files: the daemon needs {}; this shell allows {}\n",
        config::MAX_GROUPS,
        config.groups.len(),
        GroupRead::MAX_CANDIDATES,
        files.needed,
        files.limit
    ));
    if let Some(outlook) = takeover::describe_failover(config) {
        text.push_str(&format!("{outlook}\n"));
    }
    text += &describe_kernel_support(config);
    if let Err(too_few) = files.check() {
        text.push_str(&format!(
            "warning: with the limits of this shell, the daemon would not start: {too_few}\n"
        ));
    }
    Ok(text)
}

/// Returns a warning for each port of `config` that another installed config file uses too. A
/// config file outside `/etc` is not checked, because it may be meant for another host.
fn port_clashes(cli: &Cli, config: &Config) -> Vec<String> {
    let file = config
        .groups
        .first()
        .map(|group| std::path::absolute(&group.file));
    if !matches!(file, Some(Ok(file)) if file.starts_with("/etc")) {
        return Vec::new();
    }
    let (read, networks) = (|path: &Path| file::read(path), config::networks());
    let sources = Sources {
        list: &config::list_directory,
        networks: &networks,
        ..Sources::of_files(&read)
    };
    config::port_clashes(config, &cli.flags, &sources)
}

/// Fails if every certificate in the store's CA file has expired. The daemon itself would still
/// start, and wait for the file to be renewed.
fn refuse_expired_ca(config: &Config) -> anyhow::Result<()> {
    if config.access.endpoints.iter().any(Endpoint::speaks_tls)
        && let Some(Validity { until, .. }) = Validity::of_ca(&config.access.tls)
        && until < SystemTime::now()
    {
        anyhow::bail!(
            "every certificate in the store's CA file has expired (the last at {}); renew the file, or correct this host's clock",
            rfc3339(until)
        );
    }
    Ok(())
}

/// Returns a line that states whether the kernel supports the nftables fence, or an empty string if
/// the configuration does not use the fence.
fn describe_kernel_support(config: &Config) -> String {
    let is_for_replicas = config
        .follow
        .as_ref()
        .is_some_and(|follow| follow.is_for_replicas);
    if !config.manage_vip || config.kernel_lease == KernelLease::Off || is_for_replicas {
        return String::new();
    }
    match fence::check() {
        Some(Ok(())) => "kernel: supports the nftables fence, which blocks the VIP if the daemon dies\n".to_owned(),
        Some(Err(why)) => format!(
            "warning: the nftables fence is unavailable on this host ({why}), so the lock-delay is at least 3s and a failover takes 3.6 s or more. Check that `modprobe nf_tables` works, or use another kernel\n"
        ),
        None => "kernel: run as root to check for nftables support, which a failover in under a second needs\n".to_owned(),
    }
}

/// Returns the output of `acl-policy`. A running daemon's flags are taken into account, because
/// they may require additional rules.
pub(super) fn acl_policy(cli: &Cli, host_name: &str) -> anyhow::Result<String> {
    let settings = Settings::of(&load_config::arguments(), cli.clone())?;
    let environment = |name: &str| settings.environment(name);
    // The token or the user is created from this policy, so the file with its secret may not exist yet.
    let loader = config::load_without_secrets;
    let config =
        settings.with_permissions(|| load(loader, &settings.cli, &environment, host_name))??;
    Ok(acl::policy(&config))
}

/// If the error is that no config file was named, adds a hint with the `check-config` command for
/// this host's systemd service.
fn with_service_hint(problems: Problems) -> anyhow::Error {
    match problems
        .lack_a_file()
        .then(operate::check_config_hint)
        .flatten()
    {
        Some(how) => anyhow::Error::from(problems).context(how),
        None => problems.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(arguments: &str) -> Option<Flags> {
        let unit = Unit(format!(
            "Environment=EMPTY= MANAGE_VIP=--manage-vip\n\
             ExecStart={{ path=/x ; argv[]=/x --vip-manager-config=/v.yml {arguments} ; pid=0 }}"
        ));
        let typed = ["vip-elector", "check-config"].map(OsString::from);
        flags_of(&unit, &typed).map(|cli| cli.flags)
    }

    #[test]
    fn config_check_uses_flags_and_environment_variables_of_systemd_unit() {
        let flags = flags("-ttl 20s $EMPTY $MANAGE_VIP").unwrap();
        assert_eq!(flags.vip_manager_config, [Path::new("/v.yml")]);
        assert_eq!(flags.get("ttl"), Some("20s"));
        assert_eq!(flags.get("manage-vip"), Some("true"));
    }

    #[test]
    fn config_check_ignores_systemd_unit_flags_that_are_ambiguous() {
        for arguments in [
            "$FROM_FILE",
            "--ttl=${TTL}",
            "--health-command=test -e /up",
            "--health-command=ls /up",
        ] {
            assert!(flags(arguments).is_none(), "{arguments}");
        }
    }
}
