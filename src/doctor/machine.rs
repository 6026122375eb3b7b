//! Pure: orders the `doctor` findings on a machine that runs vip-elector's own etcd server, as set
//! up by `init` or `join`. Faults of this machine come first, and findings that are only their
//! symptoms are omitted.

use super::report::{Findings, Level, Subject};
use crate::private_etcd::{Effect, EtcdProblem};
use crate::status::verdict::{Reason, Verdict};

/// Returns a copy of `verdict` without the issues that are caused by `problems`, the faults of this
/// machine's etcd server. `doctor` reports those faults separately.
///
/// `verdict` is a group's assessment of whether a failover would work.
pub(super) fn without_explained(verdict: &Verdict, problems: &[EtcdProblem]) -> Verdict {
    let mut rest = verdict.clone();
    rest.explain_by(problems, false);
    let is_problem = |reason: &Reason| problems.iter().any(|one| reason.is(one.effect.into()));
    rest.reasons.retain(|reason| !is_problem(reason));
    rest
}

pub(super) fn evaluate(problems: &[EtcdProblem], mut others: Findings) -> Findings {
    let mut findings = Findings::of(None);
    for problem in problems {
        let (what, remedy) = (&problem.what, &problem.remedy);
        match problem.effect {
            Effect::Refused | Effect::DiskFills | Effect::Latent => {
                findings.warning(Subject::Machine, what, remedy)
            }
            Effect::DaemonDown => findings.problem(Subject::Machine, what, remedy),
            Effect::LockedOut | Effect::MemberDown => {
                findings.problem(Subject::Machine, what, remedy);
                // This machine's fault has been reported, so drop the errors about unreachable etcd
                // endpoints, which are its symptoms. Other machines that are down still appear in
                // the group's findings.
                others.retain(|other| other.about != Subject::Etcd || other.level == Level::Ok);
            }
        }
    }
    findings.append(others);
    findings
}
