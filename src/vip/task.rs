//! Applier: makes a group's VIPs in the kernel match the election's desired state
//! (`DesiredVipState`).
//!
//! `daemon` spawns one task per group, for all of its VIPs. When the election's driver closes the
//! channel of desired states, the task removes the VIPs and ends. It also ends if the kernel can no
//! longer be read, after which the group restarts.
//!
//! Aborting the task at any point is safe: the VIPs expire in the kernel, and their nftables rules
//! stay in place for the next task.

use std::future::Future;
use std::net::IpAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::select_all;
use tokio::sync::{Notify, watch};
use vip_base::clock::Clock;
use vip_base::lock::lock;
use vip_core::election::target::{DesiredVipState, VipReport, VipTarget};
use vip_core::election::time::Timestamp;
use vip_core::vip::aggregate::VipReports;
use vip_core::vip::announce::Announcing;
use vip_core::vip::other_machines::{OtherMachines, leads};
use vip_core::vip::reconcile::{Next, Observed, OwnAddress, Reconciler, Step};

use crate::status::counters::AddressCounters;
use crate::vip::add_permits::{AddPermit, AddPermits};
use crate::vip::change_log::ChangeLog;
use crate::vip::duplicates::DuplicateWatch;

/// The maximum number of consecutive reads and changes for one VIP. This bounds the work if the
/// kernel never reaches the desired state.
const STEPS_PER_PASS: usize = 32;

/// The retry delay after a failed read of the kernel's state.
const READ_RETRY_PAUSE: Duration = Duration::from_millis(100);

/// How many consecutive reads of the kernel's state may fail before the group restarts.
const MAX_FAILED_READS: u32 = 50;

/// The maximum number of attempts to remove the VIPs at shutdown. It only bounds the loop: a
/// stopping process exits sooner than this many attempts take.
const LAST_PASSES: u32 = 100;

/// Access to the kernel for one virtual IP on one interface.
pub trait Kernel: Send {
    /// Reads the state of the interface and of the VIP.
    fn observe(&mut self) -> impl Future<Output = Result<Observed, String>> + Send;

    /// Returns whether the VIP's interface also had a regular (non-VIP) address of the same IP
    /// version, at the last [`observe`](Self::observe).
    ///
    /// The result includes the option `carrier-delay`, because a leader tolerates the loss of that
    /// address for at least that long.
    fn own_address(&self) -> OwnAddress;

    /// Performs one step, such as adding or removing the VIP, and returns its result.
    fn apply(&mut self, step: Step) -> impl Future<Output = Result<(), String>> + Send;

    /// Waits until something may have changed. Cancel safe.
    fn changed(&mut self) -> impl Future<Output = ()> + Send;
}

/// The channels between a group's driver and its VIP task, as the task sees them.
#[derive(Debug)]
pub struct Link {
    /// The desired state of the VIPs, from the election's state machine.
    pub desired_rx: watch::Receiver<DesiredVipState>,
    /// The actual state of the VIPs, as read from the kernel.
    pub reports: watch::Sender<Option<VipReport>>,
    /// The counters for the group's VIPs.
    pub counters: Arc<AddressCounters>,
}

/// Tracks the VIPs that a leader must not add, because another machine has them, or because the
/// store records that an operator has removed them from the group.
#[derive(Default)]
pub struct LeftOut {
    pub(crate) others: Arc<Mutex<OtherMachines>>,
    pub(crate) withheld_changed: Arc<Notify>,
    pub(crate) duplicates: Option<Box<DuplicateWatch>>,
}

/// Runs a group's VIP task until its driver exits. `kernels` has one entry per VIP.
///
/// VIPs that [`LeftOut`] reports as in use by other machines are not added.
pub async fn run<K: Kernel, C: Clock>(
    group: &str,
    kernels: Vec<(IpAddr, Announcing, K)>,
    permits: AddPermits,
    mut clock: C,
    mut link: Link,
    LeftOut {
        others,
        withheld_changed,
        duplicates,
    }: LeftOut,
) {
    let hands = kernels
        .into_iter()
        .map(|(address, announcing, kernel)| ManagedAddress {
            kernel,
            reconciler: Reconciler::new(announcing),
            journal: ChangeLog::of(group, address),
            failed_reads: 0,
            version: 0,
        });
    let hands: Vec<_> = hands.collect();
    let mut task = Task {
        reports: VipReports::new(hands.len()),
        addresses: hands,
        permit: AddPermit::new(permits),
        others,
        duplicates,
    };
    while task
        .addresses
        .iter()
        .all(|managed| managed.failed_reads < MAX_FAILED_READS)
    {
        link.desired_rx.mark_unchanged();
        // Read the desired state afresh for each step, since a step may block for longer than a
        // lease.
        let desired = || *link.desired_rx.borrow();
        // Boxed to keep the task's future small, because most of the time it only waits.
        let wake_at = Box::pin(task.pass(&clock, &link, &desired)).await;
        let sleep = async {
            match wake_at {
                Some(at) => clock.sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            changed = link.desired_rx.changed() => if changed.is_err() { break },
            () = changed(&mut task.addresses) => {}
            () = task.permit.come() => {}
            () = withheld_changed.notified() => {}
            Some(replies) = async { task.duplicates.as_mut()?.replies().await } => {
                task.duplicates.iter().for_each(|watch| watch.record(&replies, &task.reports));
            }
            () = sleep => {}
        }
    }
    let version = link.desired_rx.borrow().version + 1;
    let target = VipTarget::Absent;
    let desired = || DesiredVipState { version, target };
    for _ in 0..LAST_PASSES {
        let wake_at = Box::pin(task.pass(&clock, &link, &desired)).await;
        let off = |report: &VipReport| report.version == version && !report.held;
        if link.reports.borrow().as_ref().is_some_and(off) {
            return;
        }
        clock
            .sleep_until(wake_at.unwrap_or_else(|| clock.now() + READ_RETRY_PAUSE))
            .await;
    }
}

/// A callback that returns the latest desired state of the VIPs.
type Newest<'a> = &'a (dyn Fn() -> DesiredVipState + Sync);

struct Task<K> {
    addresses: Vec<ManagedAddress<K>>,
    reports: VipReports,
    permit: AddPermit,
    others: Arc<Mutex<OtherMachines>>,
    duplicates: Option<Box<DuplicateWatch>>,
}

impl<K: Kernel> Task<K> {
    /// Reconciles all VIPs with the desired state, and publishes a report. Returns when to run
    /// again.
    async fn pass<C: Clock>(
        &mut self,
        clock: &C,
        link: &Link,
        desired: Newest<'_>,
    ) -> Option<Timestamp> {
        for managed in &mut self.addresses {
            managed.reconciler.begin();
        }
        if let Some(duplicates) = &mut self.duplicates {
            duplicates.follow(leads(&desired()));
        }
        let before = self.reports.is_blocked();
        let mut wake_at = self.round(clock, link, desired).await;
        // If one VIP cannot be added, for example because its interface is down, that can change
        // the desired state of the group's other VIPs. Some of them were already processed, so
        // process all of them again.
        if before || self.reports.is_blocked() {
            wake_at = self.round(clock, link, desired).await;
        }
        self.permit.end_pass();
        lock(&self.others).record_reports(&self.reports);
        let report = lock(&self.others).report(&desired(), &self.reports);
        if let Some(report) = report {
            link.reports.send_if_modified(|last| {
                let modified = last.as_ref() != Some(&report);
                *last = Some(report);
                modified
            });
        }
        wake_at
    }

    /// Reconciles each VIP in turn. Returns the earliest time at which one needs attention again.
    async fn round<C: Clock>(
        &mut self,
        clock: &C,
        link: &Link,
        desired: Newest<'_>,
    ) -> Option<Timestamp> {
        let mut wake_at: Option<Timestamp> = None;
        for number in 0..self.addresses.len() {
            let own = || {
                let desired = desired();
                lock(&self.others).desired_state_for(number, &desired, &self.reports)
            };
            let (report, at) = self.addresses[number]
                .pass(clock, link, &own, &mut self.permit)
                .await;
            if let Some(report) = report {
                self.reports.set(number, report);
            }
            wake_at = [wake_at, at].into_iter().flatten().min();
        }
        wake_at
    }
}

/// Waits until any of the VIPs or their interfaces may have changed. Cancel safe.
async fn changed<K: Kernel>(addresses: &mut [ManagedAddress<K>]) {
    if addresses.is_empty() {
        return std::future::pending().await;
    }
    let changes = addresses
        .iter_mut()
        .map(|managed| Box::pin(managed.kernel.changed()));
    select_all(changes).await;
    // Discard the other VIPs' pending notifications, since the next pass reads all of them anyway.
    for managed in addresses {
        let _ = managed.kernel.changed().now_or_never();
    }
}

/// One VIP of the group, with its reconciliation state.
struct ManagedAddress<K> {
    kernel: K,
    reconciler: Reconciler,
    journal: ChangeLog,
    /// The number of consecutive failed reads of the kernel's state.
    failed_reads: u32,
    /// The version of the last desired state that was processed.
    version: u64,
}

impl<K: Kernel> ManagedAddress<K> {
    /// Reconciles this VIP with the desired state. Returns a report and when to run again. The
    /// report is `None` if the kernel cannot be read or does not converge.
    async fn pass<C: Clock>(
        &mut self,
        clock: &C,
        link: &Link,
        desired: Newest<'_>,
        permit: &mut AddPermit,
    ) -> (Option<VipReport>, Option<Timestamp>) {
        for _ in 0..STEPS_PER_PASS {
            let desired = &desired();
            // When the desired state changes, read the kernel's state afresh. Otherwise the report
            // on the new desired state could rest on a read from before the change.
            if std::mem::replace(&mut self.version, desired.version) != desired.version {
                self.reconciler.begin();
            }
            match self.reconciler.next(clock.now(), desired) {
                Next::Read => match self.kernel.observe().await {
                    Ok(seen) => {
                        self.failed_reads = 0;
                        self.journal.log_read(&seen);
                        let own = self.kernel.own_address();
                        self.reconciler.record_observed(clock.now(), seen, own);
                    }
                    Err(error) => {
                        self.failed_reads += 1;
                        self.journal.log_read_failure(&error);
                        break;
                    }
                },
                // Only a few groups may add VIPs at a time, and it is not this group's turn, so
                // return for now. When its turn comes, the add is planned again from the lease time
                // left then.
                Next::Do(Step::Add { .. }) if !permit.take() => {
                    return (
                        self.reconciler.report_while_waiting(clock.now(), desired),
                        None,
                    );
                }
                Next::Do(step) => {
                    *lock(&link.counters.step) = Some(step);
                    let result = self.kernel.apply(step).await;
                    *lock(&link.counters.step) = None;
                    count(&link.counters, step, &result);
                    self.journal.done(step, result.as_ref().err());
                    self.reconciler.done(clock.now(), desired, step, result);
                }
                Next::Idle { report, wake_at } => {
                    self.journal.blocked(report.blocker.as_ref());
                    return (Some(report), wake_at);
                }
            }
        }
        (None, Some(clock.now() + READ_RETRY_PAUSE))
    }
}

fn count(deeds: &AddressCounters, step: Step, result: &Result<(), String>) {
    let counter = match (step, result) {
        (_, Err(_)) => &deeds.failures,
        (Step::Announce, Ok(())) => &deeds.announcements,
        (Step::Add { .. }, Ok(())) => return deeds.added.notify_one(),
        (Step::Refresh { .. } | Step::Remove { .. } | Step::Probe, Ok(())) => return,
    };
    counter.fetch_add(1, Ordering::Relaxed);
}
