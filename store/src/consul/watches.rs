//! Driver: watches the groups' keys in Consul. Groups whose trigger keys have the same parent
//! prefix share two blocking queries on that prefix.
//!
//! Each pending blocking query occupies a connection. An agent accepts 200 connections from one
//! address
//! (<https://developer.hashicorp.com/consul/docs/agent/config/config-files#http_max_conns_per_client>),
//! which all processes of a host share. So a process has at most [`MAX_OPEN_READS`] pending
//! queries, and polls for everything else. A watch's result is only a hint; the leader's lease
//! never depends on it.

mod refresh;
mod stream;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::Either;
use tokio::sync::{Notify, Semaphore, SetOnce};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::{Instant, sleep, timeout_at};
use vip_base::lock::lock;
use vip_core::election::call::{Answer, Call, Failure};

use self::refresh::Refresh;
use self::stream::Stream;
use crate::Group as _;
use crate::consul::binding::ConsulGroup;
use crate::consul::blocking::{WATCH_TIMEOUT, WATCH_WAIT};
use crate::consul::client::Client;
use crate::consul::kv::{Entry, KeyRead, Listing, PrefixRead};
use crate::prefix_cache::{PrefixCache as Keys, Source, Update};

/// The maximum number of blocking queries that a process keeps pending.
const MAX_OPEN_READS: usize = 12;

/// How many polls may run at the same time, and how long each watch pauses before the next one.
const POLLS: usize = 2;
const POLL_PAUSE: Duration = Duration::from_secs(1);

/// Limits on waiting for the key cache to catch up.
///
/// The cache is filled by reads with Consul's `stale` mode, so it can lag behind the raft leader.
/// We wait for it for `SHOWN_WITHIN`, plus `SHOWN_FOR_EACH_GROUP` per group, plus twice the current
/// pause between those reads. We check its progress every `READ_PAUSE`. If it is still behind, the
/// keys are fetched from the raft leader instead.
const SHOWN_WITHIN: Duration = Duration::from_millis(500);
const SHOWN_FOR_EACH_GROUP: Duration = Duration::from_micros(500);
const READ_PAUSE: Duration = Duration::from_millis(50);

/// A listing longer than this many bytes is parsed on a blocking thread, since it would otherwise
/// stall the elections for many milliseconds.
const LONG_LISTING: usize = 512 * 1024;

/// The extra response size allowed for each group in a prefix listing, in bytes.
const CAPACITY_PER_GROUP: usize = 16 * 1024;

/// What a group watches, with the index that it has already seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Watch {
    /// The trigger key.
    Key(Source, u64),
    /// All keys under `<group>/`. If the index is 0, the watch does not wait for a change, and
    /// returns their current content.
    Below(u64),
}

impl Watch {
    /// Returns what is watched, if the call is a watch.
    fn of(call: &Call) -> Option<Self> {
        if let Call::Watch { index } = call {
            Some(Self::Key(Source::Any, *index))
        } else if let Call::WatchThroughLeader { index } = call {
            Some(Self::Key(Source::Leader, *index))
        } else if let Call::WatchGroup { index } = call {
            Some(Self::Below(*index))
        } else {
            None
        }
    }

    fn call(self) -> Call {
        match self {
            Self::Key(Source::Any, index) => Call::Watch { index },
            Self::Key(Source::Leader, index) => Call::WatchThroughLeader { index },
            Self::Below(index) => Call::WatchGroup { index },
        }
    }

    fn source(self) -> Source {
        match self {
            Self::Key(source, _) => source,
            Self::Below(_) => Source::Any,
        }
    }
}

/// All watches of a process.
pub(super) struct PrefixWatches {
    client: Client,
    folders: Mutex<BTreeMap<String, Arc<PrefixWatch>>>,
    open: Arc<Semaphore>,
    polls: Arc<Semaphore>,
}

/// The shared watch state of the groups whose trigger keys have the same parent prefix.
struct PrefixWatch {
    /// The key prefix, with a trailing slash.
    name: String,
    keys: Mutex<Keys<Entry>>,
    /// Held while a listing is applied to the cache, so that updates do not interleave.
    recording: Mutex<()>,
    /// Wakes a group's watches when its keys change; by trigger key.
    notifiers: Mutex<BTreeMap<String, Arc<Notify>>>,
    /// The failures of the two blocking queries: the stale one, and the one through the raft
    /// leader.
    failures: [Mutex<Failures>; 2],
    streams: Mutex<Vec<JoinHandle<()>>>,
    /// Set once any group has started to watch this prefix. The shared blocking queries do not
    /// start before that.
    ///
    /// With thousands of groups, seconds pass between adding the first group and its first watch.
    /// Fetching the keys during that time would be wasted work.
    is_watched: SetOnce<()>,
    /// Whether Consul denies listing the prefix. In that case, each group watches its own keys.
    refused: AtomicBool,
    refresh: Refresh,
    /// The current pause between listings, which grows with the size of the last listing.
    pause: Mutex<Duration>,
}

/// How often a blocking query has failed, and its last failure.
#[derive(Default)]
struct Failures {
    count: u64,
    last: Option<Failure>,
}

impl PrefixWatches {
    pub(super) fn new(client: Client) -> Self {
        Self {
            client,
            folders: Mutex::default(),
            open: Arc::new(Semaphore::new(MAX_OPEN_READS)),
            polls: Arc::new(Semaphore::new(POLLS)),
        }
    }

    /// Adds a group by its trigger key. The shared blocking queries start once two groups have the
    /// same parent prefix.
    pub(super) fn enter(&self, key: &str) {
        let Some(name) = parent_prefix(key) else {
            return;
        };
        let mut folders = lock(&self.folders);
        let prefix = folders
            .entry(name.to_owned())
            .or_insert_with(|| Arc::new(PrefixWatch::new(name)));
        lock(&prefix.notifiers).entry(key.to_owned()).or_default();
        let groups = lock(&prefix.keys).enter(key);
        prefix.refresh.queue(key);
        if groups >= 2 && lock(&prefix.streams).is_empty() {
            for source in [Source::Any, Source::Leader] {
                let stream = Stream {
                    client: self.client.clone(),
                    prefix_watch: Arc::clone(prefix),
                    source,
                    open: Arc::clone(&self.open),
                    polls: Arc::clone(&self.polls),
                };
                lock(&prefix.streams).push(self.client.spawn(stream.run()));
            }
        }
    }

    pub(super) fn depart(&self, key: &str) {
        let Some(name) = parent_prefix(key) else {
            return;
        };
        let mut folders = lock(&self.folders);
        let Some(prefix) = folders.get(name) else {
            return;
        };
        lock(&prefix.notifiers).remove(key);
        prefix.refresh.forget(key);
        if lock(&prefix.keys).depart(key) == 0 {
            for stream in lock(&prefix.streams).drain(..) {
                stream.abort();
            }
            folders.remove(name);
        }
    }

    /// Carries out a watch.
    pub(super) fn watch<'a>(
        &'a self,
        binding: &'a ConsulGroup,
        call: Call,
        timeout: Duration,
    ) -> impl Future<Output = Result<Answer, Failure>> + Send + 'a {
        let Some(watch) = Watch::of(&call) else {
            return Either::Left(binding.call(call, timeout).boxed());
        };
        let key = binding.key();
        let shared = parent_prefix(key)
            .and_then(|name| lock(&self.folders).get(name).cloned())
            .filter(|prefix| prefix.is_shared());
        match (shared, watch) {
            (None, _) => Either::Left(self.watch_separately(binding, watch, timeout).boxed()),
            (Some(prefix), Watch::Below(0)) => {
                let fresh = async move {
                    prefix.refresh_from_leader(&self.client, key).await?;
                    Ok(prefix.group(binding, 0))
                };
                Either::Left(fresh.boxed())
            }
            (Some(prefix), _) => {
                let _ = prefix.is_watched.set(());
                // Wait for three quarters of the caller's timeout, but at least for `WATCH_WAIT` if
                // the timeout allows. Exceeding `WATCH_WAIT`, the limit for a blocking query, is
                // fine here: we only wait for the local cache to change, and hold no HTTP request
                // open.
                let until = Instant::now() + timeout.min(WATCH_WAIT.max(timeout * 3 / 4));
                Either::Right(async move {
                    prefix.wait(key, watch, until).await?;
                    Ok(match watch {
                        Watch::Key(..) => prefix.key(key),
                        Watch::Below(index) => prefix.group(binding, index),
                    })
                })
            }
        }
    }

    /// Watches one group's keys with a blocking query of its own. If too many queries are pending,
    /// polls once a second instead.
    async fn watch_separately(
        &self,
        binding: &ConsulGroup,
        watch: Watch,
        timeout: Duration,
    ) -> Result<Answer, Failure> {
        // Cap the timeout: a blocking query that takes longer than `WATCH_TIMEOUT` is hung.
        let timeout = timeout.min(WATCH_TIMEOUT);
        if watch == Watch::Below(0) {
            let _permit = self.polls.acquire().await;
            return binding.call(watch.call(), timeout).await;
        }
        if let Ok(_capacity_permit) = self.open.try_acquire() {
            return binding.call(watch.call(), timeout).await;
        }
        sleep(POLL_PAUSE.min(timeout / 2)).await;
        let _permit = self.polls.acquire().await;
        binding.call(watch.call(), Duration::from_millis(100)).await
    }
}

impl PrefixWatch {
    fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            keys: Mutex::new(Keys::new(name.to_owned())),
            recording: Mutex::default(),
            notifiers: Mutex::default(),
            failures: Default::default(),
            streams: Mutex::default(),
            is_watched: SetOnce::new(),
            refused: AtomicBool::new(false),
            refresh: Refresh::default(),
            pause: Mutex::default(),
        }
    }

    fn is_shared(&self) -> bool {
        !lock(&self.streams).is_empty() && !self.refused.load(Ordering::Relaxed)
    }

    /// Returns the last known state of the trigger key.
    fn key(&self, key: &str) -> Answer {
        let (index, entry) = lock(&self.keys).key(key);
        Answer::Lock(KeyRead { index, entry }.lock(key))
    }

    /// Returns the cached keys below the group's trigger key, with the Consul index of their last
    /// change.
    ///
    /// If the caller has already seen a higher `index`, that one is returned instead, so that the
    /// index never goes backwards.
    fn group(&self, binding: &ConsulGroup, index: u64) -> Answer {
        let (newest, entries) = lock(&self.keys).below(binding.key());
        let mut group = binding.group(PrefixRead {
            index: newest,
            entries,
        });
        group.index = group.index.max(index);
        Answer::Group(group)
    }

    /// Waits until the watched keys change, the store's index goes backwards, or `until` is
    /// reached. Fails if the shared blocking query fails meanwhile.
    async fn wait(&self, key: &str, watch: Watch, until: Instant) -> Result<(), Failure> {
        let Some(bell) = lock(&self.notifiers).get(key).cloned() else {
            return Ok(());
        };
        let falls = lock(&self.keys).falls();
        let failed = self.failures(watch.source()).count;
        loop {
            let rung = bell.notified();
            tokio::pin!(rung);
            // Register before checking the cache, so that no notification is missed.
            rung.as_mut().enable();
            {
                let keys = lock(&self.keys);
                let change = match watch {
                    Watch::Key(_, index) => keys.key_at(key) > index,
                    Watch::Below(index) => keys.below_at(key) > index,
                };
                if change || keys.falls() != falls {
                    return Ok(());
                }
            }
            if let Some(failure) = self.failed_since(watch.source(), failed) {
                return Err(failure);
            }
            if timeout_at(until, rung).await.is_err() {
                return Ok(());
            }
        }
    }

    /// Applies a listing to the cache, and wakes the groups whose keys have changed. Returns
    /// whether any have changed.
    async fn take(self: &Arc<Self>, listing: Listing, source: Source) -> Result<bool, Failure> {
        let prefix = Arc::clone(self);
        let is_long = listing.length() > LONG_LISTING;
        let record = move || {
            let entries = listing.entries()?;
            let mut update = Update::new(&prefix.name, listing.index, &entries, source);
            {
                let _alone = lock(&prefix.recording);
                // Release the cache's mutex between steps, so that elections wait for one step at
                // most.
                while !lock(&prefix.keys).step(&mut update) {
                    std::thread::yield_now();
                }
            }
            prefix.ring(&update.changes.changed);
            match update.changes.unreadable {
                Some(why) => Err(listing.absurd(&why)),
                None => Ok(!update.changes.changed.is_empty()),
            }
        };
        if !is_long {
            return record();
        }
        // If the task has panicked, the panic has already been reported and the process is exiting.
        spawn_blocking(record).await.unwrap_or(Ok(false))
    }

    fn ring(&self, keys: &[String]) {
        let bells = lock(&self.notifiers);
        for bell in keys.iter().filter_map(|key| bells.get(key)) {
            bell.notify_waiters();
        }
    }

    fn fail(&self, source: Source, failure: Failure) {
        let mut failures = self.failures(source);
        failures.count += 1;
        failures.last = Some(failure);
        drop(failures);
        for bell in lock(&self.notifiers).values() {
            bell.notify_waiters();
        }
    }

    /// Returns the blocking query's latest failure, if it is new to the caller. `count` is the
    /// value that the failure counter had when the caller last looked.
    fn failed_since(&self, source: Source, count: u64) -> Option<Failure> {
        let failures = self.failures(source);
        failures.last.clone().filter(|_| failures.count != count)
    }

    /// Waits briefly for the cache to reach the Consul index `index`, and returns whether it did.
    ///
    /// The more keys the prefix has, the less often the cache is refreshed. So the timeout grows
    /// with the size of the prefix.
    async fn shows(&self, index: u64) -> bool {
        let listed_at = Instant::now() + SHOWN_WITHIN + SHOWN_FOR_EACH_GROUP * self.groups();
        while lock(&self.keys).index() < index {
            if Instant::now() >= listed_at + *lock(&self.pause) * 2 {
                return false;
            }
            sleep(READ_PAUSE).await;
        }
        true
    }

    fn groups(&self) -> u32 {
        u32::try_from(lock(&self.keys).groups()).unwrap_or(u32::MAX)
    }

    fn capacity(&self) -> usize {
        lock(&self.keys).groups() * CAPACITY_PER_GROUP
    }

    fn failures(&self, source: Source) -> MutexGuard<'_, Failures> {
        let [any, leader] = &self.failures;
        let failures = match source {
            Source::Any => any,
            Source::Leader => leader,
        };
        lock(failures)
    }
}

/// Returns the key's parent prefix, including the last slash; `None` if the key has no slash.
fn parent_prefix(key: &str) -> Option<&str> {
    key.rfind('/').map(|slash| &key[..=slash])
}
