//! Pure: formats the table of `status --list`, with each group's VIPs, leader and failover verdict
//! on one line.

use super::layout::Layout;
use super::table::{aligned, colour, read_errors, refused_reloads};
use crate::cli::style::Colour;
use crate::operate::group::view::{GroupView, HostRole};
use crate::status::verdict::State;

/// Returns a line for each group.
pub(crate) fn list(groups: &[GroupView], layout: Layout) -> String {
    if groups.is_empty() {
        return "no groups\n".to_owned();
    }
    let headings = ["GROUP", "VIP", "LEADER", layout.age_heading(), "VERDICT"];
    let rows: Vec<_> = groups.iter().map(|group| row(group, layout)).collect();
    aligned(headings, &rows, layout)
        + &refused_reloads(groups, layout)
        + &read_errors(groups, layout)
}

/// Returns a short table to print below the details of several groups. It names the hosts that have
/// a problem in each group, but not the reasons.
pub(super) fn overview(groups: &[GroupView], layout: Layout) -> String {
    let row = |group: &GroupView| {
        let ([name, addresses, leader, _, _], colour) = row(group, layout);
        let hosts = group.hosts.iter().filter_map(|host| {
            let states = [
                (host.drained, "drained"),
                (host.role == HostRole::Missing, "missing"),
                (!host.fit, "unfit"),
                (host.is_failing(), "unhealthy"),
            ];
            let (_, state) = states.into_iter().find(|(applies, _)| *applies)?;
            Some(format!("; {} is {state}", host.host))
        });
        let verdict = group.verdict.state.name().to_owned() + &String::from_iter(hosts);
        ([name, addresses, leader, verdict], colour)
    };
    let title = layout
        .style
        .paint(Colour::Bold, &format!("{} groups", groups.len()));
    let rows = Vec::from_iter(groups.iter().map(row));
    let table = aligned(["GROUP", "VIP", "LEADER", "VERDICT"], &rows, layout);
    format!("{title}\n\n{table}")
}

fn row(group: &GroupView, layout: Layout) -> ([String; 5], Option<Colour>) {
    let addresses: Vec<String> = group.addresses.iter().map(ToString::to_string).collect();
    let leader = group.leader.as_ref().and_then(|leader| group.host(leader));
    let since = leader.and_then(|leader| leader.since.as_ref());
    let state = group.verdict.state;
    let colour = (state != State::Ready).then(|| colour(state));
    let why = group.verdict.reasons.first();
    let why = why.map(|reason| format!(": {}", layout.with_ages(&reason.what)));
    let dash = || "-".to_owned();
    let cells = [
        group.group.clone(),
        if addresses.is_empty() {
            dash()
        } else {
            addresses.join(", ")
        },
        group.leader.clone().unwrap_or_else(dash),
        since.map_or_else(dash, |since| layout.age(since)),
        format!("{}{}", state.name(), why.unwrap_or_default()),
    ];
    (cells, colour)
}
