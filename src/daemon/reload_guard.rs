//! Applier: refuses a reload whose new health check would leave no host able to hold the VIP.
//!
//! A check that fails on this host is accepted only if another host leads or could take over. But
//! the operator may be loading the same faulty check on the standby at the same moment. So the
//! leader first waits long enough for the standby to turn unhealthy too. It accepts the check only
//! if a healthy standby remains.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use vip_core::election::health::Health;

use super::store;
use crate::config::{Config, Group};
use crate::health::trial;
use crate::status::Role;
use crate::status::registry::StatusRegistry;
use crate::status::snapshot::Snapshot;

/// How long a host that has become unfit may take to withdraw as a candidate.
const WITHDRAW_TIMEOUT: Duration = Duration::from_secs(2);

/// The time limit for a reload. The `reload` command waits only slightly longer for its response.
const LONGEST_RELOAD: Duration = Duration::from_secs(25);

/// Test-runs the health checks that a reload would change, and decides whether to allow the reload.
/// A failing check can be allowed, for example if another host can take over the VIP.
///
/// `Ok` allows the reload. It contains a warning for each failing check, and the time that this
/// host will need to hand the VIP over as a result. `Err` contains the reasons for refusing the
/// reload.
pub(super) async fn try_checks(
    old: &Config,
    new: &Config,
    registry: &StatusRegistry,
    is_forced: bool,
) -> Result<(Vec<String>, Duration), Vec<String>> {
    let began = Instant::now();
    let (probes, checks) = tokio::join!(trial::try_probes(old, new), failing_check_ids(old, new));
    let (mut failures, mut harmless) = (checks, Vec::new());
    for (why, groups) in probes {
        let only_prefers =
            |group: &&Group| group.probe.as_ref().is_some_and(|probe| probe.only_prefers);
        let (preferring, requiring): (Vec<_>, Vec<_>) = groups.into_iter().partition(only_prefers);
        harmless.extend((!preferring.is_empty()).then(|| format!(
            "{} fails, so this host can be the leader only while no other host is healthy: {why}",
            new_check(new, &preferring)
        )));
        failures.extend((!requiring.is_empty()).then_some((why, requiring)));
    }
    let failing = failures.iter().flat_map(|(_, groups)| groups);
    let groups = BTreeSet::from_iter(failing.clone().map(|group| group.name()));
    let fails = |seen: &Snapshot| groups.contains(seen.about.group.as_str());
    let to_fall = failing
        .flat_map(|group| &group.probe)
        .map(|check| (check.interval + check.timeout).saturating_mul(check.fall))
        .max()
        .unwrap_or_default()
        .saturating_add(WITHDRAW_TIMEOUT);
    let is_needed = |seen: &Snapshot| fails(seen) && needs_this_host(seen);
    let may_hand_over = registry
        .collect(|seen| [is_needed(seen) && has_standby(seen)])
        .contains(&true);
    let waits =
        may_hand_over && !is_forced && began.elapsed().saturating_add(to_fall) < LONGEST_RELOAD;
    if waits {
        sleep(to_fall).await;
    }
    // Evaluate the roles only now, because this host may have become leader while the checks ran.
    let needed = registry.collect(|seen| {
        (is_needed(seen) && !(waits && has_standby(seen))).then(|| seen.about.group.clone())
    });
    let failures = failures
        .iter()
        .map(|(why, groups)| (new_check(new, groups), why));
    let Some((first, others)) = needed.split_first().filter(|_| !is_forced) else {
        let warning = |(check, why)| {
            format!(
                "{check} fails, so this host cannot become the leader until it \
                passes: {why}"
            )
        };
        return Ok((
            failures.map(warning).chain(harmless).collect(),
            if waits { to_fall } else { Duration::ZERO },
        ));
    };
    let more = match others.len() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let advice = format!(
        "no other host is known to be ready to lead {first}{more}, so the reload could take the \
         VIP down; if the check is correct, move the VIP to another host first, or run \
         `vip-elector reload --force`"
    );
    let failures = failures.map(|(check, why)| format!("{check} fails: {why}"));
    Err(failures.chain([advice]).collect())
}

/// Names a new check in a message. If only some groups use the check, the first of them is named.
fn new_check(config: &Config, users: &[&Group]) -> String {
    match users {
        [only] if config.groups.len() > 1 => format!("the new health check of {}", only.name()),
        [first, rest @ ..] if users.len() < config.groups.len() => {
            format!(
                "the new health check of {} and {} more",
                first.name(),
                rest.len()
            )
        }
        _ => "the new health check".to_owned(),
    }
}

fn has_standby(seen: &Snapshot) -> bool {
    seen.role == Role::Leader && seen.status.problem.is_none() && seen.has_standby()
}

/// Returns whether this host leads, or is fit to lead while no other host does.
fn needs_this_host(seen: &Snapshot) -> bool {
    let is_unfit = matches!(seen.status.health, Health::Bad(_) | Health::Drained)
        || seen.public_reason().is_some();
    let another_leads = seen
        .leader()
        .is_some_and(|leader| leader != seen.about.value);
    seen.role == Role::Leader || !(another_leads || is_unfit || seen.failed().is_some())
}

/// Returns, for each newly configured Consul check that fails, the error and the groups that would
/// use the check.
async fn failing_check_ids<'a>(old: &Config, new: &'a Config) -> Vec<(String, Vec<&'a Group>)> {
    let (ids, groups): (Vec<_>, Vec<_>) = trial::new_check_ids(old, new).into_iter().unzip();
    if ids.is_empty() {
        return Vec::new();
    }
    // The new configuration may have a new token.
    let failures = match store::client_in_background(new).await {
        Ok(client) => trial::try_check_ids(&ids, &client).await,
        Err(why) => vec![Some(why); ids.len()],
    };
    let failures = failures.into_iter().zip(groups);
    failures
        .filter_map(|(why, groups)| Some((why?, groups)))
        .collect()
}
