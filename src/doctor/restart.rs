//! Pure: which findings keep `vip-elector-renew` from giving a unit a new process.

use vip_core::election::cause::Cause;

use super::finding::{Finding, Level};
use super::subject::Subject;
use crate::cli::Restart;

/// The findings about access to the key. A failing health check must not block a renewal.
const ACCESS: [Subject; 7] = [
    Subject::Consul,
    Subject::Etcd,
    Subject::Token,
    Subject::Acl,
    Subject::User,
    Subject::Lock,
    Subject::Leader,
];

/// Keeps only the findings that stand in the way, and returns whether the unit may be restarted.
pub(crate) fn judge(restart: Restart, findings: &mut Vec<Finding>) -> bool {
    // The verdict describes the running process, whose trouble the restart is meant to fix.
    findings.retain(|finding| finding.about != Subject::Verdict);
    // Only the store can tell half a password from a whole one.
    let is_key_read = findings.iter().any(|finding| {
        matches!(finding.about, Subject::Lock | Subject::Leader)
            && matches!(finding.level, Level::Ok | Level::Warning)
    });
    let is_obstacle = |finding: &Finding| match restart {
        Restart::Renewal => {
            finding.level == Level::Problem && ACCESS.contains(&finding.about)
                || finding.level >= Level::Warning && finding.causes.iter().any(Cause::is_tls)
        }
        // A new version may refuse a CA that the old one accepts. A server that does not answer does not block an upgrade.
        Restart::Upgrade => finding.causes.contains(&Cause::UnfitCa),
    };
    if findings.iter().any(is_obstacle) {
        findings.retain(is_obstacle);
        return false;
    }
    is_key_read || restart == Restart::Upgrade
}

#[cfg(test)]
mod tests {
    use super::Level::{Ok, Problem, Unknown, Warning};
    use super::*;

    #[test]
    fn only_trouble_on_the_way_to_the_key_holds_a_restart_up() {
        let unfit = &[
            Cause::Tls {
                remedy: String::new(),
            },
            Cause::UnfitCa,
        ][..];
        let (tls, none) = (&unfit[..1], &[][..]);
        let read = (Ok, Subject::Lock, none);
        for (found, allowed) in [
            (vec![read], [true, true]),
            (vec![read, (Problem, Subject::Health, none)], [true, true]),
            (vec![read, (Problem, Subject::Verdict, unfit)], [true, true]),
            (vec![read, (Problem, Subject::Acl, none)], [false, true]),
            (vec![read, (Warning, Subject::Etcd, tls)], [false, true]),
            (vec![read, (Warning, Subject::Etcd, unfit)], [false, false]),
            (vec![(Unknown, Subject::Lock, none)], [false, true]),
        ] {
            let findings = found.iter().map(|&(level, about, causes)| Finding {
                level,
                about,
                group: None,
                what: String::new(),
                causes: causes.to_vec(),
                remedy: None,
                is_ready: false,
            });
            let allows = |restart| judge(restart, &mut findings.clone().collect());
            let both = [Restart::Renewal, Restart::Upgrade].map(allows);
            assert_eq!(both, allowed, "{found:?}");
        }
    }
}
