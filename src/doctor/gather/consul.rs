//! Applier: queries Consul, and changes nothing there.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

use vip_core::election::call::{Failure, FailureKind};
use vip_store::access;
use vip_store::consul::Client;
use vip_store::consul::agent::Check;
use vip_store::consul::kv::Consistency;
use vip_store::consul::kv::Entry;
use vip_store::consul::lock;
use vip_store::consul::owner::patroni_siblings;
use vip_store::consul::probe::Verdict;
use vip_store::entries;

use crate::config::{Config, Group};
use crate::doctor::acl::{self, Need};
use crate::doctor::consul::{Endpoint, Facts, Right};
use crate::doctor::group::{self, Candidate, Vouching};
use crate::doctor::owner;
use crate::health::look_for_maintenance;
use crate::operate::ask_daemon;
use crate::runtime::RuntimeDirectory;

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
    let answers = endpoints.iter().any(|it| matches!(it.answer, Ok(Some(_))));
    if answers { TIMEOUT } else { SILENT_TIMEOUT }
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
            answer: answer.map_err(|failure| failure.message),
            took: asked_at.elapsed(),
        });
    }
    let patience = patience(&endpoints);
    let agent = client.agent_settings(patience).await;
    let checks = checks(config, client, patience).await;
    let named = agent.as_ref().ok().map(|agent| agent.node.clone());
    let node = node(client, named, patience).await;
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
        well: client.servers_that_are_well(patience).await.ok(),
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

/// Asks Consul for the keys of one group.
pub(super) async fn group(
    group: &Group,
    host_name: &str,
    client: &Client,
    lacks_daemons_token: bool,
    vouching: Vouching,
    patience: Duration,
) -> group::Facts {
    let agent = client.agent_settings(patience).await.ok();
    let node = node(client, agent.map(|agent| agent.node), patience).await;
    let sessions = client.sessions(None, patience).await.unwrap_or_default();
    let nodes: BTreeMap<_, _> = sessions
        .into_iter()
        .map(|session| (session.id, session.node))
        .collect();
    let key = &group.trigger_key;
    let lock = client.read(key, Consistency::Default, patience).await;
    let lock = lock.map(|read| {
        let entry = read.entry?;
        let session = entry.session.as_ref();
        let node = session.and_then(|session| nodes.get(session)).cloned();
        Some((entry, node))
    });
    let prefix = entries::candidate_key(key, "");
    let below = client
        .watch_prefix(
            &entries::prefix(key),
            0,
            Duration::ZERO,
            Consistency::Default,
            patience,
        )
        .await;
    let mut members = Vec::new();
    let candidates = below.map(|read| {
        let (described, _) = read.clone().group(key);
        members.extend(described.members.iter().map(|member| Candidate {
            value: member.value.clone(),
            node: None,
            vouches: member.machine.is_some(),
        }));
        let can_vouch = |value: &str| {
            let mut candidates = described.candidates.iter();
            candidates.any(|it| it.value == value && it.machine.is_some() && it.contact.is_some())
        };
        let candidate = |(name, entry): (String, Entry)| {
            let value = name.strip_prefix(&prefix)?;
            Some(Candidate {
                value: value.to_owned(),
                node: nodes.get(entry.session.as_ref()?).cloned(),
                vouches: can_vouch(value),
            })
        };
        read.entries.into_iter().filter_map(candidate).collect()
    });
    let variable = RuntimeDirectory::variable();
    group::Facts {
        key: key.clone(),
        value: group.trigger_value.clone(),
        host_name: host_name.to_owned(),
        node,
        lacks_daemons_token,
        lock,
        candidates,
        members,
        vouching,
        daemon: ask_daemon(&RuntimeDirectory::all(variable.as_deref()), group.name()),
    }
}

/// Finds out whose a trigger key is.
pub(super) async fn owner(
    group: &group::Facts,
    client: &Client,
    patience: Duration,
) -> owner::Facts {
    // A key that cannot be read is a finding of its own.
    let Ok(entry) = &group.lock else {
        return owner::Facts::Ours;
    };
    let state = lock::state(&group.key, entry.as_ref().map(|(entry, _)| entry));
    let owners = client.owners(&[(&group.key, &state)], patience).await;
    match owners.map(|mut one| one.pop().flatten()) {
        Ok(Some(owner)) => return owner::Facts::Foreign(owner),
        Ok(None) => {}
        Err(failure) => return owner::Facts::Unanswered(failure.message),
    }
    for sibling in patroni_siblings(&group.key).into_iter().flatten() {
        let read = client.read(&sibling, Consistency::Default, patience).await;
        if read.is_err_and(|failure| failure.kind == FailureKind::Denied) {
            return owner::Facts::Hidden;
        }
    }
    owner::Facts::Ours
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

/// Returns the name of the agent's node: the one from the agent's settings, or else from its
/// checks, whichever the token may read.
async fn node(client: &Client, told: Option<String>, patience: Duration) -> Option<String> {
    match told {
        Some(node) => Some(node),
        None => client.node_of_checks(patience).await.ok().flatten(),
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
    need.without().contains("nobody leads")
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
