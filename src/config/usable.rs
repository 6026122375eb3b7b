//! Pure: reads the configuration for a command, which can do without the groups whose files have mistakes.

use std::path::Path;

use super::loader::{Mode, load_up_to};
use super::{Config, Flags, Problems, Sources, load};

/// Does the same as [`load`] for a command of an operator: a mistake in the file of one group keeps nobody from
/// working on the others. Leaves out the files of a directory that have problems, and returns these, too.
/// Too many groups are such a problem, but none is left out for it: a daemon may still run any of them.
pub fn load_usable(
    flags: &Flags,
    sources: &Sources<'_>,
) -> Result<(Config, Option<Problems>), Problems> {
    let problems = match load(flags, sources) {
        Ok(config) => return Ok((config, None)),
        Err(problems) => problems,
    };
    let bad = problems.files();
    let list = |directory: &Path| {
        let mut files = (sources.list)(directory)?;
        files.retain(|file| !bad.contains(file));
        Ok(files)
    };
    let usable = Sources {
        list: &list,
        ..*sources
    };
    match load_up_to(usize::MAX, Mode::Strict, flags, &usable) {
        Ok(config) if !config.groups.is_empty() => Ok((config, Some(problems))),
        Ok(_) | Err(_) => Err(problems),
    }
}
