//! Applier: asks Consul about itself, the token and the checks, and changes nothing there.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use vip_core::election::call::Failure;
use vip_store::access;
use vip_store::admin::{Check, CheckState};
use vip_store::consul::Client;
use vip_store::consul::probe::Verdict;

use crate::config::Config;
use crate::doctor::acl::{self, Loss, Need};
use crate::doctor::consul::{Endpoint, Facts, Right};
use crate::health::look_for_maintenance;

/// The timeout of one request: longer than a leading daemon would wait.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The timeout of each request after none of the endpoints knew a leader: the others will not be
/// answered either.
const SILENT_TIMEOUT: Duration = Duration::from_millis(200);

/// A node name that no cluster has. A token that may create sessions on it may create them on every
/// node.
const ANY_NODE: &str = "vip-elector-doctor-no-such-node";

/// Returns how long to wait for each further answer.
pub(super) fn patience(endpoints: &[Endpoint]) -> Duration {
    if has_leader(endpoints) {
        TIMEOUT
    } else {
        SILENT_TIMEOUT
    }
}

pub(super) fn has_leader(endpoints: &[Endpoint]) -> bool {
    endpoints.iter().any(|it| matches!(it.answer, Ok(Some(_))))
}

/// Asks Consul for everything that all groups share.
pub(super) async fn shared(
    config: &Config,
    client: &Client,
    own: Option<&[IpAddr]>,
    lacks_daemons_token: bool,
) -> Facts {
    let mut endpoints = Vec::new();
    for (one, address) in client
        .clients_per_endpoint()
        .iter()
        .zip(&config.access.endpoints)
    {
        let asked_at = Instant::now();
        let answer = one.raft_leader(TIMEOUT).await;
        endpoints.push(Endpoint {
            label: one.label().unwrap_or_default().to_owned(),
            local: is_local(address, own),
            answer,
            took: asked_at.elapsed(),
        });
    }
    let patience = patience(&endpoints);
    let agent = client.agent_settings(patience).await;
    let checks = checks(config, client, patience).await;
    let node = match &agent {
        Ok(agent) => Some(agent.node.clone()),
        Err(_) => client.node_of_checks(patience).await.ok().flatten(),
    };
    let (session, ttl_bounds) = {
        let node = node.as_deref().unwrap_or(ANY_NODE);
        client.may_create_session(node, patience).await
    };
    let token = client.own_token(patience).await;
    let mut rights = Vec::new();
    if let Ok(Some(_)) = &token {
        let world = Environment {
            config,
            client,
            session,
            sees_check: checks.iter().any(|(_, check)| matches!(check, Ok(Some(_)))),
            patience,
        };
        for need in acl::needs(config) {
            rights.push(world.right(need).await);
        }
    }
    Facts {
        endpoints,
        peers: client.raft_peers(patience).await.ok(),
        token,
        lacks_daemons_token,
        token_from_file: config.access.token_file.is_some(),
        rights,
        agent,
        ttl_bounds,
        checks,
        maintenance: look_for_maintenance(config.common_check(), client).await,
    }
}

async fn checks(
    config: &Config,
    client: &Client,
    patience: Duration,
) -> Vec<(String, Result<Option<Check>, Failure>)> {
    let groups = config.groups.iter();
    let wanted: BTreeSet<_> = groups
        .filter_map(|group| group.session.check_id.as_ref())
        .collect();
    let mut checks = Vec::new();
    for id in wanted {
        checks.push((id.clone(), client.check(id, None, patience).await));
    }
    checks
}

/// Returns the IDs of the checks that are scripts. That only matters while one warns.
pub(super) async fn scripts(facts: &Facts, client: &Client) -> BTreeSet<String> {
    let mut checks = facts.checks.iter().flat_map(|(_, it)| it).flatten();
    match checks.any(|it| it.state == CheckState::Warning) {
        true => client.script_checks(TIMEOUT).await.unwrap_or_default(),
        false => BTreeSet::new(),
    }
}

/// What is needed to test the token's rights.
struct Environment<'a> {
    config: &'a Config,
    client: &'a Client,
    /// Whether the token may create sessions on this host's node.
    session: Verdict,
    sees_check: bool,
    patience: Duration,
}

impl Environment<'_> {
    async fn right(&self, need: Need) -> Right {
        let rule = &need.rule;
        let verdict = match rule.resource() {
            "key" => {
                let keys = [rule.name().to_owned()];
                self.client.may_write_keys(&keys, self.patience).await
            }
            "key_prefix" => {
                let keys = self.keys_below(rule.name());
                self.client.may_write_keys(&keys, self.patience).await
            }
            "session_prefix" => match &self.session {
                Verdict::Allowed => {
                    self.client
                        .may_create_session(ANY_NODE, self.patience)
                        .await
                        .0
                }
                other @ (Verdict::Denied(_) | Verdict::Unknown(_)) => other.clone(),
            },
            "service" => {
                let service = rule.name();
                self.client.may_write_service(service, self.patience).await
            }
            "service_prefix" if self.sees_check => Verdict::Allowed,
            "service_prefix" => seen(self.client.services_seen(self.patience).await),
            "node_prefix" => seen(self.client.nodes_seen(self.patience).await),
            "agent_prefix" => seen(self.client.agent_settings(self.patience).await.map(|_| 1)),
            other => Verdict::Unknown(format!("nobody knows how to try {other}")),
        };
        Right {
            vital: is_vital(&need, &verdict, &self.session),
            rule: rule.to_string(),
            without: need.without(),
            verdict,
        }
    }

    /// Returns the keys that the daemon or its operator writes below a trigger key.
    fn keys_below(&self, prefix: &str) -> Vec<String> {
        let groups = self.config.groups.iter();
        let mut values = groups
            .filter(|group| prefix.trim_end_matches('/') == group.trigger_key)
            .map(|group| group.trigger_value.as_str());
        let value = values.next().unwrap_or("vip-elector-doctor");
        vec![
            format!("{prefix}candidates/{value}"),
            format!("{prefix}drain/{value}"),
            format!("{prefix}switchover"),
        ]
    }
}

/// Returns whether no host can lead without this right. A token that may create sessions only on
/// its own node is enough to lead.
fn is_vital(need: &Need, verdict: &Verdict, own_session: &Verdict) -> bool {
    let denied = matches!(verdict, Verdict::Denied(_));
    if need.rule.resource() == "session_prefix" && denied {
        return *own_session != Verdict::Allowed;
    }
    need.loss() == Loss::Election
}

/// Turns the number of visible entries into a verdict. Consul leaves out what a token may not see,
/// and versions before 1.11 do not say so.
fn seen(count: Result<usize, Failure>) -> Verdict {
    match count {
        Ok(0) => Verdict::Denied("consul shows none".to_owned()),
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
