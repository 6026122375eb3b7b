//! Logs each transition of a group's election once. Monitoring systems search for the wording of
//! some of these messages.

use std::net::IpAddr;
use std::time::Duration;

use tracing::{error, info, warn};
use vip_core::election::call::FailureKind;
use vip_core::election::status::{
    Feature, LockDelay, NoVotersReason, Phase, Status, StepDownReason, StoreOperation,
    StoreProblem, Unanswered, VoterSupport,
};
use vip_core::election::time::Timestamp;

use crate::logging::{REPEATED, TRANSITION, code};
use crate::status::mistakes::{
    CUT_OFF, IF_CUT_OFF, IF_MISMATCHED, IF_OCCUPIED, IF_STILL_HELD, STILL_HELD, list,
};
use crate::status::why::is_excused;
use crate::wording;

/// If a timer fires at least this late and the leader's lease has expired, the log names a stall of
/// the process as the cause. A slightly longer stall is enough to expire a short lease.
const STALL: Duration = Duration::from_millis(200);

/// How long this host waits for a lost leader before it first logs that wait. Usually one of that
/// leader's voters (the peers that extended its lease) frees or takes the lock sooner. Later
/// messages follow every `COUNTDOWN_STEP`.
const COUNTDOWN_BEGINS: Duration = Duration::from_secs(5);
const COUNTDOWN_STEP: Duration = Duration::from_secs(60);

/// Periodically logs how much longer this host must wait before it may replace a leader that has
/// vanished.
///
/// Such a leader may still have the VIP, because selected peers (its voters) can extend its lease
/// without the store. If this host is not a voter, it must wait until any such extension has run
/// out.
#[derive(Debug, Default)]
pub(super) struct Countdown {
    next: Option<Timestamp>,
}

impl Countdown {
    pub(super) fn log(&mut self, group: &str, now: Timestamp, status: &Status) {
        let Some(LockDelay::Unlisted(until)) = status.lock_delay else {
            self.next = None;
            return;
        };
        if now >= *self.next.get_or_insert(now + COUNTDOWN_BEGINS) {
            self.next = Some(now + COUNTDOWN_STEP);
            warn!(
                group,
                left_s = until.since(now).as_secs(),
                "the lock is free, but this host must wait: the previous leader may still have \
                 the VIP, and this host was not one of its voters; to end the wait, power off \
                 the previous leader, then run `vip-elector failover --force`"
            );
        }
    }
}

/// Logs that the session record could not be saved, so that the next process cannot adopt the
/// session.
pub(super) fn not_remembered(group: &str, error: &str) {
    warn!(
        group,
        error,
        "cannot save the session record, so a restart after a crash must wait for the session to \
         expire; check that the runtime directory is writable and not full"
    );
}

/// Logs a warning if a handover has just found that vip-manager did not remove `vip` from this host.
pub(super) fn log_left_vip(group: &str, vip: Option<IpAddr>, after: &Status) {
    let address = vip.map(tracing::field::display);
    if after.is_address_left {
        warn!(
            group,
            address,
            "vip-manager has not removed the VIP from this host; releasing the lock anyway; check \
             that vip-manager runs, and remove the VIP manually if it is still here"
        );
    }
    if let Some(reason) = &after.refused_move {
        warn!(
            group,
            address,
            %reason,
            "refusing to hand over, because vip-manager has not removed the VIP from this host; still leading; \
             start or restart vip-manager here"
        );
    }
}

/// Logs a warning if a leader that manages the VIP has just cancelled a planned move.
pub(super) fn log_cancelled_move(group: &str, after: &Status) {
    if let Some(reason) = &after.refused_move {
        warn!(
            group,
            %reason,
            "the move was cancelled, because before-standby failed, the chosen standby became \
             unavailable or unhealthy, or {} became unreachable; still leading, and restoring the VIP",
            wording::store().title
        );
    }
}

/// Logs a warning if the lease has just expired because this process woke up too `late` after its
/// deadline.
pub(super) fn log_stall(group: &str, late: Duration, before: &Status, after: &Status) {
    let leads = |status: &Status| matches!(status.phase, Phase::Leading(_));
    let has_lapsed = leads(before)
        && !leads(after)
        && after.step_down_reason == Some(StepDownReason::LeaseExpired);
    if has_lapsed && late >= STALL {
        warn!(
            group,
            late_ms = millis(late),
            "this process stalled for too long to renew its lease on the VIP; look for a VM \
             snapshot, swapping or high load, or raise --lock-delay"
        );
    }
}

/// Logs the differences between two statuses of a group.
pub(super) fn log(group: &str, now: Timestamp, before: &Status, after: &Status) {
    log_phase(group, now, before, after);
    if before.problem != after.problem {
        log_store_problem(group, before, after);
    }
    if let (holder, Some(now_holds)) = (&before.holder, &after.holder)
        && holder.as_ref() != Some(now_holds)
    {
        tracing::debug!(group, holder = now_holds.value, session = %now_holds.session, "standing by");
    }
    if let (None, Some(found)) = (&before.not_a_lock, &after.not_a_lock) {
        let (difference, delete) = (
            &found.difference,
            wording::with_current_endpoints(&found.delete),
        );
        warn!(
            group,
            mark = difference,
            "the trigger key is no longer a lock, so this host cannot become the leader; delete \
             the key with `{delete}`, unless another program, such as Patroni, uses it for its \
             own election"
        );
    }
    log_takeover(group, before, after);
    log_pause(group, before, after);
    log_mistakes(group, before, after);
    log_unanswered(group, before, after);
    log_voter_support(
        group,
        before.voter_support.as_ref(),
        after.voter_support.as_ref(),
    );
    if after.overwritten > before.overwritten {
        warn!(
            group,
            "another client overwrote the trigger key while this host holds the lock; restoring \
             its value; only vip-elector should write this key"
        );
    }
}

/// Logs changes that concern takeovers: candidates, drains, handovers, and features that make a
/// takeover faster.
fn log_takeover(group: &str, before: &Status, after: &Status) {
    for (feature, error) in &after.lost {
        if !before.lost.contains_key(feature) {
            warn!(group, error, "{}", without(*feature));
        }
    }
    if before.candidate != after.candidate {
        tracing::debug!(group, candidate = after.candidate, "this host is a standby");
    }
    match (before.drained, after.drained) {
        (false, true) => info!(
            group,
            "this host is drained, and cannot become the leader until you run `vip-elector resume`"
        ),
        (true, false) => info!(group, "this host is no longer drained"),
        (false, false) | (true, true) => {}
    }
    match (before.cut_off, after.cut_off) {
        (false, true) if matches!(after.phase, Phase::Leading(_)) => warn!(
            group,
            "{CUT_OFF}, so this host hands over to a standby that can reach that network; \
             {IF_CUT_OFF}"
        ),
        (false, true) => warn!(
            group,
            "{CUT_OFF}, so this host cannot become the leader; {IF_CUT_OFF}"
        ),
        (true, false) => info!(group, "this host can reach the VIP's network again"),
        (false, false) | (true, true) => {}
    }
    if let (None, Some(session)) = (&before.predecessor, &after.predecessor) {
        info!(
            group,
            %session,
            "destroying a session that an earlier process on this host left behind without a \
             session record"
        );
    }
    match (before.twin, after.twin) {
        (None, Some(other)) => warn!(
            group,
            %other,
            "another host, perhaps a clone, has the same trigger value, and only one of the two \
             can be a candidate or a voter; give each host its own --hostname and \
             /etc/machine-id"
        ),
        (Some(_), None) => info!(group, "this host's trigger value is unique again"),
        (None, None) | (Some(_), Some(_)) => {}
    }
    if let Some(to) = &after.handed_to {
        info!(group, to, "lock handed over");
    }
    if let Some(reason) = &after.refused_request {
        warn!(
            group,
            reason,
            "the requested switchover is not possible, and was cancelled; choose a host that \
             `vip-elector status` shows as a standby"
        );
    }
    if let Some((leader, silence)) = &after.deposed {
        let done = match matches!(after.phase, Phase::Leading(_)) {
            true => {
                "for a whole lock-delay, so its lock was taken over; if that host is healthy, \
                 raise --lock-delay"
            }
            false => {
                "here or at any other host, so its session was ended or its lock freed; if that \
                 host is healthy, allow UDP on the --peer-listen port between the hosts, and \
                 check its switch port"
            }
        };
        warn!(
            group,
            leader = leader.value,
            session = %leader.session,
            silent_ms = millis(*silence),
            "no heartbeat received from the leader {done}"
        );
    }
}

/// Logs the beginning and the end of an operator's pause, and when the pause keeps an unhealthy
/// host eligible.
fn log_pause(group: &str, before: &Status, after: &Status) {
    match (&before.pause, &after.pause) {
        (None, Some(pause)) => info!(
            target: TRANSITION,
            group,
            leader = pause.reserved_for,
            "the group is paused, and does not fail over until you run `vip-elector unpause`"
        ),
        (Some(_), None) => info!(target: TRANSITION, group, "the group is no longer paused"),
        (None, None) | (Some(_), Some(_)) => {}
    }
    if is_excused(after) && !is_excused(before) {
        info!(
            group,
            "this host may lead although it is not healthy, because the group is paused"
        );
    }
}

/// Logs changes that suggest a misconfigured host: another machine answers for the VIP, or the
/// hosts' VIPs differ.
fn log_mistakes(group: &str, before: &Status, after: &Status) {
    if let Some(occupant) = after
        .occupant
        .filter(|occupant| Some(*occupant) != before.occupant)
    {
        warn!(group, reason = %occupant, "this trigger key has never had a leader, but its VIP is \
            already in use, so this host waits; {IF_OCCUPIED}");
    }
    if let Some(holder) = after
        .old_holder
        .filter(|holder| Some(*holder) != before.old_holder)
    {
        warn!(group, reason = %holder, "{STILL_HELD}; {IF_STILL_HELD}");
    }
    if let Some(mismatch) = after
        .mismatch
        .as_ref()
        .filter(|_| before.mismatch != after.mismatch)
    {
        let (here, there) = (list(&mismatch.ours), list(&mismatch.theirs));
        match mismatch.is_with_leader {
            true => warn!(
                group,
                here,
                there,
                "this host's VIPs differ from the last leader's, so it becomes the leader only if \
                 no host with the same VIPs as that leader can; {IF_MISMATCHED}"
            ),
            false => warn!(
                group,
                here, there, "no other host is configured with this host's VIPs; {IF_MISMATCHED}"
            ),
        }
    }
}

/// Logs when the leader's VIP stops answering the standbys' probes, and when it answers again.
fn log_unanswered(group: &str, before: &Status, after: &Status) {
    match (before.address_answers, after.address_answers) {
        (None | Some(true), Some(false)) => {
            let leader = after.holder.as_ref().map(|leader| &leader.value);
            warn!(
                group,
                leader,
                "the VIP on the leader does not respond to this host; check the leader's switch \
                 port, VLAN and firewall, and the service at --service-port"
            );
        }
        (Some(false), Some(true)) => {
            info!(group, "the VIP on the leader responds to this host again")
        }
        (_, _) => {}
    }
    match (before.unanswered, after.unanswered) {
        (
            before,
            Some(Unanswered {
                silent,
                probing: asking,
            }),
        ) if before != after.unanswered => warn!(
            group,
            silent,
            asking,
            "the standbys get no response from the VIP on this host; check this host's switch \
             port, VLAN and firewall, and the service at --service-port"
        ),
        (Some(_), None) if matches!(after.phase, Phase::Leading(_)) => {
            info!(group, "the VIP on this host responds to the standbys again");
        }
        (_, _) => {}
    }
}

/// Logs when a leader starts or stops depending on its peers (voters) instead of the store to
/// extend its lease, and when it has no such peers.
fn log_voter_support(group: &str, before: Option<&VoterSupport>, after: Option<&VoterSupport>) {
    let needed = |support: Option<&VoterSupport>| match support {
        Some(VoterSupport::Voters { needed, .. }) => *needed,
        Some(VoterSupport::NoVoters(_)) | None => false,
    };
    match after {
        Some(VoterSupport::Voters { hosts, .. }) => {
            let hosts = hosts.join(", ");
            match (needed(before), needed(after)) {
                (false, true) if hosts.is_empty() => warn!(
                    group,
                    "{} lost its quorum because a machine was shut down; this host keeps the VIP \
                     alone for up to 10 minutes; power on another machine",
                    wording::store().title
                ),
                (false, true) => warn!(
                    group,
                    hosts,
                    "{} does not confirm the lock; this host keeps the VIP with the support of \
                     the other hosts",
                    wording::store().title
                ),
                (true, false) => info!(
                    group,
                    "{} has confirmed the lock again",
                    wording::store().title
                ),
                (false, false) | (true, true) if before != after => {
                    tracing::debug!(group, hosts, "other hosts vouch for this host");
                }
                (false, false) | (true, true) => {}
            }
        }
        Some(VoterSupport::NoVoters(why)) if before != after => match (before, why) {
            // These states normally clear by themselves, so they are logged only at debug level.
            (_, NoVotersReason::NotYet)
            | (None | Some(VoterSupport::NoVoters(_)), NoVotersReason::NoHostReplies) => {
                tracing::debug!(group, %why, "no other host vouches for this host");
            }
            (_, NoVotersReason::Off) => {}
            (_, _) => {
                let (why, store) = (wording::of_core(why), wording::store().title);
                info!(group, %why, "this host will release the VIP if {store} becomes unreachable");
            }
        },
        Some(VoterSupport::NoVoters(_)) | None => {}
    }
}

fn without(feature: Feature) -> String {
    let store = wording::store();
    match feature {
        Feature::Candidates => format!(
            "cannot register as a standby, so a leader that stops releases the lock instead of \
             handing it over to this host; {}",
            store.grant_keys
        ),
        Feature::Liveness => format!(
            "cannot register the liveness check, so a killed or frozen daemon is replaced only \
             after its session's ttl; {}",
            store.grant_liveness
        ),
        Feature::PeerWatch => format!(
            "cannot end the session of an unreachable leader, so a failover must wait until {} \
             detects the failed host; {}",
            store.title, store.grant_sessions
        ),
        Feature::Voters => format!(
            "cannot write the voter list, so this host will release the VIP if {} becomes \
             unreachable; {}",
            store.title, store.grant_keys
        ),
    }
}

fn log_phase(group: &str, now: Timestamp, before: &Status, after: &Status) {
    match (&before.phase, &after.phase) {
        (Phase::Leading(_), Phase::Leading(_)) => {}
        (_, Phase::Leading(lease)) => {
            let session = after.session.as_ref().map(tracing::field::display);
            info!(
                name: code::LOCK_ACQUIRED,
                group,
                session,
                lease_ms = millis(lease.left(now)),
                "*** LOCK ACQUIRED ***"
            );
        }
        (Phase::Leading(lease), _) => {
            let lease_ms = millis(lease.left(now));
            log_lock_lost(group, lease_ms, before, after.step_down_reason.as_ref());
        }
        (Phase::Adopting, Phase::Standby) => {
            let session = after.session.as_ref().map(tracing::field::display);
            info!(group, session, "resumed the previous process's session");
        }
        (Phase::Adopting, Phase::Clearing) => {
            let session = before.session.as_ref().map(tracing::field::display);
            info!(
                group,
                session, "cannot resume the previous process's session"
            );
        }
        (Phase::Joining, Phase::Standby) => {
            let session = after.session.as_ref().map(tracing::field::display);
            info!(name: code::SESSION_CREATED, group, session, "session created, standing by");
        }
        (Phase::Standby, Phase::Resigning)
            if after.step_down_reason == Some(StepDownReason::SessionGone) =>
        {
            let session = before.session.as_ref().map(tracing::field::display);
            let store = wording::store().title;
            info!(name: code::STANDBY_SESSION_LOST, group, session, "{store} ended the session, creating another");
        }
        (_, _) => {}
    }
}

/// Logs the loss of the lock. `tracing` requires an event's name and level to be constants, so each
/// combination needs its own macro call.
fn log_lock_lost(
    group: &str,
    lease_ms: u64,
    before: &Status,
    step_down_reason: Option<&StepDownReason>,
) {
    const LOST: &str = "*** LOCK LOST ***";
    let session = before.session.as_ref().map(tracing::field::display);
    let reason = step_down_reason
        .map(wording::of_core)
        .map(tracing::field::display);
    if step_down_reason == Some(&StepDownReason::Stopping) {
        info!(name: code::LEADER_STOPPING, target: TRANSITION, group, session, reason, lease_ms, "{LOST}");
    } else if step_down_reason.is_some_and(StepDownReason::is_intended) {
        info!(name: code::LOCK_LOST, target: TRANSITION, group, session, reason, lease_ms, "{LOST}");
    } else if step_down_reason == Some(&StepDownReason::SessionGone) {
        warn!(name: code::LEADER_SESSION_LOST, target: TRANSITION, group, session, reason, lease_ms, "{LOST}");
    } else {
        // An expired lease only shows that no confirmation arrived, so also log the preceding store
        // error.
        let problem = before.problem.as_ref();
        let error = problem
            .filter(|_| step_down_reason == Some(&StepDownReason::LeaseExpired))
            .map(|problem| &problem.message);
        warn!(name: code::LOCK_LOST, target: TRANSITION, group, session, reason, error, lease_ms, "{LOST}");
    }
}

fn log_store_problem(group: &str, before: &Status, after: &Status) {
    const RETRYING: &str = "request failed; retrying";
    let store = wording::store().title;
    let Some(problem) = &after.problem else {
        if before
            .problem
            .as_ref()
            .is_some_and(|before| is_outage(before.kind) && !is_left_out(before))
        {
            info!(target: REPEATED, group, "{store} responds again");
        }
        return;
    };
    // Log only one line if several requests fail with the same kind of error. A failure to create a
    // session always gets its own line.
    let cause =
        |problem: &StoreProblem| (problem.kind, problem.operation == StoreOperation::Joining);
    if before.problem.as_ref().map(cause) == Some(cause(problem)) {
        return;
    }
    let error = &problem.message;
    if is_left_out(problem) {
        warn!(group, error, "this host cannot become the leader");
        return;
    }
    match problem.kind {
        FailureKind::CheckMissing if problem.operation == StoreOperation::Living => {
            info!(
                group,
                error, "the liveness check is gone, registering it again"
            );
        }
        FailureKind::CheckMissing | FailureKind::CheckRemoved => {
            warn!(name: code::CHECK_MISSING, group, error, "Health check verification failed");
        }
        FailureKind::CheckCritical | FailureKind::CheckPending => {
            info!(
                name: code::CHECK_FAILING,
                group, reason = error, "waiting for this host's Consul check to pass"
            );
        }
        FailureKind::Denied
        | FailureKind::Unavailable
        | FailureKind::Refused
        | FailureKind::SessionGone
        | FailureKind::Held
        | FailureKind::LockDelayed
        | FailureKind::Changed => match problem.operation {
            StoreOperation::Joining => error!(group, error, "Failed to create session"),
            // `Living` requests maintain this daemon's liveness check in the store. While joining,
            // they register the check, so log a failure as an ordinary failed request. Later they
            // keep the session alive, so the next arm logs a failure as a failed renewal.
            StoreOperation::Living if after.phase == Phase::Joining => {
                warn!(name: code::REQUEST_FAILED, group, error, "{store} {RETRYING}");
            }
            StoreOperation::Renewing | StoreOperation::Living => {
                warn!(name: code::RENEW_FAILED, group, error, "{store} {RETRYING}");
            }
            StoreOperation::Leaving => {
                warn!(name: code::DESTROY_FAILED, group, error, "{store} {RETRYING}")
            }
            StoreOperation::Reading
            | StoreOperation::Watching
            | StoreOperation::Locking
            | StoreOperation::Standing
            | StoreOperation::Deposing => {
                warn!(name: code::REQUEST_FAILED, group, error, "{store} {RETRYING}");
            }
        },
    }
}

/// Returns whether this host's candidate entry was refused because the group has too many
/// candidates, which is not a store outage.
fn is_left_out(problem: &StoreProblem) -> bool {
    problem.operation == StoreOperation::Standing && problem.kind == FailureKind::Refused
}

fn is_outage(kind: FailureKind) -> bool {
    match kind {
        FailureKind::Denied | FailureKind::Unavailable | FailureKind::Refused => true,
        FailureKind::CheckMissing
        | FailureKind::CheckCritical
        | FailureKind::CheckRemoved
        | FailureKind::CheckPending
        | FailureKind::SessionGone
        | FailureKind::Held
        | FailureKind::LockDelayed
        | FailureKind::Changed => false,
    }
}

fn millis(duration: std::time::Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests;
