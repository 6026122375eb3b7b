//! Pure: decides which `doctor` findings prevent `vip-elector-renew` from restarting the daemon.

use vip_core::election::cause::Cause;

use super::finding::{Finding, Level};
use super::subject::Subject;
use crate::cli::Restart;

/// The kinds of findings that show whether the store can be accessed. A problem of these kinds
/// blocks the restart that loads renewed credentials. `Health` is excluded, because a failing
/// health check must not block that restart.
const ACCESS: [Subject; 7] = [
    Subject::Consul,
    Subject::Etcd,
    Subject::Token,
    Subject::Acl,
    Subject::User,
    Subject::Lock,
    Subject::Leader,
];

/// Returns whether the daemon may be restarted. If `findings` contains problems that block the
/// restart, it is reduced to just those.
///
/// A restart for renewed credentials is also refused if no finding shows a successful read from the
/// store.
pub(crate) fn evaluate(restart: Restart, findings: &mut Vec<Finding>) -> bool {
    // Ignore the findings on whether a failover would work. They describe the running process,
    // whose problems the restart is meant to fix.
    findings.retain(|finding| finding.about != Subject::Verdict);
    // Renewed credentials may be only partly written. Only a successful read from the store shows
    // that they are valid.
    let is_key_read = findings.iter().any(|finding| {
        matches!(finding.about, Subject::Lock | Subject::Leader)
            && matches!(finding.level, Level::Ok | Level::Warning)
    });
    let is_obstacle = |finding: &Finding| match restart {
        Restart::Renewal => {
            finding.level == Level::Problem && ACCESS.contains(&finding.about)
                || finding.level >= Level::Warning && finding.causes.iter().any(Cause::is_tls)
        }
        // Only one problem blocks an upgrade: a CA certificate that this version rejects. The old
        // version may have accepted it, so the upgrade could break a working daemon.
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
    fn daemon_restart_is_refused_only_for_problems_with_store_access() {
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
            let allows = |restart| evaluate(restart, &mut findings.clone().collect());
            let both = [Restart::Renewal, Restart::Upgrade].map(allows);
            assert_eq!(both, allowed, "{found:?}");
        }
    }
}
