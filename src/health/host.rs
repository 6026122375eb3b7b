//! Applier: the built-in health probes, which check that a TCP port is open or an interface is up.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select};
use nix::net::if_::InterfaceFlags;
use tokio::net::TcpStream;

use super::probe::{ProbeResult, too_late};
use crate::interfaces;

pub(super) async fn port(address: SocketAddr, timeout: Duration) -> ProbeResult {
    match tokio::time::timeout(timeout, TcpStream::connect(address)).await {
        Ok(Ok(_)) => ProbeResult::Answered(Ok(())),
        Ok(Err(error)) => ProbeResult::failed(format!("does not accept connections: {error}")),
        Err(_) => ProbeResult::failed(too_late(timeout)),
    }
}

/// Connects to a port on localhost over IPv4 and IPv6 at once, because a firewall may block one. If
/// both fail, returns the IPv4 error, since the host may have no IPv6.
pub(super) async fn local_port(number: u16, timeout: Duration) -> ProbeResult {
    const GOOD: ProbeResult = ProbeResult::Answered(Ok(()));
    let v4 = pin!(port((Ipv4Addr::LOCALHOST, number).into(), timeout));
    let v6 = pin!(port((Ipv6Addr::LOCALHOST, number).into(), timeout));
    match select(v4, v6).await {
        Either::Left((first, _)) | Either::Right((first, _)) if first == GOOD => GOOD,
        Either::Left((failure, v6)) => {
            if v6.await == GOOD {
                GOOD
            } else {
                failure
            }
        }
        Either::Right((_, v4)) => v4.await,
    }
}

pub(super) fn interface(name: &str) -> ProbeResult {
    let flags = match interfaces::flags(name) {
        Ok(flags) => flags,
        Err(error) => return ProbeResult::NotRun(format!("cannot be checked: {error}")),
    };
    let fault = match flags {
        None => "does not exist",
        Some(flags) if !flags.contains(InterfaceFlags::IFF_UP) => "is down",
        Some(flags) if !flags.contains(InterfaceFlags::IFF_RUNNING) => "has no carrier",
        Some(_) => return ProbeResult::Answered(Ok(())),
    };
    ProbeResult::failed(fault)
}
