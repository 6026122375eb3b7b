//! Applier: the probes that need no other program: a port accepts, an interface is up.

use std::net::SocketAddr;
use std::time::Duration;

use nix::ifaddrs::getifaddrs;
use nix::net::if_::InterfaceFlags;
use tokio::net::TcpStream;

use super::probe::{ProbeResult, too_late};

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
