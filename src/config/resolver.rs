//! Pure: determines the value of each option declared in the table in `options.rs`.
//!
//! The value is parsed from the configuration, or is the option's default. It is also recorded, so
//! that `check-config` can print it and a reload can detect a change.

use std::fmt;
use std::time::Duration;

use super::describe::Fixed;
use super::duration::Go;
use super::file::File;
use super::layers::Reader;
use super::options::{OwnOption, Reload};
use super::origin::{Origin, Sourced, Written};
use super::report::{Fault, WarningKind};
use super::text::separates_words;

/// The name of an option's missing prerequisite, without which the option has no effect; `None` if
/// nothing is missing.
pub(super) type Unmet = Option<&'static str>;

/// A parsed duration with its original spelling, which is used in messages.
pub(super) struct Time {
    pub(super) duration: Duration,
    text: String,
}

impl Reader<'_> {
    /// Returns the value of an option. If it is invalid, reports that and returns the default.
    pub(super) fn get<T: Copy>(&mut self, option: &OwnOption<T>) -> T {
        self.get_unless(None, option)
    }

    /// Returns the value of an option that has an effect only together with another setting.
    ///
    /// If that other setting is missing, pass its name as `unmet`. The option is then left out of
    /// the `check-config` output, and setting it causes a warning.
    pub(super) fn get_unless<T: Copy>(&mut self, unmet: Unmet, option: &OwnOption<T>) -> T {
        let found = self.option(option);
        self.record(unmet, option, found.as_ref());
        found.map_or(option.syntax.default, |found| found.value)
    }

    /// Returns whether this host can be a witness, which requires a daemon that manages the VIP.
    pub(super) fn allows_witness(&self) -> bool {
        self.manage_vip || self.flags.is_for_command
    }

    /// Records a process-wide option's value, so that `check-config` can print it and a reload can
    /// detect a change. Per-group options are skipped, because their values are later read from the
    /// `Group`.
    ///
    /// Some options only work together with another setting. If that setting is missing, pass its
    /// name as `unmet`. This function then records nothing, and warns if the option is set.
    pub(super) fn record<T>(
        &mut self,
        unmet: Unmet,
        option: &OwnOption<T>,
        found: Option<&Sourced<T>>,
    ) {
        if let Some(without) = unmet {
            self.warn_without_effect(option.name, found, without);
        } else if let (Some(found), None) = (found, option.scope.group_value) {
            self.lines.add_option(option, Some(found));
            if let Reload::NeedsRestart(why) = option.reload {
                let value = option.show(&found.value);
                self.fixed.push(Fixed::new(option.name, why, value));
            }
        }
    }

    /// Returns an option's parsed value from its flag, or else from the config files, or else its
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

    /// Like [`Self::option`], but overrides the default and the parser from the option table.
    pub(super) fn option_with<T, W>(
        &mut self,
        option: &OwnOption<W>,
        default: T,
        parse: impl FnOnce(&str) -> Result<T, Fault>,
    ) -> Option<Sourced<T>> {
        // For an option without a default, an empty flag is treated as unset.
        let written = match option.show(&option.syntax.default) {
            Some(_) => self.flag(option).or_else(|| self.in_files(option)),
            None => self.written(option),
        };
        let found = match written {
            Some(written) => self.parse(option.name, &written, parse)?,
            None => Sourced::default(default),
        };
        Some(self.record_for_group(option, found))
    }

    /// Returns the text of an option that has no default.
    pub(super) fn text(&mut self, option: &OwnOption) -> Option<Written> {
        let written = self.written(option)?;
        Some(self.record_for_group(option, written))
    }

    /// Remembers the origin of a per-group option for the `check-config` output, and returns
    /// `found` unchanged.
    fn record_for_group<T, W>(&mut self, option: &OwnOption<W>, found: Sourced<T>) -> Sourced<T> {
        if let Some(value) = option.scope.group_value {
            let entry = (option.name, found.with_value(value));
            self.group_options.push(entry);
        }
        found
    }

    /// Returns the values of a multi-valued option. They may be given as a YAML list, or separated
    /// by commas, spaces or line breaks.
    pub(super) fn words(&mut self, option: &OwnOption) -> Vec<Written> {
        let typed = self.filled_flag(option).map(|typed| vec![typed]);
        let texts =
            typed.or_else(|| Some(self.common_entry(option.name, File::own)?.items.clone()));
        let words = texts.iter().flatten().flat_map(|text| {
            let words = text.value.split(separates_words);
            words.map(|word| text.with_value(word.to_owned()))
        });
        words.filter(|word| !word.value.is_empty()).collect()
    }

    /// Warns, if the option `name` was set explicitly, that it has no effect without the setting
    /// `without`.
    pub(super) fn warn_without_effect<T>(
        &mut self,
        name: &'static str,
        value: Option<&Sourced<T>>,
        without: &'static str,
    ) {
        if let Some(value) = value.filter(|value| value.origin != Origin::Default) {
            let caution = WarningKind::NoEffect { without };
            self.findings.warning_at(name, &value.origin, caution);
        }
    }
}

impl Time {
    pub(super) fn default(duration: Duration) -> Self {
        let text = Go(duration).to_string();
        Self { duration, text }
    }
}

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}
