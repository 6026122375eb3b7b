//! Pure: parses a file of `NAME=VALUE` lines, such as the environment file of vip-manager's unit.

use std::collections::BTreeMap;
use std::path::Path;

use vip_base::encoding::decode;

use super::super::options::CONFIG;
use super::super::origin::Origin;
use super::super::report::{Fault, Findings};
use super::super::text::is_toml;

/// A map from environment variable names to their values.
pub(in crate::config) type Variables = BTreeMap<String, String>;

pub(super) const NOT_FOR_ELECTIONS: &str = "it has lines like VIP_IP=..., which only `vip-elector follow` reads from a file; for Patroni mode, add \
     --follow; otherwise omit this flag, and load the file with EnvironmentFile= in the unit";

/// Parses an environment file. Returns `None` if the file is in another format, that is, if it is a
/// TOML file or its first non-comment line is not `NAME=VALUE`.
pub(in crate::config) fn parse(
    path: &Path,
    bytes: &[u8],
    findings: &mut Findings,
) -> Option<Variables> {
    let text = decode(bytes)?;
    let mut lines = content(&text).peekable();
    split(lines.peek().filter(|_| !is_toml(path))?.0)?;
    let mut variables = Variables::new();
    for (text, line) in lines {
        match split(text).and_then(|(name, rest)| Some((name, value(rest)?))) {
            Some((name, value)) => drop(variables.insert(variable(name), value)),
            None => findings.problem_at(
                CONFIG.name,
                &Origin::File(path.to_owned()),
                Fault::NotAVariable { line },
            ),
        }
    }
    Some(variables)
}

/// Returns whether the first non-comment line of a file sets a `VIP_*` variable.
pub(super) fn are_vip_managers(bytes: &[u8]) -> bool {
    let text = decode(bytes).unwrap_or_default();
    let first = content(&text).next().and_then(|(line, _)| split(line));
    first.is_some_and(|(name, _)| name.starts_with("VIP_"))
}

/// Returns the lines that are neither empty nor comments, with their numbers.
fn content(text: &str) -> impl Iterator<Item = (&str, usize)> {
    let lines = text.lines().map(str::trim).zip(1..);
    lines.filter(|(line, _)| !line.is_empty() && !line.starts_with(['#', ';']))
}

fn split(line: &str) -> Option<(&str, &str)> {
    let (name, rest) = line
        .strip_prefix("export ")
        .unwrap_or(line)
        .split_once('=')?;
    let name = name.trim();
    let is_name = name
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "_-".contains(c));
    (is_name && !name.is_empty()).then_some((name, rest.trim()))
}

/// Returns the full variable name for `name`, adding the `VIP_` prefix if needed. In a `.env` file,
/// vip-manager accepts its config keys without that prefix.
fn variable(name: &str) -> String {
    let name = name.replace('-', "_").to_uppercase();
    let is_whole = ["VIP_", "ETCDCTL_", "CONSUL_"]
        .iter()
        .any(|prefix| name.starts_with(prefix));
    match is_whole && name != "CONSUL_TOKEN" {
        true => name,
        false => format!("VIP_{name}"),
    }
}

fn value(text: &str) -> Option<String> {
    let mut letters = text.chars();
    let Some(quote) = letters.next().filter(|first| "\"'".contains(*first)) else {
        return Some(text.split(" #").next()?.trim_end().to_owned());
    };
    let mut value = String::new();
    loop {
        match letters.next()? {
            letter if letter == quote => break,
            '\\' if quote == '"' && letters.as_str().starts_with(['"', '\\', '$', '`']) => {
                value.extend(letters.next())
            }
            letter => value.push(letter),
        }
    }
    let rest = letters.as_str().trim_start();
    (rest.is_empty() || rest.starts_with('#')).then_some(value)
}
