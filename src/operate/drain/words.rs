//! Pure: what `drain` says about its outcome, for one group and for several.

use std::collections::BTreeMap;
use std::time::Duration;

use vip_store::text::shell_word;

use crate::operate::group::view::GroupView;
use crate::operate::handovers::succession::{Succession, Successor};
use crate::operate::pick::listed;
use crate::operate::wait::LIMIT;
use crate::operate::{NAMED, refuse, text};
use crate::wording;

/// Says that `host` has followed the drain. `only` is the only group as it was before.
pub(super) fn drained(
    host: &str,
    only: Option<&GroupView>,
    groups: usize,
    took: Duration,
) -> String {
    match only {
        Some(view) if refuse::is_drained(view, host) => {
            format!("{}: {host} was drained before", view.group)
        }
        Some(view) => format!("{}: {host} is drained", view.group),
        None => {
            let (groups, seconds) = (text::groups(groups), took.as_secs_f64());
            format!("{host} is drained in {groups}, after {seconds:.2} s")
        }
    }
}

pub(super) fn not_followed(host: &str, is_only_group: bool, groups: &[&str]) -> String {
    let (seconds, store, named) = (LIMIT.as_secs(), wording::store(), listed(groups, NAMED));
    match is_only_group {
        true => format!(
            "{host} has not followed within {seconds} s: is its vip-elector of this version, and may its {} read below {named}?",
            store.account
        ),
        false => format!(
            "{host} has not followed within {seconds} s in {} ({named}): its log says why, or {} does not answer there; to move \
             the addresses now, stop vip-elector on it",
            text::groups(groups.len()),
            store.name
        ),
    }
}

/// Says that the drain outlasts a command that has failed.
pub(super) fn stands(host: &str, only: Option<&GroupView>) -> String {
    let place = match only {
        Some(view) => format!("{} ({}/drain/{host})", wording::store().title, view.group),
        None => wording::store().name.to_owned(),
    };
    format!(
        "it stays drained in {place}; to end that: vip-elector resume {}",
        shell_word(host)
    )
}

/// Says who leads the only group. `now` shows why nobody does.
pub(super) fn successor(one: &Succession, now: Option<&GroupView>) -> String {
    let words = match &one.successor {
        Successor::Leads(new) => one.leads_now(new),
        Successor::Unseen(_) => outcome(&one.successor),
        Successor::Nobody => format!(
            "nobody leads now{}",
            now.map(refuse::others).unwrap_or_default()
        ),
    };
    format!("{}: {words}", one.group)
}

/// Says the same about several groups, with one line for each outcome.
pub(super) fn successors(all: &[Succession]) -> impl Iterator<Item = String> {
    let mut outcomes: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for one in all {
        outcomes
            .entry(outcome(&one.successor))
            .or_default()
            .push(&one.group);
    }
    outcomes.into_iter().map(|(outcome, groups)| {
        let (count, named) = (text::groups(groups.len()), listed(&groups, NAMED));
        format!("  {outcome} {count}: {named}")
    })
}

fn outcome(successor: &Successor) -> String {
    match successor {
        Successor::Leads(host) => format!("{host} has taken over"),
        Successor::Unseen(host) => format!("{host} has got the lock, and was not seen to lead"),
        Successor::Nobody => "nobody has taken over".to_owned(),
    }
}
