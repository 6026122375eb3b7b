//! Applier: serves status requests over a Unix socket, which has one path in the file system per
//! group.
//!
//! All groups of a process share one socket, to save file descriptors when there are thousands of
//! groups. The paths are hard links to that socket.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};

use tokio::net::UnixListener;
use tokio::task::JoinSet;
use vip_base::lock::lock;

use crate::status::registry::StatusRegistry;
use crate::status::serve::serve;

/// Permissions of the socket: the daemon's user and group, and root, may send requests. The answers
/// are not secret, but other local users have no need to take up the daemon's time.
const MODE: u32 = 0o660;

/// The Unix socket on which a process serves the status of all of its groups.
#[derive(Debug)]
pub struct StatusSocket {
    registry: StatusRegistry,
    /// The most recently added path, to which the next path is hard-linked.
    newest: Mutex<Weak<SocketPath>>,
}

/// One path of the status socket. The path is removed on drop, and the socket is closed when its
/// last path is dropped.
#[derive(Debug)]
pub struct SocketPath {
    path: PathBuf,
    inode: u64,
    server_tasks: Arc<JoinSet<()>>,
}

impl StatusSocket {
    /// Creates a socket that has no path yet.
    pub const fn new(registry: StatusRegistry) -> Self {
        Self {
            registry,
            newest: Mutex::new(Weak::new()),
        }
    }

    /// Makes the socket reachable at `path`. Replaces any file that an earlier process left there,
    /// so the caller must be the only process that runs the group.
    ///
    /// # Errors
    ///
    /// Fails if the socket cannot be created.
    pub fn serve_at(&self, path: &Path) -> io::Result<Arc<SocketPath>> {
        match fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let mut newest = lock(&self.newest);
        // Fall back to a new socket if linking fails: the file system may lack hard links, or the
        // other path may have been deleted.
        let linked = newest
            .upgrade()
            .filter(|other| fs::hard_link(&other.path, path).is_ok());
        let server_tasks = match linked {
            Some(other) => Arc::clone(&other.server_tasks),
            None => Arc::new(self.listen(path)?),
        };
        let added = Arc::new(SocketPath {
            path: path.to_owned(),
            inode: fs::symlink_metadata(path)?.ino(),
            server_tasks,
        });
        *newest = Arc::downgrade(&added);
        Ok(added)
    }

    fn listen(&self, path: &Path) -> io::Result<JoinSet<()>> {
        let listener = UnixListener::bind(path)?;
        fs::set_permissions(path, fs::Permissions::from_mode(MODE))?;
        let registry = self.registry.clone();
        let mut server_tasks = JoinSet::new();
        server_tasks.spawn(async move { serve(&listener, &registry).await });
        Ok(server_tasks)
    }
}

impl Drop for SocketPath {
    fn drop(&mut self) {
        // Remove the path only if it is still our socket; the next process may already have
        // replaced it.
        if fs::symlink_metadata(&self.path).is_ok_and(|there| there.ino() == self.inode) {
            let _ = fs::remove_file(&self.path);
        }
    }
}
