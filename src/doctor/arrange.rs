//! Pure: arranges findings under the groups that they concern, so that many groups fit a screen.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::mem;

use super::finding::{Finding, Level};
use super::subject::Subject;
use crate::operate::{FEW, NAMED, listed, without_numbers};

/// Findings that concern the same groups.
pub(super) struct Section<'a> {
    /// The trigger keys of the groups. There are none for what all groups depend on.
    groups: Vec<&'a str>,
    pub(super) findings: Vec<&'a Finding>,
}

/// The key shared by findings that differ only in their group and in numbers, such as the address.
type Kind = (Level, Subject, String);

impl Section<'_> {
    pub(super) fn heading(&self) -> String {
        match self.groups.as_slice() {
            [] => "all groups".to_owned(),
            [group] => format!("group {group}"),
            groups => format!(
                "{} groups, the first is shown: {}",
                groups.len(),
                listed(groups, NAMED)
            ),
        }
    }

    /// Returns whether this is about what all groups depend on.
    pub(super) fn is_general(&self) -> bool {
        self.groups.is_empty()
    }
}

/// Returns the findings of each group in a section of its own.
pub(super) fn one_by_one<'a>(findings: &[&'a Finding]) -> Vec<Section<'a>> {
    arrange(findings, BTreeMap::new())
}

/// Lists a finding that more than a few groups share only once, as worded for the first group. If any finding is shared, the
/// worst findings come first; otherwise all stay in the order of their groups.
pub(super) fn summarized<'a>(findings: &[&'a Finding]) -> Vec<Section<'a>> {
    let mut shared: BTreeMap<Kind, Vec<&'a str>> = BTreeMap::new();
    for finding in findings {
        if let Some(group) = finding.group.as_deref() {
            let groups = shared.entry(kind(finding)).or_default();
            // A group with several addresses may have several findings of a kind.
            if groups.last() != Some(&group) {
                groups.push(group);
            }
        }
    }
    shared.retain(|_, groups| groups.len() > FEW);
    let mut findings = findings.to_vec();
    if !shared.is_empty() {
        findings.sort_by_key(|finding| Reverse(finding.level));
    }
    arrange(&findings, shared)
}

fn kind(finding: &Finding) -> Kind {
    let group = finding.group.as_deref().unwrap_or_default();
    let what = match group {
        "" => finding.what.clone(),
        group => finding.what.replace(group, ""),
    };
    (finding.level, finding.about, without_numbers(&what))
}

fn arrange<'a>(
    findings: &[&'a Finding],
    mut shared: BTreeMap<Kind, Vec<&'a str>>,
) -> Vec<Section<'a>> {
    let mut sections: Vec<Section<'a>> = Vec::new();
    for finding in findings {
        // The first finding of a kind takes the groups, and stands for the others.
        let groups = match shared.get_mut(&kind(finding)).map(mem::take) {
            Some(groups) if groups.is_empty() => continue,
            Some(groups) => groups,
            None => finding.group.as_deref().into_iter().collect(),
        };
        match sections.iter_mut().rfind(|it| it.groups == groups) {
            Some(section) => section.findings.push(finding),
            None => sections.push(Section {
                groups,
                findings: vec![finding],
            }),
        }
    }
    sections
}
