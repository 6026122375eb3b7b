use std::sync::Condvar;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Notify;
use tokio::time::sleep;

use super::*;

/// A generous timeout for events that should happen immediately.
const WAIT_TIMEOUT: Duration = Duration::from_secs(20);

/// A mock kernel that can simulate another program blocking nftables or removing the fence.
#[derive(Clone, Default)]
struct Kernel(Arc<State>);

#[derive(Default)]
struct State {
    is_busy: Mutex<bool>,
    changed: Condvar,
    removed: Notify,
    is_forbidden: AtomicBool,
    /// The changes that were made, in order.
    made: Mutex<Vec<String>>,
}

impl Kernel {
    fn set_busy(&self, is_busy: bool) {
        *self.0.is_busy.lock().unwrap() = is_busy;
        self.0.changed.notify_all();
    }

    /// Records a change, after blocking for as long as the mock is busy.
    fn make(&self, change: String) {
        let busy = self.0.is_busy.lock().unwrap();
        drop(self.0.changed.wait_while(busy, |busy| *busy).unwrap());
        self.0.made.lock().unwrap().push(change);
    }

    fn made(&self) -> Vec<String> {
        self.0.made.lock().unwrap().clone()
    }
}

impl KernelFence for Kernel {
    fn hold(&self, _: &Link, address: IpAddr, left: &dyn Fn() -> Duration) -> Result<(), Error> {
        if self.0.is_forbidden.load(Ordering::Relaxed) {
            let operation = Operation::RestoreFence;
            return Err(Error::NoFence(operation));
        }
        let change = if left().is_zero() { "mute" } else { "hold" };
        self.make(format!("{change} {address}"));
        Ok(())
    }

    fn has(&self, _: IpAddr) -> Result<bool, Error> {
        Ok(false)
    }

    fn renew(&self, _: IpAddr, left: &dyn Fn() -> Duration) -> Result<bool, Error> {
        Ok(!left().is_zero())
    }

    fn revive(&self, address: IpAddr, left: &dyn Fn() -> Duration) -> Result<bool, Error> {
        self.renew(address, left)
    }

    fn release(&self, address: IpAddr) -> Result<(), Error> {
        self.make(format!("release {address}"));
        Ok(())
    }

    async fn broken(&self) {
        self.0.removed.notified().await;
    }

    fn restore(&self, held: &[(Link, IpAddr, Duration)]) -> Result<(), Error> {
        if self.0.is_forbidden.load(Ordering::Relaxed) {
            return Err(Error::Permission {
                operation: Operation::RestoreFence,
                capability: "CAP_NET_ADMIN",
            });
        }
        assert!(held.is_empty(), "such leases go stale");
        self.make("restore".to_owned());
        Ok(())
    }
}

fn open() -> (Kernel, Arc<AddressFence<Kernel>>) {
    let kernel = Kernel::default();
    let opened = kernel.clone();
    let fence = AddressFence::start(move || Ok(opened)).unwrap();
    (kernel, Arc::new(fence))
}

fn eth0() -> Link {
    Link {
        index: 2,
        name: "eth0".to_owned(),
        other_names: Vec::new(),
        mac: None,
        up: true,
        carrier: true,
        arp: true,
        table: None,
        is_port: false,
        notify_peers_count: 0,
    }
}

fn address() -> IpAddr {
    "192.0.2.9".parse().unwrap()
}

/// Removes a VIP from the fence, as a group does when it stops.
async fn release(fence: &AddressFence<Kernel>, address: IpAddr) {
    fence.exempt(address);
    fence.untrack(&[address]).await;
}

/// The test runs all its tasks on one thread, as the daemon does for all groups.
#[tokio::test]
async fn blocked_nftables_update_for_one_vip_does_not_delay_other_vips() {
    let (kernel, fence) = open();
    kernel.set_busy(true);
    let end = clock::now() + WAIT_TIMEOUT;
    let muting = Arc::clone(&fence);
    let muting = tokio::spawn(async move { muting.mute_at(&eth0(), address(), end).await });
    // This sleep stands in for another group, which must keep running.
    sleep(Duration::from_millis(20)).await;
    assert!(
        !muting.is_finished(),
        "the address would be added too early"
    );
    assert_eq!(kernel.made(), [""; 0]);
    kernel.set_busy(false);
    muting.await.unwrap().unwrap();
    assert_eq!(kernel.made(), ["hold 192.0.2.9"]);

    kernel.set_busy(true);
    // A renewal does not wait.
    fence.mute_at(&eth0(), address(), end).await.unwrap();
    let releasing = Arc::clone(&fence);
    let releasing = tokio::spawn(async move { release(&releasing, address()).await });
    sleep(Duration::from_millis(20)).await;
    assert!(!releasing.is_finished());
    // If the VIP is fenced again while its release is pending, it needs a new `hold`, not just a
    // renewal.
    let muting = async { fence.mute_at(&eth0(), address(), end).await };
    let thaw = async { kernel.set_busy(false) };
    let (muted, ()) = tokio::join!(muting, thaw);
    muted.unwrap();
    releasing.await.unwrap();
    let made = kernel.made();
    let again = ["release 192.0.2.9", "hold 192.0.2.9"];
    assert_eq!(made[1..], again);
}

#[tokio::test]
async fn unblocking_a_vip_waits_until_kernel_has_applied_the_change() {
    let (kernel, fence) = open();
    let end = clock::now() + WAIT_TIMEOUT;
    fence.mute_at(&eth0(), address(), end).await.unwrap();
    kernel.set_busy(true);
    let mut unmuting = std::pin::pin!(fence.unmute(address()));
    let early = timeout(Duration::from_millis(20), &mut unmuting).await;
    kernel.set_busy(false);
    assert!(early.is_err(), "a ping would not find the copy yet");
    unmuting.await;
    assert_eq!(kernel.made(), ["hold 192.0.2.9", "release 192.0.2.9"]);
}

#[tokio::test]
async fn setting_vip_expiry_in_nftables_times_out_if_kernel_is_unresponsive() {
    let (kernel, fence) = open();
    kernel.set_busy(true);
    for _ in 0..2 {
        let end = clock::now() + Duration::from_millis(20);
        let muted = fence.mute_at(&eth0(), address(), end).await;
        assert!(matches!(muted, Err(Error::NoAnswer(_))), "{muted:?}");
    }
    kernel.set_busy(false);
}

#[tokio::test]
async fn failure_to_restore_nftables_rules_is_reported_until_retry_succeeds() {
    let (kernel, fence) = open();
    let end = clock::now() + WAIT_TIMEOUT;
    fence.mute_at(&eth0(), address(), end).await.unwrap();
    let mut problem = fence.problem();
    assert_eq!(*problem.borrow(), None);
    let is_final = |message: &Option<String>| {
        message
            .as_ref()
            .is_some_and(|message| message.contains("cannot"))
    };
    kernel.0.is_forbidden.store(true, Ordering::Relaxed);
    kernel.0.removed.notify_one();
    let message = timeout(WAIT_TIMEOUT, problem.wait_for(is_final)).await;
    let message = message.unwrap().unwrap().clone().unwrap();
    assert!(
        message.ends_with("cannot be restored: another program owns a table of that name"),
        "{message}"
    );
    // Try a second VIP, which is not in the fence yet.
    let next = "192.0.2.10".parse().unwrap();
    assert!(fence.mute_at(&eth0(), next, end).await.is_err());
    let extended = fence.extend_lease(&eth0(), next, end);
    extended.expect("a leader that is well keeps its address");
    kernel.0.is_forbidden.store(false, Ordering::Relaxed);
    let back = timeout(WAIT_TIMEOUT, problem.wait_for(Option::is_none)).await;
    back.unwrap().unwrap();
    assert_eq!(
        kernel.made(),
        [
            "hold 192.0.2.9",
            "restore",
            "hold 192.0.2.9",
            "hold 192.0.2.10"
        ]
    );
}

/// A restarted daemon may find its VIP on the interface, but does not know when its lease expires.
#[tokio::test]
async fn vip_of_previous_process_is_blocked_when_nftables_rules_are_restored() {
    let (kernel, fence) = open();
    fence.inherit(&eth0(), address());
    let removed = async {
        kernel.0.removed.notify_one();
        while kernel.made().len() < 2 {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(WAIT_TIMEOUT, removed).await.unwrap();
    assert_eq!(kernel.made(), ["restore", "mute 192.0.2.9"]);
    release(&fence, address()).await;
    assert_eq!(kernel.made()[2..], ["release 192.0.2.9"]);
}

#[tokio::test]
async fn restoring_nftables_rules_does_not_block_a_deliberately_unblocked_vip() {
    let (kernel, fence) = open();
    let [gone, fenced_again] = ["192.0.2.10", "192.0.2.11"].map(|address| address.parse().unwrap());
    for address in [address(), gone, fenced_again] {
        fence.exempt(address);
    }
    release(&fence, gone).await;
    let end = clock::now() + WAIT_TIMEOUT;
    fence.mute_at(&eth0(), fenced_again, end).await.unwrap();
    kernel.0.made.lock().unwrap().clear();
    let mut problem = fence.problem();
    kernel.0.removed.notify_one();
    timeout(WAIT_TIMEOUT, problem.changed())
        .await
        .unwrap()
        .unwrap();
    fence.untrack(&[]).await;
    let expected = ["restore", "hold 192.0.2.11", "release 192.0.2.9"];
    assert_eq!(kernel.made(), expected);
}

#[tokio::test]
async fn extending_fence_deadline_does_not_block_while_kernel_is_busy() {
    let (kernel, fence) = open();
    kernel.set_busy(true);
    fence
        .extend_lease(&eth0(), address(), clock::now() + WAIT_TIMEOUT)
        .unwrap();
    assert!(!fence.is_pinned(address()));
    kernel.set_busy(false);
    fence.untrack(&[]).await;
    assert!(fence.is_pinned(address()));
}

#[tokio::test]
async fn late_lease_extension_does_not_revive_a_cancelled_lease() {
    let (_, fence) = open();
    let end = clock::now() + WAIT_TIMEOUT;
    fence.mute_at(&eth0(), address(), end).await.unwrap();
    fence.set_deadline(address(), Timestamp::ZERO);
    let _ = fence.extend_lease(&eth0(), address(), end);
    assert!(fence.has_ended(address()));
}

#[test]
fn open_error_names_missing_kernel_feature() {
    let opened = AddressFence::<Kernel>::start(|| {
        Err(Error::Unsupported {
            operation: Operation::OpenFence,
            missing: vip_netlink::KernelFeature::NfTables,
        })
    });
    let why = opened.err().unwrap();
    assert_eq!(why, "the kernel has no nf_tables (CONFIG_NF_TABLES)");
}
