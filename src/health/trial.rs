//! Applier: test-runs the health checks that a reload would add or change, while the active ones
//! keep running.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use tokio::sync::Semaphore;
use tokio::time::timeout;
use vip_core::election::health::Health;
use vip_store::any::{Any, AnyAdmin};

use super::parts::Parts;
use super::probe::{HealthProbe, ProbeResult, too_late};
use super::{checks, url};
use crate::config::{Config, Probe, ProbeTarget};

/// The time limit for a test run. A check's own timeout may be an hour, but the client that
/// requested the reload waits only a minute.
const LIMIT: Duration = Duration::from_secs(20);

/// The maximum number of concurrent check queries to Consul.
const MAX_CONCURRENT: usize = 16;

/// Test-runs the health checks that are new or changed in `new`. If `health-mode` goes from
/// `prefer` to `require`, or the timeout gets shorter, runs all of them. Returns the reason if one
/// fails. Cancel safe.
pub(crate) async fn try_probe(old: &Config, new: &Config) -> Option<String> {
    let probe = new.probe.as_ref()?;
    let (was, is) = (&old.health_tls.tls, &new.health_tls.tls);
    let has_new_trust = (was.verify, &was.roots) != (is.verify, &is.roots);
    let known = old
        .probe
        .as_ref()
        .filter(|old| old.timeout <= probe.timeout && (probe.only_prefers || !old.only_prefers));
    // Skip unchanged parts: they are already running, and a command may not be safe to run
    // concurrently.
    let changed = probe.what.parts().iter().filter(|part| {
        known.is_none_or(|old| !old.what.parts().contains(part))
            || has_new_trust && matches!(part, ProbeTarget::Url(_))
    });
    let changed = Probe {
        what: ProbeTarget::All(changed.cloned().collect()),
        timeout: probe.timeout.min(LIMIT),
        ..*probe
    };
    let tls = url::fixed(new.health_tls.clone());
    match Parts::of(&changed, &tls).run_probe().await {
        ProbeResult::Answered(answer) => answer.err().map(|why| why.text),
        ProbeResult::NotRun(why) => Some(why),
    }
}

/// Finds the groups that get a new Consul check in the configuration `new`. Returns a map from each
/// such check's ID to the names of those groups.
pub(crate) fn new_check_ids<'a>(
    old: &Config,
    new: &'a Config,
) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
    let known = BTreeSet::from_iter(
        old.groups
            .iter()
            .map(|group| (group.name(), &group.session.check_id)),
    );
    let mut ids = BTreeMap::<_, BTreeSet<_>>::new();
    for group in &new.groups {
        if let Some(id) = &group.session.check_id
            && !known.contains(&(group.name(), &group.session.check_id))
        {
            ids.entry(id.as_str()).or_default().insert(group.name());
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
