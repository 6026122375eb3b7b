//! Pure: decides whether this host is a group's leader, or is ready to become it.

use vip_core::election::health::Health;
use vip_core::election::status::Feature;

use crate::status::Role;
use crate::status::mistakes::CUT_OFF;
use crate::status::snapshot::Snapshot;

pub(super) fn is_ready(group: &Snapshot) -> bool {
    ready_as(group).is_some()
}

/// Returns a group's line for `/readyz`: `Ok` with the role that makes this host ready, or `Err`
/// with why it is not ready.
///
/// Alerts about health and readiness point operators to this line, so it also mentions problems
/// that do not affect the status code, such as a failing check under `health-mode: prefer`.
pub(super) fn readiness(group: &Snapshot) -> Result<String, String> {
    let (status, role) = (&group.status, ready_as(group));
    let mut line = role.map(str::to_owned).or(group.why()).unwrap_or_default();
    let health = (status.health != Health::Good).then(|| group.health());
    let problem = status.problem.as_ref().filter(|_| role.is_none());
    for (what, detail) in [
        (
            "health",
            health.as_deref().filter(|_| group.failed().is_none()),
        ),
        ("network", status.cut_off.then_some(CUT_OFF)),
        ("store", problem.map(|problem| &*problem.message)),
    ] {
        if let Some(detail) = detail.filter(|detail| !line.contains(detail)) {
            line += &format!("; {what}: {detail}");
        }
    }
    if role.is_some() { Ok(line) } else { Err(line) }
}

fn ready_as(group: &Snapshot) -> Option<&'static str> {
    // A standby is normally ready only once it has registered as a candidate. If the store's ACL
    // forbids that, count it as ready anyway, because it can still lead when no host is registered.
    let without = group.status.lost.contains_key(&Feature::Candidates);
    let may_lead = matches!(group.status.health, Health::Good | Health::Failing { .. });
    match group.role {
        Role::Leader => Some("leader"),
        Role::Standby if group.status.candidate => Some("candidate"),
        Role::Standby if without && may_lead => Some("standby"),
        Role::Joining | Role::Standby | Role::Resigning | Role::Stopped => None,
    }
}
