//! Applier: reads this machine for commands. Each fact has one reader here, and each command keeps its own judgement.

pub(crate) mod disk;
pub(crate) mod etcd;
pub(crate) mod keepalived;
pub(crate) mod unit;
pub(crate) mod vip_manager;

use std::io;
use std::process::{Command, Stdio};

/// Where systemd looks for a service's programs.
pub(crate) const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Returns what a program prints within two seconds. A systemd that hangs must not keep anybody waiting.
pub(crate) fn output_of(line: &[&str]) -> io::Result<String> {
    let mut command = Command::new("timeout");
    let output = command.arg("2").args(line).stdin(Stdio::null()).output()?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
