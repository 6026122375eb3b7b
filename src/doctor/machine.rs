//! Pure: on a machine that runs the private etcd, lists local faults first and omits the findings
//! that are only their symptoms.

use super::report::{Findings, Level, Subject};
use crate::private_etcd::{Effect, Trouble};
use crate::status::verdict::{Reason, Verdict};

/// Returns `verdict` without the reasons that this machine's `troubles` already explain.
pub(super) fn rest_of(verdict: &Verdict, troubles: &[Trouble]) -> Verdict {
    let mut rest = verdict.clone();
    rest.explain_by(troubles, false);
    let is_trouble = |reason: &Reason| troubles.iter().any(|one| reason.is(one.effect.into()));
    rest.reasons.retain(|reason| !is_trouble(reason));
    rest
}

pub(super) fn judge(troubles: &[Trouble], mut others: Findings) -> Findings {
    let mut findings = Findings::of(None);
    for trouble in troubles {
        let (what, remedy) = (&trouble.what, &trouble.remedy);
        match trouble.effect {
            Effect::Refused | Effect::DiskFills | Effect::Later => {
                findings.warning(Subject::Machine, what, remedy)
            }
            Effect::DaemonDown => findings.problem(Subject::Machine, what, remedy),
            Effect::LockedOut | Effect::MemberDown => {
                findings.problem(Subject::Machine, what, remedy);
                // Drop the etcd endpoint errors, which are symptoms of this fault. The group's
                // verdict lists any other machines that are down.
                others.retain(|other| other.about != Subject::Etcd || other.level == Level::Ok);
            }
        }
    }
    findings.append(others);
    findings
}
