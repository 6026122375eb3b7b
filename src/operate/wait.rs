//! Driver: the polling loop in which commands wait for the daemons. It stops when no group is
//! pending any more, or when there has been no progress for a while.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::signal::ctrl_c;
use tokio::time::{Instant, sleep};
use vip_core::election::call::{Failure, FailureKind};
use vip_store::admin::{Admin, GroupState};

use super::group::view::GroupView;
use super::{Error, Operator, POLL_INTERVAL};
use crate::config::Group;

/// How long a daemon may take to act on a request, and how long the new leader may take to appear.
pub(super) const HANDOVER_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a command waits for a host to become ready, either as a candidate or as a peer that
/// extends the leader's lease.
///
/// A host is ready half a second after a handover. A restarted daemon needs longer, because Consul
/// does not let it register again until one lock-delay after its old session has ended.
pub(super) const READY_TIMEOUT: Duration = Duration::from_secs(5);

/// The minimum pause between two polls, and therefore the resolution of measured handover times.
const MIN_POLL_PAUSE: Duration = Duration::from_millis(20);

/// The pause after a read that shows pending groups, as a multiple of the time spent on those
/// groups. This limits the load on the store, because leaders step down if it responds too slowly.
const PAUSE_FACTOR: u32 = 4;

/// How many pending groups are read at a time. After the daemons have finished, a command still
/// sits out the pause after one such read.
const GROUPS_PER_READ: usize = 128;

/// Calls `poll`, which returns a count of pending items and a value, until the count is zero or has
/// not decreased for `timeout`. Returns the last value.
///
/// If the store is unavailable, the read is retried at least once, even after `timeout` has run
/// out, because the store may be electing a Raft leader.
pub(super) async fn until<T>(
    timeout: Duration,
    mut poll: impl AsyncFnMut() -> Result<(usize, T), Failure>,
) -> Result<T, Failure> {
    repeat(timeout, async || {
        let began = Instant::now();
        let (open, seen) = poll().await?;
        Ok((open, began.elapsed() * PAUSE_FACTOR, seen))
    })
    .await
}

/// Like [`until`], but `poll` also returns the pause before the next call.
async fn repeat<T>(
    timeout: Duration,
    mut poll: impl AsyncFnMut() -> Result<(usize, Duration, T), Failure>,
) -> Result<T, Failure> {
    let (mut fewest, mut progressed, mut has_failed) = (usize::MAX, Instant::now(), false);
    loop {
        let seen = poll().await;
        let is_new_failure = !std::mem::replace(&mut has_failed, seen.is_err()) && has_failed;
        let (is_over, pause) = match &seen {
            Ok((open, pause, _)) => {
                if *open < fewest {
                    (fewest, progressed) = (*open, Instant::now());
                }
                (*open == 0, MIN_POLL_PAUSE.max(*pause))
            }
            Err(failure) => (failure.kind != FailureKind::Unavailable, POLL_INTERVAL),
        };
        if is_over || progressed.elapsed() >= timeout && !is_new_failure {
            return seen.map(|(.., seen)| seen);
        }
        sleep(pause).await;
    }
}

/// Runs a single store read, and retries it once if the store is unavailable.
pub(super) async fn read<T>(read: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    until(Duration::ZERO, async || Ok((0, read().await?))).await
}

/// Waits until the operator presses Ctrl-C.
pub(super) async fn interrupted() {
    if ctrl_c().await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Runs `waiting` to completion, or fails with "interrupted" if the operator presses Ctrl-C first.
pub(super) async fn interruptible<T>(
    waiting: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    tokio::select! {
        result = waiting => result,
        () = interrupted() => Err(Error::Refused("interrupted".to_owned())),
    }
}

/// Runs `work` to completion, and then fails with "interrupted" if the operator has pressed Ctrl-C
/// meanwhile.
pub(super) async fn completing(work: impl Future<Output = ()>) -> Result<(), Error> {
    let mut work = pin!(work);
    let result = interruptible(work.as_mut().map(Ok)).await;
    if result.is_err() {
        work.await;
    }
    result
}

impl<S: Admin> Operator<'_, S> {
    /// Reads the current state of `groups`.
    pub(super) async fn views(&self, groups: &[Arc<Group>]) -> Result<Vec<GroupView>, Failure> {
        self.views_when(groups, None, Duration::ZERO, |_| 0).await
    }

    /// Polls the state of `groups` until nothing is pending, and returns the last state. `open`
    /// counts the pending items in a state. Gives up if that count has not decreased for `timeout`.
    ///
    /// `known` is a state that the caller has just read. It replaces the first poll.
    pub(super) async fn views_when(
        &self,
        groups: &[Arc<Group>],
        mut known: Option<Vec<GroupView>>,
        timeout: Duration,
        open: impl Fn(&[GroupView]) -> usize,
    ) -> Result<Vec<GroupView>, Failure> {
        until(timeout, async || {
            let views = self.known_or_read(groups, known.take()).await?;
            Ok((open(&views), views))
        })
        .await
    }

    /// Returns the `known` state of `groups` if there is one, and otherwise reads their state.
    pub(super) async fn known_or_read(
        &self,
        groups: &[Arc<Group>],
        known: Option<Vec<GroupView>>,
    ) -> Result<Vec<GroupView>, Failure> {
        match known {
            Some(views) => Ok(views),
            None => Ok(self.inspector.read_views(groups).await?.0),
        }
    }

    /// Polls the groups in `open`, and drops each one as soon as `is_open` returns false for it.
    /// Returns the groups that remain after no progress was made for `timeout`.
    ///
    /// Only reads of groups that turn out to be pending cause a pause. So once the daemons have
    /// finished, the remaining groups are read at full speed.
    pub(super) async fn settle<T: AsRef<str>>(
        &self,
        timeout: Duration,
        mut open: Vec<T>,
        mut is_open: impl FnMut(&mut T, &GroupState) -> bool,
    ) -> Result<Vec<T>, Failure> {
        let poll = async || {
            let (mut pending, mut pause) = (0, Duration::ZERO);
            while pending < open.len() {
                if !pause.is_zero() {
                    sleep(pause).await;
                }
                let (began, next) = (
                    Instant::now(),
                    pending..open.len().min(pending + GROUPS_PER_READ),
                );
                let groups = Vec::from_iter(open[next.clone()].iter().map(T::as_ref));
                let mut states = self.inspector.states(&groups).await?.into_iter();
                let is_done = |one: &mut T| states.next().is_some_and(|now| !is_open(one, &now));
                let left = next.len() - open.extract_if(next.clone(), is_done).count();
                pause = (began.elapsed() * PAUSE_FACTOR).mul_f64(left as f64 / next.len() as f64);
                pending += left;
            }
            Ok((pending, pause, ()))
        };
        repeat(timeout, poll).await.map(|()| open)
    }
}
