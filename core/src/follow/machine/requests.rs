//! Pure: schedules a follower's requests, and tracks which reads in flight may return stale data.
//! Only that tracking matters for safety; the timing does not.

use alloc::collections::BTreeSet;
use core::time::Duration;

use super::wait::Read;
use crate::election::time::Timestamp;
use crate::follow::params::{FollowerParams, Source};

/// The interval at which a request for a handover is repeated. Also the shortest interval between
/// two reads.
pub(super) const REPEAT: Duration = Duration::from_millis(20);

/// Returns whether the `number`th read of Patroni's leader key should be consistent, counting from
/// when the peers began to keep the lease alive instead of the store.
///
/// The 1st, the 4th and every 16th read are consistent. The rest are cheaper stale reads, which are
/// enough to detect a new leader.
const fn is_spare_confirmation(number: u32) -> bool {
    matches!(number, 1 | 4) || number.is_multiple_of(16)
}

#[derive(Debug, Default)]
pub(super) struct Requests {
    last_read: Option<Timestamp>,
    open_reads: u32,
    /// The send times of the stale (non-linearizable) reads that are in flight.
    pub(super) stale_reads: BTreeSet<Timestamp>,
    was_stale_read: bool,
    /// The duration of the last measured read.
    pub(super) took: Duration,
    /// The number of consecutive store reads sent while the peers, rather than the store, were
    /// keeping the lease alive.
    spare_reads: u32,
    is_hurried: bool,
    pub(super) patroni: Single,
    pub(super) network: Single,
}

/// The schedule for one kind of request.
#[derive(Clone, Copy)]
pub(super) struct RequestSchedule {
    pub(super) from: Timestamp,
    pub(super) every: Duration,
    /// A time at which to send one extra request. A new leader must wait before adding the VIP and
    /// then check once more; this schedules that check without delay.
    pub(super) also_at: Option<Timestamp>,
}

/// The minimum rate and consistency of reads that the current lease or wait requires.
#[derive(Clone, Copy)]
pub(super) struct Need {
    pub(super) every: Duration,
    /// Whether the next read must be consistent, because its result may start or extend a lease.
    pub(super) confirmation: bool,
    /// Until when no consistent read is needed, because the lease is being extended by the other
    /// members instead: they deny leading, or have promised not to take the VIP.
    pub(super) spared_until: Option<Timestamp>,
}

impl RequestSchedule {
    fn after(self, last: Option<Timestamp>) -> Timestamp {
        let next = last.map(|last| {
            let extra = self.also_at.filter(|at| *at > last);
            extra.map_or(last + self.every, |at| at.min(last + self.every))
        });
        self.from.max(next.unwrap_or_default())
    }
}

/// Tracks a kind of request of which at most one may be in flight.
#[derive(Debug, Default)]
pub(super) struct Single {
    last: Option<Timestamp>,
    pub(super) is_open: bool,
}

impl Single {
    pub(super) fn due_at(&self, schedule: Option<RequestSchedule>) -> Option<Timestamp> {
        Some(schedule.filter(|_| !self.is_open)?.after(self.last))
    }

    pub(super) const fn send(&mut self, now: Timestamp) {
        (self.last, self.is_open) = (Some(now), true);
    }
}

impl Requests {
    /// Schedules a consistent read as soon as possible.
    pub(super) const fn hurry(&mut self) {
        self.is_hurried = true;
    }

    pub(super) fn send_read(&mut self, now: Timestamp, need: Need) {
        let is_spared = need.spared_until.is_some_and(|until| now < until);
        self.spare_reads = if is_spared {
            self.spare_reads.wrapping_add(1)
        } else {
            0
        };
        self.was_stale_read =
            !self.is_hurried && (!need.confirmation || !is_spare_confirmation(self.spare_reads));
        self.stale_reads.extend(self.was_stale_read.then_some(now));
        (self.last_read, self.is_hurried) = (Some(now), false);
        self.open_reads += 1;
    }

    pub(super) fn read_ended(&mut self, sent: Timestamp, took: Option<Duration>) -> Read {
        self.open_reads = self.open_reads.saturating_sub(1);
        self.took = took.unwrap_or(self.took);
        let was_confirmation = !self.stale_reads.remove(&sent);
        Read {
            sent,
            is_confirmation: was_confirmation,
        }
    }

    /// Returns when the next read is due, or `None` if too many reads are in flight. A slow store
    /// is read less often, because on etcd each consistent read is a write to every member's disk.
    pub(super) fn read_at(
        &self,
        params: &FollowerParams,
        schedule: RequestSchedule,
        need: Need,
    ) -> Option<Timestamp> {
        let slow = match params.source {
            Source::Key => (self.took * 2).min(need.every),
            Source::Patroni => Duration::ZERO,
        };
        let (every, spared_until) = match self.is_hurried {
            true => (REPEAT.max(slow / 4), None),
            false => (schedule.every.max(slow), need.spared_until),
        };
        let spared = spared_until.zip(self.last_read);
        let pause = params.standby_read_interval(false);
        let from = spared.map_or(schedule.from, |(until, last)| until.min(last + pause));
        let schedule = RequestSchedule {
            from: from.max(schedule.from),
            every,
            // A new leader needs one consistent read at or after `also_at` before it adds the VIP.
            // A stale read does not count, so keep the extra read scheduled after it.
            also_at: match self.last_read.filter(|_| self.was_stale_read) {
                Some(stale_read_at) => schedule
                    .also_at
                    .map(|at| at.max(stale_read_at + Duration::from_millis(1))),
                None => schedule.also_at,
            },
        };
        (self.open_reads < params.open_reads()).then(|| schedule.after(self.last_read))
    }
}
