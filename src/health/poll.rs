//! Applier: polls the local Consul agent for the checks of all groups, in a single request.
//!
//! The agent runs the checks itself, so it knows their state even while the servers are
//! unreachable.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};
use vip_base::clock;
use vip_core::election::check::POLL_INTERVAL;
use vip_core::election::health::Health;
use vip_store::consul::own_agent::{OwnAgent, Response};

use super::evaluate::{Listed, Shown, Wanted};
use super::polled::PolledCheck;
use super::probe::report_change;
use crate::config::CheckMode;

/// A Consul health check that one or more groups depend on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct GroupCheck {
    pub(crate) id: String,
    /// Whether the daemon acts only on this check's `warning` state, and ignores `critical`.
    ///
    /// It can ignore `critical` if Consul stops the leader anyway, by ending its session. The group
    /// then does not depend on the Consul agent that we poll, and can continue through another
    /// agent if that one is down.
    ///
    /// The field is false if the leader's peers can extend its lease without Consul, because ending
    /// the session would not stop such a leader.
    pub(crate) only_warns: bool,
}

impl GroupCheck {
    /// Returns how a polled result of this check affects the groups that use the check. The result
    /// is passed on unchanged, unless `only_warns` is set: then everything except `Failing` becomes
    /// `Good`.
    pub(super) fn counted(&self, health: Option<&Health>) -> Health {
        match health {
            Some(failing @ Health::Failing { .. }) => failing.clone(),
            _ if self.only_warns => Health::Good,
            health => health.cloned().unwrap_or_default(),
        }
    }
}

/// The Consul checks that groups have subscribed to, and their results.
#[derive(Clone, Default)]
pub struct GroupChecks {
    /// For each check, the channel that publishes the health of the groups that use it.
    pub(super) healths: watch::Sender<BTreeMap<GroupCheck, watch::Sender<Health>>>,
    warnings: watch::Sender<BTreeMap<String, String>>,
    /// The IDs of checks that a group's Consul session depends on, but that neither the agent nor
    /// the catalog lists.
    hidden: watch::Sender<BTreeSet<String>>,
}

impl GroupChecks {
    /// Returns a receiver for this host's health combined with `check`. The check is polled for as
    /// long as it has a receiver.
    pub(crate) fn subscribe(&self, check: &GroupCheck) -> watch::Receiver<Health> {
        let (sender, mut health) = watch::channel(Health::Unknown);
        self.healths.send_if_modified(|checks| {
            let is_new = !checks.contains_key(check);
            health = checks.entry(check.clone()).or_insert(sender).subscribe();
            is_new
        });
        health
    }

    /// Returns the warning text of the check `id`, if it has a warning that does not affect the
    /// health.
    pub(crate) fn warning(&self, id: &str) -> Option<String> {
        self.warnings.borrow().get(id).cloned()
    }

    /// Returns whether the check `id` is invisible to this daemon, for example because its ACL
    /// token may not read it.
    ///
    /// This applies to a check that is bound to a session, but that neither the Consul agent nor
    /// the catalog lists. Consul still ends the session if the check turns critical, but the daemon
    /// cannot see a `warning`.
    pub(crate) fn is_hidden(&self, id: &str) -> bool {
        self.hidden.borrow().contains(id)
    }

    /// Drops the checks that have no subscriber, and returns the IDs of the rest.
    fn in_use(&self) -> BTreeSet<String> {
        self.healths.send_if_modified(|checks| {
            checks.retain(|_, sender| !sender.is_closed());
            false
        });
        self.healths
            .borrow()
            .keys()
            .map(|check| check.id.clone())
            .collect()
    }
}

/// Polls the agent for all checks in use, and publishes the resulting health by check ID. Never
/// returns. It sends no requests while no check is in use, and polls at once when the catalog
/// changes.
pub(super) async fn follow(
    wanted: impl Fn() -> Wanted,
    groups: &GroupChecks,
    mut catalog: watch::Receiver<Listed>,
    mut agent: Option<OwnAgent>,
    report: &watch::Sender<BTreeMap<String, Health>>,
) {
    let mut subscriptions = groups.healths.subscribe();
    let mut polls = interval(POLL_INTERVAL);
    polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut checks: BTreeMap<String, PolledCheck> = BTreeMap::new();
    let mut response: Option<Response> = None;
    loop {
        let (now, listed) = (clock::now(), catalog.borrow().clone());
        let Wanted { check_id, mode } = wanted();
        let mut ids = groups.in_use();
        ids.extend(check_id.filter(|_| mode == CheckMode::Watch));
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
                    check.take(now, shown.as_ref(), in_catalog, mode, &listed);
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
            .map(|(id, check)| (id.clone(), check.health(now, mode, &listed)));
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
            Ok(()) = subscriptions.changed() => None,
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
            let counted = |only_warns| {
                let id = "db".to_owned();
                GroupCheck { id, only_warns }.counted(Some(&health))
            };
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
