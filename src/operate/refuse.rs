//! Pure: precondition checks that reject an operator command, with a reason, before anything is
//! written to the store.

use std::collections::BTreeSet;

use vip_core::election::candidate::rank;
use vip_store::entries::{drain_key, host_drain_key};
use vip_store::text::shell_word;

use super::group::build_view::DOWN;
use super::group::remarks::NOT_IN_GROUP;
use super::group::view::{GroupView, HostRole, HostView, Lock};
use super::render::reasons::without_numbers;
use crate::status::verdict::{Kind, State};
use crate::status::why::cannot_lead;
use crate::wording;

/// Why a switchover is not possible.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
#[error("{what}{quoted}")]
pub(super) struct SwitchoverRefusal {
    what: String,
    /// The variable end of the message, such as a host's health text. It is kept separate because
    /// it may contain times and addresses, which are ignored when refusals are grouped.
    quoted: String,
}

impl SwitchoverRefusal {
    /// Returns this refusal with the numbers removed from `quoted`, so that similar refusals of
    /// different groups compare equal.
    pub(super) fn kind(&self) -> Self {
        let (what, quoted) = (self.what.clone(), without_numbers(&self.quoted));
        Self { what, quoted }
    }
}

/// Checks whether a switchover can work. `to` is the new leader's name, or `None` for the best
/// candidate. `group` is the name to use for the group in the error.
///
/// # Errors
///
/// Returns the reason why the switchover is not possible.
pub(super) fn switchover(
    view: &GroupView,
    group: &str,
    to: Option<&str>,
) -> Result<(), SwitchoverRefusal> {
    let quoting = |what, quoted| Err(SwitchoverRefusal { what, quoted });
    let refuse = |what| quoting(what, String::new());
    let Some(leader) = view.incumbent() else {
        return match view.remarks.first() {
            Some(remark) => quoting(format!("cannot switch over {group}: "), remark.clone()),
            None => refuse(format!("cannot switch over, because {group} has no leader")),
        };
    };
    // A paused leader that is gone need not hand over, because the request lets its target take the
    // lock.
    let leads = view.leader.is_some();
    if leads && view.lock == Lock::Abandoned {
        let again = match view.pause {
            Some(_) => ", and run this command again",
            None => "",
        };
        return refuse(format!(
            "{leader} leads {group}, but cannot hand over because its session has ended; to move the VIP, stop vip-elector on {leader}{again}"
        ));
    }
    let led_by = view.host(leader);
    if leads && led_by.is_none_or(|host| host.priority.is_none() && host.node.is_none()) {
        return refuse(format!(
            "{leader} leads {group}, but would ignore a switchover: it does not appear to run a vip-elector that supports switchovers"
        ));
    }
    let mut reasons = view.verdict.reasons.iter();
    if let Some(copy) = reasons.find(|reason| reason.is(Kind::ByHand)) {
        let what = format!("{group} would be left without a leader: ");
        return quoting(what, copy.to_string());
    }
    let targets = to.map_or_else(|| successors(view, leader), |to| vec![to]);
    if let Some(host) = without_vip_manager(view, targets).first() {
        return refuse(format!(
            "vip-manager is stopped on {host}, so that host would not add the VIP; start vip-manager there, or name another host as the new leader"
        ));
    }
    let Some(to) = to else {
        let what = format!("there is no standby that could lead {group}");
        let mut standbys = view.candidates().filter(|host| host.host != leader);
        return match standbys.any(|host| is_fit_successor(view, host)) {
            true => Ok(()),
            false => quoting(what, describe_unfit_hosts(view)),
        };
    };
    match view.host(to) {
        _ if to == leader && leads => refuse(format!("{to} already leads {group}")),
        _ if to == leader => refuse(format!(
            "{group} is paused on {to}, which leads again as soon as it can"
        )),
        _ if is_drained(view, to) => refuse(format!(
            "{to} is drained; first run: vip-elector resume {}",
            shell_word(to)
        )),
        Some(host) if host.role == HostRole::Candidate && is_fit_successor(view, host) => Ok(()),
        _ if is_witness(view, to) => refuse(witness_cannot_lead(to)),
        Some(host) => quoting(format!("{to} "), cannot_lead(&host.health)),
        None => refuse(no_such_host(group, to, &hosts(view))),
    }
}

/// Returns whether `host` is a witness of this group. The host may be able to lead other groups.
pub(super) fn is_witness(view: &GroupView, host: &str) -> bool {
    view.host(host)
        .is_some_and(|host| host.role == HostRole::Witness)
}

pub(super) fn witness_cannot_lead(host: &str) -> String {
    format!("{host} cannot lead: it is a witness, which never holds the VIP; choose another host")
}

/// Returns whether a planned move may give the VIP to this candidate. A candidate that fails its
/// health check qualifies only if the leader fails its check too.
fn is_fit_successor(view: &GroupView, candidate: &HostView) -> bool {
    let leader = view.leader.as_ref().and_then(|leader| view.host(leader));
    candidate.fit && (!candidate.is_failing() || leader.is_some_and(HostView::is_failing))
}

/// Checks that the trigger key is a vip-elector lock, so that commands may write below it.
///
/// # Errors
///
/// Returns a message that describes which program seems to own the key.
pub(super) fn foreign_key(view: &GroupView) -> Result<(), String> {
    match view.lock == Lock::NotALock {
        true => Err(view.faults.first().cloned().unwrap_or_default()),
        false => Ok(()),
    }
}

/// Returns whether a host is drained, in this group or in all its groups.
pub(super) fn is_drained(view: &GroupView, host: &str) -> bool {
    view.host_drains.contains_key(host) || view.host(host).is_some_and(|host| host.drained)
}

/// Returns whether a switchover that is refused now may become possible shortly. A host that has
/// just handed over or just started takes a moment to become a candidate.
pub(super) fn is_temporary(view: &GroupView, to: Option<&str>) -> bool {
    let may_be_ready = |host: &HostView| {
        view.leader.as_ref() != Some(&host.host)
            && !host.drained
            && (!host.fit || host.is_failing())
            && (to.is_some() || host.role != HostRole::Missing)
    };
    let mut unready_hosts = view.hosts.iter().filter(|host| may_be_ready(host));
    view.incumbent().is_some() && unready_hosts.any(|host| to.is_none_or(|to| host.host == to))
}

/// Returns why a host cannot lead a group next. `None` if it can, or if it leads the group.
pub(super) fn why_not_ready(view: &GroupView, host: &str) -> Option<String> {
    match view.host(host) {
        Some(host) if host.fit && host.may_lead() => None,
        Some(host) => Some(host.health.clone()),
        None => Some(NOT_IN_GROUP.to_owned()),
    }
}

/// Checks that `host` is known in at least one of the groups.
///
/// # Errors
///
/// Returns a message that lists the known hosts.
pub(super) fn resume(views: &[GroupView], host: &str) -> Result<(), String> {
    let known = Vec::from_iter(BTreeSet::from_iter(views.iter().flat_map(hosts)));
    let groups = match views {
        _ if known.iter().any(|known| known == host) => return Ok(()),
        [view] => &view.group,
        _ => &format!("any of these {} groups", views.len()),
    };
    Err(no_such_host(groups, host, &known))
}

/// Checks that `host` can be drained: it must be known in at least one group, or be drained
/// already.
///
/// # Errors
///
/// Returns a message that lists the known hosts, and explains how to drain an unknown one.
pub(super) fn drain(views: &[GroupView], host: &str) -> Result<(), String> {
    if views.iter().any(|view| is_drained(view, host)) {
        return Ok(());
    }
    let (which, key) = match views {
        [view] => (
            "has not joined yet",
            shell_word(&drain_key(&view.group, host)),
        ),
        _ => ("is down or has not joined yet", host_drain_key(host)),
    };
    let how = wording::store().put(&format!("; to drain a host that {which}"), &key);
    resume(views, host).map_err(|why| format!("{why}{how}"))
}

/// Returns whether a drain of this host leaves the group without a leader.
pub(super) fn leaves_no_leader(view: &GroupView, host: &str) -> bool {
    let is_needed =
        view.leader.as_deref() == Some(host) || eligible_hosts(view).any(|other| other == host);
    is_needed && expected_successor(view, host).is_none()
}

/// Returns whether a drain of this host leaves the group to hosts that fail their health check.
pub(super) fn leaves_only_failing(view: &GroupView, host: &str) -> bool {
    let is_needed =
        view.leader.as_deref() == Some(host) || healthy_hosts(view).any(|other| other == host);
    is_needed
        && expected_successor(view, host)
            .is_some_and(|next| healthy_hosts(view).all(|other| other != next))
}

/// Returns whether a drain of this leader leaves the group to hosts whose `before-leader` is broken.
pub(super) fn leaves_only_broken_hooks(view: &GroupView, host: &str) -> bool {
    let is_broken = |other| {
        view.hooks
            .get(other)
            .is_some_and(|hooks| hooks.cannot_take_over)
    };
    let mut others = eligible_hosts(view)
        .filter(|other| *other != host)
        .peekable();
    view.leader.as_deref() == Some(host) && others.peek().is_some() && others.all(is_broken)
}

/// Returns the standbys with a stopped vip-manager that may get the lock if `host` is drained.
pub(super) fn successors_without_vip_manager<'a>(view: &'a GroupView, host: &str) -> Vec<&'a str> {
    match view.leader.as_deref() == Some(host) {
        true => without_vip_manager(view, successors(view, host)),
        false => Vec::new(),
    }
}

/// Returns whether no host serves the group's VIP, so that a drain cannot take the VIP down. A
/// split brain does not count, although its verdict is `Down` too.
pub(super) fn is_down(view: &GroupView) -> bool {
    let mut reasons = view.verdict.reasons.iter();
    view.leader.is_none()
        || reasons.any(|reason| {
            reason.state == State::Down && !reason.is_any(&[Kind::TwoHolders, Kind::StrayVip])
        })
}

/// Returns a host that is expected to lead the group once `host` is drained.
pub(super) fn expected_successor<'a>(view: &'a GroupView, host: &str) -> Option<&'a str> {
    successors(view, host).first().copied()
}

/// Returns the hosts that may lead the group instead of `host`: the leader if that is another host,
/// or else the standbys that share the best rank.
fn successors<'a>(view: &'a GroupView, host: &str) -> Vec<&'a str> {
    let order = |name: &str| {
        let priority = view.host(name).and_then(|host| host.priority);
        (view.leader.as_deref() == Some(name), priority.map(rank))
    };
    let mut others = Vec::from_iter(eligible_hosts(view).filter(|other| *other != host));
    let best = others.iter().map(|other| order(other)).max();
    others.retain(|other| Some(order(other)) == best);
    others
}

fn without_vip_manager<'a>(view: &GroupView, mut hosts: Vec<&'a str>) -> Vec<&'a str> {
    hosts.retain(|host| {
        view.without_vip_manager
            .iter()
            .any(|stopped| stopped == host)
    });
    hosts
}

/// Returns the undrained hosts that are either the leader or healthy enough to be a switchover
/// target.
fn healthy_hosts(view: &GroupView) -> impl Iterator<Item = &str> {
    eligible_hosts(view).filter(|name| {
        view.leader.as_deref() == Some(name)
            || view
                .host(name)
                .is_some_and(|host| is_fit_successor(view, host))
    })
}

/// Returns the leader and the fit candidates. Drained hosts are excluded, even if their daemons
/// have not reacted to the drain yet.
pub(super) fn eligible_hosts(view: &GroupView) -> impl Iterator<Item = &str> {
    let ready = view.candidates().filter(|host| host.fit);
    let hosts = view.leader.iter().chain(ready.map(|host| &host.host));
    hosts
        .map(String::as_str)
        .filter(|host| !is_drained(view, host))
}

/// Returns whether any host other than `instead_of` might become able to lead shortly, because it
/// is not drained, offline or a witness.
pub(super) fn may_get_ready(views: &[GroupView], instead_of: &str) -> bool {
    let mut hosts = views.iter().flat_map(|view| &view.hosts);
    hosts.any(|host| {
        host.host != instead_of
            && !host.drained
            && !matches!(host.role, HostRole::Witness | HostRole::Missing)
    })
}

fn hosts(view: &GroupView) -> Vec<String> {
    view.hosts.iter().map(|host| host.host.clone()).collect()
}

fn no_such_host(group: &str, host: &str, known: &[String]) -> String {
    let known = match known {
        [] => "no running daemon has registered there".to_owned(),
        known => format!("known hosts: {}", known.join(", ")),
    };
    format!("no host named {host} in {group}; {known}")
}

/// Returns a parenthesised list of the unfit or unhealthy hosts with their reasons, or an empty
/// string if there are none.
pub(super) fn describe_unfit_hosts(view: &GroupView) -> String {
    let unfit = view
        .hosts
        .iter()
        .filter(|host| !host.fit || host.is_failing());
    let unfit: Vec<String> = unfit
        .map(|host| match host.health.starts_with(DOWN) {
            // Omit the advice on replacing the host, which would interrupt the caller's message.
            true => format!("{}: {DOWN}", host.host),
            false => format!("{}: {}", host.host, host.health),
        })
        .collect();
    match unfit.as_slice() {
        [] => String::new(),
        unfit => format!(" ({})", unfit.join("; ")),
    }
}
