//! Pure: whether this host leads a group, or could lead it next.

use vip_core::election::health::Health;
use vip_core::election::status::Feature;

use crate::status::Role;
use crate::status::snapshot::Snapshot;

/// Returns what makes this host ready in a group, or else why it is not ready.
pub(super) fn readiness(group: &Snapshot) -> Result<&'static str, String> {
    // Where the token may not write candidates, a standby can still lead when there is no
    // candidate.
    let without = group.status.lost.contains_key(&Feature::Candidates);
    match group.role {
        Role::Leader => Ok("leader"),
        Role::Standby if group.status.candidate => Ok("candidate"),
        Role::Standby
            if without && matches!(group.status.health, Health::Good | Health::Failing { .. }) =>
        {
            Ok("standby")
        }
        Role::Joining | Role::Standby | Role::Resigning | Role::Stopped => {
            Err(group.why().unwrap_or_default())
        }
    }
}
