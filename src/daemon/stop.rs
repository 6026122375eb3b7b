//! Driver: the order in which groups stop at shutdown, and the shutdown timeout. The timeout
//! restarts whenever a group ends, so a host that is still handing over many groups is not
//! interrupted.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use super::common::HANDOVERS;
use crate::systemd::{Notification, Systemd};

/// At shutdown, a host first stops the groups in which it is a standby, and then those that it
/// leads. This is the time limit for the first step, which takes longer only if the store is slow
/// to respond.
const STANDBY_STOP_WAIT: Duration = Duration::from_secs(1);

/// How long a shutdown may go on without any group ending. After that the process exits anyway: the
/// session then expires in the store, and the VIP expires in the kernel, except with
/// `--kernel-lease=off`.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The extra shutdown timeout per group, up to a total of `MAX_STOP_TIMEOUT`. With many groups, the
/// store responds more slowly.
const STOP_TIMEOUT_PER_GROUP: Duration = Duration::from_millis(5);
const MAX_STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// The minimum extra time that the daemon asks systemd for during a slow shutdown. It asks only
/// while making progress, and at most once per `EXTENSION_INTERVAL`.
///
/// `TimeoutStopSec=` in our units is at least this long. The value exceeds `MAX_STOP_TIMEOUT` to
/// leave time for the hooks.
const EXTENSION: Duration = Duration::from_secs(30);
const EXTENSION_INTERVAL: Duration = Duration::from_secs(1);

/// Stops the groups that this host does not lead (`others`), and then those that it leads
/// (`leaders`). The host keeps its VIPs until the second step.
///
/// The order matters if hosts A and B shut down together: B must not hand a lock to A, which is
/// about to exit. In the first step, A withdraws as a candidate from the groups that B leads. From
/// then on, the store rejects a handover to A.
pub(super) async fn in_order<G>(
    leaders: &[watch::Sender<Option<G>>],
    others: &[watch::Sender<Option<G>>],
) {
    dismiss(others).await;
    let ended = async {
        for wanted in others {
            wanted.closed().await;
        }
    };
    let _ = timeout(STANDBY_STOP_WAIT, ended).await;
    dismiss(leaders).await;
}

/// Signals `groups` to stop, in batches. Yields after each batch, so that its groups can make
/// progress.
async fn dismiss<G>(groups: &[watch::Sender<Option<G>>]) {
    for some in groups.chunks(HANDOVERS) {
        for wanted in some {
            wanted.send_replace(None);
        }
        tokio::task::yield_now().await;
    }
}

/// The timeouts of a shutdown that is in progress.
pub(super) struct Stop {
    stop_timeout: Duration,
    extension: Duration,
    /// Whether a leader may wait for `before-standby` before its group ends.
    has_before_standby: bool,
    progress_at: Instant,
    extended_at: Instant,
}

impl Stop {
    /// Starts the shutdown timeout for a process with `groups` groups.
    ///
    /// `removal_time` is added to the timeout, because a group may wait that long for vip-manager
    /// to remove its VIP. `hook_timeout` determines how much time to request from systemd: after
    /// the last group has ended, up to two hook commands may still have to run, one after the
    /// other.
    pub(super) fn of(groups: usize, hook_timeout: Duration, removal_time: Duration) -> Self {
        let more = STOP_TIMEOUT_PER_GROUP.saturating_mul(u32::try_from(groups).unwrap_or(u32::MAX));
        let now = Instant::now();
        Self {
            stop_timeout: STOP_TIMEOUT.saturating_add(more).min(MAX_STOP_TIMEOUT) + removal_time,
            extension: EXTENSION.max(2 * hook_timeout + STOP_TIMEOUT),
            has_before_standby: false,
            progress_at: now,
            extended_at: now,
        }
    }

    /// Adds the time for which a leader may wait for `before-standby`, if any group has that hook.
    pub(super) fn with_before_standby(mut self, timeout: Option<Duration>) -> Self {
        self.stop_timeout += timeout.unwrap_or_default();
        self.extension += timeout.unwrap_or_default();
        self.has_before_standby = timeout.is_some();
        self
    }

    /// Asks systemd for the time that `before-standby` may take. Call this when the shutdown begins.
    pub(super) fn make_time_for_leaders(&self, systemd: &Systemd) {
        if self.has_before_standby {
            self.make_time_for_hooks(systemd);
        }
    }

    /// Asks systemd to extend its stop timeout if the hooks may take longer than the units allow.
    pub(super) fn make_time_for_hooks(&self, systemd: &Systemd) {
        if self.extension > EXTENSION {
            systemd.send_notification(&Notification::ExtendTimeout(self.extension));
        }
    }

    /// Records that a group has stopped. Restarts the daemon's own shutdown timeout, and asks
    /// systemd for more time to stop.
    pub(super) fn progress(&mut self, systemd: &Systemd) {
        self.progress_at = Instant::now();
        if self.progress_at >= self.extended_at + EXTENSION_INTERVAL {
            self.extended_at = self.progress_at;
            systemd.send_notification(&Notification::ExtendTimeout(self.extension));
        }
    }
}

/// Completes when the shutdown has made no progress for too long. Never completes if `stop` is
/// `None`. Cancel safe.
pub(super) async fn stalled(stop: Option<&Stop>) {
    match stop {
        Some(stop) => sleep_until(stop.progress_at + stop.stop_timeout).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixDatagram;

    use super::*;

    /// Returns after how many milliseconds a leading group is told to stop, if a standby group
    /// takes `millis` to end.
    async fn leader_stop_time(millis: u64) -> u128 {
        let (leader, mut leads) = watch::channel(Some(()));
        let (standby, mut stands_by) = watch::channel(Some(()));
        let start = Instant::now();
        tokio::spawn(async move { in_order(&[leader], &[standby]).await });
        tokio::spawn(async move {
            stands_by.wait_for(Option::is_none).await.unwrap();
            sleep_until(start + Duration::from_millis(millis)).await;
        });
        leads.wait_for(Option::is_none).await.unwrap();
        start.elapsed().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn leading_groups_wait_at_most_one_second_for_standbys_to_stop() {
        assert_eq!(leader_stop_time(40).await, 40);
        assert_eq!(leader_stop_time(4000).await, 1000);
    }

    #[tokio::test(start_paused = true)]
    async fn shutdown_timeout_includes_timeout_of_before_standby() {
        let (start, limit) = (Instant::now(), Duration::from_secs(60));
        let stop = Stop::of(0, limit, Duration::ZERO).with_before_standby(Some(limit));
        stalled(Some(&stop)).await;
        assert_eq!(start.elapsed(), limit + STOP_TIMEOUT);
        assert_eq!(stop.extension, 3 * limit + STOP_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn shutdown_timeout_is_extended_as_long_as_shutdown_makes_progress() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify");
        let manager = UnixDatagram::bind(&path).unwrap();
        manager.set_nonblocking(true).unwrap();
        let systemd = Systemd::find(|name| (name == "NOTIFY_SOCKET").then(|| path.clone().into()));
        let mut stop = Stop::of(10_000, Duration::from_secs(20), Duration::ZERO);
        let mut buffer = [0; 64];
        for _ in 0..10 {
            let waited = timeout(Duration::from_secs(19), stalled(Some(&stop))).await;
            assert!(waited.is_err());
            stop.progress(&systemd);
            stop.progress(&systemd);
            let length = manager.recv(&mut buffer).unwrap();
            assert_eq!(&buffer[..length], b"EXTEND_TIMEOUT_USEC=45000000");
            assert!(manager.recv(&mut buffer).is_err(), "once a second at most");
        }
        let waited = timeout(Duration::from_secs(21), stalled(Some(&stop))).await;
        assert!(waited.is_ok());
    }
}
