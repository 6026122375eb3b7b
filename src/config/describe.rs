//! Pure: describes the configuration for the operator: one value per line, with its origin.

use std::fmt;
use std::path::PathBuf;

use super::options::{OwnOption, Reload};
use super::origin::{Origin, Sourced, Written};
use super::text::plain;

/// Printed in place of a secret.
pub(super) const MASK: &str = "***";

/// The widest value, in characters, that the column of the origins makes room for.
const WIDEST: usize = 120;

/// One value. Secrets are already masked.
#[derive(Clone, Debug)]
struct Line {
    indent: &'static str,
    name: &'static str,
    value: String,
    origin: Origin,
}

/// The lines, in the order in which they were added.
#[derive(Clone, Debug, Default)]
pub(super) struct Lines {
    lines: Vec<Line>,
    /// The files from which certificates and passwords were read, each with its option.
    files: Vec<(&'static str, String, Origin)>,
    /// The active options that a reload cannot change.
    pub(super) fixed: Vec<Fixed>,
}

/// The value of an option that only a restart can change.
#[derive(Clone, Debug)]
pub(super) struct Fixed {
    pub(super) name: &'static str,
    /// Why a reload cannot change the option.
    pub(super) why: &'static str,
    /// `None` if the option is not set.
    pub(super) value: Option<String>,
}

impl Lines {
    pub(super) fn add<T>(
        &mut self,
        name: &'static str,
        value: Option<&Sourced<T>>,
        show: impl FnOnce(&T) -> String,
    ) {
        self.add_indented("", name, value, show);
    }

    /// Adds a line that belongs to the group above it.
    pub(super) fn add_to_group<T>(
        &mut self,
        name: &'static str,
        value: Option<&Sourced<T>>,
        show: impl FnOnce(&T) -> String,
    ) {
        self.add_indented("  ", name, value, show);
    }

    /// Adds the line of an option, unless the value stands for "not set".
    pub(super) fn add_option<T>(&mut self, option: &OwnOption<T>, found: Option<&Sourced<T>>) {
        let shown = found.and_then(|found| Some(found.with_value(option.show(&found.value)?)));
        self.add(option.name, shown.as_ref(), Clone::clone);
    }

    /// Keeps the value of an option in [`Self::fixed`], if its row says that it needs a restart.
    pub(super) fn fix<T>(&mut self, option: &OwnOption<T>, found: Option<&Sourced<T>>) {
        if let (Reload::NeedsRestart(why), Some(found)) = (option.reload, found) {
            let (name, value) = (option.name, option.show(&found.value));
            self.fixed.push(Fixed { name, why, value });
        }
    }

    fn add_indented<T>(
        &mut self,
        indent: &'static str,
        name: &'static str,
        value: Option<&Sourced<T>>,
        show: impl FnOnce(&T) -> String,
    ) {
        if let Some(Sourced { value, origin }) = value {
            let (value, origin) = (show(value), origin.clone());
            self.lines.push(Line {
                indent,
                name,
                value,
                origin,
            });
        }
    }

    pub(super) fn add_file(&mut self, name: &'static str, file: &Written) {
        self.files
            .push((name, file.value.clone(), file.origin.clone()));
    }

    /// Returns the file of the first of these options that has one.
    pub(super) fn file(&self, options: &[OwnOption]) -> Option<(&'static str, Written)> {
        let of = |option: &OwnOption| self.files.iter().find(|(name, ..)| *name == option.name);
        let (name, path, origin) = options.iter().find_map(of)?.clone();
        Some((name, Written::new(path, origin)))
    }

    /// Returns the files that keys of a configuration file name, each with its option.
    pub(super) fn files_of_keys(&self) -> Vec<(&'static str, PathBuf)> {
        let files = self
            .files
            .iter()
            .filter(|(.., origin)| matches!(origin, Origin::Key { .. }));
        files.map(|(name, path, _)| (*name, path.into())).collect()
    }

    pub(super) fn remove(&mut self, name: &str) {
        self.lines.retain(|line| line.name != name);
    }

    /// Returns the origin of the value with that name, if there is one.
    pub(super) fn origin(&self, name: &str) -> Option<&Origin> {
        let line = self.lines.iter().find(|line| line.name == name);
        line.map(|line| &line.origin)
    }
}

impl fmt::Display for Lines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |line: &Line| format!("{}{}: {}", line.indent, line.name, plain(&line.value));
        // Longer values are left out: they would push all origins out of sight, and may be wider
        // than the formatter can pad to.
        let widths = self.lines.iter().map(|line| text(line).chars().count());
        let width = widths.filter(|width| *width <= WIDEST).max().unwrap_or(0);
        for line in &self.lines {
            writeln!(
                f,
                "{:width$}  # {}",
                text(line),
                plain(&line.origin.to_string())
            )?;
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
