//! `check-config` and `acl-policy`: what follows from a configuration, without a store.

use std::path::Path;
use std::time::SystemTime;

use vip_base::calendar::rfc3339;
use vip_base::file;
use vip_core::election::candidate::GroupRead;
use vip_store::access::Endpoint;
use vip_store::validity::Validity;

use super::typed;
use crate::cli::Cli;
use crate::config::{self, Config, KernelLease, Problems};
use crate::daemon;
use crate::doctor::acl;
use crate::operate::{self, Settings};
use crate::status::takeover;
use crate::vip::fence;

/// Describes the configuration that was typed. If none was, describes each installed file by itself, as its service reads it.
pub(super) fn description(cli: &Cli, host_name: &str) -> anyhow::Result<String> {
    let (loaded, installed) = (typed::load(cli, host_name), operate::installed_files());
    let is_unnamed = |problems: &Problems| {
        problems.lack_a_file() || cli.follows() && cli.flags.config.is_empty()
    };
    if installed.is_empty() || !loaded.as_ref().is_err_and(is_unnamed) {
        return describe(cli, &loaded.map_err(point_to_service)?);
    }
    let mut texts = Vec::new();
    for file in installed {
        let mut cli = cli.clone();
        cli.add_files(vec![file.clone()]);
        match typed::load(&cli, host_name) {
            // The file that has a service warns of such a copy.
            Err(it)
                if it.repeated_file().is_some()
                    && !config::has_service(&file, &config::list_directory) => {}
            loaded => texts.push(describe(&cli, &loaded?)?),
        }
    }
    Ok(texts.join("\n"))
}

/// Returns each value of the configuration with its origin, and what follows from them.
fn describe(cli: &Cli, config: &Config) -> anyhow::Result<String> {
    refuse_expired_ca(config)?;
    let mut text = config.describe();
    if cli.follows() {
        return Ok(text + &of_kernel(config));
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
    text += &of_kernel(config);
    if let Err(too_few) = files.check() {
        text.push_str(&format!(
            "warning: with the limits of this shell, the daemon would not start: {too_few}\n"
        ));
    }
    Ok(text)
}

/// Fails if no server of the store could be trusted. The daemon starts all the same, and waits for a renewed file.
fn refuse_expired_ca(config: &Config) -> anyhow::Result<()> {
    if config.access.endpoints.iter().any(Endpoint::speaks_tls)
        && let Some(Validity { until, .. }) = Validity::of_ca(&config.access.tls)
        && until < SystemTime::now()
    {
        anyhow::bail!(
            "cannot trust the store: every certificate in its CA file has expired, the last at {}; renew the file, or set this host's clock right",
            rfc3339(until)
        );
    }
    Ok(())
}

/// Returns the line that says whether this host has the fence, or nothing if it needs none.
fn of_kernel(config: &Config) -> String {
    let is_for_replicas = config
        .follow
        .as_ref()
        .is_some_and(|follow| follow.is_for_replicas);
    if !config.manage_vip || config.kernel_lease == KernelLease::Off || is_for_replicas {
        return String::new();
    }
    match fence::check() {
        Some(Ok(())) => "kernel: it can mute the address of a leader that has died\n".to_owned(),
        Some(Err(why)) => format!(
            "warning: this host cannot mute an address ({why}), so its lock-delay is at least 3s, \
             and a failover takes 3.6 s or more. See whether `modprobe nf_tables` works, or use \
             another kernel\n"
        ),
        None => "kernel: not checked without root; a takeover in under a second needs one that can mute an address\n".to_owned(),
    }
}

/// Returns the policy for the daemon's token. A running daemon may have flags that need rules, too.
pub(super) fn acl_policy(cli: &Cli, host_name: &str) -> anyhow::Result<String> {
    let settings = Settings::of(&typed::arguments(), cli.clone())?;
    let (read, networks) = (|path: &Path| file::read(path), config::networks());
    let environment = |name: &str| settings.environment(name);
    let sources = typed::sources(host_name, &environment, &read, &networks);
    // The token or the user is created from this policy, so the file with its secret may not exist yet.
    let config =
        settings.reading(|| config::load_without_secrets(&settings.cli.flags, &sources))??;
    Ok(acl::policy(&config))
}

/// Adds which flags the service of this host has, if no file is named.
fn point_to_service(problems: Problems) -> anyhow::Error {
    match problems.lack_a_file().then(operate::how_to_check).flatten() {
        Some(how) => anyhow::Error::from(problems).context(how),
        None => problems.into(),
    }
}
