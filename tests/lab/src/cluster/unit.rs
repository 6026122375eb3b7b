//! Applier: a program on a host, managed like a systemd unit: it can be started, stopped and
//! restarted automatically, and its output is kept across runs.

use std::io;
use std::process::ExitStatus;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use nix::sys::signal::Signal;
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::Pid;

use super::place::HostEnvironment;
use super::setup::failed;
use super::{Error, Program};
use crate::process::{Disk, Log, Process};
use crate::time::until;

/// A program of a host. It is killed when the host is dropped.
#[derive(Debug)]
pub struct Unit(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// The program's name in messages.
    name: &'static str,
    place: Arc<HostEnvironment>,
    log: Log,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    program: Option<Program>,
    process: Option<Process>,
    /// The disk that the program prints to, if it has one.
    disk: Option<Disk>,
    /// Whether the program should run: set by a start, and cleared by an intended stop.
    wanted: bool,
    /// How long after the program's death the supervisor restarts it; `None` without a supervisor.
    supervised: Option<Duration>,
    lives: u32,
    restarts: u32,
}

impl Unit {
    pub(super) fn new(
        name: &'static str,
        program: Option<Program>,
        place: &Arc<HostEnvironment>,
    ) -> Self {
        Self(Arc::new(Inner {
            name,
            place: Arc::clone(place),
            log: Log::default(),
            state: Mutex::new(State {
                program,
                ..State::default()
            }),
        }))
    }

    /// Returns the program's output over all runs.
    pub fn log(&self) -> &Log {
        &self.0.log
    }

    /// Returns the process ID, or `None` if the program has not been started or has been reaped.
    pub fn id(&self) -> Option<u32> {
        self.0.lock().process.as_ref().map(Process::id)
    }

    /// Returns a line of `/proc/PID/status`, such as `CapEff`.
    pub fn status_field(&self, name: &str) -> io::Result<Option<String>> {
        match &self.0.lock().process {
            Some(process) => process.status_field(name),
            None => Ok(None),
        }
    }

    /// Returns how often the supervisor has restarted the program.
    pub fn restarts(&self) -> u32 {
        self.0.lock().restarts
    }

    /// Sends a signal to the program and its children, as a service manager does. If the program
    /// dies of it, the supervisor restarts it.
    pub fn signal(&self, signal: Signal) -> Result<(), Error> {
        let state = self.0.lock();
        let process = state.process.as_ref().ok_or_else(|| self.not_running())?;
        process.signal(signal).map_err(|cause| {
            let host = self.0.place.namespace().name();
            failed("send a signal to a program on", host, cause)
        })
    }

    /// Returns the disk that the program prints to, if [`Program::logging_to_disk`] was set.
    pub(super) fn disk(&self) -> Option<Disk> {
        self.0.lock().disk.clone()
    }

    /// Sets the delay after which the program is restarted if it exits other than by
    /// [`Unit::stop`]. `None` disables restarts. The setting takes effect at the next start.
    pub(super) fn supervise(&self, after: Option<Duration>) {
        self.0.lock().supervised = after;
    }

    /// Replaces the program. The current process goes on, and the next start runs the new program.
    pub(super) fn install(&self, program: Program) {
        self.0.lock().program = Some(program);
    }

    /// Kills the program and removes it, so that a later start does nothing.
    pub(super) fn uninstall(&self) {
        self.0.lock().program = None;
        self.kill_without_restart();
    }

    /// Starts the program, unless it is running or the host has no such program.
    pub(super) fn start(&self) -> Result<(), Error> {
        let mut state = self.0.lock();
        state.wanted = true;
        self.0.start(&mut state)
    }

    /// Ends the program with `signal`, without a restart, and waits for its end.
    pub(super) fn stop(&self, signal: Signal, limit: Duration) -> Result<ExitStatus, Error> {
        self.begin_to_stop(signal)?;
        self.wait(limit)
    }

    /// Sends the signal that ends the program, without a restart.
    pub(super) fn begin_to_stop(&self, signal: Signal) -> Result<(), Error> {
        self.0.lock().wanted = false;
        self.signal(signal)
    }

    /// Waits for the program's end, and drops the process.
    pub(super) fn wait(&self, limit: Duration) -> Result<ExitStatus, Error> {
        let ended = until(&format!("{} to end", self.0.name), limit, || {
            let mut state = self.0.lock();
            let Some(process) = state.process.as_mut() else {
                return Ok(None);
            };
            match process.exit_status() {
                Ok(Some(status)) => {
                    state.process = None;
                    Ok(Some(status))
                }
                Ok(None) => Err("it is still running".to_owned()),
                Err(error) => Err(error.to_string()),
            }
        })?;
        ended.ok_or_else(|| self.not_running())
    }

    /// Runs the same binary with other arguments, alongside the supervised process. Its output goes
    /// to `log`, and is appended to `file` in the host's directory.
    pub(super) fn run_aside<'a>(
        &self,
        arguments: impl IntoIterator<Item = &'a str>,
        log: &Log,
        file: &str,
    ) -> Result<Process, Error> {
        let place = &self.0.place;
        let path = self
            .0
            .lock()
            .program
            .as_ref()
            .map(|program| program.path.clone());
        let program = Program::new(path.ok_or_else(|| self.not_running())?).args(arguments);
        let started = Process::start(program.command(place), log, &place.directory().join(file));
        started.map_err(|cause| self.0.does_not_start(&program, cause))
    }

    /// Runs the program a second time, as a second systemd unit would: with its own runtime
    /// directory.
    pub(super) fn run_twice(&self, log: &Log) -> Result<Process, Error> {
        let place = &self.0.place;
        let program = self.0.lock().program.clone();
        let program = program.ok_or_else(|| self.not_running())?;
        let program = program.env("RUNTIME_DIRECTORY", "{directory}/second");
        let started = Process::start(
            program.command(place),
            log,
            &place.directory().join("second.log"),
        );
        started.map_err(|cause| self.0.does_not_start(&program, cause))
    }

    /// Kills the program in any state, without a restart.
    pub(super) fn kill_without_restart(&self) {
        let mut state = self.0.lock();
        state.wanted = false;
        state.process = None;
    }

    fn not_running(&self) -> Error {
        Error::NotRunning {
            program: self.0.name,
            host: self.0.place.namespace().name().to_owned(),
        }
    }
}

impl Inner {
    fn does_not_start(&self, program: &Program, cause: io::Error) -> Error {
        Error::Start {
            program: program.path.display().to_string(),
            host: self.place.namespace().name().to_owned(),
            cause,
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn start(self: &Arc<Self>, state: &mut State) -> Result<(), Error> {
        let Some(program) = state.program.clone() else {
            return Ok(());
        };
        if let Some(process) = &mut state.process
            && matches!(process.exit_status(), Ok(None))
        {
            return Ok(());
        }
        let fail = |cause| self.does_not_start(&program, cause);
        let command = program.command(&self.place);
        let file = format!("{}.log", self.name.trim_start_matches("the "));
        let file = self.place.directory().join(file);
        let process = if program.logs_to_disk {
            let (process, disk) =
                Process::start_on_disk(command, &self.log, &file).map_err(fail)?;
            state.disk = Some(disk);
            process
        } else {
            Process::start(command, &self.log, &file).map_err(fail)?
        };
        state.lives += 1;
        if let Some(after) = state.supervised {
            let (unit, life) = (Arc::downgrade(self), state.lives);
            let id = Pid::from_raw(process.id().cast_signed());
            std::thread::Builder::new()
                .name("supervisor".to_owned())
                .spawn(move || supervise(&unit, life, id, after))
                .map_err(fail)?;
        }
        state.process = Some(process);
        Ok(())
    }
}

/// Waits for the end of one run of the program, and starts the next one. The thread does not
/// outlive the unit for long: when the unit is dropped, it kills the process.
fn supervise(unit: &Weak<Inner>, life: u32, id: Pid, after: Duration) {
    // `WNOWAIT` leaves the process to be reaped by its owner. If it has been reaped already, this
    // call fails, and the process has ended all the same.
    let _ = waitid(Id::Pid(id), WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT);
    std::thread::sleep(after);
    let Some(unit) = unit.upgrade() else { return };
    let mut state = unit.lock();
    if state.wanted && state.lives == life {
        state.restarts += 1;
        // If this fails, the code that waits for the host to recover reports a timeout.
        let _ = unit.start(&mut state);
    }
}
