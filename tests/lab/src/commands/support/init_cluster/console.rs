//! Applier: runs commands on a machine, also while another thread stops and starts it.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use vip_lab::netns::Namespace;

/// An operator's access to a machine.
pub(crate) struct Console {
    pub(super) namespace: Namespace,
    pub(super) configuration: PathBuf,
}

impl Console {
    pub(crate) fn name(&self) -> &str {
        self.namespace.name()
    }

    /// Returns a vip-elector command that will run on this machine, with a timeout of 20 s.
    pub(crate) fn operate(&self, daemon: &Path, arguments: &[&str]) -> Command {
        let mut command = self.command("nice");
        // `nice` drops the raised priority that the lab may have, since an operator's command would
        // not have it.
        command.args(["timeout", "20"]).arg(daemon).args(arguments);
        command.arg("--config").arg(&self.configuration);
        command
    }

    /// Sends a signal to every process on this machine, operators' commands included.
    pub(crate) fn signal_all(&self, signal: Signal) -> anyhow::Result<()> {
        let own = self.namespace.inode()?;
        for process in fs::read_dir("/proc")?.flatten() {
            if let Ok(id) = process.file_name().to_string_lossy().parse()
                && fs::metadata(process.path().join("ns/net"))
                    .is_ok_and(|metadata| metadata.ino() == own)
            {
                // Ignore errors, because the process may have exited meanwhile.
                let _ = kill(Pid::from_raw(id), signal);
            }
        }
        Ok(())
    }

    pub(crate) fn runtime(&self) -> PathBuf {
        Path::new("/run/hosts").join(self.name())
    }

    pub(super) fn command(&self, program: impl AsRef<Path>) -> Command {
        let mut command = self.namespace.command(program.as_ref());
        command.env("RUNTIME_DIRECTORY", self.runtime());
        command
    }
}
