//! Pure: the verdict in Patroni mode: whether Patroni could promote another member, and whether the
//! VIP would follow.

use std::time::Duration;

use super::facts::{Facts, Patroni};
use super::kind::Kind;
use super::value::State::{AtRisk, Down, Unknown};
use super::value::{Reason, Verdict};
use crate::status::{GroupReport, Role};

const START: &str = "start it there: systemctl enable --now vip-elector-follow@NAME";

/// Adds the problems of a Patroni cluster to `verdict`. Returns the estimated failover time, or
/// `None` if no member is known to be able to take over.
pub(super) fn judge(
    facts: &Facts<'_>,
    patroni: &Patroni,
    verdict: &mut Verdict,
) -> Option<Duration> {
    let own = patroni.name.as_str();
    let Some(has_leader) = patroni.has_leader else {
        let what = "Patroni has not been asked yet";
        verdict.push(Unknown.because(Kind::NotChecked, what, "look again in a moment"));
        return None;
    };
    if !has_leader {
        let what = match patroni.is_for_replicas {
            true => "no member matches the trigger key",
            false => "Patroni has no leader",
        };
        let is_held = facts.leads_here() || facts.vip_answers();
        let state = if is_held { AtRisk } else { Down };
        let remedy = "see patronictl list; if all is well there, check trigger-key";
        verdict.push(state.because(Kind::NoLeader, what, remedy));
        return None;
    }
    let Some(daemon) = facts.daemon else {
        verdict.push(no_follower(facts.leader == Some(own), patroni.has_address));
        return None;
    };
    add_followers(facts, daemon, own, &mut verdict.reasons);
    let mut has_successor = false;
    for (member, is_eligible) in &patroni.members {
        has_successor |= facts.leader != Some(member) && *is_eligible != Ok(false);
        if let Err(why) = is_eligible {
            let what = format!("{own} gets no answer from the Patroni of {member}: {why}");
            let remedy =
                "start Patroni there, and let the port of its REST API through between all members";
            verdict.push(AtRisk.because(Kind::PatroniPort, what, remedy));
        }
    }
    if patroni.is_paused && !patroni.is_for_replicas {
        let what = "Patroni is paused, and promotes nobody";
        verdict.push(AtRisk.because(Kind::PatroniPaused, what, "patronictl resume"));
    }
    if patroni.members.is_empty() {
        let remedy = "see that Patroni runs, and that the follower may read its members";
        verdict.push(Unknown.because(Kind::NotChecked, "Patroni's members are not known", remedy));
        return None;
    }
    if !has_successor {
        let what = "no other member of Patroni could get the address";
        let remedy = "bring a replica back: patronictl list";
        let reason = AtRisk.because(Kind::NoStandby, what, remedy);
        verdict.push(reason.if_lost(facts.leader));
        return None;
    }
    verdict.unchecked.extend([
        "the lag and the tags of the replicas: patronictl list shows them".to_owned(),
        "interface, routes and certificates on the other members: ask there".to_owned(),
    ]);
    Some(patroni.failover)
}

/// Returns the reason for a Patroni member on which no vip-elector daemon responds.
fn no_follower(is_chosen: bool, has_address: bool) -> Reason {
    let what = match (is_chosen, has_address) {
        (true, false) => "the address is for this host, but no follower runs here to add it",
        (true, true) => "this host has the address, but no follower answers here",
        (false, _) => {
            "no follower answers on this host, and only a follower knows whether the address is held"
        }
    };
    let is_missing = is_chosen && !has_address;
    let state = if is_missing { Down } else { Unknown };
    let remedy = format!("{START}; if it runs, ask with sudo");
    state.because(Kind::NoFollower, what, remedy)
}

/// Adds the reasons about other members' daemons that do not reply, and about this host's daemon.
/// `own` is this host's member name.
fn add_followers(facts: &Facts<'_>, daemon: &GroupReport, own: &str, reasons: &mut Vec<Reason>) {
    let is_chosen = facts.leader == Some(own);
    // Replace the generic "closed port" reason: a daemon that does not reply is more likely stopped
    // than firewalled.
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
        let what = format!("no follower answers on {member}, {what}");
        reasons.insert(0, state.because(Kind::NoFollower, what, remedy));
    }
    if daemon.role != Role::Leader && (is_chosen || !daemon.candidate) {
        let (state, kind) = match is_chosen {
            true => (Down, Kind::NoAddress),
            false => (AtRisk, Kind::NoStandby),
        };
        let what = format!("{own}: {}", daemon.why.as_deref().unwrap_or_default());
        reasons.push(state.because(kind, what, "if that lasts, see this follower's log"));
    }
}
