//! Pure: which findings keep `vip-elector-renew` from giving a unit a new process.

use vip_store::cause::Cause;
use vip_store::tls::has_unfit_ca;

use super::finding::{Finding, Level};
use crate::cli::Restart;

/// The findings about access to the key. A failing health check must not block a renewal.
const ACCESS: [&str; 7] = ["consul", "etcd", "token", "acl", "user", "lock", "leader"];

/// Keeps only the findings that stand in the way, and returns whether the unit may be restarted.
pub(crate) fn judge(restart: Restart, findings: &mut Vec<Finding>) -> bool {
    // The verdict describes the running process, whose trouble the restart is meant to fix.
    findings.retain(|finding| finding.about != "verdict");
    // Only the store can tell half a password from a whole one.
    let is_key_read = findings.iter().any(|finding| {
        matches!(finding.about, "lock" | "leader")
            && matches!(finding.level, Level::Ok | Level::Warning)
    });
    let is_obstacle = |finding: &Finding| match restart {
        Restart::Renewal => {
            finding.level == Level::Problem && ACCESS.contains(&finding.about)
                || finding.level >= Level::Warning && Cause::Tls.is_in(&finding.what)
        }
        // A new version may refuse a CA that the old one accepts. A server that does not answer does not block an upgrade.
        Restart::Upgrade => has_unfit_ca(&finding.what),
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
        let (read, unfit) = ((Ok, "lock", "free"), "TLS: its CA 'ca' lacks CA:TRUE");
        for (found, allowed) in [
            (vec![read], [true, true]),
            (vec![read, (Problem, "health", "fails")], [true, true]),
            (vec![read, (Problem, "verdict", unfit)], [true, true]),
            (vec![read, (Problem, "acl", "no right")], [false, true]),
            (vec![read, (Warning, "etcd", "TLS: eof")], [false, true]),
            (vec![read, (Warning, "etcd", unfit)], [false, false]),
            (vec![(Unknown, "lock", "no answer")], [false, true]),
        ] {
            let findings = found.iter().map(|&(level, about, what)| Finding {
                level,
                about,
                group: None,
                what: what.to_owned(),
                remedy: None,
                is_ready: false,
            });
            let allows = |restart| judge(restart, &mut findings.clone().collect());
            let both = [Restart::Renewal, Restart::Upgrade].map(allows);
            assert_eq!(both, allowed, "{found:?}");
        }
    }
}
