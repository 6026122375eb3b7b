//! Pure: loads the configuration for CLI commands, skipping groups whose files are invalid.

use std::path::Path;

use super::loader::{Mode, load_up_to};
use super::{Config, Flags, Problems, Sources, load};

/// Loads the configuration, but skips invalid files in `--config-dir`, so that one broken file does
/// not stop an operator from managing the other groups. The problems are returned with the
/// configuration.
///
/// Having too many groups is also returned as a problem. No group is skipped for that, since a
/// daemon may still be running any of them.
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
