//! Pure: the sessions, daemon records and health checks that a store keeps about hosts.
//!
//! `status` uses them to show which node a host runs on, and why a host cannot lead.

use std::time::Duration;

use serde::Deserialize;
use vip_core::election::session::SessionId;

use crate::entries::is_trigger_value;
use crate::reason::{HostReason, NotLeadingReason};

/// The name under which daemons register their liveness checks.
pub const LIVENESS_SERVICE: &str = "vip-elector";

/// The Consul ACL rule that a token needs to see the sessions of other nodes.
pub const READ_SESSIONS: &str = r#"session_prefix "" { policy = "read" }"#;

/// A live session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// The session ID.
    pub id: SessionId,
    /// The name given to the session at its creation; see [`crate::session_name`].
    pub name: String,
    /// The Consul node that the session belongs to.
    pub node: String,
    /// How long the store refuses to lock the session's keys after the session is invalidated.
    pub lock_delay: Duration,
    /// The IDs of the service checks that invalidate the session when they become critical.
    pub checks: Vec<String>,
}

/// The status record that a daemon registers in the store together with its liveness check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instance {
    /// The service ID, which is unique on its node and contains the trigger key and trigger value.
    pub id: String,
    /// The name of the node that the daemon runs on.
    pub node: String,
    /// Whether the daemon reports that it is the leader.
    pub leads: bool,
    /// When the daemon last changed between leading and not leading.
    pub since: Option<String>,
    /// Why the daemon cannot lead; `None` if it reports no reason or an empty one.
    pub not_leading: Option<NotLeadingReason>,
    /// Whether the daemon is alive. On etcd this is always true, since a dead daemon's record
    /// expires.
    ///
    /// On Consul, it is false if the daemon's TTL check or its node's `serfHealth` check is
    /// critical. The TTL check alone would not be enough, because it keeps its last state when the
    /// node becomes unreachable.
    pub alive: bool,
}

/// A Consul health check.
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
    /// The output of the check's last run, with its URLs [cut](crate::urls::cut_urls). It must not
    /// be published, or shown on another host.
    pub output: String,
    /// The check's `Notes` field. For a maintenance check, it contains the reason.
    pub notes: String,
}

/// The state of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CheckState {
    /// The check passes.
    Passing,
    /// The check reports a problem. Unlike with `Critical`, Consul keeps the sessions that are
    /// bound to the check.
    Warning,
    /// Something is wrong, and the sessions that are bound to the check are invalidated.
    Critical,
}

/// Returns the ID of the Consul service that carries the liveness check for trigger key `key` and
/// host `value`.
///
/// `number` is normally 1. A process that registers another service for the same group passes a
/// higher number, because sessions may still be bound to the first service's check.
pub(crate) fn service_id(key: &str, value: &str, number: usize) -> String {
    match number {
        1 => format!("{LIVENESS_SERVICE}/{key}/{value}"),
        _ => format!("{LIVENESS_SERVICE}/{key}#{number}/{value}"),
    }
}

impl Instance {
    /// Converts this record into the host's reason for not leading; `None` if the service ID does
    /// not have vip-elector's format.
    pub fn into_reason(self) -> Option<HostReason> {
        let (group, host) = key_and_value(&self.id)?;
        let (why, codes) = self
            .not_leading
            .map(|reason| (reason.why, reason.codes))
            .unzip();
        Some(HostReason {
            host: host.to_owned(),
            group: group.to_owned(),
            is_alive: self.alive,
            why,
            codes: codes.unwrap_or_default(),
        })
    }

    /// Extracts the host's name and a sequence number from the service ID. Returns `None` if the
    /// service does not belong to the group named `key`.
    ///
    /// The ID is normally `vip-elector/<key>/<host>`, which yields the number 1. If a daemon
    /// registers a second service for the same group, its ID is `vip-elector/<key>#2/<host>`, and
    /// so on.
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

    /// Returns the name of the host that registered this service, which is the last segment of the
    /// service ID. It does not check which group the service belongs to.
    pub fn host(&self) -> Option<&str> {
        self.id.rsplit_once('/').map(|(_, value)| value)
    }
}

/// Parses a service ID into its trigger key and trigger value.
fn key_and_value(id: &str) -> Option<(&str, &str)> {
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
    fn service_id_is_parsed_into_group_and_host() {
        assert_eq!(key_and_value("vip-elector/a/b/web1"), Some(("a/b", "web1")));
        assert_eq!(
            key_and_value("vip-elector/a/b#2/web1"),
            Some(("a/b", "web1"))
        );
        assert_eq!(key_and_value("vip-elector/a#b/web1"), Some(("a#b", "web1")));
        assert_eq!(key_and_value("postgres"), None);
    }
}
