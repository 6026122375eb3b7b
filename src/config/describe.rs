//! Pure: formats the configuration for `check-config`: one value per line, with its origin.

use std::fmt;
use std::path::PathBuf;

use super::options::OwnOption;
use super::origin::{Origin, Sourced, Written};
use super::text::plain;

/// Printed in place of a secret.
pub(super) const MASK: &str = "***";

/// Lines longer than this many characters are ignored when the origin column is aligned.
const WIDEST: usize = 120;

/// One line of the `check-config` output. Secrets are already masked.
#[derive(Clone)]
struct Line {
    is_of_group: bool,
    name: &'static str,
    shown: Written,
}

/// The lines of the `check-config` output, in insertion order.
#[derive(Clone, Default)]
pub(super) struct Lines {
    lines: Vec<Line>,
    /// The files from which certificates and passwords were read, each with its option.
    files: Vec<(&'static str, Written)>,
}

/// The value of a setting that a reload cannot change in place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Fixed {
    pub(super) name: &'static str,
    /// Why a reload cannot change the setting.
    pub(super) why: &'static str,
    /// The formatted value, or `none` if the setting is unset.
    pub(super) value: String,
}

impl Fixed {
    pub(super) fn new(name: &'static str, why: &'static str, value: Option<impl ToString>) -> Self {
        let value = value.map_or("none".to_owned(), |value| value.to_string());
        Self { name, why, value }
    }
}

impl Lines {
    /// Adds a line for `value`; does nothing if it is `None`.
    pub(super) fn add(&mut self, name: &'static str, value: Option<&Sourced<impl ToString>>) {
        self.add_with(name, value, ToString::to_string);
    }

    /// Like [`Self::add`], for a value that `show` formats or masks.
    pub(super) fn add_with<T>(
        &mut self,
        name: &'static str,
        value: Option<&Sourced<T>>,
        show: impl FnOnce(&T) -> String,
    ) {
        self.lines.extend(value.map(|value| Line {
            is_of_group: false,
            name,
            shown: value.with_value(show(&value.value)),
        }));
    }

    /// Adds an indented line, which belongs to the group whose trigger key precedes it.
    pub(super) fn add_to_group(
        &mut self,
        name: &'static str,
        value: Option<&Sourced<impl ToString>>,
    ) {
        self.lines.extend(value.map(|value| Line {
            is_of_group: true,
            name,
            shown: value.with_value(value.value.to_string()),
        }));
    }

    /// Adds the lines of `other` as indented lines, which belong to the last group.
    pub(super) fn append_to_group(&mut self, other: Self) {
        let indented = |line| Line {
            is_of_group: true,
            ..line
        };
        self.lines.extend(other.lines.into_iter().map(indented));
        self.files.extend(other.files);
    }

    /// Adds a line for an option, unless its value means "not set".
    pub(super) fn add_option<T>(&mut self, option: &OwnOption<T>, found: Option<&Sourced<T>>) {
        let shown = found.and_then(|found| Some(found.with_value(option.show(&found.value)?)));
        self.add(option.name, shown.as_ref());
    }

    pub(super) fn add_file(&mut self, name: &'static str, file: &Written) {
        self.files.push((name, file.clone()));
    }

    /// Returns the name and file path of the first of `options` for which a file was read.
    pub(super) fn file(&self, options: &[OwnOption]) -> Option<(&'static str, Written)> {
        let of = |option: &OwnOption| self.files.iter().find(|(name, _)| *name == option.name);
        options.iter().find_map(of).cloned()
    }

    /// Returns the certificate and password files whose paths come from a config file, not from a
    /// flag or variable, each with the name of its option.
    pub(super) fn files_of_keys(&self) -> Vec<(&'static str, PathBuf)> {
        let files = self.files.iter();
        let files = files.filter(|(_, file)| matches!(file.origin, Origin::Key { .. }));
        Vec::from_iter(files.map(|(name, file)| (*name, (&file.value).into())))
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.lines.retain(|line| line.name != name);
    }

    /// Returns the origin of the value with that name, if there is one.
    pub(super) fn origin(&self, name: &str) -> Option<&Origin> {
        let line = self.lines.iter().find(|line| line.name == name);
        line.map(|line| &line.shown.origin)
    }
}

impl fmt::Debug for Lines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Lines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |line: &Line| {
            let indent = if line.is_of_group { "  " } else { "" };
            format!("{indent}{}: {}", line.name, plain(&line.shown.value))
        };
        // Ignore very long lines when aligning: they would push all origins off the screen, and
        // could exceed the formatter's maximum padding width.
        let widths = self.lines.iter().map(|line| text(line).chars().count());
        let width = widths.filter(|width| *width <= WIDEST).max().unwrap_or(0);
        for line in &self.lines {
            let origin = plain(&line.shown.origin.to_string());
            writeln!(f, "{:width$}  # {origin}", text(line))?;
        }
        Ok(())
    }
}

/// Returns a shell command on one line, with each URL in it masked by [`mask_url`].
pub(super) fn display_command(command: &str) -> String {
    Vec::from_iter(command.split_whitespace().map(mask_url)).join(" ")
}

/// Masks the user information and the query of the URL in `word`. The URL may be in shell quotes.
/// A word without a URL is returned unchanged.
pub(super) fn mask_url(word: &str) -> String {
    let Some((scheme, rest)) = word.split_once("://") else {
        return word.to_owned();
    };
    let (rest, query) = match rest.split_once('?') {
        Some((rest, query)) => {
            let closing = &query[query.trim_end_matches(['\'', '"', ')', ';']).len()..];
            (rest, format!("?{MASK}{closing}"))
        }
        None => (rest, String::new()),
    };
    match rest.rsplit_once('@') {
        Some((_, host)) => format!("{scheme}://{MASK}@{host}{query}"),
        None => format!("{scheme}://{rest}{query}"),
    }
}
