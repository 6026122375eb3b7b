//! Pure: changes an address in a file that its owner may have edited, and keeps every other byte.

use std::net::IpAddr;
use std::ops::Range;

use super::group::address_of;

/// The settings that are names, even if they look like an address. Under another trigger key, a host would elect a second leader.
const NAMES: [&str; 3] = ["trigger-key", "trigger-value", "ETCD_NAME"];

/// Returns where a text has an address as a whole word, however it is spelt.
fn places(text: &str, address: IpAddr) -> Vec<Range<usize>> {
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

/// Returns the prefix length with which a text begins, with its slash.
fn leading_prefix(text: &str) -> &str {
    let digits = |rest: &str| rest.bytes().take_while(u8::is_ascii_digit).count();
    &text[..text.strip_prefix('/').map_or(0, |rest| 1 + digits(rest))]
}

/// Replaces an address everywhere but in names. If `old` and `new` have prefix lengths, that of `old` is replaced, too.
pub(super) fn replace(text: &str, old: &str, new: &str) -> String {
    let old_prefix = old.find('/').map(|slash| &old[slash..]);
    let bare = new.split_once('/').map_or(new, |(address, _)| address);
    let found = address_of(old).map(|old| places(text, old));
    let mut edited = text.to_owned();
    for place in found.into_iter().flatten().rev() {
        let line = text[..place.start].rsplit('\n').next().unwrap_or_default();
        if NAMES.iter().any(|name| line.contains(name)) {
            continue;
        }
        let prefix = leading_prefix(&text[place.end..]);
        match Some(prefix) == old_prefix && bare != new {
            true => edited.replace_range(place.start..place.end + prefix.len(), new),
            false => edited.replace_range(place, bare),
        }
    }
    edited
}

/// Takes an address out of the list `addresses`, if its item is on one line. The caller checks the result.
pub(super) fn without_item(text: &str, address: IpAddr) -> String {
    let edit = |line: &str| {
        let place = places(line, address).into_iter().next()?;
        let (before, after) = (&line[..place.start], &line[place.end..]);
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

    #[test]
    fn only_the_whole_address_is_replaced() {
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
    fn a_name_stays() {
        let text = "trigger-key: vip/10.0.0.1\nETCD_NAME=10.0.0.1\non-leader: /opt/up_10.0.0.1 lb-10.0.0.1";
        assert_eq!(replace(text, "10.0.0.1", "10.0.0.2"), text);
    }

    #[test]
    fn an_item_leaves_a_list_of_each_layout() {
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
