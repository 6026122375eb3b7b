//! Driver: checks the flags of `init --update` against the entries that the operator has added to
//! the shared config files, which the `ca` directory does not record.
//!
//! Only the files in the `addresses` directory next to `ca` can be checked here. If the operator
//! keeps them elsewhere, `join` finds the same conflicts in the installed files.

use std::path::PathBuf;
use std::sync::Arc;

use super::change::Change;
use super::site::{ADDRESSES, JoinFile, Site};
use super::{files, system};
use crate::cli::setup::Init;
use crate::config::{self, list_directory};

/// Returns a problem for each new group and each VIP change that collides with an entry. `before`
/// is the site before this `init --update`.
pub(super) fn problems(join: &JoinFile, before: &Site, flags: &Init) -> Vec<String> {
    let mut problems = Vec::new();
    for (path, groups) in shared_files(join, flags) {
        let path = path.display();
        for theirs in &groups {
            let Some(entry) = &theirs.entry else { continue };
            let vips = theirs.addresses();
            let added = join.site.groups_since(before);
            for new in added.flat_map(|group| group.with_entries()) {
                let what = if new.name == *entry {
                    format!("the name {entry}")
                } else if new.trigger_key() == theirs.trigger_key {
                    format!("the trigger key {}", theirs.trigger_key)
                } else if let Some(vip) = new.addresses().find(|vip| vips.contains(vip)) {
                    format!("the VIP {vip}")
                } else {
                    continue;
                };
                problems.push(format!(
                    "the entry {entry} in {path} already has {what}; choose another for the new group"
                ));
            }
            let changes = join.site.changes.iter().skip(before.changes.len());
            let mut changed = changes.flat_map(Change::old_vips);
            let found = changed.find(|vip| vips.contains(vip));
            problems.extend(found.map(|vip| super::change::is_in_entry(vip, entry, &path)));
        }
    }
    problems
}

/// Returns the path and the groups of each valid file in the `addresses` directory next to `ca`.
fn shared_files(join: &JoinFile, flags: &Init) -> Vec<(PathBuf, Vec<Arc<config::Group>>)> {
    let directory = flags.update.as_ref().map(|ca| ca.with_file_name(ADDRESSES));
    let paths = directory.and_then(|directory| list_directory(&directory).ok());
    let read = |path: PathBuf| {
        let name = path.file_name()?.to_str()?.strip_suffix(".yml")?;
        let config = files::load_shared(join, name, &system::read(&path).ok()?)?;
        Some((path, config.groups))
    };
    paths.into_iter().flatten().filter_map(read).collect()
}
