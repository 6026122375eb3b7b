//! Pure: the settings of the local probe, which checks whether this host is fit to lead.

use std::fmt;
use std::time::Duration;

use url::Url;

use super::describe::Lines;
use super::layers::ConfigLayers;
use super::options::{
    HEALTH_COMMAND, HEALTH_FALL, HEALTH_INTERVAL, HEALTH_RISE, HEALTH_TIMEOUT, HEALTH_URL,
};
use super::origin::{Sourced, Written};
use super::report::{Fault, Findings};
use super::resolver::{Resolver, Time, number_within, time_within};

/// What the probe checks, how often, and how many equal results in a row change this host's health.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Probe {
    /// The URL or the command that is tried.
    pub what: ProbeTarget,
    /// The time from the start of one try to the start of the next; 50 ms to 1 h.
    pub interval: Duration,
    /// Timeout of one try; 1 ms to 1 h.
    pub timeout: Duration,
    /// How many failures in a row make a healthy host unhealthy; 1 to 100.
    pub fall: u32,
    /// How many successes in a row make an unhealthy host healthy; 1 to 100.
    pub rise: u32,
}

/// What a probe tries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeTarget {
    /// An `http://` or `https://` URL without credentials. A status of 2xx means healthy.
    Url(Url),
    /// A command for `/bin/sh -c`. Exit status 0 means healthy.
    Command(String),
}

const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(1);
const FALL: u32 = 3;
const RISE: u32 = 2;
const LEAST_INTERVAL: Duration = Duration::from_millis(50);
const LEAST_TIMEOUT: Duration = Duration::from_millis(1);
const MAX_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// Returns `None` if no probe is set, or if a problem was reported.
pub(super) fn resolve(
    layers: &ConfigLayers<'_>,
    findings: &mut Findings,
    lines: &mut Lines,
) -> Option<Sourced<Probe>> {
    let mut resolver = Resolver { layers, findings };
    let url = resolver.text(&HEALTH_URL);
    let command = resolver.text(&HEALTH_COMMAND);
    let mut time = |option, default, least| {
        let default = Time::default(default);
        resolver.option(option, default, time_within(least..=MAX_INTERVAL))
    };
    let interval = time(&HEALTH_INTERVAL, INTERVAL, LEAST_INTERVAL);
    let timeout = time(&HEALTH_TIMEOUT, TIMEOUT, LEAST_TIMEOUT);
    let mut count = |option, default| resolver.option(option, default, number_within(1..=100));
    let fall = count(&HEALTH_FALL, FALL);
    let rise = count(&HEALTH_RISE, RISE);

    if url.is_none() && command.is_none() {
        let without = "health-url or health-command";
        resolver.warn_without_effect(HEALTH_INTERVAL.name, interval.as_ref(), without);
        resolver.warn_without_effect(HEALTH_TIMEOUT.name, timeout.as_ref(), without);
        resolver.warn_without_effect(HEALTH_FALL.name, fall.as_ref(), without);
        resolver.warn_without_effect(HEALTH_RISE.name, rise.as_ref(), without);
        return None;
    }
    let what = what(url, command, resolver.findings)?;
    lines.add(what.value.option(), Some(&what), ProbeTarget::text);
    lines.add(HEALTH_INTERVAL.name, interval.as_ref(), Time::show);
    lines.add(HEALTH_TIMEOUT.name, timeout.as_ref(), Time::show);
    lines.add(HEALTH_FALL.name, fall.as_ref(), u32::to_string);
    lines.add(HEALTH_RISE.name, rise.as_ref(), u32::to_string);
    Some(what.with_value(Probe {
        what: what.value.clone(),
        interval: interval?.value.duration,
        timeout: timeout?.value.duration,
        fall: fall?.value,
        rise: rise?.value,
    }))
}

impl ProbeTarget {
    /// Returns the option that sets this kind of probe.
    const fn option(&self) -> &'static str {
        match self {
            Self::Url(_) => HEALTH_URL.name,
            Self::Command(_) => HEALTH_COMMAND.name,
        }
    }

    /// Returns the URL or the command, on one line.
    fn text(&self) -> String {
        match self {
            Self::Url(url) => url.to_string(),
            Self::Command(command) => command.split_whitespace().collect::<Vec<_>>().join(" "),
        }
    }
}

/// Formats the probe as the beginning of a sentence for the operator:
/// `health-url http://127.0.0.1/health`.
impl fmt::Display for ProbeTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (option, text) = (self.option(), self.text());
        match self {
            Self::Url(_) => write!(f, "{option} {text}"),
            Self::Command(_) => write!(f, "{option} '{text}'"),
        }
    }
}

fn what(
    url: Option<Written>,
    command: Option<Written>,
    findings: &mut Findings,
) -> Option<Sourced<ProbeTarget>> {
    let Some(url) = url else {
        return command
            .map(|command| command.with_value(ProbeTarget::Command(command.value.clone())));
    };
    if let Some(command) = command {
        let other = url.origin.clone();
        findings.problem_at(
            HEALTH_COMMAND.name,
            &command.origin,
            Fault::TwoProbes { other },
        );
    }
    match health_url(&url.value) {
        // The text may hold a secret, so it is not quoted.
        Err(fault) if url.value.contains('@') => {
            findings.problem_at(HEALTH_URL.name, &url.origin, fault);
            None
        }
        meaning => findings.accept(HEALTH_URL.name, &url, meaning),
    }
}

fn health_url(text: &str) -> Result<ProbeTarget, Fault> {
    let url = Url::parse(text).map_err(Fault::HealthUrl)?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(Fault::HealthScheme);
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err(Fault::HealthCredentials);
    }
    Ok(ProbeTarget::Url(url))
}
