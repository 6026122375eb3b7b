//! Pure: evaluates etcd for `doctor`: its members, their versions, and the user's permissions.

use std::collections::BTreeSet;
use std::time::Duration;

use vip_core::election::call::{Failure, FailureKind};
use vip_core::election::cause::Cause;
use vip_store::etcd::probe::{Status, StatusResult};
use vip_store::explanation::Explanation;
use vip_store::text::shell_word;

use super::acl::etcd::RequiredPermission;
use super::report::{Findings, Subject};
use crate::system::etcd::{MinorVersion, Version};

const SET_USER_ADVICE: &str =
    "set etcd-user and etcd-password-file to a valid etcd user, for both the daemon and doctor";

/// The facts gathered from etcd.
#[derive(Debug, Default)]
pub(super) struct EtcdFacts {
    pub(super) endpoints: Vec<StatusResult>,
    /// The number of voting etcd members; `None` if it could not be read.
    pub(super) members: Option<usize>,
    /// The user whose rights were tested.
    pub(super) user: Option<String>,
    pub(super) rights: Vec<(RequiredPermission, Result<(), Failure>)>,
    /// The trigger keys that another program holds.
    pub(super) held_by_others: Vec<String>,
    pub(super) manages_vip: bool,
    /// Whether this is the private etcd that `vip-elector join` installs.
    pub(super) is_private: bool,
}

/// Returns whether a member knows a raft leader.
pub(super) fn has_leader(endpoints: &[StatusResult]) -> bool {
    statuses(endpoints).any(|status| status.has_leader)
}

fn statuses(endpoints: &[StatusResult]) -> impl Iterator<Item = &Status> {
    endpoints.iter().flat_map(|endpoint| &endpoint.status)
}

/// Adds the findings about etcd.
///
/// `max_response_time` is the response time above which a leader loses the VIP. `is_vouched` is true
/// if every group's leader has voters, which are peers that extend its lease.
pub(super) fn evaluate(
    facts: &EtcdFacts,
    max_response_time: Duration,
    is_vouched: bool,
    findings: &mut Findings,
) {
    let reached = has_leader(&facts.endpoints);
    for endpoint in &facts.endpoints {
        match private_failure(endpoint).filter(|_| facts.is_private) {
            Some((what, remedy)) if reached => findings.warning(Subject::Etcd, what, remedy),
            Some((what, remedy)) => findings.problem(Subject::Etcd, what, remedy),
            None => evaluate_endpoint(endpoint, reached, max_response_time, findings),
        }
    }
    // Warn about old etcd versions that can expire a live session. Skip this if every leader has
    // voters (peers that extend its lease), because it then keeps the VIP anyway. Also skip it on
    // the private etcd, where a lack of voters gets its own warning.
    if !is_vouched && !facts.is_private {
        evaluate_versions(&facts.endpoints, findings);
    }
    evaluate_members(facts, findings);
    evaluate_permissions(facts, findings);
    for key in &facts.held_by_others {
        let what = format!("{key} is held by another program, such as the Go vip-elector");
        match facts.manages_vip {
            true => findings.problem(
                Subject::Lock,
                format!("{what}, which does not wait for the previous leader to release the VIP"),
                "replace that program on all hosts before you set --manage-vip",
            ),
            false => findings.warning(
                Subject::Lock,
                format!("{what}, which does not support handovers, drains or priorities"),
                "replace that program on all hosts, one at a time",
            ),
        }
    }
}

/// Returns a description and advice if a member of the private etcd is unusable. The member may be
/// the local one.
fn private_failure(endpoint: &StatusResult) -> Option<(Explanation, &'static str)> {
    match &endpoint.status {
        Err(failure) if failure.has(&Cause::OtherCluster) => None,
        Err(failure) => Some((failure.into(), "run `sudo vip-elector status` to see which machines are down or have a new IP address; a member without quorum does not respond either")),
        Ok(status) => (!status.has_leader).then(|| (
            format!("{} responds, but cannot reach enough etcd members for a quorum", endpoint.label).into(),
            "start the other machines, and allow TCP between all machines (port 8580 by default); do not stop or restart any vip-elector meanwhile",
        )),
    }
}

fn evaluate_endpoint(
    endpoint: &StatusResult,
    reached: bool,
    max_response_time: Duration,
    findings: &mut Findings,
) {
    let (label, took) = (&endpoint.label, endpoint.took.as_millis());
    match &endpoint.status {
        Err(failure) if failure.has(&Cause::OtherCluster) => findings.problem(
            Subject::Etcd,
            failure,
            "list the members of only one etcd cluster; each cluster would elect its own leader (split brain)",
        ),
        Err(failure) if reached => findings.warning(
            Subject::Etcd,
            failure,
            format!("check that {label} is running and reachable, or remove it from the endpoints"),
        ),
        Err(failure) if failure.kind == FailureKind::Denied || failure.has(&Cause::WrongPassword) => {
            findings.problem(Subject::User, failure, SET_USER_ADVICE);
        }
        Err(failure) if failure.causes.iter().any(Cause::may_be_tls) => {
            findings.problem(Subject::Etcd, failure, "fix the TLS settings; etcd itself is reachable");
        }
        Err(failure) => findings.problem(
            Subject::Etcd,
            failure,
            "check that etcd is running and has a quorum, or correct --etcd-endpoints or dcs-endpoints",
        ),
        Ok(Status { has_leader: false, .. }) if reached => findings.warning(
            Subject::Etcd,
            format!("{label} responds, but reports no raft leader"),
            "check that this member can reach the other etcd members",
        ),
        Ok(Status { has_leader: false, .. }) => findings.problem(
            Subject::Etcd,
            format!("{label} responds, but reports no raft leader"),
            "check the members with `etcdctl endpoint status --cluster`. Do not stop or restart any vip-elector, \
             because no failover is possible until etcd has a raft leader",
        ),
        Ok(_) if endpoint.took > max_response_time / 2 => findings.warning(
            Subject::Etcd,
            format!("{label} took {took} ms to respond, and at {} ms the leader loses the VIP", max_response_time.as_millis()),
            "find out why etcd is slow, or raise --lock-delay",
        ),
        Ok(Status { version, .. }) if version.is_empty() => findings.warning(
            Subject::Etcd,
            format!(
                "{label} shows its status only to root, and does not serve /metrics; if this member fails while it is \
                 the raft leader, a healthy host may lose the VIP for a few seconds"
            ),
            "remove etcd's --listen-client-http-urls so that this port also serves HTTP, or upgrade etcd: 3.5 to 3.5.32, 3.6 to 3.6.12, and 3.4 to 3.5.32 on all members",
        ),
        Ok(Status { version, .. }) => {
            findings.ok(Subject::Etcd, format!("{label} responds within {} ms, version {version}", took + 1));
        }
    }
}

fn evaluate_versions(endpoints: &[StatusResult], findings: &mut Findings) {
    let versions = BTreeSet::from_iter(statuses(endpoints).map(|status| &status.version));
    for version in versions {
        let Some(upgrade) = Version::read(version).and_then(stall_bug_upgrade_advice) else {
            continue;
        };
        findings.warning(
            Subject::Members,
            format!("etcd {version} can expire live sessions after its raft leader stalls, which can cause a needless failover"),
            upgrade,
        );
    }
}

fn evaluate_members(facts: &EtcdFacts, findings: &mut Findings) {
    match (facts.members, facts.endpoints.len()) {
        (None | Some(..3), _) => {}
        (Some(members), 1) => findings.warning(
            Subject::Members,
            format!("etcd has {members} members, but only one endpoint is configured; if that member is down, this host cannot take over"),
            "list all members in dcs-endpoints, with the local member first",
        ),
        (Some(members), _) => findings.ok(Subject::Members, format!("etcd has {members} members")),
    }
}

/// Returns upgrade advice if a stalled etcd leader of this version can expire live leases.
///
/// The advice never skips a minor version, because a member that does so crashes the others.
const fn stall_bug_upgrade_advice(
    Version {
        minor: series,
        patch,
    }: Version,
) -> Option<&'static str> {
    match (series, patch) {
        (MinorVersion(3, ..4), _) => {
            Some("upgrade all members one minor version at a time, up to 3.4.31")
        }
        (MinorVersion(3, 4), ..31) => Some("upgrade to 3.4.31 or a later 3.4.x"),
        (MinorVersion(3, 5), ..13) => Some("upgrade to 3.5.13 or a later 3.5.x"),
        _ => None,
    }
}

fn evaluate_permissions(EtcdFacts { user, rights, .. }: &EtcdFacts, findings: &mut Findings) {
    // Warn if `doctor` logged in as root, which passes every permission check. This happens easily:
    // the shell in which the role was created often still has `ETCDCTL_USER` set to root.
    if user.as_deref() == Some("root") {
        findings.warning(
            Subject::User,
            "doctor logged in to etcd as root, so it cannot check the permissions of another user",
            "unset ETCDCTL_USER, which overrides the config file; give the daemon a user with the role from `vip-elector acl-policy`",
        );
    }
    let give_role = match user {
        Some(user) => format!("etcdctl user grant-role {} vip-elector", shell_word(user)),
        None => "set etcd-user, or grant the role to the user named in the client certificate's CN"
            .to_owned(),
    };
    if !rights.is_empty() && rights.iter().all(|(_, tried)| tried.is_ok()) {
        let what = "this host may read and write all keys that it needs";
        findings.ok(Subject::User, what);
    }
    for (need, tried) in rights {
        let Err(failure) = tried else { continue };
        let keys = match need.is_prefix {
            true => format!("the keys below '{}'", need.key),
            false => format!("'{}'", need.key),
        };
        match (failure.kind == FailureKind::Denied, need.without) {
            (false, _) => {
                return findings.unknown(Subject::User, failure, "see the etcd findings above");
            }
            _ if !failure.has(&Cause::NoPermission) => {
                return findings.problem(Subject::User, failure, SET_USER_ADVICE);
            }
            (true, None) => findings.problem(
                Subject::User,
                format!("this host may not write {keys}, so it cannot become the leader"),
                format!(
                    "{}; if the role already has this permission: {give_role}",
                    need.command()
                ),
            ),
            (true, Some(without)) => {
                findings.warning(
                    Subject::User,
                    format!("this host may not write {keys}, so {without}"),
                    need.command(),
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::finding::Level;

    fn member(version: &str) -> StatusResult {
        StatusResult {
            label: "http://192.0.2.1:2379".to_owned(),
            took: Duration::ZERO,
            status: Ok(Status {
                version: version.to_owned(),
                has_leader: true,
                errors: Vec::new(),
            }),
        }
    }

    fn worst(endpoints: Vec<StatusResult>) -> Option<Level> {
        let facts = EtcdFacts {
            endpoints,
            members: Some(3),
            ..EtcdFacts::default()
        };
        let mut findings = Findings::of(None);
        evaluate(&facts, Duration::from_secs(1), false, &mut findings);
        findings.done().iter().map(|finding| finding.level).max()
    }

    #[test]
    fn doctor_does_not_warn_about_etcd_bug_that_leader_can_survive() {
        let facts = EtcdFacts {
            endpoints: vec![member("3.4.23")],
            ..EtcdFacts::default()
        };
        let mut findings = Findings::of(None);
        evaluate(&facts, Duration::from_secs(1), true, &mut findings);
        assert!(
            findings
                .done()
                .iter()
                .all(|finding| finding.level == Level::Ok)
        );
    }

    #[test]
    fn old_etcd_version_or_single_endpoint_causes_warning() {
        let good = || member("3.5.13");
        assert_eq!(worst(vec![good(), member("3.6.0")]), Some(Level::Ok));
        assert_eq!(worst(vec![good(), member("3.4.31")]), Some(Level::Ok));
        assert_eq!(worst(vec![good(), member("3.4.23")]), Some(Level::Warning));
        assert_eq!(worst(vec![good(), member("3.5.12")]), Some(Level::Warning));
        assert_eq!(worst(vec![good()]), Some(Level::Warning));
    }
}
