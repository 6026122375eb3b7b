//! Applier: the one thread that may still read the files of other users after the process has given that up.

use std::io;
use std::sync::mpsc::{Sender, channel};
use std::thread;

use super::privileges;

/// Starts the thread, and returns a function that has it call `read`. Call this before [`privileges::restrict`].
pub(crate) fn start<T: Send + 'static, E: From<io::Error> + Send + 'static>(
    read: impl Fn() -> Result<T, E> + Send + 'static,
) -> io::Result<impl Fn() -> Result<T, E> + Send + Sync> {
    let (requests, requested) = channel::<Sender<Result<T, E>>>();
    let (restricted, is_restricted) = channel();
    thread::Builder::new()
        .name("reader".to_owned())
        .spawn(move || {
            privileges::keep_reading();
            let _ = restricted.send(());
            for answer in requested {
                let _ = answer.send(read());
            }
        })?;
    is_restricted.recv().map_err(io::Error::other)?;
    Ok(move || {
        let (answer, answered) = channel();
        let _ = requests.send(answer);
        answered.recv().map_err(io::Error::other)?
    })
}
