//! Pure: describes the configuration for the operator: one value per line, with its origin.

use std::fmt;
use std::path::PathBuf;

use super::options::OwnOption;
use super::origin::{Origin, Sourced, Written};
use super::text::plain;

/// Printed in place of a secret.
pub(super) const MASK: &str = "***";

/// The widest value, in characters, that the column of the origins makes room for.
const WIDEST: usize = 120;

/// One value. Secrets are already masked.
#[derive(Clone)]
struct Line {
    is_of_group: bool,
    name: &'static str,
    shown: Written,
}

/// The lines, in the order in which they were added.
#[derive(Clone, Default)]
pub(super) struct Lines {
    lines: Vec<Line>,
    /// The files from which certificates and passwords were read, each with its option.
    files: Vec<(&'static str, Written)>,
}

/// The value of a setting that cannot change while the election runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Fixed {
    pub(super) name: &'static str,
    /// Why a reload cannot change the setting.
    pub(super) why: &'static str,
    /// `none` if it is not set.
    pub(super) value: String,
}

impl Fixed {
    pub(super) fn new(name: &'static str, why: &'static str, value: Option<impl ToString>) -> Self {
        let value = value.map_or("none".to_owned(), |value| value.to_string());
        Self { name, why, value }
    }
}

impl Lines {
    /// Adds the line of a value, if there is one.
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

    /// Adds a line that belongs to the group above it.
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

    /// Adds the line of an option, unless the value stands for "not set".
    pub(super) fn add_option<T>(&mut self, option: &OwnOption<T>, found: Option<&Sourced<T>>) {
        let shown = found.and_then(|found| Some(found.with_value(option.show(&found.value)?)));
        self.add(option.name, shown.as_ref());
    }

    pub(super) fn add_file(&mut self, name: &'static str, file: &Written) {
        self.files.push((name, file.clone()));
    }

    /// Returns the file of the first of these options that has one.
    pub(super) fn file(&self, options: &[OwnOption]) -> Option<(&'static str, Written)> {
        let of = |option: &OwnOption| self.files.iter().find(|(name, _)| *name == option.name);
        options.iter().find_map(of).cloned()
    }

    /// Returns the files that keys of a configuration file name, each with its option.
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
        // Longer values are left out: they would push all origins out of sight, and may be wider
        // than the formatter can pad to.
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
