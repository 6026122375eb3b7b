//! Applier: runs all parts of a combined health probe concurrently.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;

use super::command::{self, CommandProbe};
use super::host;
use super::probe::{HealthProbe, ProbeResult};
use super::unit::{self, UnitProbe};
use super::url::{TlsSettings, UrlProbe};
use crate::config::{Probe, ProbeTarget};

/// The parts of a health probe, with their state between attempts. A failure names the failing
/// part.
pub(super) struct Parts<'a> {
    probe: &'a Probe,
    parts: Vec<Part<'a>>,
}

enum Part<'a> {
    Url(UrlProbe),
    Command(Box<CommandProbe>),
    Unit(UnitProbe<'a>),
    Port(SocketAddr, Duration),
    LocalPort(u16, Duration),
    Interface(&'a str),
}

impl<'a> Parts<'a> {
    pub(super) fn of(probe: &'a Probe, tls: &TlsSettings) -> Self {
        let parts = probe.what.parts().iter();
        let parts = parts.filter_map(|target| Part::of(target, probe.timeout, tls));
        Self {
            probe,
            parts: parts.collect(),
        }
    }
}

impl HealthProbe for Parts<'_> {
    async fn run_probe(&mut self) -> ProbeResult {
        let results = join_all(self.parts.iter_mut().map(Part::run_probe)).await;
        let (target, result) = worst(&self.probe.what, results);
        result.about(target)
    }
}

impl<'a> Part<'a> {
    fn of(target: &'a ProbeTarget, timeout: Duration, tls: &TlsSettings) -> Option<Self> {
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
fn worst(what: &ProbeTarget, results: Vec<ProbeResult>) -> (&ProbeTarget, ProbeResult) {
    let bad = what.parts().iter().zip(results);
    let bad = bad.filter(|(_, result)| *result != ProbeResult::Answered(Ok(())));
    let worst = bad.min_by_key(|(_, result)| matches!(result, ProbeResult::NotRun(_)));
    worst.unwrap_or((what, ProbeResult::Answered(Ok(()))))
}
