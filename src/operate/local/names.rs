//! Applier: provides host and group names for shell completion, by querying the local daemons.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::time::Duration;

use super::control::directories;
use super::daemons::running;

/// The timeout for querying a daemon. It is short because the user is waiting for tab completion.
const COMPLETION_TIMEOUT: Duration = Duration::from_millis(300);

/// Returns the known host or group names, one per line, if `what` is `hosts` or `groups`. Returns
/// an empty string for any other argument, or if no daemon can be queried.
pub fn known_names(what: &OsStr) -> String {
    let daemons = running(&directories()).seen;
    let reports = daemons
        .iter()
        .flat_map(|daemon| daemon.reports(COMPLETION_TIMEOUT));
    let names: BTreeSet<String> = match what.to_str() {
        Some("hosts") => reports.flat_map(|report| report.hosts).collect(),
        Some("groups") => reports.map(|report| report.group).collect(),
        Some(_) | None => BTreeSet::new(),
    };
    let is_one_line = |name: &String| !name.contains(char::is_control);
    names
        .into_iter()
        .filter(is_one_line)
        .map(|name| name + "\n")
        .collect()
}
