//! Runs the real daemon against a test store. The daemon takes part in the election, but adds no
//! VIP.

use std::path::Path;
use std::process::{Command, Output};

use nix::sys::signal::Signal;
use tempfile::TempDir;
use vip_lab::process::{Log, Process};

use crate::{DCS_TYPE, GENEROUS};

/// The program under test.
const PROGRAM: &str = env!("CARGO_BIN_EXE_vip-elector");

/// The arguments, the environment and the files of one daemon.
pub(crate) struct Site {
    directory: TempDir,
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
}

/// A running daemon, and its log. Killed when dropped.
pub(crate) struct Daemon {
    process: Process,
    log: Log,
}

impl Site {
    /// Returns a host with the trigger value `value` in the group with the trigger key `key`, and
    /// no other settings.
    pub(crate) fn new(key: &str, value: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        std::fs::create_dir(directory.path().join("run")).unwrap();
        let site = Self {
            directory,
            arguments: Vec::new(),
            environment: Vec::new(),
        };
        let file = format!("dcs-type: {DCS_TYPE}\ntrigger-key: {key}\ntrigger-value: {value}\n");
        let file = site.file("vip-manager.yml", &file);
        let run = site.run().display().to_string();
        site.flag(&format!("--vip-manager-config={file}"))
            .variable("RUNTIME_DIRECTORY", &run)
    }

    /// Returns a host that is configured for Patroni mode; starting its daemon also needs the
    /// argument `follow`. It uses `manager-type: hetzner`, which needs no capability, and has no
    /// credentials, so that no VIP is routed.
    pub(crate) fn follower(key: &str, value: &str) -> Self {
        let mut site = Self::new(key, value)
            .more("ip: 192.0.2.10\nnetmask: 32\ninterface: lo\nmanager-type: hetzner\n")
            .variable("HETZNER_CREDENTIALS", "/not/there")
            .variable("HETZNER_URL", "http://127.0.0.1:1");
        site.arguments[0] = site.arguments[0].replace("--vip-manager-config", "--config");
        site.flag("--follow")
    }

    /// Returns a host without a daemon, which knows only the trigger key of the group.
    pub(crate) fn elsewhere(key: &str) -> Self {
        let site = Self {
            directory: tempfile::tempdir().unwrap(),
            arguments: vec![format!("--trigger-key={key}")],
            environment: Vec::new(),
        };
        let run = site.run().display().to_string();
        site.variable("RUNTIME_DIRECTORY", &run)
    }

    pub(crate) fn flag(mut self, flag: &str) -> Self {
        self.arguments.push(flag.to_owned());
        self
    }

    pub(crate) fn variable(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Appends lines to this host's `vip-manager.yml`.
    pub(crate) fn more(self, lines: &str) -> Self {
        let path = self.directory.path().join("vip-manager.yml");
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, text + lines).unwrap();
        self
    }

    /// Writes a file, and returns its path.
    pub(crate) fn file(&self, name: &str, text: &str) -> String {
        let path = self.directory.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    /// Returns the runtime directory.
    pub(crate) fn run(&self) -> std::path::PathBuf {
        self.directory.path().join("run")
    }

    /// Runs the binary with the additional arguments `more`, and waits for it to exit.
    pub(crate) fn output(&self, more: &[&str]) -> Output {
        self.command().args(more).output().unwrap()
    }

    /// Starts the daemon.
    pub(crate) fn start(&self) -> Daemon {
        let log = Log::default();
        let process = Process::start(self.command(), &log, Path::new("/dev/null")).unwrap();
        Daemon { process, log }
    }

    /// Returns the command that runs the program.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(PROGRAM);
        command
            .env_clear()
            .envs(self.environment.iter().cloned())
            .args(&self.arguments);
        command
    }
}

impl Daemon {
    /// Waits until `count` lines of the log contain `text`. The log writes a quote as `\"`.
    pub(crate) fn wait_for_log(&self, text: &str, count: usize) {
        let what = format!("{text:?}, {count} times");
        let logged = text.replace('"', "\\\"");
        let waited = self.log.wait(&what, GENEROUS, |lines| {
            let matching = lines.iter().filter(|line| line.text.contains(&logged));
            (matching.count() >= count).then_some(())
        });
        assert!(waited.is_ok(), "{what} is awaited:\n{}", self.log.tail(50));
    }

    /// Returns the log so far.
    pub(crate) fn log_text(&self) -> String {
        self.log.tail(usize::MAX)
    }

    pub(crate) fn signal(&self, signal: Signal) {
        self.process.signal(signal).unwrap();
    }

    /// Waits until the daemon ends by itself.
    pub(crate) fn exit_code(mut self) -> Option<i32> {
        self.process.wait(GENEROUS).unwrap().code()
    }

    /// Stops the daemon, and returns its whole log.
    pub(crate) fn stop(mut self) -> String {
        self.signal(Signal::SIGTERM);
        let status = self.process.wait(GENEROUS).unwrap();
        let log_text = self.log_text();
        assert!(status.success(), "{status}:\n{log_text}");
        log_text
    }
}
