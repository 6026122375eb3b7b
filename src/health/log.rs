//! Logs the changes of this host's health, with one line for all groups that changed alike.

use std::mem::discriminant;

use tracing::{debug, info, warn};
use vip_core::election::check::GRACE;
use vip_core::election::health::Health;

use super::groups::Change;
use crate::logging::TRANSITION;

/// How many groups a log line names.
const MAX_NAMED: usize = 5;

/// Logs `changes`. A change that affects each of several `groups` is logged under the name `all`.
pub(super) fn changes(groups: usize, changes: Vec<Change<'_>>) {
    let mut alike: Vec<(&Change<'_>, Vec<&str>)> = Vec::new();
    for change in &changes {
        let is_like = |first: &Change<'_>| {
            first.after == change.after
                && discriminant(&first.before) == discriminant(&change.before)
        };
        match alike.iter_mut().find(|(first, _)| is_like(first)) {
            Some((_, names)) => names.push(change.group),
            None => alike.push((change, vec![change.group])),
        }
    }
    for (change, names) in alike {
        let group = match names.split_at_checked(MAX_NAMED) {
            _ if names.len() == groups && groups > 1 => "all".to_owned(),
            Some((named, rest @ [_, ..])) => {
                format!("{} and {} more", named.join(", "), rest.len())
            }
            Some(_) | None => names.join(", "),
        };
        log(&group, &change.before, &change.after);
    }
}

fn log(group: &str, before: &Health, after: &Health) {
    match (before, after) {
        (_, Health::Good) => info!(group, "this host is healthy"),
        (_, Health::Drained) => {
            info!(target: TRANSITION, group, "an operator has drained this host for all of its groups");
        }
        (Health::Bad(_), Health::Bad(reason))
        | (Health::Failing { .. }, Health::Failing { reason, .. }) => {
            debug!(group, reason = reason.text, "still not healthy");
        }
        (_, Health::Bad(reason)) => {
            warn!(target: TRANSITION, group, reason = reason.text, "this host is not healthy, and cannot be the leader until it recovers");
        }
        (_, Health::Failing { reason, .. }) => {
            warn!(target: TRANSITION, group, reason = reason.text, "this host is not healthy, and can be the leader only while no other host is healthy");
        }
        (_, Health::Stale) => warn!(
            target: TRANSITION,
            group,
            "this host's check has not been seen passing for {GRACE:?}, so any healthy host takes \
             precedence; check that the local Consul agent runs, and give the check a short \
             interval or the initial status `passing`"
        ),
        (_, Health::Unknown) => debug!(group, "this host's health is not known yet"),
    }
}
