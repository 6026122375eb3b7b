//! Applier: loads the configuration from this process's own command line, environment and config
//! files, without asking a running daemon.

use std::ffi::OsString;
use std::io;
use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::Context;
use nix::errno::Errno;
use nix::net::if_::if_nametoindex;

use crate::cli::Cli;
use crate::config::{self, Config, Problems, Sources};

/// Loads the whole configuration, without asking a running daemon.
pub(super) fn load(cli: &Cli, host_name: &str) -> Result<Config, Problems> {
    let read = |path: &Path| vip_base::file::read(path);
    let networks = config::networks();
    let sources = sources(host_name, &config::process_environment, &read, &networks);
    config::load(&cli.flags, &sources)
}

/// Returns the command line of this process.
pub(super) fn arguments() -> Vec<OsString> {
    std::env::args_os().collect()
}

pub(super) fn host_name() -> anyhow::Result<String> {
    let name = nix::unistd::gethostname().context("cannot get the host name")?;
    Ok(name.to_string_lossy().into_owned())
}

/// Builds the config loader's `Sources` from the arguments, plus this host's real directories and
/// network interfaces.
pub(super) fn sources<'a>(
    host_name: &'a str,
    environment: &'a dyn Fn(&str) -> Option<String>,
    read: &'a dyn Fn(&Path) -> io::Result<Vec<u8>>,
    networks: &'a [(String, Ipv4Addr, u8)],
) -> Sources<'a> {
    Sources {
        environment,
        read,
        list: &config::list_directory,
        // Only `ENODEV` means that the interface is missing. The lookup needs a socket, which a
        // systemd unit may forbid; the daemon reports that error later.
        interface_exists: &|name| if_nametoindex(name) != Err(Errno::ENODEV),
        networks,
        host_name,
    }
}
