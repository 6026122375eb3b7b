//! Pure: the verdict in Patroni mode: whether Patroni could promote another member, and whether the
//! VIP would follow.

use std::time::Duration;

use super::facts::{Patroni, VerdictFacts};
use super::kind::Kind;
use super::value::State::{AtRisk, Down, Unknown};
use super::value::{Reason, Verdict};
use crate::status::{GroupReport, Role};

const START: &str = "run `systemctl enable --now vip-elector-follow@NAME` on that host";

/// Adds the problems of a Patroni cluster to `verdict`. Returns the estimated failover time, or
/// `None` if no member is known to be able to take over.
pub(super) fn evaluate(
    facts: &VerdictFacts<'_>,
    patroni: &Patroni,
    verdict: &mut Verdict,
) -> Option<Duration> {
    let own = patroni.name.as_str();
    let Some(has_leader) = patroni.has_leader else {
        let what = "Patroni has not been queried yet";
        verdict.push(Unknown.because(Kind::NotChecked, what, "check again in a few seconds"));
        return None;
    };
    if !has_leader {
        let what = match patroni.is_for_replicas {
            true => "no member matches the trigger key",
            false => "Patroni has no leader",
        };
        let is_held = facts.leads_here() || facts.vip_responds();
        let state = if is_held { AtRisk } else { Down };
        let remedy = "run `patronictl list`; if the cluster is healthy, check trigger-key";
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
            let what = format!("{own} cannot query Patroni on {member}: {why}");
            let remedy =
                "start Patroni on that host, and open its REST API port between all members";
            verdict.push(AtRisk.because(Kind::PatroniPort, what, remedy));
        }
    }
    if patroni.is_paused && !patroni.is_for_replicas {
        let what = "Patroni is paused, so it will not promote a replica";
        verdict.push(AtRisk.because(Kind::PatroniPaused, what, "run `patronictl resume`"));
    }
    if patroni.members.is_empty() {
        let remedy = "check that Patroni is running, and that vip-elector is allowed to read its member list";
        verdict.push(Unknown.because(Kind::NotChecked, "Patroni's members are unknown", remedy));
        return None;
    }
    if !has_successor {
        let what = "no other Patroni member could take over the VIP";
        let remedy = "bring a replica back; see `patronictl list`";
        let reason = AtRisk.because(Kind::NoStandby, what, remedy);
        verdict.push(reason.if_lost(facts.leader));
        return None;
    }
    verdict.unchecked.extend([
        "the replicas' lag and tags (see `patronictl list`)".to_owned(),
        "interface, routes and certificates on the other members (run `vip-elector status` there)"
            .to_owned(),
    ]);
    Some(patroni.failover)
}

/// Returns the reason for a Patroni member on which no vip-elector daemon responds.
fn no_follower(is_chosen: bool, has_address: bool) -> Reason {
    let what = match (is_chosen, has_address) {
        (true, false) => {
            "this host should have the VIP, but `vip-elector follow` is not running here"
        }
        (true, true) => "this host has the VIP, but `vip-elector follow` is not responding here",
        (false, _) => {
            "cannot tell whether the VIP is up, because `vip-elector follow` is not responding on this host"
        }
    };
    let is_missing = is_chosen && !has_address;
    let state = if is_missing { Down } else { Unknown };
    let remedy = format!("{START}; if it is already running, rerun this command with sudo");
    state.because(Kind::NoFollower, what, remedy)
}

/// Adds to `reasons` any problems with the vip-elector daemons on the Patroni members: other
/// members' daemons that do not reply, and problems of the local daemon. `own` is this host's
/// member name.
fn add_followers(
    facts: &VerdictFacts<'_>,
    daemon: &GroupReport,
    own: &str,
    reasons: &mut Vec<Reason>,
) {
    let is_chosen = facts.leader == Some(own);
    // Replace the generic "closed port" reason: a daemon that does not reply is more likely stopped
    // than firewalled.
    reasons.retain(|reason| !reason.is(Kind::ClosedPort));
    for member in &daemon.silent_hosts {
        let remedy = format!(
            "{START}; if it is already running, compare ip and peer-secret-file, and open the UDP \
             port of peer-listen in both directions"
        );
        let (state, what) = match facts.leader == Some(member) {
            true if daemon.unanswered.is_some() => (Down, "which should have the VIP"),
            true => (AtRisk, "which should have the VIP"),
            false => (AtRisk, "so the VIP would move there late, or not at all"),
        };
        let what = format!("no response from `vip-elector follow` on {member}, {what}");
        reasons.insert(0, state.because(Kind::NoFollower, what, remedy));
    }
    if daemon.role != Role::Leader && (is_chosen || !daemon.candidate) {
        let (state, kind) = match is_chosen {
            true => (Down, Kind::NoAddress),
            false => (AtRisk, Kind::NoStandby),
        };
        let what = format!("{own}: {}", daemon.why.as_deref().unwrap_or_default());
        reasons.push(state.because(
            kind,
            what,
            "check the daemon's log on this host if this persists",
        ));
    }
}
