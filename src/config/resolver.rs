//! Pure: looks up one of our own options and parses it, or returns its default.

use std::fmt::Display;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use super::duration::{self, Go};
use super::layers::ConfigLayers;
use super::options::OwnOption;
use super::origin::{Origin, Sourced, Written};
use super::report::{Fault, Findings, WarningKind};
use super::text::{parse_bool, separates_words};

/// Looks up options and reports what is wrong with them.
pub(super) struct Resolver<'a> {
    pub(super) layers: &'a ConfigLayers<'a>,
    pub(super) findings: &'a mut Findings,
}

/// A duration, and the text that it was written as.
pub(super) struct Time {
    pub(super) duration: Duration,
    pub(super) text: String,
}

impl Resolver<'_> {
    /// Returns the parsed value of an option: that of its flag, else that of the files, else its
    /// default. Returns `None` only if a problem was reported.
    pub(super) fn option<T, W>(
        &mut self,
        option: &OwnOption<W>,
        default: T,
        meaning: impl FnOnce(&str) -> Result<T, Fault>,
    ) -> Option<Sourced<T>> {
        let typed = self.layers.flag(option);
        match typed.or_else(|| self.layers.in_files(option, self.findings)) {
            Some(written) => self
                .findings
                .accept(option.name, &written, meaning(&written.value)),
            None => Some(Sourced::default(default)),
        }
    }

    /// The same for an option that takes one of a few words.
    pub(super) fn choice<T: Copy + PartialEq>(
        &mut self,
        option: &OwnOption<T>,
        default: T,
    ) -> Option<Sourced<T>> {
        self.option(option, default, |text| option.parse(text))
    }

    /// Returns the text of an option that has no default. An empty flag counts as not given.
    pub(super) fn text(&mut self, option: &OwnOption) -> Option<Written> {
        let typed = self.layers.filled_flag(option);
        typed.or_else(|| self.layers.in_files(option, self.findings))
    }

    /// Returns the words of an option that takes several: with commas, spaces or line breaks between them, or as a list.
    pub(super) fn words(&mut self, option: &OwnOption) -> Vec<Written> {
        let layers = self.layers;
        let texts = match layers.filled_flag(option) {
            Some(typed) => vec![typed],
            None => {
                let entry =
                    layers.common_entry(option.name, |it| it.own(option.name), self.findings);
                entry.map(|it| it.items.clone()).unwrap_or_default()
            }
        };
        let words = texts.iter().flat_map(|text| {
            let words = text
                .value
                .split(separates_words)
                .filter(|word| !word.is_empty());
            words.map(|word| text.with_value(word.to_owned()))
        });
        words.collect()
    }

    /// Warns if an option was set that has no effect without other options.
    pub(super) fn warn_without_effect<T>(
        &mut self,
        name: &'static str,
        value: Option<&Sourced<T>>,
        without: &'static str,
    ) {
        if let Some(Sourced { origin, .. }) = value
            && *origin != Origin::Default
        {
            self.findings
                .warning_at(name, origin, WarningKind::Idle { without });
        }
    }
}

impl Time {
    pub(super) fn default(duration: Duration) -> Self {
        Self {
            duration,
            text: Go(duration).to_string(),
        }
    }

    pub(super) fn parse(text: &str) -> Result<Self, Fault> {
        let duration = duration::parse(text).map_err(Fault::Duration)?;
        Ok(Self {
            duration,
            text: text.to_owned(),
        })
    }

    /// Formats the duration for the operator.
    pub(super) fn show(&self) -> String {
        Go(self.duration).to_string()
    }
}

pub(super) fn boolean(text: &str) -> Result<bool, Fault> {
    parse_bool(text).ok_or(Fault::NotOneOf {
        known: "true or false",
    })
}

/// Parses `ADDR:PORT`, or a port alone, which is then on `usual`. The port is never 0.
pub(super) fn socket_address(text: &str, usual: IpAddr) -> Option<SocketAddr> {
    let alone = text.parse().map(|port| SocketAddr::new(usual, port));
    let address = alone.or_else(|_| text.parse()).ok();
    address.filter(|it| it.port() != 0)
}

/// Parses `localhost:PORT`. The name is not looked up, so nothing depends on DNS. The port is never 0.
pub(super) fn localhost_port(text: &str) -> Option<u16> {
    let (host, port) = text.split_once(':')?;
    let port = port.parse().ok().filter(|port| *port != 0);
    port.filter(|_| host.eq_ignore_ascii_case("localhost"))
}

/// Returns a parser for durations within a range.
pub(super) fn time_within(
    range: RangeInclusive<Duration>,
) -> impl FnOnce(&str) -> Result<Time, Fault> {
    move |text| {
        let time = Time::parse(text)?;
        if range.contains(&time.duration) {
            Ok(time)
        } else {
            let (least, most) = (Go(*range.start()), Go(*range.end()));
            Err(Fault::TimeRange { least, most })
        }
    }
}

/// Returns a parser for whole numbers within a range.
pub(super) fn number_within<N: FromStr + Display + PartialOrd>(
    range: RangeInclusive<N>,
) -> impl FnOnce(&str) -> Result<N, Fault> {
    move |text| {
        let number = text.parse().ok().filter(|number| range.contains(number));
        number.ok_or_else(|| Fault::NumberRange {
            least: range.start().to_string(),
            most: range.end().to_string(),
        })
    }
}
