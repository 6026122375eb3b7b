//! Pure: splits a group's settings into the shared config file, which is identical on all machines,
//! and each host's local override file.

use serde_json::Value;

use super::group::{Group, entries_text, indented, line};
use super::site::{Machine, Site};

/// The comment at the end of a shared config file that has no entries yet.
const EXAMPLE: &str =
    "  # A VIP that moves on its own, with its own checks, is an entry in this file:
  #groups:
  #  dns:
  #    ip: 192.0.2.53/24
  #    health-port: 53
";

/// Returns the group and its entries with only the settings that all hosts have in common. The VIPs
/// are taken from the first host.
fn common(site: &Site, own: &Group) -> Group {
    let hosts = site.all().filter(|machine| !machine.is_witness);
    let all = Vec::from_iter(
        hosts
            .flat_map(Machine::all_groups)
            .filter(|group| group.name == own.name),
    );
    let mut shared = all.first().copied().unwrap_or(own).clone();
    shared.interface.take_if(|first| {
        all.iter()
            .any(|group| group.interface.as_ref() != Some(first))
    });
    shared.options.retain(|pair| {
        pair.0 == "addresses" || all.iter().all(|group| group.options.contains(pair))
    });
    shared.entries = Vec::from_iter(own.entries.iter().map(|entry| common(site, entry)));
    shared
}

/// Generates the group's shared config file. The `vip-elector:` mapping comes last, so that
/// operators can append options to it.
pub(super) fn text(site: &Site, group: &Group, machine_file: &str) -> String {
    let common = common(site, group);
    let own = [
        ("machine-file", machine_file.into()),
        ("peer-listen", common.port.into()),
    ];
    format!(
        "# This file is the same on all machines. After a change, copy it to each, and reload its service there.\n{}{}",
        common.file(&[], &own),
        if group.entries.is_empty() {
            EXAMPLE
        } else {
            ""
        }
    )
}

/// Generates a host's local override file from its version of the group (`own`); `None` if the host
/// needs no overrides.
pub(super) fn local_text(site: &Site, own: &Group) -> Option<String> {
    let common = common(site, own);
    let (top, options) = overrides(own, &common);
    let entries = own.entries.iter().zip(&common.entries);
    let entries = entries_text(entries.map(|(own, common)| {
        let (first, options) = overrides(own, common);
        (own.name.as_str(), first + &options)
    }));
    let options = indented(&options, 2) + &entries;
    (!top.is_empty() || !options.is_empty()).then(|| {
        format!(
            "# What differs on this host from ../{}.yml. It wins, and `vip-elector join` keeps it.\n{top}vip-elector:\n{options}",
            own.name
        )
    })
}

/// Returns the lines in which a host's version of a group differs from the `common` one: first `ip`
/// and `interface`, and second the options.
fn overrides(own: &Group, common: &Group) -> (String, String) {
    let mut text = String::new();
    // Decide whether this host's override file must list the VIPs. Avoid that if possible, because
    // an `ip` in the override file would hide any later edit of `ip` in the shared file. It is
    // needed only if a VIP has its own interface or label, since those may differ between hosts. A
    // different order of the VIPs is not reason enough.
    let lists_addresses = !is_plain(own) || !is_plain(common);
    if lists_addresses && own.ip != common.ip {
        text += &line("ip", &own.ip.as_str().into());
    }
    if let Some(name) = own
        .interface
        .as_deref()
        .filter(|_| own.interface != common.interface)
    {
        text += &line("interface", &name.into());
    }
    let options = own.options.iter().filter(|pair| {
        !common.options.contains(pair) && (lists_addresses || pair.0 != "addresses")
    });
    (text, options.map(|(key, value)| line(key, value)).collect())
}

/// Returns whether none of the group's VIPs has its own interface or label.
fn is_plain(group: &Group) -> bool {
    let more = group.option("addresses").and_then(Value::as_array);
    group.option("label").is_none() && more.into_iter().flatten().all(Value::is_string)
}
