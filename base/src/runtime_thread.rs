//! Driver: a thread for what must not wait for the elections, or must not hold them up.
//!
//! Hundreds of them may all be due at the same time, and whatever shares a thread with them waits until each has had
//! its turn. A request takes several steps, so its answer would come too late: it would be asked for again,
//! and the host would lose its addresses although the store has answered. Heartbeats would come too late as
//! well, and other hosts would consider this one dead. And the kernel would remove addresses that were not
//! prolonged in time, although their leases were.

use std::thread::{self, ThreadId};
use std::{future, io};

use tokio::runtime::{Handle, Runtime};

/// A thread with a runtime of its own.
#[derive(Clone, Debug)]
pub struct RuntimeThread {
    runtime: Handle,
    id: ThreadId,
}

impl RuntimeThread {
    /// Starts the thread, which first calls `prepare`. It ends with the process.
    ///
    /// # Errors
    ///
    /// When the kernel refuses it.
    pub fn start(name: &str, runtime: Runtime, prepare: fn()) -> io::Result<Self> {
        let handle = runtime.handle().clone();
        let thread = thread::Builder::new().name(name.to_owned());
        let work = move || {
            prepare();
            runtime.block_on(future::pending::<()>());
        };
        let id = thread.spawn(work)?.thread().id();
        Ok(Self {
            runtime: handle,
            id,
        })
    }

    /// Returns the runtime whose tasks run on this thread.
    pub const fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Returns whether this is the thread that runs now.
    pub fn is_current(&self) -> bool {
        thread::current().id() == self.id
    }
}
