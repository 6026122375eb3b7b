//! Pure: shows many groups on one screen: what each host does, and which groups have a problem.

use std::collections::{BTreeMap, BTreeSet};

use vip_store::admin::Attribution;

use super::check_output::shorten_output;
use super::layout::Layout;
use super::reasons::{Quoted, Reasons, without_numbers};
use super::table::{aligned, colour, read_errors, refused_reloads};
use crate::cli::style::Colour;
use crate::operate::group::balance;
use crate::operate::group::build_view::drained;
use crate::operate::group::remarks::NOT_IN_GROUP;
use crate::operate::group::view::{GroupView, HostRole, HostView, Lock};
use crate::operate::text::groups as group_count;
use crate::status::verdict::State;

/// How many groups are shown one by one. If there are more, they are summarized.
pub(crate) const MAX_DETAILED_GROUPS: usize = 8;

const HEADINGS: [&str; 5] = ["HOST", "LEADS", "STANDBY", "UNFIT", ""];

/// One host's roles, summed over all groups.
#[derive(Default)]
struct HostSummary<'a> {
    leads: usize,
    /// The number of groups in which the host could take over.
    ready: usize,
    /// The number of groups in which the host is a witness: it supports the leader, but never
    /// leads.
    witness_groups: usize,
    here: bool,
    /// Whether the host is drained in any group.
    drained: bool,
    /// The host's problem in each group in which it is unfit, or its health check fails.
    problems: Vec<&'a str>,
    /// The number of groups in which the host leads or could take over, and is healthy.
    healthy: usize,
}

/// Returns the summary of many groups. `drains` are the hosts that are drained in all their groups.
pub(crate) fn summarize(
    groups: &[GroupView],
    drains: &BTreeMap<String, Attribution>,
    layout: impl Into<Layout>,
) -> String {
    let layout = layout.into();
    let hosts = hosts(groups);
    let rows = hosts
        .iter()
        .map(|(name, host)| row(name, host, groups.len(), layout));
    let rows: Vec<_> = rows.collect();
    let mut text = format!(
        "{}\n\n{}",
        headline(groups, layout),
        aligned(HEADINGS, &rows, layout)
    );
    for (host, attribution) in drains
        .iter()
        .filter(|(host, _)| !hosts.contains_key(host.as_str()))
    {
        let drained = drained(Some(attribution));
        text += &format!("  {host} is absent, and {drained}\n");
    }
    let problems = problems(groups, &hosts);
    if !problems.is_empty() {
        text += &format!(
            "\n{}\n  for details: vip-elector status GROUP\n",
            problems.show()
        );
    }
    let unchecked = groups.iter().flat_map(|group| &group.verdict.unchecked);
    let unchecked = BTreeSet::from_iter(unchecked.filter(|_| layout.verbose));
    for what in unchecked.into_iter().take(MAX_DETAILED_GROUPS) {
        text += &format!("\n  not checked: {what}\n");
    }
    if let Some(advice) = balance::advice(groups) {
        text += &format!("\n  {advice}\n");
    }
    text + &refused_reloads(groups, layout) + &read_errors(groups, layout)
}

fn headline(groups: &[GroupView], layout: Layout) -> String {
    let led = groups.iter().filter(|group| group.leader.is_some()).count();
    let is_unknown = |group: &&GroupView| group.leader.is_none() && group.lock == Lock::Unknown;
    let unknown = groups.iter().filter(is_unknown).count();
    let count = layout
        .style
        .paint(Colour::Bold, &format!("{} groups", groups.len()));
    let without = groups.len() - led - unknown;
    let what = match (without, unknown) {
        (0, 0) => layout.style.paint(Colour::Green, "all have a leader"),
        (0, _) => format!("this host leads {led}; the leaders of the others are unknown"),
        (_, _) => layout
            .style
            .paint(Colour::Red, &format!("{without} without a leader")),
    };
    let states = State::ALL.into_iter().filter_map(|state| {
        let count = groups
            .iter()
            .filter(|group| group.verdict.state == state)
            .count();
        (count > 0).then(|| {
            layout
                .style
                .paint(colour(state), &format!("{count} {}", state.name()))
        })
    });
    format!("{count}  {what}; {}", Vec::from_iter(states).join(", "))
}

fn hosts(groups: &[GroupView]) -> BTreeMap<&str, HostSummary<'_>> {
    let mut hosts: BTreeMap<&str, HostSummary<'_>> = BTreeMap::new();
    for host in groups.iter().flat_map(|group| &group.hosts) {
        let summary = hosts.entry(&host.host).or_default();
        summary.here |= host.here;
        summary.drained |= host.drained;
        if has_problem(host) {
            summary.problems.push(&host.health);
        } else if host.may_lead() {
            summary.healthy += 1;
        }
        match (host.role, host.fit) {
            (HostRole::Leader, _) => summary.leads += 1,
            (HostRole::Witness, true) => summary.witness_groups += 1,
            (HostRole::Candidate, true) => summary.ready += 1,
            (_, _) => {}
        }
    }
    hosts
}

fn has_problem(host: &HostView) -> bool {
    !host.fit || host.is_failing()
}

impl HostSummary<'_> {
    /// Returns the host's problem, if it is the same in all groups of which the host is not a
    /// witness.
    fn common_problem(&self) -> Option<&str> {
        let (first, others) = self.problems.split_first().filter(|_| self.healthy == 0)?;
        let kind = without_numbers(first);
        let is_same = |other: &&str| other == first || without_numbers(other) == kind;
        others.iter().all(is_same).then_some(first)
    }

    /// Returns whether the host is unavailable in every group.
    fn is_unavailable(&self) -> bool {
        self.leads + self.ready + self.witness_groups == 0
    }
}

fn row(
    name: &str,
    host: &HostSummary<'_>,
    groups: usize,
    layout: Layout,
) -> ([String; 5], Option<Colour>) {
    let here = if host.here { " (this host)" } else { "" };
    let not_ready = groups.saturating_sub(host.leads + host.ready + host.witness_groups);
    let attribution = match host.common_problem() {
        Some(why) => layout.with_ages(&shorten_output(why, layout)),
        None if host.witness_groups > 0 => {
            format!("witness in {}", group_count(host.witness_groups))
        }
        None => String::new(),
    };
    let colour = match (host.is_unavailable(), host.drained) {
        (true, true) => Some(Colour::Yellow),
        (true, false) => Some(Colour::Red),
        (false, _) => None,
    };
    let counts = [host.leads, host.ready, not_ready].map(|count| count.to_string());
    let [leads, ready, not_ready] = counts;
    (
        [
            format!("{name}{here}"),
            leads,
            ready,
            not_ready,
            attribution,
        ],
        colour,
    )
}

/// Collects the groups' problems, except those that the host table already shows.
fn problems<'a>(
    groups: &'a [GroupView],
    hosts: &BTreeMap<&str, HostSummary<'_>>,
) -> Reasons<'a, Quoted> {
    let mut problems = Reasons::new();
    for group in groups {
        for reason in &group.verdict.reasons {
            problems.add(
                &group.group,
                Quoted(format!("{}: {reason}", reason.state.name())),
            );
        }
    }
    let in_table = hosts
        .iter()
        .filter(|(_, host)| host.common_problem().is_some());
    let in_table = BTreeSet::from_iter(in_table.map(|(name, _)| *name));
    let is_new = |host: &&HostView| has_problem(host) && !in_table.contains(&*host.host);
    let expected = hosts
        .iter()
        .filter(|(_, host)| 2 * (host.leads + host.ready) > groups.len());
    let expected: Vec<&str> = expected.map(|(name, _)| *name).collect();
    let daemon = groups.iter().find_map(|group| group.daemon.as_ref());
    let has_daemon = daemon.is_some();
    let is_refused = daemon.is_some_and(|daemon| daemon.refused_reload.is_some());
    for group in groups {
        for host in group.hosts.iter().filter(is_new) {
            problems.add(
                &group.group,
                Quoted(format!("{}: {}", host.host, host.health)),
            );
        }
        // Report a host that is in most groups but missing from this one. Usually its daemon has
        // not loaded this group's config file.
        //
        // Membership is judged by the keys that a host writes for each group. Its session proves
        // nothing, because all of its groups share that session.
        for host in expected.iter().filter(|host| group.host(host).is_none()) {
            let is_here = hosts.get(host).is_some_and(|host| host.here);
            let why = match is_here && has_daemon {
                true if is_refused => {
                    "the daemon has not loaded this group, because its last reload failed"
                }
                true => "the daemon has not loaded this group; run `vip-elector reload`",
                false => NOT_IN_GROUP,
            };
            problems.add(&group.group, Quoted(format!("{host}: {why}")));
        }
    }
    problems
}

#[cfg(test)]
mod tests;
