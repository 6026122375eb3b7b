//! Pure: determines the groups that a command operates on. These are the groups in the config
//! files, plus any that the local daemon still runs although their files are now invalid or
//! deleted.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::config::{Config, Group, Problems, Session};
use crate::operate::pick::listed;
use crate::operate::{MAX_LISTED_GROUPS, text};
use crate::status::GroupReport;

/// The maximum number of config file errors that a warning quotes.
const SHOWN_PROBLEMS: usize = 3;

/// The groups that a command operates on.
pub(crate) struct ActiveGroups {
    pub(crate) groups: Vec<Arc<Group>>,
    /// The number of invalid config files whose groups are therefore absent from `groups`.
    pub(crate) missing: usize,
    /// A warning for the operator if `groups` differs from what the config files specify.
    pub(crate) warning: Option<String>,
}

/// Merges the groups in `config` with those that the local daemon is running.
///
/// - `config_errors` lists the errors in config files that were skipped when `config` was loaded.
/// - `reports` holds the daemon's status reports, by trigger key.
/// - `has_daemon` is true if `config` was loaded with that daemon's settings.
pub(crate) fn groups(
    config: &Config,
    config_errors: Option<&Problems>,
    mut reports: BTreeMap<String, GroupReport>,
    has_daemon: bool,
) -> ActiveGroups {
    let groups = config.groups.iter();
    let mut groups: Vec<Arc<Group>> = groups
        .map(|group| match reports.remove(group.name()) {
            // If the running daemon uses another name (trigger value) for this host than we derived
            // from the file, use the daemon's. The name can depend on the daemon's flags, and on
            // the host name at its startup.
            Some(report) if report.value != group.trigger_value => Arc::new(Group {
                trigger_value: report.value,
                ..Group::clone(group)
            }),
            Some(_) | None => Arc::clone(group),
        })
        .collect();
    let files = config_errors.map_or(0, |problems| problems.files().len());
    if let Some(known) = groups.first().cloned().filter(|_| has_daemon || files > 0) {
        let others = reports.into_values();
        groups.extend(others.map(|report| Arc::new(running(report, &known, config))));
    }
    let added = groups.len() - config.groups.len();
    let missing = files.saturating_sub(added);
    let warning = match config_errors {
        Some(config_errors) => Some(config_error_warning(config_errors, missing)),
        None => remark(config, &groups),
    };
    ActiveGroups {
        groups,
        missing,
        warning,
    }
}

/// Builds a `Group` from the daemon's report, for a group without a usable config file. Settings
/// that the report lacks are copied from `other`.
fn running(report: GroupReport, other: &Group, config: &Config) -> Group {
    let addresses = report.addresses.iter().map(|one| one.address);
    let is_common =
        (config.groups.iter()).all(|group| group.session.check_id == other.session.check_id);
    Group {
        entry: None,
        unmanaged: addresses.collect(),
        trigger_key: report.group,
        trigger_value: report.value,
        session: Session {
            check_id: other.session.check_id.clone().filter(|_| is_common),
            ..other.session.clone()
        },
        ..other.clone()
    }
}

/// Returns a warning if there are no groups, or if the daemon runs groups that have no config file.
fn remark(config: &Config, groups: &[Arc<Group>]) -> Option<String> {
    if groups.is_empty() {
        return Some(
            "no group is configured: --config-dir contains no *.yml or *.yaml file".to_owned(),
        );
    }
    let others = groups.iter().skip(config.groups.len());
    let others: Vec<&str> = others.map(|group| group.name()).collect();
    (!others.is_empty()).then(|| {
        let (count, names) = (
            text::groups(others.len()),
            listed(&others, MAX_LISTED_GROUPS),
        );
        format!(
            "the daemon keeps running {count} without a config file until you reload it: {names}"
        )
    })
}

/// Formats the warning about invalid config files. `missing` is the number of groups that are
/// skipped because of them.
pub(crate) fn config_error_warning(config_errors: &Problems, missing: usize) -> String {
    let what = match missing {
        0 => "the configuration has errors, so the daemon keeps using what it has read before"
            .to_owned(),
        missing => format!(
            "skipped {} because of config errors; a running daemon keeps using what it has read before",
            text::groups(missing)
        ),
    };
    let all = config_errors.to_string();
    let lines: Vec<&str> = all.lines().take(SHOWN_PROBLEMS).collect();
    let more = match config_errors.0.len() - lines.len() {
        0 => String::new(),
        more => format!("\nand {more} more; run `vip-elector check-config` to list all errors"),
    };
    format!("{what}:\n{}{more}", lines.join("\n"))
}
