//! Applier: reads facts about this machine, such as its systemd units and disks. The commands share
//! these readers, and each evaluates the results itself.

pub(crate) mod disk;
pub(crate) mod etcd;
pub(crate) mod keepalived;
pub(crate) mod unit;
pub(crate) mod vip_manager;

use std::io;
use std::process::{Command, Stdio};

/// The search path that systemd uses for a service's programs.
pub(crate) const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Runs a command and returns its stdout. The command is killed after two seconds, so that a hung
/// systemd cannot block the caller.
pub(crate) fn output_of(line: &[&str]) -> io::Result<String> {
    let mut command = Command::new("timeout");
    let output = command.arg("2").args(line).stdin(Stdio::null()).output()?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
