//! Pure: sentences about a group: why nobody leads, why this host does not, and what is unusual.

use std::collections::{BTreeMap, BTreeSet};

use vip_core::election::candidate::{Candidate, GroupRead};
use vip_core::election::lock::{FORCED, LockState, VACANT};

use super::data::HostData;
use super::text::{one_line, seconds, sentence, since_when};
use super::view::{GroupView, HostRole, Lock};
use crate::status::mistakes::{IF_OCCUPIED, list, of_network};
use crate::status::{GroupReport, twin_words};
use crate::wording;

/// Returns what is wrong in a group. `written` is the trigger value that the key contains.
pub(super) fn faults(
    view: &GroupView,
    state: &LockState,
    written: Option<&str>,
    parts: &BTreeMap<String, HostData>,
    below: &GroupRead,
) -> Vec<String> {
    let mut faults = Vec::new();
    match (&view.leader, view.lock) {
        (None, _) => faults.push(nobody(view, state)),
        (Some(leader), Lock::Abandoned) => faults.push(format!(
            "{leader} leads without a session; if that lasts, {}",
            bring_back(leader)
        )),
        (Some(_), _) => {}
    }
    if let (Some(leader), Some(written)) = (&view.leader, written)
        && leader != written
    {
        faults.push(format!(
            "trigger value is {leader}, the key says {written}: somebody wrote over it, or vip-manager compares \
             another value"
        ));
    }
    let conflict = view.daemon.as_ref().and_then(|it| it.conflict.as_ref());
    if let Some(conflict) = conflict {
        let (what, remedy) = conflict.words(&view.group);
        faults.push(sentence(&format!("{what}; {remedy}")));
    }
    let daemon = view.daemon.as_ref();
    for (what, remedy) in daemon
        .iter()
        .flat_map(|it| of_network(it.old_holder.as_ref(), it.cut_off))
    {
        faults.push(sentence(&format!("{what}; {remedy}")));
    }
    if let Some(unanswered) = daemon.and_then(|it| it.unanswered.as_ref()) {
        let (what, remedy) = unanswered.words();
        let what = since_when(&what, &unanswered.since);
        faults.push(sentence(&format!("{what}; {remedy}")));
    }
    if let Some(GroupReport {
        value,
        twin: Some(twin),
        ..
    }) = daemon
    {
        let (what, remedy) = twin_words(value, *twin);
        faults.push(sentence(&format!("{what}; {remedy}")));
    }
    faults.extend(other_addresses(below));
    for (value, part) in parts {
        let nodes: BTreeSet<&String> = part
            .sessions
            .iter()
            .filter_map(|(_, node)| node.as_ref())
            .collect();
        if nodes.len() > 1 {
            let nodes: Vec<&str> = nodes.into_iter().map(String::as_str).collect();
            faults.push(format!(
                "several hosts call themselves {value}, on the nodes {}: give each a trigger value of its own",
                nodes.join(", ")
            ));
        }
    }
    faults
}

/// Returns which hosts have other virtual IPs than the first one, if any have.
fn other_addresses(below: &GroupRead) -> Option<String> {
    let mut hosts = below
        .candidates
        .iter()
        .filter(|one| one.addresses.is_some());
    let first = hosts.next()?;
    let others = hosts.filter(|one| one.addresses != first.addresses);
    let name = |host: &Candidate| match &*below.vips.of(&host.session) {
        [] => host.value.clone(),
        vips => format!("{} ({})", host.value, list(vips)),
    };
    let others: Vec<String> = others.map(name).collect();
    (!others.is_empty()).then(|| {
        format!(
            "{} and {} have different virtual IPs for this key, and do not hand over to each other: compare `ip` and \
             `addresses` in their files",
            name(first),
            others.join(", ")
        )
    })
}

/// Returns what to do about a leader whose session has ended, while others vouch for it.
pub(crate) fn bring_back(leader: &str) -> String {
    let (before, after) = wording::store().bring_back;
    format!("{before} {leader} {after}; to move the address now, stop vip-elector there")
}

/// Returns the last leader, if the lock names it, and nobody has said that its address is off.
pub(crate) fn lost_leader(state: &LockState) -> Option<&str> {
    let LockState::Abandoned { value, .. } = state else {
        return None;
    };
    Some(value.as_str()).filter(|value| !["", VACANT, FORCED].contains(value))
}

/// Returns how to end a long wait for the last leader of a group.
pub(crate) fn way_out(state: &LockState) -> String {
    let name = lost_leader(state).map(|name| format!(" ({})", one_line(name)));
    format!(
        "if you are sure that the last leader{} is off, end the wait with `vip-elector failover --force`",
        name.unwrap_or_default()
    )
}

fn nobody(view: &GroupView, state: &LockState) -> String {
    let daemon = view.daemon.as_ref();
    if let Some(occupied) = daemon.and_then(|daemon| daemon.occupied.as_ref()) {
        return format!("nobody leads: {}; {IF_OCCUPIED}", sentence(occupied));
    }
    if daemon.is_some_and(|daemon| daemon.old_holder.is_some()) {
        return "nobody leads by this store".to_owned();
    }
    let wait = daemon.and_then(GroupReport::long_wait_ms);
    if let Some(left) = wait.filter(|_| state.holder().is_none()) {
        return format!(
            "nobody has the lock: unless a voter of the last leader frees it, this host waits until that leader cannot have \
             the address any more, about {} left; {}",
            seconds(left),
            way_out(state)
        );
    }
    let why = match state {
        LockState::NotALock { found, .. } => return found.message.clone(),
        LockState::Released { .. } => "the last leader has given the lock up",
        LockState::Abandoned { list: Some(_), .. } => return guarded(state, daemon),
        LockState::Abandoned { value, .. } if value == FORCED => {
            "an operator has forced a failover, and the lock-delay runs, or has just run"
        }
        LockState::Abandoned { value, .. } if value == VACANT => {
            "nobody has led yet, or the trigger key was deleted, and the lock-delay runs, or has just run"
        }
        LockState::Abandoned { list: None, .. } => {
            "the last leader was lost, and its lock-delay runs, or has just run"
        }
        LockState::Missing => "nobody has led yet, or the last leader was lost",
        LockState::Held { .. } => "the daemon that has the lock does not say that it leads",
    };
    let mut text = format!("nobody leads: {why}");
    if view.candidates().next().is_none() {
        text += "; there is no standby";
    }
    text
}

/// Returns what follows from a free lock that a list of voters guards.
fn guarded(state: &LockState, daemon: Option<&GroupReport>) -> String {
    let text = match lost_leader(state) {
Some(leader) => format!(
            "nobody has the lock: the session of {} has ended. It may go on and take the lock again, as long as other \
             hosts vouch for it", one_line(leader)),
None => "nobody has the lock: the trigger key was deleted or overwritten, and the last leader may go on".to_owned(),
};
    match daemon.and_then(|daemon| daemon.lock_delay_left_ms) {
        Some(_) => text,
        None => format!(
            "{text}. If all its voters are lost, hosts wait for 10 minutes; {}",
            way_out(state)
        ),
    }
}

/// Returns why this host does not lead. The best source for this is its own daemon.
pub(super) fn why_not_here(view: &GroupView, own: &str) -> Option<String> {
    let here = view.here()?;
    let why = match &view.daemon {
        Some(daemon) => {
            let why = sentence(daemon.why.as_ref()?);
            match daemon.lock_delay_left_ms {
                // Where nobody leads, another remark says how to end this wait.
                Some(left) if daemon.long_wait_ms().is_some() => format!(
                    "it is no voter of the last leader, and waits, about {} left",
                    seconds(left)
                ),
                Some(left) => format!("{why}, about {} left", seconds(left)),
                None => since_when(&why, daemon.why_since.as_deref().unwrap_or_default()),
            }
        }
        None if here.role == HostRole::Leader => return None,
        None if !here.fit => here.health.clone(),
        None => format!("{} leads", view.leader.as_ref()?),
    };
    Some(format!("{own}, this host, does not lead: {why}"))
}
