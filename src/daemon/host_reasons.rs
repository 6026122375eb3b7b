//! Driver: reads from the store why other hosts cannot lead, but only while a client has the status
//! page open.

use std::time::Duration;

use tokio::time::sleep;
use tracing::debug;
use vip_store::admin::{Admin, Instance};

use crate::status::host_reasons::HostReasons;

/// The pause after each read. It grows by `READ_PAUSE_PER_RECORD` per record, because parsing thousands
/// of records delays the elections by milliseconds.
const READ_PAUSE: Duration = Duration::from_secs(5);
const READ_PAUSE_PER_RECORD: Duration = Duration::from_millis(10);

const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Reads from the store why each host cannot become leader, whenever the status page asks for that.
/// Runs until the future is dropped.
pub(super) async fn run(host_reasons: HostReasons, store: impl Admin) {
    loop {
        host_reasons.wanted().await;
        let mut records = 0;
        let read = store.list_daemons(CALL_TIMEOUT).await;
        host_reasons.update(match read {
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
                debug!(
                    error = error.message,
                    "cannot read the status of the other hosts"
                );
                None
            }
        });
        sleep(READ_PAUSE + READ_PAUSE_PER_RECORD.saturating_mul(records)).await;
    }
}
