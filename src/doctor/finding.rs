//! Pure: the result of one `doctor` check, and a collector for such results.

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
    /// The severity of the finding.
    pub level: Level,
    /// What the finding is about.
    pub about: Subject,
    /// The group's trigger key, if the finding concerns a single group.
    pub group: Option<String>,
    /// What was found, as a sentence.
    pub what: String,
    /// Advice on how to fix the problem; `None` for a check that passed.
    pub remedy: Option<String>,
    /// Whether this finding states that a failover of the group would work.
    #[serde(skip)]
    pub is_ready: bool,
    /// The machine-readable causes of the error quoted in `what`; empty if it quotes none.
    #[serde(skip)]
    pub causes: Vec<Cause>,
}

/// How serious a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    /// The check passed.
    Ok,
    /// The check could not be carried out.
    Unknown,
    /// The setup works now, but is likely to cause problems later.
    Warning,
    /// The setup does not work, or is certain to fail.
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
    /// Returns whether the two findings are printed identically, whichever groups they concern.
    pub(super) fn is_copy_of(&self, other: &Self) -> bool {
        (self.level, self.about, &self.what, &self.remedy)
            == (other.level, other.about, &other.what, &other.remedy)
    }

    /// Appends the finding to `text`, with its subject padded to `width`.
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

/// Collects the findings about one group, or the host-wide findings.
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

    /// Records a check that passed.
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

    /// Records a check that could not be carried out. `remedy` explains how to make it possible.
    pub fn unknown(
        &mut self,
        about: Subject,
        what: impl Into<Explanation>,
        remedy: impl Into<String>,
    ) {
        self.add(Level::Unknown, about, what.into(), Some(remedy.into()));
    }

    /// Records something that works now, but is likely to cause problems later.
    pub fn warning(
        &mut self,
        about: Subject,
        what: impl Into<Explanation>,
        remedy: impl Into<String>,
    ) {
        self.add(Level::Warning, about, what.into(), Some(remedy.into()));
    }

    /// Records something that does not work, or is certain to fail.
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
    fn ordinary_passed_check_is_not_marked_as_ready_for_failover() {
        let mut findings = Findings::default();
        findings.ready("web2 takes over");
        findings.ok(Subject::Verdict, "none yet");
        let ready = Vec::from_iter(findings.done().iter().map(|finding| finding.is_ready));
        assert_eq!(ready, [true, false]);
    }
}
