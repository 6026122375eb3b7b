//! Driver: lets a denied request trigger a reload of the token file.

use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::timeout;

/// When Consul denies a request, the token file is read again, but at most once in this interval. A
/// request waits at most twice this long for that reload.
pub(super) const RELOAD_PAUSE: Duration = Duration::from_millis(100);

/// The channels through which a denied request triggers a token file reload, and waits for it.
#[derive(Default)]
pub(super) struct ReloadRequests {
    pub(super) wanted: Notify,
    pub(super) done: watch::Sender<()>,
}

impl ReloadRequests {
    /// Triggers a reload of the token file, and waits for it, but no longer than `wait_limit` or
    /// twice `RELOAD_PAUSE`.
    pub(super) async fn trigger(&self, wait_limit: Duration) {
        let mut done = self.done.subscribe();
        self.wanted.notify_one();
        let _ = timeout(wait_limit.min(2 * RELOAD_PAUSE), done.changed()).await;
    }
}
