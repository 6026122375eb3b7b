//! Applier: an async timer that serves any number of sleeps with one `timerfd`, by keeping it armed
//! for the earliest deadline.
//!
//! The pending sleeps are stored in a map that is sorted by deadline. A single task, spawned by
//! [`Timer::open`], waits for the `timerfd` and wakes the sleeps that are due. The task ends when
//! the last clone of the timer is dropped. A cancelled sleep is only removed from the map, so the
//! `timerfd` may fire without waking anything.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use nix::sys::time::TimeSpec;
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use tokio::io::unix::AsyncFd;
use tokio::task::AbortHandle;
use vip_core::election::time::Timestamp;

use super::now;
use crate::lock::lock;

/// A timer on `CLOCK_BOOTTIME`. Clones share the same `timerfd`.
#[derive(Clone, Debug)]
pub(super) struct Timer {
    shared: Arc<Shared>,
    _task: Arc<Task>,
}

#[derive(Debug)]
struct Shared {
    timer: AsyncFd<Descriptor>,
    waiting: Mutex<Waiting>,
}

/// The pending sleeps of a timer.
#[derive(Debug, Default)]
struct Waiting {
    /// The wakers, keyed by deadline and by a unique ID that distinguishes sleeps with the same
    /// deadline.
    wakers: BTreeMap<(Timestamp, u64), Waker>,
    /// The number of sleeps registered so far, used to assign their IDs.
    count: u64,
    /// The deadline for which the `timerfd` is armed; `None` if it is not armed.
    set_to: Option<Timestamp>,
}

impl Timer {
    /// Opens the timer, and spawns its task on the current runtime.
    pub(super) fn open() -> io::Result<Self> {
        let flags = TimerFlags::TFD_NONBLOCK | TimerFlags::TFD_CLOEXEC;
        let timer = TimerFd::new(ClockId::CLOCK_BOOTTIME, flags)?;
        #[expect(
            deprecated,
            reason = "the replacement is unsafe because a type may lie about its descriptor; \
                      `Descriptor` owns the one it names"
        )]
        let timer = AsyncFd::new(Descriptor(timer))?;
        let shared = Arc::new(Shared {
            timer,
            waiting: Mutex::default(),
        });
        let task = tokio::spawn(Arc::clone(&shared).run()).abort_handle();
        Ok(Self {
            shared,
            _task: Arc::new(Task(task)),
        })
    }

    /// Waits until `at`.
    pub(super) fn until(&self, at: Timestamp) -> impl Future<Output = ()> + Send + '_ {
        Until {
            shared: &self.shared,
            at,
            number: None,
        }
    }
}

impl Shared {
    async fn run(self: Arc<Self>) {
        // Waiting for the descriptor cannot fail while it is open.
        while let Ok(mut fired) = self.timer.readable().await {
            fired.clear_ready();
            self.wake();
        }
    }

    fn wake(&self) {
        let mut waiting = self.waiting();
        waiting.set_to = None;
        let later = waiting.wakers.split_off(&(now(), u64::MAX));
        let due = std::mem::replace(&mut waiting.wakers, later);
        self.set(&mut waiting);
        drop(waiting);
        due.into_values().for_each(Waker::wake);
    }

    /// Arms the `timerfd` for the earliest deadline, and returns `false` if that fails. The
    /// `timerfd` never has to be read, because arming it clears the previous expiration.
    fn set(&self, waiting: &mut Waiting) -> bool {
        let first = waiting.wakers.first_key_value();
        let Some(first) = first.map(|((at, _), _)| *at) else {
            return true;
        };
        if waiting.set_to.is_some_and(|set_to| set_to <= first) {
            return true;
        }
        let Descriptor(timer) = self.timer.get_ref();
        let at = Expiration::OneShot(TimeSpec::from_duration(first.since_boot()));
        let set = timer.set(at, TimerSetTimeFlags::TFD_TIMER_ABSTIME).is_ok();
        waiting.set_to = set.then_some(first);
        set
    }

    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        lock(&self.waiting)
    }
}

/// The future of one sleep, which completes at the deadline `at`.
struct Until<'a> {
    shared: &'a Shared,
    at: Timestamp,
    /// This sleep's ID in the map of wakers; `None` until it is first registered.
    number: Option<u64>,
}

impl Future for Until<'_> {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.at <= now() {
            return Poll::Ready(());
        }
        let shared = self.shared;
        let mut waiting = shared.waiting();
        let number = *self.number.get_or_insert_with(|| {
            waiting.count += 1;
            waiting.count
        });
        waiting
            .wakers
            .insert((self.at, number), context.waker().clone());
        if shared.set(&mut waiting) {
            Poll::Pending
        } else {
            // The timer could not be armed, so complete early. Callers check the clock after
            // waking, and sleep again.
            Poll::Ready(())
        }
    }
}

impl Drop for Until<'_> {
    fn drop(&mut self) {
        if let Some(number) = self.number {
            self.shared.waiting().wakers.remove(&(self.at, number));
        }
    }
}

/// The timer's task, which is aborted when this value is dropped.
#[derive(Debug)]
struct Task(AbortHandle);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[derive(Debug)]
struct Descriptor(TimerFd);

impl AsRawFd for Descriptor {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_fd().as_raw_fd()
    }
}

#[cfg(test)]
mod tests;
