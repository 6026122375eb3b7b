//! Applier: determines whether this host is healthy enough to lead, and publishes that on a `watch`
//! channel.
//!
//! There are four sources, and all must be good: the local probe ([`Probe`]), Consul's maintenance
//! mode for this node, an operator's drain of the whole host, and a Consul check as reported by the
//! local agent. The health is unknown until each source has reported once, except that a check
//! bound to the session is not waited for. Only the Consul check can differ between groups.
//!
//! A failing probe is noticed within `interval * fall`, plus the duration of the last attempt. If
//! the timeout is longer than the interval, each attempt that times out takes the timeout instead.

mod checks;
mod command;
mod drain;
mod evaluate;
mod host;
mod parts;
mod poll;
mod polled;
mod probe;
mod rise;
pub(crate) mod script;
pub(crate) mod trial;
mod unit;
mod url;

use std::collections::{BTreeMap, BTreeSet};
use std::future;

use tokio::sync::watch;
use tracing::{debug, info, warn};
use vip_core::election::check::GRACE;
use vip_core::election::health::Health;
use vip_store::any::{Any, AnyConnection};
use vip_store::consul::Client;
use vip_store::consul::own_agent::OwnAgent;

use self::checks::Report;
pub(crate) use self::checks::read_maintenance;
use self::evaluate::Wanted;
pub(crate) use self::evaluate::{Warning, is_of_check};
use self::parts::Parts;
pub(crate) use self::poll::GroupCheck;
pub use self::poll::GroupChecks;
pub(crate) use self::probe::ProbeResult;
use self::probe::report_change;
pub(crate) use self::unit::{UNIT_ADVICE, wrapper};
use self::url::TlsSettings;
use crate::config::{CheckMode, Config, HealthTls, Probe};
use crate::logging::TRANSITION;

/// The configured sources of this host's health.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sources {
    /// The probe that runs on this host.
    pub probe: Option<Probe>,
    /// The ID of the Consul check that must pass. Maintenance mode on its service also makes the
    /// host unhealthy.
    pub check_id: Option<String>,
    /// Whether this module polls the Consul check, or the check is bound to the Consul session.
    pub check_mode: CheckMode,
    /// This host's names in its groups. An operator's host-wide drain is stored under these names.
    pub trigger_values: BTreeSet<String>,
}

impl Sources {
    /// Returns the sources of a configuration.
    pub(crate) fn of(config: &Config) -> Self {
        Self {
            probe: config.probe.clone(),
            check_id: config.common_check().map(str::to_owned),
            check_mode: config.check_mode,
            trigger_values: config
                .groups
                .iter()
                .map(|group| group.trigger_value.clone())
                .collect(),
        }
    }

    fn wanted(&self) -> Wanted {
        Wanted {
            check_id: self.check_id.clone(),
            mode: self.check_mode,
        }
    }
}

/// Monitors this host's health, and publishes it on `sender`. Also polls the Consul checks that
/// individual groups depend on, and publishes their results through `groups`.
///
/// Runs until all receivers of `sender` are dropped. Aborting it leaves no child process behind.
///
/// A reload may change `sources`. A new probe starts from the last known health, so that a single
/// result does not flip it.
pub async fn run(
    group: &str,
    sources: watch::Receiver<Sources>,
    tls: TlsSettings,
    groups: &GroupChecks,
    store: AnyConnection,
    sender: watch::Sender<Health>,
) {
    let (probed, probe) = watch::channel(Health::Unknown);
    let catalog = Report::default();
    let (drained, drains) = watch::channel(Health::Unknown);
    let (polled, checks) = watch::channel(BTreeMap::new());
    let parts = [probe, catalog.maintenance.subscribe(), drains];
    let wanted = || sources.borrow().wanted();
    let consul = match &store {
        Any::Consul(consul) => Some(consul.client()),
        Any::Etcd(_) => None,
    };
    let agent = consul.cloned().map(OwnAgent::new);
    tokio::select! {
        // Poll the futures that collect health inputs before those that combine them, so that a
        // combined result never mixes updated and outdated inputs.
        biased;
        () = follow_probes(sources.clone(), tls, &probed) => {}
        () = follow_checks(group, sources.clone(), consul, &catalog) => {}
        () = follow_drains(group, sources.clone(), &store, &drained) => {}
        () = poll::follow(wanted, groups, catalog.check.subscribe(), agent, &polled) => {}
        () = publish_sums(group, sources.clone(), parts, checks, groups, &sender) => {}
        () = sender.closed() => {}
    }
}

/// Publishes the health based on the local probe alone. Patroni mode uses this.
pub(crate) async fn run_probe(
    group: &str,
    sources: watch::Receiver<Sources>,
    tls: TlsSettings,
    sender: watch::Sender<Health>,
) {
    let (probed, mut probe) = watch::channel(Health::Unknown);
    let publishing = async {
        while probe.changed().await.is_ok() {
            let health = probe.borrow_and_update().clone();
            publish(group, None, health, &sender);
        }
    };
    tokio::join!(follow_probes(sources, tls, &probed), publishing);
}

/// Runs a probe once, and returns the probe with its result. If one part of a combined probe fails,
/// that part is returned instead.
///
/// A command runs as `user` (a user ID and a group ID), or else as the user of this process.
pub(crate) async fn try_once(
    probe: &Probe,
    tls: HealthTls,
    user: Option<(u32, u32)>,
) -> (Probe, ProbeResult) {
    let (what, result) = parts::try_once(probe, url::fixed(tls), user).await;
    let what = what.clone();
    (Probe { what, ..*probe }, result)
}

async fn follow_probes(
    mut sources: watch::Receiver<Sources>,
    tls: TlsSettings,
    report: &watch::Sender<Health>,
) {
    loop {
        let probe = sources.borrow_and_update().probe.clone();
        tokio::select! {
            () = follow_probe(probe.as_ref(), &tls, report) => {}
            () = until(&mut sources, |sources| sources.probe != probe) => {}
        }
    }
}

async fn follow_checks(
    group: &str,
    mut sources: watch::Receiver<Sources>,
    consul: Option<&Client>,
    report: &Report,
) {
    loop {
        let now = sources.borrow_and_update().wanted();
        tokio::select! {
            () = checks::follow(group, &now, consul, report) => {}
            () = until(&mut sources, |sources| sources.wanted() != now) => {}
        }
    }
}

async fn follow_drains(
    group: &str,
    mut sources: watch::Receiver<Sources>,
    store: &AnyConnection,
    report: &watch::Sender<Health>,
) {
    loop {
        let values = sources.borrow_and_update().trigger_values.clone();
        tokio::select! {
            () = drain::follow(group, &values, store, report) => {}
            () = until(&mut sources, |sources| sources.trigger_values != values) => {}
        }
    }
}

/// Waits until `differ` returns true for the sources. Never returns if their sender is dropped.
async fn until(sources: &mut watch::Receiver<Sources>, differ: impl FnMut(&Sources) -> bool) {
    if sources.wait_for(differ).await.is_err() {
        future::pending().await
    }
}

async fn follow_probe(probe: Option<&Probe>, tls: &TlsSettings, report: &watch::Sender<Health>) {
    let Some(probe) = probe else {
        report.send_replace(Health::Good);
        return future::pending().await;
    };
    probe::follow(probe, Parts::of(probe, tls), report).await;
}

async fn publish_sums(
    group: &str,
    mut sources: watch::Receiver<Sources>,
    mut parts: [watch::Receiver<Health>; 3],
    mut checks: watch::Receiver<BTreeMap<String, Health>>,
    groups: &GroupChecks,
    sender: &watch::Sender<Health>,
) {
    let mut subscriptions = groups.healths.subscribe();
    loop {
        let of_host = evaluate::sum(
            parts
                .each_mut()
                .map(|part| part.borrow_and_update().clone()),
        );
        let polled = checks.borrow_and_update().clone();
        let with = |check: &GroupCheck| {
            evaluate::sum([of_host.clone(), check.counted(polled.get(&check.id))])
        };
        let Wanted { check_id, mode } = sources.borrow_and_update().wanted();
        let common = check_id.map(|id| GroupCheck {
            id,
            only_warns: false,
        });
        let common = common.filter(|check| {
            mode == CheckMode::Watch
                || polled.contains_key(&check.id) && subscriptions.borrow().contains_key(check)
        });
        let health = common.as_ref().map_or_else(|| of_host.clone(), with);
        let was_same = *sender.borrow() == of_host;
        publish(group, None, health, sender);
        for (check, sender) in subscriptions.borrow_and_update().iter() {
            let health = with(check);
            // Log this Consul check's health only if the change is specific to the check. A change
            // that affects the whole host was already logged above, so pass it on silently.
            if common.is_none()
                && matches!(of_host, Health::Good | Health::Failing { .. })
                && (was_same || health != of_host)
            {
                publish(group, Some(&check.id), health, sender);
            } else {
                report_change(sender, health);
            }
        }
        let [probe, maintenance, drains] = &mut parts;
        // Wait for any input to change. The results can be ignored, because these channels stay
        // open while this future runs. The exception is `sources`, whose branch is disabled once it
        // closes.
        tokio::select! {
            _ = probe.changed() => {}
            _ = maintenance.changed() => {}
            _ = drains.changed() => {}
            _ = checks.changed() => {}
            _ = subscriptions.changed() => {}
            Ok(()) = sources.changed() => {}
        }
    }
}

/// Publishes a health value and logs the change. If `check_id` is set, the value concerns only the
/// groups that use that Consul check.
fn publish(group: &str, check_id: Option<&str>, health: Health, sender: &watch::Sender<Health>) {
    let before = sender.borrow().clone();
    report_change(sender, health.clone());
    match (before, health) {
        (Health::Good, Health::Good)
        | (Health::Unknown, Health::Unknown)
        | (Health::Stale, Health::Stale)
        | (Health::Drained, Health::Drained) => {}
        (_, Health::Good) => {
            info!(group, check_id, "this host is healthy");
        }
        (_, Health::Drained) => {
            info!(target: TRANSITION, group, "an operator has drained this host for all of its groups");
        }
        (
            Health::Unknown
            | Health::Good
            | Health::Stale
            | Health::Drained
            | Health::Failing { .. },
            Health::Bad(reason),
        ) => {
            let what = check_id.map_or("", |_| " of the groups that use this check");
            warn!(target: TRANSITION, group, check_id, reason = reason.text, "this host is not healthy, and cannot be the leader{what} until it recovers");
        }
        (Health::Bad(_), Health::Bad(reason))
        | (Health::Failing { .. }, Health::Failing { reason, .. }) => {
            debug!(group, reason = reason.text, "still not healthy")
        }
        (_, Health::Failing { reason, .. }) => {
            warn!(target: TRANSITION, group, reason = reason.text, "this host is not healthy, and can be the leader only while no other host is healthy");
        }
        (_, Health::Stale) => warn!(
            target: TRANSITION,
            group,
            check_id,
            "this host's check has not been seen passing for {GRACE:?}, so any healthy host takes \
             precedence; check that the local Consul agent runs, and give the check a short \
             interval or the initial status `passing`"
        ),
        (_, Health::Unknown) => {
            debug!(group, "this host's health is not known yet");
        }
    }
}
