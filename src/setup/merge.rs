//! Pure: puts several imported groups into one config file, so that one daemon runs them all.

use super::group::Group;
use crate::config::{self, Flags, Problem, Sources};

/// Returns the first of `groups`, with the others as its entries.
///
/// Returns `None` if the groups need separate daemons. That is so if only some of them need root,
/// or if they are invalid together, as when two have the same IP address on different interfaces.
pub(super) fn into_one_file(groups: &[Group]) -> Option<Group> {
    let (top, others) = groups.split_first()?;
    if others
        .iter()
        .any(|other| other.runs_as_root != top.runs_as_root)
    {
        return None;
    }
    let mut merged = top.clone();
    for mut entry in others.iter().cloned() {
        // `reclaim-after` is the only inherited option that an imported group may lack.
        if top.option(RECLAIM_AFTER).is_some() && entry.option(RECLAIM_AFTER).is_none() {
            let never = (RECLAIM_AFTER.to_owned(), "never".into());
            entry.options.push(never);
        }
        merged.warnings.append(&mut entry.warnings);
        merged.entries.push(entry);
    }
    (others.is_empty() || config_problems(&merged).is_empty()).then_some(merged)
}

/// Returns the errors that `check-config` would report for `group`, assuming that its interfaces
/// exist.
pub(super) fn config_problems(group: &Group) -> Vec<String> {
    let file = group.file(&[("dcs-type", "consul".into())], &[]);
    let read = |_: &std::path::Path| Ok(file.clone().into());
    let loaded = config::load(&Flags::for_file("/vip.yml"), &Sources::of_files(&read));
    let problems = loaded.err().into_iter().flat_map(|problems| problems.0);
    problems.map(Problem::without_origin).collect()
}

const RECLAIM_AFTER: &str = "reclaim-after";
