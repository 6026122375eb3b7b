//! Pure: explains why a group has no leader, and what to do about it.

use vip_core::election::lock::{FORCED, LockState, VACANT};
use vip_core::vip::leader_watch::Answerer;
use vip_store::text::shorten;

use super::facts::{Election, VerdictFacts};
use super::kind::Kind;
use super::network::WAIT as ASK_AGAIN;
use super::repair_delay::is_new;
use super::standbys::absent;
use super::value::Reason;
use super::value::State::{AtRisk, Down, Unknown};
use crate::status::GroupReport;
use crate::status::mistakes::{IF_OCCUPIED, IF_STILL_HELD, STILL_HELD};
use crate::status::reported::Reported;
use crate::wording::Wording;

const WAIT: &str = "wait for a standby to take over; if none does, check the standbys' logs";

fn down(what: &str, remedy: &str) -> Reason {
    Down.because(Kind::NoLeader, what, remedy)
}

pub(super) fn without_session(store: &Wording, leader: &str) -> Reason {
    let (before, after) = store.restore_access;
    AtRisk.because(
        Kind::StoreSilent,
        format!("{leader} is still the leader, but has lost its session in the store"),
        format!("{before} {leader} {after}; to move the VIP to a standby now, stop vip-elector on {leader}"),
    )
}

/// Returns the previous leader's name if it lost the lock without releasing it, and so may still
/// hold the VIP.
pub(crate) fn lost_leader(state: &LockState) -> Option<&str> {
    let LockState::Abandoned { value, .. } = state else {
        return None;
    };
    Some(value.as_str()).filter(|value| !["", VACANT, FORCED].contains(value))
}

/// Returns advice on ending the wait of up to 10 minutes for a lost leader.
fn how_to_end_wait(state: &LockState) -> String {
    let name = lost_leader(state).map(|name| format!(" ({})", shorten(name.as_bytes())));
    format!(
        "to end the wait, bring the previous leader{} back, or power it off first and then run \
         `vip-elector failover --force`",
        name.unwrap_or_default()
    )
}

/// Returns the problem to report for a group without a leader. Its severity is `Down` only if this
/// host has no sign that any machine still answers for the VIP.
pub(super) fn no_leader(facts: &VerdictFacts<'_>, election: Election<'_>) -> Reason {
    let daemon = facts.daemon;
    // If another machine answers for the VIP, report `Unknown` instead of `Down`. That machine may
    // be a leader that uses another key or another store.
    if let Some(occupied) = daemon.and_then(|daemon| daemon.occupied.as_ref()) {
        let what = format!("no leader: {occupied}");
        return Unknown.because(Kind::NoLeader, what, IF_OCCUPIED);
    }
    if let Some(holder) = daemon.and_then(|daemon| daemon.old_holder.as_ref()) {
        let what = format!("no leader in this store; {STILL_HELD}: {holder}");
        return Unknown.because(Kind::TwoHolders, what, IF_STILL_HELD);
    }
    // Find the hosts that report that another program has added the VIP there. Skip a host that is
    // letting others lead first because it has repeatedly lost the VIP (hold-down). Such a host
    // reports why it lost the VIP in the past, which may no longer be true.
    let mut foreign = election
        .unfit
        .iter()
        .filter(|(_, why)| why.is_inheritable() && !why.has(Reported::HoldDown));
    // The previous leader has vanished without releasing the lock, and the VIP has since been added
    // manually on another host. Normally we advise bringing that leader back. Do not do so here,
    // because both hosts could then have the VIP.
    if let LockState::Abandoned { list: Some(_), .. } = election.lock
        && let Some((host, _)) = foreign.clone().find(|(host, _)| facts.own != Some(host))
    {
        let what =
            format!("no leader, and the VIP was added on {host} manually or by another program");
        let remedy = "run `vip-elector status` on that host before you power on any other host";
        return Unknown.because(Kind::NoLeader, what, remedy);
    }
    let mut reason = of_lock(facts, election);
    if foreign.next().is_some() {
        reason.state = Unknown;
    }
    reason
}

/// Returns the problem to report when the leader has lost its session, and the other hosts must
/// wait up to 10 minutes before they take over.
///
/// The old leader may still be serving the VIP, because its peers can extend its lease. So the
/// severity depends on whether the VIP replies to probes.
fn long_wait(facts: &VerdictFacts<'_>, lock: &LockState, what: &str, remedy: &str) -> Reason {
    if facts.vip_responds() {
        return without_session(
            facts.store,
            lost_leader(lock).unwrap_or("the previous leader"),
        );
    }
    // No host of the group is known to answer for the VIP. If some unknown machine does, that is
    // inconclusive, because it may be a gateway with proxy ARP.
    let network = facts.own_report().and_then(|own| own.network.as_ref());
    let is_answered = network.is_some_and(|network| network.answered_by != Answerer::NoMachine);
    // Report `Down` if the probes have definitely failed, or if the group has been leaderless for a
    // while without any reply. The second case covers a daemon that cannot probe or is isolated,
    // which never gets a definite result.
    let is_down = facts.daemon.is_some_and(|daemon| {
        daemon.unanswered.is_some() || !is_answered && !is_new(Kind::NoLeader.code(), facts.daemon)
    });
    let state = if is_down { Down } else { Unknown };
    state.because(Kind::LongWait, what, remedy)
}

/// Explains from the state of the lock why the group has no leader.
fn of_lock(facts: &VerdictFacts<'_>, election: Election<'_>) -> Reason {
    let (daemon, state) = (facts.daemon, election.lock);
    let wait = daemon.and_then(|daemon| daemon.unlisted_wait_left_ms);
    if let Some(left) = wait.filter(|_| state.holder().is_none()) {
        let what = format!(
            "no host holds the lock, and the previous leader may still have the VIP; this host \
             waits about {} s more, unless one of that leader's voters frees the lock",
            left / 1000
        );
        return long_wait(facts, state, &what, &how_to_end_wait(state));
    }
    let why = match state {
        LockState::NotALock { found, .. } => {
            let remedy = facts.store.with_endpoints(&found.message, &facts.endpoints);
            return down("no leader: the trigger key is unusable", &remedy);
        }
        LockState::Released { .. } => "the lock is free",
        LockState::Abandoned { list: Some(_), .. } => {
            // If this host is already counting down the lock-delay, just advise waiting. It no
            // longer extends the old leader's lease, so a takeover is imminent. The advice below is
            // for the much longer wait that applies otherwise.
            if daemon.is_some_and(|daemon| daemon.lock_delay_left_ms.is_some()) {
                return down(&guarded(state), WAIT);
            }
            let how_to_end_wait = how_to_end_wait(state);
            let remedy = format!(
                "if all its voters are down, the other hosts wait 10 minutes; {how_to_end_wait}"
            );
            return long_wait(facts, state, &guarded(state), &remedy);
        }
        LockState::Abandoned { value, .. } if value == FORCED => {
            "a forced failover is in progress (waiting for the lock-delay)"
        }
        LockState::Abandoned { value, .. } if value == VACANT => {
            "the first election is in progress (the trigger key is new or was deleted)"
        }
        LockState::Abandoned { list: None, .. } => {
            "the previous leader was lost, and a failover is in progress (waiting for the lock-delay)"
        }
        LockState::Missing => "the trigger key does not exist",
        // The last read of the lock names this host, but the daemon says that it does not lead.
        // That is normal just after the process has stalled: the daemon notices at once that its
        // lease has expired, but rereads the lock only later.
        LockState::Held { value, .. }
            if facts.own == Some(value) && is_new(Kind::NoLeader.code(), daemon) =>
        {
            let what = "this host is no longer the leader, and has not reread the lock yet";
            return Unknown.because(Kind::NoLeader, what, ASK_AGAIN);
        }
        LockState::Held { .. } => {
            "the daemon that holds the lock does not report itself as the leader"
        }
    };
    next_leader(facts, election, why)
}

/// Builds the problem to report when a group has no leader. The suggested remedy depends on whether
/// any host could take over. `why` describes what happened to the lock.
fn next_leader(facts: &VerdictFacts<'_>, election: Election<'_>, why: &str) -> Reason {
    let (daemon, state) = (facts.daemon, election.lock);
    if !election.entries.candidates.is_empty() {
        let is_first = matches!(state, LockState::Abandoned { value, .. } if value == VACANT);
        let is_slow =
            |report: &GroupReport| report.lacks_liveness_check() && !report.addresses.is_empty();
        let remedy = match is_first && daemon.is_some_and(is_slow) {
            true => &format!(
                "without the liveness check, the first election takes twice the ttl; to speed it up, {}",
                facts.store.grant_liveness
            ),
            false => WAIT,
        };
        return down(&format!("no leader: {why}"), remedy);
    }
    // No host is a candidate. This host may merely be checking that a newly configured VIP is
    // unused, during which it cannot lead. If so, report that as the cause.
    let mut own_reasons = facts.own_reasons().iter();
    if let Some(wait) = own_reasons.find(|reason| reason.is(Kind::NewAddress)) {
        return down(&format!("no leader: {}", wait.what), &wait.remedy);
    }
    let cause = absent(facts, election, "").next().map(|mut host| {
        host.remedy = host.to_string();
        host.postponed = host
            .postponed
            .map(|remedy| format!("{}; {remedy}", host.what));
        host
    });
    let what = format!("no leader: no host is ready to take the VIP ({why})");
    down(&what, "start vip-elector on the hosts").caused_by(cause.as_ref())
}

/// Returns the message for a group in which no host holds the lock, but the previous leader may
/// still have the VIP. A leader can keep the VIP without the lock for as long as its peers (voters)
/// extend its lease.
fn guarded(state: &LockState) -> String {
    let Some(leader) = lost_leader(state) else {
        return "no host holds the lock because the leader's session has ended, or the trigger \
            key was deleted or overwritten; the previous leader may still have the VIP"
            .to_owned();
    };
    format!(
        "no host holds the lock because the session of {} has ended; that host may still have \
         the VIP, and may retake the lock",
        shorten(leader.as_bytes())
    )
}
