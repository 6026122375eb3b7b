//! Applier: the names that a shell completes, as the daemons of this host know them.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::time::Duration;

use super::control::directories;
use super::daemons::running;

/// How long a daemon may take: somebody has pressed the tabulator key.
const COMPLETION_TIMEOUT: Duration = Duration::from_millis(300);

/// Returns the names of `hosts` or `groups`, one on each line. There are none where no daemon runs, where
/// this user may not ask it, and of anything else.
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
