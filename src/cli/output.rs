//! Applier: writes a command's output to stdout, and handles a closed pipe.

use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

/// Writes `text` to stdout. Returns `false` if the pipe is closed, which is not an error: readers
/// such as `head` exit early.
///
/// # Errors
///
/// Fails if writing fails for any other reason.
pub(crate) fn print(text: &str) -> io::Result<bool> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(error),
    }
}

/// Returns whether the reading end of stdout has been closed.
pub(crate) fn is_closed() -> bool {
    let out = io::stdout();
    // No events need to be requested, because poll(2) always reports `POLLERR` and `POLLHUP`.
    let mut polled = [PollFd::new(out.as_fd(), PollFlags::empty())];
    let gone = PollFlags::POLLERR | PollFlags::POLLHUP;
    poll(&mut polled, PollTimeout::ZERO).is_ok()
        && polled[0]
            .revents()
            .is_some_and(|found| found.intersects(gone))
}
