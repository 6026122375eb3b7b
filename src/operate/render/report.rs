//! Pure: formats the human-readable output of `status`.
//!
//! Each group shows its failover verdict, its leader, its hosts, and then each problem with its
//! fix. Health check output, fixes and forecasts are printed only once;
//! `--verbose` adds the details.

use std::collections::{BTreeMap, BTreeSet};

use super::check_output::{ShownOutputs, before_output, shorten_output};
use super::forecast::forecasts;
use super::layout::Layout;
use super::list::overview;
use super::table::{self, colour, read_errors, refused_reloads};
use crate::cli::style::Colour;
use crate::operate::group::remarks::why_not_leader;
use crate::operate::group::view::{GroupView, GroupsReport, HostRole, Lock};
use crate::operate::text::{one_line, sentence};
use crate::status::since::Since;
use crate::status::verdict::{Kind, Reason};
use crate::status::{Role, Transition};
use crate::wording;

/// How many of a daemon's latest transitions are shown.
const TRANSITIONS: usize = 5;

/// Returns the words for `role` that fit between a host's name and "for 5m".
const fn ongoing_role(role: Role) -> &'static str {
    match role {
        Role::Leader => "has been the leader",
        Role::Standby => "has been a standby",
        Role::Joining => "has been trying to join the election",
        Role::Resigning | Role::Stopped => "has been out of the election",
    }
}

/// Formats the `status` report for groups in election mode.
pub fn show(groups_report: &GroupsReport, layout: impl Into<Layout>) -> String {
    let mut report = Report::new(layout.into());
    report.add_groups(&groups_report.groups, false);
    report.finish()
}

/// Collects the paragraphs of a report.
pub(crate) struct Report {
    layout: Layout,
    paragraphs: Vec<String>,
    /// Maps each piece of advice to the group under which it was first printed, so that later
    /// groups can refer back to it.
    shown_fixes: BTreeMap<String, String>,
    /// The forecasts that earlier groups of the same daemon have shown.
    shown_forecasts: BTreeSet<String>,
}

impl Report {
    pub(crate) const fn new(layout: Layout) -> Self {
        Self {
            layout,
            paragraphs: Vec::new(),
            shown_fixes: BTreeMap::new(),
            shown_forecasts: BTreeSet::new(),
        }
    }

    /// Appends `text`, which must consist of complete lines, as a paragraph. Does nothing if it is
    /// empty.
    pub(crate) fn add_paragraph(&mut self, text: &str) {
        if !text.is_empty() {
            self.paragraphs
                .push(text.trim_start_matches('\n').to_owned());
        }
    }

    /// Adds the groups of one daemon.
    pub(crate) fn add_groups(&mut self, groups: &[GroupView], is_follower: bool) {
        self.shown_forecasts.clear();
        for view in groups {
            self.add_group(view, is_follower);
        }
        // End with an overview, because the first groups may have scrolled off the screen.
        if groups.len() > 1 && groups.iter().all(|view| view.lock != Lock::Unknown) {
            self.add_paragraph(&overview(groups, self.layout));
        }
        self.add_paragraph(&refused_reloads(groups, self.layout));
    }

    pub(crate) fn finish(self) -> String {
        self.paragraphs.join("\n")
    }

    fn add_group(&mut self, view: &GroupView, is_follower: bool) {
        let layout = self.layout;
        let has_store = !is_follower && view.lock != Lock::Unknown;
        let (headline, table) = match &view.daemon {
            _ if is_follower => (follower_headline(view), table::members(view, layout)),
            _ if has_store => (headline(view, layout), table::hosts(view, layout)),
            Some(daemon) => {
                let is_witness = view.hosts.iter().any(|host| host.role == HostRole::Witness);
                let role = match daemon.dead_link() {
                    Some(link) => {
                        format!("has no carrier on {}{}", one_line(link), addresses(view))
                    }
                    None if is_witness => "is a witness".to_owned(),
                    None => {
                        Since::State.time(ongoing_role(daemon.role), &one_line(&daemon.since))
                            + &addresses(view)
                    }
                };
                (
                    format!("{} (this host) {role}", one_line(&daemon.value)),
                    String::new(),
                )
            }
            None if wording::store().is_private => {
                ("no daemon runs on this host".to_owned(), String::new())
            }
            // Neither the store nor the local daemon could be read. Print nothing for this group;
            // the command's error message says why.
            None => return,
        };
        let group = layout.style.paint(Colour::Bold, &one_line(&view.group));
        self.add_paragraph(&format!("{}\n{group}  {headline}\n", verdict(view, layout)));
        self.add_paragraph(&table);
        let mut outputs = ShownOutputs::default();
        for host in view.hosts.iter().filter(|_| !table.is_empty()) {
            outputs.record(&host.health);
        }
        // Collect the health check output that the table of hosts already shows, so that the
        // messages below the table can omit it.
        let hosts = view.hosts.iter().filter(|_| has_store && !layout.verbose);
        let quoted = hosts.filter_map(|host| Some((&*host.health, before_output(&host.health)?)));
        let quoted = Vec::from_iter(quoted);
        let reasons = self.reasons(view) + &notes(view, has_store, layout);
        let reasons = quoted
            .iter()
            .fold(reasons, |text, (health, state)| text.replace(health, state));
        self.add_paragraph(&outputs.omit_repeats(&reasons));
        self.add_paragraph(&outputs.omit_repeats(&moves(view, layout)));
        if has_store {
            let mut forecasts = forecasts(view);
            forecasts.retain(|line| self.shown_forecasts.insert(line.clone()) || layout.verbose);
            self.add_paragraph(&indented(forecasts));
            self.add_paragraph(&read_errors(std::slice::from_ref(view), layout));
        }
        if layout.verbose {
            self.add_paragraph(&outputs.omit_repeats(&transitions(view, layout)));
        }
    }

    /// Formats the problems in the group's verdict. Problems with the same fix are listed together,
    /// followed by that fix.
    fn reasons(&mut self, view: &GroupView) -> String {
        let mut by_fix: BTreeMap<&str, String> = BTreeMap::new();
        for reason in &view.verdict.reasons {
            let state = format!("{}:", reason.state.name());
            let state = self.layout.style.paint(colour(reason.state), &state);
            *by_fix.entry(&reason.remedy).or_default() += &format!("  {state} {}\n", reason.what);
        }
        let mut text = String::new();
        for Reason { remedy, .. } in &view.verdict.reasons {
            let Some(lines) = by_fix.remove(remedy.as_str()) else {
                continue;
            };
            text += &lines;
            let first = self.shown_fixes.entry(remedy.clone());
            text += &match first.or_insert_with(|| view.group.clone()) {
                group if *group == view.group => format!("    -> {remedy}\n"),
                group => format!("    -> as for {} above\n", one_line(group)),
            };
        }
        text
    }
}

/// Formats a group's first line: the summary if the group is ready for a failover, or else the
/// number of problems listed below.
fn verdict(view: &GroupView, layout: Layout) -> String {
    let state = view.verdict.state;
    let paint = |text: &str| layout.style.paint(colour(state), text);
    match view.verdict.reasons.len() {
        0 => format!(
            "{} {}",
            paint(&format!("{}:", state.name())),
            view.verdict.summary()
        ),
        1 => format!("{} (1 reason below)", paint(state.name())),
        count => format!("{} ({count} reasons below)", paint(state.name())),
    }
}

fn headline(view: &GroupView, layout: Layout) -> String {
    let leader = match &view.leader {
        Some(leader) => {
            let leads = layout
                .style
                .paint(Colour::Green, &format!("{leader} leads"));
            match view.host(leader).and_then(|host| host.since.as_ref()) {
                Some(since) => Since::State.time(&leads, since),
                None => leads,
            }
        }
        // The lock is free but was not released. Do not print "no leader": the previous leader may
        // have lost only its session, and still hold the VIP with its peers' support.
        None if view.lock == Lock::Abandoned => {
            layout.style.paint(Colour::Red, "no host holds the lock")
        }
        None => layout.style.paint(Colour::Red, "no leader"),
    };
    // If this host's VIPs differ from the leader's, say whose are shown, so that they are not
    // mistaken for the leader's.
    let mut own = view.daemon.iter();
    let differs = own.any(|daemon| daemon.mismatch.is_some() && daemon.role != Role::Leader);
    let whose = if differs {
        " (from this host's config file)"
    } else {
        ""
    };
    format!("{leader}{}{whose}", addresses(view))
}

fn follower_headline(view: &GroupView) -> String {
    let addresses = Vec::from_iter(view.addresses.iter().map(ToString::to_string));
    let leader = match (&view.leader, view.lock) {
        (Some(leader), _) => &format!("follows {}", one_line(leader)),
        (None, Lock::Missing) => "is on no host: Patroni has no leader",
        (None, Lock::Held) => "is not for this host",
        (None, _) => "follows an unknown leader",
    };
    format!("{} {leader}", addresses.join(", "))
}

/// Formats the group's VIPs as the suffix of its headline.
fn addresses(view: &GroupView) -> String {
    match Vec::from_iter(view.addresses.iter().map(ToString::to_string)).as_slice() {
        [] => String::new(),
        [one] => format!(", VIP {one}"),
        all => format!(", VIPs {}", all.join(" ")),
    }
}

/// Formats the informational notes about a group. `has_table` is true if the host table is printed
/// too.
fn notes(view: &GroupView, has_table: bool, layout: Layout) -> String {
    // Omit the notes about hosts that cannot take over, which the host table already shows.
    let notes = view
        .verdict
        .notes
        .iter()
        .filter(|note| !note.is(Kind::NoStandby));
    let repeated =
        why_not_leader(view).filter(|why| has_table && !layout.verbose && is_in_table(view, why));
    let remarks = view.remarks.iter();
    let remarks = remarks
        .filter(|remark| !view.faults.contains(remark) && Some(*remark) != repeated.as_ref());
    let notes = notes
        .map(ToString::to_string)
        .chain(remarks.map(|remark| shorten_output(&sentence(remark), layout)));
    let mut text = indented(notes.map(|note| format!("note: {note}")));
    if layout.verbose {
        let label = layout.style.paint(Colour::Faint, "not checked:");
        text += &indented(
            view.verdict
                .unchecked
                .iter()
                .map(|what| format!("{label} {what}")),
        );
    }
    text
}

/// Returns whether the table of hosts already shows `why` this host does not lead.
fn is_in_table(view: &GroupView, why: &str) -> bool {
    let follows = |leader: &String| {
        why.ends_with(&format!(": {leader} is the leader"))
            || why.ends_with(&format!(": {leader} leads"))
    };
    view.leader.as_ref().is_some_and(follows)
        || view.here().is_some_and(|host| {
            let quotes_check = before_output(why)
                .and(before_output(&host.health))
                .is_some();
            !host.fit && (quotes_check || why.contains(&host.health))
        })
}

/// Formats the most recent leader change and any pending switchover request.
fn moves(view: &GroupView, layout: Layout) -> String {
    let last = view.last_move.as_ref().map(|last| {
        let old_leader = last.from.as_ref().and_then(|from| view.host(from));
        let is_quoted = old_leader.is_some_and(|host| before_output(&host.health).is_some());
        let why = sentence(last.why());
        let why = match before_output(&why) {
            Some(state) if is_quoted && !layout.verbose => state.to_owned(),
            Some(_) | None => shorten_output(&why, layout),
        };
        let from = last
            .from
            .as_ref()
            .map(|from| format!("from {} ", one_line(from)));
        let (at, from, to) = (
            one_line(&last.at),
            from.unwrap_or_default(),
            one_line(&last.to),
        );
        format!("last move {at}, {from}to {to}: {why}")
    });
    let pending = view.switchover.as_deref().map(|to| match to {
        "" => "a switchover to the best standby is pending".to_owned(),
        to => format!("a switchover to {to} is pending"),
    });
    indented(last.into_iter().chain(pending))
}

/// Returns the latest changes of this host's role.
fn transitions(view: &GroupView, layout: Layout) -> String {
    let all = view
        .daemon
        .as_ref()
        .map_or(&[][..], |daemon| &daemon.transitions);
    let line = |change: &Transition| {
        let at = match layout.now {
            Some(_) => format!("{:>3} ago", layout.age(&one_line(&change.at))),
            None => one_line(&change.at),
        };
        let reason = sentence(&change.reason);
        format!("{at}  {:<9} -> {:<9} {reason}", change.from, change.to)
    };
    let heading = (!all.is_empty()).then(|| {
        layout
            .style
            .paint(Colour::Faint, "recent role changes on this host")
    });
    let latest = all.iter().skip(all.len().saturating_sub(TRANSITIONS));
    indented(heading.into_iter().chain(latest.map(line)))
}

fn indented(lines: impl IntoIterator<Item = String>) -> String {
    String::from_iter(lines.into_iter().map(|line| format!("  {line}\n")))
}
