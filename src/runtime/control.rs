//! The control socket of a process, and what is said on it.
//!
//! Unlike the status socket, it exists also without a group, and is only for root and the daemon's user: these may
//! send a signal and read the files anyway. A connection has one request, which is a line. The answer is its
//! length in eight bytes, big-endian, and that many bytes.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixDatagram, UnixListener};
use std::path::PathBuf;

use super::RuntimeDirectory;

/// Asks for a reload. The answer has a line for each reason why it was refused, and is empty if it
/// is done. The `reload` command of 0.8 retries with this request if its first one gets no answer.
pub(crate) const RELOAD: &str = "reload\n";

/// The same, but the answer to a reload that is done is [`DONE`] and a line for each warning.
pub(crate) const RELOAD_AND_WARN: &str = "reload warn\n";

/// The same, and a health check that fails is no reason to refuse.
pub(crate) const RELOAD_BY_FORCE: &str = "reload force\n";

/// No reason begins like this.
pub(crate) const DONE: &str = "\0";

/// Asks for the files in force. The answer is the daemon's working directory, NUL, and the files.
pub(crate) const FILES: &str = "files\n";

const KIND: &str = "control";

/// The path of this process's socket. It is removed when this is dropped.
pub(crate) struct ControlPath(PathBuf);

/// Returns the paths of the control sockets in a directory.
pub(crate) fn sockets(directory: &RuntimeDirectory) -> Vec<PathBuf> {
    directory.sockets_of_kind(KIND)
}

/// Creates the socket of this process, and removes those that killed processes have left.
pub(crate) fn listen(directory: &RuntimeDirectory) -> io::Result<(UnixListener, ControlPath)> {
    for path in sockets(directory) {
        // A socket that is in use rejects the other type with EPROTOTYPE, at once, even if its process is frozen
        // or does not listen yet.
        let probe = UnixDatagram::unbound()?.connect(&path);
        if probe.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused) {
            let _ = fs::remove_file(path);
        }
    }
    let path = directory.file(&std::process::id().to_string(), KIND);
    let listener = directory.create(|| UnixListener::bind(&path))?;
    let path = ControlPath(path);
    fs::set_permissions(&path.0, fs::Permissions::from_mode(0o600))?;
    listener.set_nonblocking(true)?;
    Ok((listener, path))
}

impl Drop for ControlPath {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use nix::sys::stat::{Mode, SFlag, mknod};

    use super::*;

    #[test]
    fn socket_of_previous_release_is_found() {
        let names = include_str!("../../tests/released/d600da71/runtime.txt");
        let folder = tempfile::tempdir().unwrap();
        let paths = Vec::from_iter(names.lines().map(|name| folder.path().join(name)));
        for path in &paths {
            fs::write(path, "").unwrap();
        }
        assert_eq!(sockets(&folder.path().to_owned().into()), paths[..1]);
    }

    #[test]
    fn only_the_sockets_of_running_processes_stay() {
        let folder = tempfile::tempdir().unwrap();
        let directory = RuntimeDirectory::from(folder.path().to_owned());
        mknod(
            &directory.file("killed", KIND),
            SFlag::S_IFSOCK,
            Mode::S_IRWXU,
            0,
        )
        .unwrap();
        let _running = UnixListener::bind(directory.file("running", KIND)).unwrap();
        drop(listen(&directory).unwrap());
        assert_eq!(sockets(&directory), [directory.file("running", KIND)]);
    }
}
