//! Derives leader changes and their causes from a group's status updates, without extra requests to
//! the store.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use vip_base::calendar::rfc3339;
use vip_core::election::call::FailureKind;
use vip_core::election::health::Health;
use vip_core::election::lock::{FORCED, LEAVING, LockState, VACANT};
use vip_core::election::status::{Phase, Status, StepDownReason};
use vip_store::history::{Event, MOVES, Move, PreviousEnd};

use super::Histories;
use crate::wording;

/// If a health check is found failing within this time after the leader lost its session, the
/// history names that check as the likely cause. Consul does not report which check ended a
/// session.
const CHECK_BLAME_WINDOW: Duration = Duration::from_secs(5);

/// The state that one group keeps in order to explain its next leader change.
#[derive(Clone, Debug, Default)]
pub(crate) struct MoveObserver {
    /// The queue for history events. `None` in Patroni mode, which writes no history to the store.
    histories: Option<Arc<Histories>>,
    /// The name of the most recent leader, and when it was first seen leading.
    leader: Option<(String, SystemTime)>,
    sign: PreviousEnd,
    /// Whether this host has become leader, but its VIP is not up yet.
    is_beginning: bool,
    /// When the store took the lock away from this host, as by ending its session. Used to blame a
    /// health check that fails soon afterwards, and cleared once that is recorded.
    lost_at: Option<SystemTime>,
    /// The store index of the pending switchover request, if any, as of the last read of the
    /// group's keys.
    pub(crate) request: Option<u64>,
    /// The leader changes seen in Patroni mode, newest last.
    pub(crate) followed: Vec<Move>,
}

impl MoveObserver {
    pub(crate) fn report_to(&mut self, histories: &Arc<Histories>) {
        self.histories = Some(Arc::clone(histories));
    }

    /// Returns the group's leader changes for the status page, newest last. `None` until they have
    /// been read from the store.
    pub(crate) fn all(&self, group: &str) -> Option<Vec<Move>> {
        match &self.histories {
            Some(histories) => histories.request_moves(group),
            None => Some(self.followed.clone()),
        }
    }

    /// Records the state of the lock from a store response, before the election processes that
    /// response.
    pub(crate) fn see_lock(&mut self, state: &LockState) {
        self.sign = self.sign.max(match state {
            LockState::Held { .. } | LockState::NotALock { .. } => PreviousEnd::None,
            LockState::Released { .. } => PreviousEnd::Released,
            LockState::Missing => PreviousEnd::Lost,
            LockState::Abandoned { value, .. } if value == FORCED => PreviousEnd::Forced,
            LockState::Abandoned { value, .. } => {
                // The lock tells us which host led last, but not when. Use the Unix epoch as the
                // time, so that any leader change in the stored history counts as more recent.
                self.see_leader(value, SystemTime::UNIX_EPOCH);
                PreviousEnd::Lost
            }
        });
    }

    fn see_leader(&mut self, value: &str, at: SystemTime) {
        let name = value.strip_suffix(LEAVING).unwrap_or(value);
        if !["", VACANT].contains(&name)
            && self.leader.as_ref().is_none_or(|(last, _)| last != name)
        {
            self.leader = Some((name.to_owned(), at));
        }
    }

    /// Compares the election status `before` and `after` a step, and records the changes that
    /// belong in the leader history. `is_up` is true if the VIP is up on this host, or is managed
    /// by vip-manager.
    pub(crate) fn see_step(
        &mut self,
        (group, host): (&str, &str),
        at: SystemTime,
        before: &Status,
        after: &Status,
        is_up: bool,
    ) {
        let Some(histories) = self.histories.clone() else {
            return;
        };
        let record = |event| histories.record(group, host, event);
        let [led, leads] = [before, after].map(|status| matches!(status.phase, Phase::Leading(_)));
        if before.phase == Phase::Adopting && (leads || after.phase == Phase::Standby) {
            self.sign = self.sign.max(PreviousEnd::Adopted);
        }
        if let Some(holder) = after
            .holder
            .as_ref()
            .filter(|_| after.holder != before.holder)
        {
            self.see_leader(&holder.value, at);
            self.sign = PreviousEnd::None;
        }
        if let Some((leader, silence)) = &after.deposed {
            self.sign = self.sign.max(PreviousEnd::Unreachable);
            // This host has ended an unresponsive leader's tenure without becoming leader itself.
            // Record that, because the host that takes the freed lock could not tell it from a
            // normal release.
            if !leads {
                record(Event::Deposed {
                    leader: leader.value.clone(),
                    unreachable_since: at.checked_sub(*silence).unwrap_or(at),
                });
            }
        }
        self.is_beginning |= leads && !led;
        // Record that this host became leader once its VIP is up. If it steps down before the VIP
        // is up, record it anyway, because the next leader's history entry will name this host as
        // its predecessor.
        if self.is_beginning && (is_up || !leads) {
            (self.is_beginning, self.lost_at) = (false, None);
            let (after, sign) = (self.leader.replace((host.to_owned(), at)), self.sign);
            record(Event::Began {
                at,
                after,
                previous_end: sign,
            });
        }
        if led && !leads {
            self.sign = PreviousEnd::None;
            let is_lost = matches!(
                after.step_down_reason,
                Some(
                    StepDownReason::SessionGone
                        | StepDownReason::KeyDeleted
                        | StepDownReason::Unlocked
                )
            );
            self.lost_at = is_lost.then_some(at);
            after
                .step_down_reason
                .iter()
                .filter_map(|step_down| step_down_event(host, step_down, self.request))
                .for_each(record);
        }
        if self
            .lost_at
            .is_some_and(|lost| at < lost + CHECK_BLAME_WINDOW)
            && let Some(check) = failing_check(after)
        {
            self.lost_at = None;
            record(Event::Ended(format!("{host} then reported: {check}")));
        }
    }

    /// Records the current leader in Patroni mode. The first leader seen is not recorded as a
    /// change, because it may have led for a long time.
    pub(crate) fn follow(&mut self, at: SystemTime, leader: Option<&str>) {
        let Some(to) = leader else { return };
        if let Some((from, _)) = self.leader.take_if(|(last, _)| last != to) {
            if self.followed.len() == MOVES {
                self.followed.remove(0);
            }
            self.followed.push(Move {
                at: rfc3339(at),
                from: Some(from),
                to: to.to_owned(),
                cause: Some("role change in Patroni".to_owned()),
            });
        }
        self.leader.get_or_insert_with(|| (to.to_owned(), at));
    }
}

/// Returns the history event that explains why `host` stopped leading.
///
/// Returns `None` if another host took the lock, or if the lock was deleted or freed from outside.
/// The other hosts see those changes in the store themselves.
fn step_down_event(host: &str, step_down: &StepDownReason, request: Option<u64>) -> Option<Event> {
    let store = wording::store().title;
    Some(Event::Ended(match step_down {
        StepDownReason::Drained => return Some(Event::Drained),
        StepDownReason::TakenBy(_) | StepDownReason::KeyDeleted | StepDownReason::Unlocked => {
            return None;
        }
        StepDownReason::SessionGone => format!("{store} ended the session of {host}"),
        StepDownReason::LeaseExpired => format!("{host} could not confirm its lock in time"),
        StepDownReason::Blocked(why) => {
            format!("{host} could not hold the VIP: {}", wording::of_core(why))
        }
        StepDownReason::Unhealthy(why) => {
            // Record a summary rather than `why.text`, which may be a raw Consul error. That
            // happens if Consul refuses a session because of the failing check before this daemon
            // has seen the check fail.
            format!("{host} was unhealthy: {}", why.summary().for_group())
        }
        StepDownReason::Switchover(_) => return Some(Event::Switchover(request)),
        StepDownReason::Preempted(by) => format!("{by} has a higher priority"),
        StepDownReason::Unanswered(_) => format!("no standby could reach the VIP on {host}"),
        StepDownReason::VipManagerStopped => format!("vip-manager was stopped on {host}"),
        StepDownReason::Stopping => {
            format!("vip-elector on {host} was stopped, or reloaded with new settings")
        }
    }))
}

fn failing_check(status: &Status) -> Option<String> {
    if let Health::Bad(why) = &status.health {
        return Some(why.for_group().to_owned());
    }
    let store_problem = status.problem.as_ref()?;
    matches!(
        store_problem.kind,
        FailureKind::CheckCritical | FailureKind::CheckMissing | FailureKind::CheckRemoved
    )
    .then(|| store_problem.summary().for_group().to_owned())
}

#[cfg(test)]
mod tests {
    use vip_core::election::cause::Cause;
    use vip_store::explanation::Explanation;

    use super::*;

    #[test]
    fn history_quotes_output_of_health_command_but_not_of_consul_check() {
        let (full, short) = (|| "failed: output".to_owned(), || "failed".to_owned());
        let refusal = Explanation::from(full()).with(Cause::RefusedCheck {
            summary: short(),
            output: "output".to_owned(),
        });
        for (why, expected) in [
            (Explanation::quoting_output(full(), short()), full()),
            (Explanation::quoting_local_output(full(), short()), short()),
            (refusal, short()),
        ] {
            assert_eq!(
                step_down_event("a", &StepDownReason::Unhealthy(why), None),
                Some(Event::Ended(format!("a was unhealthy: {expected}")))
            );
        }
    }
}
