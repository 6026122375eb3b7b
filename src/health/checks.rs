//! Applier: follows the checks that Consul has for this host's node.
//!
//! While Consul cannot be reached, its last answer stays valid: an outage of Consul concerns the
//! session and the lease, not this host's health.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tracing::{debug, warn};
use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::health::Health;
use vip_store::admin::Check;
use vip_store::consul::Client;

use super::judge::{self, Listed, Wanted};
use super::probe::report_change;
use crate::config::CheckMode;

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const WATCH_WAIT: Duration = Duration::from_secs(20);
/// Consul may add a sixteenth to the wait, and the answer takes time to arrive.
const WATCH_TIMEOUT: Duration = Duration::from_secs(23);

/// The shortest time between two reads, because some checks print something new every time.
const PACE: Duration = Duration::from_millis(200);

/// The pause after Consul could not be asked.
const PAUSE: Duration = Duration::from_secs(1);

/// How many tries the first answer has before this host goes on without it. It does so only if the
/// session is bound to the check: then only maintenance is missed.
const TRIES: u32 = 3;

/// The pause after Consul refused to answer. It is longer, because a person has to correct the
/// token.
const LONG_PAUSE: Duration = Duration::from_secs(5);

/// Asks Consul once whether this host's node, or the service of this check, is in maintenance. The
/// state of the check itself does not matter.
///
/// # Errors
/// As [`Failure`] says.
pub(crate) async fn look_for_maintenance(
    check_id: Option<&str>,
    client: &Client,
) -> Result<Health, Failure> {
    let wanted = Wanted {
        check_id: check_id.map(str::to_owned),
        mode: CheckMode::Session,
    };
    let node = own_node(&wanted, client, &Report::default()).await?;
    let read = client.node_checks(&node, 0, WATCH_WAIT, CALL_TIMEOUT);
    Ok(judge::checks(&read.await?.checks, &wanted))
}

/// Asks Consul once for this host's health by the state of one check.
pub(super) async fn look_at(id: &str, client: &Client) -> Result<Health, Failure> {
    let wanted = Wanted {
        check_id: Some(id.to_owned()),
        mode: CheckMode::Watch,
    };
    let mut check = client.check(id, None, CALL_TIMEOUT).await?;
    if check.is_none() {
        // Only the catalog has some checks, like `serfHealth`.
        let node = own_node(&wanted, client, &Report::default()).await?;
        check = client.check(id, Some(&node), CALL_TIMEOUT).await?;
    }
    Ok(judge::checks(check.as_slice(), &wanted))
}

/// What the servers' catalog says.
#[derive(Default)]
pub(super) struct Report {
    /// This host's health by the maintenance of its node and of the check's service.
    pub(super) maintenance: watch::Sender<Health>,
    pub(super) check: watch::Sender<Listed>,
}

impl Report {
    fn shown(&self, checks: &[Check], wanted: &Wanted) {
        report_change(
            &self.maintenance,
            judge::checks(checks, &wanted.maintenance()),
        );
        report_change(&self.check, Listed::of(checks, wanted));
    }

    fn hidden(&self, wanted: &Wanted) {
        report_change(&self.maintenance, Health::Good);
        report_change(&self.check, Listed::hidden(wanted));
    }
}

/// Follows the checks for ever. If it is aborted, nothing is lost. `client` is `None` for etcd, which
/// runs no checks.
pub(super) async fn follow(group: &str, wanted: &Wanted, client: Option<&Client>, report: &Report) {
    let Some(client) = client else {
        report.hidden(wanted);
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
            report.hidden(wanted);
            sleep(LONG_PAUSE).await;
            continue;
        }
        debug!(group, error, "cannot look at the checks of this host");
        tries += 1;
        let unknown = *report.maintenance.borrow() == Health::Unknown;
        if unknown && tries >= TRIES && wanted.mode == CheckMode::Session {
            warn_hidden(group, error);
            report.hidden(wanted);
        }
        sleep(PAUSE).await;
    }
}

fn warn_hidden(group: &str, error: &str) {
    warn!(
        group,
        error,
        "consul does not show the checks of this host, so its maintenance is not noticed until it does"
    );
}

/// What is kept from one read to the next.
#[derive(Debug, Default)]
struct Known {
    /// The node of the agent that answered first. Another endpoint may be the agent of another
    /// node.
    node: Option<String>,
    /// Whether a warning was logged that Consul refuses.
    warned: bool,
    unseen: Unseen,
}

/// Reads the checks until a read fails.
async fn read_on(
    group: &str,
    wanted: &Wanted,
    client: &Client,
    report: &Report,
    known: &mut Known,
) -> Failure {
    let asked_before = known.node.is_some();
    let node = match &known.node {
        Some(node) => node.clone(),
        None => match own_node(wanted, client, report).await {
            Ok(node) => known.node.insert(node).clone(),
            Err(failure) => return failure,
        },
    };
    let (mut index, mut timeout) = (0, CALL_TIMEOUT);
    loop {
        let next = Instant::now() + PACE;
        let read = client.node_checks(&node, index, WATCH_WAIT, timeout);
        let seen = match read.await {
            Ok(seen) => seen,
            Err(failure) => return failure,
        };
        if seen.checks.is_empty() && asked_before && index == 0 {
            known.node = None;
            return Failure::new(
                FailureKind::Unavailable,
                format!("node '{node}' has no checks any more"),
            );
        }
        known.warned = false;
        report.shown(&seen.checks, wanted);
        let unseen = judge::unseen(&seen.checks, wanted);
        if known.unseen.look_again(group, unseen) {
            sleep(PAUSE).await;
            continue;
        }
        (index, timeout) = (seen.index, WATCH_TIMEOUT);
        sleep_until(next).await;
    }
}

/// Returns the name of this host's node. Few tokens may ask the agent for it, but the agent's
/// checks contain it too. If there is no check yet, there may soon be one, such as the daemon's own
/// liveness check.
async fn own_node(wanted: &Wanted, client: &Client, report: &Report) -> Result<String, Failure> {
    if let Some(node) = client.node_of_checks(CALL_TIMEOUT).await? {
        return Ok(node);
    }
    let failure = match client.agent_node(CALL_TIMEOUT).await {
        Ok(node) => return Ok(node),
        Err(failure) => failure,
    };
    if failure.kind == FailureKind::Denied {
        report.hidden(wanted);
        sleep(PAUSE).await;
        if let Some(node) = client.node_of_checks(CALL_TIMEOUT).await? {
            return Ok(node);
        }
    }
    Err(failure)
}

/// A check that should be visible and is not. It may not be registered yet, so a warning is logged
/// only if it is missing in two reads, a pause apart; and only once, for as long as it is missing.
#[derive(Debug, Default)]
struct Unseen {
    what: Option<String>,
    warned: bool,
}

impl Unseen {
    /// Returns whether the checks have to be read again soon.
    fn look_again(&mut self, group: &str, what: Option<String>) -> bool {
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
                "consul does not show all checks of this host, so maintenance may not be noticed until it does"
            );
            self.warned = true;
        }
        false
    }
}
