//! Applier: `doctor`'s checks of the configuration. They report errors and warnings in the config
//! files, and whether the running daemon has refused a reload.

use std::collections::BTreeSet;

use vip_store::access::Endpoint;

use super::report::{Findings, Subject};
use crate::config::{Config, Problems, WarningKind};
use crate::daemon::OpenFiles;
use crate::interfaces::has_permanent_copy;
use crate::operate::{MAX_LISTED_GROUPS, listed};
use crate::status::GroupReport;

/// Adds findings for the configuration's warnings, and for `mistakes`, the errors in config files
/// that could not be loaded. `rejected` is the configuration that the daemon has refused to reload.
pub(super) fn evaluate(
    config: &Config,
    mistakes: Option<&Problems>,
    rejected: Option<&Config>,
    daemon: Option<&GroupReport>,
    findings: &mut Findings,
) {
    // Report a refused reload only if the config files are valid. Otherwise its reason would just
    // repeat the file errors that are reported below.
    if mistakes.is_none() {
        evaluate_reload(config, rejected, daemon, findings);
    }
    for mistake in mistakes
        .map(Problems::to_string)
        .unwrap_or_default()
        .lines()
    {
        findings.problem(
            Subject::Configuration,
            mistake,
            "fix the file, then reload the daemon. Until then, a running daemon keeps its old settings, \
             a stopped one cannot start, and doctor cannot check the new settings",
        );
    }
    let dependencies = config.vip_dependencies(has_permanent_copy);
    for setting in &dependencies {
        findings.problem(Subject::Configuration, setting.what(), setting.remedy());
    }
    // Monitoring needs a status port on the network, and `doctor` cannot see whether a firewall
    // protects the port. The log and `check-config` still warn about it.
    let own = config.warnings.iter();
    let own = own.filter(|warning| warning.kind != WarningKind::ListensOnNetwork);
    let of_directory = config.directory_warnings.iter().map(ToString::to_string);
    let warnings = Vec::from_iter(own.map(ToString::to_string).chain(of_directory));
    if warnings.is_empty() && dependencies.is_empty() && mistakes.is_none() {
        findings.ok(Subject::Configuration, "the configuration is valid");
    }
    for warning in warnings {
        findings.warning(
            Subject::Configuration,
            warning,
            "run `vip-elector check-config --config=FILE` to see where each value comes from",
        );
    }
    // This checks the open-file limit of the current shell. A systemd unit has its own limit, which
    // is unknown here.
    if let (None, Err(too_few)) = (daemon, OpenFiles::of(config).check()) {
        findings.warning(
            Subject::OpenFiles,
            format!("the daemon would not start with this shell's limits: {too_few}"),
            "under systemd, check the unit's limit instead: systemctl show --property=LimitNOFILE UNIT",
        );
    }
    if dependencies.is_empty() {
        evaluate_endpoints(config, findings);
    }
}

/// Reports that the daemon refused its last reload, and lists the settings that differ between the
/// `active` and the `rejected` configuration.
fn evaluate_reload(
    active: &Config,
    rejected: Option<&Config>,
    daemon: Option<&GroupReport>,
    findings: &mut Findings,
) {
    let Some(refused) = daemon.and_then(|daemon| daemon.refused_reload.as_ref()) else {
        return;
    };
    let mut what = format!("the daemon rejected the last reload: {}", refused.why);
    let (active, rejected) = (settings(active), settings(rejected.unwrap_or(active)));
    for (word, has, lacks) in [
        ("with", &active, &rejected),
        ("without", &rejected, &active),
    ] {
        let differing = Vec::from_iter(has.difference(lacks).map(String::as_str));
        if !differing.is_empty() {
            what += &format!(
                "; it still runs {word} {}",
                listed(&differing, MAX_LISTED_GROUPS)
            );
        }
    }
    findings.problem(
        Subject::Configuration,
        what,
        "fix the configuration, then reload or restart the daemon. Until then, the old settings stay active, and doctor checks them unless you pass --config",
    );
}

/// Returns each setting as `check-config` prints it, without the comment that names its source.
fn settings(config: &Config) -> BTreeSet<String> {
    let described = config.describe();
    let settings = described
        .lines()
        .filter_map(|line| line.rsplit_once("  # "));
    settings
        .map(|(setting, _)| format!("`{}`", setting.trim()))
        .collect()
}

/// Warns if a store endpoint is one of the configured VIPs. When the leader fails, that endpoint
/// becomes unreachable and cannot be used to elect a new leader.
fn evaluate_endpoints(config: &Config, findings: &mut Findings) {
    let mut elected = BTreeSet::new();
    for group in &config.groups {
        elected.extend(group.vips.iter().map(|vip| vip.address));
        elected.extend(&group.unmanaged);
    }
    let endpoints = config.access.endpoints.iter().filter_map(Endpoint::ip);
    for address in endpoints.filter(|address| elected.contains(address)) {
        let store = super::store_title(config.store);
        findings.warning(
            config.store.into(),
            format!("the {store} endpoint {address} is a VIP, so it becomes unreachable just when a failover needs it"),
            "use the hosts' own IP addresses in dcs-endpoints",
        );
    }
}
