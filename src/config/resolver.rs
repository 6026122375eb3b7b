//! Pure: looks up one of our own options and parses it, or returns its default.

use std::time::Duration;

use super::describe::Lines;
use super::duration::Go;
use super::layers::ConfigLayers;
use super::options::OwnOption;
use super::origin::{Origin, Sourced, Written};
use super::report::{Fault, Findings, WarningKind};
use super::text::separates_words;

/// Reads options of the whole process, and does all that their rows in `options.rs` ask for.
pub(super) struct Reader<'a> {
    pub(super) resolver: Resolver<'a>,
    lines: &'a mut Lines,
    /// The setting that is missing for the options to have an effect, if any.
    missing: Option<&'static str>,
}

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

impl<'a> Reader<'a> {
    pub(super) fn new(
        layers: &'a ConfigLayers<'a>,
        findings: &'a mut Findings,
        lines: &'a mut Lines,
    ) -> Self {
        Self {
            resolver: Resolver { layers, findings },
            lines,
            missing: None,
        }
    }

    /// Unless `is_met`, the options that are read next have no effect. They are then not described,
    /// and setting one causes a warning that names `requirement`.
    pub(super) fn only_if(self, is_met: bool, requirement: &'static str) -> Self {
        let missing = (!is_met).then_some(requirement);
        Self { missing, ..self }
    }

    /// Returns the value of an option. If it is invalid, reports that and returns the default.
    pub(super) fn get<T: Copy>(&mut self, option: &OwnOption<T>) -> T {
        let found = self.sourced(option);
        found.map_or(option.syntax.default, |found| found.value)
    }

    /// Like [`Self::get`], but also returns the origin, and `None` if the value is invalid.
    pub(super) fn sourced<T: Copy>(&mut self, option: &OwnOption<T>) -> Option<Sourced<T>> {
        let found = self.resolver.option(option);
        self.record(option, found.as_ref());
        found
    }

    /// Describes a value for `check-config`, and keeps it for the comparison at a reload.
    pub(super) fn record<T>(&mut self, option: &OwnOption<T>, found: Option<&Sourced<T>>) {
        if let Some(missing) = self.missing {
            return self
                .resolver
                .warn_without_effect(option.name, found, missing);
        }
        self.lines.add_option(option, found);
        self.lines.fix(option, found);
    }
}

impl Resolver<'_> {
    /// Returns the parsed value of an option: that of its flag, else that of the files, else its
    /// default. Returns `None` only if a problem was reported.
    pub(super) fn option<T: Copy>(&mut self, option: &OwnOption<T>) -> Option<Sourced<T>> {
        self.option_with(option, option.syntax.default, option.syntax.parse)
    }

    /// Like [`Self::option`], but also keeps the text of a duration, for later messages.
    pub(super) fn time(&mut self, option: &OwnOption<Duration>) -> Option<Sourced<Time>> {
        self.option_with(option, Time::default(option.syntax.default), |text| {
            let (duration, text) = ((option.syntax.parse)(text)?, text.to_owned());
            Ok(Time { duration, text })
        })
    }

    /// Like [`Self::option`], but with another default and parser than those of the row.
    pub(super) fn option_with<T, W>(
        &mut self,
        option: &OwnOption<W>,
        default: T,
        parse: impl FnOnce(&str) -> Result<T, Fault>,
    ) -> Option<Sourced<T>> {
        // For an option that is not set by default, an empty flag counts as not given.
        let typed = match option.show(&option.syntax.default) {
            Some(_) => self.layers.flag(option),
            None => self.layers.filled_flag(option),
        };
        match typed.or_else(|| self.layers.in_files(option, self.findings)) {
            Some(written) => self
                .findings
                .accept(option.name, &written, parse(&written.value)),
            None => Some(Sourced::default(default)),
        }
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
}
