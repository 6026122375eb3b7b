//! Driver: learns from etcd's events which sets of keys have changed.
//!
//! A process has one stream on each member, for all its groups. So it need not know which member has failed, and hears of a
//! change from the one that has applied it first. An event is only a reason to read.
//!
//! A stream begins with the present: etcd may have dropped an old revision, and delivers it up to a tenth of a second late. So
//! every set counts as changed when a stream begins.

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

/// How long a watch waits at most, and how long a stream is used. The next stream gets the rights that were granted meanwhile.
/// It also keeps the token valid at its member, so that no takeover has to wait for a login.
pub(super) const WATCH_WAIT: Duration = Duration::from_secs(10);

/// How often a member is asked for a stream at most, while its connection stays.
const PACE: Duration = Duration::from_secs(1);

/// The sets that are watched, each with the revision of its last news.
type Sets = Mutex<BTreeMap<Keys, watch::Sender<u64>>>;

/// The streams of a process. They end when this is dropped.
#[derive(Default)]
pub(super) struct Events {
    sets: Arc<Sets>,
    streams: Option<AbortHandle>,
    /// Whether the streams are for all sets, and use the present transport.
    are_current: bool,
}

impl Events {
    /// Returns what changes when the set may have changed.
    pub(super) fn subscribe(&mut self, keys: &Keys) -> watch::Receiver<u64> {
        let mut sets = lock(&self.sets);
        self.are_current &= sets.contains_key(keys);
        sets.entry(keys.clone()).or_default().subscribe()
    }

    pub(super) fn forget(&self, keys: &Keys) {
        lock(&self.sets).remove(keys);
    }

    /// Has the streams replaced, because the transport was.
    pub(super) fn outdate(&mut self) {
        self.are_current = false;
        wake_all(&self.sets);
    }

    /// Returns the task for new streams, unless the present ones will do.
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

/// Keeps a stream open on one member.
///
/// A stream on a connection that was replaced may hang for seconds after the member answers again. Meanwhile this host would
/// decide by an old view, so the stream moves to the new connection.
async fn follow(transport: &Transport, member: &Member, sets: &Sets) {
    loop {
        tokio::select! {
            () = use_one_stream(transport, member, sets) => {}
            () = member.pool.recovered() => {}
        }
    }
}

/// Ends when the next stream is due. A failure is no warning: other members report the same, and reads say when all fail.
async fn use_one_stream(transport: &Transport, member: &Member, sets: &Sets) {
    let next = Instant::now() + PACE;
    if let Ok(Err(error)) = timeout(WATCH_WAIT, stream(transport, member, sets)).await {
        debug!(
            member = member.label,
            error = error.why.text,
            "cannot watch at this member of etcd"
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
        // etcd also says so of a watch that it refuses.
        if answer.created {
            unanswered = unanswered.saturating_sub(1);
            if unanswered == 0 {
                // The revision is lower than before if etcd was restored.
                announce(sets, revision, &|_, last| revision != last);
            }
        } else {
            let changed = answer.events.iter().filter_map(|event| event.key.as_ref());
            let changed = Vec::from_iter(changed.map(|it| String::from_utf8_lossy(&it.key)));
            // Each member reports the same change.
            announce(sets, revision, &|set, last| {
                revision > last && changed.iter().any(|key| set.has(key))
            });
        }
        message = reply.next().await.inspect_err(|_| wake_all(sets))?;
    }
}

fn wake_all(sets: &Sets) {
    announce(sets, 0, &|_, _| true);
}

/// Wakes the watches of each set for which this revision is news, judged by the set and the revision of its last news.
fn announce(sets: &Sets, revision: u64, is_news: &dyn Fn(&Keys, u64) -> bool) {
    for (set, news) in &*lock(sets) {
        let last = *news.borrow();
        if is_news(set, last) {
            news.send_replace(revision);
        }
    }
}
