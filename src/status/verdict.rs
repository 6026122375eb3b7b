//! Pure: computes a group's verdict: whether its VIP is being served, and would still be after the
//! failure of any one machine.
//!
//! Every verdict is created by `evaluate`. A command may then add findings about its own machine, such
//! as a service that is not running. The election never depends on the verdict.
//!
//! A `ready` verdict can be out of date: if a leader loses the store, its standbys report `ready`
//! for up to twice the `ttl` when they have no UDP address, or run more than 100 groups.

pub(crate) mod companion;
pub(crate) mod drift;
mod facts;
mod host;
mod kind;
pub(crate) mod leader;
pub(crate) mod links;
mod local;
pub(crate) mod network;
mod patroni;
mod pause;
pub(crate) mod removed;
pub(crate) mod repair_delay;
pub(crate) mod servers;
mod setup_hints;
pub(crate) mod shutdown;
mod standbys;
pub(crate) mod store;
pub(crate) mod stray_vip;
#[cfg(test)]
mod tests;
mod value;
mod version;

use std::collections::BTreeMap;
use std::time::Duration;

use vip_core::election::lock::LockState;

pub use self::facts::HostReport;
pub(crate) use self::facts::{Election, Patroni, VerdictFacts};
#[cfg(test)]
pub(crate) use self::host::reasons as of_host;
pub(crate) use self::host::reasons_to_share;
pub(crate) use self::kind::Kind;
pub(crate) use self::value::Reason;
pub use self::value::{State, Verdict};
pub(crate) use self::value::{check_line, line};

/// Computes a group's verdict: whether its VIP is being served, and whether a failover would work.
pub(crate) fn evaluate(facts: &VerdictFacts<'_>) -> Verdict {
    let mut verdict = evaluate_without_delay(facts);
    repair_delay::postpone_transient(&mut verdict, facts.daemon);
    verdict
}

/// Does the work of `evaluate`, except for its last step. That step replaces the repair advice with
/// "check again" for problems that are new and may be transient.
fn evaluate_without_delay(facts: &VerdictFacts<'_>) -> Verdict {
    let mut verdict = Verdict::default();
    if let Some(daemon) = facts.daemon {
        verdict.reasons = host::reasons(facts.store, daemon);
    }
    verdict.reasons.extend_from_slice(facts.found);
    let of_pause = pause::risks(facts);
    if let Some(own) = facts.own_report() {
        verdict.unchecked.clone_from(&own.unchecked);
    }
    if let Some(why) = facts.store_error {
        // Early in a migration, keepalived still holds the VIP on this host and the store is not up
        // yet. In that state, report only the next setup step. Any other problem would be a false
        // alarm, caused by the missing store or by keepalived having the VIP here.
        if let Some(reason) = setup_hints::without_store(facts, why) {
            return Verdict::of(reason);
        }
        verdict.reasons.extend(of_pause);
        store::evaluate_unreachable(facts, why, &mut verdict);
        return verdict.conclude(None);
    }
    let reports = facts.reports();
    let takeover = match (facts.patroni, facts.election, facts.leader) {
        (Some(patroni), _, _) => patroni::evaluate(facts, patroni, &mut verdict),
        (None, Some(election), Some(leader)) => {
            let takeover = evaluate_with_leader(facts, election, leader, &reports, &mut verdict);
            let is_paused = !of_pause.is_empty();
            // The pause comes first, because the operator's work may explain the other risks.
            verdict.reasons.splice(..0, of_pause);
            takeover.filter(|_| !is_paused)
        }
        (None, Some(election), None) => {
            if let Some(reason) = removed::of_group(facts, election) {
                return Verdict::of(reason);
            }
            // There is no leader, so hide the problems whose remedy is a switchover.
            verdict.hide_symptoms(Kind::NoLeader);
            if let Some(reason) = pause::without_leader(facts, election) {
                verdict.reasons.insert(0, reason);
            } else if let Some(reason) = setup_hints::next_setup_step(facts, election) {
                verdict.reasons.insert(0, reason);
                verdict.reasons.extend(of_pause);
                return verdict.conclude(None);
            } else {
                verdict.reasons.push(leader::no_leader(facts, election));
                verdict.reasons.extend(of_pause);
            }
            None
        }
        (None, None, _) => {
            let why = facts.daemon.and_then(|daemon| daemon.why.as_deref());
            let why = why.unwrap_or("the daemon has just started");
            let what = format!(
                "the daemon has not read the group from the store yet (this host's state: {why})"
            );
            verdict.mark_unknown(
                Kind::NotChecked,
                &what,
                "check the daemon's log if this persists",
            );
            return verdict.conclude(None);
        }
    };
    // If we cannot tell whether the VIP is up, return `Unknown` without checking the store. A store
    // problem would raise the state to `AtRisk`, which is defined as "the VIP is up, but would not
    // survive a failure". We cannot claim that here.
    let is_unknown = |reason: &Reason| reason.state == State::Unknown;
    let may_be_unserved = facts.patroni.is_some() || facts.leader.is_none();
    if takeover.is_none() && may_be_unserved && verdict.reasons.iter().any(is_unknown) {
        return verdict.conclude(None);
    }
    verdict.reasons.extend(version::unsupported_hosts(facts));
    let outlives_leader = store::evaluate(facts, &reports, &mut verdict);
    if facts.patroni.is_none() && store::shows_only_lock(facts, &reports) {
        verdict.drop_risks();
    }
    verdict.conclude(takeover.filter(|_| outlives_leader))
}

/// Checks the hosts of a group that has a leader, and adds their problems to `verdict`. Returns the
/// estimated failover time, or `None` if there is no standby.
fn evaluate_with_leader(
    facts: &VerdictFacts<'_>,
    election: Election<'_>,
    leader: &str,
    reports: &facts::Reports<'_>,
    verdict: &mut Verdict,
) -> Option<Duration> {
    if matches!(election.lock, LockState::Abandoned { .. }) {
        let reason = leader::without_session(facts.store, leader);
        verdict.reasons.push(reason);
    }
    let takeover = standbys::evaluate(facts, election, leader, reports, verdict);
    let mut settings = BTreeMap::new();
    for (host, report) in reports {
        settings.extend(report.settings.as_ref().map(|settings| (*host, settings)));
        for mut note in report.notes.iter().cloned() {
            note.what = format!("{host}: {}", note.what);
            verdict.notes.push(note);
        }
    }
    for reason in drift::compare(leader, &settings) {
        verdict.push(reason);
    }
    // A wrong copy of the file may be just what makes a host unfit, so compare those hosts too.
    let unfit = Vec::from_iter(election.entries.reports.iter().filter_map(|(host, _)| {
        Some((
            host.as_str(),
            HostReport::of_unfit(election.entries, host, election.at)?.settings?,
        ))
    }));
    for (host, of_host) in &unfit {
        settings.entry(host).or_insert(of_host);
    }
    verdict.notes.extend(drift::compare_files(&settings));
    let strays = stray_vip::on_unfit_hosts(election, leader, reports);
    verdict.reasons.extend(strays);
    takeover
}
