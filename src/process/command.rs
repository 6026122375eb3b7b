//! Applier: runs a shell command as a child of the daemon, and kills it together with its
//! descendants.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::process::ExitStatusExt;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use tokio::net::unix::pipe;
use tokio::process::{Child, Command};
use tokio::sync::{AcquireError, Semaphore, SemaphorePermit};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout, timeout_at};

use crate::process::descendants::{self, RunId};
use crate::process::orphans::OwnCommand;
use crate::process::{memory, privileges, shell};

pub(crate) const SCRIPTS_DROP_IN: &str = "if the command works when run manually, the unit's \
    sandbox is blocking it: install the drop-in \
    /usr/share/doc/vip-elector/examples/vip-elector.service.d/scripts.conf as described at the top \
    of that file";

/// Variables that a command does not inherit: those for our connections to the store and systemd, and
/// variables of vip-manager that hold secrets.
const REMOVED_VARIABLES: [&str; 11] = [
    "CONSUL_HTTP_TOKEN",
    "CONSUL_HTTP_TOKEN_FILE",
    "CONSUL_HTTP_AUTH",
    "CREDENTIALS_DIRECTORY",
    "ETCDCTL_PASSWORD",
    "ETCDCTL_USER",
    "NOTIFY_SOCKET",
    "VIP_CONSUL_TOKEN",
    "VIP_ETCD_PASSWORD",
    "WATCHDOG_PID",
    "WATCHDOG_USEC",
];

/// Allows only one child process to be spawned at a time. If the disk hangs, each spawn blocks a
/// thread, and the thread pool is limited.
static START_PERMIT: Semaphore = Semaphore::const_new(1);

/// After a command exits, a `cat` process is started to drain the output of its background
/// processes. This is how long the command's result waits for that start, which takes a millisecond
/// unless the disk hangs.
const READER_STARTS_WITHIN: Duration = Duration::from_secs(1);

/// How long the search for a command's descendants may take before its process group is killed
/// regardless. Reading `/proc` can block on a process that hangs in the kernel.
const SEARCH_TIMEOUT: Duration = Duration::from_millis(500);

/// A running shell and its descendants. They are killed if this is dropped before the shell ends.
///
/// The shell runs as the user of this process, without any capability even for root (unless `--keep-privileges`), and with an
/// empty standard input. It inherits the environment except for the variables in [`REMOVED_VARIABLES`].
/// Background processes that still run after the shell has ended are left alone; see [`Self::release`].
pub(crate) struct Running {
    child: Child,
    /// A helper process that kills the command if the daemon dies; see [`start_guard`].
    guard: Option<Child>,
    starter: Starter,
    run: RunId,
    /// When [`Self::kill`] was first called; `None` before that.
    killed_at: Option<Instant>,
    _ours: OwnCommand,
}

/// Which thread starts the processes of a command.
#[derive(Clone, Copy)]
enum Starter {
    /// The current thread, optionally switching to this user ID and group ID.
    Here(Option<(u32, u32)>),
    Blocking,
}

/// When a command gets a helper process that kills it if the daemon dies; see [`start_guard`].
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Guard {
    /// Only with `--keep-privileges`. In the units' sandbox, systemd kills the command instead.
    IfPrivileged,
    Always,
}

impl Running {
    /// Starts `/bin/sh -c command` from the current thread, which may block on the disk. If `user` is given, the command runs
    /// as that user and group. The returned pipe receives its standard output and standard error.
    pub(crate) fn start_here(
        command: &str,
        user: Option<(u32, u32)>,
    ) -> Result<(Self, pipe::Receiver), String> {
        let mut shell = new_shell(user);
        let output = printing_into_a_pipe(&mut shell).map_err(no_pipe)?;
        let running = spawn_here(shell, command, Starter::Here(user), Guard::IfPrivileged)?;
        Ok((running, output))
    }

    /// Starts the command from a thread that may block, with additional environment variables.
    pub(crate) async fn start_with(
        command: &str,
        environment: &[(&'static str, String)],
    ) -> Result<(Self, pipe::Receiver), String> {
        Self::start_guarded(command, environment, Guard::IfPrivileged).await
    }

    /// Like [`Self::start_with`], but lets the caller choose whether the command gets a guard.
    pub(crate) async fn start_guarded(
        command: &str,
        environment: &[(&'static str, String)],
        guard: Guard,
    ) -> Result<(Self, pipe::Receiver), String> {
        let mut shell = new_shell(None);
        for (name, value) in environment {
            shell.env(name, value);
        }
        // Get the permit before creating the pipe, so that thousands of waiting commands do not
        // exhaust file descriptors.
        let permit = START_PERMIT.acquire().await;
        let output = printing_into_a_pipe(&mut shell).map_err(no_pipe)?;
        Ok((
            spawn(shell, command.to_owned(), guard, permit).await?,
            output,
        ))
    }

    /// Waits until the shell itself has ended. Cancel safe.
    pub(crate) async fn end(&mut self) -> Result<ExitStatus, String> {
        if let Some(killed_at) = self.killed_at
            && timeout_at(killed_at + SEARCH_TIMEOUT, self.child.wait())
                .await
                .is_err()
            && let Some(shell) = self.pid()
        {
            let _ = killpg(shell, Signal::SIGKILL);
        }
        let ended = self.child.wait().await;
        if let Some(mut guard) = self.guard.take() {
            // The command has ended, so kill the helper process that would clean up after it if the
            // daemon died. Do so before the helper's stdin closes, or it would kill the command's
            // process group, including any background processes.
            let _ = guard.start_kill();
        }
        ended.map_err(|error| format!("cannot be waited for: {error}"))
    }

    /// Hands a finished command's output pipe to a `cat` process that discards the data. Without a
    /// reader, the command's background processes would die of SIGPIPE when they print. The `cat`
    /// outlives the daemon, and exits with the last of them.
    pub(super) async fn release(&self, pipe: pipe::Receiver) -> io::Result<()> {
        let start = |user| {
            let mut reader = new_shell(user);
            reader
                .args(["-c", "exec cat"])
                .stdin(pipe.into_blocking_fd()?);
            reader.stdout(Stdio::null()).stderr(Stdio::null());
            reader.spawn().map(drop)
        };
        if let Starter::Here(user) = self.starter {
            return start(user);
        }
        let permit = START_PERMIT.acquire();
        // Without `cat`, nothing would read the command's output pipe, and its background processes
        // would die when they print. So start `cat` from a separate task, which continues even if
        // this function times out or is cancelled.
        let starting = tokio::spawn(async {
            let _permit = permit.await;
            spawn_blocking(|| start(None)).await?
        });
        timeout(READER_STARTS_WITHIN, starting)
            .await
            .unwrap_or(Ok(Ok(())))?
    }

    /// Kills the shell and all of its descendants, unless the shell has ended. They may still exist
    /// when this returns.
    pub(crate) fn kill(&mut self) {
        let (Some(shell), None) = (self.pid(), self.killed_at) else {
            return;
        };
        self.killed_at = Some(Instant::now());
        match self.starter {
            Starter::Here(_) => descendants::kill_now(shell, self.run.clone()),
            Starter::Blocking => descendants::kill_in_background(shell, self.run.clone()),
        }
    }

    /// Returns the pid of the shell, which is also its process group. Returns `None` once the shell
    /// has been reaped, because the number may then belong to another process.
    fn pid(&self) -> Option<Pid> {
        Some(Pid::from_raw(self.child.id()?.try_into().ok()?))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Turns a failed exit status into an error such as `exited with status 1`. The text has no
/// subject, because messages put the command's option name, such as `health-command`, before it.
pub(crate) fn check_exit_status(status: ExitStatus) -> Result<(), String> {
    match (status.code(), status.signal()) {
        (Some(0), _) => Ok(()),
        (Some(code), _) => Err(format!("exited with status {code}")),
        (None, Some(signal)) => Err(format!("was killed by signal {signal}")),
        (None, None) => Err(format!("ended with {status}")),
    }
}

/// Returns advice for a command that may be failing because of the systemd unit's sandbox; `None`
/// if the daemon is not sandboxed.
pub(crate) fn sandbox_advice() -> Option<&'static str> {
    let is_in_unit = std::env::var_os("UNIT_RUNTIME_DIRECTORY").is_some();
    (is_in_unit && !privileges::are_kept()).then_some(SCRIPTS_DROP_IN)
}

fn new_shell(user: Option<(u32, u32)>) -> Command {
    let mut shell = Command::new(shell::PATH);
    if memory::is_spared() {
        shell.args(shell::EXPOSE);
    }
    if let Some((user, group)) = user {
        shell.uid(user).gid(group);
    }
    for variable in REMOVED_VARIABLES {
        shell.env_remove(variable);
    }
    shell.stdin(Stdio::null()).process_group(0);
    shell
}

fn no_pipe(error: io::Error) -> String {
    format!("cannot be given a pipe: {error}")
}

fn printing_into_a_pipe(shell: &mut Command) -> io::Result<pipe::Receiver> {
    let (read, write) = io::pipe()?;
    shell.stderr(write.try_clone()?).stdout(write);
    pipe::Receiver::from_owned_fd(OwnedFd::from(read))
}

/// Starts the shell from one of tokio's blocking threads. Linux capabilities are per thread, and
/// the shell must not inherit those that the main thread may have.
///
/// If the caller stops waiting, the shell is killed as soon as it has started.
async fn spawn(
    shell: Command,
    command: String,
    guard: Guard,
    permit: Result<SemaphorePermit<'static>, AcquireError>,
) -> Result<Running, String> {
    let spawned = spawn_blocking(move || {
        let _permit = permit;
        spawn_here(shell, &command, Starter::Blocking, guard)
    })
    .await;
    spawned.map_err(|error| format!("cannot be started: {error}"))?
}

fn spawn_here(
    mut shell: Command,
    command: &str,
    starter: Starter,
    guard: Guard,
) -> Result<Running, String> {
    shell::pass(shell.as_std_mut(), command);
    let run = RunId::new();
    shell.env(descendants::VARIABLE, run.as_str());
    let spawned = OwnCommand::start(|| {
        let child = shell.spawn()?;
        let id = child.id().and_then(|id| i32::try_from(id).ok());
        Ok((child, Pid::from_raw(id.unwrap_or_default())))
    });
    let (child, ours) = spawned.map_err(|error| format!("cannot be started: {error}"))?;
    let guard = (guard == Guard::Always || privileges::are_kept())
        .then(|| start_guard(&child))
        .flatten();
    Ok(Running {
        child,
        guard,
        starter,
        run,
        killed_at: None,
        _ours: ours,
    })
}

/// Starts a helper process that kills the command's process group if the daemon dies. The helper
/// detects that by its stdin closing.
///
/// It is needed with the drop-in `scripts.conf`, under which systemd does not kill the daemon's
/// children. An old hook would otherwise keep running without a timeout, alongside the next
/// daemon's hooks. The command runs even if the helper cannot be started.
fn start_guard(command: &Child) -> Option<Child> {
    let mut guard = new_shell(None);
    guard.process_group(i32::try_from(command.id()?).ok()?);
    guard
        .args(["-c", "read _; kill -9 0"])
        .stdin(Stdio::piped());
    guard.spawn().ok()
}
