//! Pure: checks whether the store could grant the lock to another host, both now and after losing
//! one of its machines.

use vip_store::servers::{Server, StoreHealth};

use super::facts::{HostReport, Reports, VerdictFacts};
use super::kind::Kind;
use super::repair_delay::postpone;
use super::servers::{Running, ServerFaults, power_on_advice};
use super::value::State::{AtRisk, Down, Ready, Unknown};
use super::value::{Reason, Verdict};
use crate::status::{GroupReport, Role};
use crate::wording::Wording;

/// Separates the description of a store outage from the error of the last failed request.
pub(crate) const LAST_ERROR: &str = "; last error: ";

/// Returns the advice for an operator while the store does not confirm the leader's lock.
pub(crate) fn keep_running(store: &Wording) -> String {
    format!(
        "restore access to {}; until then, do not stop or restart vip-elector on the leader or \
         its voters, or the VIP goes down",
        store.title
    )
}

/// Adds the reasons for a group that cannot be read from the store; `why` is the error. Only the
/// local daemon can then tell whether the VIP is served.
pub(super) fn evaluate_unreachable(facts: &VerdictFacts<'_>, why: &str, verdict: &mut Verdict) {
    let store = facts.store.title;
    if let Some((host, link)) = facts.own.zip(facts.daemon.and_then(GroupReport::dead_link)) {
        let what = format!(
            "{host} (this host) has no carrier on {link}; it cannot reach {store}, and cannot tell \
             whether another host has the VIP"
        );
        let remedy = format!(
            "check that {link} is up, and check its cable and switch port; for the state of the \
             VIP, run `vip-elector status` on another host"
        );
        verdict.hide_symptoms(Kind::DeadLink);
        return verdict.mark_unknown(Kind::DeadLink, &what, &remedy);
    }
    let is_held = facts.leads_here() || facts.vip_responds();
    let is_starting = facts.daemon.is_some_and(|own| own.role == Role::Joining);
    let remedy = match facts.store.is_private {
        true if is_starting => {
            power_on_advice(facts.store, "another machine")
                + "; on a new site, run `join` on the other hosts"
        }
        true => power_on_advice(facts.store, "another machine"),
        false => format!(
            "check that this host can reach {store}, and that a majority of its servers are running"
        ),
    } + "; do not stop any vip-elector meanwhile";
    let silence = facts.daemon.and_then(|daemon| daemon.unanswered.as_ref());
    if let Some(silence) = silence.filter(|_| !is_held) {
        let (cause, remedy) = outage_cause(facts).unwrap_or((why.to_owned(), remedy));
        let vip = silence.address;
        let what = format!("{vip} is not responding, and no host can take over: {cause}");
        let reason = Down.because(Kind::Stranded, what, remedy);
        verdict.hide_symptoms(Kind::Stranded);
        return verdict.reasons.insert(0, postpone(reason, facts.daemon));
    }
    if !is_held {
        let what = format!("cannot tell whether any host has the VIP: {why}");
        verdict.mark_unknown(Kind::StoreSilent, &what, &remedy);
    } else if !verdict.has(Kind::StoreSilent) && !verdict.has(Kind::StoreTrouble) {
        let what = format!("no host can take over without {store}: {why}");
        let reason = AtRisk.because(Kind::StoreSilent, what, keep_running(facts.store));
        verdict.reasons.insert(0, reason.if_lost(facts.leader));
    }
    let is_outage = |reason: &Reason| reason.is(Kind::StoreSilent);
    if let Some((cause, remedy)) = outage_cause(facts)
        && let Some(index) = verdict.reasons.iter().position(is_outage)
    {
        let mut reason = verdict.reasons.remove(index);
        // The state of the servers explains the outage better than the error of one request.
        let effect = reason.what.split(LAST_ERROR).next().unwrap_or_default();
        (reason.what, reason.remedy) = (format!("{cause}; {effect}"), remedy);
        verdict.hide_symptoms(Kind::MostServersFail);
        verdict.reasons.insert(0, reason);
    }
}

/// Returns whether the lock is our only evidence that the leader holds the VIP, while there is
/// reason to doubt it.
///
/// An overloaded store may still answer our read, which has a long timeout, although it is too slow
/// for the leader to renew its lease. The lock then names a leader that may have dropped the VIP.
/// There is no doubt if this host leads, or if the VIP replies to probes.
pub(super) fn shows_only_lock(facts: &VerdictFacts<'_>, reports: &Reports<'_>) -> bool {
    let cannot_commit = facts.store_health().is_some_and(|health| {
        !ServerFaults::of(health, None).keeps_quorum_without(&health.servers, &[], true)
    });
    let is_late = facts
        .own_reasons()
        .iter()
        .any(|own| own.is(Kind::StoreSilent));
    let leader = facts.leader.and_then(|leader| reports.get(leader));
    let is_served = facts.leads_here() || facts.vip_responds();
    (cannot_commit || is_late || leader.is_some_and(|report| !report.leads)) && !is_served
}

/// Returns the cause and remedy of a store outage, if the state of the store's servers explains it.
pub(super) fn outage_cause(facts: &VerdictFacts<'_>) -> Option<(String, String)> {
    let (store, faults) = (facts.store, faults(facts)?);
    // Do not assume that a machine is running just because its daemon has a session. During a store
    // outage, that information may be stale.
    let running = Running {
        with_session: Vec::new(),
        ..facts.running(&Reports::new())
    };
    let (fault, mut remedy) = faults.explain(store, None, &running)?;
    let silent = faults.silent.len();
    // Faults on a minority of the servers do not explain the outage.
    if 2 * (silent + faults.leaderless.len() + faults.slow.len()) < faults.voters {
        return None;
    }
    if silent == faults.voters.div_ceil(2) {
        remedy = running.recovery_advice(store, &faults.silent, " or ");
    }
    remedy += "; do not stop any vip-elector meanwhile";
    Some((format!("{} {fault}", store.title), remedy))
}

fn faults(facts: &VerdictFacts<'_>) -> Option<ServerFaults> {
    let daemon = facts
        .own_report()
        .and_then(|own| own.server_faults.as_ref());
    match facts.store_health() {
        Some(health) => Some(ServerFaults::of(health, daemon)),
        None => daemon.cloned(),
    }
}

/// Adds the store's problems to `verdict`. Returns whether the store would still accept writes if
/// the leader's host failed.
pub(super) fn evaluate(
    facts: &VerdictFacts<'_>,
    reports: &Reports<'_>,
    verdict: &mut Verdict,
) -> bool {
    let (store, title) = (facts.store, facts.store.title);
    let health = match facts.servers {
        Some(Ok(health)) if !health.servers.voters.is_empty() => health,
        Some(Ok(_)) => return not_checked(facts, "no servers are listed", verdict),
        Some(Err(why)) => return not_checked(facts, why, verdict),
        None => return not_checked(facts, "they have not been queried recently", verdict),
    };
    let probed = reports.values().filter_map(HostReport::probed_links);
    let faults = faults(facts)
        .unwrap_or_default()
        .with_links(health, &probed.collect());
    let has_quorum = evaluate_quorum(facts, health, &faults, reports, verdict);
    let alarm = health.servers.alarms.iter().flatten().next();
    if let Some(alarm) = alarm {
        let what = format!("{title} rejects writes ({alarm}), so no other host can take over");
        let remedy = format!(
            "do not stop or restart any vip-elector; {}",
            store.clear_alarm
        );
        let reason = AtRisk.because(Kind::StoreFull, what, remedy);
        verdict.reasons.insert(0, reason.if_lost(facts.leader));
    }
    let unchecked = &mut verdict.unchecked;
    if let Err(why) = &health.servers.alarms {
        unchecked.push(format!("whether {title} is full: {why}"));
    }
    let parts = match (&health.disks_unchecked, &faults.links_unchecked) {
        (Some(why), Some(_)) => Some(("disks and links", why)),
        (Some(why), None) => Some(("disks", why)),
        (None, Some(why)) => Some(("links", why)),
        (None, None) => None,
    };
    unchecked.extend(parts.map(|(what, why)| format!("the {what} of {title}'s servers: {why}")));
    has_quorum && alarm.is_none()
}

/// Adds any risk to the store's quorum to `verdict`. Returns whether the quorum would survive the
/// failure of the leader's host.
fn evaluate_quorum(
    facts: &VerdictFacts<'_>,
    health: &StoreHealth,
    faults: &ServerFaults,
    reports: &Reports<'_>,
    verdict: &mut Verdict,
) -> bool {
    let (title, all) = (facts.store.title, &health.servers.voters);
    let can_spare = |server: &Server, if_unseen| {
        faults.keeps_quorum_without(&health.servers, &[server], if_unseen)
    };
    let running = facts.running(reports);
    let fault = faults.explain(facts.store, health.raft_leader.as_ref(), &running);
    let is_needed = |server: &&Server| server.is_up != Some(false) && !can_spare(server, true);
    let without_quorum = all.first().filter(|server| !can_spare(server, true));
    let Some(first) = all.iter().find(is_needed).or(without_quorum) else {
        if let Some((fault, remedy)) = fault {
            let note = Ready.because(Kind::StoreQuorum, format!("{title} {fault}"), remedy);
            verdict.notes.push(postpone(note, facts.daemon));
        }
        let hidden = all.iter().filter(|server| server.is_up.is_none());
        let hidden = Vec::from_iter(hidden.map(|server| server.name.as_str())).join(", ");
        let why = format!("{title} does not show the state of {hidden}");
        return all.iter().all(|server| can_spare(server, false))
            || not_checked(facts, &why, verdict);
    };
    let runs_needed = |host: &&str| facts.server_on(host, reports).filter(is_needed).is_some();
    let leader = facts.leader.filter(runs_needed);
    let machine = leader.unwrap_or(&first.name);
    let spread = "run three or five servers, each on its own machine";
    let why = match (&fault, all.len()) {
        (Some((fault, _)), count @ 2..) => format!("{title} has {count} servers, and {fault}"),
        (_, 1) => format!("{title} has only one server"),
        (_, 2) => format!("{title} has only two servers"),
        (_, _) => format!("several servers of {title} share a machine"),
    };
    let repair = fault.as_ref().filter(|_| all.len() > 1);
    let remedy = repair.map_or(spread, |(_, remedy)| remedy);
    let what =
        format!("{why}; if machine {machine} fails, the quorum is lost and no host can take over");
    let reason = AtRisk.because(Kind::StoreQuorum, what, remedy);
    // A server fault may be transient, so wait before telling the operator to repair it. Having too
    // few servers is permanent, so give that advice at once.
    let reason = postpone(reason.if_lost(machine), fault.and(facts.daemon));
    // List an unreachable server first, because a machine that is off also explains a missing
    // standby or missing heartbeats.
    match faults.silent.is_empty() {
        true => verdict.reasons.push(reason),
        false => verdict.reasons.insert(0, reason),
    }
    all.len() == 1 && leader.is_none()
}

/// Records in `verdict` that the store's servers could not be checked.
///
/// Returns true if the verdict can be `Ready` nevertheless. That is the case only in Patroni mode,
/// where the daemon is permitted to read nothing but Patroni's keys.
fn not_checked(facts: &VerdictFacts<'_>, why: &str, verdict: &mut Verdict) -> bool {
    let title = facts.store.title;
    let what = format!("whether the store's quorum would survive a server failure: {why}");
    if facts.patroni.is_some() {
        verdict.unchecked.push(what);
        return true;
    }
    let health = facts.store_health();
    let voters = health.map_or(&[][..], |health| &health.servers.voters);
    let hidden = voters
        .iter()
        .filter(|server| server.is_up.is_none())
        .count();
    let remedy = match hidden {
        0 => &format!("check that this host can reach {title}"),
        _ => facts.store.show_servers,
    };
    let reason = Unknown.because(Kind::StoreQuorum, format!("cannot check {what}"), remedy);
    // If the state of every store server is hidden from us, we lack a permission. That will not fix
    // itself, so tell the operator what to do without the usual delay.
    let may_pass = hidden == 0 || hidden < voters.len();
    let daemon = facts.daemon.filter(|_| may_pass);
    verdict.reasons.push(postpone(reason, daemon));
    false
}
