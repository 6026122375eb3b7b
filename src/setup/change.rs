//! Pure: the removal or replacement of a VIP. `init --update` applies such a change to the site
//! description, and `join` applies it to the config files on each machine.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::edit;
use super::group::{Group, address_of, ip_of, is_name};
use crate::status::mistakes::list;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Change {
    pub(super) group: String,
    /// The names of all hosts, except witnesses, at the time when `init --update` removed or
    /// replaced the VIP. Each of them may still have the old VIP until the operator runs `join`
    /// there.
    pub(super) hosts: Vec<String>,
    #[serde(flatten)]
    pub(super) kind: Kind,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(super) enum Kind {
    /// Removes all VIPs of the group, and the group's systemd service.
    RemoveGroup { addresses: Vec<IpAddr>, port: u16 },
    /// Removes one VIP from the group's `addresses` list; the group's first VIP stays.
    Remove { address: IpAddr },
    /// Replaces the VIP `old` with `new`. Either may include a prefix length.
    Replace { old: String, new: String },
}

impl Change {
    /// Returns whether the group name and IPs are safe to put into a file path or a config file
    /// without escaping.
    pub(super) fn is_valid(&self) -> bool {
        is_name(&self.group)
            && match &self.kind {
                Kind::Replace { old, new } => is_ip(old) && is_ip(new),
                Kind::RemoveGroup { .. } | Kind::Remove { .. } => true,
            }
    }

    /// Returns the group's name and heartbeat port if this change removes the whole group.
    pub(super) fn removed_group(&self) -> Option<(&str, u16)> {
        match self.kind {
            Kind::RemoveGroup { port, .. } => Some((&self.group, port)),
            Kind::Remove { .. } | Kind::Replace { .. } => None,
        }
    }

    /// Returns the VIPs that the group no longer has after this change.
    pub(super) fn removed_vips(&self) -> Vec<IpAddr> {
        match &self.kind {
            Kind::RemoveGroup { addresses, .. } => addresses.clone(),
            Kind::Remove { address } => vec![*address],
            Kind::Replace { old, new } => {
                Vec::from_iter(address_of(old).filter(|old| Some(*old) != address_of(new)))
            }
        }
    }

    /// Returns the VIPs that this change removes or replaces, even if only by a new prefix length.
    pub(super) fn old_vips(&self) -> Vec<IpAddr> {
        match &self.kind {
            Kind::Replace { old, .. } => Vec::from_iter(address_of(old)),
            Kind::RemoveGroup { .. } | Kind::Remove { .. } => self.removed_vips(),
        }
    }

    /// Returns the new VIP's prefix length, if this change is a replacement that alters it.
    pub(super) fn new_prefix(&self) -> Option<u8> {
        let Kind::Replace { old, new } = &self.kind else {
            return None;
        };
        let prefix = |ip: &str| ip.split_once('/')?.1.parse::<u8>().ok();
        prefix(new).filter(|new| Some(*new) != prefix(old))
    }

    /// Applies this change to the text of the group's config file. Returns `None` if the whole
    /// group is removed.
    pub(super) fn edit(&self, text: &str) -> Option<String> {
        match &self.kind {
            Kind::RemoveGroup { .. } => None,
            Kind::Remove { address } => Some(edit::without_item(text, *address)),
            Kind::Replace { old, new } => {
                let text = edit::replace(text, old, new);
                Some(match address_of(new).zip(self.new_prefix()) {
                    Some((address, prefix)) => edit::with_netmask(&text, address, prefix),
                    None => text,
                })
            }
        }
    }

    /// Applies this change to `group`. Returns `false` if the whole group is to be removed.
    pub(super) fn apply(&self, group: &mut Group) -> bool {
        match &self.kind {
            Kind::RemoveGroup { .. } => return false,
            Kind::Remove { address } => {
                let lists = group
                    .options
                    .iter_mut()
                    .filter(|(key, _)| key == "addresses");
                for list in lists.filter_map(|(_, list)| list.as_array_mut()) {
                    list.retain(|item| ip_of(item).and_then(address_of) != Some(*address));
                }
            }
            Kind::Replace { old, new } => {
                group.ip = edit::replace(&group.ip, old, new);
                // As in the file's text, the VIP is also replaced in the entries' checks and hooks.
                let of_entries = group
                    .entries
                    .iter_mut()
                    .flat_map(|entry| &mut entry.options);
                for (_, value) in group.options.iter_mut().chain(of_entries) {
                    replace_in(value, old, new);
                }
            }
        }
        true
    }
}

impl fmt::Display for Change {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let group = &self.group;
        match &self.kind {
            Kind::RemoveGroup { addresses, .. } => {
                write!(out, "the group {group} ({}) is removed", list(addresses))
            }
            Kind::Remove { address } => write!(out, "{address} is removed from {group}"),
            Kind::Replace { old, new } => write!(out, "the VIP {old} of {group} changes to {new}"),
        }
    }
}

/// Returns the refusal of `--change-ip` or `--remove-ip` for a VIP that is in an entry of `file`.
pub(super) fn is_in_entry(vip: IpAddr, entry: &str, file: &impl fmt::Display) -> String {
    format!(
        "{vip} is in the entry {entry} of {file}, and --change-ip and --remove-ip do not edit \
         entries; edit the file instead, as in \"Change a VIP\" and \"Remove a VIP\" in setup.md"
    )
}

/// Returns the refusal to remove the top-level group of `file`, which has entries.
pub(super) fn has_entries(file: &impl fmt::Display) -> String {
    format!(
        "removing {file} would also remove the groups under its `groups:`; to turn off only its \
         top-level group, set `enabled: false` in the file; see \"Remove a VIP\" in setup.md"
    )
}

fn replace_in(value: &mut Value, old: &str, new: &str) {
    match value {
        Value::String(text) => *text = edit::replace(text, old, new),
        Value::Array(all) => all.iter_mut().for_each(|one| replace_in(one, old, new)),
        Value::Object(all) => all.values_mut().for_each(|one| replace_in(one, old, new)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

pub(super) fn is_ip(text: &str) -> bool {
    address_of(text).is_some()
        && text
            .split_once('/')
            .is_none_or(|(_, prefix)| prefix.parse::<u8>().is_ok())
}
