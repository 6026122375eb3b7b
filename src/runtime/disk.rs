//! Applier: a worker thread that does all file I/O in the runtime directory while elections run.
//!
//! In a container, that directory is on a disk that may hang. With a separate thread, a hang does
//! not delay lease renewals.
//!
//! Jobs run in the order of submission, even if the caller no longer waits for them. So a file ends
//! up with the content that was submitted last, and a read sees all writes submitted before it.

use std::fmt;
use std::io;
use std::sync::mpsc::{Sender, channel};
use std::thread;

use tokio::sync::oneshot;

use crate::process::privileges;

type Work = Box<dyn FnOnce() + Send>;

/// A handle to the I/O thread, which exits when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Disk(Sender<Work>);

impl Disk {
    /// Starts the I/O thread.
    ///
    /// # Errors
    ///
    /// Fails if the thread cannot be spawned.
    pub(crate) fn start() -> io::Result<Self> {
        let (sender, todo) = channel::<Work>();
        let thread = thread::Builder::new().name("runtime-dir".to_owned());
        thread.spawn(move || {
            privileges::drop_thread_capabilities();
            for work in todo {
                work();
            }
        })?;
        Ok(Self(sender))
    }

    /// Queues `work` to run after all earlier jobs. The future yields its result, or `None` if the
    /// thread has exited.
    pub(crate) fn run<T: Send + 'static, W: FnOnce() -> T + Send + 'static>(
        &self,
        work: W,
    ) -> impl Future<Output = Option<T>> + Send + use<T, W> {
        let (done, answer) = oneshot::channel();
        // The work is done even if the future was dropped.
        let work = move || drop(done.send(work()));
        let sent = self.0.send(Box::new(work));
        async move {
            sent.ok()?;
            answer.await.ok()
        }
    }
}

impl fmt::Debug for Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Disk")
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::Mutex;

    use super::*;

    #[tokio::test]
    async fn jobs_run_in_order_even_if_futures_are_dropped() {
        let disk = Disk::start().unwrap();
        let (thaw, frozen) = channel::<()>();
        let done = Arc::new(Mutex::new(Vec::new()));
        drop(disk.run(move || frozen.recv()));
        for number in 0..3 {
            let done = Arc::clone(&done);
            drop(disk.run(move || done.lock().unwrap().push(number)));
        }
        let seen = Arc::clone(&done);
        let last = disk.run(move || seen.lock().unwrap().clone());
        assert!(done.lock().unwrap().is_empty());
        thaw.send(()).unwrap();
        assert_eq!(last.await, Some(vec![0, 1, 2]));
    }
}
