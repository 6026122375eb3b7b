//! Pure: shows each group on a line of its own: its addresses, who leads it, and its verdict.

use super::layout::Layout;
use super::table::{aligned, colour, refused_reloads, unseen};
use crate::cli::style::Colour;
use crate::operate::group::view::GroupView;
use crate::status::verdict::State;

const HEADINGS: [&str; 5] = ["GROUP", "ADDRESS", "LEADER", "SINCE", "VERDICT"];

/// Returns a line for each group.
pub(crate) fn list(groups: &[GroupView], layout: impl Into<Layout>) -> String {
    let layout = layout.into();
    if groups.is_empty() {
        return "no group\n".to_owned();
    }
    let mut headings = HEADINGS;
    if layout.now.is_some() {
        headings[3] = "FOR";
    }
    let rows: Vec<_> = groups.iter().map(|group| row(group, layout)).collect();
    aligned(headings, &rows, layout) + &refused_reloads(groups, layout) + &unseen(groups, layout)
}

fn row(group: &GroupView, layout: Layout) -> ([String; 5], Option<Colour>) {
    let addresses: Vec<String> = group.addresses.iter().map(ToString::to_string).collect();
    let leader = group.leader.as_ref().and_then(|leader| group.host(leader));
    let since = leader.and_then(|leader| leader.since.as_ref());
    let state = group.verdict.state;
    let colour = (state != State::Ready).then(|| colour(state));
    let why = group
        .verdict
        .reasons
        .first()
        .map(|reason| format!(": {}", layout.with_ages(&reason.what)));
    let or_dash = |text: String| {
        if text.is_empty() {
            "-".to_owned()
        } else {
            text
        }
    };
    let cells = [
        group.group.clone(),
        or_dash(addresses.join(", ")),
        or_dash(group.leader.clone().unwrap_or_default()),
        or_dash(since.map(|since| layout.age(since)).unwrap_or_default()),
        format!("{}{}", state.name(), why.unwrap_or_default()),
    ];
    (cells, colour)
}
