//! Applier: prints what a command has to say.

use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

/// Prints a text on standard output. Returns whether somebody still reads there: it is no failure if the
/// reader has seen enough, as `head` has after a few lines.
///
/// # Errors
/// When the text cannot be written for another reason.
pub(crate) fn print(text: &str) -> io::Result<bool> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(error),
    }
}

/// Returns whether the reader of standard output has gone.
pub(crate) fn is_closed() -> bool {
    let out = io::stdout();
    // The kernel reports these events whether they are asked for or not (poll(2)).
    let mut polled = [PollFd::new(out.as_fd(), PollFlags::empty())];
    let gone = PollFlags::POLLERR | PollFlags::POLLHUP;
    poll(&mut polled, PollTimeout::ZERO).is_ok()
        && polled[0]
            .revents()
            .is_some_and(|found| found.intersects(gone))
}
