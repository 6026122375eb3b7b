//! Pure: puts the troubles of a machine of the private etcd first, and leaves out their symptoms.

use super::report::{Finding, Findings, Level, Subject};
use crate::private_etcd::{Effect, Trouble};
use crate::status::verdict::Verdict;

/// Returns what is left to say of a group after the troubles.
pub(super) fn rest_of(verdict: &Verdict, troubles: &[Trouble]) -> Verdict {
    let mut rest = verdict.clone();
    rest.explain_by(troubles, false);
    rest.reasons.retain(|reason| {
        troubles
            .iter()
            .all(|trouble| !reason.is(trouble.effect.into()))
    });
    rest
}

pub(super) fn judge(troubles: &[Trouble], mut others: Vec<Finding>) -> Vec<Finding> {
    let mut causes = Findings::of(None);
    for Trouble {
        effect,
        what,
        remedy,
    } in troubles
    {
        match effect {
            Effect::Refused | Effect::DiskFills | Effect::Later => {
                causes.warning(Subject::Machine, what, remedy)
            }
            Effect::DaemonDown => causes.problem(Subject::Machine, what, remedy),
            Effect::LockedOut | Effect::MemberDown => {
                causes.problem(Subject::Machine, what, remedy);
                // The verdict names the other machines that are down.
                others
                    .retain(|finding| finding.about != Subject::Etcd || finding.level == Level::Ok);
            }
        }
    }
    [causes.done(), others].concat()
}
