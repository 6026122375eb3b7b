//! Applier: takes a group's lock file, which excludes other processes on this host, and creates the
//! group's status socket.
//!
//! The work runs on the disk thread, because the runtime directory may be on a disk that hangs.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tracing::warn;
use vip_base::error_chain::Chain;

use super::Error;
use super::common::ProcessContext;
use crate::runtime::RuntimeDirectory;
use crate::runtime::lock::{self, GroupLock};
use crate::runtime::session::LastRecord;
use crate::status::socket::{SocketPath, StatusSocket};

/// A group's lock file and status socket in the runtime directory. Both are released on drop.
pub(super) struct Ownership {
    /// `None` if the lock file cannot be used. The group then runs without this protection.
    lock: Option<GroupLock>,
    _socket: Option<Arc<SocketPath>>,
    /// What the previous process saved about its session. Read when the lock file is taken, and
    /// kept until `last_record` is first called.
    first_record: Option<Box<LastRecord>>,
}

/// A pending attempt to take a group's lock file. It fails if another process runs the group.
pub(super) type Claim = BoxFuture<'static, Result<Ownership, Error>>;

impl Ownership {
    /// Starts taking the group's lock file on the disk thread. The work proceeds even if the future
    /// is not polled, so thousands of groups can queue their claims without waiting for each other.
    pub(super) fn claim(common: &Arc<ProcessContext>, group: &str) -> Claim {
        let (shared, name, runtime) = (Arc::clone(common), group.to_owned(), Handle::current());
        let taking = common.disk.run(move || {
            let _runtime = runtime.enter();
            Self::take(&shared.directory, &shared.socket, &name)
        });
        let name = group.to_owned();
        taking
            .map(|taken| taken.unwrap_or(Err(Error::Crashed(name))))
            .boxed()
    }

    /// Takes the group's lock file on the calling thread. May block on the disk.
    pub(super) fn take(
        directory: &RuntimeDirectory,
        status: &StatusSocket,
        group: &str,
    ) -> Result<Self, Error> {
        let lock = take_lock(directory, group)?;
        let read = |_| Box::new(LastRecord::read(directory, group));
        Ok(Self {
            _socket: lock.as_ref().and_then(|_| socket(directory, status, group)),
            first_record: lock.as_ref().map(read),
            lock,
        })
    }

    /// Returns whether this process holds the lock file, so that no other process on this host can
    /// run the group.
    pub(super) const fn is_exclusive(&self) -> bool {
        self.lock.is_some()
    }

    /// Returns the group's last session record, or `None` if this process does not hold the lock
    /// file and another process could be writing the record.
    pub(super) async fn last_record(
        &mut self,
        common: &ProcessContext,
        group: &str,
    ) -> Option<LastRecord> {
        self.lock.as_ref()?;
        if let Some(first) = self.first_record.take() {
            return Some(*first);
        }
        let (directory, name) = (common.directory.clone(), group.to_owned());
        let reading = common.disk.run(move || LastRecord::read(&directory, &name));
        Some(reading.await.unwrap_or_default())
    }
}

fn take_lock(directory: &RuntimeDirectory, group: &str) -> Result<Option<GroupLock>, Error> {
    match GroupLock::take(directory, group) {
        Ok(lock) => Ok(Some(lock)),
        Err(taken @ lock::Error::Taken { .. }) => Err(Error::AlreadyRunning(taken)),
        Err(error @ lock::Error::Unusable { .. }) => {
            warn!(
                group,
                error = %Chain(&error),
                "cannot use the runtime directory, so a second daemon for this group would go \
                 unnoticed, and a restart after a crash must wait for the old session to \
                 expire; make the directory writable, or set RUNTIME_DIRECTORY"
            );
            Ok(None)
        }
    }
}

fn socket(
    directory: &RuntimeDirectory,
    status: &StatusSocket,
    group: &str,
) -> Option<Arc<SocketPath>> {
    let path = directory.socket(group);
    let added = status.serve_at(&path);
    added
        .inspect_err(|error| {
            warn!(
                group,
                path = %path.display(),
                %error,
                "cannot create the status socket, so local commands cannot query this daemon; \
                 make the directory writable, or set RUNTIME_DIRECTORY"
            );
        })
        .ok()
}
