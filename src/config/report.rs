//! Pure: the messages about the configuration for the operator: errors ([`Problem`]) and warnings
//! ([`Warning`]).

mod caution;
mod fault;

use std::collections::BTreeSet;
use std::error::Error;
use std::path::PathBuf;
use std::{fmt, io};

pub(crate) use self::caution::WarningKind;
pub(crate) use self::fault::Fault;
use vip_base::error_chain::Chain;
use vip_store::text::cut;

use super::origin::{Origin, Sourced, Written};
use super::text::{is_template, keyword, plain};

/// How many characters of a value or key a message quotes.
pub(super) const MAX_QUOTED: usize = 200;
/// The maximum length of a message's explanation, in characters. Only an explanation that embeds a
/// huge value gets truncated.
const MAX_MESSAGE: usize = 1500;
/// The maximum number of errors printed. Keep in sync with docs/configuration.md.
const MAX_LISTED: usize = 30;

/// An error or warning about one configuration value.
#[derive(Clone, Debug)]
pub struct Report<K> {
    /// The current name of the setting.
    pub setting: String,
    /// The value as written; `None` if it is secret or missing.
    pub value: Option<String>,
    /// The flag, variable or file line that the value came from.
    pub origin: Origin,
    /// The kind of error or warning, which provides the message text.
    pub kind: K,
}

/// A reason why the configuration cannot be used.
pub(crate) type Problem = Report<Fault>;

/// A setting that can be used, but is probably not what the operator meant.
pub(crate) type Warning = Report<WarningKind>;

/// All problems of a configuration; never empty.
#[derive(Debug)]
pub struct Problems(pub Vec<Problem>);

/// All problems and warnings that were found while reading the configuration.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) problems: Vec<Problem>,
    pub(super) warnings: Vec<Warning>,
}

impl<K: fmt::Display> Report<K> {
    pub(super) fn new(setting: &str, value: Option<String>, origin: &Origin, kind: K) -> Self {
        Self {
            setting: setting.to_owned(),
            value,
            origin: origin.clone(),
            kind,
        }
    }

    /// Returns the message without the file name and line number. `join` uses this when it
    /// validates a config file that it has not written yet, which the operator could not look at.
    pub(crate) fn without_origin(mut self) -> String {
        self.origin = Origin::Default;
        self.to_string()
    }
}

impl Findings {
    /// Removes duplicates. They occur because several groups share the environment and the host's
    /// name.
    pub(super) fn without_repetitions(mut self) -> Self {
        unique(&mut self.problems);
        unique(&mut self.warnings);
        self
    }

    pub(super) fn problem(&mut self, setting: &str, at: &Sourced<impl ToString>, kind: Fault) {
        let value = at.value.to_string();
        let kind = match is_template(&value) {
            true => Fault::Template,
            false => kind.about(&value),
        };
        let problem = Report::new(setting, Some(value), &at.origin, kind);
        self.problems.push(problem);
    }

    /// Reports a problem without quoting the value, because it is secret or missing.
    pub(super) fn problem_at(&mut self, setting: &str, origin: &Origin, kind: Fault) {
        self.problems.push(Report::new(setting, None, origin, kind));
    }

    pub(super) fn warning(
        &mut self,
        setting: &str,
        at: &Sourced<impl ToString>,
        kind: WarningKind,
    ) {
        let warning = Report::new(setting, Some(at.value.to_string()), &at.origin, kind);
        self.warnings.push(warning);
    }

    pub(super) fn warning_at(&mut self, setting: &str, origin: &Origin, kind: WarningKind) {
        self.warnings.push(Report::new(setting, None, origin, kind));
    }

    /// Returns the parsed value with its origin, or reports the problem and returns `None`.
    pub(super) fn accept<T>(
        &mut self,
        setting: &str,
        written: &Written,
        meaning: Result<T, Fault>,
    ) -> Option<Sourced<T>> {
        let value = meaning.map_err(|fault| self.problem(setting, written, fault));
        Some(written.with_value(value.ok()?))
    }
}

fn unique<K: fmt::Display>(reports: &mut Vec<Report<K>>) {
    let mut seen = BTreeSet::new();
    reports.retain(|report| seen.insert(report.to_string()));
}

impl<K: fmt::Display> fmt::Display for Report<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&plain(&self.setting))?;
        if let Some(value) = &self.value {
            match value.char_indices().nth(MAX_QUOTED) {
                Some((end, _)) => write!(f, " {:?}…", &value[..end])?,
                None => write!(f, " {value:?}")?,
            }
        }
        if self.origin != Origin::Default {
            write!(f, " ({})", plain(&self.origin.to_string()))?;
        }
        write!(f, " {}", plain(&cut(&self.kind.to_string(), MAX_MESSAGE)))
    }
}

impl Error for Problem {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.kind.source()
    }
}

/// Formats each problem on its own line, with its causes. The list is [capped].
impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line = |problem: &Problem| plain(&Chain(problem).to_string());
        f.write_str(&capped(self.0.iter().map(line)).join("\n"))
    }
}

/// Returns the first [`MAX_LISTED`] errors, followed by the number of the others. One mistake in a
/// generated file can cause thousands of errors.
pub(crate) fn capped(errors: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut errors = errors.into_iter();
    let mut listed = Vec::from_iter(errors.by_ref().take(MAX_LISTED));
    let more = errors.count();
    listed.extend((more > 0).then(|| format!("and {more} more; fix the errors above first")));
    listed
}

impl Error for Problems {}

impl Problems {
    /// Returns the files that have problems.
    pub(crate) fn files(&self) -> BTreeSet<PathBuf> {
        let file = |problem: &Problem| match (problem.origin.file(), &problem.kind) {
            (Some(file), _) => Some(file.to_owned()),
            (_, Fault::Unreadable(_)) => problem.value.as_ref().map(PathBuf::from),
            (_, _) => None,
        };
        self.0.iter().filter_map(file).collect()
    }

    /// Returns the files that could not be read.
    pub(crate) fn unreadable_files(&self) -> BTreeSet<PathBuf> {
        let file = |problem: &Problem| match (&problem.kind, &problem.value, &problem.origin) {
            (Fault::Unreadable(_), Some(path), _) => Some(path.into()),
            (Fault::Unreadable(_), None, Origin::File(path)) => Some(path.clone()),
            (_, _, _) => None,
        };
        self.0.iter().filter_map(file).collect()
    }

    /// If the first problem is a duplicate trigger key or VIP, returns the other config file that
    /// has it. A duplicate within one file does not count.
    pub(crate) fn repeated_file(&self) -> Option<&Origin> {
        let first = self.0.first()?;
        if let Fault::SameKey { other } | Fault::SameAddress { other } = &first.kind {
            return Some(other).filter(|other| other.file() != first.origin.file());
        }
        None
    }

    /// Returns whether loading failed because no config file, config directory or group was
    /// specified.
    pub(crate) fn lack_a_file(&self) -> bool {
        self.any(|problem| matches!(problem.kind, Fault::NoFile))
    }

    /// Returns whether a setting was rejected because it is valid only in Patroni mode.
    pub(crate) fn suggest_a_follower(&self) -> bool {
        self.any(|problem| {
            let is_patroni = problem.value.as_deref().map(keyword).as_deref() == Some("patroni");
            matches!(
                (&problem.kind, is_patroni),
                (Fault::FollowerOnly, _) | (Fault::DcsType, true)
            )
        })
    }

    /// Returns whether some problem exists only because this user may not read a file.
    pub fn lack_permission(&self) -> bool {
        self.any(|problem| {
            let cause = problem.source().and_then(|cause| cause.downcast_ref());
            cause.map(io::Error::kind) == Some(io::ErrorKind::PermissionDenied)
        })
    }

    fn any(&self, is_match: impl Fn(&Problem) -> bool) -> bool {
        self.0.iter().any(is_match)
    }
}
