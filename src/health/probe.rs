//! Applier: periodically runs the health check that is configured for this host, such as a command
//! or an HTTP request, and reports the host's health.

use std::future::Future;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tracing::warn;
use vip_core::election::health::Health;
use vip_store::explanation::Explanation;

use super::rise::HealthCounter;
use crate::config::duration::Go;
use crate::config::{Probe, ProbeTarget};

/// How long the last result stays valid while the probe cannot be started. A healthy host may
/// briefly hit its process limit, but one that cannot start a process for this long is unhealthy.
const STALE_RESULT_LIMIT: Duration = Duration::from_secs(60);

/// The result of one run of a health probe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ProbeResult {
    /// The probe has finished or timed out. An error holds the end of a message, such as
    /// `returned HTTP 503`. The probe's option name, such as `health-url`, is put in front later.
    Answered(Result<(), Explanation>),
    /// The health is unknown, because the probe could not be started or systemd did not respond.
    /// Contains the reason.
    NotRun(String),
}

impl ProbeResult {
    /// Returns the result of a probe that failed for this reason.
    pub(super) fn failed(why: impl Into<Explanation>) -> Self {
        Self::Answered(Err(why.into()))
    }

    /// Prefixes a failure's reason with the name of the probe `what`.
    pub(super) fn about(self, what: &ProbeTarget) -> Self {
        match self {
            Self::Answered(answer) => {
                Self::Answered(answer.map_err(|why| why.map(|why| format!("{what} {why}"))))
            }
            Self::NotRun(why) => Self::NotRun(format!("{what} {why}")),
        }
    }
}

/// A way to probe this host's health.
pub(super) trait HealthProbe: Send {
    /// Returns the result of the next run.
    fn run_probe(&mut self) -> impl Future<Output = ProbeResult> + Send;
}

/// Runs a check in a loop, and publishes each result. `every` is measured from start to start, and a
/// longer run delays the next.
pub(super) async fn repeat(
    every: Duration,
    mut check: impl HealthProbe,
    results: &watch::Sender<Option<ProbeResult>>,
) {
    let mut starts = interval(every);
    starts.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        starts.tick().await;
        results.send_replace(Some(check.run_probe().await));
        // Let the probes count this result before the next one replaces it.
        tokio::task::yield_now().await;
    }
}

/// Derives the health from the successive results of `prober`, and publishes it on `report`. Errors
/// from `prober` must name the check.
pub(super) async fn count(
    probe: &Probe,
    mut prober: impl HealthProbe,
    report: &watch::Sender<Health>,
) {
    let mut known = report.borrow().clone();
    if let Health::Failing { reason: why, .. } = known {
        // The previous probe was failing under `health-mode: prefer`, which still allows this host
        // to lead. If the mode is still `prefer`, keep that failure. If a reload has changed it to
        // `require`, the old failure would make the leader step down at once. So start from
        // `Unknown`, and let the first new result decide.
        known = if probe.only_prefers {
            Health::Bad(why)
        } else {
            Health::Unknown
        };
    }
    let mut rise = HealthCounter::new(probe.fall, probe.rise, known);
    let mut unavailable_since = None;
    loop {
        let answer = match prober.run_probe().await {
            ProbeResult::Answered(answer) => {
                unavailable_since = None;
                answer
            }
            ProbeResult::NotRun(why) => {
                let since = *unavailable_since.get_or_insert_with(|| {
                    warn!(
                        "{why}; keeping the last health result for up to {}; check the task limit \
                         (TasksMax=, the container's limit, ulimit -u) and, for health-unit, \
                         that systemd responds",
                        Go(STALE_RESULT_LIMIT)
                    );
                    Instant::now()
                });
                if since.elapsed() < STALE_RESULT_LIMIT {
                    continue;
                }
                Err(why.into())
            }
        };
        let health = match (rise.take(answer).clone(), probe.only_prefers) {
            (Health::Bad(reason), true) => Health::Failing {
                reason,
                // A run that times out delays the next one, so the effective interval may be the
                // timeout.
                interval: Some(probe.interval.max(probe.timeout)),
            },
            (health, _) => health,
        };
        report_change(report, health);
    }
}

/// Publishes a value, and wakes receivers only if it has changed.
pub(super) fn report_change<T: PartialEq>(report: &watch::Sender<T>, value: T) {
    report.send_if_modified(|current| {
        let changed = *current != value;
        *current = value;
        changed
    });
}

/// Returns the failure reason for a probe that timed out.
pub(super) fn too_late(timeout: Duration) -> String {
    format!("did not respond within {}", Go(timeout))
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::time::Duration;

    use tokio::time::sleep;

    use super::*;
    use crate::health::probes::Rounds;

    /// A probe that takes the given milliseconds for each answer, records when it was asked, and
    /// hangs after the last answer.
    struct Scripted {
        answers: VecDeque<(u64, ProbeResult)>,
        started: Instant,
        probed_at: watch::Sender<Vec<u128>>,
    }

    impl HealthProbe for Scripted {
        async fn run_probe(&mut self) -> ProbeResult {
            let at = self.started.elapsed().as_millis();
            self.probed_at.send_modify(|probed_at| probed_at.push(at));
            match self.answers.pop_front() {
                Some((milliseconds, answer)) => {
                    sleep(Duration::from_millis(milliseconds)).await;
                    answer
                }
                None => std::future::pending().await,
            }
        }
    }

    /// Runs the probe loop with scripted results. Returns the start time of each run, and each
    /// health change with its time, in milliseconds.
    async fn play(
        answers: impl IntoIterator<Item = (u64, ProbeResult)>,
    ) -> (Vec<u128>, Vec<(u128, Health)>) {
        let probe = Probe {
            what: ProbeTarget::Command("x".to_owned()),
            interval: Duration::from_millis(100),
            timeout: Duration::from_secs(1),
            fall: 3,
            rise: 2,
            only_prefers: false,
        };
        let answers: VecDeque<_> = answers.into_iter().collect();
        let last = answers.len() + 1;
        let started = Instant::now();
        let (probed_at, mut probed_rx) = watch::channel(Vec::new());
        let (report, mut health) = watch::channel(Health::Unknown);
        let prober = Scripted {
            answers,
            started,
            probed_at,
        };
        let (results_tx, results) = watch::channel(None);
        let rounds = Rounds {
            what: probe.what.clone(),
            checks: vec![results],
        };
        let mut changes = Vec::new();
        let watching = async {
            while health.changed().await.is_ok() {
                changes.push((started.elapsed().as_millis(), health.borrow().clone()));
            }
        };
        tokio::select! {
            biased;
            () = repeat(probe.interval, prober, &results_tx) => {}
            () = count(&probe, rounds, &report) => {}
            () = watching => {}
            _ = probed_rx.wait_for(|probed_at| probed_at.len() == last) => {}
        }
        let probed_at = probed_rx.borrow().clone();
        (probed_at, changes)
    }

    fn good() -> ProbeResult {
        ProbeResult::Answered(Ok(()))
    }

    fn bad() -> ProbeResult {
        ProbeResult::failed("broke")
    }

    fn not_probed() -> ProbeResult {
        ProbeResult::NotRun("cannot be started".to_owned())
    }

    #[tokio::test(start_paused = true)]
    async fn health_checks_start_at_fixed_intervals_unless_one_runs_too_long() {
        let (probed_at, _) = play([(0, good()), (99, good()), (250, good()), (0, good())]).await;
        assert_eq!(probed_at, [0, 100, 200, 450, 550]);
    }

    #[tokio::test(start_paused = true)]
    async fn failure_detection_time_is_check_interval_multiplied_by_fall_count() {
        let answers = [good(), bad(), bad(), bad(), bad(), good(), good()];
        let (_, changes) = play(answers.map(|answer| (0, answer))).await;
        let reason = "health-command broke, 3 times in a row".into();
        let expected = [
            (0, Health::Good),
            (300, Health::Bad(reason)),
            (600, Health::Good),
        ];
        assert_eq!(changes, expected);
    }

    #[tokio::test(start_paused = true)]
    async fn last_health_is_kept_for_60_s_if_probe_cannot_start() {
        // The probe cannot be started for 59.9 s, twice, with one success in between.
        let spell = || (0..600).map(|_| not_probed());
        let short = [good()].into_iter().chain(spell()).chain([good()]);
        let (_, changes) = play(short.chain(spell()).map(|tried| (0, tried))).await;
        assert_eq!(changes, [(0, Health::Good)]);

        let long = [good()].into_iter().chain((0..700).map(|_| not_probed()));
        let (_, changes) = play(long.map(|tried| (0, tried))).await;
        let reason = "health-command cannot be started, 3 times in a row".into();
        // The first failed start is at 100 ms; 60 s of grace and three failures follow.
        assert_eq!(changes, [(0, Health::Good), (60_300, Health::Bad(reason))]);
    }
}
