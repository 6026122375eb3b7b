//! Tests that a host holds either all of a group's VIPs or none, using in-memory kernels and a
//! paused clock.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use vip_base::clock::Clock;
use vip_core::election::lease::{Lease, LeaseParams};
use vip_core::election::target::{Blocker, DesiredVipState, VipReport, VipTarget};
use vip_core::vip::announce::Announcing;
use vip_core::vip::reconcile::{Observed, ObservedLink, ObservedVip, OwnAddress, Step, VipState};
use vip_elector::vip::add_permits::AddPermits;
use vip_elector::vip::task::{self, Kernel};

use crate::driver::memory::PausedClock;

/// The simulated kernel state for one VIP.
#[derive(Default)]
struct State {
    held: bool,
    foreign: bool,
    gone: bool,
    refuses: bool,
    blind: bool,
    adds: u32,
}

#[derive(Clone, Default)]
struct FickleKernel(Arc<(Mutex<State>, Notify)>);

impl FickleKernel {
    fn set(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.0.0.lock().unwrap());
        self.0.1.notify_one();
    }

    fn is_held(&self) -> bool {
        self.0.0.lock().unwrap().held
    }

    fn adds(&self) -> u32 {
        self.0.0.lock().unwrap().adds
    }
}

impl Kernel for FickleKernel {
    async fn observe(&mut self) -> Result<Observed, String> {
        let state = self.0.0.lock().unwrap();
        if state.blind {
            return Err("no answer".to_owned());
        }
        if state.gone {
            return Ok(Observed::default());
        }
        let seen = |ours| ObservedVip {
            prefix: 32,
            ours,
            state: VipState::Usable,
        };
        let ours = state.held.then_some(seen(true));
        let theirs = state.foreign.then_some(seen(false));
        Ok(Observed {
            link: Some(ObservedLink {
                up: true,
                mac: None,
                moves: 0,
            }),
            vips: ours.into_iter().chain(theirs).collect(),
            prefix: 32,
            ..Observed::default()
        })
    }

    fn own_address(&self) -> OwnAddress {
        OwnAddress::default()
    }

    async fn apply(&mut self, step: Step) -> Result<(), String> {
        let mut state = self.0.0.lock().unwrap();
        match step {
            Step::Add { .. } if state.refuses => return Err("no room".to_owned()),
            Step::Add { .. } => {
                state.held = true;
                state.adds += 1;
            }
            Step::Refresh { .. } => state.held = true,
            Step::Remove { .. } => state.held = false,
            Step::Announce | Step::Probe => {}
        }
        Ok(())
    }

    async fn changed(&mut self) {
        self.0.1.notified().await;
    }
}

/// A group with three VIPs, and the task that manages them.
struct Group {
    kernels: [FickleKernel; 3],
    desired_tx: watch::Sender<DesiredVipState>,
    reports: watch::Receiver<Option<VipReport>>,
    task: JoinHandle<()>,
}

impl Group {
    fn start() -> Self {
        let kernels: [FickleKernel; 3] = Default::default();
        let (desired_tx, orders_seen) = watch::channel(DesiredVipState::first(VipTarget::Absent));
        let (reports, reports_seen) = watch::channel(None);
        let ends = task::Link {
            desired_rx: orders_seen,
            reports,
            counters: Arc::default(),
        };
        let addresses = ["192.0.2.1", "2001:db8::1", "192.0.2.2"];
        let addresses = addresses.map(|text| text.parse::<IpAddr>().unwrap());
        let each = addresses.into_iter().zip(kernels.clone());
        let each = each
            .map(|(address, kernel)| (address, Announcing::of(address), kernel))
            .collect();
        let running = async move {
            task::run(
                "key",
                each,
                AddPermits::default(),
                PausedClock::new(),
                ends,
                task::LeftOut::default(),
            )
            .await
        };
        Self {
            kernels,
            desired_tx,
            reports: reports_seen,
            task: tokio::spawn(running),
        }
    }

    /// Tells the task to hold the VIPs, with a lease that outlasts the test.
    fn hold(&self) {
        let ten = Duration::from_secs(10);
        let params = LeaseParams::managed(ten, ten).without_kernel_lease();
        let lease = Lease::new(params, PausedClock::new().now() + Duration::from_secs(3600));
        self.set_target(VipTarget::HeldUntil(lease));
    }

    fn set_target(&self, target: VipTarget) {
        self.desired_tx.send_modify(|desired| {
            desired.version += 1;
            desired.target = target;
        });
    }

    async fn wait_for_report(&mut self, is: impl Fn(&VipReport) -> bool) -> VipReport {
        let version = self.desired_tx.borrow().version;
        let is_awaited = |report: &Option<VipReport>| {
            let report = report.as_ref();
            report.is_some_and(|report| report.version == version && is(report))
        };
        let limit = Duration::from_secs(60);
        let report = tokio::time::timeout(limit, self.reports.wait_for(is_awaited)).await;
        report.expect("it is told").unwrap().clone().unwrap()
    }

    fn held(&self) -> [bool; 3] {
        [0, 1, 2].map(|number| self.kernels[number].is_held())
    }
}

#[tokio::test(start_paused = true)]
async fn vip_task_reports_only_after_all_vips_are_added_or_removed() {
    let mut group = Group::start();
    group.wait_for_report(|report| !report.held).await;
    group.hold();
    group.wait_for_report(|report| report.held).await;
    assert_eq!(group.held(), [true; 3]);
    group.set_target(VipTarget::Absent);
    group.wait_for_report(|report| !report.held).await;
    assert_eq!(group.held(), [false; 3]);

    group.hold();
    group.wait_for_report(|report| report.held).await;
    drop(group.desired_tx);
    group.task.await.unwrap();
    let held = group.kernels.iter().any(FickleKernel::is_held);
    assert!(!held, "the driver is gone");
}

#[tokio::test(start_paused = true)]
async fn problem_with_one_vip_prevents_adding_all_vips_of_group() {
    type Change = fn(&mut State, bool);
    let problems: [(Change, Blocker); 3] = [
        (|state, is| state.gone = is, Blocker::InterfaceMissing),
        (|state, is| state.foreign = is, Blocker::Foreign),
        (
            |state, is| state.refuses = is,
            Blocker::Refused("no room".to_owned()),
        ),
    ];
    for (change, blocker) in problems {
        for number in 0..3 {
            let mut group = Group::start();
            group.kernels[number].set(|state| change(state, true));
            group.hold();
            let report = group
                .wait_for_report(|report| report.blocker.is_some())
                .await;
            assert_eq!(report.blocker, Some(blocker.clone()), "{number}");
            assert!(!report.held, "{number}: {blocker}");
            assert_eq!(group.held(), [false; 3], "{number}: {blocker}");
            // Once the blocker is gone, the VIPs are added without a new request.
            group.kernels[number].set(|state| change(state, false));
            group
                .wait_for_report(|report| report.held && report.blocker.is_none())
                .await;
            assert_eq!(group.held(), [true; 3], "{number}: {blocker}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn losing_interface_of_one_vip_removes_all_vips() {
    let mut group = Group::start();
    group.hold();
    group.wait_for_report(|report| report.held).await;
    group.kernels[1].set(|state| {
        state.gone = true;
        state.held = false;
    });
    let report = group
        .wait_for_report(|report| report.blocker.is_some())
        .await;
    assert!(!report.held);
    assert_eq!(group.held(), [false; 3]);
}

#[tokio::test(start_paused = true)]
async fn externally_removed_vip_is_restored_without_touching_others() {
    let mut group = Group::start();
    group.hold();
    group.wait_for_report(|report| report.held).await;
    group.kernels[1].set(|state| state.held = false);
    let back = async {
        while !group.kernels[1].is_held() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), back)
        .await
        .unwrap();
    let adds = group.kernels.iter().map(FickleKernel::adds);
    assert_eq!(adds.collect::<Vec<_>>(), [1, 2, 1]);
}

#[tokio::test(start_paused = true)]
async fn group_is_not_reported_as_released_while_kernel_state_of_one_vip_cannot_be_read() {
    let mut group = Group::start();
    group.hold();
    group.wait_for_report(|report| report.held).await;
    group.kernels[2].set(|state| state.blind = true);
    group.set_target(VipTarget::Absent);
    let seen = tokio::time::timeout(
        Duration::from_secs(3),
        group
            .reports
            .wait_for(|report| report.as_ref().is_some_and(|report| !report.held)),
    );
    assert!(seen.await.is_err(), "the third may be up");
    assert_eq!(
        group.held()[..2],
        [false; 2],
        "the others are off meanwhile"
    );
    group.kernels[2].set(|state| state.blind = false);
    group.wait_for_report(|report| !report.held).await;
    assert_eq!(group.held(), [false; 3]);
}
