//! Driver: the one loop in which a command waits for the daemons. It reads, asks what is still open, and stops when nothing
//! is, or when that has not become less for a while.

use std::sync::Arc;
use std::time::Duration;

use tokio::signal::ctrl_c;
use tokio::time::{Instant, sleep};
use vip_core::election::call::{Failure, FailureKind};
use vip_store::admin::{Admin, GroupState};

use super::group::view::GroupView;
use super::{Error, Operator, PACE};
use crate::config::Group;

/// How long a daemon may take to follow a request, and the next leader to show itself.
pub(super) const LIMIT: Duration = Duration::from_secs(15);

/// How long a host may take to become a candidate or a voter. After a handover that takes half a second, and after a restart
/// as long as Consul's lock-delay, which holds for the candidate's entry, too.
pub(super) const UNTIL_READY: Duration = Duration::from_secs(5);

/// The shortest pause between two reads. The time of a handover is measured as finely.
const LEAST_PAUSE: Duration = Duration::from_millis(20);

/// How many times as long as a read the pause after it is. The groups are handed over through the same store, and leaders
/// to which it answers late give up.
const SHARE: u32 = 4;

/// Returns the last result of `look`, which also counts what is open. The store may be electing a leader of its own, so a
/// read without an answer is repeated: once even if the `patience` is used up.
pub(super) async fn until<T>(
    patience: Duration,
    mut look: impl AsyncFnMut() -> Result<(usize, T), Failure>,
) -> Result<T, Failure> {
    let (mut fewest, mut progressed, mut has_failed) = (usize::MAX, Instant::now(), false);
    loop {
        let began = Instant::now();
        let seen = look().await;
        let is_new_failure = !std::mem::replace(&mut has_failed, seen.is_err()) && has_failed;
        let (is_over, pause) = match &seen {
            Ok((open, _)) => {
                if *open < fewest {
                    (fewest, progressed) = (*open, Instant::now());
                }
                (*open == 0, LEAST_PAUSE.max(began.elapsed() * SHARE))
            }
            Err(failure) => (failure.kind != FailureKind::Unavailable, PACE),
        };
        if is_over || progressed.elapsed() >= patience && !is_new_failure {
            return seen.map(|(_, seen)| seen);
        }
        sleep(pause).await;
    }
}

/// Reads something that nobody has to wait for, and does so again if the store does not answer.
pub(super) async fn read<T>(read: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    until(Duration::ZERO, async || Ok((0, read().await?))).await
}

/// Waits until the operator presses Ctrl-C.
pub(super) async fn interrupted() {
    if ctrl_c().await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Waits for something, unless that happens first.
pub(super) async fn interruptible<T>(
    waiting: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    tokio::select! {
        result = waiting => result,
        () = interrupted() => Err(Error::Refused("interrupted".to_owned())),
    }
}

impl<S: Admin> Operator<'_, S> {
    /// Returns everything about these groups.
    pub(super) async fn views(&self, groups: &[Arc<Group>]) -> Result<Vec<GroupView>, Failure> {
        self.views_when(groups, Duration::ZERO, |_| 0).await
    }

    /// Does the same once `open` counts nothing.
    pub(super) async fn views_when(
        &self,
        groups: &[Arc<Group>],
        patience: Duration,
        open: impl Fn(&[GroupView]) -> usize,
    ) -> Result<Vec<GroupView>, Failure> {
        until(patience, async || {
            let (views, _) = self.inspector.look_at_all(groups).await?;
            Ok((open(&views), views))
        })
        .await
    }

    /// Reads the lock and the entries of each group in `open`, until `is_open` lets go of it. Returns those that are left.
    pub(super) async fn settle<T: AsRef<str>>(
        &self,
        patience: Duration,
        mut open: Vec<T>,
        mut is_open: impl FnMut(&mut T, &GroupState) -> bool,
    ) -> Result<Vec<T>, Failure> {
        let look = async || {
            if !open.is_empty() {
                let groups = Vec::from_iter(open.iter().map(T::as_ref));
                let mut states = self.inspector.states(&groups).await?.into_iter();
                open.retain_mut(|one| states.next().is_none_or(|now| is_open(one, &now)));
            }
            Ok((open.len(), ()))
        };
        until(patience, look).await.map(|()| open)
    }
}
