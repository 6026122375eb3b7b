//! Applier: test-runs the health checks that a reload would add or change, while the active ones
//! keep running.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use vip_core::election::health::Health;
use vip_store::any::{Any, AnyAdmin};

use super::parts::Part;
use super::probe::{HealthProbe, ProbeResult, too_late};
use super::probes::CheckKey;
use super::{checks, url};
use crate::config::{Config, Group, HealthTls, ProbeTarget};

/// The time limit for a test run. A check's own timeout may be an hour, but the client that
/// requested the reload waits only a minute.
const LIMIT: Duration = Duration::from_secs(20);

/// The maximum number of concurrent check queries to Consul.
const MAX_CONCURRENT: usize = 16;

/// Test-runs the local checks that are new or changed in `new`, each only once. Returns the reason
/// of each failure, with the groups that would use the failing check. Cancel safe.
pub(crate) async fn try_probes<'a>(old: &Config, new: &'a Config) -> Vec<(String, Vec<&'a Group>)> {
    let before = BTreeMap::from_iter(old.groups.iter().map(|group| (group.name(), &**group)));
    let running = HashSet::<_>::from_iter(old.checks());
    let (mut trials, mut positions) = (Vec::new(), HashMap::new());
    for group in new.groups.iter().map(|group| &**group) {
        let Some(probe) = &group.probe else { continue };
        // Skip the checks that the group already depends on, because a command may not be safe to
        // run concurrently. A new group has no VIP to lose, so it skips all running checks.
        let is_new = |check: &CheckKey| match before.get(group.name()) {
            Some(before) => !depends_on(before, group, &check.target),
            None => !running.contains(&check.target),
        };
        for check in CheckKey::all(probe, &group.health_tls).filter(is_new) {
            let at = *positions.entry(check.clone()).or_insert(trials.len());
            match trials.get_mut(at) {
                Some((_, groups)) => Vec::push(groups, group),
                None => trials.push((check, vec![group])),
            }
        }
    }
    let failures = trials
        .into_iter()
        .map(async |(check, groups)| Some((try_check(&check).await?, groups)));
    join_all(failures).await.into_iter().flatten().collect()
}

/// Returns whether a group with the settings `old` is already subject to `check` as strictly as
/// with the settings `new`.
fn depends_on(old: &Group, new: &Group, check: &ProbeTarget) -> bool {
    let Some((was, is)) = old.probe.as_ref().zip(new.probe.as_ref()) else {
        return false;
    };
    was.timeout <= is.timeout
        && (is.only_prefers || !was.only_prefers)
        && was.what.parts().contains(check)
        && (old.health_tls == new.health_tls || !matches!(check, ProbeTarget::Url(_)))
}

/// Runs a check once, and returns the reason if it does not pass.
async fn try_check(check: &CheckKey) -> Option<String> {
    let tls = url::fixed(HealthTls::clone(&check.tls));
    let mut part = Part::of(&check.target, check.timeout.min(LIMIT), &tls)?;
    match part.run_probe().await.about(&check.target) {
        ProbeResult::Answered(answer) => answer.err().map(|why| why.text),
        ProbeResult::NotRun(why) => Some(why),
    }
}

/// Finds the groups that get a new Consul check in the configuration `new`. Returns a map from each
/// such check's ID to those groups.
pub(crate) fn new_check_ids<'a>(
    old: &Config,
    new: &'a Config,
) -> BTreeMap<&'a str, Vec<&'a Group>> {
    let known = BTreeSet::from_iter(
        old.groups
            .iter()
            .map(|group| (group.name(), &group.session.check_id)),
    );
    let mut ids = BTreeMap::<_, Vec<_>>::new();
    for group in &new.groups {
        if let Some(id) = &group.session.check_id
            && !known.contains(&(group.name(), &group.session.check_id))
        {
            ids.entry(id.as_str()).or_default().push(&**group);
        }
    }
    ids
}

/// Queries each Consul check in `ids`. Returns `None` for each that passes, and otherwise the
/// reason. Cancel safe.
pub(crate) async fn try_check_ids(ids: &[&str], store: &AnyAdmin) -> Vec<Option<String>> {
    let Any::Consul(client) = store else {
        return vec![None; ids.len()];
    };
    let permits = &Semaphore::new(MAX_CONCURRENT);
    join_all(ids.iter().map(|id| async move {
        let probing = async {
            let _permit = permits.acquire().await;
            checks::read_check(id, client).await
        };
        match timeout(LIMIT, probing).await {
            Ok(Ok(Health::Bad(why))) => Some(why.text),
            Ok(Ok(_)) => None,
            Ok(Err(failure)) => Some(failure.message),
            Err(_) => Some(format!(
                "the state of check '{id}' is unknown: Consul {}",
                too_late(LIMIT)
            )),
        }
    }))
    .await
}
