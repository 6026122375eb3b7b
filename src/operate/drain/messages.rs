//! Pure: the messages that `drain` prints about its outcome.

use std::collections::BTreeMap;
use std::time::Duration;

use vip_store::text::shell_word;

use crate::operate::group::view::GroupView;
use crate::operate::handovers::succession::{Succession, Successor};
use crate::operate::pick::listed;
use crate::operate::wait::HANDOVER_TIMEOUT;
use crate::operate::{MAX_LISTED_GROUPS, refuse, text};
use crate::wording;

/// Returns the message that `host` is now drained. `only` is the group's state before the drain, if
/// there is just one group.
pub(super) fn drained(
    host: &str,
    only: Option<&GroupView>,
    groups: usize,
    took: Duration,
) -> String {
    match only {
        Some(view) if refuse::is_drained(view, host) => {
            format!("{}: {host} is already drained", view.group)
        }
        Some(view) => format!("{}: {host} is drained", view.group),
        None => {
            let (groups, seconds) = (text::groups(groups), took.as_secs_f64());
            format!("{host} is drained in {groups}, after {seconds:.2} s")
        }
    }
}

pub(super) fn not_applied(host: &str, is_only_group: bool, groups: &[&str]) -> String {
    let (seconds, store, named) = (
        HANDOVER_TIMEOUT.as_secs(),
        wording::store(),
        listed(groups, MAX_LISTED_GROUPS),
    );
    match is_only_group {
        true => format!(
            "{host} did not react to the drain within {seconds} s; check that it runs this version of vip-elector, and that its {} may read the keys under {named}",
            store.account
        ),
        false => format!(
            "{host} did not react to the drain within {seconds} s in {} ({named}); check its log and its connection to {}. To move the VIPs now, stop vip-elector on {host}",
            text::groups(groups.len()),
            store.title
        ),
    }
}

/// Returns the message that `host` remains drained although the command failed.
pub(super) fn remains_drained(host: &str, only: Option<&GroupView>) -> String {
    let scope = match only {
        Some(view) => format!("{} ({}/drain/{host})", wording::store().title, view.group),
        None => wording::store().title.to_owned(),
    };
    format!(
        "{host} stays drained in {scope}; to undo: vip-elector resume {}",
        shell_word(host)
    )
}

/// Returns the message that names a single group's new leader. If no host has taken over, the
/// message explains why, based on the group's latest state `now`.
pub(super) fn successor(one: &Succession, now: Option<&GroupView>) -> String {
    let message = match &one.successor {
        Successor::Leads(new) => one.leads_now(new),
        Successor::Unconfirmed(_) => outcome(&one.successor),
        Successor::NoHost => format!(
            "no leader now{}",
            now.map(refuse::describe_unfit_hosts).unwrap_or_default()
        ),
    };
    format!("{}: {message}", one.group)
}

/// Returns messages that name the new leaders of several groups, with one line for each distinct
/// outcome.
pub(super) fn successors(all: &[Succession]) -> impl Iterator<Item = String> {
    let mut outcomes: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for one in all {
        outcomes
            .entry(outcome(&one.successor))
            .or_default()
            .push(&one.group);
    }
    outcomes.into_iter().map(|(outcome, groups)| {
        let (count, named) = (
            text::groups(groups.len()),
            listed(&groups, MAX_LISTED_GROUPS),
        );
        format!("  {outcome} {count}: {named}")
    })
}

fn outcome(successor: &Successor) -> String {
    match successor {
        Successor::Leads(host) => format!("{host} has taken over"),
        Successor::Unconfirmed(host) => {
            format!("{host} got the lock, but has not confirmed taking over")
        }
        Successor::NoHost => "no host has taken over".to_owned(),
    }
}
