//! Applier: limits how many groups add their VIPs at once, so that refreshes of existing VIPs are
//! not starved.
//!
//! Linux scans all addresses of an interface for each one added, which takes milliseconds when
//! there are thousands. If thousands of tasks did that back to back, no VIP's lifetime would be
//! refreshed for seconds. VIPs would expire and need adding again, in an endless cycle. So only a
//! few tasks may add VIPs before all other ready tasks have run. On an otherwise idle thread, the
//! wait is short.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How many groups may add their VIPs before other ready tasks get to run.
pub const MAX_CONCURRENT: usize = 32;

/// The semaphore that limits concurrent VIP additions across all groups. Clones share it.
#[derive(Clone, Debug)]
pub struct AddPermits(Arc<Semaphore>);

impl Default for AddPermits {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(MAX_CONCURRENT)))
    }
}

/// One group's permit to add VIPs, or its place in the queue for one.
pub(super) struct AddPermit {
    permits: AddPermits,
    state: State,
    /// Whether the current reconciliation pass has requested the permit.
    is_wanted: bool,
}

enum State {
    Idle,
    /// The group is queued for a permit. The stored future keeps its place while the task does
    /// other work.
    Awaited(BoxFuture<'static, Option<OwnedSemaphorePermit>>),
    /// The group may add VIPs until the end of the current reconciliation pass.
    Taken,
}

impl State {
    /// Lets this group start adding its VIPs, and releases `permit` for the next group.
    ///
    /// The release happens in a new task, so that tasks that are already runnable go before the
    /// next group. Holding the permit until the VIPs are added would stall other groups, since
    /// adding may wait a long time for nftables or a probe.
    fn taken(permit: Option<OwnedSemaphorePermit>) -> Self {
        tokio::spawn(async move { drop(permit) });
        Self::Taken
    }
}

impl AddPermit {
    pub(super) const fn new(permits: AddPermits) -> Self {
        Self {
            permits,
            state: State::Idle,
            is_wanted: false,
        }
    }

    /// Returns whether the group may add its VIPs now. If not, it joins the queue for a permit.
    pub(super) fn take(&mut self) -> bool {
        self.is_wanted = true;
        if let State::Idle = self.state {
            let permits = || Arc::clone(&self.permits.0);
            self.state = match permits().try_acquire_owned() {
                Ok(permit) => State::taken(Some(permit)),
                Err(_) => State::Awaited(permits().acquire_owned().map(Result::ok).boxed()),
            };
        }
        matches!(self.state, State::Taken)
    }

    /// Waits until the group gets its permit. Never returns if the group is not queued. Cancel
    /// safe.
    pub(super) async fn come(&mut self) {
        match &mut self.state {
            State::Awaited(permit) => self.state = State::taken(permit.await),
            State::Idle | State::Taken => std::future::pending().await,
        }
    }

    /// Gives up the permit after a reconciliation pass, or leaves the queue if no VIP needs adding.
    pub(super) fn end_pass(&mut self) {
        let is_wanted = std::mem::take(&mut self.is_wanted);
        if !is_wanted || matches!(self.state, State::Taken) {
            self.state = State::Idle;
        }
    }
}
