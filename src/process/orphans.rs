//! Applier: collects ended child processes that nothing else collects, if this process is number 1
//! of a container.
//!
//! Process 1 inherits the processes that others leave behind, such as `something &` in a health
//! command, or the children of a command that was killed. Each stays in the process table until it
//! is collected, and when the container's limit is reached, no process can be started any more. Our
//! own commands are not collected here, because the code that started them waits for their exit
//! status.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use nix::sys::wait::{Id, WaitPidFlag, waitid, waitpid};
use nix::unistd::Pid;
use vip_base::lock::lock;

use crate::process::privileges;

/// How long to wait before looking again when one of our own commands has ended. The code that
/// started it collects it within that time.
const OWN_COMMAND_DELAY: Duration = Duration::from_millis(10);

/// How long to wait before looking again when there was no child process.
const NO_CHILD_DELAY: Duration = Duration::from_secs(1);

/// The running commands that this daemon started itself.
static OWN_COMMANDS: Mutex<BTreeSet<Pid>> = Mutex::new(BTreeSet::new());

/// Marks one of our own commands until this is dropped.
#[derive(Debug)]
pub(crate) struct OwnCommand(Pid);

impl OwnCommand {
    /// Starts a command and marks it as our own. It cannot be collected here, even if it ends
    /// immediately.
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

/// Starts a thread that collects all other child processes for as long as this process runs.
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

/// Waits until a child process ends, and collects it unless it is one of our own commands. Returns
/// how long to wait before the next call.
fn next() -> Duration {
    // The process is not collected yet (`WNOWAIT`).
    let ended = waitid(Id::All, WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT);
    match ended.map(|ended| ended.pid()) {
        Ok(Some(pid)) if ours().contains(&pid) => OWN_COMMAND_DELAY,
        Ok(Some(pid)) => {
            // This only fails if the process was collected in the meantime.
            let _ = waitpid(pid, Some(WaitPidFlag::WNOHANG));
            Duration::ZERO
        }
        Ok(None) | Err(_) => NO_CHILD_DELAY,
    }
}

fn ours() -> MutexGuard<'static, BTreeSet<Pid>> {
    lock(&OWN_COMMANDS)
}
