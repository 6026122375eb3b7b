//! Applier: the probes that need no other program: a unit runs, a port accepts, an interface is up.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use tokio::net::TcpStream;

use super::probe::{ProbeResult, too_late};

/// systemd (236 and later) keeps a link here for each service, from its start until it has stopped or failed. A dynamic user
/// cannot ask systemd itself, because dbus-daemon does not know such users. The directory is in memory, so nothing waits.
const UNITS: &str = "/run/systemd/units";

pub(super) fn unit(name: &str) -> ProbeResult {
    let units = Path::new(UNITS);
    ProbeResult::Answered(
        match units.join(format!("invocation:{name}")).symlink_metadata() {
            Ok(_) => Ok(()),
            Err(_) if !units.exists() => Err(format!(
                "cannot be seen: there is no {UNITS}, as without systemd"
            )),
            Err(error) if error.kind() == ErrorKind::NotFound => Err("does not run".to_owned()),
            Err(error) => Err(format!("cannot be seen in {UNITS}: {error}")),
        },
    )
}

pub(super) async fn port(address: SocketAddr, timeout: Duration) -> ProbeResult {
    ProbeResult::Answered(
        match tokio::time::timeout(timeout, TcpStream::connect(address)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(format!("accepts no connection: {error}")),
            Err(_) => Err(too_late(timeout)),
        },
    )
}

pub(super) fn interface(name: &str) -> ProbeResult {
    let found = match getifaddrs() {
        Ok(mut all) => all.find(|it| it.interface_name == name),
        Err(error) => return ProbeResult::NotAsked(format!("cannot be looked at: {error}")),
    };
    let fault = match found.map(|it| it.flags) {
        None => "does not exist",
        Some(flags) if !flags.contains(InterfaceFlags::IFF_UP) => "is down",
        Some(flags) if !flags.contains(InterfaceFlags::IFF_RUNNING) => "has no carrier",
        Some(_) => return ProbeResult::Answered(Ok(())),
    };
    ProbeResult::Answered(Err(fault.to_owned()))
}
