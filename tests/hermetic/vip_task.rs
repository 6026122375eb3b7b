//! Tests of the VIP task with an in-memory kernel, while time is paused.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinHandle;
use vip_core::election::target::{DesiredVipState, VipReport, VipTarget};
use vip_core::vip::announce::Announcing;
use vip_core::vip::reconcile::{Observed, OwnAddress, Step};
use vip_elector::status::counters::AddressCounters;
use vip_elector::vip::add_permits::{AddPermits, MAX_CONCURRENT};
use vip_elector::vip::task::{self, Kernel};

use crate::driver::memory::{self, MemoryKernel, PausedClock};

const D: Duration = Duration::from_secs(3);
const T: Duration = Duration::from_secs(10);

/// The timeout for waits in these tests, measured on Tokio's paused clock.
const LIMIT: Duration = Duration::from_secs(3600);

/// A running VIP task. The test stands in for the election driver, by sending the desired VIP state
/// and reading reports.
struct Harness {
    kernel: MemoryKernel,
    desired_tx: watch::Sender<DesiredVipState>,
    reports: watch::Receiver<Option<VipReport>>,
    operations: Arc<AddressCounters>,
    task: JoinHandle<()>,
}

impl Harness {
    fn start(first: VipTarget) -> Self {
        Self::among(AddPermits::default(), first)
    }

    fn among(turns: AddPermits, first: VipTarget) -> Self {
        let kernel = MemoryKernel::default();
        let (desired_tx, orders_seen) = watch::channel(DesiredVipState::first(first));
        let (reports, reports_seen) = watch::channel(None);
        let operations = Arc::new(AddressCounters::default());
        let ends = task::Link {
            desired_rx: orders_seen,
            reports,
            counters: Arc::clone(&operations),
        };
        let address = "192.0.2.1".parse().unwrap();
        let kernels = vec![(address, Announcing::of(address), kernel.clone())];
        let running = async move {
            task::run(
                "key",
                kernels,
                turns,
                PausedClock::new(),
                ends,
                task::LeftOut::default(),
            )
            .await
        };
        Self {
            kernel,
            desired_tx,
            reports: reports_seen,
            operations,
            task: tokio::spawn(running),
        }
    }

    fn set_target(&self, version: u64, target: VipTarget) {
        self.desired_tx
            .send_replace(DesiredVipState { version, target });
    }

    async fn is(&mut self, held: bool) {
        self.wait_for_report(|report| report.held == held).await;
    }

    async fn wait_for_report(&mut self, predicate: impl Fn(&VipReport) -> bool) {
        let predicate = |report: &Option<VipReport>| report.as_ref().is_some_and(&predicate);
        let output = tokio::time::timeout(LIMIT, self.reports.wait_for(predicate)).await;
        output.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn vip_task_adds_vip_and_removes_it_when_driver_exits() {
    let mut harness = Harness::start(VipTarget::Absent);
    harness.is(false).await;
    harness.set_target(1, VipTarget::HeldUntil(memory::lease_from_now(D, T)));
    harness.is(true).await;
    assert_eq!(harness.reports.borrow().as_ref().unwrap().version, 1);
    assert!(harness.kernel.is_up());

    drop(harness.desired_tx);
    harness.task.await.unwrap();
    assert!(!harness.kernel.is_up());
    let steps = harness.kernel.steps();
    let announced = steps.iter().filter(|step| *step == "Announce").count() as u64;
    assert!(announced > 0);
    assert_eq!(
        harness.operations.announcements.load(Ordering::Relaxed),
        announced
    );
    assert_eq!(
        steps.last().map(String::as_str),
        Some("Remove { prefix: 32 }")
    );
}

#[tokio::test(start_paused = true)]
async fn vip_task_removes_vip_when_lease_expires() {
    let lease = memory::lease_from_now(Duration::from_secs(1), T);
    let started = tokio::time::Instant::now();
    let mut harness = Harness::start(VipTarget::HeldUntil(lease));
    harness.is(true).await;
    harness.is(false).await;
    let margin = Duration::from_millis(60);
    assert_eq!(
        started.elapsed().as_millis(),
        (Duration::from_secs(1) - margin).as_millis()
    );
    drop(harness.desired_tx);
    harness.task.await.unwrap();
}

/// Starts the VIP tasks of 1000 groups in one process, which all try to add their VIPs at once.
fn thousand_new_leaders() -> Vec<Harness> {
    let (turns, lease) = (AddPermits::default(), memory::lease_from_now(D, T));
    let start = |_| Harness::among(turns.clone(), VipTarget::HeldUntil(lease));
    (0..1000).map(start).collect()
}

#[tokio::test(start_paused = true)]
async fn adding_many_vips_yields_to_other_tasks_after_each_batch() {
    let started = tokio::time::Instant::now();
    let mut harnesses = thousand_new_leaders();
    let kernels: Vec<_> = harnesses
        .iter()
        .map(|harness| harness.kernel.clone())
        .collect();
    let other_work = async move { kernels.iter().filter(|kernel| kernel.is_up()).count() };
    assert_eq!(tokio::spawn(other_work).await.unwrap(), MAX_CONCURRENT);
    for harness in &mut harnesses {
        harness.is(true).await;
    }
    assert_eq!(started.elapsed(), Duration::ZERO, "turns take no time");
}

#[tokio::test(start_paused = true)]
async fn queued_vip_add_can_be_cancelled_without_blocking_others() {
    let mut harnesses = thousand_new_leaders();
    let (resigning, leading) = harnesses.split_at_mut(900);
    let resigning = &mut resigning[500..];
    resigning[0].is(false).await;
    for harness in &*resigning {
        harness.set_target(1, VipTarget::Absent);
    }
    for harness in leading {
        harness.is(true).await;
    }
    for harness in resigning {
        harness
            .wait_for_report(|report| report.version == 1 && !report.held)
            .await;
        assert_eq!(harness.kernel.steps(), [""; 0]);
    }
}

/// A mock kernel whose operations never complete, as when another program keeps nftables locked.
struct StalledKernel(MemoryKernel);

impl Kernel for StalledKernel {
    async fn observe(&mut self) -> Result<Observed, String> {
        self.0.observe().await
    }

    fn own_address(&self) -> OwnAddress {
        OwnAddress::default()
    }

    async fn apply(&mut self, _: Step) -> Result<(), String> {
        std::future::pending().await
    }

    async fn changed(&mut self) {
        self.0.changed().await;
    }
}

#[tokio::test(start_paused = true)]
async fn stalled_vip_adds_do_not_block_other_groups() {
    let turns = AddPermits::default();
    let held = VipTarget::HeldUntil(memory::lease_from_now(D, T));
    let (_desired_tx, desired_rx) = watch::channel(DesiredVipState::first(held));
    let address = "192.0.2.2".parse().unwrap();
    for _ in 0..MAX_CONCURRENT {
        let ends = task::Link {
            desired_rx: desired_rx.clone(),
            reports: watch::channel(None).0,
            counters: Arc::default(),
        };
        let kernel = StalledKernel(MemoryKernel::default());
        let kernels = vec![(address, Announcing::of(address), kernel)];
        tokio::spawn(task::run(
            "key",
            kernels,
            turns.clone(),
            PausedClock::new(),
            ends,
            task::LeftOut::default(),
        ));
    }
    Harness::among(turns, held).is(true).await;
}
