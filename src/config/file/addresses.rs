//! Pure: parses the `addresses` list, which holds a group's additional VIPs.

use super::super::options::{
    ADDRESSES, ANNOUNCE_COUNT, ANNOUNCE_INTERVAL, ANNOUNCE_REFRESH, LABEL, canonical,
};
use super::super::origin::{Origin, Written};
use super::super::report::{Fault, Findings};
use super::super::text::block_lines;
use super::yaml::{Content, Node};

/// The keys allowed in an entry of the `addresses` list.
const SETTINGS: [&str; 7] = [
    "ip",
    "netmask",
    "interface",
    LABEL.name,
    ANNOUNCE_COUNT.name,
    ANNOUNCE_INTERVAL.name,
    ANNOUNCE_REFRESH.name,
];

type Settings = [Option<Written>; SETTINGS.len()];

const EXAMPLE: &str = "addresses: [192.168.0.11, 2001:db8::10]";

/// One entry of the `addresses` list, with its location in the file.
pub(in crate::config) struct AddressEntry {
    pub(in crate::config) origin: Origin,
    settings: Settings,
}

impl AddressEntry {
    /// Returns a setting of this VIP; `None` if it is missing or empty.
    pub(in crate::config) fn setting(&self, name: &str) -> Option<&Written> {
        let number = SETTINGS.iter().position(|known| *known == name)?;
        self.settings[number].as_ref()
    }

    /// Returns the value of each setting in its canonical spelling.
    pub(super) fn values(&self) -> [Option<String>; SETTINGS.len()] {
        SETTINGS.map(|name| Some(canonical(name, &self.setting(name)?.value)))
    }
}

/// Parses the `addresses` list, whose key is at the location `list`. Invalid entries are reported
/// and skipped.
pub(super) fn read(content: Content, list: &Origin, findings: &mut Findings) -> Vec<AddressEntry> {
    let found = content.kind();
    match content {
        Content::Nothing => Vec::new(),
        Content::List(items) => items
            .into_iter()
            .filter_map(|(line, content)| item(content, list.at_line(line), findings))
            .collect(),
        Content::One(block) if block.contains('\n') => block_lines(&block)
            .filter_map(|line| item(Content::One(line.to_owned()), list.clone(), findings))
            .collect(),
        one @ Content::One(_) => item(one, list.clone(), findings).into_iter().collect(),
        Content::Mapping(_) => {
            let fault = Fault::NotAList {
                found,
                example: EXAMPLE,
            };
            findings.problem_at(ADDRESSES.name, list, fault);
            Vec::new()
        }
    }
}

fn item(content: Content, origin: Origin, findings: &mut Findings) -> Option<AddressEntry> {
    let found = content.kind();
    let mut settings = Settings::default();
    match content {
        Content::One(text) => settings[0] = Some(Written::new(text, origin.clone())),
        Content::Mapping(nodes) => {
            for node in nodes {
                take(node, &origin, &mut settings, findings);
            }
        }
        Content::Nothing | Content::List(_) => {
            let fault = Fault::NotAnAddress { found };
            findings.problem_at(ADDRESSES.name, &origin, fault);
            return None;
        }
    }
    Some(AddressEntry { origin, settings })
}

fn take(node: Node, item: &Origin, settings: &mut Settings, findings: &mut Findings) {
    let origin = item.at_line(node.line);
    let Some(number) = SETTINGS.iter().position(|known| *known == node.key) else {
        let fault = Fault::unknown_option(&node.key, &SETTINGS);
        return findings.problem_at(&node.key, &origin, fault);
    };
    let found = node.content.kind();
    match node.content {
        Content::One(text) => {
            settings[number] = Some(Written::new(text, origin)).filter(|one| !one.value.is_empty());
        }
        Content::Nothing => {}
        Content::List(_) | Content::Mapping(_) => {
            findings.problem_at(&node.key, &origin, Fault::NotOneValue { found });
        }
    }
}
