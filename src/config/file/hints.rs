//! Pure: hints for YAML errors that are caused by shell, flag or keepalived syntax in a config
//! file.

use vip_base::encoding::decode;

use super::super::report::Fault;
use super::super::text::{block_lines, is_command};
use crate::config::keepalived::instead_of;

/// Returns a hint for the YAML error at `line` of `text`, if it has a common cause. The hint
/// includes no value from the file, since that could be a secret.
pub(super) fn for_error_at(text: &str, line: u64) -> Option<String> {
    // Check the previous line too: the parser may detect a malformed key only on the following
    // line.
    let lines = text.lines().zip(1..);
    let mut near = lines.filter(|(_, number)| (line.saturating_sub(1)..=line).contains(number));
    near.find_map(|(text, number)| Some(format!("in line {number}, {}", hint(text.trim())?)))
}

/// Returns whether a file is a `keepalived.conf`. Call this before parsing YAML: such a file can
/// parse as a mapping with a password in one of its keys, which an error message would then print.
pub(super) fn is_of_keepalived(bytes: &[u8]) -> bool {
    let text = decode(bytes).unwrap_or_else(|| String::from_utf8_lossy(bytes));
    let blocks = [
        "global_defs",
        "include",
        "virtual_server",
        "vrrp_instance",
        "vrrp_script",
        "vrrp_sync_group",
    ];
    let mut lines = block_lines(text.trim_start_matches('\u{feff}'))
        .filter(|line| !line.starts_with(['$', '@']));
    // Classify the file by whichever comes first: a YAML key or a keepalived block. Later lines are
    // no evidence, because a YAML value may be a shell command that contains a keepalived keyword.
    let first = lines.find_map(|line| {
        let word = line.split([' ', '\t', '{']).next().unwrap_or_default();
        let is_key = line.contains(": ") || line.ends_with(':') || line.contains('=');
        (is_key || blocks.contains(&word)).then_some(!is_key)
    });
    first == Some(true)
}

fn hint(line: &str) -> Option<String> {
    let (first, value) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
    if let Some(instead) = instead_of(first) {
        return Some(format!("{first} {}", Fault::Keepalived { instead }));
    }
    let value = value.trim_start().strip_prefix('[')?;
    match first.strip_suffix(':').filter(|key| is_command(key)) {
        Some(key) => Some(format!("{key} {}", Fault::CommandAsList)),
        None => value.contains("]:").then(|| {
            "YAML reads the `[` of an IPv6 address as a list; quote the address, like '[::1]:443'".to_owned()
        }),
    }
}
