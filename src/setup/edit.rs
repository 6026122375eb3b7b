//! Pure: replaces or removes an IP address in a config file that the operator may have edited,
//! leaving all other bytes unchanged.

use std::net::IpAddr;
use std::ops::Range;

use super::group::address_of;

/// Settings whose values are names, and are never rewritten even if they contain the IP address.
/// With a changed trigger key, a host would elect a second leader.
const NAMES: [&str; 3] = ["trigger-key", "trigger-value", "ETCD_NAME"];

/// Returns the byte ranges where `address` occurs in `text` as a whole word, in any valid spelling.
fn occurrences(text: &str, address: IpAddr) -> Vec<Range<usize>> {
    let is_part = |byte: u8| {
        byte.is_ascii_alphanumeric() || b".-_".contains(&byte) || byte == b':' && address.is_ipv6()
    };
    let (mut start, mut found) = (0, Vec::new());
    for word in text.as_bytes().split(|byte| !is_part(*byte)) {
        if String::from_utf8_lossy(word).parse() == Ok(address) {
            found.push(start..start + word.len());
        }
        start += word.len() + 1;
    }
    found
}

/// Returns the prefix length at the start of `text`, such as `/24`, or an empty string.
fn leading_prefix(text: &str) -> &str {
    let digits = |rest: &str| rest.bytes().take_while(u8::is_ascii_digit).count();
    &text[..text.strip_prefix('/').map_or(0, |rest| 1 + digits(rest))]
}

/// Replaces the IP address `old` with `new` everywhere except in the settings listed in `NAMES`. If
/// both have a prefix length, a matching prefix length in the text is replaced too.
pub(super) fn replace(text: &str, old: &str, new: &str) -> String {
    let old_prefix = old.find('/').map(|slash| &old[slash..]);
    let bare = new.split_once('/').map_or(new, |(address, _)| address);
    let found = address_of(old).map(|old| occurrences(text, old));
    let mut edited = text.to_owned();
    for range in found.into_iter().flatten().rev() {
        let line = text[..range.start].rsplit('\n').next().unwrap_or_default();
        if NAMES.iter().any(|name| line.contains(name)) {
            continue;
        }
        let prefix = leading_prefix(&text[range.end..]);
        match Some(prefix) == old_prefix && bare != new {
            true => edited.replace_range(range.start..range.end + prefix.len(), new),
            false => edited.replace_range(range, bare),
        }
    }
    edited
}

/// Sets the `netmask` key in the same YAML mapping as `ip: address`, if there is one. This is a
/// best-effort text edit, so the caller must verify the result.
pub(super) fn with_netmask(text: &str, address: IpAddr, prefix: u8) -> String {
    let mut edited = text.to_owned();
    let mut found = occurrences(text, address).into_iter();
    if let Some(digits) = found.find_map(|range| sibling_netmask(text, range.start)) {
        edited.replace_range(digits, &prefix.to_string());
    }
    edited
}

/// Returns the byte range of the `netmask` value that belongs to the `ip` whose value starts at
/// offset `value`.
fn sibling_netmask(text: &str, value: usize) -> Option<Range<usize>> {
    const PADDING: [char; 3] = [' ', '"', '\''];
    let before_key = text[..value]
        .trim_end_matches(PADDING)
        .strip_suffix("ip:")?;
    let own = mapping_at(text, before_key.len())?;
    // `mask` is a legacy alias of `netmask`.
    let mut keys = text
        .match_indices("netmask:")
        .chain(text.match_indices("mask:"));
    let (start, key) = keys.find(|(start, _)| mapping_at(text, *start) == Some(own))?;
    let rest = text[start + key.len()..].trim_start_matches(PADDING);
    let after = rest.trim_start_matches(|letter: char| letter.is_ascii_digit());
    Some(text.len() - rest.len()..text.len() - after.len())
}

/// Returns the start offset of the YAML mapping that contains the key at offset `key`: its opening
/// brace, the line of its list item, or 0 for the top level.
fn mapping_at(text: &str, key: usize) -> Option<usize> {
    let line = text[..key].rsplit('\n').next()?;
    if line.is_empty() {
        Some(0)
    } else if line.trim_matches([' ', '-']).is_empty() {
        let mut starts = text[..key].rmatch_indices('\n').map(|(start, _)| start + 1);
        starts.find(|start| text[*start..].trim_start_matches(' ').starts_with('-'))
    } else {
        let brace = line.rfind('{').filter(|_| !line.contains('#'))?;
        Some(key - line.len() + brace)
    }
}

/// Removes a VIP from the `addresses` list, provided that its item is on a single line. This is a
/// best-effort text edit, so the caller must verify the result.
pub(super) fn without_item(text: &str, address: IpAddr) -> String {
    let edit = |line: &str| {
        let range = occurrences(line, address).into_iter().next()?;
        let (before, after) = (&line[..range.start], &line[range.end..]);
        let (before, after) = match before
            .rsplit_once('{')
            .filter(|(_, inside)| !inside.contains('}'))
        {
            Some((before, _)) => (before, after.split_once('}')?.1),
            None => (
                before.trim_end_matches(['"', '\'']),
                after[leading_prefix(after).len()..].trim_start_matches(['"', '\'']),
            ),
        };
        if before.trim() == "-" && after.split('#').next()?.trim().is_empty() {
            return Some(String::new());
        }
        let is_in_list = before.trim_start().starts_with("addresses:") && !before.contains('#');
        is_in_list.then(|| match after.trim_start().strip_prefix(',') {
            Some(rest) => format!("{before}{}", rest.trim_start_matches(' ')),
            None => format!("{}{after}", before.trim_end_matches([' ', ','])),
        })
    };
    text.split_inclusive('\n')
        .map(|line| edit(line).unwrap_or_else(|| line.to_owned()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::change::{Change, Kind};

    #[test]
    fn replace_matches_only_whole_ip_addresses() {
        let text =
            "ip: 10.0.0.1/24 # für\r\na: [10.0.0.11, 110.0.0.1, 10.0.0.1/32, http://10.0.0.1:80/]";
        assert_eq!(
            replace(text, "10.0.0.1/24", "10.9.0.2/16"),
            "ip: 10.9.0.2/16 # für\r\na: [10.0.0.11, 110.0.0.1, 10.9.0.2/32, http://10.9.0.2:80/]"
        );
        assert_eq!(
            replace(
                "FD00:0::1/64 [fd00::1]:80 fd00::1:2",
                "fd00::1/64",
                "fd00::9"
            ),
            "fd00::9/64 [fd00::9]:80 fd00::1:2"
        );
    }

    #[test]
    fn replacing_a_vip_leaves_netmasks_of_other_vips_unchanged() {
        let change = Change {
            group: "vip".to_owned(),
            hosts: Vec::new(),
            kind: Kind::Replace {
                old: "10.0.0.1/24".to_owned(),
                new: "10.0.0.2/25".to_owned(),
            },
        };
        for layout in [
            "# ip: IP\n# netmask: 24\nip: IP\nnetmask: BITS # 24\n",
            "mask: 'BITS'\r\nip: \"IP/BITS\"\r\n",
            "ip: IP/BITS\nv:\n  addresses:\n  - ip: ::1\n    netmask: 24\n",
            "netmask: 24\nv:\n  addresses: [{ip: ::1, netmask: 24}, {netmask: BITS, ip: IP}]",
            "netmask: 24\nv:\n  addresses:\n  - netmask: 24\n    ip: ::1\n  - ip: IP\n    netmask: BITS\n",
        ] {
            let with = |ip, bits| layout.replace("IP", ip).replace("BITS", bits);
            assert_eq!(
                change.edit(&with("10.0.0.1", "24")),
                Some(with("10.0.0.2", "25"))
            );
        }
    }

    #[test]
    fn replacing_an_ip_address_leaves_names_that_contain_it_unchanged() {
        let text = "trigger-key: vip/10.0.0.1\nETCD_NAME=10.0.0.1\non-leader: /opt/up_10.0.0.1 lb-10.0.0.1";
        assert_eq!(replace(text, "10.0.0.1", "10.0.0.2"), text);
    }

    #[test]
    fn vip_is_removed_from_yaml_list_in_any_layout() {
        let route = "- 10.0.0.1 via 10.0.0.9\n";
        for (before, after) in [
            ("addresses: [10.0.0.1/24] # x\n", "addresses: [] # x\n"),
            (
                "addresses: ['10.0.0.1', 10.0.0.11]",
                "addresses: [10.0.0.11]",
            ),
            (
                "addresses: [{ip: ::2}, {label: a, ip: 10.0.0.1/8}]",
                "addresses: [{ip: ::2}]",
            ),
            (
                "  - 10.0.0.1 # x\r\n  - {ip: 10.0.0.1}\n  - ::2\n",
                "  - ::2\n",
            ),
            (route, route),
        ] {
            assert_eq!(without_item(before, [10, 0, 0, 1].into()), after);
        }
    }
}
