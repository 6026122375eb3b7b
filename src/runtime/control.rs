//! The daemon's control socket and its protocol.
//!
//! Unlike the status socket, it exists even if the daemon has no group. Only root and the daemon's
//! user may connect, and both could send signals and read the config files anyway. Each connection
//! carries one single-line request. The response is an 8-byte big-endian length, followed by that
//! many bytes.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixDatagram, UnixListener};
use std::path::PathBuf;

use super::RuntimeDirectory;

/// Requests a reload. The response to a successful reload is [`DONE`], followed by one line per
/// warning. Otherwise it has one line per reason for the rejection.
pub(crate) const RELOAD_AND_WARN: &str = "reload warn\n";

/// Like `RELOAD_AND_WARN`, but the reload is applied even if a new health check fails.
pub(crate) const RELOAD_FORCED: &str = "reload force\n";

/// The prefix of a successful reload response. No error message starts with a NUL byte.
pub(crate) const DONE: &str = "\0";

/// Requests the config files that the daemon is running with. The response is its working
/// directory, NUL, and the packed files.
pub(crate) const FILES: &str = "files\n";

const KIND: &str = "control";

/// The path of this process's control socket. Dropping it deletes the socket file.
pub(crate) struct ControlPath(PathBuf);

/// Returns the paths of the control sockets in a directory.
pub(crate) fn sockets(directory: &RuntimeDirectory) -> Vec<PathBuf> {
    directory.files_of_kind(KIND)
}

/// Creates this process's control socket, after deleting stale ones left by killed processes.
pub(crate) fn listen(directory: &RuntimeDirectory) -> io::Result<(UnixListener, ControlPath)> {
    for path in sockets(directory) {
        // Detect stale sockets by connecting with the wrong socket type. A bound socket fails with
        // `EPROTOTYPE` at once, even if its process is frozen or not listening yet; a stale one
        // gives `ECONNREFUSED`.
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
        for names in [
            include_str!("../../tests/released/3cdee8f6/runtime.txt"),
            include_str!("../../tests/released/0.10.0/runtime.txt"),
        ] {
            let temp_dir = tempfile::tempdir().unwrap();
            let paths = Vec::from_iter(names.lines().map(|name| temp_dir.path().join(name)));
            for path in &paths {
                fs::write(path, "").unwrap();
            }
            assert_eq!(sockets(&temp_dir.path().to_owned().into()), paths[..1]);
        }
    }

    #[test]
    fn listen_removes_only_stale_control_sockets() {
        let temp_dir = tempfile::tempdir().unwrap();
        let directory = RuntimeDirectory::from(temp_dir.path().to_owned());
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
