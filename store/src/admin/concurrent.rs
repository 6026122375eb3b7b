//! Driver: lets a command send its requests for many groups concurrently.
//!
//! One transaction covers a few dozen groups. Sent one after another, the transactions for a
//! thousand groups would each wait for a round trip, and writes also for the store's disks.

use futures_util::future::join_all;
use vip_core::sharing::OPERATIONS;

/// The maximum number of parts that are in progress at once.
const MAX_PARTS: usize = 8;

/// Splits `items` into a few parts, and calls `send` for all parts concurrently. Returns the result
/// of each call, in the order of the items. A part is never smaller than it needs to be to fill a
/// transaction, so a few items stay together.
pub async fn in_parts<'a, T, F: Future>(
    items: &'a [T],
    send: impl FnMut(&'a [T]) -> F,
) -> Vec<F::Output> {
    let size = items.len().div_ceil(MAX_PARTS).max(1);
    join_all(items.chunks(size.next_multiple_of(OPERATIONS)).map(send)).await
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn parts_are_sent_concurrently_and_cover_all_items_in_order() {
        const ROUND_TRIP: Duration = Duration::from_secs(1);
        for (count, parts) in [(1, 1), (64, 1), (65, 2), (1000, 8), (10_000, 8)] {
            let (items, began) = (Vec::from_iter(0..count), Instant::now());
            let sent = in_parts(&items, async |part| {
                sleep(ROUND_TRIP).await;
                part
            });
            let sent = sent.await;
            assert_eq!((sent.len(), began.elapsed()), (parts, ROUND_TRIP));
            assert_eq!(sent.concat(), items);
        }
    }
}
