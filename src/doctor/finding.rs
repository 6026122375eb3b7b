//! Pure: a finding of the doctor, and the collection of those about one group.

use std::fmt::Write;

use serde::Serialize;
use vip_core::election::cause::Cause;
use vip_store::explanation::Explanation;
use vip_store::text::printable;

use super::subject::Subject;
use crate::cli::style::{Colour, Style};

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Finding {
    /// How serious it is.
    pub level: Level,
    /// What the finding is about.
    pub about: Subject,
    /// The group's trigger key, if the finding concerns a single group.
    pub group: Option<String>,
    /// What was found, as a sentence.
    pub what: String,
    /// What to do about it.
    pub remedy: Option<String>,
    /// Whether this is the verdict that a failover of the group would work.
    #[serde(skip)]
    pub is_ready: bool,
    /// The causes of the failure that `what` quotes, if it quotes one.
    #[serde(skip)]
    pub causes: Vec<Cause>,
}

/// How serious a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    /// Everything is as it should be.
    Ok,
    /// The check was not possible here.
    Unknown,
    /// It works, but will cause trouble some day.
    Warning,
    /// It does not work, or will not.
    Problem,
}

impl Level {
    /// Returns the name that is used in reports.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Unknown => "unknown",
            Self::Warning => "warning",
            Self::Problem => "problem",
        }
    }

    const fn colour(self) -> Colour {
        match self {
            Self::Ok => Colour::Green,
            Self::Unknown => Colour::Cyan,
            Self::Warning => Colour::Yellow,
            Self::Problem => Colour::BoldRed,
        }
    }
}

impl Finding {
    /// Adds the finding to a text, with its subject padded to `width`.
    pub(super) fn write(&self, text: &mut String, width: usize, style: Style) {
        let level = format!("{:<7}", self.level.name());
        let level = style.paint(self.level.colour(), &level);
        let _ = writeln!(
            text,
            "{level}  {:width$}  {}",
            self.about.label(),
            printable(&self.what)
        );
        if let Some(remedy) = &self.remedy {
            let _ = writeln!(text, "{:7}  {:width$}  -> {}", "", "", printable(remedy));
        }
    }
}

/// Collects findings about one group, or about what all groups share.
#[derive(Debug, Default)]
pub struct Findings {
    group: Option<String>,
    found: Vec<Finding>,
}

impl Findings {
    /// Starts an empty collection, for the group with this trigger key if one is given.
    pub fn of(group: Option<&str>) -> Self {
        Self {
            group: group.map(str::to_owned),
            found: Vec::new(),
        }
    }

    /// Returns the findings in the order in which they were added.
    pub fn done(self) -> Vec<Finding> {
        self.found
    }

    pub(super) fn has(&self, is_wanted: impl Fn(&Finding) -> bool) -> bool {
        self.found.iter().any(is_wanted)
    }

    pub(super) fn retain(&mut self, is_kept: impl Fn(&Finding) -> bool) {
        self.found.retain(is_kept);
    }

    /// Removes all findings about these subjects.
    pub(super) fn remove(&mut self, subjects: &[Subject]) {
        self.retain(|finding| !subjects.contains(&finding.about));
    }

    pub(super) fn append(&mut self, other: Self) {
        self.found.extend(other.found);
    }

    /// Adds a finding that all is well.
    pub fn ok(&mut self, about: Subject, what: impl Into<Explanation>) {
        self.add(Level::Ok, about, what.into(), None);
    }

    /// Adds the finding that a failover would work.
    pub(super) fn ready(&mut self, summary: &str) {
        self.ok(Subject::Verdict, format!("ready: {summary}"));
        if let Some(finding) = self.found.last_mut() {
            finding.is_ready = true;
        }
    }

    /// Adds a finding that a check was not possible, with what would make it possible.
    pub fn unknown(
        &mut self,
        about: Subject,
        what: impl Into<Explanation>,
        remedy: impl Into<String>,
    ) {
        self.add(Level::Unknown, about, what.into(), Some(remedy.into()));
    }

    /// Adds a finding about something that will cause trouble some day.
    pub fn warning(
        &mut self,
        about: Subject,
        what: impl Into<Explanation>,
        remedy: impl Into<String>,
    ) {
        self.add(Level::Warning, about, what.into(), Some(remedy.into()));
    }

    /// Adds a finding about something that does not work, or will not.
    pub fn problem(
        &mut self,
        about: Subject,
        what: impl Into<Explanation>,
        remedy: impl Into<String>,
    ) {
        self.add(Level::Problem, about, what.into(), Some(remedy.into()));
    }

    fn add(&mut self, level: Level, about: Subject, what: Explanation, remedy: Option<String>) {
        let group = self.group.clone();
        self.found.push(Finding {
            level,
            about,
            group,
            what: what.text,
            remedy,
            is_ready: false,
            causes: what.causes,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ready_group_is_known_by_its_finding() {
        let mut findings = Findings::default();
        findings.ready("web2 takes over");
        findings.ok(Subject::Verdict, "none yet");
        let ready = Vec::from_iter(findings.done().iter().map(|finding| finding.is_ready));
        assert_eq!(ready, [true, false]);
    }
}
