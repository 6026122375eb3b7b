//! Registers services with a Consul agent, refreshes their TTL checks, and lists the services of
//! all nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use vip_core::election::call::Failure;

use crate::admin::{CheckState, Instance};
use crate::consul::client::Client;
use crate::consul::refused_check::SERF_HEALTH;
use crate::consul::request::{Operation, Request};
use crate::deadline::Deadline;
use crate::reason::NotLeadingReason;
use crate::text as name;
use crate::text::json;
use crate::text::shorten;

/// The service's tag while its host leads.
pub(super) const LEADER: &str = "leader";

/// The maximum length of a value in a service's `Meta`, in bytes
/// (<https://developer.hashicorp.com/consul/api-docs/agent/service#meta>).
const MAX_META: usize = 512;

/// A service to register. It has no address and no port, but one check, which its owner passes
/// regularly (<https://developer.hashicorp.com/consul/api-docs/agent/service>).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NewService<'a> {
    /// The id of the service, unique on its agent.
    pub id: &'a str,
    /// The name, by which others find the service.
    pub name: &'a str,
    /// The tag, which distinguishes services with the same name.
    pub tag: &'a str,
    /// The id of its check, unique on its agent.
    pub check: &'a str,
    /// Since when the service has had this tag.
    pub since: &'a str,
    /// Why the host that registers the service cannot lead, if there is a reason.
    pub not_leading: Option<&'a NotLeadingReason>,
    /// The notes of the check, for people.
    pub notes: &'a str,
    /// How long after the last pass the check becomes critical.
    pub ttl: Duration,
    /// How long the check may stay critical before Consul removes the service. The minimum is one
    /// minute.
    pub abandoned_after: Duration,
}

impl Client {
    /// Lists the services with this name on all nodes, as far as the token may read them.
    ///
    /// # Errors
    /// See [`Failure`].
    pub(crate) async fn instances(
        &self,
        name: &str,
        timeout: Duration,
    ) -> Result<Vec<Instance>, Failure> {
        let request = Request::get(
            Operation::ReadChecks,
            "health/service",
            format!("list the services '{name}'"),
        )
        .segment(name);
        let reply = self.send(&request, Deadline::within(timeout)).await?;
        let wire: Vec<WireInstance> = reply.json()?;
        if wire.is_empty() {
            reply.unless_hidden(&request)?;
        }
        // Skip services whose node name is invalid; vip-elector cannot have registered them.
        let named = wire.into_iter().filter_map(|one| one.instance().ok());
        Ok(named.collect())
    }

    /// Registers a service with its TTL check, or changes the tag of an existing service.
    ///
    /// This does not refresh the TTL check. A new service's check starts as passing, and an
    /// existing service's check keeps its state.
    ///
    /// # Errors
    ///
    /// See [`Failure`].
    pub(crate) async fn register_service(
        &self,
        new: NewService<'_>,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let activity = format!("register service '{}'", new.id);
        let body = body(new);
        let request = Request::put(
            Operation::WriteService,
            "agent/service/register",
            Some(body),
            activity,
        );
        self.send(&request, Deadline::within(timeout))
            .await
            .map(drop)
    }

    /// Returns whether the agent already has the service `new`, with the same tag and metadata. The
    /// agent answers without contacting the servers.
    pub(super) async fn has_service(
        &self,
        new: NewService<'_>,
        timeout: Duration,
    ) -> Result<bool, Failure> {
        let activity = format!("look up service '{}'", new.id);
        let request = Request::get(Operation::ReadChecks, "agent/services", activity)
            .query("filter", format!("Service == \"{}\"", new.name));
        let reply = self.send(&request, Deadline::within(timeout)).await?;
        let mut all: BTreeMap<String, WireServiceRead> = reply.json()?;
        Ok(all.remove(new.id).is_some_and(|existing| {
            let meta = serde_json::to_value(existing.meta).ok();
            existing.tags.iter().flatten().eq([new.tag])
                && meta == serde_json::to_value(meta_of(new)).ok()
        }))
    }

    /// Marks a TTL check as passing. The check's output is always the same, so that the agent syncs
    /// to the servers only when the state changes.
    ///
    /// # Errors
    /// See [`Failure`]; `CheckMissing` if the agent has no such check.
    pub(crate) async fn pass_check(&self, id: &str, timeout: Duration) -> Result<(), Failure> {
        let request = Request::put(
            Operation::PassCheck,
            "agent/check/pass",
            None,
            format!("refresh check '{id}'"),
        )
        .segment(id);
        self.send(&request, Deadline::within(timeout))
            .await
            .map(drop)
    }

    /// Removes a service and its check. It is not a failure if there is none.
    ///
    /// # Errors
    /// See [`Failure`].
    pub(crate) async fn deregister_service(
        &self,
        id: &str,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let request = Request::put(
            Operation::RemoveService,
            "agent/service/deregister",
            None,
            format!("deregister service '{id}'"),
        )
        .segment(id);
        self.send(&request, Deadline::within(timeout))
            .await
            .map(drop)
    }

    /// Removes a service of `node` from the servers' catalog, which ends the sessions that are
    /// bound to its check. It is not a failure if there is no such service. If the node's agent
    /// still has the service, the agent restores it at its next sync.
    pub(super) async fn remove_from_catalog(
        &self,
        node: &str,
        id: &str,
        timeout: Duration,
    ) -> Result<(), Failure> {
        let body = json(&serde_json::json!({ "Node": node, "ServiceID": id }));
        let request = Request::put(
            Operation::RemoveService,
            "catalog/deregister",
            Some(body),
            format!("remove service '{id}' of node '{node}' from the catalog"),
        );
        self.send(&request, Deadline::within(timeout))
            .await
            .map(drop)
    }
}

impl WireInstance {
    fn instance(self) -> Result<Instance, String> {
        let check = format!("service:{}", self.service.id);
        let critical = |one: &WireState| {
            (one.id == check || one.id == SERF_HEALTH) && one.status == CheckState::Critical
        };
        let mut meta = self.service.meta.unwrap_or_default();
        let mut take_meta = |name: &str| meta.remove(name).filter(|text| !text.is_empty());
        Ok(Instance {
            alive: !self.checks.iter().any(critical),
            leads: self.service.tags.iter().flatten().any(|tag| tag == LEADER),
            since: take_meta("since"),
            not_leading: take_meta("why").map(|why| NotLeadingReason {
                why,
                codes: take_meta("why-codes")
                    .unwrap_or_default()
                    .split_whitespace()
                    .map(str::to_owned)
                    .collect(),
                since: take_meta("why-since").unwrap_or_default(),
            }),
            node: name::node(self.node.node)?,
            id: self.service.id,
        })
    }
}

fn body(new: NewService<'_>) -> Vec<u8> {
    json(&WireService {
        id: new.id,
        name: new.name,
        tags: [new.tag],
        meta: meta_of(new),
        check: WireCheck {
            id: new.check,
            name: new.name,
            notes: new.notes,
            ttl: format!("{}ms", new.ttl.as_millis()),
            // Start the check as passing, since Consul's default is critical. If the agent has lost
            // the service while the servers still have it, registering it as critical would end
            // every session that is bound to the check. In tests on Consul 1.8.7, the default ended
            // the sessions every time, and `passing` never did.
            status: "passing",
            deregister_critical_service_after: format!("{}ms", new.abandoned_after.as_millis()),
        },
    })
}

fn meta_of(new: NewService<'_>) -> WireMeta<'_> {
    WireMeta {
        since: new.since,
        why: new.not_leading.map(|reason| fitting(&reason.why)),
        why_codes: new
            .not_leading
            .map(|reason| reason.codes.join(" "))
            .unwrap_or_default(),
        why_since: new.not_leading.map(|reason| reason.since.as_str()),
    }
}

fn fitting(text: &str) -> String {
    let mut line = shorten(text.as_bytes());
    while line.len() > MAX_META {
        line.pop();
    }
    line
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct WireService<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    name: &'a str,
    tags: [&'a str; 1],
    meta: WireMeta<'a>,
    check: WireCheck<'a>,
}

#[derive(Serialize)]
#[serde(rename_all = "kebab-case")]
struct WireMeta<'a> {
    since: &'a str,
    /// Why the host cannot lead. It never includes the output of a check or hook, because more
    /// users can usually read a service's metadata than the keys below the trigger key.
    #[serde(skip_serializing_if = "Option::is_none")]
    why: Option<String>,
    /// The machine-readable codes for why the host cannot lead. They are joined with spaces,
    /// because Consul's service metadata holds only strings.
    #[serde(skip_serializing_if = "String::is_empty")]
    why_codes: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    why_since: Option<&'a str>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct WireCheck<'a> {
    #[serde(rename = "CheckID")]
    id: &'a str,
    name: &'a str,
    notes: &'a str,
    #[serde(rename = "TTL")]
    ttl: String,
    status: &'static str,
    deregister_critical_service_after: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireInstance {
    node: WireNode,
    service: WireServiceRead,
    #[serde(default)]
    checks: Vec<WireState>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireNode {
    node: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireServiceRead {
    #[serde(rename = "ID")]
    id: String,
    tags: Option<Vec<String>>,
    meta: Option<BTreeMap<String, String>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct WireState {
    #[serde(rename = "CheckID")]
    id: String,
    status: CheckState,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_instance_is_parsed_from_consul_json() {
        let read_on = |node: &str, tags: &str, meta: &str, status: &str| {
            let text = format!(
                r#"{{"Node":{{"Node":"n1","Address":"10.0.0.1"}},
                    "Service":{{"ID":"vip-elector/k/web1","Service":"vip-elector","Tags":{tags},"Meta":{meta}}},
                    "Checks":[{{"CheckID":"serfHealth","Status":"{node}"}},
                              {{"CheckID":"disk","Status":"critical"}},
                              {{"CheckID":"service:vip-elector/k/web1","Status":"{status}"}}]}}"#
            );
            let wire: WireInstance = serde_json::from_str(&text).unwrap();
            wire.instance().unwrap()
        };
        let read = |tags: &str, meta: &str, status: &str| read_on("passing", tags, meta, status);
        let leader = Instance {
            id: "vip-elector/k/web1".to_owned(),
            node: "n1".to_owned(),
            leads: true,
            since: Some("2026-01-02T03:04:05Z".to_owned()),
            not_leading: None,
            alive: true,
        };
        let since = r#"{"since":"2026-01-02T03:04:05Z"}"#;
        assert_eq!(read(r#"["leader"]"#, since, "passing"), leader);
        assert!(!read_on("critical", "null", since, "passing").alive);
        let old = Instance {
            leads: false,
            since: None,
            alive: false,
            ..leader
        };
        assert_eq!(read("null", "null", "critical"), old);
        assert_eq!(read(r#"["standby"]"#, "{}", "critical"), old);
        let why = r#"{"why":"disk full","why-since":"2026-01-02T03:04:06Z"}"#;
        let sick = Instance {
            not_leading: Some(reason("disk full")),
            ..old
        };
        assert_eq!(read("null", why, "critical"), sick);

        let codes = vec!["prepared".to_owned(), "keepalived".to_owned()];
        let coded = NotLeadingReason {
            codes,
            ..reason("waits")
        };
        let service = NewService {
            id: "",
            name: "",
            tag: "",
            check: "",
            since: "",
            not_leading: Some(&coded),
            notes: "",
            ttl: Duration::ZERO,
            abandoned_after: Duration::ZERO,
        };
        let meta = serde_json::to_string(&meta_of(service)).unwrap();
        assert!(
            meta.contains(r#""why-codes":"prepared keepalived""#),
            "{meta}"
        );
        assert_eq!(read("null", &meta, "critical").not_leading, Some(coded));
    }

    fn reason(why: &str) -> NotLeadingReason {
        NotLeadingReason {
            codes: Vec::new(),
            why: why.to_owned(),
            since: "2026-01-02T03:04:06Z".to_owned(),
        }
    }

    #[test]
    fn service_registration_is_serialized_as_consul_json() {
        let new = NewService {
            id: "vip-elector/a/k/host1",
            name: "vip-elector",
            tag: "leader",
            check: "service:vip-elector/a/k/host1",
            since: "2026-01-02T03:04:05Z",
            not_leading: None,
            notes: "n",
            ttl: Duration::from_millis(2_500),
            abandoned_after: Duration::from_secs(60),
        };
        assert_eq!(
            String::from_utf8(body(new)).unwrap(),
            r#"{"ID":"vip-elector/a/k/host1","Name":"vip-elector","Tags":["leader"],"Meta":{"since":"2026-01-02T03:04:05Z"},"Check":{"CheckID":"service:vip-elector/a/k/host1","Name":"vip-elector","Notes":"n","TTL":"2500ms","Status":"passing","DeregisterCriticalServiceAfter":"60000ms"}}"#
        );
        for (why, written) in [
            ("disk\nfull", "disk full".to_owned()),
            // The reason is truncated to 200 characters, and to 512 bytes.
            (&"x".repeat(1000), format!("{}…", "x".repeat(200))),
            (&"…".repeat(300), "…".repeat(170)),
        ] {
            let reason = Some(reason(why));
            let text = body(NewService {
                not_leading: reason.as_ref(),
                ..new
            });
            let wire: serde_json::Value = serde_json::from_slice(&text).unwrap();
            let expected = serde_json::json!({
                "since": new.since, "why": written, "why-since": "2026-01-02T03:04:06Z",
            });
            assert_eq!(wire["Meta"], expected);
        }
    }
}
