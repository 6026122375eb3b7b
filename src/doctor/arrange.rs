//! Pure: sorts `doctor`'s findings into sections by VIP group, and merges repeated findings so that
//! the report stays short with many groups.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::mem;

use super::finding::{Finding, Level};
use super::subject::Subject;
use crate::operate::{MAX_DETAILED_GROUPS, MAX_LISTED_GROUPS, listed, without_numbers};

/// Findings that concern the same groups.
pub(super) struct Section<'a> {
    /// The names (trigger keys) of the groups that the findings concern. Empty for host-wide
    /// findings.
    groups: Vec<&'a str>,
    pub(super) findings: Vec<&'a Finding>,
}

/// A deduplication key. Findings have the same key if they differ only in their group name and in
/// numbers, such as the VIP.
type DeduplicationKey = (Level, Subject, String);

impl Section<'_> {
    pub(super) fn heading(&self) -> String {
        match self.groups.as_slice() {
            [] => "all groups".to_owned(),
            [group] => format!("group {group}"),
            groups if groups.len() <= MAX_DETAILED_GROUPS => {
                format!("groups {}", groups.join(", "))
            }
            groups => format!(
                "{} groups (showing the first): {}",
                groups.len(),
                listed(groups, MAX_LISTED_GROUPS)
            ),
        }
    }

    /// Returns whether this section holds the host-wide findings, which concern no particular
    /// group.
    pub(super) fn is_general(&self) -> bool {
        self.groups.is_empty()
    }
}

/// Returns the findings of each group in a section of its own.
pub(super) fn by_group<'a>(findings: &[&'a Finding]) -> Vec<Section<'a>> {
    arrange(findings, BTreeMap::new(), false)
}

/// Sorts the findings into sections, and merges those that repeat across groups.
///
/// Identical findings are always merged. Findings that differ only in the group's name and in
/// numbers, such as the VIP, are merged if more than `MAX_DETAILED_GROUPS` groups have them. The
/// first group's text is then shown, and the whole report is sorted with the most severe findings
/// first. Without such a merge, the original order is kept.
pub(super) fn summarized<'a>(findings: &[&'a Finding]) -> Vec<Section<'a>> {
    let mut shared: BTreeMap<DeduplicationKey, Vec<&'a str>> = BTreeMap::new();
    for finding in findings {
        if let Some(group) = finding.group.as_deref() {
            let groups = shared.entry(kind(finding)).or_default();
            // List each group only once: a group with several VIPs can have several equivalent
            // findings.
            if groups.last() != Some(&group) {
                groups.push(group);
            }
        }
    }
    shared.retain(|_, groups| groups.len() > MAX_DETAILED_GROUPS);
    let mut findings = findings.to_vec();
    if !shared.is_empty() {
        findings.sort_by_key(|finding| Reverse(finding.level));
    }
    arrange(&findings, shared, true)
}

fn kind(finding: &Finding) -> DeduplicationKey {
    let group = finding.group.as_deref().unwrap_or_default();
    let what = match group {
        "" => finding.what.clone(),
        group => finding.what.replace(group, ""),
    };
    (finding.level, finding.about, without_numbers(&what))
}

fn arrange<'a>(
    findings: &[&'a Finding],
    mut shared: BTreeMap<DeduplicationKey, Vec<&'a str>>,
    merges_copies: bool,
) -> Vec<Section<'a>> {
    let mut sections: Vec<Section<'a>> = Vec::new();
    for finding in findings {
        // Print a finding that many groups share only once. Its first occurrence takes the list of
        // those groups out of the map, so later occurrences find an empty list and are skipped.
        let groups = match shared.get_mut(&kind(finding)).map(mem::take) {
            Some(groups) if groups.is_empty() => continue,
            Some(groups) => groups,
            None if merges_copies && finding.group.is_some() => {
                let copies = findings.iter().filter(|other| other.is_copy_of(finding));
                let mut groups = Vec::from_iter(copies.filter_map(|copy| copy.group.as_deref()));

                if groups.first().copied() != finding.group.as_deref() {
                    continue;
                }
                groups.sort_unstable();
                groups.dedup();
                groups
            }
            None => finding.group.as_deref().into_iter().collect(),
        };
        match sections
            .iter_mut()
            .rfind(|section| section.groups == groups)
        {
            Some(section) => section.findings.push(finding),
            None => sections.push(Section {
                groups,
                findings: vec![finding],
            }),
        }
    }
    sections
}
