//! Applier: watches the Consul health checks of this host's node.
//!
//! While Consul is unreachable, the last result stays valid. A Consul outage affects the session
//! and the lease, not this host's health.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, warn};
use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::health::Health;
use vip_store::consul::Client;

use super::evaluate::{self, Catalog, Wanted, by_id};
use super::probe::report_change;
use crate::config::CheckMode;

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const WATCH_WAIT: Duration = Duration::from_secs(20);
/// The timeout of a blocking query. Consul may add a sixteenth to `WATCH_WAIT` as jitter, and the
/// response takes time to arrive.
const WATCH_TIMEOUT: Duration = Duration::from_secs(23);

/// The minimum interval between reads, because the output of some checks changes on every run.
const MIN_READ_INTERVAL: Duration = Duration::from_millis(200);

/// The retry delay after a failed request to Consul.
const PAUSE: Duration = Duration::from_secs(1);

/// How many reads of this host's Consul checks may fail at startup before the daemon stops waiting
/// for them and joins the election.
///
/// This applies only if the configured check is attached to the Consul session. Consul then ends
/// the session itself when the check fails, so the daemon only misses Consul's maintenance mode.
const TRIES: u32 = 3;

/// The retry delay after Consul denies a request. It is long, because an operator must fix the
/// token.
const LONG_PAUSE: Duration = Duration::from_secs(5);

/// Queries Consul once for whether this host's node, or the service of any of `check_ids`, is in
/// maintenance mode. The states of the checks themselves are ignored.
///
/// # Errors
///
/// Returns a [`Failure`] if a request to Consul fails.
pub(crate) async fn read_maintenance(
    check_ids: &BTreeSet<&str>,
    client: &Client,
) -> Result<Health, Failure> {
    let node = own_node(client, || ()).await?;
    let read = client
        .node_checks(&node, 0, WATCH_WAIT, CALL_TIMEOUT)
        .await?;
    let (checks, ids) = (by_id(&read.checks), check_ids.iter().copied().map(Some));
    let each = [None]
        .into_iter()
        .chain(ids)
        .map(|id| evaluate::checks(&checks, id, CheckMode::Session));
    Ok(evaluate::sum(each))
}

/// Queries Consul once for the state of the check `id`, and converts it to this host's health.
pub(super) async fn read_check(id: &str, client: &Client) -> Result<Health, Failure> {
    let mut check = client.check(id, None, CALL_TIMEOUT).await?;
    if check.is_none() {
        // Some checks, such as `serfHealth`, exist only in the catalog and not on the agent.
        let node = own_node(client, || ()).await?;
        check = client.check(id, Some(&node), CALL_TIMEOUT).await?;
    }
    Ok(evaluate::checks(
        &by_id(check.as_slice()),
        Some(id),
        CheckMode::Watch,
    ))
}

/// The channel that publishes what Consul's catalog reports about this host's checks.
type Report = watch::Sender<Catalog>;

/// Watches this host's Consul checks and publishes them on `report`. Never returns, and is safe to
/// abort. `client` is `None` for etcd, which has no health checks.
pub(super) async fn follow(group: &str, wanted: &Wanted, client: Option<&Client>, report: &Report) {
    let Some(client) = client else {
        report_change(report, Catalog::hidden(wanted));
        return std::future::pending().await;
    };
    let mut known = Known::default();
    let mut tries = 0;
    loop {
        let failure = read_on(group, wanted, client, report, &mut known).await;
        let error = failure.message.as_str();
        if failure.is_final() {
            if !std::mem::replace(&mut known.warned, true) {
                warn_hidden(group, error);
            }
            report_change(report, Catalog::hidden(wanted));
            sleep(LONG_PAUSE).await;
            continue;
        }
        debug!(group, error, "cannot read this host's Consul checks");
        tries += 1;
        let unknown = report.borrow().node == Health::Unknown;
        if unknown && tries >= TRIES && wanted.mode == CheckMode::Session {
            warn_hidden(group, error);
            report_change(report, Catalog::hidden(wanted));
        }
        sleep(PAUSE).await;
    }
}

fn warn_hidden(group: &str, error: &str) {
    warn!(
        group,
        error, "cannot read this host's Consul checks, so maintenance mode is not detected for now"
    );
}

/// State that outlives a failed query for this host's Consul checks, and is reused by the retry.
#[derive(Debug, Default)]
struct Known {
    /// The name of this host's Consul node, from the first agent that responded. It is cached
    /// because another endpoint may be another node's agent.
    node: Option<String>,
    /// Whether the warning that Consul denies access has already been logged.
    warned: bool,
    unseen: Unseen,
}

/// Watches the Consul health checks of this host's node, and publishes the results on `report`.
/// Returns only when a request fails.
async fn read_on(
    group: &str,
    wanted: &Wanted,
    client: &Client,
    report: &Report,
    known: &mut Known,
) -> Failure {
    let was_queried = known.node.is_some();
    let node = match &known.node {
        Some(node) => node.clone(),
        None => match own_node(client, || report_change(report, Catalog::hidden(wanted))).await {
            Ok(node) => known.node.insert(node).clone(),
            Err(failure) => return failure,
        },
    };
    let (mut index, mut timeout) = (0, CALL_TIMEOUT);
    loop {
        let next = Instant::now() + MIN_READ_INTERVAL;
        let read = client.node_checks(&node, index, WATCH_WAIT, timeout);
        let seen = match read.await {
            Ok(seen) => seen,
            Err(failure) => return failure,
        };
        if seen.checks.is_empty() && was_queried && index == 0 {
            known.node = None;
            return Failure::new(
                FailureKind::Unavailable,
                format!("node '{node}' no longer has any checks"),
            );
        }
        known.warned = false;
        let checks = by_id(&seen.checks);
        report_change(report, Catalog::of(&checks, wanted));
        let unseen = evaluate::unseen(&checks, wanted);
        if known.unseen.record_missing(group, unseen) {
            sleep(PAUSE).await;
            continue;
        }
        (index, timeout) = (seen.index, WATCH_TIMEOUT);
        sleep_until(next).await;
    }
}

/// Returns the name of this host's Consul node.
///
/// The name is taken from one of the agent's checks if possible, since few tokens may ask the agent
/// for it directly. If there is no check and the direct request is denied, this waits and looks at
/// the checks once more, because the daemon may be about to register one. `on_denial` is called
/// before that wait.
async fn own_node(client: &Client, on_denial: impl FnOnce()) -> Result<String, Failure> {
    if let Some(node) = client.node_of_checks(CALL_TIMEOUT).await? {
        return Ok(node);
    }
    let failure = match client.agent_node(CALL_TIMEOUT).await {
        Ok(node) => return Ok(node),
        Err(failure) => failure,
    };
    if failure.kind == FailureKind::Denied {
        on_denial();
        sleep(PAUSE).await;
        if let Some(node) = client.node_of_checks(CALL_TIMEOUT).await? {
            return Ok(node);
        }
    }
    Err(failure)
}

/// Tracks a Consul check that should be visible but is not. It may not be registered yet, so the
/// warning is logged only if two consecutive reads miss it, and only once while it stays missing.
#[derive(Debug, Default)]
struct Unseen {
    what: Option<String>,
    warned: bool,
}

impl Unseen {
    /// Records which check is missing, if any. Returns true if it is newly missing, so that the
    /// caller reads the checks again soon.
    fn record_missing(&mut self, group: &str, what: Option<String>) -> bool {
        let again = self.what == what;
        if !again {
            self.what = what;
            self.warned = false;
            return self.what.is_some();
        }
        if let (Some(error), false) = (&self.what, self.warned) {
            warn!(
                group,
                error,
                "Consul shows only some of this host's checks, so maintenance mode may not be \
                 detected for now"
            );
            self.warned = true;
        }
        false
    }
}
