//! Pure: finds running hosts whose version is too old to share a group with this one.
//!
//! Newer hosts report such a host, but still take part in the election. If they refused, the VIP
//! would go to the old version, with its known faults.

use super::facts::VerdictFacts;
use super::kind::Kind;
use super::value::{Reason, State};

/// The major and minor number of the oldest release that may run in a group with this one.
const OLDEST_SUPPORTED: [u32; 2] = [0, 9];

/// Returns a problem for each running host that is known to be older than [`OLDEST_SUPPORTED`].
///
/// Only candidates and witnesses publish their version in the store. So an old version goes
/// unnoticed on a host that is drained, is unable to lead, or runs in Patroni mode. It shows up
/// only if the operator runs a command such as `status` on that host.
pub(super) fn unsupported_hosts(facts: &VerdictFacts<'_>) -> Vec<Reason> {
    // Skip this daemon's own entry: after adopting a session, it may still show the previous
    // process's version.
    let own_session = facts.daemon.and_then(|daemon| daemon.session.as_deref());
    let stored = facts.election.into_iter().flat_map(|election| {
        let others = election
            .live()
            .filter(|entry| Some(entry.session.as_str()) != own_session);
        others.filter_map(|entry| {
            let mut versions = election.entries.versions.iter();
            let (_, version) = versions.find(|(session, _)| *session == entry.session)?;
            Some((&entry.value, version))
        })
    });
    let local = facts
        .daemon
        .and_then(|daemon| Some((&daemon.value, daemon.version.as_ref()?)));
    stored
        .chain(local)
        .filter_map(|(host, version)| reason(host, version))
        .collect()
}

fn reason(host: &str, version: &str) -> Option<Reason> {
    let [major, minor, patch] = parse(version)?;
    ([major, minor] < OLDEST_SUPPORTED).then(|| {
        let oldest = OLDEST_SUPPORTED.map(|number| number.to_string()).join(".");
        State::AtRisk.because(
            Kind::UnsupportedVersion,
            format!(
                "{host} runs vip-elector {major}.{minor}.{patch}, which is too old to run \
                 alongside this version"
            ),
            format!("upgrade {host} to {oldest} first"),
        )
    })
}

/// Parses `MAJOR.MINOR.PATCH`, and ignores a pre-release or build suffix.
fn parse(version: &str) -> Option<[u32; 3]> {
    let numbers = version.split(['-', '+']).next()?.split('.');
    let numbers: Option<Vec<u32>> = numbers.map(|number| number.parse().ok()).collect();
    numbers?.try_into().ok()
}
