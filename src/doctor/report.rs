//! Pure: the doctor's findings, written as text or as JSON.

use std::fmt::Write;

use serde::Serialize;
use vip_store::text::escape_json;

use super::arrange::{Section, by_group, summarized};
pub use super::finding::{Finding, Findings, Level};
use super::repeats::Explained;
pub use super::subject::Subject;
use crate::cli::style::Style;

/// The first words of the message that says a group has no daemon on this host. The report's
/// summary repeats that fact.
pub(super) const NO_DAEMON: &str = "no daemon is running";

/// All findings, in the order in which they are shown.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct Report {
    /// The version of vip-elector.
    pub version: &'static str,
    /// How many groups were checked.
    #[serde(skip)]
    pub groups: usize,
    /// How many virtual IPs were checked.
    #[serde(skip)]
    pub addresses: usize,
    pub findings: Vec<Finding>,
}

impl Report {
    /// Merges the reports of several daemons into one.
    ///
    /// Each item of `reports` is the name of a daemon's first group, and that daemon's report.
    /// Findings that have no group are labelled with that name, to show which daemon they concern.
    ///
    /// If `shares` is set, a finding that all daemons have in common is instead listed once, at the
    /// top and without a label.
    pub(crate) fn merge(reports: &[(Option<String>, Self)], shares: bool) -> Self {
        let is_shared = |finding: &Finding| {
            let is_general_copy =
                |other: &Finding| other.group.is_none() && other.is_copy_of(finding);
            shares
                && finding.group.is_none()
                && reports
                    .iter()
                    .all(|(_, report)| report.findings.iter().any(is_general_copy))
        };
        let first = reports
            .iter()
            .take(1)
            .flat_map(|(_, report)| &report.findings);
        let mut all = Self {
            version: env!("CARGO_PKG_VERSION"),
            findings: first
                .filter(|finding| is_shared(finding))
                .cloned()
                .collect(),
            ..Self::default()
        };
        for (group, report) in reports {
            all.groups += report.groups;
            all.addresses += report.addresses;
            let own = report.findings.iter().filter(|finding| !is_shared(finding));
            all.findings.extend(own.map(|finding| Finding {
                group: finding.group.clone().or_else(|| group.clone()),
                ..finding.clone()
            }));
        }
        all
    }

    /// Returns how many findings have this level.
    pub fn count(&self, level: Level) -> usize {
        let of_level = |finding: &&Finding| finding.level == level;
        self.findings.iter().filter(of_level).count()
    }

    /// Formats the findings that need attention, each with its remedy, followed by the number of
    /// checks that passed. A finding that many groups share appears once.
    pub fn text(&self, style: Style) -> String {
        let ok_count = self.count(Level::Ok);
        let Self {
            groups, addresses, ..
        } = self;
        let ready = self.findings.iter().filter(|finding| finding.is_ready);
        let verdicts = match &Vec::from_iter(ready.map(|finding| &finding.what))[..] {
            [] => String::new(),
            [only] if *groups == 1 => format!("{only}\n"),
            ready => format!("ready: {} of {groups} groups\n", ready.len()),
        };
        if ok_count == self.findings.len() {
            let is_stopped = |finding: &&Finding| finding.what.starts_with(NO_DAEMON);
            let result = match self.findings.iter().filter(is_stopped).count() {
                0 => "no problem found on this host or in the store",
                stopped if stopped < *groups => {
                    "the configuration passed its checks, but the daemon is not running on this host for some groups"
                }
                _ => {
                    "the configuration passed its checks, but the daemon is not running on this host"
                }
            };
            return format!(
                "ok: {result} (checked {} with {})\n{verdicts}",
                counted(*groups, "group", "groups"),
                counted(*addresses, "VIP", "VIPs")
            );
        }
        let mut text = String::new();
        let is_bad = |finding: &&Finding| finding.level != Level::Ok;
        let bad: Vec<_> = self.findings.iter().filter(is_bad).collect();
        write_sections(&mut text, &summarized(&bad), style);
        let ok_count = counted(ok_count, "other check has", "other checks have");
        let _ = writeln!(
            text,
            "\n{verdicts}{ok_count} passed; --verbose shows everything"
        );
        text
    }

    /// Formats all findings as text: first the host-wide ones, then those of each group.
    pub fn whole_text(&self, style: Style) -> String {
        let mut text = String::new();
        let all: Vec<_> = self.findings.iter().collect();
        write_sections(&mut text, &by_group(&all), style);
        let counts = [Level::Problem, Level::Warning, Level::Unknown, Level::Ok]
            .map(|level| format!("{} {}", self.count(level), level.name()));
        let _ = writeln!(text, "\n{}", counts.join(", "));
        text
    }

    /// Returns the report as one JSON object.
    ///
    /// # Errors
    /// None in practice: every field can be serialized.
    pub fn json(&self) -> serde_json::Result<String> {
        Ok(escape_json(&serde_json::to_string_pretty(self)?) + "\n")
    }
}

fn write_sections(text: &mut String, sections: &[Section<'_>], style: Style) {
    let findings = sections.iter().flat_map(|section| &section.findings);
    let width = findings.map(|finding| finding.about.code().len()).max();
    let width = width.unwrap_or(0);
    let mut explained = Explained::default();
    for section in sections {
        let is_first = text.is_empty();
        if !(is_first && section.is_general()) {
            let gap = if is_first { "" } else { "\n" };
            let _ = writeln!(text, "{gap}{}", section.heading());
        }
        for finding in &section.findings {
            explained.shorten(finding).write(text, width, style);
        }
    }
}

fn counted(count: usize, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}
