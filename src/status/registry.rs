//! A registry through which the status of all groups can be read without waiting for their tasks.

use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use tokio::sync::watch;
use vip_base::calendar::rfc3339;
use vip_base::clock;
use vip_base::lock::lock;
use vip_core::election::time::Timestamp;
use vip_store::servers::Servers;

use crate::config::MetricsDetail;
use crate::status::checks::Checks;
use crate::status::host_reasons::HostReasons;
use crate::status::overview::{Details, LastSummary, Overview};
use crate::status::page_context::PageContext;
use crate::status::snapshot::Snapshot;
use crate::status::totals::Totals;
use crate::status::{RefusedReload, Report};

/// A read handle on the status of all of a daemon's groups, shared by everything that reports it.
#[derive(Clone, Debug)]
pub struct StatusRegistry {
    started_at: SystemTime,
    metrics: watch::Receiver<MetricsDetail>,
    groups: watch::Receiver<GroupSnapshots>,
    /// The last reload, if it was refused. `None` if this daemon does not support reloads.
    refused_reload: Option<watch::Receiver<Option<RefusedReload>>>,
    /// The name of the only group that is not an entry of `groups`, if there is exactly one.
    top_level_group: watch::Receiver<Option<String>>,
    host_reasons: HostReasons,
    pub(crate) checks: watch::Sender<Arc<Checks>>,
    last_summary: Arc<Mutex<LastSummary>>,
}

/// The status snapshots of the running groups, and the counters of removed ones.
#[derive(Clone, Debug, Default)]
pub struct GroupSnapshots {
    /// The snapshots of all groups, in the order of the configuration; each group's driver updates
    /// its own.
    pub present: Vec<watch::Receiver<Snapshot>>,
    /// The summed metric counters of groups that have been removed.
    pub gone: Arc<Totals>,
}

/// The status of one daemon at one instant.
#[derive(Clone, Debug)]
pub struct View {
    /// When the daemon was started.
    pub started_at: SystemTime,
    /// The daemon's process id.
    pub pid: u32,
    /// Whether metrics are reported per group or summed over all groups.
    pub metrics: MetricsDetail,
    /// The groups in the order of the configuration.
    pub groups: Vec<Snapshot>,
    /// The summed metric counters of groups that have been removed.
    pub gone: Arc<Totals>,
    /// The last reload, if it was refused.
    pub refused_reload: Option<RefusedReload>,
}

impl StatusRegistry {
    /// Creates a status registry for the changing set of groups in `groups`.
    pub fn new(
        started_at: SystemTime,
        metrics: watch::Receiver<MetricsDetail>,
        groups: watch::Receiver<GroupSnapshots>,
    ) -> Self {
        Self {
            started_at,
            metrics,
            groups,
            refused_reload: None,
            top_level_group: watch::channel(None).1,
            host_reasons: HostReasons::default(),
            checks: watch::Sender::default(),
            last_summary: Arc::default(),
        }
    }

    /// Makes the status include the last refused reload, as published on `refused`.
    pub(crate) fn with_reloads(self, refused: watch::Receiver<Option<RefusedReload>>) -> Self {
        Self {
            refused_reload: Some(refused),
            ..self
        }
    }

    /// Makes [`Self::top_level_group`] return the name that is published on `name`.
    pub(crate) fn with_top_level_group(self, name: watch::Receiver<Option<String>>) -> Self {
        Self {
            top_level_group: name,
            ..self
        }
    }

    pub(super) fn top_level_group(&self) -> Option<String> {
        self.top_level_group.borrow().clone()
    }

    /// Records the list of the store's servers, or the error from reading it.
    pub fn record_servers(&self, servers: Result<Servers, String>) {
        self.update_checks(|checks| checks.servers = Some(servers.map(Into::into)));
    }

    pub(crate) fn update_checks(&self, update: impl FnOnce(&mut Checks)) {
        self.checks.send_if_modified(|last| {
            let mut next = Checks::clone(last);
            update(&mut next);
            let has_changed = next != **last;
            if has_changed {
                *last = Arc::new(next);
            }
            has_changed
        });
    }

    /// Returns the shared cache of the reasons why other hosts cannot lead.
    pub fn host_reasons(&self) -> HostReasons {
        self.host_reasons.clone()
    }

    /// Returns the data for the status page: a summary of all groups, and details of one.
    ///
    /// The `open` argument selects the group to show in detail. The `list` argument is the ID of
    /// the client's cached summary; if that is still current, the summary is omitted.
    pub(crate) fn overview(
        &self,
        at: SystemTime,
        list: Option<&str>,
        open: Option<&str>,
    ) -> Overview {
        let groups = &self.groups.borrow().present;
        let context = PageContext {
            host_reasons: self.host_reasons.request(),
            checks: Arc::clone(&self.checks.borrow()),
            at,
            clock: clock::now(),
        };
        let (name, summary) = lock(&self.last_summary).renew(groups, &context);
        let mut all = groups.iter().map(watch::Receiver::borrow);
        let group =
            all.find(|group| open.map_or(groups.len() == 1, |open| group.about.group == open));
        Overview {
            version: env!("CARGO_PKG_VERSION"),
            started_at: rfc3339(self.started_at),
            now: rfc3339(at),
            refused_reload: self.refused_reload(),
            summary: (list != Some(&name)).then_some(summary),
            list: name,
            group: group.map(|group| Details::of(&group, &context)),
        }
    }

    /// Waits until the next reload has finished. Never completes if this daemon does not support
    /// reloads. Cancel safe.
    pub(crate) async fn reloaded(&mut self) {
        if let Some(refused) = &mut self.refused_reload
            && refused.changed().await.is_ok()
        {
            return;
        }
        std::future::pending().await
    }

    pub(crate) fn refused_reload(&self) -> Option<RefusedReload> {
        self.refused_reload.as_ref()?.borrow().clone()
    }

    /// Returns a receiver for the current set of groups and its changes.
    pub(crate) fn groups(&self) -> watch::Receiver<GroupSnapshots> {
        self.groups.clone()
    }

    /// Calls `read` on each group's snapshot and concatenates the results. `read` must be quick,
    /// because it blocks the group's driver.
    pub(crate) fn collect<I: IntoIterator>(&self, read: impl Fn(&Snapshot) -> I) -> Vec<I::Item> {
        let groups = &self.groups.borrow().present;
        Vec::from_iter(groups.iter().flat_map(|group| read(&group.borrow())))
    }

    /// Copies the current status of all groups or, if `only` is given, of that group.
    pub(crate) fn view(&self, only: Option<&str>) -> View {
        let groups = self.groups.borrow();
        let present = groups.present.iter().filter_map(|snapshot| {
            let snapshot = snapshot.borrow();
            let is_wanted = only.is_none_or(|only| snapshot.about.group == only);
            is_wanted.then(|| {
                let mut copy = snapshot.clone();
                copy.checks = Arc::clone(&self.checks.borrow());
                copy
            })
        });
        View {
            started_at: self.started_at,
            pid: std::process::id(),
            metrics: *self.metrics.borrow(),
            groups: present.collect(),
            gone: Arc::clone(&groups.gone),
            refused_reload: self.refused_reload(),
        }
    }
}

impl View {
    /// Returns the report that is served at `/status`.
    pub fn report(&self, now: Timestamp) -> Report {
        Report {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            pid: self.pid,
            started_at: rfc3339(self.started_at),
            refused_reload: self.refused_reload.clone(),
            groups: self.groups.iter().map(|group| group.report(now)).collect(),
        }
    }
}
