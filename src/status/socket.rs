//! Applier: answers HTTP requests over a Unix socket, which has a path in the file system for each
//! group.
//!
//! All groups of a process share one socket, because a process may have thousands of groups, and
//! only so many open files. Its paths are hard links.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, Weak};

use tokio::net::UnixListener;
use tokio::task::JoinSet;
use vip_base::lock::lock;

use crate::status::board::Board;
use crate::status::serve::serve;

/// Permissions of the socket: the daemon's user and group, and root, may send requests. The answers
/// are not secret, but other local users have no need to take up the daemon's time.
const MODE: u32 = 0o660;

/// The Unix socket of a process.
#[derive(Debug)]
pub struct StatusSocket {
    board: Board,
    /// The path that was added last. The next one is a link to it.
    newest: Mutex<Weak<SocketPath>>,
}

/// A path of the socket. It is removed when this is dropped, and the socket is closed when it has
/// no path left.
#[derive(Debug)]
pub struct SocketPath {
    path: PathBuf,
    inode: u64,
    answering: Arc<JoinSet<()>>,
}

impl StatusSocket {
    /// Creates a socket that has no path yet.
    pub const fn new(board: Board) -> Self {
        Self {
            board,
            newest: Mutex::new(Weak::new()),
        }
    }

    /// Answers at `path`, too. Removes a socket that an earlier process left there, because the
    /// caller is the only process that runs for its group.
    ///
    /// # Errors
    ///
    /// When the socket cannot be created.
    pub fn answer_at(&self, path: &Path) -> io::Result<Arc<SocketPath>> {
        match fs::remove_file(path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let mut newest = lock(&self.newest);
        // Not every file system has hard links, and somebody may have removed the file.
        let linked = newest
            .upgrade()
            .filter(|other| fs::hard_link(&other.path, path).is_ok());
        let answering = match linked {
            Some(other) => Arc::clone(&other.answering),
            None => Arc::new(self.listen(path)?),
        };
        let added = Arc::new(SocketPath {
            path: path.to_owned(),
            inode: fs::symlink_metadata(path)?.ino(),
            answering,
        });
        *newest = Arc::downgrade(&added);
        Ok(added)
    }

    fn listen(&self, path: &Path) -> io::Result<JoinSet<()>> {
        let listener = UnixListener::bind(path)?;
        fs::set_permissions(path, fs::Permissions::from_mode(MODE))?;
        let board = self.board.clone();
        let mut answering = JoinSet::new();
        answering.spawn(async move { serve(&listener, &board).await });
        Ok(answering)
    }
}

impl Drop for SocketPath {
    fn drop(&mut self) {
        // The next process may already have created its own socket there.
        if fs::symlink_metadata(&self.path).is_ok_and(|there| there.ino() == self.inode) {
            let _ = fs::remove_file(&self.path);
        }
    }
}
