//! Caches the reasons that other hosts' daemons have published for not leading. Only the status
//! page needs them, so they are read from the store only while the page is open.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use vip_base::lock::lock;
use vip_store::reason::HostReason;

/// How long the cached reasons stay valid.
const MAX_AGE: Duration = Duration::from_secs(60);

/// The reasons that all hosts have published for not leading, indexed by group and by host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReasonsByHost {
    of_groups: BTreeMap<String, Vec<HostReason>>,
    of_hosts: BTreeMap<String, HostReason>,
}

impl FromIterator<HostReason> for ReasonsByHost {
    fn from_iter<I: IntoIterator<Item = HostReason>>(reasons: I) -> Self {
        let mut all = Self::default();
        for reason in reasons {
            let host = all.of_hosts.entry(reason.host.clone());
            // Prefer a live record, because a restarted host may have left a stale service
            // registration behind.
            let host = host.or_insert_with(|| reason.clone());
            if reason.is_alive && (!host.is_alive || host.why.is_none()) {
                *host = reason.clone();
            }
            all.of_groups
                .entry(reason.group.clone())
                .or_default()
                .push(reason);
        }
        all
    }
}

impl ReasonsByHost {
    /// Returns the records that hosts have published for `group`.
    pub(super) fn of_group(&self, group: &str) -> &[HostReason] {
        self.of_groups.get(group).map_or(&[], Vec::as_slice)
    }

    /// Returns the record that `host` has published for `group` or, failing that, for any group.
    pub(super) fn of_host(&self, group: &str, host: &str) -> Option<&HostReason> {
        let here = self
            .of_group(group)
            .iter()
            .filter(|reason| reason.host == host);
        here.max_by_key(|reason| reason.is_alive)
            .or_else(|| self.of_hosts.get(host))
    }
}

/// A cache of the hosts' published reasons for not leading. Clones share the same cache.
#[derive(Clone, Debug, Default)]
pub struct HostReasons(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    wanted: Notify,
    newest: Mutex<Option<(Instant, Arc<ReasonsByHost>)>>,
}

impl HostReasons {
    /// Waits until the status page needs to show why the other hosts cannot lead.
    pub(crate) async fn wanted(&self) {
        self.0.wanted.notified().await;
    }

    /// Replaces the cached reasons. Pass `None` if reading them has failed.
    pub fn update(&self, reasons: Option<ReasonsByHost>) {
        *self.newest() = reasons.map(|reasons| (Instant::now(), Arc::new(reasons)));
    }

    /// Returns the cached reasons, and requests a fresh read in the background. Returns `None` if
    /// the cache is empty or too old.
    pub(crate) fn request(&self) -> Option<Arc<ReasonsByHost>> {
        self.0.wanted.notify_one();
        let newest = self.newest();
        let (at, reasons) = newest.as_ref()?;
        (at.elapsed() < MAX_AGE).then(|| Arc::clone(reasons))
    }

    fn newest(&self) -> MutexGuard<'_, Option<(Instant, Arc<ReasonsByHost>)>> {
        lock(&self.0.newest)
    }
}
