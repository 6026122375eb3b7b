//! Pure: the limits of a short lease, of which only the number of groups is left.

use crate::config::MOST_PROMPT_GROUPS;

pub const fn most_quick_hosts(_groups: usize) -> usize {
    usize::MAX
}

pub fn quick_limit(groups: usize) -> Option<String> {
    (groups > MOST_PROMPT_GROUPS).then(|| format!("{MOST_PROMPT_GROUPS} groups"))
}
