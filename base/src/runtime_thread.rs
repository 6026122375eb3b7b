//! Driver: a dedicated thread with its own tokio runtime, for work that must neither wait for the
//! elections nor delay them.
//!
//! A daemon runs one election per group of VIPs, all on one thread. Hundreds of them can be due at
//! once, and any other task on that thread waits until all have run. That would cause these
//! failures:
//!
//! - A request to the store takes several steps, so it would time out and be retried. The host
//!   would lose its VIPs although the store responded.
//! - Heartbeats would be late, so other hosts would consider this one dead.
//! - The VIPs' lifetimes (`valid_lft`) would not be refreshed in time, so the kernel would remove
//!   VIPs that this host may still hold.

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
    /// Starts the thread, which calls `prepare` and then runs `runtime` until the process exits.
    ///
    /// # Errors
    ///
    /// Fails if the thread cannot be spawned.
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

    /// Returns whether the caller is running on this thread.
    pub fn is_current(&self) -> bool {
        thread::current().id() == self.id
    }
}
