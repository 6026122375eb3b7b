//! Applier: the groups of a process take turns to add their addresses, so that those which are up stay up.
//!
//! Linux looks at all addresses of an interface for each one that is added, which takes milliseconds when there
//! are thousands. If thousands of tasks did that one after the other, no address would be prolonged for seconds.
//! Those that expired would have to be added again, and so on for ever. So only a few tasks add an address before
//! all other work that is due has been done. On a thread with nothing else to do, nobody waits for long.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How many groups add their addresses before other work goes on.
pub const AT_ONCE: usize = 32;

/// The turns of all groups of a process. Clones share them.
#[derive(Clone, Debug)]
pub struct AddPermits(Arc<Semaphore>);

impl Default for AddPermits {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(AT_ONCE)))
    }
}

/// The turn of one group.
pub(super) struct AddPermit {
    turns: AddPermits,
    state: State,
    /// Whether the current pass has asked for it.
    is_wanted: bool,
}

enum State {
    Idle,
    /// It keeps its place in the queue while the task does other things.
    Awaited(BoxFuture<'static, Option<OwnedSemaphorePermit>>),
    /// It lasts until the end of the pass.
    Taken,
}

impl State {
    /// Passes the permit on as soon as all tasks that are due have run, which is when a new task runs. The group
    /// itself may take much longer, if it waits for nftables or for its neighbours.
    fn taken(permit: Option<OwnedSemaphorePermit>) -> Self {
        tokio::spawn(async move { drop(permit) });
        Self::Taken
    }
}

impl AddPermit {
    pub(super) const fn new(turns: AddPermits) -> Self {
        Self {
            turns,
            state: State::Idle,
            is_wanted: false,
        }
    }

    /// Returns whether the group may add its addresses now. If not, it joins the queue.
    pub(super) fn take(&mut self) -> bool {
        self.is_wanted = true;
        if let State::Idle = self.state {
            let turns = || Arc::clone(&self.turns.0);
            self.state = match turns().try_acquire_owned() {
                Ok(permit) => State::taken(Some(permit)),
                Err(_) => State::Awaited(turns().acquire_owned().map(Result::ok).boxed()),
            };
        }
        matches!(self.state, State::Taken)
    }

    /// Waits until it is the group's turn; for ever if it is not in the queue. Cancel safe.
    pub(super) async fn come(&mut self) {
        match &mut self.state {
            State::Awaited(permit) => self.state = State::taken(permit.await),
            State::Idle | State::Taken => std::future::pending().await,
        }
    }

    /// Ends the turn after a pass, or leaves the queue if there is nothing to add any more.
    pub(super) fn end_pass(&mut self) {
        let is_wanted = std::mem::take(&mut self.is_wanted);
        if !is_wanted || matches!(self.state, State::Taken) {
            self.state = State::Idle;
        }
    }
}
