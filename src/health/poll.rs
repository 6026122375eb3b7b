//! Applier: polls the local Consul agent for the checks of all groups, in a single request.
//!
//! The agent runs the checks itself, so it knows their state even while the servers are
//! unreachable.

use std::collections::BTreeMap;

use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};
use vip_base::clock;
use vip_core::election::check::POLL_INTERVAL;
use vip_core::election::health::Health;
use vip_store::consul::own_agent::{OwnAgent, Response};

use super::GroupHealths;
use super::evaluate::{Catalog, Shown, Wanted};
use super::polled::PolledCheck;
use super::probe::report_change;

/// Returns how the polled result of a Consul check affects the groups that use the check.
///
/// With `only_warns`, the daemon acts only on the check's `warning` state, and ignores `critical`.
/// It can do so if Consul stops the leader anyway, by ending its session. The group then does not
/// depend on the Consul agent that we poll, and can continue through another agent if that one is
/// down. It cannot do so if the leader's peers can extend its lease without Consul, because ending
/// the session would not stop such a leader.
pub(super) fn counted(health: Option<&Health>, only_warns: bool) -> Health {
    match health {
        Some(failing @ Health::Failing { .. }) => failing.clone(),
        _ if only_warns => Health::Good,
        health => health.cloned().unwrap_or_default(),
    }
}

/// Polls the agent for all checks in use, and publishes the resulting health by check ID. Never
/// returns. It sends no requests while no check is in use, and polls at once when the catalog
/// changes.
pub(super) async fn follow(
    mut wanted: watch::Receiver<Wanted>,
    groups: &GroupHealths,
    mut catalog: watch::Receiver<Catalog>,
    mut agent: Option<OwnAgent>,
    report: &watch::Sender<BTreeMap<String, Health>>,
) {
    let mut polls = interval(POLL_INTERVAL);
    polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut checks: BTreeMap<String, PolledCheck> = BTreeMap::new();
    let mut response: Option<Response> = None;
    loop {
        let (now, listed) = (clock::now(), catalog.borrow().clone());
        let Wanted {
            check_ids: ids,
            mode,
        } = wanted.borrow().clone();
        checks.retain(|id, _| ids.contains(id));
        for id in ids {
            checks
                .entry(id)
                .or_insert_with_key(|id| PolledCheck::new(id, now));
        }
        match (response, agent.as_mut().filter(|_| !checks.is_empty())) {
            (Some(Response::Checks(answer)), Some(agent)) => {
                let shown = answer
                    .shown
                    .map(|checks| Shown::of(&checks, agent.scripts()));
                for (id, check) in &mut checks {
                    if answer.was_interrupted {
                        check.interrupted(now);
                    }
                    let in_catalog = answer.in_catalog.get(id).copied();
                    check.take(now, shown.as_ref(), in_catalog, mode, listed.of_check(id));
                }
                let unlisted = checks.iter().filter(|(_, check)| check.needs_catalog);
                agent.request_catalog(unlisted.map(|(id, _)| id.clone()).collect());
            }
            (Some(Response::NoRaftLeader), Some(_)) => {
                for check in checks.values_mut() {
                    check.saw_no_raft_leader(now);
                }
            }
            (None, Some(agent)) => agent.request_checks(),
            (_, None) => {}
        }
        let healths = checks
            .iter()
            .map(|(id, check)| (id.clone(), check.health(now, mode, listed.of_check(id))));
        report_change(report, healths.collect());
        let warnings = checks
            .iter()
            .filter_map(|(id, check)| Some((id.clone(), check.harmless_warning(now)?)));
        report_change(&groups.warnings, warnings.collect());
        let hidden = checks.iter().filter(|(_, check)| check.is_hidden);
        report_change(&groups.hidden, hidden.map(|(id, _)| id.clone()).collect());
        response = tokio::select! {
            Some(response) = async { Some(agent.as_mut()?.response().await) } => Some(response),
            _ = polls.tick(), if !checks.is_empty() => None,
            Ok(()) = catalog.changed() => None,
            Ok(()) = wanted.changed() => None,
            else => std::future::pending().await,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If an unknown state were treated as unhealthy here, losing the first of several remote
    /// agents would keep every host from leading.
    #[test]
    fn warning_only_check_can_lower_preference_but_never_disqualifies_host() {
        let (bad, failing) = (
            Health::Bad("".into()),
            Health::Failing {
                reason: "".into(),
                interval: None,
            },
        );
        for health in [Health::Unknown, Health::Stale, bad, failing.clone()] {
            let counted = |only_warns| counted(Some(&health), only_warns);
            assert_eq!(counted(false), health);
            let expected = if health == failing {
                &failing
            } else {
                &Health::Good
            };
            assert_eq!(counted(true), *expected);
        }
    }
}
