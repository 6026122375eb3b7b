//! Pure: the settings of the local health check (`health-*` options), which decides whether this
//! host may lead.

use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use url::Url;

use super::describe::{display_command, mask_url};
use super::layers::Reader;
use super::options::{
    HEALTH_COMMAND, HEALTH_FALL, HEALTH_INTERFACE, HEALTH_INTERVAL, HEALTH_MODE, HEALTH_PORT,
    HEALTH_RISE, HEALTH_TIMEOUT, HEALTH_UNIT, HEALTH_URL,
};
use super::origin::{Sourced, Written};
use super::parse::{localhost_port, socket_address};
use super::report::{Fault, Findings, WarningKind};
use super::text::is_template;

/// The local health check: what it tests, how often, and how many consecutive results change this
/// host's health.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Probe {
    /// The URL, command, unit, port or interface to check.
    pub what: ProbeTarget,
    /// The time from the start of one check to the start of the next; 50 ms to 1 h.
    pub interval: Duration,
    /// The timeout of one check; 1 ms to 1 h.
    pub timeout: Duration,
    /// How many failures in a row make a healthy host unhealthy; 1 to 100.
    pub fall: u32,
    /// How many successes in a row make an unhealthy host healthy; 1 to 100.
    pub rise: u32,
    /// Whether an unhealthy host may still lead while no host is healthy (`health-mode: prefer`).
    pub only_prefers: bool,
}

/// What a health check tests.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ProbeTarget {
    /// An `http://` or `https://` URL without credentials. A status of 2xx means healthy.
    Url(Url),
    /// A command for `/bin/sh -c`. Exit status 0 means healthy.
    Command(String),
    /// A systemd unit that must be running, by its full name, including `.service`.
    Unit(String),
    /// A TCP port that has to accept a connection.
    Port(SocketAddr),
    /// An interface that has to be up and have a carrier.
    Interface(String),
    /// A combination of several checks, which fails if any of them fails.
    All(Vec<ProbeTarget>),
    /// A TCP port that has to accept a connection on 127.0.0.1 or on ::1.
    LocalPort(u16),
}

/// Reads the health check options. Returns `None` if no check is configured or one of them is
/// invalid.
pub(super) fn resolve(reader: &mut Reader<'_>) -> Option<Sourced<Probe>> {
    let targets = targets(reader);
    for target in targets.iter().flatten() {
        let name = target.value.option();
        reader.lines.add_with(name, Some(target), ProbeTarget::text);
    }
    let checks = "health-unit, health-port, health-interface, health-url or health-command";
    let unmet = targets.is_empty().then_some(checks);
    let parts = Vec::from_iter(targets.iter().flatten().map(|target| target.value.clone()));
    let probe = Probe {
        what: <[_; 1]>::try_from(parts).map_or_else(ProbeTarget::All, |[one]| one),
        interval: reader.get_unless(unmet, &HEALTH_INTERVAL),
        timeout: reader.get_unless(unmet, &HEALTH_TIMEOUT),
        fall: reader.get_unless(unmet, &HEALTH_FALL),
        rise: reader.get_unless(unmet, &HEALTH_RISE),
        only_prefers: reader.get_unless(unmet, &HEALTH_MODE),
    };
    if !probe.only_prefers {
        reader.lines.remove(HEALTH_MODE.name);
    }
    let targets: Vec<_> = targets.into_iter().collect::<Option<_>>()?;
    Some(targets.first()?.with_value(probe))
}

impl ProbeTarget {
    /// Returns the individual checks: the contents of `All`, or otherwise just `self`.
    pub(crate) fn parts(&self) -> &[Self] {
        if let Self::All(parts) = self {
            return parts;
        }
        std::slice::from_ref(self)
    }

    /// Returns the full unit name, including `.service`, if `text` is a valid value for
    /// `health-unit`.
    pub(crate) fn service_name(text: &str) -> Option<String> {
        unit(text).ok().as_ref().map(Self::text)
    }

    pub(crate) fn has_command(&self) -> bool {
        self.parts()
            .iter()
            .any(|part| matches!(part, Self::Command(_)))
    }

    /// Returns the option that sets this kind of probe.
    pub(crate) const fn option(&self) -> &'static str {
        match self {
            Self::Url(_) => HEALTH_URL.name,
            Self::Command(_) => HEALTH_COMMAND.name,
            Self::Unit(_) => HEALTH_UNIT.name,
            Self::Port(_) | Self::LocalPort(_) => HEALTH_PORT.name,
            Self::Interface(_) => HEALTH_INTERFACE.name,
            Self::All(_) => "health-*",
        }
    }

    /// Returns the check's configured value on one line, with the credentials and query of any URL
    /// masked.
    fn text(&self) -> String {
        match self {
            Self::Url(url) => mask_url(url.as_str()),
            Self::Command(command) => display_command(command),
            Self::Unit(name) | Self::Interface(name) => name.clone(),
            Self::Port(address) => address.to_string(),
            Self::LocalPort(port) => format!("localhost:{port}"),
            Self::All(parts) => Vec::from_iter(parts.iter().map(Self::with_value)).join(", "),
        }
    }

    /// Returns the option with its value, such as `health-url http://127.0.0.1/health`.
    ///
    /// A command or URL may contain a password, so only `doctor` may print this. Everything else
    /// uses `Display`.
    pub(crate) fn with_value(&self) -> String {
        let (option, text) = (self.option(), self.text());
        match self {
            Self::Url(_)
            | Self::Unit(_)
            | Self::Port(_)
            | Self::LocalPort(_)
            | Self::Interface(_) => format!("{option} {text}"),
            Self::Command(_) => format!("{option} '{text}'"),
            Self::All(_) => text,
        }
    }
}

/// Names the check at the start of a message, such as `health-port 127.0.0.1:80`. Messages are
/// logged and published, so a command or URL is named only by its option.
impl fmt::Display for ProbeTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Url(_) | Self::Command(_) => f.write_str(self.option()),
            Self::Unit(_) | Self::Port(_) | Self::LocalPort(_) | Self::Interface(_) => {
                f.write_str(&self.with_value())
            }
            Self::All(parts) => {
                f.write_str(&Vec::from_iter(parts.iter().map(Self::to_string)).join(", "))
            }
        }
    }
}

/// Parses all configured health checks. An invalid one is reported, and appears as `None`.
fn targets(reader: &mut Reader<'_>) -> Vec<Option<Sourced<ProbeTarget>>> {
    let url = reader.text(&HEALTH_URL);
    let mut targets = Vec::from_iter(url.map(|url| url_target(&url, &mut reader.findings)));
    let lists: [(_, fn(&str) -> _); 3] = [
        (&HEALTH_INTERFACE, interface),
        (&HEALTH_UNIT, unit),
        (&HEALTH_PORT, port),
    ];
    for (option, parse) in lists {
        let words = reader.words(option);
        for word in without_weights(option.name, &words, &mut reader.findings) {
            targets.push(reader.parse(option.name, word, parse));
        }
    }
    // Ignore a blank command: the shell would exit with 0, so the check would always pass.
    let command = reader.text(&HEALTH_COMMAND);
    if let Some(Sourced { value, origin }) = command.filter(|text| !text.value.trim().is_empty()) {
        targets.push(Some(Sourced::new(ProbeTarget::Command(value), origin)));
    }
    targets
}

/// Removes keepalived's `weight N` suffixes from a list of names, with a warning. If these words
/// were treated as unit or interface names, the check would always fail.
fn without_weights<'a>(
    option: &str,
    mut words: &'a [Written],
    findings: &mut Findings,
) -> Vec<&'a Written> {
    let mut names = Vec::new();
    while let [name, rest @ ..] = words {
        names.push(name);
        words = rest;
        if let [weight, number, rest @ ..] = words
            && weight.value == "weight"
            && number.value.parse::<i32>().is_ok()
        {
            let mut written = weight.with_value(format!("weight {}", number.value));
            words = match rest {
                // In keepalived, `weight N reverse` inverts a check, which we do not support.
                // Dropping the suffix would make the check pass exactly when it should fail. So
                // warn, and treat `weight`, `N` and `reverse` as further names to check. No unit or
                // interface has those names, so the check always fails.
                [next, ..] if next.value == "reverse" => {
                    written.value.push_str(" reverse");
                    findings.warning(option, &written, WarningKind::ReverseWeight);
                    continue;
                }
                [next, rest @ ..] if next.value == "noreverse" => rest,
                _ => rest,
            };
            findings.warning(option, &written, WarningKind::Weight);
        }
    }
    names
}

fn url_target(url: &Written, findings: &mut Findings) -> Option<Sourced<ProbeTarget>> {
    let fault = match health_url(&url.value) {
        Ok(target) => return Some(url.with_value(target)),
        Err(_) if is_template(&url.value) => Fault::Template,
        Err(fault) => fault,
    };
    // Errors are logged and the URL may contain a secret, so the error omits the URL.
    findings.problem_at(HEALTH_URL.name, &url.origin, fault);
    None
}

/// Parses a unit name, appending `.service` as systemctl(1) does.
///
/// Other unit types, such as mounts or timers, are rejected. When systemd cannot be queried, the
/// daemon can still detect that a service has stopped, but cannot do so for other units.
fn unit(text: &str) -> Result<ProbeTarget, Fault> {
    const OTHER_KINDS: [&str; 10] = [
        "automount",
        "device",
        "mount",
        "path",
        "scope",
        "slice",
        "socket",
        "swap",
        "target",
        "timer",
    ];
    let name = text.strip_suffix(".service").unwrap_or(text);
    let is_name = name
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || ":-_.@\\".contains(c));
    let is_other = text
        .rsplit_once('.')
        .is_some_and(|(_, kind)| OTHER_KINDS.contains(&kind));
    match is_name && !is_other && !name.is_empty() && !name.ends_with('@') {
        true => Ok(ProbeTarget::Unit(format!("{name}.service"))),
        false => Err(Fault::HealthUnit),
    }
}

fn port(text: &str) -> Result<ProbeTarget, Fault> {
    if let Some(port) = localhost_port(text) {
        return Ok(ProbeTarget::LocalPort(port));
    }
    let address = socket_address(text, Ipv4Addr::LOCALHOST.into());
    address.map(ProbeTarget::Port).ok_or(Fault::HealthPort)
}

/// Validates an interface name. The interface need not exist yet, since it may be created later.
fn interface(text: &str) -> Result<ProbeTarget, Fault> {
    match text.len() < nix::libc::IFNAMSIZ && !text.contains(['/', ':']) {
        true => Ok(ProbeTarget::Interface(text.to_owned())),
        false => Err(Fault::InterfaceName),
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
