//! Driver: uses etcd's watch streams to detect which key sets have changed.
//!
//! A process keeps one stream open to each etcd member, for all its groups. So it need not detect a
//! failed member, and learns of a change from whichever member applies it first. An event only
//! triggers a read; its content is not used.
//!
//! Streams start at the current revision, because an older revision may have been compacted, and
//! catching up from one takes up to 0.1 s. So every key set is treated as possibly changed when a
//! stream starts.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{AbortHandle, BoxFuture, abortable, join_all};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};
use tracing::debug;
use vip_base::lock::lock;

use super::error::Error;
use super::member::{Member, decode};
use super::seen::Keys;
use super::transport::Transport;
use super::wire;

/// The maximum duration of a watch, and the time after which a watch stream is reopened.
///
/// Reopening the stream picks up newly granted permissions. It also uses the auth token regularly,
/// which keeps the token from expiring at that member, so that a takeover never has to wait for a
/// login.
pub(super) const WATCH_WAIT: Duration = Duration::from_secs(10);

/// The minimum interval between attempts to open a watch stream on the same connection.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The watched key sets, each with a channel that holds the revision of its last event.
type Sets = Mutex<BTreeMap<Keys, watch::Sender<u64>>>;

/// The etcd watch streams of a process. Dropping this value closes them.
#[derive(Default)]
pub(super) struct Events {
    sets: Arc<Sets>,
    streams: Option<AbortHandle>,
    /// Whether the open streams cover all watched key sets, and use the current transport.
    are_current: bool,
}

impl Events {
    /// Returns a receiver that is notified whenever the key set may have changed.
    pub(super) fn subscribe(&mut self, keys: &Keys) -> watch::Receiver<u64> {
        let mut sets = lock(&self.sets);
        self.are_current &= sets.contains_key(keys);
        sets.entry(keys.clone()).or_default().subscribe()
    }

    pub(super) fn forget(&self, keys: &Keys) {
        lock(&self.sets).remove(keys);
    }

    /// Marks the streams as outdated and wakes all watches, after the transport has been replaced.
    pub(super) fn outdate(&mut self) {
        self.are_current = false;
        wake_all(&self.sets);
    }

    /// If the streams are outdated, aborts them and returns a task that runs new ones, which the
    /// caller must spawn.
    pub(super) fn renew(&mut self, transport: Transport) -> Option<BoxFuture<'static, ()>> {
        if std::mem::replace(&mut self.are_current, true) {
            return None;
        }
        let sets = Arc::clone(&self.sets);
        let (task, streams) = abortable(async move {
            let members = transport.members().iter();
            join_all(members.map(|member| follow(&transport, member, &sets))).await
        });
        self.streams.replace(streams).inspect(AbortHandle::abort);
        Some(task.map(drop).boxed())
    }
}

impl Drop for Events {
    fn drop(&mut self) {
        self.streams.take().inspect(AbortHandle::abort);
    }
}

/// Keeps a watch stream open to one etcd member.
///
/// When the member's connection is replaced, the stream is reopened on the new one. The old stream
/// could hang for seconds after the member has recovered, and this host would meanwhile act on
/// stale data.
async fn follow(transport: &Transport, member: &Member, sets: &Sets) {
    loop {
        tokio::select! {
            () = use_one_stream(transport, member, sets) => {}
            () = member.pool.recovered() => {}
        }
    }
}

/// Runs one watch stream, and returns when the next one should be opened. A failure is logged only
/// at debug level: the other members deliver the same events, and reads report when all members
/// fail.
async fn use_one_stream(transport: &Transport, member: &Member, sets: &Sets) {
    let next = Instant::now() + RETRY_INTERVAL;
    if let Ok(Err(error)) = timeout(WATCH_WAIT, stream(transport, member, sets)).await {
        debug!(
            member = member.label,
            error = error.why.text,
            "cannot watch keys on this etcd member"
        );
    }
    sleep_until(next).await;
}

async fn stream(transport: &Transport, member: &Member, sets: &Sets) -> Result<Infallible, Error> {
    let watch = |range| wire::Watch {
        create: Some(range),
    };
    let watches = Vec::from_iter(lock(sets).keys().flat_map(Keys::ranges).map(watch));
    let (body, mut unanswered) = (wire::frames(&watches), watches.len());
    drop(watches);
    let mut reply = transport.call(member, wire::WATCH, &body).await?;
    let mut message = std::mem::take(&mut reply.first);
    loop {
        let answer: wire::WatchAnswer = decode(&message)?;
        let revision = answer.header.map_or(0, |header| header.revision);
        // Count etcd's responses to the watch requests. etcd sets `created` even for a watch that
        // it rejects, so the count reaches zero in either case.
        if answer.created {
            unanswered = unanswered.saturating_sub(1);
            if unanswered == 0 {
                // etcd has now answered all watch requests. Changes from before this point produce
                // no events, so have each key set read again, unless its last known revision is
                // still the current one.
                //
                // Compare with `!=`, because the revision goes backwards if etcd is restored from a
                // snapshot.
                announce(lock(sets).values(), revision, |last| revision != last);
            }
        } else {
            let changed = answer.events.iter().filter_map(|event| event.key.as_ref());
            let changed =
                changed.flat_map(|entry| Keys::containing(&String::from_utf8_lossy(&entry.key)));
            let sets = lock(sets);
            // Every member reports the same change, so ignore revisions that were already seen.
            announce(changed.filter_map(|set| sets.get(&set)), revision, |last| {
                revision > last
            });
        }
        message = reply.next().await.inspect_err(|_| wake_all(sets))?;
    }
}

fn wake_all(sets: &Sets) {
    announce(lock(sets).values(), 0, |_| true);
}

/// Wakes the watches of each of `sets` for which `is_new` returns true. `is_new` receives the
/// revision of the set's last event.
fn announce<'a>(
    sets: impl Iterator<Item = &'a watch::Sender<u64>>,
    revision: u64,
    is_new: impl Fn(u64) -> bool,
) {
    for updates in sets {
        let last = *updates.borrow();
        if is_new(last) {
            updates.send_replace(revision);
        }
    }
}
