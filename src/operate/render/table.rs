//! Pure: shows the state of the groups as a table for people, without colours if the output is not
//! a terminal.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::layout::Layout;
use crate::cli::style::Colour;
use crate::operate::group::last_move;
use crate::operate::group::survey::vouching;
use crate::operate::group::view::{GroupView, HostRole, HostView, Lock, Survey};
use crate::operate::text::{one_line, seconds, sentence};
use crate::status::since::Since;
use crate::status::verdict::{Kind, State, Verdict};
use crate::status::{GroupReport, RefusedReload, Role as Own, Transition};
use crate::wording;

/// How many of a daemon's latest transitions are shown.
const TRANSITIONS: usize = 5;

/// How many reasons are shown at most why something cannot be read.
const UNSEEN: usize = 5;

const HEADINGS: [&str; 5] = ["HOST", "ROLE", "SINCE", "PRIORITY", "HEALTH"];

/// Returns the tables of all groups, with an empty line between two of them.
pub fn show(survey: &Survey, layout: impl Into<Layout>) -> String {
    let layout = layout.into();
    let groups = survey.groups.iter().map(|group| show_group(group, layout));
    groups.collect::<Vec<_>>().join("\n") + &refused_reloads(&survey.groups, layout)
}

/// Returns why the daemons of this host go on with an earlier configuration: one line for each daemon that has
/// refused its last reload.
pub(crate) fn refused_reloads(groups: &[GroupView], layout: Layout) -> String {
    let daemons = groups.iter().filter_map(|group| group.daemon.as_ref());
    let refused = daemons.filter_map(|daemon| daemon.refused_reload.as_ref());
    let refused: BTreeMap<&str, &RefusedReload> =
        refused.map(|one| (one.at.as_str(), one)).collect();
    let line = |refused: &RefusedReload| {
        format!(
            "\n  {} an earlier configuration is in force{}{}: {}\n",
            layout.style.paint(Colour::Red, "not reloaded:"),
            Since::Aside.words(),
            one_line(&refused.at),
            sentence(&refused.why)
        )
    };
    refused.into_values().map(line).collect()
}

/// Returns what could not be read about these groups, each reason once.
pub(crate) fn unseen(groups: &[GroupView], layout: Layout) -> String {
    let reasons: BTreeSet<&String> = groups.iter().flat_map(|group| &group.unseen).collect();
    let line = |why| {
        let label = layout.style.paint(Colour::Yellow, "not seen:");
        format!("\n  {label} {why}\n")
    };
    reasons.into_iter().take(UNSEEN).map(line).collect()
}

/// Returns what this host knows about a group, for the case that the store shows nothing.
pub(crate) fn show_alone(view: &GroupView, layout: Layout) -> Option<String> {
    let state = match &view.daemon {
        Some(daemon) if view.hosts.iter().any(|host| host.role == HostRole::Witness) => {
            format!("{}, this host, is a witness", one_line(&daemon.value))
        }
        Some(daemon) => return Some(show_daemon(daemon, &view.verdict, layout)),
        None if wording::store().is_private => "no daemon runs on this host".to_owned(),
        None => return None,
    };
    let group = layout.style.paint(Colour::Bold, &view.group);
    Some(format!(
        "{group}  {state}\n\n{}",
        verdict(&view.verdict, layout)
    ))
}

/// Returns what this host's daemon says about a group.
pub(crate) fn show_daemon(daemon: &GroupReport, judged: &Verdict, layout: Layout) -> String {
    let mut text = format!(
        "{}  {}, this host, is {}{}{}",
        layout.style.paint(Colour::Bold, &one_line(&daemon.group)),
        one_line(&daemon.value),
        daemon.role,
        Since::State.words(),
        one_line(&daemon.since),
    );
    text += &addresses(daemon.addresses.iter().map(|vip| vip.address));
    text += &format!("\n\n{}", verdict(judged, layout));
    if let Some(why) = &daemon.why {
        text += &format!("\n  it does not lead: {}\n", sentence(why));
    }
    text + &past(daemon, layout)
}

/// Returns who keeps another host leading if the store is silent.
fn standing_elsewhere(view: &GroupView) -> String {
    match (&view.leader, view.voters.as_slice()) {
        (None, _) | (_, []) => String::new(),
        // The table says that they vouch already.
        (Some(_), _) if view.lock == Lock::Abandoned => String::new(),
        (Some(leader), voters) => {
            let has_next = view.verdict.replaces_leader;
            let after = view.lock_delay_ms.filter(|_| has_next).map(|delay| {
                let when = if view.is_direct {
                    "later"
                } else {
                    "after that is noticed"
                };
                format!(
                    "  if {leader} dies, another host takes over {} {when}\n",
                    lock_delay(delay)
                )
            });
            format!(
                "\n  if {} falls silent, {leader} goes on: {} for it\n{}",
                wording::store().name,
                vouching(voters),
                after.unwrap_or_default()
            )
        }
    }
}

/// Returns the verdict with each reason and its remedy.
pub(crate) fn verdict(verdict: &Verdict, layout: Layout) -> String {
    let label = |state: State| {
        layout
            .style
            .paint(colour(state), &format!("{}:", state.name()))
    };
    let mut text = String::new();
    if verdict.reasons.is_empty() {
        text += &format!("  {} {}\n", label(verdict.state), verdict.summary());
    }
    for reason in &verdict.reasons {
        text += &format!(
            "  {} {}\n    -> {}\n",
            label(reason.state),
            reason.what,
            reason.remedy
        );
    }
    // The table shows the hosts.
    for note in verdict
        .notes
        .iter()
        .filter(|note| !note.is(Kind::NoStandby))
    {
        text += &format!("  note: {note}\n");
    }
    for what in &verdict.unchecked {
        text += &format!(
            "  {} {what}\n",
            layout.style.paint(Colour::Faint, "not checked:")
        );
    }
    text
}

pub(crate) const fn colour(state: State) -> Colour {
    match state {
        State::Ready => Colour::Green,
        State::Unknown => Colour::Cyan,
        State::AtRisk => Colour::Yellow,
        State::Down => Colour::Red,
    }
}

/// Shows hundredths of a second only where a lock-delay has them.
fn lock_delay(millis: u64) -> String {
    match millis % 100 / 10 {
        0 => seconds(millis),
        _ => format!("{}.{:02} s", millis / 1000, millis % 1000 / 10),
    }
}

/// Returns how soon another host takes over from this one, and why not sooner.
fn takeover(daemon: &GroupReport) -> String {
    let why = daemon.not_quick.as_deref().map(sentence);
    match (daemon.lock_delay_ms, why) {
        // While the store is silent, no host can take over.
        _ if daemon.on_voters_since.is_some() => String::new(),
        (None, None) => String::new(),
        (None, Some(why)) => {
            format!(
                "\n  if this host led and died, another one would not take over at once: {why}\n"
            )
        }
        (Some(delay), why) => {
            let when = match why {
                Some(why) => format!("after that is noticed: {why}"),
                None => "later".to_owned(),
            };
            // The private etcd holds its election during the lock-delay.
            let election = match daemon.beside_raft_leader && !wording::store().has_known_timers {
                true => format!(
                    "  if {0}'s raft leader dies with it, which runs here, too, {0} first elects another one, \
                     which takes seconds; `vip-elector switchover` moves the address to another host\n",
                    wording::store().name
                ),
                false => String::new(),
            };
            format!(
                "  if this host dies, another one takes over {} {when}\n{election}",
                lock_delay(delay)
            )
        }
    }
}

/// Returns who keeps this host leading if the store is silent.
fn standing_without_store(daemon: &GroupReport) -> String {
    let store = wording::store().name;
    match (&daemon.voters, &daemon.on_voters_since, &daemon.no_voters) {
        // The verdict says it.
        (Some(_), Some(_), _) => String::new(),
        (Some(hosts), None, _) if hosts.is_empty() => {
            format!(
                "\n  if {store} falls silent, it goes on alone; if it is lost, the others wait for 10 minutes\n"
            )
        }
        (Some(hosts), None, _) => {
            format!(
                "\n  if {store} falls silent, it goes on: {} for it\n",
                vouching(hosts)
            )
        }
        (None, _, Some(why)) => format!(
            "\n  if {store} falls silent, it gives the address up: {}\n",
            sentence(why)
        ),
        (None, _, None) => String::new(),
    }
}

fn show_group(view: &GroupView, layout: Layout) -> String {
    // Otherwise they would be taken for those of the leader.
    let differs = view
        .daemon
        .as_ref()
        .is_some_and(|it| it.mismatch.is_some() && it.role != Own::Leader);
    let whose = if differs { " in this host's file" } else { "" };
    let mut text = format!(
        "{}  {}{}{whose}\n\n",
        layout.style.paint(Colour::Bold, &view.group),
        headline(view, layout),
        addresses(view.addresses.iter().copied())
    );
    text += &format!(
        "{}\n{}",
        hosts(view, layout),
        verdict(&view.verdict, layout)
    );
    text += &last_move::text(view.last_move.as_ref());
    if let Some(to) = &view.switchover {
        let to = match to.as_str() {
            "" => "the best standby",
            to => to,
        };
        text += &format!("\n  a switchover to {to} is asked for\n");
    }
    for (number, remark) in view
        .remarks
        .iter()
        .filter(|remark| !view.faults.contains(remark))
        .enumerate()
    {
        let gap = if number == 0 { "\n" } else { "" };
        text += &format!("{gap}  {remark}\n");
    }
    if view
        .daemon
        .as_ref()
        .is_none_or(|daemon| daemon.role != Own::Leader)
    {
        text += &standing_elsewhere(view);
    }
    if let Some(daemon) = &view.daemon {
        text += &standing_without_store(daemon);
        if view.verdict.replaces_leader || daemon.role != Own::Leader {
            text += &takeover(daemon);
        }
        text += &past(daemon, layout);
    }
    text + &unseen(std::slice::from_ref(view), layout)
}

fn headline(view: &GroupView, layout: Layout) -> String {
    let Some(leader) = &view.leader else {
        // The last leader may still lead, and only other hosts know that.
        let what = match view.lock {
            Lock::Abandoned => "nobody has the lock",
            Lock::Held | Lock::Released | Lock::Missing | Lock::NotALock | Lock::Unknown => {
                "nobody leads"
            }
        };
        return layout.style.paint(Colour::Red, what);
    };
    let mut text = layout
        .style
        .paint(Colour::Green, &format!("{leader} leads"));
    if let Some(since) = view.host(leader).and_then(|host| host.since.as_ref()) {
        text = Since::State.time(&text, since);
    }
    text
}

/// Returns the end of a headline.
fn addresses(all: impl Iterator<Item = IpAddr>) -> String {
    match Vec::from_iter(all.map(|address| address.to_string())).as_slice() {
        [] => String::new(),
        [one] => format!(", address {one}"),
        all => format!(", addresses {}", all.join(" ")),
    }
}

fn hosts(view: &GroupView, layout: Layout) -> String {
    if view.hosts.is_empty() {
        return "  no host takes part\n".to_owned();
    }
    let rows = view.hosts.iter();
    let rows = rows.map(|host| (row(host, layout), colour_of(host)));
    let mut headings = HEADINGS;
    if layout.now.is_some() {
        headings[2] = "FOR";
    }
    aligned(headings, &rows.collect::<Vec<_>>(), layout)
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
        // The last column is the one with sentences.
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
        HostRole::Leader | HostRole::Missing => host.role.name(),
        _ if host.drained => "drained",
        HostRole::Candidate if !host.fit => HostRole::Standby.name(),
        role => role.name(),
    };
    [
        host.label(),
        role.to_owned(),
        host.since
            .as_ref()
            .map_or("-".to_owned(), |since| layout.age(since)),
        host.priority
            .map_or("-".to_owned(), |priority| priority.to_string()),
        layout.with_ages(&host.health),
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

pub(crate) fn past(daemon: &GroupReport, layout: Layout) -> String {
    let mut text = String::new();
    let skipped = daemon.transitions.len().saturating_sub(TRANSITIONS);
    for (number, transition) in daemon.transitions.iter().skip(skipped).enumerate() {
        if number == 0 {
            text += &format!(
                "\n  {}\n",
                layout.style.paint(Colour::Faint, "this host lately")
            );
        }
        let Transition {
            at,
            from,
            to,
            reason,
        } = transition;
        let at = match layout.now {
            Some(_) => format!("{:>3} ago", layout.age(&one_line(at))),
            None => one_line(at),
        };
        text += &format!("  {at}  {from:<9} -> {to:<9} {}\n", sentence(reason));
    }
    text
}
