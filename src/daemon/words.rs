//! Driver: reads from the store what the hosts say about themselves, while somebody looks at the page.

use std::time::Duration;

use tokio::time::sleep;
use tracing::debug;
use vip_store::admin::{Admin, Instance};

use crate::status::words::HostReasons;

/// How long it waits after each read, and how much longer for each record that it has read: to read
/// thousands keeps the elections waiting for milliseconds.
const PACE: Duration = Duration::from_secs(5);
const PACE_PER_RECORD: Duration = Duration::from_millis(10);

const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Reads for as long as it is polled.
pub(super) async fn run(words: HostReasons, store: impl Admin) {
    loop {
        words.wanted().await;
        let mut records = 0;
        let read = store.list_daemons(CALL_TIMEOUT).await;
        words.hear(match read {
            Ok(daemons) => {
                records = u32::try_from(daemons.len()).unwrap_or(u32::MAX);
                Some(
                    daemons
                        .into_iter()
                        .filter_map(Instance::into_reason)
                        .collect(),
                )
            }
            Err(error) => {
                debug!(error = error.message, "cannot read what other hosts say");
                None
            }
        });
        sleep(PACE + PACE_PER_RECORD.saturating_mul(records)).await;
    }
}
