//! Driver: the order of a stop, and its time limit. The limit counts anew whenever a group has ended, so that a host
//! which is still handing over is not cut short, however many groups it has.

use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

use super::common::HANDOVERS;
use crate::systemd::{Notification, Systemd};

/// How long the leaders wait for the other groups. One that takes longer waits for the store.
const HEAD_START: Duration = Duration::from_secs(1);

/// How long a stop may go on without any group ending. After that the process exits anyway: the session then
/// ends in Consul by itself, and the address expires in the kernel, except with `--kernel-lease=off`.
const PATIENCE: Duration = Duration::from_secs(5);

/// How much longer for each group, and the longest time. Many groups wait longer for Consul.
const PATIENCE_OF_GROUP: Duration = Duration::from_millis(5);
const LONGEST_PATIENCE: Duration = Duration::from_secs(20);

/// How much time systemd is asked for at least, and how often. It is the `TimeoutStopSec=` of the units: the hooks need
/// what is left after the longest patience.
const EXTENSION: Duration = Duration::from_secs(30);
const EXTENSION_PACE: Duration = Duration::from_secs(1);

/// Tells groups that they are not wanted any more: the `others`, and the `leaders` once those have ended.
///
/// The store refuses a handover to a host that is no candidate. So of two hosts that stop together, the first one to hand
/// a lock over cannot get one. The leaders keep their addresses meanwhile.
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
    let _ = timeout(HEAD_START, ended).await;
    dismiss(leaders).await;
}

/// Tells some groups at a time, so that the first ones go on meanwhile.
async fn dismiss<G>(groups: &[watch::Sender<Option<G>>]) {
    for some in groups.chunks(HANDOVERS) {
        for wanted in some {
            wanted.send_replace(None);
        }
        tokio::task::yield_now().await;
    }
}

/// A stop that has begun.
pub(super) struct Stop {
    patience: Duration,
    extension: Duration,
    progress_at: Instant,
    extended_at: Instant,
}

impl Stop {
    /// Begins the stop of so many groups, each of which may wait for vip-manager for `removal_time`. Two hooks may still
    /// have to run after the last one has ended.
    pub(super) fn of(groups: usize, hook_timeout: Duration, removal_time: Duration) -> Self {
        let more = PATIENCE_OF_GROUP.saturating_mul(u32::try_from(groups).unwrap_or(u32::MAX));
        let now = Instant::now();
        Self {
            patience: PATIENCE.saturating_add(more).min(LONGEST_PATIENCE) + removal_time,
            extension: EXTENSION.max(2 * hook_timeout + PATIENCE),
            progress_at: now,
            extended_at: now,
        }
    }

    /// Asks systemd to wait for hooks that may take longer than the units allow.
    pub(super) fn make_time_for_hooks(&self, systemd: &Systemd) {
        if self.extension > EXTENSION {
            systemd.tell(&Notification::ExtendTimeout(self.extension));
        }
    }

    /// Records that a group has ended.
    pub(super) fn progress(&mut self, systemd: &Systemd) {
        self.progress_at = Instant::now();
        if self.progress_at >= self.extended_at + EXTENSION_PACE {
            self.extended_at = self.progress_at;
            systemd.tell(&Notification::ExtendTimeout(self.extension));
        }
    }
}

/// Returns when the stop has made no progress for too long; never without a stop. Cancel safe.
pub(super) async fn stalled(stop: Option<&Stop>) {
    match stop {
        Some(stop) => sleep_until(stop.progress_at + stop.patience).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixDatagram;

    use super::*;

    /// Returns how long a leader goes on after the stop has begun, beside a standby that needs so long to end.
    async fn leader_beside_standby_of(millis: u64) -> u128 {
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
    async fn leaders_stop_after_the_standbys_but_wait_for_no_silent_store() {
        assert_eq!(leader_beside_standby_of(40).await, 40);
        assert_eq!(leader_beside_standby_of(4000).await, 1000);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stop_goes_on_while_groups_end_and_systemd_is_asked_to_wait() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify");
        let manager = UnixDatagram::bind(&path).unwrap();
        manager.set_nonblocking(true).unwrap();
        let systemd = Systemd::find(|name| (name == "NOTIFY_SOCKET").then(|| path.clone().into()));
        let mut stop = Stop::of(10_000, Duration::from_secs(20), Duration::ZERO);
        let mut said = [0; 64];
        for _ in 0..10 {
            let waited = timeout(Duration::from_secs(19), stalled(Some(&stop))).await;
            assert!(waited.is_err());
            stop.progress(&systemd);
            stop.progress(&systemd);
            let length = manager.recv(&mut said).unwrap();
            assert_eq!(&said[..length], b"EXTEND_TIMEOUT_USEC=45000000");
            assert!(manager.recv(&mut said).is_err(), "once a second at most");
        }
        let waited = timeout(Duration::from_secs(21), stalled(Some(&stop))).await;
        assert!(waited.is_ok());
    }
}
