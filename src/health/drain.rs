//! Applier: watches whether an operator has drained this host for all of its groups at once.
//!
//! While the store is unreachable, the last result stays valid.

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
/// The timeout of a blocking query. Consul may add a sixteenth to `WATCH_WAIT` as jitter, and the
/// response takes time to arrive.
const WATCH_TIMEOUT: Duration = Duration::from_secs(23);

/// The minimum interval between reads. While no drain key exists, a write to any Consul key ends
/// the blocking query.
const MIN_READ_INTERVAL: Duration = Duration::from_secs(1);

/// The retry delay after a failed request to the store.
const PAUSE: Duration = Duration::from_secs(1);

/// After this many failed initial reads, this host assumes that it is not drained. Having no leader
/// is worse than having a drained host lead.
const TRIES: u32 = 3;

/// The retry delay after the store denies a request. It is long, because an operator must fix the
/// token.
const LONG_PAUSE: Duration = Duration::from_secs(60);

/// Watches for a host-wide drain of any name in `values`, and publishes the result on `report`.
/// Never returns, and is safe to abort.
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
                    "cannot read from {} whether this whole host is drained; only drains of \
                     single groups take effect",
                    wording::store().title
                );
            }
            report_change(report, Health::Good);
            sleep(LONG_PAUSE).await;
            continue;
        }
        debug!(
            group,
            error = failure.message,
            "cannot read the drain state"
        );
        tries += 1;
        if is_unknown && tries >= TRIES {
            report_change(report, Health::Good);
        }
        sleep(PAUSE).await;
    }
}

/// Watches the store's list of drained hosts, and publishes on `report` whether it contains one of
/// this host's names (`values`). Returns only when a request fails.
async fn read_on(
    values: &BTreeSet<String>,
    store: &impl Connection,
    report: &watch::Sender<Health>,
) -> Failure {
    let (mut index, mut timeout) = (0, CALL_TIMEOUT);
    loop {
        let next = Instant::now() + MIN_READ_INTERVAL;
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
