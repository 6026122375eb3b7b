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

use crate::config::HookKind;
use crate::status::Role;
use crate::status::change::Cause;
use crate::status::hook_report::HookFailure;

/// The metric counters that a group's election driver updates.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Counters {
    /// Changes of the role, by the new role and the cause.
    pub transitions: BTreeMap<(Role, Cause), u64>,
    /// Failed requests to the store, by kind of failure.
    pub errors: Errors,
    /// How often another client has overwritten the trigger key while this host led.
    pub overwrites: u64,
    /// The latency of the reads that confirm that this leader still holds the lock.
    pub confirms: Histogram,
    /// The latency of session renewals.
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

/// A claim by another machine, over ARP or NDP, to a VIP that this host holds.
#[derive(Clone, Debug)]
pub struct Conflict {
    /// The virtual IP.
    pub address: IpAddr,
    /// The MAC address of the other machine.
    pub mac: String,
    /// When the claim was received, in wall-clock time.
    pub at: SystemTime,
    /// When the claim was received, on the monotonic clock that the elections use.
    pub received_at: Timestamp,
}

/// Counters and state that are updated by the task that manages a group's VIPs, and read by other
/// tasks.
#[derive(Debug, Default)]
pub struct AddressCounters {
    /// Rounds of gratuitous ARP, or of unsolicited neighbour advertisements.
    pub announcements: AtomicU64,
    /// How many operations on the VIPs the kernel has refused.
    pub failures: AtomicU64,
    /// How often another machine has claimed one of the VIPs.
    pub conflicts: AtomicU64,
    /// The latest claim to a VIP by another machine.
    pub last_conflict: Mutex<Option<Conflict>>,
    /// How many client connections were in the latest list that this host sent to the other hosts.
    pub clients_listed: AtomicU64,
    /// How many clients of the VIP's previous holder were notified that their connection is gone.
    pub clients_reset: AtomicU64,
    /// How many clients of the VIP's previous holder were not notified, because that failed or
    /// there were too many.
    pub clients_left: AtomicU64,
    /// How many connections were closed on this host because another host took over the VIP.
    pub connections_ended: AtomicU64,
    /// For each VIP that a hosting provider routes: `Ok` if the provider has confirmed the route to
    /// this host, otherwise the error.
    pub(crate) routes: Mutex<BTreeMap<IpAddr, Result<(), String>>>,
    /// The kernel operation on a VIP that is currently in progress.
    pub(crate) step: Mutex<Option<Step>>,
    /// Notifies the hook task that a VIP has been added.
    pub(crate) added: Notify,
    /// For each VIP with a route that could not be added, a sentence that describes one such route.
    pub(crate) refused_routes: Mutex<BTreeMap<IpAddr, String>>,
    /// For each of our VIPs that another program has also added on this host, the prefix length of
    /// that copy.
    pub(crate) copies: Mutex<BTreeMap<IpAddr, u8>>,
}

impl AddressCounters {
    /// Adds the monotonic counters of `other` to these. `clients_listed` is a gauge, and is not
    /// added.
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

/// The results of a group's hooks, updated by the task that runs them.
#[derive(Debug, Default)]
pub struct HookRuns {
    /// The number of runs, by the hook's option and by whether they succeeded.
    counts: Mutex<BTreeMap<(&'static str, bool), u64>>,
    /// The hooks that are still running or whose last run failed, by option name.
    pub(crate) unfinished: Mutex<BTreeMap<&'static str, Unfinished>>,
    /// The last failures of `before-leader` and `before-standby`, by option name. A later success
    /// does not clear them.
    pub(crate) last_failures: Mutex<BTreeMap<&'static str, HookFailure>>,
}

#[derive(Clone, Debug)]
pub(crate) enum Unfinished {
    Running,
    Failed { command: String, at: SystemTime },
}

impl HookRuns {
    /// Records that a hook has ended, and whether it succeeded.
    pub fn count(&self, hook: HookKind, done: bool) {
        self.count_option(hook.hook(), done);
    }

    /// Returns how many runs of `hook` have succeeded (if `done`) or failed.
    pub fn counted(&self, hook: HookKind, done: bool) -> u64 {
        self.get(hook.hook(), done)
    }

    /// Like [`Self::count`], for the hook that `option` sets.
    pub(crate) fn count_option(&self, option: &'static str, done: bool) {
        *lock(&self.counts).entry((option, done)).or_default() += 1;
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

/// The upper bounds of the latency histograms' buckets, in seconds. They range from the response
/// time of a local server to the longest request timeout.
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

    /// Returns the cumulative count for each bucket, followed by the total count.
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
    /// A consistent read that confirms who holds the lock.
    Confirmation,
    /// A renewal of the session.
    Renewal,
}

impl Timed {
    /// Returns which kind of timed request this is; `None` for most requests, which are not timed.
    pub(crate) fn of(call: &Call) -> Option<Self> {
        let confirmation = matches!(call, Call::Read).then_some(Self::Confirmation);
        confirmation.or(matches!(call, Call::RenewSession(_)).then_some(Self::Renewal))
    }
}

/// Counts failed requests by the kind of failure.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Errors([u64; NAMES.len()]);

/// The metric label of each kind of failure, in the order of the counters in `Errors`.
const NAMES: [&str; 6] = [
    "check_critical",
    "check_missing",
    "denied",
    "refused",
    "session_gone",
    "unavailable",
];

impl Errors {
    /// Counts a failed request, unless the failure only means that another host won a race.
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

    /// Returns the metric label and the count of each kind of failure.
    pub fn named(&self) -> impl Iterator<Item = (&'static str, u64)> + '_ {
        NAMES.into_iter().zip(self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histogram_counts_duration_in_smallest_matching_bucket() {
        let mut histogram = Histogram::default();
        for micros in [1, 1_000, 1_001, 2_500_000, 2_500_001] {
            histogram.observe(Duration::from_micros(micros));
        }
        let counts: Vec<_> = histogram.cumulative().collect();
        assert_eq!(counts, [2, 3, 3, 3, 3, 3, 3, 3, 3, 3, 4, 5]);
        assert_eq!(histogram.sum(), Duration::from_micros(5_002_003));
    }
}
