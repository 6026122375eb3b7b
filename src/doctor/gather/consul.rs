//! Applier: queries Consul about its cluster, the ACL token and the health checks, without changing
//! anything.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use vip_core::election::call::Failure;
use vip_core::sharing::OPERATIONS;
use vip_store::access;
use vip_store::admin::{Admin, CheckState};
use vip_store::consul::Client;
use vip_store::consul::probe::Verdict;
use vip_store::consul::rule::Rule;

use super::agent;
use super::timeout::{self, TIMEOUT};
use crate::config::Config;
use crate::doctor::acl;
use crate::doctor::consul::{ConsulFacts, Endpoint, RuleCheck, has_leader};
use crate::health::read_maintenance;

/// The name of a Consul node that does not exist. A token that may create sessions on this node may
/// create them on any node.
const ANY_NODE: &str = "vip-elector-doctor-no-such-node";

/// How many rules for keys are tested in one transaction. They are tested separately only if that
/// fails. Each rule takes up to three operations, and the transaction takes two more.
const RULES_AT_ONCE: usize = (OPERATIONS - 2) / 3;

/// Collects the Consul facts that are the same for all groups.
pub(super) async fn gather(
    config: &Config,
    client: &Client,
    own: Option<&[IpAddr]>,
    lacks_daemons_token: bool,
) -> ConsulFacts {
    let clients = client.clients_per_endpoint();
    let each = clients.iter().zip(&config.access.endpoints);
    let endpoints = join_all(each.map(|(one, address)| async move {
        let sent_at = Instant::now();
        let answer = one.raft_leader(TIMEOUT).await;
        Endpoint {
            label: one.label().unwrap_or_default().to_owned(),
            local: is_local(address, own),
            answer,
            took: sent_at.elapsed(),
        }
    }))
    .await;
    let is_unreachable = endpoints.iter().all(|endpoint| endpoint.answer.is_err());
    let maintenance = match endpoints.first().map(|endpoint| &endpoint.answer) {
        // The maintenance-mode query has its own long timeout. If Consul is already known to be
        // unreachable, reuse that error instead of waiting again.
        Some(Err(failure)) if is_unreachable => Err(failure.clone()),
        Some(_) | None => read_maintenance(&config.check_ids(), client).await,
    };
    let timeout = timeout::of_requests(has_leader(&endpoints));
    let groups = config.groups.iter();
    let mut checks = Vec::new();
    for id in BTreeSet::from_iter(groups.flat_map(|group| &group.session.check_id)) {
        checks.push((id.clone(), client.check(id, None, timeout).await));
    }
    let visible = Vec::from_iter(checks.iter().flat_map(|(_, check)| check).flatten());
    let warns = visible
        .iter()
        .any(|check| check.state == CheckState::Warning);
    let node = client.own_node(timeout).await;
    let node = node.as_deref().unwrap_or(ANY_NODE);
    let (own_session, ttl_bounds) = client.may_create_session(node, timeout).await;
    let token = client.own_token(timeout).await;
    let servers = client.servers(timeout).await;
    ConsulFacts {
        rights: match &token {
            Ok(Some(_)) => rights(config, client, &own_session, !visible.is_empty(), timeout).await,
            Ok(None) | Err(_) => Vec::new(),
        },
        scripts: match warns {
            true => client.script_checks(TIMEOUT).await.unwrap_or_default(),
            false => BTreeSet::new(),
        },
        endpoints,
        peers: servers.ok().map(|servers| servers.voters.len()),
        token,
        lacks_daemons_token,
        token_from_file: config.access.token_file.is_some(),
        agent: client.agent_settings(timeout).await,
        agent_startup: agent::gather(),
        ttl_bounds,
        checks,
        maintenance,
        omits_token: client.goes_without_token(),
    }
}

/// Tests each ACL rule that the token needs. `own_session` is the result of testing whether it may
/// create sessions on this host's node.
async fn rights(
    config: &Config,
    client: &Client,
    own_session: &Verdict,
    sees_check: bool,
    timeout: Duration,
) -> Vec<RuleCheck> {
    let mut rights = Vec::new();
    let needs = acl::required_rules(config);
    let keys = Vec::from_iter(needs.iter().map(|need| keys_of(config, &need.rule)));
    let mut are_keys_allowed = Vec::new();
    for some in keys.chunks(RULES_AT_ONCE) {
        let verdict = client.may_write_keys(&some.concat(), timeout).await;
        are_keys_allowed.extend(some.iter().map(|_| verdict == Verdict::Allowed));
    }
    for ((need, keys), are_keys_allowed) in needs.into_iter().zip(keys).zip(are_keys_allowed) {
        let (resource, name) = (need.rule.resource(), need.rule.name());
        // To become leader, a host only needs permission to create sessions on its own node.
        let has_enough = resource == "session_prefix" && *own_session == Verdict::Allowed;
        let verdict = match resource {
            "key" | "key_prefix" if are_keys_allowed => Verdict::Allowed,
            "key" | "key_prefix" => client.may_write_keys(&keys, timeout).await,
            "session_prefix" if has_enough => client.may_create_session(ANY_NODE, timeout).await.0,
            "session_prefix" => own_session.clone(),
            "service" => client.may_write_service(name, timeout).await,
            "service_prefix" if sees_check => Verdict::Allowed,
            "service_prefix" => seen(client.services_seen(timeout).await),
            "node_prefix" => seen(client.nodes_seen(timeout).await),
            "agent_prefix" => seen(client.agent_settings(timeout).await.map(|_| 1)),
            other => Verdict::Unknown(format!("doctor cannot test {other} rules")),
        };
        rights.push(RuleCheck {
            vital: need.is_vital && !has_enough,
            rule: need.rule.to_string(),
            without: need.without.replace('\n', " "),
            verdict,
        });
    }
    rights
}

/// Returns the keys with which `rule` is tested; none unless it is a rule for keys.
fn keys_of(config: &Config, rule: &Rule) -> Vec<String> {
    match rule.resource() {
        "key" => vec![rule.name().to_owned()],
        "key_prefix" => keys_below(config, rule.name()),
        _ => Vec::new(),
    }
}

/// Returns the keys that the daemon or its operator writes below a trigger key.
fn keys_below(config: &Config, prefix: &str) -> Vec<String> {
    let mut groups = config.groups.iter();
    let group = groups.find(|group| prefix.trim_end_matches('/') == group.trigger_key);
    let value = group.map_or("vip-elector-doctor", |group| &group.trigger_value);
    vec![
        format!("{prefix}candidates/{value}"),
        format!("{prefix}drain/{value}"),
        format!("{prefix}switchover"),
    ]
}

/// Infers a read permission from the number of entries that Consul returned. Consul omits the
/// entries that a token may not read, and versions before 1.11 do so silently.
fn seen(count: Result<usize, Failure>) -> Verdict {
    match count {
        Ok(0) => Verdict::Denied("Consul returned no entries".to_owned()),
        Ok(_) => Verdict::Allowed,
        Err(failure) => Verdict::of(failure),
    }
}

/// Returns whether an endpoint is on this host. `None` for a host name that would have to be
/// resolved, and where this host's own addresses are not known.
fn is_local(endpoint: &access::Endpoint, own: Option<&[IpAddr]>) -> Option<bool> {
    match (endpoint, endpoint.ip()) {
        (access::Endpoint::Unix(_), _) => Some(true),
        (access::Endpoint::Http(_), Some(ip)) if ip.is_loopback() => Some(true),
        (access::Endpoint::Http(_), Some(ip)) => own.map(|own| own.contains(&ip)),
        (access::Endpoint::Http(url), None) => {
            (url.host_str() == Some("localhost")).then_some(true)
        }
    }
}
