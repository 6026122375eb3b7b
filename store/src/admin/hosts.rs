//! Pure: what a store knows about hosts apart from their entries in a group.
//!
//! `status` uses it to say where a host runs, and why it is no candidate.

use std::time::Duration;

use serde::Deserialize;
use vip_core::election::session::SessionId;

use crate::entries::is_trigger_value;
use crate::reason::{HostReason, NotLeadingReason};

/// The name under which daemons register their liveness checks.
pub const LIVENESS_SERVICE: &str = "vip-elector";

/// The right without which Consul hides the sessions of other nodes, as a rule of its policies.
pub const READ_SESSIONS: &str = r#"session_prefix "" { policy = "read" }"#;

/// A live session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// Its id.
    pub id: SessionId,
    /// The name that its creator gave it; see [`crate::session_name`].
    pub name: String,
    /// The node that it belongs to: the store's name for a host.
    pub node: String,
    /// How long nobody can lock its keys after its death.
    pub lock_delay: Duration,
    /// The checks of services that end the session when they become critical.
    pub checks: Vec<String>,
}

/// What a daemon has registered about itself, with its liveness check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instance {
    /// Its id, unique on its node. It names a group and the host.
    pub id: String,
    /// The name of its node.
    pub node: String,
    /// Whether the daemon says that it leads.
    pub leads: bool,
    /// Since when the daemon has led, or has not.
    pub since: Option<String>,
    /// Why the daemon would not lead; `None` if it gives no reason or an empty one.
    pub not_leading: Option<NotLeadingReason>,
    /// Whether neither its own check nor its node's is critical. On a lost node, nothing can change
    /// the first one any more.
    pub alive: bool,
}

/// A health check that the store runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check {
    /// The id of the check, unique on its node.
    pub id: String,
    /// The name of the node.
    pub node: String,
    /// The id of the service that the check belongs to; `None` if it belongs to the whole node.
    pub service: Option<String>,
    /// The state of the check.
    pub state: CheckState,
    /// What the check printed last.
    pub output: String,
    /// The notes of the check. For maintenance, they contain the reason.
    pub notes: String,
}

/// The state of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckState {
    /// The check passes.
    Passing,
    /// Something is wrong, but no session is invalidated.
    Warning,
    /// Something is wrong, and the sessions that are bound to the check are invalidated.
    Critical,
}

/// Returns the id of the service whose check is the liveness check of a group on a host.
///
/// A process that gives the same group a second service numbers it, because sessions may still be
/// bound to the check of the first one.
pub(crate) fn service_id(key: &str, value: &str, number: usize) -> String {
    match number {
        1 => format!("{LIVENESS_SERVICE}/{key}/{value}"),
        _ => format!("{LIVENESS_SERVICE}/{key}#{number}/{value}"),
    }
}

impl Instance {
    /// Returns what the host says about itself; `None` if the ID is not one of ours.
    pub fn into_reason(self) -> Option<HostReason> {
        let (group, host) = place(&self.id)?;
        let (why, codes) = self.not_leading.map(|said| (said.why, said.codes)).unzip();
        Some(HostReason {
            host: host.to_owned(),
            group: group.to_owned(),
            is_alive: self.alive,
            why,
            codes: codes.unwrap_or_default(),
        })
    }

    /// Returns the trigger value of the host that it belongs to, if it is a liveness check of this
    /// group, and its number.
    pub fn host_of(&self, key: &str) -> Option<(&str, usize)> {
        let rest = self.id.strip_prefix(LIVENESS_SERVICE)?.strip_prefix('/')?;
        let rest = rest.strip_prefix(key)?;
        let (number, value) = match rest.strip_prefix('#') {
            Some(rest) => {
                let (number, value) = rest.split_once('/')?;
                (number.parse().ok()?, value)
            }
            None => (1, rest.strip_prefix('/')?),
        };
        is_trigger_value(value).then_some((value, number))
    }

    /// Returns the trigger value of the host that it belongs to, whatever the group.
    pub fn host(&self) -> Option<&str> {
        self.id.rsplit_once('/').map(|(_, value)| value)
    }
}

/// Returns the group and the host that the id of a service names.
fn place(id: &str) -> Option<(&str, &str)> {
    let rest = id.strip_prefix(LIVENESS_SERVICE)?.strip_prefix('/')?;
    let (group, host) = rest.rsplit_once('/')?;
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let numbered = group.rsplit_once('#').filter(|(_, end)| is_number(end));
    Some((numbered.map_or(group, |(group, _)| group), host))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_names_its_group_and_its_host() {
        assert_eq!(place("vip-elector/a/b/web1"), Some(("a/b", "web1")));
        assert_eq!(place("vip-elector/a/b#2/web1"), Some(("a/b", "web1")));
        assert_eq!(place("vip-elector/a#b/web1"), Some(("a#b", "web1")));
        assert_eq!(place("postgres"), None);
    }
}
