//! Pure: whether the address of a group is held, and would be served after the loss of any one machine.
//!
//! Every verdict begins in `judge`. A command then adds what only it knows of its machine, such as a service that does not run.
//! Nothing in the election depends on it.

pub(crate) mod drift;
mod facts;
mod first;
mod host;
mod kind;
pub(crate) mod leader;
pub(crate) mod links;
mod local;
pub(crate) mod network;
pub(crate) mod patience;
mod patroni;
pub(crate) mod removed;
pub(crate) mod servers;
pub(crate) mod shutdown;
mod standbys;
pub(crate) mod store;
pub(crate) mod stray_vip;
#[cfg(test)]
mod tests;
mod value;
mod version;

use vip_core::election::lock::LockState;

pub use self::facts::HostReport;
pub(crate) use self::facts::{Election, Facts, Patroni};
#[cfg(test)]
pub(crate) use self::host::reasons as of_host;
pub(crate) use self::host::reasons_to_share;
pub(crate) use self::kind::Kind;
pub(crate) use self::value::Reason;
pub use self::value::{State, Verdict};
pub(crate) use self::value::{check_line, line};

/// Returns the verdict of a group.
pub(crate) fn judge(facts: &Facts<'_>) -> Verdict {
    let mut verdict = judge_at_once(facts);
    let reasons = verdict.reasons.into_iter();
    verdict.reasons = reasons
        .map(|reason| patience::postpone_silence(reason, facts.daemon))
        .collect();
    verdict
}

fn judge_at_once(facts: &Facts<'_>) -> Verdict {
    let mut verdict = Verdict::default();
    let mut takeover = None;
    verdict.reasons.extend(
        facts
            .daemon
            .iter()
            .flat_map(|daemon| host::reasons(facts.store, daemon)),
    );
    verdict.reasons.extend_from_slice(facts.found);
    verdict.unchecked.extend(
        facts
            .own_report()
            .iter()
            .flat_map(|report| report.unchecked.clone()),
    );
    if let Some(why) = facts.silent_store {
        match first::without_store(facts, why) {
            // Its other reasons rest on the silence, or on questions for an address that this very host has.
            Some(reason) => return Verdict::of(reason),
            None => store::judge_silent(facts, why, &mut verdict),
        }
    } else {
        let reports = facts.reports();
        takeover = match (facts.patroni, facts.election, facts.leader) {
            (Some(patroni), _, _) => patroni::judge(facts, patroni, &mut verdict),
            (None, Some(election), Some(leader)) => {
                if matches!(election.lock, LockState::Abandoned { .. }) {
                    verdict
                        .reasons
                        .push(leader::without_session(facts.store, leader));
                }
                let takeover = standbys::judge(facts, election, leader, &reports, &mut verdict);
                add_differences(leader, &reports, &mut verdict);
                let strays = stray_vip::on_unfit_hosts(election, leader, &reports);
                verdict.reasons.extend(strays);
                takeover
            }
            (None, Some(election), None) => {
                if let Some(reason) = removed::of_group(facts, election) {
                    return Verdict::of(reason);
                }
                if let Some(reason) = first::step_left(facts, election) {
                    verdict.hide_symptoms(Kind::NoLeader);
                    verdict.reasons.insert(0, reason);
                    return verdict.conclude(None);
                }
                // There is no leader to switch over from, so that advice would be wrong.
                verdict.hide_symptoms(Kind::NoLeader);
                verdict.reasons.push(leader::nobody(facts, election));
                None
            }
            (None, None, _) => {
                let why = facts
                    .daemon
                    .and_then(|daemon| daemon.why.as_deref())
                    .unwrap_or("it has just started");
                verdict.doubt(
                    Kind::NotChecked,
                    &format!("this daemon has not read who takes part: {why}"),
                    "if that lasts, see its log",
                );
                return verdict.conclude(None);
            }
        };
        // A risk in the store would say that the address is held.
        if takeover.is_none()
            && verdict
                .reasons
                .iter()
                .any(|reason| reason.state == State::Unknown)
            && (facts.patroni.is_some() || facts.leader.is_none())
        {
            return verdict.conclude(None);
        }
        verdict.reasons.extend(version::unsupported_hosts(facts));
        let outlives_leader = store::judge(facts, &reports, &mut verdict);
        takeover = takeover.filter(|_| outlives_leader);
        if facts.patroni.is_none() && store::shows_only_lock(facts, &reports) {
            verdict.drop_risks();
        }
    }
    verdict.conclude(takeover)
}

fn add_differences(leader: &str, reports: &facts::Reports<'_>, verdict: &mut Verdict) {
    let hosts = reports
        .iter()
        .filter_map(|(host, report)| Some((*host, report.settings.as_ref()?)));
    for (host, report) in reports {
        for mut note in report.notes.iter().cloned() {
            note.what = format!("{host}: {}", note.what);
            verdict.notes.push(note);
        }
    }
    for reason in drift::compare(leader, &hosts.collect()) {
        match reason.state == State::Ready {
            true => verdict.notes.push(reason),
            false => verdict.reasons.push(reason),
        }
    }
}
