//! Applier: keeps this host's reports in the store up to date, from which the other hosts assess
//! whether a failover would work.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};
use vip_base::clock::{self, tick};
use vip_core::election::call::FailureKind;
use vip_store::admin::Admin;

use crate::daemon::checks::{LOCAL_CHECK_INTERVAL, REMOTE_CHECK_INTERVAL, TIMEOUT};
use crate::daemon::store::AdminClient;
use crate::status::registry::StatusRegistry;

/// Writes the reports that have changed or aged, until the future is dropped. `due` signals a
/// change that must not wait for the next periodic check.
pub(super) async fn run(registry: &StatusRegistry, store: &AdminClient, due: &Notify) {
    let (mut findings, mut throttle) = (registry.checks.subscribe(), WriteThrottle::default());
    loop {
        // A check's new result must reach the other hosts promptly.
        tokio::select! {
            () = tick(LOCAL_CHECK_INTERVAL) => {}
            Ok(()) = findings.changed() => {}
            () = due.notified() => {}
        }
        // Let the other checks that are due at this instant add their results.
        tokio::task::yield_now().await;
        findings.mark_unchanged();
        let (began, reports) = (Instant::now(), reports_to_write(registry));
        let writes = !reports.is_empty();
        if write_reports(registry, store, reports).await {
            sleep(REMOTE_CHECK_INTERVAL).await;
        } else if writes {
            sleep_until(began + throttle.after(began.elapsed())).await;
        }
    }
}

/// Rate-limits the writes of host reports. Each write wakes the watches of all hosts, and a slow
/// store would otherwise cause many writes.
#[derive(Default)]
struct WriteThrottle {
    last: Duration,
}

impl WriteThrottle {
    /// Returns the minimum time from the start of this write, which lasted for `took`, to the start
    /// of the next.
    ///
    /// Only two slow writes in a row lengthen the interval. A single one may be due to a network
    /// outage, after which the other hosts need a fresh report quickly.
    fn after(&mut self, took: Duration) -> Duration {
        std::mem::replace(&mut self.last, took).min(took) * 4
    }
}

/// Writes this host's reports to the store. Returns whether the store refused any of the writes.
async fn write_reports(registry: &StatusRegistry, store: &AdminClient, reports: Reports) -> bool {
    let mut refusal = None;
    for (host, reports) in reports {
        let borrowed = reports.iter().map(|(group, report)| (&**group, &**report));
        let reports = Vec::from_iter(borrowed);
        let failure = store.write_reports(&reports, &host, TIMEOUT).await.err();
        refusal = refusal.or(failure
            .filter(|failure| failure.kind != FailureKind::Unavailable)
            .map(|failure| failure.message));
    }
    registry.update_checks(|checks| checks.refusal.clone_from(&refusal));
    refusal.is_some()
}

/// Maps each name that this host goes by (its trigger value) to the reports to write under that
/// name. Each report is a group name and the serialized content.
type Reports = BTreeMap<String, Vec<(String, Vec<u8>)>>;

fn reports_to_write(registry: &StatusRegistry) -> Reports {
    let (mut reports, checks) = (Reports::new(), Arc::clone(&registry.checks.borrow()));
    let groups = registry.groups().borrow().present.clone();
    for group in groups.iter().filter(|_| checks.servers.is_some()) {
        let group = group.borrow();
        if let Some(report) = group.report_to_write(clock::now(), &checks) {
            let of_host = reports.entry(group.about.value.clone()).or_default();
            of_host.push((group.about.group.clone(), report));
        }
    }
    reports
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_reports_are_written_less_often_after_two_slow_writes() {
        let mut interval = WriteThrottle::default();
        let took = [5, 2500, 5, 900, 800, 900].map(Duration::from_millis);
        let pauses = took.map(|duration| interval.after(duration).as_millis());
        assert_eq!(pauses, [0, 20, 20, 20, 3200, 3200]);
    }
}
