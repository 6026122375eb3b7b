//! Pure: selects the most recent leader change of a group, for display by `status`.

use vip_store::history::Move;

/// Returns `newest`, the latest leader change in the history, unless it is outdated because it
/// names another host than the current `leader`.
///
/// That can happen because a new leader updates the history only after a delay, and the Go version
/// of vip-elector never does.
pub(crate) fn of(newest: Option<Move>, leader: Option<&str>) -> Option<Move> {
    newest.filter(|newest| leader.is_none_or(|leader| leader == newest.to))
}
