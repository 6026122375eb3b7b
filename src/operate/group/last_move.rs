//! Pure: the last move of a group, for `status`.

use vip_store::history::Move;

use crate::operate::text::{one_line, sentence};

/// Returns the newest recorded move, unless another host leads now. The history lacks a move until
/// the new leader has written it, and the Go tool writes none.
pub(crate) fn of(newest: Option<Move>, leader: Option<&str>) -> Option<Move> {
    newest.filter(|newest| leader.is_none_or(|leader| leader == newest.to))
}

/// Returns the paragraph about it.
pub(crate) fn text(last: Option<&Move>) -> String {
    let Some(last) = last else {
        return String::new();
    };
    let from = last
        .from
        .as_ref()
        .map(|from| format!("from {} ", one_line(from)));
    let (at, to, why) = (one_line(&last.at), one_line(&last.to), sentence(last.why()));
    format!(
        "\n  last move {at}, {}to {to}: {why}\n",
        from.unwrap_or_default()
    )
}
