//! Applier: determines, for each group, whether this host is healthy enough to lead it, and
//! publishes that through [`GroupHealths`].
//!
//! There are four sources, and all must be good: the group's local probe ([`Probe`]), Consul's
//! maintenance mode, an operator's drain of the whole host, and the group's Consul check as reported
//! by the local agent. The health is unknown until each source has reported once, except that a
//! check bound to the session is not always waited for.
//!
//! A failing probe is noticed within `interval * fall`, plus the duration of the last attempt. If
//! the timeout is longer than the interval, each attempt that times out takes the timeout instead.

mod checks;
mod command;
mod drain;
mod evaluate;
mod groups;
mod host;
mod log;
mod parts;
mod poll;
mod polled;
mod probe;
mod probes;
mod rise;
pub(crate) mod script;
pub(crate) mod trial;
mod unit;
mod url;

use std::collections::{BTreeMap, BTreeSet};
use std::future;
use std::sync::Arc;

use tokio::sync::watch;
use vip_core::election::health::Health;
use vip_store::any::{Any, AnyConnection};
use vip_store::consul::Client;
use vip_store::consul::own_agent::OwnAgent;

pub(crate) use self::checks::read_maintenance;
use self::evaluate::{Catalog, Wanted};
pub(crate) use self::evaluate::{Warning, is_of_check};
pub use self::groups::GroupHealths;
pub(crate) use self::probe::ProbeResult;
use self::probes::Probes;
pub(crate) use self::unit::{UNIT_ADVICE, wrapper};
use crate::config::{CheckMode, Config, HealthTls, Probe};

/// The configured sources of this host's health.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sources {
    /// The sources that can differ between groups.
    pub groups: Vec<GroupSources>,
    /// Whether this module polls the Consul checks, or they are bound to the Consul sessions.
    pub check_mode: CheckMode,
    /// This host's names in its groups. An operator's host-wide drain is stored under these names.
    pub trigger_values: BTreeSet<String>,
}

/// The sources of this host's health in one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupSources {
    /// The group's name.
    pub group: String,
    /// Whether this host is the group's witness, and so has no result that a later probe could
    /// continue from.
    pub is_witness: bool,
    /// The probe that runs on this host.
    pub probe: Option<Arc<Probe>>,
    /// The TLS settings of the probe's URL.
    pub tls: Arc<HealthTls>,
    /// The ID of the Consul check that must pass. Maintenance mode on its service also makes the
    /// host unhealthy.
    pub check_id: Option<String>,
}

impl Sources {
    /// Returns the sources of a configuration.
    pub(crate) fn of(config: &Config) -> Self {
        let groups = config.groups.iter().map(|group| GroupSources {
            group: group.name().to_owned(),
            is_witness: group.is_witness,
            probe: group.probe.clone(),
            tls: Arc::clone(&group.health_tls),
            check_id: group.session.check_id.clone(),
        });
        let values = config
            .groups
            .iter()
            .map(|group| group.trigger_value.clone());
        Self {
            groups: groups.collect(),
            check_mode: config.check_mode,
            trigger_values: values.collect(),
        }
    }

    fn wanted(&self) -> Wanted {
        let ids = self.groups.iter().flat_map(|group| &group.check_id);
        Wanted {
            check_ids: ids.cloned().collect(),
            mode: self.check_mode,
        }
    }
}

/// What the store and the Consul agent report about this host.
struct Remote {
    catalog: watch::Receiver<Catalog>,
    drain: watch::Receiver<Health>,
    /// The health according to each polled Consul check, by check ID.
    polled: watch::Receiver<BTreeMap<String, Health>>,
}

/// Monitors this host's health in each group, and publishes it through `healths`. `name` stands for
/// all groups in messages about the store.
///
/// Never returns. Aborting it leaves no child process behind.
///
/// A reload may change `sources`. A group's new probe starts from the result of its previous one, so
/// that a single run does not flip the health.
pub async fn run(
    name: &str,
    sources: watch::Receiver<Sources>,
    healths: &GroupHealths,
    store: AnyConnection,
) {
    let (listed, catalog) = watch::channel(Catalog::default());
    let (drained, drain) = watch::channel(Health::Unknown);
    let (checked, polled) = watch::channel(BTreeMap::new());
    let (wanted_tx, wanted) = watch::channel(sources.borrow().wanted());
    let consul = match &store {
        Any::Consul(consul) => Some(consul.client()),
        Any::Etcd(_) => None,
    };
    let agent = consul.cloned().map(OwnAgent::new);
    let polling = poll::follow(wanted, healths, catalog.clone(), agent, &checked);
    let remote = Remote {
        catalog,
        drain,
        polled,
    };
    tokio::select! {
        // Poll the futures that collect health inputs before the one that combines them, so that a
        // combined result never mixes updated and outdated inputs.
        biased;
        () = follow_checks(name, sources.clone(), consul, &wanted_tx, &listed) => {}
        () = follow_drains(name, sources.clone(), &store, &drained) => {}
        () = polling => {}
        () = publish_sums(sources.clone(), remote, healths) => {}
    }
}

/// Publishes the health based on the local probes alone. Patroni mode uses this. Never returns.
pub(crate) async fn run_probes(sources: watch::Receiver<Sources>, healths: &GroupHealths) {
    let remote = Remote {
        catalog: watch::channel(Catalog::without_checks()).1,
        drain: watch::channel(Health::Good).1,
        polled: watch::channel(BTreeMap::new()).1,
    };
    publish_sums(sources, remote, healths).await;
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

async fn follow_checks(
    group: &str,
    mut sources: watch::Receiver<Sources>,
    consul: Option<&Client>,
    wanted: &watch::Sender<Wanted>,
    report: &watch::Sender<Catalog>,
) {
    loop {
        let now = sources.borrow_and_update().wanted();
        wanted.send_replace(now.clone());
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

/// Runs the local probes, and publishes each group's combined health whenever an input changes.
async fn publish_sums(
    mut sources: watch::Receiver<Sources>,
    mut remote: Remote,
    healths: &GroupHealths,
) {
    let (mut probes, mut vouching) = (Probes::default(), healths.vouching.subscribe());
    let mut configured = sources.borrow_and_update().clone();
    probes.configure(&configured.groups);
    loop {
        let is_bound = configured.check_mode == CheckMode::Session;
        let only_warns = is_bound && !*vouching.borrow_and_update();
        let changes = {
            let (catalog, polled) = (
                remote.catalog.borrow_and_update(),
                remote.polled.borrow_and_update(),
            );
            let drain = remote.drain.borrow_and_update();
            healths.publish(configured.groups.iter().map(|group| {
                let id = group.check_id.as_deref();
                let check = id.map(|id| poll::counted(polled.get(id), only_warns));
                let of_host = [probes.health(&group.group), catalog.maintenance(id)];
                let health = evaluate::with_drain(of_host.into_iter().chain(check), &drain);
                (group.group.as_str(), health)
            }))
        };
        log::changes(configured.groups.len(), changes);
        // A closed channel keeps its last value, and only disables its branch.
        tokio::select! {
            () = probes.changed() => {}
            Ok(()) = remote.catalog.changed() => {}
            Ok(()) = remote.drain.changed() => {}
            Ok(()) = remote.polled.changed() => {}
            Ok(()) = vouching.changed() => {}
            Ok(()) = sources.changed() => {
                configured = sources.borrow_and_update().clone();
                probes.configure(&configured.groups);
            }
        }
    }
}
