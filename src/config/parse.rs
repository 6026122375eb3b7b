//! Pure: parses the text of an option's value.

use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use super::duration::{self, Go};
use super::report::Fault;
use super::text::{keyword, parse_bool};

pub(super) fn boolean(text: &str) -> Result<bool, Fault> {
    parse_bool(text).ok_or(Fault::NotOneOf {
        known: "true or false",
    })
}

/// Parses vip-manager's `interval`, a number of milliseconds.
pub(super) fn interval(text: &str) -> Result<Go, Fault> {
    let milliseconds = text.parse().map_err(|_| Fault::Interval)?;
    Ok(Go(Duration::from_millis(milliseconds)))
}

pub(super) fn duration_within(
    range: RangeInclusive<Duration>,
    text: &str,
) -> Result<Duration, Fault> {
    let duration = duration::parse(text).map_err(Fault::Duration)?;
    let (min, max) = (Go(*range.start()), Go(*range.end()));
    match range.contains(&duration) {
        true => Ok(duration),
        false => Err(Fault::TimeRange { min, max }),
    }
}

/// Like [`duration_within`], but refuses fractions of a second.
pub(super) fn seconds_within(
    range: RangeInclusive<Duration>,
    text: &str,
) -> Result<Duration, Fault> {
    let duration = duration_within(range, text)?;
    match duration.subsec_nanos() {
        0 => Ok(duration),
        _ => Err(Fault::NotOneOf {
            known: "a whole number of seconds",
        }),
    }
}

/// Parses `announce-refresh`: 1 s to 24 h, or zero for no refreshes.
pub(super) fn refresh_interval(text: &str) -> Result<Duration, Fault> {
    let time = duration::parse(text).map_err(Fault::Duration)?;
    let range = Duration::from_secs(1)..=Duration::from_secs(24 * 60 * 60);
    match time.is_zero() || range.contains(&time) {
        true => Ok(time),
        false => Err(Fault::AnnounceRefresh),
    }
}

pub(super) fn number_within<N: FromStr + Display + PartialOrd>(
    range: RangeInclusive<N>,
    text: &str,
) -> Result<N, Fault> {
    let number = text.trim().parse().ok();
    number
        .filter(|number| range.contains(number))
        .ok_or_else(|| Fault::NumberRange {
            min: range.start().to_string(),
            max: range.end().to_string(),
        })
}

/// Parses `ADDR:PORT`, or a bare port, for which the IP address defaults to `usual`. Port 0 is
/// rejected.
pub(super) fn socket_address(text: &str, usual: IpAddr) -> Option<SocketAddr> {
    let alone = text.parse().map(|port| SocketAddr::new(usual, port));
    let address = alone.or_else(|_| text.parse()).ok();
    address.filter(|address| address.port() != 0)
}

/// Parses `localhost:PORT`. The name is not looked up, so nothing depends on DNS. The port is never 0.
pub(super) fn localhost_port(text: &str) -> Option<u16> {
    let (host, port) = text.split_once(':')?;
    let port = port.parse().ok().filter(|port| *port != 0);
    port.filter(|_| host.eq_ignore_ascii_case("localhost"))
}

/// Parses the address of the status port; `None` for `off`.
pub(super) fn listen_address(text: &str) -> Result<Option<SocketAddr>, Fault> {
    if keyword(text) == "off" {
        return Ok(None);
    }
    // A bare port binds to localhost, so that the status port is not exposed to the network by
    // accident.
    let local = Ipv4Addr::LOCALHOST.into();
    let named = localhost_port(text).map(|port| SocketAddr::new(local, port));
    let address = named.or_else(|| socket_address(text, local));
    address
        .filter(|address| !address.ip().is_multicast())
        .map(Some)
        .ok_or(Fault::Listen)
}

/// Parses the UDP address for heartbeats. For a bare port, the IP address defaults to `usual`.
pub(super) fn peer_address(text: &str, usual: IpAddr) -> Result<SocketAddr, Fault> {
    socket_address(text, usual)
        .filter(|address| !address.ip().is_multicast())
        .ok_or(Fault::PeerListen)
}
