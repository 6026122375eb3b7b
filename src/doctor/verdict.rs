//! Pure: the verdict of a group as findings.

use super::report::Findings;
use crate::status::verdict::{Reason, State, Verdict, code};

/// `is_new` says that no host has taken part yet. That nobody leads is no problem then.
pub(super) fn judge(verdict: &Verdict, is_new: bool, findings: &mut Findings) {
    if verdict.state == State::Ready {
        let unchecked = String::from_iter(
            verdict
                .unchecked
                .iter()
                .map(|what| format!("; not checked: {what}")),
        );
        findings.ready(&format!("{}{unchecked}", verdict.summary()));
    }
    for reason in &verdict.reasons {
        match is_new && reason.code == code::NO_LEADER {
            true => findings.ok("verdict", "none yet: no host has taken part"),
            false => add(reason, findings),
        }
    }
    for note in &verdict.notes {
        findings.warning(subject(note), &note.what, remedy(note));
    }
}

pub(crate) fn add(reason: &Reason, findings: &mut Findings) {
    // These codes mean that something is failing already, before any machine is lost.
    const FAILS: [&str; 7] = [
        code::CUT_OFF,
        code::NO_ADDRESS,
        code::OTHER_ADDRESS,
        code::SAME_NAME,
        code::STORE_FULL,
        code::STORE_TROUBLE,
        code::ROUTE,
    ];
    let (about, what) = (
        subject(reason),
        format!("{}: {}", reason.state.name(), reason.what),
    );
    match reason.state {
        State::Unknown if reason.code != code::STORE_TROUBLE => {
            findings.unknown(about, &reason.what, remedy(reason))
        }
        State::Ready | State::AtRisk if !FAILS.contains(&&*reason.code) => {
            findings.warning(about, what, remedy(reason))
        }
        State::Ready | State::Unknown | State::AtRisk | State::Down => {
            findings.problem(about, what, remedy(reason))
        }
    }
}

fn remedy(reason: &Reason) -> String {
    match &reason.postponed {
        Some(remedy) => format!("this may pass by itself within seconds; if it stays: {remedy}"),
        None => reason.remedy.clone(),
    }
}

/// Returns the subject under which released versions reported this reason.
fn subject(reason: &Reason) -> &'static str {
    match reason.code.as_str() {
        code::CUT_OFF | code::NO_ADDRESS | code::TWO_HOLDERS => "address",
        code::NO_STANDBY | code::OTHER_ADDRESS => "candidates",
        code::CLOSED_PORT | code::NO_WITNESS => "vouching",
        code::NO_FOLLOWER => "followers",
        code::SAME_NAME => "name",
        code::STORE_QUORUM if crate::wording::store().name == "consul" => "servers",
        code::STORE_QUORUM | code::STORE_FULL => "members",
        _ => "verdict",
    }
}
