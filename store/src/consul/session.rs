//! Creates, renews, destroys and looks up sessions.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use vip_core::election::call::Failure;
use vip_core::election::lease::MAX_LOCK_DELAY;
use vip_core::election::session::SessionId;

use crate::admin::Session;
use crate::consul::client::Client;
use crate::consul::refused_check::SERF_HEALTH;
use crate::consul::request::{Operation, Request};
use crate::consul::tenancy::Tenancy;
use crate::deadline::Deadline;
use crate::text as name;
use crate::text::json;

/// A session to create.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewSession<'a> {
    /// The name, which can be any text.
    pub name: &'a str,
    /// The TTL. Consul accepts 10 s to 24 h, and lets the session live for up to twice as long.
    pub ttl: Duration,
    /// How long Consul refuses to lock this session's keys after the session is invalidated.
    pub lock_delay: Duration,
    /// The node that the session belongs to; `None` for the agent's own node.
    pub node: Option<&'a str>,
    /// The checks that end the session when they become critical, in addition to `serfHealth`.
    pub checks: &'a [BoundCheck<'a>],
    /// What happens to the session's keys when the session is invalidated.
    pub keys: KeysAtEnd,
}

/// What happens to a session's keys when it is invalidated (Consul's `Behavior`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum KeysAtEnd {
    /// The keys are deleted.
    Delete,
    /// The keys are kept, and their locks are released.
    Release,
}

/// The id of a check of the session's node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BoundCheck<'a> {
    /// A node check.
    Node(&'a str),
    /// A check of one of the node's services.
    Service(&'a str),
}

impl Client {
    /// Creates a session. The session may exist even if the call fails.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn create_session(
        &self,
        new: NewSession<'_>,
        timeout: Duration,
    ) -> Result<SessionId, Failure> {
        let activity = format!("create session '{}'", new.name);
        let body = body(new, &self.tenancy());
        let request = Request::put(
            Operation::CreateSession,
            "session/create",
            Some(body),
            activity,
        )
        .about(new.node);
        let reply = self.send(&request, Deadline::within(timeout)).await?;
        let created: WireId = reply.json()?;
        name::session(&created.id).map_err(|why| reply.invalid_answer(&why))
    }

    /// Restarts the session's TTL. Success proves nothing about its locks.
    ///
    /// # Errors
    /// See [`Failure`]; `SessionGone` if there is no such session.
    pub async fn renew_session(&self, id: &SessionId, timeout: Duration) -> Result<(), Failure> {
        let request = Request::put(
            Operation::RenewSession,
            "session/renew",
            None,
            format!("renew session {id}"),
        )
        .segment(id.as_str());
        let reply = self.send(&request, Deadline::within(timeout)).await?;
        let sessions: Vec<WireSession> = reply.json()?;
        if sessions.iter().any(|session| session.id == id.as_str()) {
            Ok(())
        } else {
            Err(reply.invalid_answer("Consul's response does not include the session"))
        }
    }

    /// Destroys the session. It is not a failure if there is none.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn destroy_session(&self, id: &SessionId, timeout: Duration) -> Result<(), Failure> {
        let activity = format!("destroy session {id}");
        self.end_session(Operation::DestroySession, id, activity, timeout)
            .await
    }

    /// Destroys another host's session. This needs more ACL permissions than destroying our own.
    /// Succeeds if the session no longer exists.
    ///
    /// # Errors
    /// See [`Failure`].
    pub(crate) async fn depose_session(
        &self,
        id: &SessionId,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let activity = format!("end the unreachable leader's session {id}");
        self.end_session(Operation::DeposeSession, id, activity, timeout)
            .await
    }

    async fn end_session(
        &self,
        operation: Operation,
        id: &SessionId,
        activity: String,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let request =
            Request::put(operation, "session/destroy", None, activity).segment(id.as_str());
        let reply = self.send(&request, Deadline::within(timeout)).await?;
        if reply.status.is_success() && !reply.json::<bool>()? {
            return Err(reply.invalid_answer("Consul returned false"));
        }
        Ok(())
    }

    /// Looks up a session with a consistent read, so that a server that is no longer the raft
    /// leader cannot report it as missing. Consul before 1.11 also returns `None` if the token may
    /// not read the session.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn session(
        &self,
        id: &SessionId,
        timeout: Duration,
    ) -> Result<Option<Session>, Failure> {
        let request = Request::get(
            Operation::ReadSession,
            "session/info",
            format!("look up session {id}"),
        )
        .segment(id.as_str())
        .query("consistent", "");
        let sessions = self.sessions_of(&request, timeout).await?;
        Ok(sessions.into_iter().find(|session| session.id == *id))
    }

    /// Lists the live sessions of a node, or of all nodes if `node` is `None`, as far as the token
    /// may read them. Uses a consistent read, as [`session`](Self::session) does.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn sessions(
        &self,
        node: Option<&str>,
        timeout: Duration,
    ) -> Result<Vec<Session>, Failure> {
        let request = match node {
            Some(node) => Request::get(
                Operation::ReadSession,
                "session/node",
                format!("list the sessions of node '{node}'"),
            )
            .segment(node)
            .query("consistent", ""),
            None => Request::get(
                Operation::ReadSession,
                "session/list",
                "list sessions".to_owned(),
            )
            .query("consistent", ""),
        };
        self.sessions_of(&request, timeout).await
    }

    async fn sessions_of(
        &self,
        request: &Request,
        timeout: Duration,
    ) -> Result<Vec<Session>, Failure> {
        let reply = self.send(request, Deadline::within(timeout)).await?;
        let sessions: Vec<WireSession> = reply.json()?;
        if sessions.is_empty() {
            reply.unless_hidden(request)?;
        }
        // Skip sessions with an invalid ID or node name. They are not vip-elector's, and must not
        // make the whole listing fail.
        let named = sessions.into_iter().filter_map(|wire| wire.session().ok());
        Ok(named.collect())
    }
}

fn body(new: NewSession<'_>, tenancy: &Tenancy) -> Vec<u8> {
    let mut node_checks = vec![SERF_HEALTH];
    let mut service_checks = Vec::new();
    for check in new.checks {
        match check {
            BoundCheck::Node(id) if *id == SERF_HEALTH => {}
            BoundCheck::Node(id) => node_checks.push(*id),
            BoundCheck::Service(id) => service_checks.push(WireCheckRef {
                id,
                // The namespace in the query applies to the session, but not to its checks.
                namespace: tenancy.namespace.as_deref(),
            }),
        }
    }
    json(&WireNewSession {
        name: new.name,
        node: new.node,
        ttl: milliseconds(new.ttl),
        lock_delay: milliseconds(new.lock_delay),
        behavior: new.keys,
        node_checks,
        service_checks,
    })
}

/// Formats a duration with an explicit `ms` unit, so that no Consul version can misread it as
/// seconds or nanoseconds. Rounds up, because a shortened lock-delay could end before the leader's
/// lease.
fn milliseconds(duration: Duration) -> String {
    format!("{}ms", duration.as_nanos().div_ceil(1_000_000))
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct WireNewSession<'a> {
    name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<&'a str>,
    #[serde(rename = "TTL")]
    ttl: String,
    lock_delay: String,
    behavior: KeysAtEnd,
    node_checks: Vec<&'a str>,
    service_checks: Vec<WireCheckRef<'a>>,
}

#[derive(Serialize)]
struct WireCheckRef<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    #[serde(rename = "Namespace", skip_serializing_if = "Option::is_none")]
    namespace: Option<&'a str>,
}

#[derive(Deserialize)]
struct WireId {
    #[serde(rename = "ID")]
    id: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireSession {
    #[serde(rename = "ID")]
    id: String,
    name: String,
    node: String,
    /// In nanoseconds. It is a float because JSON has no other numbers; it is exact up to 104 days.
    lock_delay: f64,
    #[serde(default)]
    service_checks: Option<Vec<WireBound>>,
}

#[derive(Deserialize)]
struct WireBound {
    #[serde(rename = "ID")]
    id: String,
}

impl WireSession {
    fn session(self) -> Result<Session, String> {
        // Clamp the value to the range that Consul allows, so that a bogus response cannot cause a
        // longer wait.
        let lock_delay = self.lock_delay.clamp(0.0, MAX_LOCK_DELAY.as_nanos() as f64);
        Ok(Session {
            id: name::session(&self.id)?,
            name: self.name,
            node: name::node(self.node)?,
            lock_delay: Duration::from_secs_f64(lock_delay / 1e9),
            checks: self
                .service_checks
                .into_iter()
                .flatten()
                .map(|check| check.id)
                .collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(checks: &[BoundCheck<'_>], node: Option<&str>) -> String {
        written_for(&Tenancy::default(), checks, node)
    }

    fn written_for(tenancy: &Tenancy, checks: &[BoundCheck<'_>], node: Option<&str>) -> String {
        let new = NewSession {
            name: "n",
            ttl: Duration::from_secs(10),
            lock_delay: Duration::from_micros(1_499_001),
            node,
            checks,
            keys: KeysAtEnd::Delete,
        };
        String::from_utf8(body(new, tenancy)).unwrap()
    }

    #[test]
    fn durations_are_strings_and_lock_delay_is_never_rounded_down() {
        assert_eq!(
            written(&[], None),
            r#"{"Name":"n","TTL":"10000ms","LockDelay":"1500ms","Behavior":"delete","NodeChecks":["serfHealth"],"ServiceChecks":[]}"#
        );
    }

    #[test]
    fn session_request_lists_node_checks_and_service_checks_separately() {
        assert!(
            written(&[BoundCheck::Node("c")], None)
                .contains(r#""NodeChecks":["serfHealth","c"],"ServiceChecks":[]"#)
        );
        assert!(
            written(&[BoundCheck::Node("serfHealth")], None)
                .contains(r#""NodeChecks":["serfHealth"],"ServiceChecks":[]"#)
        );
        assert!(
            written(
                &[BoundCheck::Service("c"), BoundCheck::Service("d")],
                Some("h")
            )
            .contains(r#""NodeChecks":["serfHealth"],"ServiceChecks":[{"ID":"c"},{"ID":"d"}]"#)
        );
        assert!(written(&[], Some("h")).contains(r#""Node":"h""#));
    }

    #[test]
    fn session_request_includes_consul_namespace_for_service_checks() {
        let team = Tenancy {
            namespace: Some("team".to_owned()),
            partition: Some("west".to_owned()),
        };
        let checks = [BoundCheck::Node("c"), BoundCheck::Service("d")];
        assert!(written_for(&team, &checks, None).contains(
            r#""NodeChecks":["serfHealth","c"],"ServiceChecks":[{"ID":"d","Namespace":"team"}]"#
        ));
    }

    #[test]
    fn lock_delay_is_parsed_from_any_json_number_and_clamped() {
        let session = |number: &str| {
            let wire: WireSession = serde_json::from_str(&format!(
                r#"{{"ID":"i","Name":"n","Node":"h","LockDelay":{number}}}"#
            ))
            .unwrap();
            wire.session().unwrap().lock_delay
        };
        for (number, expected) in [
            ("1500000000", Duration::from_millis(1500)),
            ("1.5e9", Duration::from_millis(1500)),
            // Impossible values are limited to the valid range.
            ("-1", Duration::ZERO),
            ("1e300", MAX_LOCK_DELAY),
        ] {
            assert_eq!(session(number), expected, "{number}");
        }
    }
}
