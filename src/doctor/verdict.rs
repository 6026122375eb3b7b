//! Pure: converts a group's verdict (whether a failover would work) into `doctor` findings.

use vip_store::access::StoreKind;

use super::report::{Findings, Subject};
use crate::status::verdict::{Kind, Reason, State, Verdict};

/// Adds the findings for a group's verdict. `is_new` is true if no host has joined the group yet,
/// in which case having no leader is not a problem.
pub(super) fn evaluate(verdict: &Verdict, is_new: bool, store: StoreKind, findings: &mut Findings) {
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
        match is_new && reason.is(Kind::NoLeader) {
            true => findings.ok(
                Subject::Verdict,
                "no verdict yet, because no host has joined the group",
            ),
            false => add(reason, store, findings),
        }
    }
    for note in &verdict.notes {
        findings.warning(subject(note, store), &note.what, remedy(note));
    }
}

pub(crate) fn add(reason: &Reason, store: StoreKind, findings: &mut Findings) {
    // These reasons describe a present failure, not just a risk, so they are reported as problems.
    const FAILS: &[Kind] = &[
        Kind::CutOff,
        Kind::NoAddress,
        Kind::OtherAddress,
        Kind::SameName,
        Kind::StoreFull,
        Kind::StoreTrouble,
        Kind::Route,
    ];
    // If `doctor` cannot tell whether clients are affected, it normally reports the level
    // "unknown". These conditions are serious enough to be reported as problems instead.
    const URGENT: &[Kind] = &[Kind::StoreTrouble, Kind::NoLeader, Kind::TwoHolders];
    let (about, what) = (
        subject(reason, store),
        format!("{}: {}", reason.state.name(), reason.what),
    );
    match reason.state {
        State::Unknown if !reason.is_any(URGENT) => {
            findings.unknown(about, &reason.what, remedy(reason))
        }
        State::Ready | State::AtRisk if !reason.is_any(FAILS) => {
            findings.warning(about, what, remedy(reason))
        }
        State::Ready | State::Unknown | State::AtRisk | State::Down => {
            findings.problem(about, what, remedy(reason))
        }
    }
}

fn remedy(reason: &Reason) -> String {
    match &reason.postponed {
        Some(remedy) => format!("wait a few seconds; if this persists, {remedy}"),
        None => reason.remedy.clone(),
    }
}

/// Returns the topic under which `doctor` lists `reason`, an issue found by the group's failover
/// assessment.
fn subject(reason: &Reason, store: StoreKind) -> Subject {
    let is_consul = store == StoreKind::Consul;
    let subjects: [(&[Kind], _); 7] = [
        (
            &[Kind::CutOff, Kind::NoAddress, Kind::TwoHolders],
            Subject::Address,
        ),
        (&[Kind::NoStandby, Kind::OtherAddress], Subject::Candidates),
        (&[Kind::ClosedPort, Kind::NoWitness], Subject::Vouching),
        (&[Kind::NoFollower], Subject::Followers),
        (&[Kind::SameName], Subject::Name),
        (
            &[Kind::StoreQuorum],
            if is_consul {
                Subject::Servers
            } else {
                Subject::Members
            },
        ),
        (&[Kind::StoreFull], Subject::Members),
    ];
    let found = subjects.into_iter().find(|(kinds, _)| reason.is_any(kinds));
    found.map_or(Subject::Verdict, |(_, subject)| subject)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::report::Level;
    use crate::doctor::tests::bad;

    #[test]
    fn severity_of_unknown_group_state_depends_on_its_reason() {
        for (kind, level) in [
            (Kind::NoLeader, Level::Problem),
            (Kind::TwoHolders, Level::Problem),
            (Kind::StoreQuorum, Level::Unknown),
        ] {
            let reason = State::Unknown.because(kind, "what", "remedy");
            let found = bad(|findings| add(&reason, StoreKind::Etcd, findings));
            assert_eq!(found[0].0, level, "{found:?}");
        }
    }
}
