//! Pure: checks whether the lock-delay is long enough for the longest stall that the daemon has
//! measured, and suggests a value if it is not.

use std::time::Duration;

use vip_core::election::lease::{LONGEST_DIRECT_LOCK_DELAY, LeaseParams, MAX_LOCK_DELAY};

use super::report::{Findings, Subject};
use crate::config::duration::Go;
use crate::status::GroupReport;

/// How much longer than the daemon's longest measured stall the lock-delay should be. The margin is
/// needed because the leader's lease ends before the lock-delay does, and the real stall may be
/// longer than the measured one.
const MARGIN: Duration = Duration::from_millis(500);

/// The lower limit of that margin, which is otherwise at most half of the lock-delay. The lease's
/// own margin and the fence's rounding do not shrink with the lock-delay.
const MIN_MARGIN: Duration = Duration::from_millis(100);

/// Adds a finding about the longest process stall that `daemon` reports. `params` are the parameters
/// of the daemon's shortest lease.
pub(super) fn evaluate(daemon: &GroupReport, params: LeaseParams, findings: &mut Findings) {
    let report = daemon.host_report.as_ref();
    if let Some(ms) = report.and_then(|report| report.longest_pause_ms) {
        evaluate_stall(Duration::from_millis(ms), params, findings);
    }
}

fn evaluate_stall(stall: Duration, params: LeaseParams, findings: &mut Findings) {
    let (ms, delay) = (stall.as_millis(), params.lock_delay());
    let what = format!("the daemon stalled for up to {ms} ms in the last day or two");
    if stall + (delay / 2).clamp(MIN_MARGIN, MARGIN) <= delay {
        return findings.ok(
            Subject::Pauses,
            format!(
                "{what}, which is too short to cause a failover with a lock-delay of {}",
                Go(delay)
            ),
        );
    }
    let cause = "find out what stalls this machine, such as a snapshot, a backup or swapping";
    let fitting =
        Duration::from_secs((stall + MARGIN).as_secs() + 1).max(LONGEST_DIRECT_LOCK_DELAY);
    let cost = match fitting > LONGEST_DIRECT_LOCK_DELAY {
        true => {
            "a failover then takes the lock-delay plus about 1 s, and such a stall causes no failover but may interrupt the VIP's traffic"
        }
        false => "a failover then takes that long",
    };
    let remedy = match (fitting > MAX_LOCK_DELAY, fitting > params.ttl()) {
        (true, _) => cause.to_owned(),
        (false, needs_ttl) => format!(
            "set lock-delay: {}{} under `vip-elector:` on all hosts, replacing any existing value, and reload ({cost}); or {cause}",
            Go(fitting),
            match needs_ttl {
                true => format!(" and ttl: {}", Go(fitting)),
                false => String::new(),
            }
        ),
    };
    findings.warning(
        Subject::Pauses,
        format!(
            "{what}; the leader loses the VIP if a stall comes close to the lock-delay of {}",
            Go(delay)
        ),
        remedy,
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::finding::Level;

    #[test]
    fn remedy_suggests_lock_delay_longer_than_measured_stall() {
        let ms = Duration::from_millis;
        for (stall, delay, level, remedy) in [
            (400, 850, Level::Ok, ""),
            (450, 850, Level::Warning, "set lock-delay: 2s under"),
            (1490, 850, Level::Warning, "set lock-delay: 2s under"),
            (50, 150, Level::Ok, ""),
            (70, 150, Level::Warning, "set lock-delay: 2s under"),
            (1490, 2000, Level::Ok, ""),
            (1600, 2000, Level::Warning, "set lock-delay: 3s under"),
            (
                11_000,
                2000,
                Level::Warning,
                "set lock-delay: 12s and ttl: 12s",
            ),
            (90_000, 2000, Level::Warning, "find out"),
        ] {
            let mut findings = Findings::default();
            evaluate_stall(
                ms(stall),
                LeaseParams::managed(ms(delay), ms(10_000)),
                &mut findings,
            );
            let found = &findings.done()[0];
            let advice = found.remedy.as_deref().unwrap_or_default();
            assert!(
                found.level == level && advice.starts_with(remedy),
                "{found:?}"
            );
        }
    }
}
