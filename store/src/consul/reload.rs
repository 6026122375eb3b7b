//! Driver: lets a denied request ask for a new look at the token file.

use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::timeout;

/// The shortest time between two checks of the file that are caused by denied requests. A request
/// waits for such a check no longer than twice this time.
pub(super) const RELOAD_PAUSE: Duration = Duration::from_millis(100);

/// Lets a denied request ask for a check of the token file.
#[derive(Default)]
pub(super) struct ReloadRequests {
    pub(super) wanted: Notify,
    pub(super) done: watch::Sender<()>,
}

impl ReloadRequests {
    /// Asks for a check, and returns when it is done. Does not wait longer than `patience`, nor
    /// longer than a request should wait.
    pub(super) async fn ask(&self, patience: Duration) {
        let mut done = self.done.subscribe();
        self.wanted.notify_one();
        let _ = timeout(patience.min(2 * RELOAD_PAUSE), done.changed()).await;
    }
}
