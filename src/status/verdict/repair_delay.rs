//! Pure: delays repair advice for problems that may be transient.
//!
//! For a few seconds, a stall, a reboot or a handover looks like a blocked port, a broken
//! cable or a dead machine. The verdict reports the symptom at once. It adds the repair advice only
//! after this host's daemon has seen the same kind of problem at every check for a while.
//! There is no delay in `doctor`, in Patroni mode, or with more than 100 groups.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use vip_core::election::time::Timestamp;

use super::kind::Kind;
use super::value::{Reason, Verdict};
use crate::status::GroupReport;

/// How long a problem must persist before a repair is advised. This is the default TTL, within
/// which a dead host drops out of its group.
pub(crate) const REPAIR_DELAY: Duration = Duration::from_secs(10);

/// The text that is shown instead of repair advice while a problem is new and may be transient.
///
/// The real advice appears once the daemon has seen the problem for `REPAIR_DELAY`. That never
/// happens for a problem that only a CLI command can see. So the text also mentions `doctor`, which
/// gives advice at once.
const CHECK_AGAIN: &str = "this may be temporary; check again in a few seconds, and run \
    `vip-elector doctor` if it persists";

/// For each reason code, the time since which it has been present at every check.
#[derive(Default)]
pub(crate) struct ProblemTimers(BTreeMap<String, Timestamp>);

impl ProblemTimers {
    /// Records the current verdicts of all groups, and returns the reason codes that have persisted
    /// for at least `REPAIR_DELAY`.
    pub(crate) fn persistent_codes(
        &mut self,
        verdicts: &[Verdict],
        now: Timestamp,
    ) -> BTreeSet<String> {
        let seen = verdicts.iter().flat_map(Verdict::reasons_and_notes);
        let since = |kind: &str| (kind.to_owned(), self.0.get(kind).copied().unwrap_or(now));
        self.0 = seen.map(|reason| since(timer_code(&reason.code))).collect();
        let persistent_codes = self.0.iter().filter(|(_, at)| now >= **at + REPAIR_DELAY);
        persistent_codes.map(|(kind, _)| kind.clone()).collect()
    }
}

/// Returns whether the problem with this `code` is too recent for repair advice, because the local
/// daemon has seen it for less than `REPAIR_DELAY`.
///
/// Returns false if there is no daemon, or if it does not measure how long problems last. The
/// advice is then given at once.
pub(super) fn is_new(code: &str, daemon: Option<&GroupReport>) -> bool {
    let persistent_codes = daemon.and_then(|daemon| daemon.host_report.as_ref()?.lasting.as_ref());
    persistent_codes.is_some_and(|persistent_codes| !persistent_codes.contains(timer_code(code)))
}

/// Replaces the reason's remedy with advice to check again, unless the problem has already
/// persisted for a while.
pub(super) fn postpone(mut reason: Reason, daemon: Option<&GroupReport>) -> Reason {
    if is_new(&reason.code, daemon) {
        let mut remedy = CHECK_AGAIN.to_owned();
        if reason.is(Kind::StoreSilent) {
            remedy += "; do not stop any vip-elector meanwhile";
        }
        reason.postponed = Some(std::mem::replace(&mut reason.remedy, remedy));
    }
    reason
}

/// Replaces the repair advice with "check again" for recent problems that are inferred from missing
/// replies, since those may be transient.
pub(super) fn postpone_transient(verdict: &mut Verdict, daemon: Option<&GroupReport>) {
    for reason in &mut verdict.reasons {
        if reason.kind().is_some_and(|kind| kind.rules().waits) {
            *reason = postpone(reason.clone(), daemon);
        }
    }
}

/// Returns the code under which the duration of a reason with this `code` is tracked. Related codes
/// share one timer.
fn timer_code(code: &str) -> &str {
    let kind = Kind::of_code(code).and_then(|kind| kind.rules().shares_timer_with);
    kind.map_or(code, |kind| kind.code())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::verdict::State;

    #[test]
    fn problem_counts_as_persistent_after_being_reported_continuously_for_ten_seconds() {
        let mut symptoms = ProblemTimers::default();
        let samples = [
            (0, Kind::StoreQuorum),
            (8, Kind::Firewall),
            (9, Kind::StoreQuorum),
            (18, Kind::StoreSilent),
            (19, Kind::StoreQuorum),
            (20, Kind::Firewall),
        ];
        let persistent_codes = samples.map(|(second, kind)| {
            let verdict = Verdict::of(State::AtRisk.because(kind, "", ""));
            symptoms
                .persistent_codes(
                    &[verdict],
                    Timestamp::from_boot(Duration::from_secs(second)),
                )
                .len()
        });
        assert_eq!(persistent_codes, [0, 0, 0, 0, 1, 0]);
    }
}
