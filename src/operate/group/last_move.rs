//! Pure: selects the most recent leader change of a group, for display by `status`.

use vip_store::history::Move;

/// Returns the recorded leader change `newest`, unless it is outdated because a different host
/// leads now.
///
/// The history lags until the new leader has updated it, and the Go version of vip-elector never
/// updates it.
pub(crate) fn of(newest: Option<Move>, leader: Option<&str>) -> Option<Move> {
    newest.filter(|newest| leader.is_none_or(|leader| leader == newest.to))
}
