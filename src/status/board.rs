//! Collects the status of all groups from their drivers. It never waits.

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
use crate::status::overview::{Details, LastSummary, Overview};
use crate::status::page_context::PageContext;
use crate::status::snapshot::Snapshot;
use crate::status::totals::Totals;
use crate::status::words::HostReasons;
use crate::status::{RefusedReload, Report};

/// Read access to the status of one daemon, for everything that reports it.
#[derive(Clone, Debug)]
pub struct Board {
    started_at: SystemTime,
    metrics: watch::Receiver<MetricsDetail>,
    groups: watch::Receiver<GroupSnapshots>,
    /// `None` where the daemon cannot reload.
    refused_reload: Option<watch::Receiver<Option<RefusedReload>>>,
    words: HostReasons,
    pub(crate) checks: watch::Sender<Arc<Checks>>,
    last_summary: Arc<Mutex<LastSummary>>,
}

/// What is known of the groups.
#[derive(Clone, Debug, Default)]
pub struct GroupSnapshots {
    /// The snapshots of all groups, in the order of the configuration; each group's driver updates
    /// its own.
    pub present: Vec<watch::Receiver<Snapshot>>,
    /// What was counted in groups that are gone.
    pub gone: Arc<Totals>,
}

/// The status of one daemon at one instant.
#[derive(Clone, Debug)]
pub struct View {
    /// When the daemon was started.
    pub started_at: SystemTime,
    /// The daemon's process id.
    pub pid: u32,
    /// How much the metrics say.
    pub metrics: MetricsDetail,
    /// The groups in the order of the configuration.
    pub groups: Vec<Snapshot>,
    /// What was counted in groups that are gone.
    pub gone: Arc<Totals>,
    /// The last reload, if it was refused.
    pub refused_reload: Option<RefusedReload>,
}

impl Board {
    /// Creates a board for a set of groups that may change.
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
            words: HostReasons::default(),
            checks: watch::Sender::default(),
            last_summary: Arc::default(),
        }
    }

    /// Adds whether the last reload was refused.
    pub(crate) fn with_reloads(self, refused: watch::Receiver<Option<RefusedReload>>) -> Self {
        Self {
            refused_reload: Some(refused),
            ..self
        }
    }

    /// Records the store's servers, or why they are not known.
    pub fn hear_of_servers(&self, servers: Result<Servers, String>) {
        self.update_checks(|checks| checks.servers = Some(servers.map(Into::into)));
    }

    pub(crate) fn update_checks(&self, update: impl FnOnce(&mut Checks)) {
        self.checks.send_if_modified(|last| {
            let mut next = Checks::clone(last);
            update(&mut next);
            let is_news = next != **last;
            if is_news {
                *last = Arc::new(next);
            }
            is_news
        });
    }

    /// Returns the place for what other hosts say about themselves.
    pub fn words(&self) -> HostReasons {
        self.words.clone()
    }

    /// Returns what the page shows: all groups in short, unless the client has that `list` already, and
    /// the `open` group in full.
    pub(crate) fn overview(
        &self,
        at: SystemTime,
        list: Option<&str>,
        open: Option<&str>,
    ) -> Overview {
        let groups = &self.groups.borrow().present;
        let context = PageContext {
            words: self.words.ask(),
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

    /// Waits until another reload has ended; for ever if there can be none. Cancel safe.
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

    /// Collects what `read` returns for each group. A group's driver waits while it is read.
    pub(crate) fn collect<I: IntoIterator>(&self, read: impl Fn(&Snapshot) -> I) -> Vec<I::Item> {
        let groups = &self.groups.borrow().present;
        Vec::from_iter(groups.iter().flat_map(|group| read(&group.borrow())))
    }

    /// Copies the current status of all groups, or of `only` one of them.
    pub(crate) fn look(&self, only: Option<&str>) -> View {
        let groups = self.groups.borrow();
        let present = groups.present.iter().filter_map(|seen| {
            let seen = seen.borrow();
            let is_wanted = only.is_none_or(|only| seen.about.group == only);
            is_wanted.then(|| {
                let mut copy = seen.clone();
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
    /// Returns the status as it is reported to others.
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
