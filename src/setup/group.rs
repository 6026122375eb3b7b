//! Pure: describes a group that `init` or `import` sets up, and generates its config file.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Keys of a configuration file with their values, in the order in which they are written.
pub(super) type Keys = Vec<(String, Value)>;

/// The timing options for a new site. The longer lock-delay allows less frequent heartbeats and
/// liveness renewals.
pub(super) const DEFAULT_TIMINGS: [(&str, &str); 3] = [
    ("lock-delay", "2s"),
    ("peer-interval", "150ms"),
    ("liveness-ttl", "4s"),
];

/// The comment that generated config files have about the 2 s lock-delay.
const DEFAULT_TIMINGS_EFFECT: &str =
    "a pause of up to 1.5 s, as for a snapshot, moves nothing, and a dead host costs 2 s";

/// The UDP heartbeat port of the first group.
pub(super) const FIRST_PORT: u16 = 8547;

/// A set of VIPs that move together. A group has its own config file and systemd service, unless
/// it is one of another group's `entries`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Group {
    /// The group's name, which determines its file `NAME.yml` and its service `vip-elector@NAME`.
    /// Must satisfy [`is_name`].
    pub(super) name: String,
    /// The group's first VIP, with its prefix length.
    pub(super) ip: String,
    /// The VIP's interface. If `None`, `join` selects the interface whose subnet contains the VIP.
    pub(super) interface: Option<String>,
    /// The UDP port for the group's heartbeats, or 0 if [`assign_ports`] has not chosen one yet.
    /// Files written by version 0.5 or earlier lack this field, so it is 0 for them too.
    #[serde(default)]
    pub(super) port: u16,
    /// The options under `vip-elector:`, except for `manage-vip`, `peer-listen` and the store's
    /// options.
    pub(super) options: Keys,
    /// Whether the group's hooks or health command need root, which the systemd drop-in
    /// `scripts.conf` grants.
    pub(super) runs_as_root: bool,
    /// Warnings from the keepalived import about changed behaviour, which `join` prints again.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) warnings: Vec<String>,
    /// The further groups in this group's config file, under `groups:`. They share its port, and
    /// have no entries themselves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) entries: Vec<Self>,
}

impl Group {
    /// Returns all groups of this group's config file, starting with this one.
    pub(super) fn with_entries(&self) -> impl Iterator<Item = &Self> + Clone {
        [self].into_iter().chain(&self.entries)
    }

    /// Sets the interface of all groups in this group's config file.
    pub(super) fn set_interface(&mut self, name: &str) {
        self.interface = Some(name.to_owned());
        for entry in &mut self.entries {
            entry.interface = Some(name.to_owned());
        }
    }

    pub(super) fn option(&self, name: &str) -> Option<&Value> {
        let found = self.options.iter().find(|(key, _)| key == name);
        found.map(|(_, value)| value)
    }

    /// Returns all VIPs of the group as strings, usually with a prefix length.
    pub(super) fn ips(&self) -> impl Iterator<Item = &str> {
        let more = self.option("addresses").and_then(Value::as_array);
        let more = more.into_iter().flatten().filter_map(ip_of);
        [self.ip.as_str()].into_iter().chain(more)
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = IpAddr> {
        self.ips().filter_map(address_of)
    }

    pub(super) fn interface_of(&self, address: IpAddr) -> Option<String> {
        let more = self.option("addresses").and_then(Value::as_array);
        let mut items = more.into_iter().flatten();
        let item = items.find(|item| ip_of(item).and_then(address_of) == Some(address));
        let own = item.and_then(|item| item["interface"].as_str());
        own.or(self.interface.as_deref()).map(str::to_owned)
    }

    pub(super) fn trigger_key(&self) -> String {
        trigger_key(&self.name)
    }

    /// Generates the group's config file, with the additional keys `top` at the top level and `own`
    /// under `vip-elector:`.
    pub(super) fn file(&self, top: &[(&str, Value)], own: &[(&str, Value)]) -> String {
        let mut text = line("ip", &self.ip.as_str().into());
        if let Some(interface) = &self.interface {
            text += &line("interface", &interface.as_str().into());
        }
        text += &line("trigger-key", &self.trigger_key().into());
        text.extend(top.iter().map(|(key, value)| line(key, value)));
        text += "\nvip-elector:\n  manage-vip: true\n";
        let own = own.iter().map(|(key, value)| (*key, value));
        let options = self.options.iter().map(|(key, value)| (&**key, value));
        for (key, value) in own.chain(options) {
            if (key, value.as_str()) == (DEFAULT_TIMINGS[0].0, Some(DEFAULT_TIMINGS[0].1)) {
                text += &format!(
                    "  # With these three times, {DEFAULT_TIMINGS_EFFECT}.\n  # Without them, it is 0.6 s and 0.9 s. Keep them the same on all machines.\n"
                );
            }
            text += &format!("  {}", line(key, value));
        }
        let entries = self.entries.iter().map(|entry| {
            let mut lines = line("ip", &entry.ip.as_str().into());
            let interface = entry.interface.as_deref();
            lines.extend(interface.map(|name| line("interface", &name.into())));
            lines += &line("trigger-key", &entry.trigger_key().into());
            lines.extend(entry.options.iter().map(|(key, value)| line(key, value)));
            (entry.name.as_str(), lines)
        });
        text + &entries_text(entries)
    }
}

/// Returns the `groups:` mapping, from each entry's name and unindented lines. Entries without
/// lines are left out, and the text is empty if none remains.
pub(super) fn entries_text<'a>(entries: impl Iterator<Item = (&'a str, String)>) -> String {
    let entries = entries.filter(|(_, lines)| !lines.is_empty());
    let text = String::from_iter(
        entries
            .map(|(name, lines)| format!("    {}:\n{}", yaml(&name.into()), indented(&lines, 6))),
    );
    match text.is_empty() {
        true => text,
        false => format!("  groups:\n{text}"),
    }
}

pub(super) fn indented(lines: &str, width: usize) -> String {
    String::from_iter(lines.lines().map(|line| format!("{:width$}{line}\n", "")))
}

pub(super) fn trigger_key(name: &str) -> String {
    format!("vip/{name}")
}

/// Returns whether `text` can be used without escaping as the name of a file, systemd unit, store
/// key and etcd member.
pub(super) fn is_name(text: &str) -> bool {
    text.len() <= 63
        && text.starts_with(|letter: char| letter.is_ascii_alphanumeric())
        && !text.contains("..")
        && text
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || "-_.".contains(letter))
}

/// Returns the VIP string from an item of the `addresses` list, which is either a string or a
/// mapping with `ip`.
pub(super) fn ip_of(item: &Value) -> Option<&str> {
    item.as_str().or_else(|| item["ip"].as_str())
}

/// Parses an IP address, ignoring any prefix length.
pub(super) fn address_of(ip: &str) -> Option<IpAddr> {
    ip.split('/').next()?.parse().ok()
}

/// Returns the UDP heartbeat port for the group at index `position`. Port 8548 is skipped, because
/// the manual uses it for the status page.
pub(super) const fn heartbeat_port(position: usize) -> usize {
    if position == 0 {
        FIRST_PORT as usize
    } else {
        8548 + position
    }
}

/// Assigns a heartbeat port to each group that has none: the port of a `removed` group with the
/// same name, or else the next free one.
pub(super) fn assign_ports(groups: &mut [Group], removed: &[(&str, u16)]) {
    let used = groups.iter().map(|group| group.port);
    let used = Vec::from_iter(used.chain(removed.iter().map(|(_, port)| *port)));
    let all = (0..).map_while(|position| u16::try_from(heartbeat_port(position)).ok());
    let mut free = all.filter(|port| !used.contains(port));
    for group in groups.iter_mut().filter(|group| group.port == 0) {
        let earlier = removed.iter().find(|(name, _)| *name == group.name);
        let port = earlier.map(|(_, port)| *port).or_else(|| free.next());
        group.port = port.unwrap_or(u16::MAX);
    }
}

/// Returns one line of YAML.
pub(super) fn line(key: &str, value: &Value) -> String {
    format!("{key}: {}\n", yaml(value))
}

/// Formats a value as inline YAML. Strings that YAML could misinterpret are quoted as JSON, which
/// is valid YAML.
fn yaml(value: &Value) -> String {
    match value {
        Value::String(text) if is_plain(text) => text.clone(),
        Value::Array(all) => format!("[{}]", Vec::from_iter(all.iter().map(yaml)).join(", ")),
        Value::Object(all) => {
            let pairs = all
                .iter()
                .map(|(key, value)| format!("{key}: {}", yaml(value)));
            format!("{{{}}}", Vec::from_iter(pairs).join(", "))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {
            value.to_string().chars().map(escaped).collect()
        }
    }
}

/// Escapes the characters that JSON allows in a string but YAML rejects or treats as line breaks.
fn escaped(character: char) -> String {
    match character {
        '\u{7f}'..='\u{9f}' | '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}' => {
            format!("\\u{:04x}", u32::from(character))
        }
        _ => character.into(),
    }
}

fn is_plain(text: &str) -> bool {
    let words = ["null", "true", "false", "yes", "no", "on", "off"];
    text.starts_with(|letter: char| letter.is_ascii_alphanumeric() || letter == '/')
        && !text.ends_with(':')
        && !text.starts_with('0')
        && text.parse::<f64>().is_err()
        && !words.contains(&text.to_lowercase().as_str())
        && text
            .chars()
            .all(|letter| letter.is_ascii_alphanumeric() || "-_./:@".contains(letter))
}
