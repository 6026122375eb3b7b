//! Pure: reads an option as its row in `options.rs` describes it: parses it or takes its default,
//! and records it for `check-config` and for the comparison at a reload.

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

/// The setting that an option needs in order to have an effect, if that setting is missing.
pub(super) type Unmet = Option<&'static str>;

/// A duration, which messages show as it was written.
pub(super) struct Time {
    pub(super) duration: Duration,
    text: String,
}

impl Reader<'_> {
    /// Returns the value of an option. If it is invalid, reports that and returns the default.
    pub(super) fn get<T: Copy>(&mut self, option: &OwnOption<T>) -> T {
        self.get_unless(None, option)
    }

    /// Like [`Self::get`]. With an `unmet` requirement, the option is not described, and setting
    /// it causes a warning.
    pub(super) fn get_unless<T: Copy>(&mut self, unmet: Unmet, option: &OwnOption<T>) -> T {
        let found = self.option(option);
        self.record(unmet, option, found.as_ref());
        found.map_or(option.syntax.default, |found| found.value)
    }

    /// Describes a value of the process for `check-config`, and keeps it for the comparison at a
    /// reload. A group's values are taken from the finished group instead.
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
        let written = match option.show(&option.syntax.default) {
            Some(_) => self.flag(option).or_else(|| self.in_files(option)),
            None => self.written(option),
        };
        let found = match written {
            Some(written) => self.parse(option.name, &written, parse)?,
            None => Sourced::default(default),
        };
        Some(self.note_for_group(option, found))
    }

    /// Returns the text of an option that has no default.
    pub(super) fn text(&mut self, option: &OwnOption) -> Option<Written> {
        let written = self.written(option)?;
        Some(self.note_for_group(option, written))
    }

    /// Keeps the origin of a per-group option for the group's description, and returns `found`.
    fn note_for_group<T, W>(&mut self, option: &OwnOption<W>, found: Sourced<T>) -> Sourced<T> {
        if let Some(value) = option.scope.group_value {
            let noted = (option.name, found.with_value(value));
            self.group_options.push(noted);
        }
        found
    }

    /// Returns the words of an option that takes several: with commas, spaces or line breaks
    /// between them, or as a list.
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

    /// Warns if an option was set that has no effect without other options.
    pub(super) fn warn_without_effect<T>(
        &mut self,
        name: &'static str,
        value: Option<&Sourced<T>>,
        without: &'static str,
    ) {
        if let Some(value) = value.filter(|value| value.origin != Origin::Default) {
            let caution = WarningKind::Idle { without };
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
