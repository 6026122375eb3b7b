//! A file lock that allows only one daemon process per group on a host.
//!
//! Two processes would keep removing each other's VIP. The kernel releases the lock when its
//! process exits for any reason, but a frozen process keeps it.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};
use thiserror::Error;

use super::RuntimeDirectory;

/// The host-local file lock of a group, which is released on drop.
#[derive(Debug)]
pub(crate) struct GroupLock {
    _file: Flock<File>,
}

/// Why the lock could not be taken.
#[derive(Debug, Error)]
pub(crate) enum Error {
    /// Another process has the lock.
    #[error(
        "another vip-elector{} already runs for trigger key '{group}' on this host; stop that \
         daemon first",
        process.as_ref().map(|pid| format!(" (process {pid})")).unwrap_or_default()
    )]
    Taken {
        /// The group's trigger key.
        group: String,
        /// The other process's PID, if it has written one to the lock file.
        process: Option<u32>,
    },
    /// The lock file cannot be created or locked.
    #[error("cannot lock {path}")]
    Unusable {
        /// The path of the file.
        path: PathBuf,
        /// The kernel's error.
        #[source]
        source: io::Error,
    },
}

impl GroupLock {
    /// Takes the file lock of a group, without blocking.
    ///
    /// # Errors
    ///
    /// [`Error::Taken`] if another process holds the lock; [`Error::Unusable`] if the lock file
    /// cannot be opened or locked.
    pub(crate) fn take(directory: &RuntimeDirectory, group: &str) -> Result<Self, Error> {
        let path = directory.lock_file(group);
        let opened = directory.create(|| {
            fs::OpenOptions::new()
                .read(true)
                .write(true)
                .create(true)
                .truncate(false)
                .mode(0o600)
                .custom_flags(nix::libc::O_NONBLOCK | nix::libc::O_NOFOLLOW)
                .open(&path)
        });
        let unusable = |source| Error::Unusable {
            path: path.clone(),
            source,
        };
        let file = opened.map_err(unusable)?;
        match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
            Ok(mut file) => {
                // Ignore write errors, such as a full disk: the PID is only used in a second
                // process's error message.
                let _ = file.set_len(0);
                let _ = file.write_all(std::process::id().to_string().as_bytes());
                Ok(Self { _file: file })
            }
            Err((file, Errno::EWOULDBLOCK)) => {
                let mut text = String::new();
                let _ = file.take(20).read_to_string(&mut text);
                Err(Error::Taken {
                    group: group.to_owned(),
                    process: text.trim().parse().ok(),
                })
            }
            Err((_, errno)) => Err(unusable(errno.into())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn group_lock_is_exclusive_until_dropped() {
        let directory = tempfile::tempdir().unwrap();
        let directory = RuntimeDirectory::of(directory.path().to_str());
        let first = GroupLock::take(&directory, "service/vip").unwrap();
        GroupLock::take(&directory, "another").unwrap();
        let refused = GroupLock::take(&directory, "service/vip").unwrap_err();
        let pid = std::process::id();
        assert_eq!(
            refused.to_string(),
            format!(
                "another vip-elector (process {pid}) already runs for trigger key 'service/vip' on \
                 this host; stop that daemon first"
            )
        );
        drop(first);
        GroupLock::take(&directory, "service/vip").unwrap();
    }

    #[test]
    fn taking_group_lock_fails_if_runtime_directory_cannot_be_created() {
        let directory = RuntimeDirectory::of(Some("/proc/nowhere"));
        let refused = GroupLock::take(&directory, "key").unwrap_err();
        assert!(matches!(refused, Error::Unusable { .. }), "{refused}");
    }
}
