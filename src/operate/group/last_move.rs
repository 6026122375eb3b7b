//! Pure: the last move of a group, for `status`.

use vip_store::history::Move;

/// Returns the newest recorded move, unless another host leads now. The history lacks a move until
/// the new leader has written it, and the Go tool writes none.
pub(crate) fn of(newest: Option<Move>, leader: Option<&str>) -> Option<Move> {
    newest.filter(|newest| leader.is_none_or(|leader| leader == newest.to))
}
