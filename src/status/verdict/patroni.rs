//! Pure: whether Patroni could choose another member, and the address would follow.

use std::time::Duration;

use super::facts::{Facts, Patroni};
use super::kind::Kind;
use super::value::State::{AtRisk, Down, Unknown};
use super::value::{Reason, Verdict};
use crate::status::{GroupReport, Role};

const START: &str = "start it there: systemctl enable --now vip-elector-follow@NAME";

/// Returns how long a failover takes, if there is a member for it.
pub(super) fn judge(
    facts: &Facts<'_>,
    patroni: &Patroni,
    verdict: &mut Verdict,
) -> Option<Duration> {
    let (own, reasons) = (patroni.name.as_str(), &mut verdict.reasons);
    let is_chosen = facts.leader == Some(own);
    let holds = facts.daemon.is_some_and(|it| it.role == Role::Leader);
    match patroni.has_leader {
        Some(true) => {}
        Some(false) => {
            let is_held = holds || facts.own_report().is_some_and(|it| it.address_answers);
            let what = if patroni.is_for_replicas {
                "no member matches the trigger key"
            } else {
                "Patroni has no leader"
            };
            let state = if is_held { AtRisk } else { Down };
            reasons.push(state.because(
                Kind::NoLeader,
                what,
                "see patronictl list; if all is well there, check trigger-key",
            ));
            return None;
        }
        None => {
            reasons.push(Unknown.because(
                Kind::NotChecked,
                "Patroni has not been asked yet",
                "look again in a moment",
            ));
            return None;
        }
    }
    let Some(daemon) = facts.daemon else {
        reasons.push(no_follower(is_chosen, patroni.has_address));
        return None;
    };
    add_followers(facts, daemon, own, reasons);
    for (member, why) in patroni
        .members
        .iter()
        .filter_map(|(name, it)| Some((name, it.as_ref().err()?)))
    {
        let what = format!("{own} gets no answer from the Patroni of {member}: {why}");
        reasons.push(AtRisk.because(
            Kind::PatroniPort,
            what,
            "start Patroni there, and let the port of its REST API through between all members",
        ));
    }
    if patroni.is_paused && !patroni.is_for_replicas {
        reasons.push(AtRisk.because(
            Kind::PatroniPaused,
            "Patroni is paused, and promotes nobody",
            "patronictl resume",
        ));
    }
    if patroni.members.is_empty() {
        reasons.push(Unknown.because(
            Kind::NotChecked,
            "Patroni's members are not known",
            "see that Patroni runs, and that the follower may read its members",
        ));
        return None;
    }
    if !patroni
        .members
        .iter()
        .any(|(name, it)| Some(&**name) != facts.leader && *it != Ok(false))
    {
        let reason = AtRisk.because(
            Kind::NoStandby,
            "no other member of Patroni could get the address",
            "bring a replica back: patronictl list",
        );
        reasons.push(reason.if_lost(facts.leader));
        return None;
    }
    verdict
        .unchecked
        .push("the lag and the tags of the replicas: patronictl list shows them".to_owned());
    verdict
        .unchecked
        .push("interface, routes and certificates on the other members: ask there".to_owned());
    Some(patroni.failover)
}

/// Returns the reason for a host on which no follower answers.
fn no_follower(is_chosen: bool, has_address: bool) -> Reason {
    let (state, what) = match (is_chosen, has_address) {
        (true, false) => (
            Down,
            "the address is for this host, but no follower runs here to add it",
        ),
        (true, true) => (
            Unknown,
            "this host has the address, but no follower answers here",
        ),
        (false, _) => (
            Unknown,
            "no follower answers on this host, and only a follower knows whether the address is held",
        ),
    };
    state.because(
        Kind::NoFollower,
        what,
        format!("{START}; if it runs, ask with sudo"),
    )
}

/// Adds the reasons about silent followers, and about this host's follower, whose name is `own`.
fn add_followers(facts: &Facts<'_>, daemon: &GroupReport, own: &str, reasons: &mut Vec<Reason>) {
    let is_chosen = facts.leader == Some(own);
    // If a follower is silent, it is more likely not running than behind a closed port.
    reasons.retain(|it| !it.is(Kind::ClosedPort));
    for member in &daemon.silent_hosts {
        let remedy = format!(
            "{START}; if it runs, compare ip and peer-secret-file, and let UDP of peer-listen through, both ways"
        );
        let (state, what) = match facts.leader == Some(member) {
            true if daemon.unanswered.is_some() => (Down, "which should have the address"),
            true => (AtRisk, "which should have the address"),
            false => (AtRisk, "so the address would go there late, or not at all"),
        };
        reasons.insert(
            0,
            state.because(
                Kind::NoFollower,
                format!("no follower answers on {member}, {what}"),
                remedy,
            ),
        );
    }
    if daemon.role != Role::Leader && (is_chosen || !daemon.candidate) {
        let (state, kind) = if is_chosen {
            (Down, Kind::NoAddress)
        } else {
            (AtRisk, Kind::NoStandby)
        };
        reasons.push(state.because(
            kind,
            format!("{own}: {}", daemon.why.as_deref().unwrap_or_default()),
            "if that lasts, see this follower's log",
        ));
    }
}
