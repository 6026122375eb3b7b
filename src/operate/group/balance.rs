//! Pure: how evenly groups are spread over their hosts, and which ones have to move.

use vip_core::election::balance::{Move, Placement, plan};

use super::view::GroupView;
use crate::operate::text;

/// `status` recommends a rebalance if it would move at least `1 / REBALANCE_RATIO` of the groups.
const REBALANCE_RATIO: usize = 5;

/// Returns the moves that spread the groups evenly over the hosts that are ready.
pub(crate) fn moves(groups: &[GroupView]) -> Vec<Move> {
    let placements: Vec<Placement> = groups.iter().filter_map(placement).collect();
    plan(&placements)
}

/// Returns advice to run `rebalance`, if that would move many groups. This is typical after a
/// rolling restart, because the last host to restart then leads no groups.
pub(crate) fn advice(groups: &[GroupView]) -> Option<String> {
    let moves = moves(groups).len();
    (moves * REBALANCE_RATIO >= groups.len()).then(|| {
        format!(
            "the groups are spread unevenly over the hosts; run `vip-elector rebalance` to move {}",
            text::groups(moves)
        )
    })
}

/// Returns a group's leader and the hosts that it could move to. Returns `None` unless the group
/// has a leader that accepts switchover requests. A paused group counts, but cannot move.
fn placement(view: &GroupView) -> Option<Placement> {
    let leader = view.host(view.leader.as_ref()?)?;
    let min_priority = leader.priority?;
    let able = view.candidates().filter(|host| {
        view.pause.is_none()
            && host.fit
            && !host.drained
            && !view.without_vip_manager.contains(&host.host)
            && host
                .priority
                .is_some_and(|priority| priority >= min_priority)
    });
    Some(Placement {
        group: view.group.clone(),
        leader: leader.host.clone(),
        able: able.map(|host| host.host.clone()).collect(),
    })
}

#[cfg(test)]
mod tests;
