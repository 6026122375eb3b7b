//! Pure: the counters of a group since the start of the process.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use tokio::sync::Notify;
use vip_base::lock::lock;
use vip_core::election::call::{Call, FailureKind};
use vip_core::election::time::Timestamp;
use vip_core::vip::reconcile::Step;

use crate::config::{HookKind, Hooks};
use crate::status::Role;
use crate::status::change::Cause;

/// The counters that the driver updates.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Counters {
    /// Changes of the role, by the new role and the cause.
    pub transitions: BTreeMap<(Role, Cause), u64>,
    /// Requests to Consul that failed.
    pub errors: Errors,
    /// How often somebody has written over the trigger key of this leader.
    pub overwrites: u64,
    /// How long it took to prove that we hold the lock, while leading.
    pub confirms: Histogram,
    /// How long it took to renew the session.
    pub renewals: Histogram,
}

impl Counters {
    pub(super) fn add(&mut self, other: &Self) {
        for (transition, count) in &other.transitions {
            *self.transitions.entry(*transition).or_default() += count;
        }
        self.errors.add(&other.errors);
        self.overwrites += other.overwrites;
        self.confirms.add(&other.confirms);
        self.renewals.add(&other.renewals);
    }
}

/// Another machine that has said that it has an address of ours.
#[derive(Clone, Debug)]
pub struct Conflict {
    /// The virtual IP.
    pub address: IpAddr,
    /// The MAC address of that machine.
    pub mac: String,
    /// When it was heard, by the clock of the host.
    pub at: SystemTime,
    /// The same by the clock of the elections.
    pub heard: Timestamp,
}

/// Counters that the VIP task updates and other tasks read.
#[derive(Debug, Default)]
pub struct AddressCounters {
    /// Rounds of gratuitous ARP, or of unsolicited neighbour advertisements.
    pub announcements: AtomicU64,
    /// Changes that the kernel refused.
    pub failures: AtomicU64,
    /// How often another machine said that it has the address.
    pub conflicts: AtomicU64,
    /// The latest of these.
    pub last_conflict: Mutex<Option<Conflict>>,
    /// How many client connections were in the latest list that this host sent to the other hosts.
    pub clients_listed: AtomicU64,
    /// Clients of the previous holder that were told that their connection is gone.
    pub clients_reset: AtomicU64,
    /// Clients that were not told, because it failed or because there are too many.
    pub clients_left: AtomicU64,
    /// Connections that were closed on this host because another host has the address.
    pub connections_ended: AtomicU64,
    /// For each address that a provider routes: whether that has said that it comes here, or why not.
    pub(crate) routes: Mutex<BTreeMap<IpAddr, Result<(), String>>>,
    /// The step that the VIP task is taking.
    pub(crate) step: Mutex<Option<Step>>,
    /// Tells the hooks that an address has been added.
    pub(crate) added: Notify,
    /// For each address, one of its routes that is missing, as a sentence.
    pub(crate) refused_routes: Mutex<BTreeMap<IpAddr, String>>,
    /// The prefix length of each copy that somebody else has added beside an address of ours.
    pub(crate) copies: Mutex<BTreeMap<IpAddr, u8>>,
}

impl AddressCounters {
    /// Adds everything that only grows. `clients_listed` is no such number.
    pub(super) fn add(&self, other: &Self) {
        for (sum, count) in self.growing().into_iter().zip(other.growing()) {
            sum.fetch_add(count.load(Ordering::Relaxed), Ordering::Relaxed);
        }
    }

    const fn growing(&self) -> [&AtomicU64; 6] {
        [
            &self.announcements,
            &self.failures,
            &self.conflicts,
            &self.clients_reset,
            &self.clients_left,
            &self.connections_ended,
        ]
    }
}

/// Counts how the hooks ended; the task that runs the hooks updates it.
#[derive(Debug, Default)]
pub struct HookRuns {
    /// The number of runs, by the hook's option and by whether they succeeded.
    counts: Mutex<BTreeMap<(&'static str, bool), u64>>,
    /// The hooks whose last run has not succeeded, by their option.
    pub(crate) unfinished: Mutex<BTreeMap<&'static str, Unfinished>>,
}

#[derive(Clone, Debug)]
pub(crate) enum Unfinished {
    Running,
    Failed { command: String, at: SystemTime },
}

impl HookRuns {
    /// Records that a hook has ended, and whether it succeeded.
    pub fn count(&self, hook: HookKind, done: bool) {
        *lock(&self.counts).entry((hook.hook(), done)).or_default() += 1;
    }

    /// Returns how often a hook has ended with this result.
    pub fn counted(&self, hook: HookKind, done: bool) -> u64 {
        self.get(hook.hook(), done)
    }

    pub(crate) fn count_address(&self, done: bool) {
        *lock(&self.counts)
            .entry((Hooks::ON_ADDRESS, done))
            .or_default() += 1;
    }

    pub(super) fn get(&self, option: &'static str, done: bool) -> u64 {
        *lock(&self.counts).get(&(option, done)).unwrap_or(&0)
    }

    pub(super) fn add(&self, other: &Self) {
        for (key, count) in &*lock(&other.counts) {
            *lock(&self.counts).entry(*key).or_default() += count;
        }
    }
}

/// The upper bounds of a histogram's buckets, in seconds. They range from the answer of a server on
/// the same host to the longest wait.
pub(crate) const BUCKETS: [f64; 11] = [
    0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
];

/// Counts durations in buckets.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Histogram {
    /// One counter for each of [`BUCKETS`], and one for longer durations.
    counts: [u64; BUCKETS.len() + 1],
    sum: Duration,
}

impl Histogram {
    /// Records a duration.
    pub(crate) fn observe(&mut self, took: Duration) {
        let seconds = took.as_secs_f64();
        let bucket = BUCKETS.iter().take_while(|bound| seconds > **bound).count();
        if let Some(count) = self.counts.get_mut(bucket) {
            *count += 1;
        }
        self.sum = self.sum.saturating_add(took);
    }

    fn add(&mut self, other: &Self) {
        for (sum, count) in self.counts.iter_mut().zip(other.counts) {
            *sum += count;
        }
        self.sum = self.sum.saturating_add(other.sum);
    }

    /// Returns the number of durations up to each bound, and finally the number of all.
    pub fn cumulative(&self) -> impl Iterator<Item = u64> + '_ {
        self.counts.iter().scan(0, |sum, count| {
            *sum += count;
            Some(*sum)
        })
    }

    /// Returns the sum of all durations.
    pub const fn sum(&self) -> Duration {
        self.sum
    }
}

/// The requests whose duration is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timed {
    /// A read that proves who holds the lock.
    Proof,
    /// A renewal of the session.
    Renewal,
}

impl Timed {
    /// Returns which kind of timed request this is; `None` for most requests, which are not timed.
    pub(crate) fn of(call: &Call) -> Option<Self> {
        let proof = matches!(call, Call::Read).then_some(Self::Proof);
        proof.or(matches!(call, Call::RenewSession(_)).then_some(Self::Renewal))
    }
}

/// Counts failed requests by the kind of failure.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Errors([u64; NAMES.len()]);

/// The names of the kinds in metrics, in the order of the counters.
const NAMES: [&str; 6] = [
    "check_critical",
    "check_missing",
    "denied",
    "refused",
    "session_gone",
    "unavailable",
];

impl Errors {
    /// Counts a failure, unless it is a normal answer that means that another host was faster.
    pub(crate) const fn count(&mut self, kind: FailureKind) {
        let [critical, missing, denied, refused, gone, unavailable] = &mut self.0;
        let count = match kind {
            FailureKind::CheckCritical | FailureKind::CheckPending => critical,
            FailureKind::CheckMissing | FailureKind::CheckRemoved => missing,
            FailureKind::Denied => denied,
            FailureKind::Refused => refused,
            FailureKind::SessionGone => gone,
            FailureKind::Unavailable => unavailable,
            FailureKind::Held | FailureKind::LockDelayed | FailureKind::Changed => return,
        };
        *count += 1;
    }

    fn add(&mut self, other: &Self) {
        for (sum, count) in self.0.iter_mut().zip(other.0) {
            *sum += count;
        }
    }

    /// Returns the name of every kind with its count.
    pub fn named(&self) -> impl Iterator<Item = (&'static str, u64)> + '_ {
        NAMES.into_iter().zip(self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_go_into_the_first_bucket_that_holds_them() {
        let mut histogram = Histogram::default();
        for micros in [1, 1_000, 1_001, 2_500_000, 2_500_001] {
            histogram.observe(Duration::from_micros(micros));
        }
        let counts: Vec<_> = histogram.cumulative().collect();
        assert_eq!(counts, [2, 3, 3, 3, 3, 3, 3, 3, 3, 3, 4, 5]);
        assert_eq!(histogram.sum(), Duration::from_micros(5_002_003));
    }
}
