//! Pure: whether the store could give the lock to another host, now and without one of its machines.

use vip_store::servers::{Server, StoreHealth};

use super::facts::{Facts, HostReport, Reports};
use super::kind::Kind;
use super::patience::postpone;
use super::servers::{Running, ServerFaults, switch_on};
use super::value::State::{AtRisk, Down, Ready, Unknown};
use super::value::Verdict;
use crate::status::Role;
use crate::wording::Wording;

/// What an operator should do while a leader has no proof from the store.
pub(crate) fn keep_running(store: &Wording) -> String {
    format!(
        "see that {} runs and answers this host; if the leader's daemon, or that of a host that vouches for it, is stopped or restarted before that, nobody has \
         the address",
        store.title
    )
}

/// Judges a group that the store does not show. Only a daemon can know then that the address is held.
pub(super) fn judge_silent(facts: &Facts<'_>, why: &str, verdict: &mut Verdict) {
    let store = facts.store.title;
    let is_held = sees_address(facts);
    let is_starting = facts
        .daemon
        .is_some_and(|daemon| daemon.role == Role::Joining);
    let remedy = match facts.store.is_private {
        true if is_starting => {
            switch_on(facts.store, "another machine") + "; in a new site, join the others"
        }
        true => switch_on(facts.store, "another machine"),
        false => format!("see that this host reaches {store}, and that most of its servers run"),
    } + "; do not stop any vip-elector meanwhile";
    let silence = facts.daemon.and_then(|daemon| daemon.unanswered.as_ref());
    if let Some(silence) = silence.filter(|_| !is_held) {
        let (cause, remedy) = cause_of_silence(facts).unwrap_or((why.to_owned(), remedy));
        let what = format!(
            "{} does not answer, and no host can take over: {cause}",
            silence.address
        );
        verdict.hide_symptoms(Kind::Stranded);
        return verdict.reasons.insert(
            0,
            postpone(Down.because(Kind::Stranded, what, remedy), facts.daemon),
        );
    }
    if !is_held {
        let what = format!("it is not known whether a host has the address: {why}");
        verdict.doubt(Kind::StoreSilent, &what, &remedy);
    } else if !verdict
        .reasons
        .iter()
        .any(|reason| reason.is_any(&[Kind::StoreSilent, Kind::StoreTrouble]))
    {
        let reason = AtRisk.because(
            Kind::StoreSilent,
            format!("no host can take over without {store}: {why}"),
            keep_running(facts.store),
        );
        verdict.reasons.insert(0, reason.if_lost(facts.leader));
    }
    if let Some((cause, remedy)) = cause_of_silence(facts)
        && let Some(place) = verdict
            .reasons
            .iter()
            .position(|reason| reason.is(Kind::StoreSilent))
    {
        let mut reason = verdict.reasons.remove(place);
        (reason.what, reason.remedy) = (format!("{cause}; {}", reason.what), remedy);
        verdict.hide_symptoms(Kind::MostServersFail);
        verdict.reasons.insert(0, reason);
    }
}

/// Returns whether this host knows without the store that the address is served.
fn sees_address(facts: &Facts<'_>) -> bool {
    facts
        .daemon
        .is_some_and(|daemon| daemon.role == Role::Leader)
        || facts
            .own_report()
            .is_some_and(|report| report.address_answers)
}

/// Returns whether the store names a leader that may well lack the address. A store that is too slow for leases and reports still
/// answers a read with a long timeout.
pub(super) fn shows_only_lock(facts: &Facts<'_>, reports: &Reports<'_>) -> bool {
    let health = facts.servers.and_then(|health| health.as_ref().ok());
    let cannot_commit = health.is_some_and(|health| {
        !ServerFaults::of(health, None).leave_quorum(&health.servers, &[], true)
    });
    let mut own = facts
        .own_report()
        .into_iter()
        .flat_map(|report| &report.reasons);
    let is_late = own.any(|reason| reason.is(Kind::StoreSilent));
    let leader = facts.leader.and_then(|leader| reports.get(leader));
    (cannot_commit || is_late || leader.is_some_and(|report| !report.leads)) && !sees_address(facts)
}

/// Returns why the store is silent and what to do, if that is known of its servers.
pub(super) fn cause_of_silence(facts: &Facts<'_>) -> Option<(String, String)> {
    let (store, faults) = (facts.store, faults(facts)?);
    // The entries of other hosts may be old.
    let running = Running {
        heard: Vec::new(),
        ..facts.running(&Reports::new())
    };
    let (fault, mut remedy) = faults.explain(store, None, &running)?;
    let silent = faults.silent.len();
    // The store survives the loss of a minority, so something else is the cause.
    if 2 * (silent + faults.leaderless.len() + faults.slow.len()) < faults.voters {
        return None;
    }
    if silent == faults.voters.div_ceil(2) {
        remedy = running.revive(store, &faults.silent, " or ");
    }
    Some((
        format!("{} {fault}", store.title),
        format!("{remedy}; do not stop any vip-elector meanwhile"),
    ))
}

fn faults(facts: &Facts<'_>) -> Option<ServerFaults> {
    let daemon = facts
        .own_report()
        .and_then(|report| report.server_faults.as_ref());
    match facts.servers {
        Some(Ok(health)) => Some(ServerFaults::of(health, daemon)),
        Some(Err(_)) | None => daemon.cloned(),
    }
}

/// Returns whether the store takes writes after the loss of the leader's host.
pub(super) fn judge(facts: &Facts<'_>, reports: &Reports<'_>, verdict: &mut Verdict) -> bool {
    let (store, title) = (facts.store, facts.store.title);
    let health = match facts.servers {
        Some(Ok(health)) if !health.servers.voters.is_empty() => health,
        Some(Ok(_)) => return not_checked(facts, "it lists no server", verdict),
        Some(Err(why)) => return not_checked(facts, why, verdict),
        None => return not_checked(facts, "it has not been asked lately", verdict),
    };
    let tried = reports.values().filter_map(HostReport::tried_links);
    let faults = faults(facts)
        .unwrap_or_default()
        .with_links(health, &tried.collect());
    let has_quorum = judge_quorum(facts, health, &faults, reports, verdict);
    let alarm = health.servers.alarms.iter().flatten().next();
    if let Some(alarm) = alarm {
        let reason = AtRisk.because(
            Kind::StoreFull,
            format!("{title} takes no writes ({alarm}): no other host can take over"),
            format!(
                "do not stop or restart any vip-elector; {}",
                store.make_room
            ),
        );
        verdict.reasons.insert(0, reason.if_lost(facts.leader));
    }
    if let Err(why) = &health.servers.alarms {
        verdict
            .unchecked
            .push(format!("whether {title} is full: {why}"));
    }
    let unchecked = match (&health.disks_unchecked, &faults.links_unchecked) {
        (Some(why), Some(_)) => Some(("disks and links", why)),
        (Some(why), None) => Some(("disks", why)),
        (None, Some(why)) => Some(("links", why)),
        (None, None) => None,
    };
    verdict
        .unchecked
        .extend(unchecked.map(|(what, why)| format!("the {what} of {title}'s servers: {why}")));
    has_quorum && alarm.is_none()
}

/// Returns whether a majority could commit after the loss of the leader's host.
fn judge_quorum(
    facts: &Facts<'_>,
    health: &StoreHealth,
    faults: &ServerFaults,
    reports: &Reports<'_>,
    verdict: &mut Verdict,
) -> bool {
    let (title, all) = (facts.store.title, &health.servers.voters);
    let can_spare =
        |server: &Server, if_unseen| faults.leave_quorum(&health.servers, &[server], if_unseen);
    let fault = faults.explain(
        facts.store,
        health.raft_leader.as_ref(),
        &facts.running(reports),
    );
    let needed = Vec::from_iter(
        all.iter()
            .filter(|server| server.is_up != Some(false) && !can_spare(server, true)),
    );
    let Some(first) = needed
        .first()
        .copied()
        .or(all.first().filter(|server| !can_spare(server, true)))
    else {
        verdict.notes.extend(fault.map(|(fault, remedy)| {
            postpone(
                Ready.because(Kind::StoreQuorum, format!("{title} {fault}"), remedy),
                facts.daemon,
            )
        }));
        let unseen = format!(
            "{title} does not show the state of {}",
            names(all.iter().filter(|server| server.is_up.is_none()))
        );
        return all.iter().all(|server| can_spare(server, false))
            || not_checked(facts, &unseen, verdict);
    };
    let leader = facts.leader.filter(|leader| {
        facts
            .server_on(leader, reports)
            .is_some_and(|server| needed.contains(&server))
    });
    let machine = leader.unwrap_or(&first.name);
    let spread = "run three or five servers, each on a machine of its own";
    let (why, remedy) = match (&fault, all.len()) {
        (Some((fault, remedy)), count @ 2..) => (
            format!("{title} has {count} servers, and {fault}"),
            remedy.as_str(),
        ),
        (_, 1) => (format!("{title} has only one server"), spread),
        (_, 2) => (format!("{title} has only two servers"), spread),
        (_, _) => (
            format!("several servers of {title} share a machine"),
            spread,
        ),
    };
    let what = format!("{why}: if {machine} is lost, it has no quorum, and no host can take over");
    // A machine that is off is also why a standby or its heartbeats are missing.
    let place = if faults.silent.is_empty() {
        verdict.reasons.len()
    } else {
        0
    };
    let reason = AtRisk
        .because(Kind::StoreQuorum, what, remedy)
        .if_lost(machine);
    // Postpone the advice only for a fault: waiting does not help if there are too few servers.
    verdict
        .reasons
        .insert(place, postpone(reason, fault.and(facts.daemon)));
    all.len() == 1 && leader.is_none()
}

/// Records that the store's servers could not be checked. Returns whether the group can be ready
/// all the same, as a follower's can: its rights are for Patroni's keys alone.
fn not_checked(facts: &Facts<'_>, why: &str, verdict: &mut Verdict) -> bool {
    let title = facts.store.title;
    let what = format!("whether the store keeps its quorum without one of its servers: {why}");
    if facts.patroni.is_some() {
        verdict.unchecked.push(what);
        return true;
    }
    let health = facts.servers.and_then(|health| health.as_ref().ok());
    let voters = health.map_or(&[][..], |health| &health.servers.voters);
    let hidden = voters
        .iter()
        .filter(|server| server.is_up.is_none())
        .count();
    let remedy = match hidden {
        0 => &format!("see that this host reaches {title}"),
        _ => facts.store.show_servers,
    };
    let reason = Unknown.because(Kind::StoreQuorum, format!("cannot check {what}"), remedy);
    // A store that answers and hides all its servers does so for lack of a right, which lasts.
    let may_pass = hidden == 0 || hidden < voters.len();
    let daemon = facts.daemon.filter(|_| may_pass);
    verdict.reasons.push(postpone(reason, daemon));
    false
}

fn names<'a>(servers: impl Iterator<Item = &'a Server>) -> String {
    Vec::from_iter(servers.map(|server| server.name.as_str())).join(", ")
}
