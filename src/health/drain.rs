//! Applier: follows whether an operator has drained this host for all of its groups at once.
//!
//! While the store cannot be reached, its last answer stays valid.

use std::collections::BTreeSet;
use std::future;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, info};
use vip_core::election::call::Failure;
use vip_core::election::health::Health;
use vip_store::connection::Connection;

use super::probe::report_change;
use crate::wording;

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const WATCH_WAIT: Duration = Duration::from_secs(20);
/// Consul may add a sixteenth to the wait, and the answer takes time to arrive.
const WATCH_TIMEOUT: Duration = Duration::from_secs(23);

/// The shortest time between two reads. While nobody is drained, every write to any other key of
/// Consul ends the wait.
const PACE: Duration = Duration::from_secs(1);

/// The pause after the store could not be asked.
const PAUSE: Duration = Duration::from_secs(1);

/// How many tries the first answer has before this host goes on without it. If nobody leads, that is
/// worse than if a drained host does.
const TRIES: u32 = 3;

/// The pause after the store refused to answer. A person has to change the token first.
const LONG_PAUSE: Duration = Duration::from_secs(60);

/// Follows the drains of the host with these trigger values for ever. If it is aborted, nothing is
/// lost.
pub(super) async fn follow(
    group: &str,
    values: &BTreeSet<String>,
    store: &impl Connection,
    report: &watch::Sender<Health>,
) {
    if values.is_empty() {
        report_change(report, Health::Good);
        return future::pending().await;
    }
    let (mut tries, mut is_refused) = (0, false);
    loop {
        let failure = read_on(values, store, report).await;
        let is_unknown = *report.borrow() == Health::Unknown;
        if failure.is_final() {
            if !std::mem::replace(&mut is_refused, true) {
                info!(
                    group,
                    error = failure.message,
                    "{} does not say whether this host is drained for all of its groups, so that is not noticed; \
                     a drain of one group is",
                    wording::store().name
                );
            }
            report_change(report, Health::Good);
            sleep(LONG_PAUSE).await;
            continue;
        }
        debug!(group, error = failure.message, "cannot look for drains");
        tries += 1;
        if is_unknown && tries >= TRIES {
            report_change(report, Health::Good);
        }
        sleep(PAUSE).await;
    }
}

/// Reads the drains until a read fails.
async fn read_on(
    values: &BTreeSet<String>,
    store: &impl Connection,
    report: &watch::Sender<Health>,
) -> Failure {
    let (mut index, mut timeout) = (0, CALL_TIMEOUT);
    loop {
        let next = Instant::now() + PACE;
        let read = store.watch_host_drains(index, WATCH_WAIT, timeout);
        let drains = match read.await {
            Ok(drains) => drains,
            Err(failure) => return failure,
        };
        let is_drained = !drains.hosts.is_disjoint(values);
        let health = if is_drained {
            Health::Drained
        } else {
            Health::Good
        };
        report_change(report, health);
        (index, timeout) = (drains.index, WATCH_TIMEOUT);
        sleep_until(next).await;
    }
}
