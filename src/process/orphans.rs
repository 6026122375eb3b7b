//! Applier: runs a thread that reaps orphaned processes when the daemon is PID 1 in a container.
//!
//! PID 1 inherits every orphan, such as `something &` in a health command, or the children of a
//! killed command. An orphan that exits stays a zombie until it is reaped. Once the zombies fill
//! the container's process limit, no more processes can be started.
//!
//! Commands that the daemon started itself are not reaped here, because their callers wait for the
//! exit status.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use nix::sys::wait::{Id, WaitPidFlag, waitid, waitpid};
use nix::unistd::Pid;
use vip_base::lock::lock;

use crate::process::privileges;

/// How long to wait before looking for zombies again, after finding one that the daemon spawned
/// itself. The task that spawned it will reap it.
const OWN_COMMAND_DELAY: Duration = Duration::from_millis(10);

/// The retry delay when there is no child process.
const NO_CHILD_DELAY: Duration = Duration::from_secs(1);

/// The running commands that this daemon started itself.
static OWN_COMMANDS: Mutex<BTreeSet<Pid>> = Mutex::new(BTreeSet::new());

/// A guard that keeps the orphan reaper from reaping a command that the daemon started.
#[derive(Debug)]
pub(crate) struct OwnCommand(Pid);

impl OwnCommand {
    /// Starts a command and registers its PID atomically, so that the orphan reaper skips it even
    /// if it exits immediately.
    pub(crate) fn start<T>(start: impl FnOnce() -> io::Result<(T, Pid)>) -> io::Result<(T, Self)> {
        let mut ours = ours();
        let (started, pid) = start()?;
        ours.insert(pid);
        Ok((started, Self(pid)))
    }
}

impl Drop for OwnCommand {
    fn drop(&mut self) {
        ours().remove(&self.0);
    }
}

/// Starts a thread that reaps all child processes except the daemon's own commands.
///
/// # Errors
///
/// When the thread cannot be started.
pub fn collect() -> io::Result<()> {
    let thread = thread::Builder::new().name("orphans".to_owned());
    thread.spawn(|| {
        privileges::drop_thread_capabilities();
        loop {
            thread::sleep(next());
        }
    })?;
    Ok(())
}

/// Waits for a child to exit, and reaps it unless it is one of our own commands. Returns the delay
/// before the next call.
fn next() -> Duration {
    // `WNOWAIT` reports the child without reaping it.
    let ended = waitid(Id::All, WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT);
    match ended.map(|ended| ended.pid()) {
        Ok(Some(pid)) if ours().contains(&pid) => OWN_COMMAND_DELAY,
        Ok(Some(pid)) => {
            // This only fails if the process was reaped in the meantime.
            let _ = waitpid(pid, Some(WaitPidFlag::WNOHANG));
            Duration::ZERO
        }
        Ok(None) | Err(_) => NO_CHILD_DELAY,
    }
}

fn ours() -> MutexGuard<'static, BTreeSet<Pid>> {
    lock(&OWN_COMMANDS)
}
