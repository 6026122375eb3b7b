//! Pure: why nobody has the lock, and what to do about it.

use vip_core::election::lock::{FORCED, LockState, VACANT};
use vip_store::text::shorten;

use super::facts::{Election, Facts};
use super::kind::Kind;
use super::network::WAIT as ASK_AGAIN;
use super::patience::is_new;
use super::standbys::absent;
use super::value::Reason;
use super::value::State::{AtRisk, Down, Unknown};
use crate::status::GroupReport;
use crate::status::mistakes::IF_OCCUPIED;
use crate::status::reported::Reported;
use crate::wording::Wording;

const WAIT: &str = "a standby takes over by itself; if none does, its log says why";

fn down(what: &str, remedy: &str) -> Reason {
    Down.because(Kind::NoLeader, what, remedy)
}

pub(super) fn without_session(store: &Wording, leader: &str) -> Reason {
    let (before, after) = store.bring_back;
    AtRisk.because(
        Kind::StoreSilent,
        format!("{leader} leads without a session"),
        format!("if that lasts, {before} {leader} {after}; to move the address to a standby now, stop vip-elector there"),
    )
}

/// Returns the last leader, if the lock names it, and nobody has said that its address is off.
pub(crate) fn lost_leader(state: &LockState) -> Option<&str> {
    let LockState::Abandoned { value, .. } = state else {
        return None;
    };
    Some(value.as_str()).filter(|value| !["", VACANT, FORCED].contains(value))
}

/// Returns how to end a long wait for the last leader of a group.
fn way_out(state: &LockState) -> String {
    let name = lost_leader(state).map(|name| format!(" ({})", shorten(name.as_bytes())));
    format!(
        "to end the wait, bring the last leader{} back; or switch the leader off first, and then run `vip-elector failover --force`",
        name.unwrap_or_default()
    )
}

pub(super) fn nobody(facts: &Facts<'_>, election: Election<'_>) -> Reason {
    let (daemon, state) = (facts.daemon, election.lock);
    if let Some(occupied) = daemon.and_then(|daemon| daemon.occupied.as_ref()) {
        return down(&format!("nobody leads: {occupied}"), IF_OCCUPIED);
    }
    if daemon.is_some_and(|daemon| daemon.old_holder.is_some()) {
        return down("nobody leads by this store", WAIT);
    }
    // Do not advise bringing the last leader back while another host has the address added by hand.
    let mut others = election
        .unfit
        .iter()
        .filter(|(host, _)| facts.own != Some(host));
    if let LockState::Abandoned { list: Some(_), .. } = state
        && let Some((host, _)) = others.find(|(_, why)| why.has(Reported::ForeignAddress))
    {
        let what = format!("nobody leads, and somebody has added the address on {host}");
        return Unknown.because(
            Kind::NoLeader,
            what,
            "read vip-elector status there before you switch on another host",
        );
    }
    let wait = daemon.and_then(|daemon| daemon.unlisted_wait_left_ms);
    if let Some(left) = wait.filter(|_| state.holder().is_none()) {
        let what = format!(
            "nobody has the lock: unless a voter of the last leader frees it, this host waits until that leader cannot have \
             the address any more, about {} s left",
            left / 1000
        );
        return Down.because(Kind::LongWait, what, way_out(state));
    }
    let why = match state {
        LockState::NotALock { found, .. } => {
            return down(
                "nobody leads: the trigger key cannot be used",
                &facts.store.aim(&found.message, &facts.endpoints),
            );
        }
        LockState::Released { .. } => "the last leader has given the lock up",
        LockState::Abandoned { list: Some(_), .. } => {
            let (kind, remedy) = match daemon.and_then(|daemon| daemon.lock_delay_left_ms) {
                Some(_) => (Kind::NoLeader, WAIT.to_owned()),
                None => (
                    Kind::LongWait,
                    format!(
                        "if all its voters are lost, hosts wait for 10 minutes; {}",
                        way_out(state)
                    ),
                ),
            };
            // Only a daemon knows whether that leader goes on.
            let known = if daemon.is_some() { Down } else { Unknown };
            return known.because(kind, guarded(state), remedy);
        }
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
        // After a pause, this host knows that it no longer leads before it has read who does.
        LockState::Held { value, .. }
            if facts.own == Some(value) && is_new(Kind::NoLeader.code(), daemon) =>
        {
            return Unknown.because(
                Kind::NoLeader,
                "this host had the lock when it last looked, and does not lead now",
                ASK_AGAIN,
            );
        }
        LockState::Held { .. } => "the daemon that has the lock does not say that it leads",
    };
    next_leader(facts, election, why)
}

/// Returns the reason for a group without a leader, by whether any host could take over. `why` says
/// what happened to the lock.
fn next_leader(facts: &Facts<'_>, election: Election<'_>, why: &str) -> Reason {
    let (daemon, state) = (facts.daemon, election.lock);
    if !election.entries.candidates.is_empty() {
        let is_first = matches!(state, LockState::Abandoned { value, .. } if value == VACANT);
        let is_slow = |it: &GroupReport| it.lacks_liveness_check() && !it.addresses.is_empty();
        let remedy = match is_first && daemon.is_some_and(is_slow) {
            true => &format!(
                "without the liveness check, a first leader waits for twice the ttl; to shorten that, {}",
                facts.store.grant_liveness
            ),
            false => WAIT,
        };
        return down(&format!("nobody leads: {why}"), remedy);
    }
    // A host is no candidate while it waits for a new address, and the lock says nothing about that.
    let mut own_reasons = facts.own_report().into_iter().flat_map(|it| &it.reasons);
    if let Some(wait) = own_reasons.find(|reason| reason.is(Kind::NewAddress)) {
        return down(&format!("nobody leads: {}", wait.what), &wait.remedy);
    }
    let cause = absent(facts, election, "").next().map(|mut host| {
        host.remedy = host.to_string();
        host.postponed = host
            .postponed
            .map(|remedy| format!("{}; {remedy}", host.what));
        host
    });
    down(
        &format!("nobody leads: {why}; there is no standby"),
        "start vip-elector on the hosts",
    )
    .caused_by(cause.as_ref())
}

/// Returns what follows from a free lock that a list of voters guards.
fn guarded(state: &LockState) -> String {
    let Some(leader) = lost_leader(state) else {
        return "nobody has the lock: the trigger key was deleted or overwritten, and the last leader may go on".to_owned();
    };
    format!(
        "nobody has the lock: the session of {} has ended. It may go on and take the lock again, as long as other hosts vouch for it",
        shorten(leader.as_bytes())
    )
}
