//! Applier: the limit of files that this process may have open.
//!
//! A process that cannot open another file cannot open another connection to Consul either, and a
//! leader then loses its address. So a configuration that might need more than the limit is refused.

use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit, setrlimit};
use thiserror::Error;
use tracing::debug;

use crate::config::Config;

/// Files that are open regardless of the groups: up to 64 connections to Consul while a reload
/// replaces them, up to 64 of clients that ask for the status, and 30 for the kernel, the log and
/// the peers. The rest is for what is open for a moment, such as files that are read.
const OF_THE_PROCESS: usize = 192;

/// The file that is open for each group: its lock.
const OF_A_GROUP: usize = 1;

/// Files that are open while a hook of a group runs: its output and its process. All groups may
/// move at once.
const OF_A_HOOK: usize = 2;

/// With `--keep-privileges`, a hook has a guard: its input and its process.
const OF_A_GUARD: usize = 2;

/// The open files that a configuration needs, and their limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OpenFiles {
    groups: usize,
    /// How many may be open at the same time.
    pub needed: usize,
    /// The hard limit.
    pub limit: u64,
}

/// The limit of open files is too low for a configuration.
#[derive(Debug, Error)]
#[error(
    "{groups} groups need up to {needed} open files, and this process may have {limit}; write LimitNOFILE={needed} into the unit, \
     or raise the hard limit of `ulimit -n`, then restart",
    groups = .0.groups,
    needed = .0.needed,
    limit = .0.limit
)]
pub(crate) struct TooFewFiles(OpenFiles);

/// Raises the soft limit to the hard limit, which is meant for programs that can handle so many
/// files (systemd.exec(5)).
pub(super) fn raise() {
    let raised = getrlimit(Resource::RLIMIT_NOFILE).and_then(|(soft, hard)| {
        if soft < hard {
            setrlimit(Resource::RLIMIT_NOFILE, hard, hard)?;
        }
        Ok((soft, hard))
    });
    match raised {
        Ok((from, to)) => debug!(from, to, "this process may have more files open"),
        Err(error) => debug!(%error, "this process may have no more files open"),
    }
}

impl OpenFiles {
    /// Returns what a process with the limit of this one needs for a configuration.
    pub(crate) fn of(config: &Config) -> Self {
        let limit = getrlimit(Resource::RLIMIT_NOFILE).map_or(RLIM_INFINITY, |(_, hard)| hard);
        let mut files = Self::new(config.groups.len(), config.hooks.are_there(), limit);
        if config.hooks.are_there() && config.keeps_privileges {
            files.needed += files.groups * OF_A_GUARD;
        }
        files
    }

    fn new(groups: usize, has_hooks: bool, limit: u64) -> Self {
        let of_a_group = OF_A_GROUP + if has_hooks { OF_A_HOOK } else { 0 };
        Self {
            groups,
            needed: OF_THE_PROCESS + groups * of_a_group,
            limit,
        }
    }

    /// Checks whether the process may open as many files as it needs.
    ///
    /// # Errors
    ///
    /// When the hard limit is too low.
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
    fn what_might_need_more_files_than_the_limit_is_refused() {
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
