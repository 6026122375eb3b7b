//! Pure: the groups that a command works on: those of the files, as this host's daemon runs them, and those that it
//! still runs although their files have mistakes by now, or are gone.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::config::{Config, Group, Problems, Session};
use crate::operate::pick::listed;
use crate::operate::{NAMED, text};
use crate::status::GroupReport;

/// How many problems are shown of files with mistakes.
const SHOWN_PROBLEMS: usize = 3;

/// The groups of a command.
pub(crate) struct GroupsInForce {
    pub(crate) groups: Vec<Arc<Group>>,
    /// How many files have mistakes and describe none of these groups.
    pub(crate) missing: usize,
    /// How these groups differ from the files, for the operator.
    pub(crate) warning: Option<String>,
}

/// Returns the groups of a configuration that could be read except for the files with these problems. `reports`
/// is what this host's daemon says about all its groups, by trigger key, and `has_daemon` whether the
/// configuration is that daemon's.
pub(crate) fn groups(
    config: &Config,
    mistakes: Option<&Problems>,
    mut reports: BTreeMap<String, GroupReport>,
    has_daemon: bool,
) -> GroupsInForce {
    let groups = config.groups.iter();
    let mut groups: Vec<Arc<Group>> = groups
        .map(|group| match reports.remove(group.name()) {
            // The name depends on flags that a command may not have, and on the name that the host had.
            Some(report) if report.value != group.trigger_value => Arc::new(Group {
                trigger_value: report.value,
                ..Group::clone(group)
            }),
            Some(_) | None => Arc::clone(group),
        })
        .collect();
    let files = mistakes.map_or(0, |problems| problems.files().len());
    if let Some(known) = groups.first().cloned().filter(|_| has_daemon || files > 0) {
        let others = reports.into_values();
        groups.extend(others.map(|report| Arc::new(running(report, &known, config))));
    }
    let added = groups.len() - config.groups.len();
    let missing = files.saturating_sub(added);
    let warning = match mistakes {
        Some(mistakes) => Some(words(mistakes, missing)),
        None => remark(config, &groups),
    };
    GroupsInForce {
        groups,
        missing,
        warning,
    }
}

/// Returns a group that the daemon runs. What it does not report is taken from another group.
fn running(report: GroupReport, other: &Group, config: &Config) -> Group {
    let addresses = report.addresses.iter().map(|one| one.address);
    Group {
        unmanaged: addresses.collect(),
        trigger_key: report.group,
        trigger_value: report.value,
        session: Session {
            check_id: config.common_check().map(str::to_owned),
            ..other.session.clone()
        },
        ..other.clone()
    }
}

/// Returns what to say if there is no group, or if the daemon runs groups that have no file.
fn remark(config: &Config, groups: &[Arc<Group>]) -> Option<String> {
    if groups.is_empty() {
        return Some(
            "there is no group: the folder of --config-dir has no *.yml or *.yaml".to_owned(),
        );
    }
    let others = groups.iter().skip(config.groups.len());
    let others: Vec<&str> = others.map(|group| group.name()).collect();
    (!others.is_empty()).then(|| {
        let (count, names) = (text::groups(others.len()), listed(&others, NAMED));
        format!("until it is reloaded, the daemon runs {count} without a file: {names}")
    })
}

/// Returns what to say of files with these problems.
pub(crate) fn words(mistakes: &Problems, missing: usize) -> String {
    let what = match missing {
        0 => "there are mistakes in files, and the daemon goes on with what it has read before"
            .to_owned(),
        missing => format!(
            "left out {}, whose files have mistakes; a daemon that runs goes on with what it has read before",
            text::groups(missing)
        ),
    };
    let all = mistakes.to_string();
    let lines: Vec<&str> = all.lines().take(SHOWN_PROBLEMS).collect();
    let more = match mistakes.0.len() - lines.len() {
        0 => String::new(),
        more => format!("\nand {more} more, which vip-elector check-config lists"),
    };
    format!("{what}:\n{}{more}", lines.join("\n"))
}
