//! Pure: the tables of `status` and `history`, and the lines that follow any table of groups.

use std::collections::{BTreeMap, BTreeSet};

use super::check_output::shorten_output;
use super::layout::Layout;
use crate::cli::style::Colour;
use crate::operate::group::build_view::WITNESS_HEALTH;
use crate::operate::group::view::{GroupView, HostRole, HostView};
use crate::operate::text::{one_line, sentence};
use crate::operate::{MAX_LISTED_GROUPS, listed};
use crate::status::RefusedReload;
use crate::status::since::Since;
use crate::status::verdict::State;

/// The maximum number of distinct read errors to print.
const MAX_READ_ERRORS: usize = 5;

/// Returns the table of a group's hosts.
pub(super) fn hosts(view: &GroupView, layout: Layout) -> String {
    if view.hosts.is_empty() {
        return "  no host has joined this group\n".to_owned();
    }
    let rows = view.hosts.iter();
    let rows = Vec::from_iter(rows.map(|host| (row(host, layout), colour_of(host))));
    let headings = ["HOST", "ROLE", layout.age_heading(), "PRIORITY", "HEALTH"];
    aligned(headings, &rows, layout)
}

/// Formats the table of Patroni's members, with the state of the vip-elector daemon on each.
pub(super) fn members(view: &GroupView, layout: Layout) -> String {
    let rows = view.hosts.iter().map(|host| {
        let role = if host.may_lead() { "leader" } else { "standby" };
        (
            [
                one_line(&host.label()),
                role.to_owned(),
                host.health.clone(),
            ],
            None,
        )
    });
    aligned(
        ["MEMBER", "ROLE", "FOLLOWER"],
        &Vec::from_iter(rows),
        layout,
    )
}

/// Returns one line for each local daemon that refused its last reload, with the reason.
pub(crate) fn refused_reloads(groups: &[GroupView], layout: Layout) -> String {
    // The groups of one daemon share the time of the refusal.
    let mut refused = BTreeMap::<&str, (&RefusedReload, Vec<&str>)>::new();
    for group in groups {
        if let Some(one) = group
            .daemon
            .iter()
            .find_map(|own| own.refused_reload.as_ref())
        {
            let (_, names) = refused.entry(&one.at).or_insert((one, Vec::new()));
            names.push(&group.group);
        }
    }
    let line = |(refused, names): (&RefusedReload, Vec<&str>)| {
        format!(
            "\n  {} the daemon for {} still uses its previous configuration{}{}: {}\n",
            layout.style.paint(Colour::Red, "not reloaded:"),
            one_line(&listed(&names, MAX_LISTED_GROUPS)),
            Since::Parenthetical.separator(),
            one_line(&refused.at),
            sentence(&refused.why)
        )
    };
    refused.into_values().map(line).collect()
}

/// Formats the errors from reading these groups, without duplicates.
pub(crate) fn read_errors(groups: &[GroupView], layout: Layout) -> String {
    let reasons: BTreeSet<&String> = groups.iter().flat_map(|group| &group.unseen).collect();
    let line = |why| {
        let label = layout.style.paint(Colour::Yellow, "incomplete report:");
        format!("\n  {label} {why}\n")
    };
    reasons
        .into_iter()
        .take(MAX_READ_ERRORS)
        .map(line)
        .collect()
}

pub(crate) const fn colour(state: State) -> Colour {
    match state {
        State::Ready => Colour::Green,
        State::Unknown => Colour::Cyan,
        State::AtRisk => Colour::Yellow,
        State::Down => Colour::Red,
    }
}

/// Returns the rows below their headings, in columns.
pub(crate) fn aligned<const N: usize>(
    headings: [&str; N],
    rows: &[([String; N], Option<Colour>)],
    layout: Layout,
) -> String {
    let width = |column: usize| {
        let cells = rows.iter().map(|(row, _)| row[column].chars().count());
        cells
            .chain([headings[column].len()])
            .max()
            .unwrap_or_default()
    };
    let widths: [usize; N] = std::array::from_fn(width);
    let last = 2 + widths[..N - 1].iter().map(|width| width + 2).sum::<usize>();
    let line = |cells: &[String; N], colour: Option<Colour>| {
        let padded = cells
            .iter()
            .zip(widths)
            .take(N - 1)
            .map(|(cell, width)| format!("{cell:<width$}  "));
        let mut before = padded.collect::<String>();
        let mut lines = String::new();
        // Only the last column contains long text, so only it is word-wrapped.
        for part in layout.column(last, &cells[N - 1]) {
            let line = format!("{before}{part}");
            let line = line.trim_end();
            lines += &match colour {
                Some(colour) => format!("  {}\n", layout.style.paint(colour, line)),
                None => format!("  {line}\n"),
            };
            before = " ".repeat(last - 2);
        }
        lines
    };
    let mut text = line(&headings.map(str::to_owned), Some(Colour::Faint));
    for (row, colour) in rows {
        text += &line(row, *colour);
    }
    text
}

fn row(host: &HostView, layout: Layout) -> [String; 5] {
    let role = match host.role {
        role @ (HostRole::Leader | HostRole::Missing) => role.name(),
        _ if host.drained => "drained",
        HostRole::Candidate if !host.fit => HostRole::Standby.name(),
        role @ (HostRole::Candidate | HostRole::Witness | HostRole::Standby | HostRole::Absent) => {
            role.name()
        }
    };
    let health = match host.health.as_str() {
        WITNESS_HEALTH => "running; a witness never holds the VIP",
        health => health,
    };
    [
        host.label(),
        role.to_owned(),
        host.since
            .as_ref()
            .map_or("-".to_owned(), |since| layout.age(since)),
        host.priority
            .map_or("-".to_owned(), |priority| priority.to_string()),
        layout.with_ages(&shorten_output(health, layout)),
    ]
}

fn colour_of(host: &HostView) -> Option<Colour> {
    match host.fit {
        false if host.drained => Some(Colour::Yellow),
        false => Some(Colour::Red),
        true if host.is_failing() => Some(Colour::Yellow),
        true => (host.role == HostRole::Leader).then_some(Colour::Green),
    }
}
