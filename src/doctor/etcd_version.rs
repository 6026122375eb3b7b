//! Pure: checks that the private etcd's members run the same minor version, and that the locally
//! installed etcd binary is compatible with them.

use vip_store::etcd::probe::StatusResult;

use super::report::{Findings, Subject};
use crate::private_etcd::minor_version::{Running, Site, version_mismatch};
use crate::system::etcd::Version;

/// Adds the findings about etcd versions. `installed` is the version of the local etcd binary, if
/// this machine runs a member.
pub(super) fn evaluate(
    members: &[StatusResult],
    installed: Option<Version>,
    findings: &mut Findings,
) {
    let running = Vec::from_iter(members.iter().filter_map(|member| {
        Some(Running {
            machine: member.label.clone(),
            version: Version::read(&member.status.as_ref().ok()?.version)?,
            cluster: None,
        })
    }));
    let all = running.iter().map(|member| member.version.minor);
    let (Some(oldest), Some(newest)) = (all.clone().min(), all.max()) else {
        return;
    };
    let behind = running
        .iter()
        .filter(|member| member.version.minor < newest);
    let behind = Vec::from_iter(behind.map(|member| member.machine.as_str())).join(" and ");
    if oldest < newest {
        findings.warning(
            Subject::Members,
            format!("the upgrade of etcd to {newest} is incomplete; an older minor version still runs at {behind}"),
            format!("on each of these machines, one at a time, {}, and run: sudo systemctl restart vip-elector-etcd", oldest.next().how_to_install()),
        );
    }
    // An etcd cluster's version is the minor version of its oldest member.
    let running = running.into_iter().map(|member| Running {
        cluster: Some(oldest),
        ..member
    });
    let site = Site {
        running: running.collect(),
        is_added: false,
        may_hide_older: false,
    };
    if let Some(mismatch) = installed.and_then(|own| version_mismatch(Ok(own), &site, "")) {
        findings.problem(
            Subject::Machine,
            mismatch,
            "fix the etcd version before you restart this machine or its etcd",
        );
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use vip_store::etcd::probe::Status;

    use super::*;

    fn messages(running: [&str; 2], installed: &str) -> Vec<String> {
        let members = running.map(|version| StatusResult {
            label: format!("the member with {version}"),
            took: Duration::ZERO,
            status: Ok(Status {
                version: version.to_owned(),
                has_leader: true,
                errors: Vec::new(),
            }),
        });
        let mut findings = Findings::of(None);
        evaluate(&members, Version::read(installed), &mut findings);
        findings
            .done()
            .into_iter()
            .map(|finding| finding.what)
            .collect()
    }

    #[test]
    fn incompatible_installed_etcd_version_is_reported() {
        assert!(messages(["3.4.23", "3.4.30"], "3.5.16").is_empty());
        assert!(messages(["3.4.23"; 2], "3.6.13")[0].contains("would crash the older members"));
        assert!(messages(["3.5.16"; 2], "3.4.23")[0].contains("too old for the other members"));
    }

    #[test]
    fn partial_etcd_upgrade_lists_outdated_members() {
        let messages = messages(["3.5.16", "3.4.23"], "3.4.23");
        assert!(matches!(&messages[..], [only] if only.ends_with("at the member with 3.4.23")));
    }
}
