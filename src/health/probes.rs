//! Applier: runs the local probes of all groups, each distinct check only once.
//!
//! A probe consists of one or more checks, such as a unit and a port. Each check runs in its own
//! task, and publishes its results. Each probe has a task too, which counts those results towards
//! `health-fall` and `health-rise`. So two probes can share a check, although they differ otherwise.

use std::collections::{BTreeMap, HashMap};
use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use vip_core::election::health::Health;

use super::GroupSources;
use super::parts::{self, Part};
use super::probe::{self, HealthProbe, ProbeResult};
use crate::config::{HealthTls, Probe, ProbeTarget};

/// The running checks and probes. Dropping this stops them.
#[derive(Default)]
pub(super) struct Probes {
    checks: HashMap<CheckKey, RunningCheck>,
    probes: HashMap<ProbeKey, (watch::Receiver<Health>, Task)>,
    /// The result of each group's probe, by the group's name.
    groups: BTreeMap<String, GroupResult>,
    changed: Arc<Notify>,
}

/// Everything that determines the results of a check.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct CheckKey {
    pub(super) target: ProbeTarget,
    interval: Duration,
    pub(super) timeout: Duration,
    /// The default settings, unless the check is a URL.
    pub(super) tls: Arc<HealthTls>,
}

type ProbeKey = (Arc<Probe>, Arc<HealthTls>);

enum GroupResult {
    Probe(watch::Receiver<Health>),
    NoProbe,
    Witness,
}

struct RunningCheck {
    /// The latest result; `None` before the first.
    results: watch::Receiver<Option<ProbeResult>>,
    tls: watch::Sender<HealthTls>,
    _task: Task,
}

/// A task that is aborted when this handle is dropped.
struct Task(AbortHandle);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl CheckKey {
    /// Returns the keys of a probe's checks.
    pub(super) fn all(probe: &Probe, tls: &Arc<HealthTls>) -> impl Iterator<Item = Self> {
        probe.what.parts().iter().map(|target| Self {
            target: target.clone(),
            interval: probe.interval,
            timeout: probe.timeout,
            tls: match matches!(target, ProbeTarget::Url(_)) {
                true => Arc::clone(tls),
                false => Arc::default(),
            },
        })
    }
}

impl Probes {
    /// Starts the checks and probes that `groups` need, and stops all others. Those that are already
    /// running are not interrupted.
    pub(super) fn configure(&mut self, groups: &[GroupSources]) {
        let mut old = Self {
            checks: std::mem::take(&mut self.checks),
            probes: std::mem::take(&mut self.probes),
            groups: std::mem::take(&mut self.groups),
            changed: Arc::default(),
        };
        let key_of = |group: &GroupSources| Some((group.probe.clone()?, Arc::clone(&group.tls)));
        // A new probe continues from the previous result of its groups, if they agree on it.
        let mut known = HashMap::new();
        for group in groups {
            let was_probed = old
                .groups
                .get(&group.group)
                .is_some_and(|result| !matches!(result, GroupResult::Witness));
            let Some(key) = key_of(group).filter(|_| was_probed) else {
                continue;
            };
            let previous = old.health(&group.group);
            let agreed = known.entry(key).or_insert_with(|| previous.clone());
            if discriminant(agreed) != discriminant(&previous) {
                *agreed = Health::Unknown;
            }
        }
        for group in groups {
            let result = match key_of(group) {
                Some(key) => {
                    let known = known.remove(&key).unwrap_or_default();
                    GroupResult::Probe(self.probe(key, known, &mut old))
                }
                None if group.is_witness => GroupResult::Witness,
                None => GroupResult::NoProbe,
            };
            self.groups.insert(group.group.clone(), result);
        }
    }

    /// Returns the result of a group's probe.
    pub(super) fn health(&self, group: &str) -> Health {
        match self.groups.get(group) {
            Some(GroupResult::Probe(result)) => result.borrow().clone(),
            Some(GroupResult::NoProbe | GroupResult::Witness) => Health::Good,
            None => Health::Unknown,
        }
    }

    /// Waits until the result of any probe has changed. Cancel safe.
    pub(super) async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Returns the results of the probe `key`. If neither `self` nor `old` runs that probe, it starts
    /// from the health `known`.
    fn probe(&mut self, key: ProbeKey, known: Health, old: &mut Self) -> watch::Receiver<Health> {
        if let Some((result, _)) = self.probes.get(&key) {
            return result.clone();
        }
        let probe = Arc::clone(&key.0);
        let checks = CheckKey::all(&key.0, &key.1).map(|check| self.check(check, old));
        let rounds = Rounds {
            what: probe.what.clone(),
            checks: checks.collect(),
        };
        let running = old.probes.remove(&key).unwrap_or_else(|| {
            let ((report, result), changed) = (watch::channel(known), Arc::clone(&self.changed));
            let task = tokio::spawn(async move {
                let mut results = report.subscribe();
                let notifying = async {
                    while results.changed().await.is_ok() {
                        changed.notify_one();
                    }
                };
                tokio::join!(probe::count(&probe, rounds, &report), notifying);
            });
            (result, Task(task.abort_handle()))
        });
        self.probes.entry(key).or_insert(running).0.clone()
    }

    /// Returns the results of the check `key`, beginning with the latest one.
    fn check(&mut self, key: CheckKey, old: &mut Self) -> watch::Receiver<Option<ProbeResult>> {
        let running =
            self.checks
                .entry(key)
                .or_insert_with_key(|key| match old.checks.remove(key) {
                    Some(running) => {
                        // Make a URL's client read the system's CAs again.
                        running.tls.send_replace(HealthTls::clone(&key.tls));
                        running
                    }
                    None => RunningCheck::start(key.clone()),
                });
        let mut results = running.results.clone();
        if results.borrow_and_update().is_some() {
            results.mark_changed();
        }
        results
    }
}

impl RunningCheck {
    fn start(key: CheckKey) -> Self {
        let (tls, settings) = watch::channel(HealthTls::clone(&key.tls));
        let (report, results) = watch::channel(None);
        let task = tokio::spawn(async move {
            if let Some(part) = Part::of(&key.target, key.timeout, &settings) {
                probe::repeat(key.interval, part, &report).await;
            }
        });
        Self {
            results,
            tls,
            _task: Task(task.abort_handle()),
        }
    }
}

/// The results of a probe's checks, combined into rounds. A failure names the failing check.
pub(super) struct Rounds {
    pub(super) what: ProbeTarget,
    pub(super) checks: Vec<watch::Receiver<Option<ProbeResult>>>,
}

impl HealthProbe for Rounds {
    /// Waits until every check has a new result, and returns the worst one.
    async fn run_probe(&mut self) -> ProbeResult {
        for check in &mut self.checks {
            // A check stops only together with the probes that use it.
            if check.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
        let results = self
            .checks
            .iter_mut()
            .filter_map(|check| check.borrow_and_update().clone());
        let (target, result) = parts::worst(&self.what, results.collect());
        result.about(target)
    }
}
