//! Applier: runs the individual checks of a health probe, and picks the worst result.

use std::net::SocketAddr;
use std::time::Duration;

use super::command::{self, CommandProbe};
use super::host;
use super::probe::{HealthProbe, ProbeResult};
use super::unit::{self, UnitProbe};
use super::url::{TlsSettings, UrlProbe};
use crate::config::{Probe, ProbeTarget};

/// One check of a health probe, with its state between runs.
pub(super) enum Part<'a> {
    Url(UrlProbe),
    Command(Box<CommandProbe>),
    Unit(UnitProbe<'a>),
    Port(SocketAddr, Duration),
    LocalPort(u16, Duration),
    Interface(&'a str),
}

impl<'a> Part<'a> {
    /// Returns `None` for [`ProbeTarget::All`], which is no single check.
    pub(super) fn of(
        target: &'a ProbeTarget,
        timeout: Duration,
        tls: &TlsSettings,
    ) -> Option<Self> {
        Some(match target {
            ProbeTarget::Url(url) => Self::Url(UrlProbe::new(url.clone(), timeout, tls.clone())),
            ProbeTarget::Command(command) => {
                Self::Command(Box::new(CommandProbe::new(command.clone(), timeout)))
            }
            ProbeTarget::Unit(name) => Self::Unit(UnitProbe::new(name, timeout)),
            ProbeTarget::Port(address) => Self::Port(*address, timeout),
            ProbeTarget::LocalPort(port) => Self::LocalPort(*port, timeout),
            ProbeTarget::Interface(name) => Self::Interface(name),
            ProbeTarget::All(_) => return None,
        })
    }
}

impl HealthProbe for Part<'_> {
    async fn run_probe(&mut self) -> ProbeResult {
        match self {
            Self::Url(url) => url.run_probe().await,
            Self::Command(command) => command.run_probe().await,
            Self::Unit(unit) => unit.run_probe().await,
            Self::Port(address, timeout) => host::port(*address, *timeout).await,
            Self::LocalPort(port, timeout) => host::local_port(*port, *timeout).await,
            Self::Interface(name) => host::interface(name),
        }
    }
}

/// Runs each part once on the current thread. Returns the worst result, and the part that produced
/// it.
pub(super) async fn try_once(
    probe: &Probe,
    tls: TlsSettings,
    user: Option<(u32, u32)>,
) -> (&ProbeTarget, ProbeResult) {
    let mut results = Vec::new();
    for target in probe.what.parts() {
        results.push(match (target, Part::of(target, probe.timeout, &tls)) {
            (ProbeTarget::Command(command), _) => {
                command::try_once(command, probe.timeout, user).await
            }
            (_, Some(Part::Url(url))) => match url.ready() {
                Ok(mut asking) => asking.run_probe().await,
                Err(why) => ProbeResult::failed(why),
            },
            (ProbeTarget::Unit(name), _) => unit::try_once(name, probe.timeout).await,
            (_, Some(mut part)) => part.run_probe().await,
            (_, None) => continue,
        });
    }
    worst(&probe.what, results)
}

/// Returns the first failed part, or else the first that could not be run, or else success.
pub(super) fn worst(what: &ProbeTarget, results: Vec<ProbeResult>) -> (&ProbeTarget, ProbeResult) {
    let bad = what.parts().iter().zip(results);
    let bad = bad.filter(|(_, result)| *result != ProbeResult::Answered(Ok(())));
    let worst = bad.min_by_key(|(_, result)| matches!(result, ProbeResult::NotRun(_)));
    worst.unwrap_or((what, ProbeResult::Answered(Ok(()))))
}
