//! Pure: checks whether the local Consul agent has an explicit bind address, or detects one at
//! startup.
//!
//! Without `bind_addr` and `advertise_addr`, the agent uses its host's only private IPv4 address.
//! It refuses to start if there are two, as on the host that has the VIP (measured with Consul
//! 1.8.7).

use std::net::{IpAddr, Ipv4Addr};

use super::report::{Findings, Subject};

/// The command line and config files of the local Consul agent.
#[derive(Clone, Debug, Default)]
pub(crate) struct AgentFacts {
    /// The agent's command line.
    pub arguments: Vec<String>,
    /// The agent's configuration files with their contents; `None` for a file that cannot be read.
    pub files: Vec<(String, Option<String>)>,
}

/// Adds a finding on whether one of `vips` could break the Consul agent's detection of its own IP
/// address.
pub(crate) fn evaluate(facts: &AgentFacts, vips: &[IpAddr], findings: &mut Findings) {
    let unread = facts.files.iter().find(|(_, text)| text.is_none());
    let remedy = "set bind_addr in the Consul agent's configuration to this host's own IP address";
    if has_explicit_address(facts) {
        findings.ok(
            Subject::Agent,
            "the Consul agent has an explicit bind or advertise address",
        );
    } else if let Some((file, _)) = unread {
        findings.unknown(
            Subject::Agent,
            format!("cannot read {file} to check the Consul agent's bind_addr"),
            format!("{remedy}, if it is not set yet"),
        );
    } else if let Some(vip) = vips.iter().find(|vip| is_private(vip)) {
        findings.warning(
            Subject::Agent,
            format!(
                "the Consul agent has no bind_addr; while this host has the VIP, the agent may fail to start, or bind to {vip}"
            ),
            remedy,
        );
    }
}

fn has_explicit_address(facts: &AgentFacts) -> bool {
    let texts = facts.files.iter().filter_map(|(_, text)| text.as_deref());
    let mut lines = texts.flat_map(str::lines);
    flag(&facts.arguments, "dev").next().is_some()
        || ["bind", "advertise"].iter().any(|name| {
            let mut values = flag(&facts.arguments, name);
            values.any(|value| is_address(&value))
        })
        || lines.any(|line| {
            let keys = ["bind_addr", "advertise_addr"];
            keys.iter()
                .any(|key| setting(line, key).is_some_and(is_address))
        })
}

/// Returns the values of a flag, parsed as Go does: with one hyphen or two, and the value after `=`
/// or in the next argument.
pub(crate) fn flag(arguments: &[String], name: &str) -> impl Iterator<Item = String> {
    let next = arguments.iter().skip(1).map(String::as_str).chain([""]);
    arguments.iter().zip(next).filter_map(move |(word, next)| {
        let word = word.strip_prefix('-')?;
        let word = word.strip_prefix('-').unwrap_or(word);
        match word.split_once('=') {
            Some((flag, value)) => (flag == name).then(|| value.to_owned()),
            None => (word == name).then(|| next.to_owned()),
        }
    })
}

/// Returns the value in `key = "value"` or `"key": "value"`, unless the line is a comment.
fn setting<'a>(line: &'a str, key: &str) -> Option<&'a str> {
    let is_comment = line.trim_start().starts_with(['#', '/']);
    let (before, after) = line.split_once(key).filter(|_| !is_comment)?;
    let is_whole = !before.ends_with(|c: char| c.is_ascii_alphanumeric() || c == '_');
    let value = after
        .trim_start_matches(['"', ' ', '\t'])
        .strip_prefix(['=', ':'])?;
    let value = value.trim_start().strip_prefix('"').filter(|_| is_whole)?;
    Some(value.split('"').next().unwrap_or_default())
}

/// Returns whether a bind or advertise setting selects a specific IP address rather than a
/// wildcard. A template such as `GetInterfaceIP` is treated as specific.
fn is_address(value: &str) -> bool {
    !["", "0.0.0.0", "::", "[::]"].contains(&value.trim())
}

/// Returns whether Consul regards `address` as private, and so as a candidate when it detects its
/// own IP address.
fn is_private(address: &IpAddr) -> bool {
    let shared = |v4: &Ipv4Addr| matches!(v4.octets(), [100, 64..128, _, _]);
    matches!(address, IpAddr::V4(v4) if v4.is_private() || shared(v4))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::report::Level;
    use crate::doctor::tests::bad;

    fn agent(line: &str, file: &str) -> AgentFacts {
        AgentFacts {
            arguments: line.split_whitespace().map(str::to_owned).collect(),
            files: vec![("/etc/consul.d/consul.hcl".to_owned(), Some(file.to_owned()))],
        }
    }

    fn levels(facts: &AgentFacts, vip: &str) -> Vec<Level> {
        let found = bad(|findings| evaluate(facts, &[vip.parse().unwrap()], findings));
        found.into_iter().map(|(level, _, _)| level).collect()
    }

    #[test]
    fn consul_agent_without_bind_address_causes_warning() {
        for (line, file, is_explicit) in [
            ("consul agent", "", false),
            ("consul agent -dev", "", true),
            ("consul agent -bind 10.0.0.1", "", true),
            ("consul agent --bind=10.0.0.1", "", true),
            ("consul agent -bind 0.0.0.0", "", false),
            ("consul agent -bind", "", false),
            ("consul agent -bind=0.0.0.0 -advertise=10.0.0.1", "", true),
            ("consul agent -client=10.0.0.1", "", false),
            ("consul agent", "# bind_addr = \"10.0.0.1\"", false),
            ("consul agent", "  // bind_addr = \"10.0.0.1\"", false),
            (
                "consul agent",
                "server = true\nbind_addr = \"10.0.0.1\"",
                true,
            ),
            ("consul agent", "bind_addr=\"0.0.0.0\"", false),
            ("consul agent", "bind_addr = \"[::]\"", false),
            (
                "consul agent",
                "bind_addr = \"{{ GetInterfaceIP \\\"eth0\\\" }}\"",
                true,
            ),
            (
                "consul agent",
                "{\"node_name\": \"a\", \"advertise_addr\" : \"10.0.0.1\"}",
                true,
            ),
            ("consul agent", "not_bind_addr = \"10.0.0.1\"", false),
            ("consul agent", "bind_addr", false),
        ] {
            let facts = agent(line, file);
            let expected: &[Level] = if is_explicit { &[] } else { &[Level::Warning] };
            assert_eq!(levels(&facts, "10.0.0.9"), expected, "{facts:?}");
        }
    }

    #[test]
    fn bind_address_warning_applies_only_to_private_ipv4_vips() {
        let facts = agent("consul agent", "");
        for (vip, expected) in [
            ("192.168.0.9", 1),
            ("100.64.0.9", 1),
            ("100.128.0.9", 0),
            ("198.51.100.9", 0),
            ("fd00::9", 0),
        ] {
            assert_eq!(levels(&facts, vip).len(), expected, "{vip}");
        }
    }

    #[test]
    fn unreadable_agent_config_is_reported_as_unknown() {
        let mut facts = agent("consul agent", "");
        facts
            .files
            .push(("/etc/consul.d/more.hcl".to_owned(), None));
        assert_eq!(levels(&facts, "10.0.0.9"), [Level::Unknown]);
        facts.arguments.push("-bind=10.0.0.1".to_owned());
        assert_eq!(levels(&facts, "10.0.0.9"), []);
    }
}
