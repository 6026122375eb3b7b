//! Applier: ends each pause whose deadline has passed, by deleting its key.
//!
//! Every host tries that, because the paused leader may be down. The deletion is a
//! compare-and-swap, so only one host succeeds, and a pause that was just extended stays.
//!
//! Each host uses its own wall clock, so a pause ends early if any host's clock is ahead.

use std::time::{Duration, SystemTime};

use tokio::time::sleep;
use tracing::{debug, info, warn};
use vip_base::clock::tick;
use vip_core::election::call::Failure;
use vip_store::admin::{Admin, Edit};
use vip_store::entries::pause::PauseNote;
use vip_store::history::PauseEvent;

use super::{CALL_TIMEOUT, INTERVAL};
use crate::daemon::store::AdminClient;
use crate::status::registry::StatusRegistry;

/// The time until the next attempt after the store has refused a deletion.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Ends pauses until the future is dropped.
pub(super) async fn run(registry: &StatusRegistry, store: &AdminClient) {
    loop {
        tick(INTERVAL).await;
        let now = SystemTime::now();
        let over = registry.collect(|group| {
            let pause = group.entries.as_ref()?.pause.current.as_ref()?;
            let is_over = PauseNote::of(pause).is_over(now);
            is_over.then(|| (group.about.group.clone(), pause.index))
        });
        if over.is_empty() {
            continue;
        }
        let edits = over.iter();
        let edits = Vec::from_iter(edits.map(|(group, at)| Edit::unpause(group).if_at(*at)));
        let results = store.edit("end the pause", &edits, CALL_TIMEOUT).await;
        let (mut ended, mut refusal) = (Vec::new(), None::<Failure>);
        for ((group, _), result) in over.iter().zip(results) {
            match result {
                Ok(_) => {
                    info!(group, "ended the pause, because its deadline has passed");
                    ended.push(group.as_str());
                }
                Err(failure) if failure.is_final() => refusal = Some(failure),
                // Another host was faster, or the store is unreachable.
                Err(_) => {}
            }
        }
        let event = PauseEvent::now("the pause ended at its deadline".to_owned());
        let groups = registry.groups().borrow().present.len();
        if let Err(failure) = store.record_pause(&ended, event, groups).await {
            debug!(error = failure.message, "cannot record the end of a pause");
        }
        if let Some(failure) = refusal {
            warn!(
                error = failure.message,
                "cannot end a pause whose deadline has passed; run `vip-elector unpause`"
            );
            sleep(RETRY_DELAY).await;
        }
    }
}
