//! Pure: blocking reads (<https://developer.hashicorp.com/consul/api-docs/features/blocking>).

use std::time::Duration;

use vip_core::election::call::Failure;

use crate::consul::exchange::Reply;
use crate::consul::request::Request;

/// How long Consul may hold a watch open at most.
pub(super) const WATCH_WAIT: Duration = Duration::from_secs(10);

/// The timeout of a watch that Consul may hold open for its full time, 10 s. With a shorter
/// timeout, the wait is shorter, too.
pub const WATCH_TIMEOUT: Duration = watch_timeout(WATCH_WAIT);

/// How long the answer to a blocking read may take to arrive, in addition to the wait itself.
const SLACK: Duration = Duration::from_secs(1);

impl Request {
    /// Turns this request into a Consul blocking query, which waits until the data is newer than
    /// `index`. An `index` of 0 leaves the request non-blocking.
    ///
    /// Consul waits for at most `wait`. That time is shortened if the response would otherwise
    /// arrive after `timeout`.
    pub(super) fn blocking(mut self, index: u64, wait: Duration, timeout: Duration) -> Self {
        if index == 0 {
            return self;
        }
        self.waits = true;
        let wait = wait.min(longest_wait(timeout));
        self.query("index", index.to_string())
            .query("wait", format!("{}ms", wait.as_millis().max(1)))
    }
}

impl Reply {
    /// Returns the index for the next blocking read, after a read that waited on `previous`. Never
    /// 0.
    ///
    /// If the index went backwards (a restored snapshot, a server that lags), it starts over at 1.
    pub(super) fn index(&self, previous: Option<u64>) -> Result<u64, Failure> {
        let answered = self
            .headers
            .get("x-consul-index")
            .and_then(|value| value.to_str().ok()?.parse().ok())
            .ok_or_else(|| {
                self.invalid_answer(
                    "the response has no X-Consul-Index header; check that the endpoint is a \
                     Consul agent",
                )
            })?;
        Ok(next_index(previous, answered))
    }
}

/// Returns how long the client waits for the answer to a blocking read. The server adds up to a
/// sixteenth to the wait, so that its clients do not all come back at once.
const fn watch_timeout(wait: Duration) -> Duration {
    wait.saturating_add(Duration::from_nanos((wait.as_nanos() / 16) as u64))
        .saturating_add(SLACK)
}

/// Returns the longest `wait` parameter with which Consul still responds before the client's
/// `timeout`.
fn longest_wait(timeout: Duration) -> Duration {
    let slack = SLACK.min(timeout / 4);
    (timeout - slack) * 16 / 17
}

fn next_index(previous: Option<u64>, answered: u64) -> u64 {
    match previous {
        Some(previous) if answered < previous => 1,
        Some(_) | None => answered.max(1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_index_is_never_zero_and_resets_if_it_goes_backwards() {
        for (previous, answered, next) in [
            (None, 0, 1),
            (None, 7, 7),
            (Some(7), 7, 7),
            (Some(7), 9, 9),
            (Some(7), 6, 1),
            (Some(7), 0, 1),
        ] {
            assert_eq!(
                next_index(previous, answered),
                next,
                "{previous:?} then {answered}"
            );
        }
    }

    #[test]
    fn blocking_query_wait_ends_before_client_timeout() {
        for timeout in [100, 500, 1_000, 4_000, 11_625, 60_000].map(Duration::from_millis) {
            let wait = longest_wait(timeout);
            assert!(wait * 17 / 16 < timeout, "{timeout:?}: {wait:?}");
            assert!(
                wait * 2 > timeout,
                "{timeout:?}: {wait:?} is needlessly short"
            );
        }
        let wait = Duration::from_secs(10);
        assert_eq!(watch_timeout(wait), Duration::from_millis(11_625));
        assert_eq!(longest_wait(watch_timeout(wait)), wait);
        assert_eq!(longest_wait(Duration::ZERO), Duration::ZERO);
    }
}
