//! Pure: checks whether the store confirms lock ownership quickly enough for the lock-delay, and
//! suggests a longer lock-delay if not.

use std::time::Duration;

use vip_core::election::lease::{LeaseParams, MAX_LOCK_DELAY};
use vip_store::access::StoreKind;

use super::report::Findings;
use crate::config::duration::Go;

/// The upper limit on the daemon's timeout for most store requests, regardless of the lock-delay.
const MAX_CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns how long the store may take to confirm that the leader holds the lock, before the
/// leader's lease runs out.
///
/// A host that can block its VIP with nftables tolerates slower responses. Only half of that longer
/// time counts here, because a new leader's lease must last for two consecutive requests.
pub(super) fn max_response_time(params: &LeaseParams) -> Duration {
    params
        .longest_answer()
        .max(params.longest_fenced_answer() / 2)
}

/// Adds a finding about `took`, the time that the store needed to confirm lock ownership. More than
/// half of the allowed time gives a warning.
pub(super) fn evaluate(
    kind: StoreKind,
    took: Duration,
    params: LeaseParams,
    findings: &mut Findings,
) {
    let (about, store) = (kind.into(), super::store_title(kind));
    let (allowed, ms) = (max_response_time(&params), took.as_millis());
    if took >= MAX_CALL_TIMEOUT {
        return findings.problem(
            about,
            format!("{store} did not confirm lock ownership within {}, which is too slow for any lock-delay", Go(MAX_CALL_TIMEOUT)),
            format!("check that {store} has a quorum; if so, check the disks of its servers and the network between them"),
        );
    }
    if took <= allowed / 2 {
        return findings.ok(
            about,
            format!("{store} confirms lock ownership within {} ms", ms + 1),
        );
    }
    let (option, value) = match params.is_managed() {
        true => ("lock-delay", params.lock_delay()),
        false => ("ttl", params.ttl()),
    };
    let what = format!(
        "{store} is too slow for a {option} of {}: confirming lock ownership takes {ms} ms (more under load), \
         and above {} ms the leader can lose the VIP",
        Go(value),
        allowed.as_millis()
    );
    let remedy = format!(
        "find out why {store} is slow (often its disk), or set {} on all hosts, which makes a failover slower",
        sufficient_flags(took, params)
    );
    match took > allowed {
        true => findings.problem(about, what, remedy),
        false => findings.warning(about, what, remedy),
    }
}

/// Returns `--lock-delay` and `--ttl` flags that are large enough for a store whose response time
/// is `took`. They allow for the daemons' own load doubling that time.
fn sufficient_flags(took: Duration, params: LeaseParams) -> String {
    let needed = (took * 2).min(MAX_CALL_TIMEOUT) * 2;
    let with = |span: Duration| match params.is_managed() {
        true => LeaseParams::managed(span, params.ttl().max(span)),
        false => LeaseParams::companion(params.lock_delay(), span),
    };
    let mut spans =
        (params.span().as_secs() + 1..MAX_LOCK_DELAY.as_secs()).map(Duration::from_secs);
    let span = spans.find(|span| with(*span).longest_answer() >= needed);
    let fitting = with(span.unwrap_or(MAX_LOCK_DELAY));
    let options = [
        ("lock-delay", params.lock_delay(), fitting.lock_delay()),
        ("ttl", params.ttl(), fitting.ttl()),
    ];
    let raised = options.into_iter().filter(|(_, now, then)| then > now);
    Vec::from_iter(raised.map(|(name, _, value)| format!("--{name}={}", Go(value)))).join(" and ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::finding::Level;

    #[test]
    fn remedy_for_slow_store_suggests_longer_lock_delay_or_ttl() {
        let seconds = Duration::from_secs;
        let managed = |delay, ttl| LeaseParams::managed(seconds(delay), seconds(ttl));
        let companion = |ttl| LeaseParams::companion(seconds(2), seconds(ttl));
        for (ms, params, level, remedy) in [
            (300, managed(3, 10), Level::Ok, ""),
            (
                600,
                managed(3, 10),
                Level::Warning,
                "set --lock-delay=5s on",
            ),
            (600, managed(3, 10).with_fence(), Level::Ok, ""),
            (1200, managed(5, 10), Level::Ok, ""),
            (
                1900,
                managed(3, 10),
                Level::Problem,
                "set --lock-delay=7s on",
            ),
            (
                600,
                managed(3, 3),
                Level::Warning,
                "set --lock-delay=5s and --ttl=5s on",
            ),
            (600, companion(10), Level::Ok, ""),
            (600, companion(1), Level::Warning, "set --ttl=4s on"),
            (2500, managed(20, 20), Level::Problem, "check the disks"),
        ] {
            let mut findings = Findings::default();
            evaluate(
                StoreKind::Etcd,
                Duration::from_millis(ms),
                params,
                &mut findings,
            );
            let found = &findings.done()[0];
            let advice = found.remedy.as_deref().unwrap_or_default();
            assert!(found.level == level && advice.contains(remedy), "{found:?}");
        }
    }
}
