//! Pure: when a silence is reason enough to advise a repair.
//!
//! For some seconds, a pause, a reboot or a move looks like a closed port, a dead cable or a lost machine. The verdict says at
//! once what was seen. Only its advice waits, until this host's daemon has seen the same kind of reason at every look for a while.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use vip_core::election::time::Timestamp;

use super::kind::Kind;
use super::value::{Reason, Verdict};
use crate::status::GroupReport;

/// A host that has died leaves its group within this time, which is the default TTL.
pub(crate) const PATIENCE: Duration = Duration::from_secs(10);

/// A command may keep seeing what its daemon does not see. So this names `doctor`, which has the advice at once.
const ASK_AGAIN: &str = "this may pass by itself, so ask again in some seconds; if it stays, vip-elector doctor says what to do";

/// Since when every look has shown each kind of reason.
#[derive(Default)]
pub(crate) struct Symptoms(BTreeMap<String, Timestamp>);

impl Symptoms {
    /// Records a look at all groups, and returns the kinds that have lasted.
    pub(crate) fn lasting(&mut self, verdicts: &[Verdict], now: Timestamp) -> BTreeSet<String> {
        let seen = verdicts.iter().flat_map(Verdict::reasons_and_notes);
        let since = |kind: &str| (kind.to_owned(), self.0.get(kind).copied().unwrap_or(now));
        self.0 = seen.map(|reason| since(lasts_as(&reason.code))).collect();
        let lasting = self.0.iter().filter(|(_, at)| now >= **at + PATIENCE);
        lasting.map(|(kind, _)| kind.clone()).collect()
    }
}

/// Returns whether a daemon keeps track of its reasons, and none like this one has lasted.
pub(super) fn is_new(code: &str, daemon: Option<&GroupReport>) -> bool {
    let lasting = daemon.and_then(|daemon| daemon.host_report.as_ref()?.lasting.as_ref());
    lasting.is_some_and(|lasting| !lasting.contains(lasts_as(code)))
}

/// Holds back the advice of a new reason.
pub(super) fn postpone(mut reason: Reason, daemon: Option<&GroupReport>) -> Reason {
    if is_new(&reason.code, daemon) {
        let mut remedy = ASK_AGAIN.to_owned();
        if reason.is(Kind::StoreSilent) {
            remedy += "; do not stop any vip-elector meanwhile";
        }
        reason.postponed = Some(std::mem::replace(&mut reason.remedy, remedy));
    }
    reason
}

/// Holds back the advice of each new reason whose kind always rests on a silence.
pub(super) fn postpone_silences(verdict: &mut Verdict, daemon: Option<&GroupReport>) {
    for reason in &mut verdict.reasons {
        if reason.kind().is_some_and(|kind| kind.rules().waits) {
            *reason = postpone(reason.clone(), daemon);
        }
    }
}

/// Returns the code under which a reason counts as having lasted.
fn lasts_as(code: &str) -> &str {
    let kind = Kind::of_code(code).and_then(|kind| kind.rules().lasts_as);
    kind.map_or(code, |kind| kind.code())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::verdict::State;

    #[test]
    fn a_kind_lasts_only_if_no_look_has_missed_it() {
        let mut symptoms = Symptoms::default();
        let looks = [
            (0, Kind::StoreQuorum),
            (8, Kind::Firewall),
            (9, Kind::StoreQuorum),
            (18, Kind::StoreSilent),
            (19, Kind::StoreQuorum),
            (20, Kind::Firewall),
        ];
        let lasting = looks.map(|(second, kind)| {
            let verdict = Verdict::of(State::AtRisk.because(kind, "", ""));
            symptoms
                .lasting(
                    &[verdict],
                    Timestamp::from_boot(Duration::from_secs(second)),
                )
                .len()
        });
        assert_eq!(lasting, [0, 0, 0, 0, 1, 0]);
    }
}
