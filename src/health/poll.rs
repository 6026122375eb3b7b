//! Applier: polls this host's agent for the checks of all groups, with one request for all of them.
//!
//! The agent runs the checks itself, so it knows their state while the servers are silent.

use std::collections::{BTreeMap, BTreeSet};

use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};
use vip_base::clock;
use vip_core::election::check::POLL_INTERVAL;
use vip_core::election::health::Health;

use super::judge::{Listed, Wanted};
use super::polled::PolledCheck;
use super::probe::report_change;
use super::store_checks::{Agent, Answer};
use crate::config::CheckMode;

/// The checks that groups depend on, by ID. Each has a channel for the health of these groups.
#[derive(Clone, Default)]
pub(crate) struct GroupChecks(pub(super) watch::Sender<BTreeMap<String, watch::Sender<Health>>>);

impl GroupChecks {
    /// Returns this host's health including a check, which is polled as long as anybody listens.
    pub(crate) fn subscribe(&self, id: &str) -> watch::Receiver<Health> {
        let (sender, mut health) = watch::channel(Health::Unknown);
        self.0.send_if_modified(|checks| {
            let is_new = !checks.contains_key(id);
            health = checks.entry(id.to_owned()).or_insert(sender).subscribe();
            is_new
        });
        health
    }

    /// Forgets the checks that nobody listens to, and returns the IDs of the others.
    fn in_use(&self) -> BTreeSet<String> {
        self.0.send_if_modified(|checks| {
            checks.retain(|_, sender| !sender.is_closed());
            false
        });
        self.0.borrow().keys().cloned().collect()
    }
}

/// Reports, for ever, what the checks of the groups and the watched check say about this host's
/// health. Without such checks it asks nothing. A change in the catalog makes it ask at once.
pub(super) async fn follow(
    wanted: impl Fn() -> Wanted,
    groups: &GroupChecks,
    mut catalog: watch::Receiver<Listed>,
    mut agent: impl Agent,
    report: &watch::Sender<BTreeMap<String, Health>>,
) {
    let mut subscriptions = groups.0.subscribe();
    let mut polls = interval(POLL_INTERVAL);
    polls.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut checks: BTreeMap<String, PolledCheck> = BTreeMap::new();
    let mut answer: Option<Answer> = None;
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
        if let Some(answer) = answer {
            for check in checks.values_mut() {
                if answer.was_interrupted {
                    check.interrupted(now);
                }
                check.take(now, answer.shown.as_ref(), &listed);
            }
        } else if !checks.is_empty() {
            agent.ask();
        }
        let healths = checks
            .iter()
            .map(|(id, check)| (id.clone(), check.health(now, mode, &listed)));
        report_change(report, healths.collect());
        answer = tokio::select! {
            answer = agent.answer() => Some(answer),
            _ = polls.tick(), if !checks.is_empty() => None,
            Ok(()) = catalog.changed() => None,
            Ok(()) = subscriptions.changed() => None,
        };
    }
}
