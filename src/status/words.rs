//! What the daemons of other hosts say about themselves. It is read from Consul only while somebody looks
//! at the page, because nothing else needs it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use vip_base::lock::lock;
use vip_store::reason::HostReason;

/// How long what was read counts.
const FRESH: Duration = Duration::from_secs(60);

/// What all hosts say about themselves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReasonsByHost {
    of_groups: BTreeMap<String, Vec<HostReason>>,
    of_hosts: BTreeMap<String, HostReason>,
}

impl FromIterator<HostReason> for ReasonsByHost {
    fn from_iter<I: IntoIterator<Item = HostReason>>(words: I) -> Self {
        let mut all = Self::default();
        for word in words {
            let host = all.of_hosts.entry(word.host.clone());
            // A host may have left a service behind when it was started anew.
            let host = host.or_insert_with(|| word.clone());
            if word.is_alive && (!host.is_alive || host.why.is_none()) {
                *host = word.clone();
            }
            all.of_groups
                .entry(word.group.clone())
                .or_default()
                .push(word);
        }
        all
    }
}

impl ReasonsByHost {
    /// Returns what the hosts say that speak of this group.
    pub(super) fn of_group(&self, group: &str) -> &[HostReason] {
        self.of_groups.get(group).map_or(&[], Vec::as_slice)
    }

    /// Returns what a host says about this group, or else about any.
    pub(super) fn of_host(&self, group: &str, host: &str) -> Option<&HostReason> {
        let here = self.of_group(group).iter().filter(|word| word.host == host);
        here.max_by_key(|word| word.is_alive)
            .or_else(|| self.of_hosts.get(host))
    }
}

/// What the hosts said last. All copies share it.
#[derive(Clone, Debug, Default)]
pub struct HostReasons(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    wanted: Notify,
    newest: Mutex<Option<(Instant, Arc<ReasonsByHost>)>>,
}

impl HostReasons {
    /// Waits until somebody wants to know what the hosts say.
    pub(crate) async fn wanted(&self) {
        self.0.wanted.notified().await;
    }

    /// Replaces what the hosts said; `None` if it cannot be read.
    pub fn hear(&self, words: Option<ReasonsByHost>) {
        *self.newest() = words.map(|words| (Instant::now(), Arc::new(words)));
    }

    /// Returns what the hosts said last, and has it read again. `None` if that is not known, or too old.
    pub(crate) fn ask(&self) -> Option<Arc<ReasonsByHost>> {
        self.0.wanted.notify_one();
        let newest = self.newest();
        let (at, words) = newest.as_ref()?;
        (at.elapsed() < FRESH).then(|| Arc::clone(words))
    }

    fn newest(&self) -> MutexGuard<'_, Option<(Instant, Arc<ReasonsByHost>)>> {
        lock(&self.0.newest)
    }
}
