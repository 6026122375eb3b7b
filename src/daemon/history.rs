//! Applier: maintains the history of leader changes that is kept in the store.
//!
//! When this host becomes leader or steps down, the change is written once no further change has
//! occurred for a short time. This module also logs each takeover with its cause, and reads the
//! history for the status page.
//!
//! A leader that dies within half a second, or that runs the Go tool, records no move.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};
use vip_base::lock::lock;
use vip_core::election::call::FailureKind;
use vip_core::sharing::OPERATIONS;
use vip_store::history::{Event, Move};

use super::store::AdminClient;
use crate::history::Histories;
use crate::logging::TRANSITION;

/// How long there must be no leader change before the history is written. The wait grows with the
/// number of groups, because many groups move in batches.
const QUIET: Duration = Duration::from_millis(500);
const QUIET_FOR_EACH_GROUP: Duration = Duration::from_millis(2);

/// After this many quiet periods, the history is written even if leader changes keep occurring.
const MAX_WAITS: u32 = 10;

/// The retry interval while the store is unreachable, and the minimum interval between reads for
/// the status page.
const PAUSE: Duration = Duration::from_secs(5);

/// How long shutdown waits for the final write of the history.
const LAST_WRITE: Duration = Duration::from_secs(1);

pub(super) struct HistoryWriter {
    pub(super) histories: Arc<Histories>,
    pub(super) store: AdminClient,
    /// How many groups are configured.
    pub(super) groups: AtomicUsize,
}

impl HistoryWriter {
    /// Writes and reads the history until the future is dropped.
    pub(super) async fn run(self: Arc<Self>) {
        tokio::join!(self.keep_writing(), self.serve_page());
    }

    /// Writes the remaining events at shutdown, such as why this host stopped leading. Call this
    /// after all groups have ended.
    pub(super) async fn finish(&self) {
        let write = async { while self.write(&mut Vec::new()).await == Some(Duration::ZERO) {} };
        let _ = timeout(LAST_WRITE, write).await;
    }

    async fn keep_writing(&self) {
        let has_unwritten = &self.histories.has_unwritten;
        loop {
            has_unwritten.notified().await;
            let groups = u32::try_from(self.groups.load(Ordering::Relaxed)).unwrap_or_default();
            let quiet = QUIET + QUIET_FOR_EACH_GROUP * groups;
            let until_quiet =
                async { while timeout(quiet, has_unwritten.notified()).await.is_ok() {} };
            let _ = timeout(quiet * MAX_WAITS, until_quiet).await;
            let mut moves = Vec::new();
            let again = self.write(&mut moves).await;
            if moves.iter().any(|(_, change)| change.lacks_reason()) {
                // The cause of some leader change is still unknown. The previous leader writes it
                // at about the same time as we write our takeover, so wait and read the history
                // again.
                sleep(quiet * 2).await;
                self.read_again(&mut moves).await;
            }
            for (group, moved) in moves {
                let (from, cause) = (&moved.from, moved.why());
                match moved.is_failover() {
                    true => {
                        warn!(target: TRANSITION, group, from, cause, "this host became the leader")
                    }
                    false => {
                        info!(target: TRANSITION, group, from, cause, "this host became the leader")
                    }
                }
            }
            if let Some(pause) = again {
                sleep(pause).await;
                has_unwritten.notify_one();
            }
        }
    }

    /// Writes all pending events to the store, and appends this host's takeovers to `moves`.
    /// Returns the delay before a retry, or `None` if no retry is due. Cancel safe.
    async fn write(&self, moves: &mut Vec<(String, Move)>) -> Option<Duration> {
        let unwritten = lock(&self.histories.unwritten).clone();
        let all = Vec::from_iter(
            unwritten
                .iter()
                .map(|((group, host), events)| (&**group, &**host, &**events)),
        );
        let (mut again, mut refusal) = (None, None);
        for some in all.chunks(OPERATIONS) {
            let results = self
                .store
                .add_to_histories(some, self.groups.load(Ordering::Relaxed))
                .await;
            for (&(group, host, events), result) in some.iter().zip(results) {
                match result {
                    Ok(history) => {
                        let own = events
                            .iter()
                            .filter_map(|event| history.move_of(host, event));
                        moves.extend(own.map(|change| (group.to_owned(), change.clone())));
                        self.forget(group, host, events);
                    }
                    Err(failure) if failure.kind == FailureKind::Changed => {
                        again = Some(Duration::ZERO)
                    }
                    Err(failure) if failure.kind == FailureKind::Unavailable => {
                        // Log only at debug level, because the election already reports an
                        // unreachable store.
                        debug!(
                            error = failure.message,
                            "cannot write the history yet; retrying"
                        );
                        return Some(PAUSE);
                    }
                    Err(failure) => refusal = Some(failure.message),
                }
            }
        }
        if let Some(error) = refusal {
            info!(
                error,
                "cannot record a leader change in the history; retrying at the next change"
            );
        }
        again
    }

    fn forget(&self, group: &str, host: &str, written: &[Event]) {
        let (mut unwritten, key) = (
            lock(&self.histories.unwritten),
            (group.to_owned(), host.to_owned()),
        );
        let events = unwritten.remove(&key).unwrap_or_default();
        let rest = events.strip_prefix(written).unwrap_or(&events);
        if !rest.is_empty() {
            unwritten.insert(key, rest.to_vec());
        }
    }

    async fn read_again(&self, moves: &mut [(String, Move)]) {
        let groups = Vec::from_iter(moves.iter().map(|(group, _)| &**group));
        let histories = self.store.read_histories(&groups).await;
        for ((_, own), history) in moves.iter_mut().zip(histories) {
            let mut read = history.ok().flatten().unwrap_or_default().moves.into_iter();
            if let Some(read) = read.find(|entry| (&entry.at, &entry.to) == (&own.at, &own.to)) {
                *own = read;
            }
        }
    }

    async fn serve_page(&self) {
        loop {
            self.histories.is_wanted.notified().await;
            let wanted = std::mem::take(&mut *lock(&self.histories.wanted));
            let groups = Vec::from_iter(wanted.iter().map(String::as_str));
            let read = self.store.read_histories(&groups).await;
            if read.is_empty() || read.iter().any(Result::is_ok) {
                let each = wanted.into_iter().zip(read);
                *lock(&self.histories.read) = each
                    .filter_map(|(group, history)| Some((group, history.ok()??.moves)))
                    .collect();
            }
            sleep(PAUSE).await;
        }
    }
}
