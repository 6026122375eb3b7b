//! Derives leader changes and their causes from a group's status updates, without extra requests to
//! the store.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use vip_base::calendar::rfc3339;
use vip_core::election::call::FailureKind;
use vip_core::election::health::Health;
use vip_core::election::lock::{FORCED, LEAVING, LockState, VACANT};
use vip_core::election::status::{Phase, Status, StepDownReason};
use vip_store::history::{Event, MOVES, Move, PreviousEnd, SeenHolder, Takeover};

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
    /// The most recent holder of the lock, or the leader in Patroni mode.
    leader: Option<SeenHolder>,
    /// The last holder's name in an abandoned lock, from the read of the lock until the next step.
    abandoned_by: Option<String>,
    sign: PreviousEnd,
    /// When this host became leader, for as long as its VIP is not up yet.
    beginning_since: Option<SystemTime>,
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
                self.abandoned_by = Some(value.clone());
                PreviousEnd::Lost
            }
        });
    }

    fn see_leader(&mut self, value: &str, at: SystemTime) {
        let name = value.strip_suffix(LEAVING).unwrap_or(value);
        if !["", VACANT].contains(&name)
            && self.leader.as_ref().is_none_or(|last| last.name != name)
        {
            self.leader = Some(seen(name, at, false));
        }
    }

    /// Makes this `host` the most recent holder of the lock, and returns what it knows about the
    /// previous one.
    fn take_over(&mut self, host: &str, at: SystemTime, has_vip: bool) -> Takeover {
        Takeover {
            at,
            after: self.leader.replace(seen(host, at, has_vip)),
            previous_end: self.sign,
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
        let step_down = after.step_down_reason.as_ref().filter(|_| led && !leads);
        let mut ending = step_down.and_then(|reason| step_down_event(host, reason, self.request));
        // This comes first, because the same step may already show the lock's next holder.
        let failed_since = self.beginning_since.take_if(|_| !leads && !is_up);
        if let Some(since) = failed_since {
            let why = match ending.take() {
                Some(Event::Ended(why)) => Some(why),
                Some(_) | None => None,
            };
            record(Event::NeverBegan(self.take_over(host, since, false), why));
        }
        if let Some(name) = self.abandoned_by.take().filter(|_| !leads) {
            self.see_leader(&name, at);
        }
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
        if let Some(leader) = self.leader.as_mut().filter(|_| after.holder.is_some()) {
            leader.had_vip |= after.address_answers == Some(true);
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
        if leads && !led {
            self.beginning_since = Some(at);
        }
        if self.beginning_since.take_if(|_| is_up).is_some() {
            self.lost_at = None;
            record(Event::Began(self.take_over(host, at, true)));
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
            self.lost_at = (is_lost && failed_since.is_none()).then_some(at);
            ending.into_iter().for_each(record);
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
        if let Some(from) = self.leader.take_if(|last| last.name != to) {
            if self.followed.len() == MOVES {
                self.followed.remove(0);
            }
            self.followed.push(Move {
                at: rfc3339(at),
                from: Some(from.name),
                to: to.to_owned(),
                cause: Some("role change in Patroni".to_owned()),
            });
        }
        self.leader.get_or_insert_with(|| seen(to, at, true));
    }
}

fn seen(name: &str, since: SystemTime, had_vip: bool) -> SeenHolder {
    SeenHolder {
        name: name.to_owned(),
        since,
        had_vip,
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
    use vip_core::election::lease::{Lease, LeaseParams};
    use vip_core::election::time::Timestamp;
    use vip_store::explanation::Explanation;

    use super::*;

    #[test]
    fn host_that_steps_down_without_vip_records_only_how_it_got_and_lost_the_lock() {
        let (histories, mut observer) = (Arc::default(), MoveObserver::default());
        observer.report_to(&histories);
        let time = |second| SystemTime::UNIX_EPOCH + Duration::from_secs(second);
        let params = LeaseParams::managed(Duration::from_secs(3), Duration::from_secs(10));
        let status = |phase| Status {
            phase,
            step_down_reason: Some(StepDownReason::LeaseExpired),
            ..Status::default()
        };
        let standby = status(Phase::Standby);
        let leading = status(Phase::Leading(Lease::new(params, Timestamp::ZERO)));

        observer.see_lock(&LockState::Abandoned {
            index: 7,
            value: "b".to_owned(),
            list: None,
        });
        observer.see_step(("db", "a"), time(1), &standby, &standby, false);
        observer.see_step(("db", "a"), time(2), &standby, &leading, false);
        observer.see_step(("db", "a"), time(3), &leading, &standby, false);

        let takeover = Takeover {
            at: time(2),
            after: Some(seen("b", time(1), false)),
            previous_end: PreviousEnd::Lost,
        };
        let why = "a could not confirm its lock in time".to_owned();
        let events = vip_base::lock::lock(&histories.unwritten).pop_first();
        assert_eq!(events.unwrap().1, [Event::NeverBegan(takeover, Some(why))]);
    }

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
