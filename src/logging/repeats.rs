//! Applier: rate-limits repeated warnings, so that they do not fill the log.
//!
//! The first few warnings of a kind are written. After that, one line per window reports how many
//! were suppressed. Warnings are of the same kind if they come from the same source line and differ
//! only in digits. Recovery messages ([`REPEATED`]) are limited too. Other lines below the warning
//! level, and state transitions ([`TRANSITION`]), are always written.

use std::collections::BTreeMap;
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use tokio::sync::Notify;
use tracing::{Event, Level, Subscriber, error, info, warn};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;
use vip_base::lock::lock;

use super::fields::Fields;
use super::{REPEATED, TRANSITION};

/// The rate-limiting window for each kind of warning.
const WINDOW: Duration = Duration::from_secs(60);

/// How many warnings of a kind are written in a window.
const WRITTEN: u32 = 5;

/// The maximum number of warning kinds tracked. Further kinds are not rate-limited.
const KINDS: usize = 64;

/// Counts the warnings that were written and those that were suppressed. Clones share the counts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Repeats {
    account: Arc<Mutex<Account>>,
    /// Wakes [`Repeats::run`] when a warning was suppressed.
    held: Arc<Notify>,
}

impl Repeats {
    /// Returns the layer that suppresses repeated warnings.
    pub(super) fn layer(&self) -> Layered {
        Layered(self.clone())
    }

    /// Logs once per window how many warnings were suppressed. Never returns. Cancel safe.
    pub(crate) async fn run(self) {
        loop {
            self.held.notified().await;
            tokio::time::sleep(WINDOW).await;
            if self.log_suppressed() {
                self.held.notify_one();
            }
        }
    }

    /// Logs how many warnings were suppressed until now. Returns whether there were any.
    pub(crate) fn log_suppressed(&self) -> bool {
        let sums = self.lock().close(Instant::now());
        for sum in &sums {
            let Sum {
                more, in_s, line, ..
            } = sum;
            match sum.level {
                Level::ERROR => error!("{more} more like this in {in_s} s: {line}"),
                Level::WARN => warn!("{more} more like this in {in_s} s: {line}"),
                _ => info!("{more} more like this in {in_s} s: {line}"),
            }
        }
        !sums.is_empty()
    }

    fn lock(&self) -> MutexGuard<'_, Account> {
        lock(&self.account)
    }
}

/// The layer that [`Repeats::layer`] returns.
#[derive(Debug)]
pub(super) struct Layered(Repeats);

impl<S: Subscriber> Layer<S> for Layered {
    fn event_enabled(&self, event: &Event<'_>, _: Context<'_, S>) -> bool {
        let about = event.metadata();
        let free = about.target() == TRANSITION || about.target() == module_path!();
        let is_limited = *about.level() <= Level::WARN || about.target() == REPEATED;
        if free || !is_limited {
            return true;
        }
        let location = (
            about.file().unwrap_or_default(),
            about.line().unwrap_or_default(),
        );
        let line = Fields::of(event).line();
        let verdict = self
            .0
            .lock()
            .evaluate(Instant::now(), *about.level(), location, line);
        if verdict == Verdict::FirstHeld {
            self.0.held.notify_one();
        }
        verdict == Verdict::Write
    }
}

/// The file and line in the source that logs a warning.
type Location = (&'static str, u32);

#[derive(Debug, Default)]
struct Account(BTreeMap<(Location, String), Kind>);

/// The rate-limiting state of one kind of warning.
///
/// `held` counts the warnings suppressed in the current one-minute window. `written` carries over
/// to the next window if any were suppressed, so a warning that keeps repeating stays suppressed.
#[derive(Debug)]
struct Kind {
    level: Level,
    since: Instant,
    written: u32,
    held: u32,
    /// The last warning that was suppressed.
    last: String,
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Write,
    Hold,
    /// The warning is suppressed, and is the first of its kind to exceed the rate limit in this
    /// window.
    FirstHeld,
}

/// How many warnings of a kind were suppressed.
#[derive(Debug, PartialEq, Eq)]
struct Sum {
    level: Level,
    more: u32,
    in_s: u64,
    line: String,
}

impl Account {
    fn evaluate(
        &mut self,
        now: Instant,
        level: Level,
        location: Location,
        line: String,
    ) -> Verdict {
        self.0
            .retain(|_, kind| kind.held > 0 || now < kind.since + WINDOW);
        let same: String = line
            .chars()
            .filter(|letter| !letter.is_ascii_digit())
            .collect();
        let has_capacity = self.0.len() < KINDS;
        let key = (location, same);
        let Some(kind) = self.0.get_mut(&key) else {
            if has_capacity {
                let kind = Kind {
                    level,
                    since: now,
                    written: 1,
                    held: 0,
                    last: String::new(),
                };
                self.0.insert(key, kind);
            }
            return Verdict::Write;
        };
        if kind.written < WRITTEN {
            kind.written += 1;
            return Verdict::Write;
        }
        kind.held += 1;
        kind.last = line;
        if kind.held == 1 {
            Verdict::FirstHeld
        } else {
            Verdict::Hold
        }
    }

    /// Returns one summary for each kind of warning that exceeded the rate limit, and starts a new
    /// rate-limiting window for those kinds.
    fn close(&mut self, now: Instant) -> Vec<Sum> {
        let held = self.0.values_mut().filter(|kind| kind.held > 0);
        held.map(|kind| Sum {
            level: kind.level,
            more: mem::take(&mut kind.held),
            in_s: now
                .duration_since(mem::replace(&mut kind.since, now))
                .as_secs(),
            line: mem::take(&mut kind.last),
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    const HERE: Location = ("here.rs", 1);

    fn evaluate(account: &mut Account, now: Instant, line: &str) -> Verdict {
        account.evaluate(now, Level::WARN, HERE, line.to_owned())
    }

    #[test]
    fn first_warnings_are_written_and_repeats_are_counted() {
        let mut account = Account::default();
        let start = Instant::now();
        let after = |seconds| start + Duration::from_secs(seconds);
        for attempt in 0..WRITTEN {
            let line = format!("no answer within {attempt} ms");
            assert_eq!(evaluate(&mut account, start, &line), Verdict::Write);
        }
        assert_eq!(
            evaluate(&mut account, start, "no answer within 7 ms"),
            Verdict::FirstHeld
        );
        assert_eq!(
            evaluate(&mut account, after(1), "no answer within 8 ms"),
            Verdict::Hold
        );
        assert_eq!(
            evaluate(&mut account, after(1), "refused"),
            Verdict::Write,
            "another kind"
        );
        let sum = Sum {
            level: Level::WARN,
            more: 2,
            in_s: 60,
            line: "no answer within 8 ms".to_owned(),
        };
        assert_eq!(account.close(after(60)), [sum]);
        assert_eq!(account.close(after(61)), []);
        // A warning that keeps repeating stays suppressed in the next window.
        assert_eq!(
            evaluate(&mut account, after(62), "no answer within 9 ms"),
            Verdict::FirstHeld
        );
        account.close(after(120));
        // After a whole window without that warning, it is written again.
        assert_eq!(
            evaluate(&mut account, after(180), "no answer within 1 ms"),
            Verdict::Write
        );
    }

    struct Written(Arc<AtomicU32>);

    impl<S: Subscriber> Layer<S> for Written {
        fn on_event(&self, _: &Event<'_>, _: Context<'_, S>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn recovery_message_is_rate_limited_like_warning() {
        let written = Arc::new(AtomicU32::new(0));
        let log = tracing_subscriber::registry()
            .with(Written(written.clone()))
            .with(Repeats::default().layer());
        tracing::subscriber::with_default(log, || {
            for _ in 0..10 * WRITTEN {
                warn!("consul does not answer");
                info!(target: REPEATED, "consul answers again");
            }
        });
        assert_eq!(written.load(Ordering::Relaxed), 2 * WRITTEN);
    }

    #[test]
    fn new_kinds_of_warning_are_not_rate_limited_once_tracking_table_is_full() {
        let mut account = Account::default();
        let now = Instant::now();
        for kind in 0..10 * KINDS {
            let line = "x".repeat(kind);
            assert_eq!(evaluate(&mut account, now, &line), Verdict::Write);
        }
        assert_eq!(account.0.len(), KINDS);
        for _ in 0..10 * WRITTEN {
            assert_eq!(
                evaluate(&mut account, now, &"x".repeat(KINDS)),
                Verdict::Write
            );
        }
    }
}
