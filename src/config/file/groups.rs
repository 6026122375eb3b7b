//! Pure: parses the `groups` mapping, whose entries describe further groups in one config file.
//!
//! Each entry becomes a [`File`] of its own, which holds only the settings that the entry itself
//! has.

use std::collections::BTreeMap;

use super::super::options::{self, GROUPS, OWN_OPTIONS};
use super::super::origin::Origin;
use super::super::report::{Fault, Findings, WarningKind};
use super::yaml::{Content, Node};
use super::{File, OWN, SETTINGS, VIP_MANAGER_ONLY, entry, find, tags};

/// The top-level settings that an entry can have too.
const ENTRY_SETTINGS: [&str; 4] = ["ip", "netmask", "interface", "trigger-key"];

/// The maximum length of an entry's name, in bytes.
const MAX_NAME: usize = 64;

const EXAMPLE: &str = "groups: {dns: {ip: 192.0.2.53/24, health-port: 53}}";

/// The name of an entry of `groups`, and the location of that name.
#[derive(Clone)]
pub(in crate::config) struct EntryName {
    pub(in crate::config) name: String,
    pub(super) origin: Origin,
}

impl File {
    /// Parses the `groups` mapping, whose key is at `origin`. Invalid entries are reported and
    /// skipped.
    pub(super) fn take_groups(
        &mut self,
        content: Content,
        origin: &Origin,
        findings: &mut Findings,
    ) {
        for node in mapping(GROUPS.name, content, origin, findings) {
            let parent = format!("{OWN}.{}", GROUPS.name);
            let origin = self.key(&node, Some(&parent));
            tags::report(&node, &origin, findings);
            if !is_name(&node.key) {
                findings.problem_at(&node.key, &origin, Fault::EntryName { max: MAX_NAME });
                continue;
            }
            let problems = findings.problems.len();
            let options = mapping(&node.key, node.content, &origin, findings);
            if findings.problems.len() > problems {
                continue;
            }
            let (parent, name) = (format!("{parent}.{}", node.key), node.key);
            let mut group = Self {
                entry: Some(EntryName { name, origin }),
                ..Self::without_settings(&self.path)
            };
            for option in options {
                group.take_entry_option(option, &parent, findings);
            }
            self.groups.push(group);
        }
    }

    fn take_entry_option(&mut self, node: Node, parent: &str, findings: &mut Findings) {
        let (origin, key) = (self.key(&node, Some(parent)), node.key.as_str());
        if let Some(name) = ENTRY_SETTINGS.into_iter().find(|name| *name == key) {
            tags::report(&node, &origin, findings);
            let found = entry(name, &node.content, origin, findings);
            return self.settings.extend(found.map(|found| (name, found)));
        }
        if options::is_for_entries(key) {
            return self.take_option(node, parent, findings);
        }
        let is_top_level = |table| find(table, key).is_some_and(|(_, is_older)| !is_older);
        let fault = if key == OWN {
            Fault::SectionInEntry
        } else if OWN_OPTIONS.contains(&key)
            || is_top_level(&SETTINGS)
            || is_top_level(&VIP_MANAGER_ONLY)
        {
            Fault::NotForEntry
        } else {
            let own = OWN_OPTIONS
                .iter()
                .copied()
                .filter(|name| options::is_for_entries(name));
            Fault::unknown_option(key, &Vec::from_iter(ENTRY_SETTINGS.into_iter().chain(own)))
        };
        findings.problem_at(key, &origin, fault);
    }

    /// Returns the entries of `groups`, in the order of the file.
    pub(in crate::config) fn groups(&self) -> &[Self] {
        &self.groups
    }

    /// Returns the name of this entry of `groups`; `None` for a whole file.
    pub(in crate::config) fn entry_name(&self) -> Option<&str> {
        Some(&self.entry.as_ref()?.name)
    }

    /// Merges each of the `overrides` into this file's entry of the same name.
    pub(super) fn overlay_groups(&mut self, overrides: Vec<Self>, findings: &mut Findings) {
        let names = self.groups.iter().filter_map(|group| group.entry.clone());
        let positions = BTreeMap::from_iter(names.map(|entry| entry.name).zip(0..));
        for other in overrides {
            let name = other.entry_name().unwrap_or_default();
            let Some(group) = positions
                .get(name)
                .and_then(|at: &usize| self.groups.get_mut(*at))
            else {
                // This is no error, because removing an entry from the shared file would then fail
                // on the hosts that override the entry.
                let shared = self.origin();
                findings.warning_at(name, &other.origin(), WarningKind::NoSuchEntry { shared });
                continue;
            };
            // With a different key, this host would hold a separate election for the same VIP.
            if let Some(key) = other.setting("trigger-key") {
                findings.problem_at("trigger-key", &key.origin, Fault::LocalKey);
            }
            group.overlay(other, findings);
        }
    }
}

/// Returns the keys of the mapping `content`. Reports any other kind of value, except an empty one.
fn mapping(name: &str, content: Content, origin: &Origin, findings: &mut Findings) -> Vec<Node> {
    let (found, example) = (content.kind(), EXAMPLE);
    match content {
        Content::Mapping(nodes) => return nodes,
        Content::Nothing => {}
        Content::One(_) | Content::List(_) => {
            findings.problem_at(name, origin, Fault::NotAMapping { found, example });
        }
    }
    Vec::new()
}

/// Returns whether `text` is a valid name for an entry. The name may become part of a trigger key.
fn is_name(text: &str) -> bool {
    text.len() <= MAX_NAME
        && text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
}
