//! Driver: sends requests to a local daemon over its control socket.

use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use nix::sys::socket::{getsockopt, sockopt};

use crate::runtime::{RuntimeDirectory, control};

/// The maximum size of a response, in bytes. It allows for 10,000 config files of 6 KiB each.
const MAX_RESPONSE: u64 = 64 * 1024 * 1024;

/// The control socket of a running daemon.
#[derive(Debug)]
pub(crate) struct Control {
    pub(crate) pid: u32,
    pub(crate) user: u32,
    path: PathBuf,
}

impl Control {
    /// Returns the control sockets that this user may connect to.
    pub(crate) fn all() -> Vec<Self> {
        let directories = directories();
        let paths = directories.iter().flat_map(control::sockets);
        paths.filter_map(Self::at).collect()
    }

    /// Returns the control socket of the daemon with process ID `pid`.
    pub(crate) fn of(pid: u32) -> Option<Self> {
        Self::all().into_iter().find(|control| control.pid == pid)
    }

    /// Sends a request, and returns the answer.
    pub(crate) fn request(&self, request: &str, timeout: Duration) -> io::Result<Vec<u8>> {
        let mut stream = UnixStream::connect(&self.path)?;
        // Verify the peer again. Our trust in the response depends on the daemon's user, and
        // another process may have replaced the socket.
        if peer(&stream) != Some((self.pid, self.user)) {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        stream.set_read_timeout(Some(timeout))?;
        stream.write_all(request.as_bytes())?;
        let mut length = [0; 8];
        stream.read_exact(&mut length)?;
        let (length, mut response) = (u64::from_be_bytes(length), Vec::new());
        stream
            .take(length.min(MAX_RESPONSE))
            .read_to_end(&mut response)?;
        match response.len() as u64 == length {
            true => Ok(response),
            false => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    fn at(path: PathBuf) -> Option<Self> {
        let (pid, user) = peer(&UnixStream::connect(&path).ok()?)?;
        Some(Self { pid, user, path })
    }
}

/// Returns the runtime directories in which to search for daemons' sockets.
pub(crate) fn directories() -> Vec<RuntimeDirectory> {
    RuntimeDirectory::all(RuntimeDirectory::variable().as_deref())
}

/// Returns the process ID and user ID of the socket's peer.
pub(super) fn peer(stream: &UnixStream) -> Option<(u32, u32)> {
    let peer = getsockopt(stream, sockopt::PeerCredentials).ok()?;
    Some((peer.pid().try_into().ok()?, peer.uid()))
}
