//! Applier: runs a dedicated thread for reading files that belong to other users.
//!
//! This thread keeps the capability `CAP_DAC_READ_SEARCH` after the rest of the process has dropped
//! it.

use std::io;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::mpsc::{Sender, channel};
use std::thread;

use super::privileges;

type Job = Box<dyn FnOnce() + Send>;

static JOBS: OnceLock<Sender<Job>> = OnceLock::new();

/// Starts the thread. Call this before [`privileges::restrict`].
pub(crate) fn start() -> io::Result<()> {
    let (jobs, queue) = channel::<Job>();
    thread::Builder::new()
        .name("reader".to_owned())
        .spawn(move || queue.into_iter().for_each(|job| job()))?;
    JOBS.get_or_init(|| jobs);
    run(privileges::keep_reading)
}

/// Runs `read` on the privileged reader thread, and waits for the result. If that thread was not
/// started, runs it on the current one.
pub(crate) fn run<T: Send + 'static>(read: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    let Some(jobs) = JOBS.get() else {
        return Ok(read());
    };
    let (answer, answered) = channel();
    let _ = jobs.send(Box::new(move || drop(answer.send(read()))));
    answered.recv().map_err(io::Error::other)
}

/// Calls `read(path)` on the privileged reader thread.
pub(crate) fn at<T: Send + 'static>(
    path: &Path,
    read: fn(&Path) -> io::Result<T>,
) -> io::Result<T> {
    let path = path.to_owned();
    run(move || read(&path))?
}
