//! Driver: retries an operation until it succeeds or a timeout expires.

use std::time::Duration;

use tokio::time::{Instant, sleep};

/// How long a setup command retries any single operation.
pub(super) const WAIT_LIMIT: Duration = Duration::from_secs(30);
/// The shorter retry timeout, for operations whose failure is an expected outcome.
const BRIEF_LIMIT: Duration = Duration::from_secs(8);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Retries `attempt` for up to `WAIT_LIMIT`. Returns the first success, or the last error.
pub(super) async fn retry<T>(attempt: impl AsyncFnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    within(WAIT_LIMIT, attempt).await
}

pub(super) async fn retry_briefly<T>(
    attempt: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    within(BRIEF_LIMIT, attempt).await
}

async fn within<T>(
    limit: Duration,
    mut attempt: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let deadline = Instant::now() + limit;
    loop {
        match attempt().await {
            Err(_) if Instant::now() < deadline => sleep(RETRY_INTERVAL).await,
            result => return result,
        }
    }
}
