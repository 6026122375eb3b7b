//! Pure: shows each group on a line of its own: its addresses, who leads it, and what is wrong.

use super::layout::Layout;
use super::table::{aligned, refused_reloads, unseen};
use super::view::{GroupView, Lock};
use crate::cli::style::Colour;

const HEADINGS: [&str; 5] = ["GROUP", "ADDRESS", "LEADER", "SINCE", ""];

/// Returns a line for each group.
pub(super) fn list(groups: &[GroupView], layout: impl Into<Layout>) -> String {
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
    let wrong = layout.with_ages(&wrong(group));
    let colour = match &group.leader {
        None => Some(Colour::Red),
        Some(_) if wrong.is_empty() => None,
        Some(_) => Some(Colour::Yellow),
    };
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
        wrong,
    ];
    (cells, colour)
}

/// Returns what is wrong with a group; an empty text if nothing is.
fn wrong(group: &GroupView) -> String {
    match (group.lock, &group.leader) {
        (Lock::Unknown, None) => return "who leads is not known".to_owned(),
        (Lock::Unknown, Some(_)) => return String::new(),
        (_, _) => {}
    }
    let mut wrong = group.faults.clone();
    wrong.extend(group.lack_of_successor());
    wrong.join("; ")
}
