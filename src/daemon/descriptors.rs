//! Applier: checks and raises this process's open file limit.
//!
//! A process that runs out of file descriptors cannot connect to the store, and a leader then loses
//! its VIP. So a configuration that might exceed the limit is refused.

use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit, setrlimit};
use thiserror::Error;
use tracing::debug;

use crate::config::Config;

/// The file descriptors needed regardless of the number of groups: up to 64 for store connections
/// while a reload replaces them, up to 64 for status clients, and 30 for the kernel, the log and
/// the peers. The rest is headroom for files that are open only briefly.
const FDS_PER_PROCESS: usize = 192;

/// The file descriptors needed per group: one for its lock file.
const FDS_PER_GROUP: usize = 1;

/// The file descriptors needed per running hook: one for its output and one for its process. All
/// groups may run a hook at once.
const FDS_PER_HOOK: usize = 2;

/// The extra file descriptors per hook with `--keep-privileges`, which gives each hook a guard
/// process: one for the guard's input and one for the process.
const FDS_PER_GUARD: usize = 2;

/// The file descriptors needed per running health check, in the worst case: a command with a guard
/// process. [`FDS_PER_PROCESS`] has room for [`SPARE_CHECKS`] checks.
const FDS_PER_CHECK: usize = FDS_PER_HOOK + FDS_PER_GUARD;
const SPARE_CHECKS: usize = 8;

/// The number of file descriptors that a configuration needs, and the process's limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OpenFiles {
    groups: usize,
    /// The maximum number of files that may be open at the same time.
    pub needed: usize,
    /// The hard limit of `RLIMIT_NOFILE`.
    pub limit: u64,
}

/// The open file limit is too low for a configuration.
#[derive(Debug, Error)]
#[error(
    "{groups} groups need up to {needed} open files, but the limit is {limit}; set \
     LimitNOFILE={needed} in the unit, or raise the hard limit of `ulimit -n`, then restart",
    groups = .0.groups,
    needed = .0.needed,
    limit = .0.limit
)]
pub(crate) struct TooFewFiles(OpenFiles);

/// Raises the soft open file limit to the hard limit, as systemd.exec(5) recommends for programs
/// that can handle many descriptors.
pub(super) fn raise() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE).and_then(|(soft, hard)| {
        if soft < hard {
            setrlimit(Resource::RLIMIT_NOFILE, hard, hard)?;
        }
        Ok((soft, hard))
    });
    match raised {
        Ok((from, to)) => debug!(from, to, "raised the open file limit"),
        Err(error) => debug!(%error, "cannot raise the open file limit"),
    }
}

impl OpenFiles {
    /// Computes how many file descriptors `config` needs, and reads this process's hard limit.
    pub(crate) fn of(config: &Config) -> Self {
        let limit = getrlimit(Resource::RLIMIT_NOFILE).map_or(RLIM_INFINITY, |(_, hard)| hard);
        let mut files = Self::new(config.groups.len(), config.has_hooks(), limit);
        if config.has_hooks() && config.keeps_privileges {
            files.needed += files.groups * FDS_PER_GUARD;
        }
        // A hook that a move waits for always has a guard, and may run alongside an `on-*` hook.
        let waiting = config
            .groups
            .iter()
            .filter(|group| group.hooks.delay_moves());
        files.needed += waiting.count() * (FDS_PER_HOOK + FDS_PER_GUARD);
        files.needed += config.checks().len().saturating_sub(SPARE_CHECKS) * FDS_PER_CHECK;
        files
    }

    fn new(groups: usize, has_hooks: bool, limit: u64) -> Self {
        let of_a_group = FDS_PER_GROUP + if has_hooks { FDS_PER_HOOK } else { 0 };
        Self {
            groups,
            needed: FDS_PER_PROCESS + groups * of_a_group,
            limit,
        }
    }

    /// Checks that the open file limit covers the needed descriptors.
    ///
    /// # Errors
    ///
    /// Fails if the hard limit is too low.
    pub(crate) fn check(self) -> Result<(), TooFewFiles> {
        match self.needed as u64 <= self.limit {
            true => Ok(()),
            false => Err(TooFewFiles(self)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn config_exceeding_open_file_limit_is_refused() {
        for (groups, has_hooks, limit, fits) in [
            (1, true, 1024, true),
            (832, false, 1024, true),
            (833, false, 1024, false),
            (277, true, 1024, true),
            (278, true, 1024, false),
            (10_000, true, 524_288, true),
        ] {
            let checked = OpenFiles::new(groups, has_hooks, limit).check();
            assert_eq!(checked.is_ok(), fits, "{groups} {has_hooks} {limit}");
        }
    }
}
