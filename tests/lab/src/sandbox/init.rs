//! Applier: the sandbox's two supervising processes: the outer one, which stays outside the
//! namespaces, and PID 1 inside them.

use std::io::{Read, Write};
use std::os::fd::OwnedFd;

use nix::errno::Errno;
use nix::sys::signal::{SigHandler, SigSet, SigmaskHow, Signal, kill, signal};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{Pid, setsid};

const AWAITED: [Signal; 3] = [Signal::SIGCHLD, Signal::SIGINT, Signal::SIGTERM];

/// Blocks the signals that the outer process and init wait for. Returns the previous mask.
pub(super) fn block_signals() -> nix::Result<SigSet> {
    default_dispositions()?;
    SigSet::from_iter(AWAITED).thread_swap_mask(SigmaskHow::SIG_BLOCK)
}

/// Runs the outer process: sends `init` its process id, forwards signals, and ends when init ends,
/// with the same status.
pub(super) fn stay_outside(init: Pid, tell: OwnedFd) -> ! {
    // If this fails, init is gone, which the loop will notice.
    let _ = std::fs::File::from(tell).write_all(&init.as_raw().to_ne_bytes());
    loop {
        match next_event() {
            Event::ChildEnded => match waitpid(init, Some(WaitPidFlag::WNOHANG)) {
                Ok(WaitStatus::StillAlive) => {}
                Ok(status) => {
                    crate::cluster::tasks::clean_up();
                    std::process::exit(exit_status(status).unwrap_or(1))
                }
                Err(_) => std::process::exit(1),
            },
            Event::Asked(signal) => {
                let _ = kill(init, signal);
            }
        }
    }
}

/// Makes init die with the outer process. Also gives it its own session, so that Ctrl-C reaches the
/// processes inside only once, through the outer process. Returns init's process id as seen from
/// outside.
pub(super) fn tie_to_outer(number: OwnedFd) -> nix::Result<Pid> {
    nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?;
    // If the outer process died before the previous call, it can no longer send the number, and
    // reading fails.
    let mut bytes = [0; 4];
    std::fs::File::from(number)
        .read_exact(&mut bytes)
        .map_err(|_| Errno::EPIPE)?;
    setsid()?;
    Ok(Pid::from_raw(i32::from_ne_bytes(bytes)))
}

/// Runs process 1: reaps every orphan, and forwards the first signal to `inner`. Ends at the second
/// signal, or when `inner` ends. The kernel then kills all processes that are left inside.
pub(super) fn run_init(inner: Pid) -> ! {
    let mut asked = false;
    loop {
        match next_event() {
            Event::ChildEnded => {
                if let Some(code) = reap(inner) {
                    std::process::exit(code);
                }
            }
            Event::Asked(signal) if asked => std::process::exit(128 + signal as i32),
            Event::Asked(signal) => {
                asked = true;
                let _ = kill(inner, signal);
            }
        }
    }
}

/// Reaps all children that have ended. Returns the exit status of `inner` if it is among them.
fn reap(inner: Pid) -> Option<i32> {
    let mut code = None;
    while let Ok(status) = waitpid(None, Some(WaitPidFlag::WNOHANG)) {
        if status == WaitStatus::StillAlive {
            break;
        }
        if status.pid() == Some(inner) {
            code = exit_status(status);
        }
    }
    code
}

/// Returns the exit status that a shell would report.
fn exit_status(status: WaitStatus) -> Option<i32> {
    match status {
        WaitStatus::Exited(_, code) => Some(code),
        WaitStatus::Signaled(_, signal, _) => Some(128 + signal as i32),
        WaitStatus::Stopped(..)
        | WaitStatus::PtraceEvent(..)
        | WaitStatus::PtraceSyscall(_)
        | WaitStatus::Continued(_)
        | WaitStatus::StillAlive => None,
    }
}

/// An event that the outer process and init wait for.
enum Event {
    ChildEnded,
    /// SIGINT or SIGTERM.
    Asked(Signal),
}

fn next_event() -> Event {
    let awaited = SigSet::from_iter(AWAITED);
    loop {
        if let Ok(signal) = awaited.wait() {
            return if signal == Signal::SIGCHLD {
                Event::ChildEnded
            } else {
                Event::Asked(signal)
            };
        }
    }
}

/// Restores the default handling of the awaited signals. The caller may have left them ignored, as
/// shells do with SIGINT for background jobs. Then the end of a child would not be reported, and no
/// process inside would end on a signal.
#[expect(unsafe_code, reason = "signal disposition")]
fn default_dispositions() -> nix::Result<()> {
    for awaited in AWAITED {
        // SAFETY: the default disposition runs no handler.
        unsafe { signal(awaited, SigHandler::SigDfl) }?;
    }
    Ok(())
}
