//! Pure: creates this host's session in the store, and ensures that the host never renews two
//! sessions at once.

use core::time::Duration;

use super::resigning::{DEREGISTER_TIMEOUT, Resigning};
use super::session::Session;
use crate::election::backoff::{Backoff, jitter};
use crate::election::call::{Answer, Call, Failure, FailureKind, OpId};
use crate::election::machine::attempt::Attempt;
use crate::election::machine::store_state::sessions::Leftover;
use crate::election::machine::{CALL_TIMEOUT, DeadlineReason, MachineContext, State};
use crate::election::session::SessionId;
use crate::election::session_record::SessionRecord;
use crate::election::status::{Feature, Outcome, StepDownReason, StoreOperation};
use crate::election::time::Timestamp;

/// The pause before another attempt to create the session if a health check is missing or critical.
/// Consul itself runs no check more often than once a second.
const CHECK_PAUSE: Duration = Duration::from_secs(1);

/// How many times to search for the session of an earlier process if only its name is known.
const SEARCHES: u32 = 5;

#[derive(Debug, Default)]
pub(crate) struct Joining {
    attempt: Attempt,
    backoff: Backoff,
    /// Whether the last request to create a session got no response. A session with our name may
    /// then exist, and is looked up before another one is created.
    unanswered: bool,
    /// The session of an earlier process, which is found and destroyed before another one is
    /// created.
    leftover: Option<Leftover>,
    /// How many requests to look up the previous daemon process's session have got no response.
    searches: u32,
    /// Whether the last request, which may still be in flight, registers the liveness check.
    registering: bool,
    /// Whether the process is stopping, and removes its liveness check.
    deregistering: bool,
}

impl Joining {
    pub(crate) fn new(core: &mut MachineContext, now: Timestamp) -> Self {
        core.problems.end_session();
        core.health.recheck_drain();
        Self {
            attempt: Attempt::Due(now),
            leftover: core.sessions.take_leftover(),
            ..Self::default()
        }
    }

    pub(crate) fn deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        self.attempt.deadline(DeadlineReason::Retry)
    }

    pub(crate) fn send(&mut self, core: &mut MachineContext, now: Timestamp) {
        let Attempt::Due(due) = self.attempt else {
            return;
        };
        if core.departure.is_stopping() && core.liveness.may_exist() {
            self.deregistering = true;
            let call = Call::DeregisterLivenessCheck;
            self.attempt = Attempt::Sent(core.outbox.call(now, DEREGISTER_TIMEOUT, call));
            return;
        }
        if now < due {
            return;
        }
        let find = match &self.leftover {
            Some((name, id)) => Some((name.clone(), id.clone())),
            None => self
                .unanswered
                .then(|| (core.sessions.next_name(&core.params.session_name), None)),
        };

        let liveness = core.liveness_ttl().is_some();
        self.registering = find.is_none() && liveness && !core.liveness.is_registered();
        let call = match find {
            Some((name, id)) => Call::FindSession { name, id },
            None if self.registering => Call::RegisterLivenessCheck { leads: false },
            None => {
                let name = core.sessions.next_name(&core.params.session_name);
                core.outbox
                    .remember(SessionRecord::Creating { name: name.clone() });
                Call::CreateSession { name, liveness }
            }
        };
        // Registering the liveness check takes several requests, one after the other.
        let timeout = match self.registering {
            true => self.backoff.attempt_timeout(CALL_TIMEOUT),
            false => CALL_TIMEOUT,
        };
        self.attempt = Attempt::Sent(core.outbox.call(now, timeout, call));
        if core.liveness.is_registered() {
            core.refresh_liveness(now, false);
        }
    }

    /// Returns the state `Stopped` if the process is shutting down and may exit now. Any request in
    /// flight must complete first, because it may create a session that then has to be destroyed.
    /// The liveness check must have been deregistered too.
    pub(crate) fn next_state(&self, core: &MachineContext) -> Option<State> {
        let is_done = matches!(self.attempt, Attempt::Due(_)) && !core.liveness.may_exist();
        let outcome = match self.unanswered || self.leftover.is_some() {
            true => Outcome::SessionLeft,
            false => Outcome::Stopped,
        };
        (is_done && core.departure.is_stopping()).then_some(State::Stopped(outcome))
    }

    pub(crate) fn completed(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        op: OpId,
        result: Result<Answer, Failure>,
    ) -> Option<State> {
        let sent = self.attempt.answered_by(op)?;
        if self.deregistering {
            // Ignore a failure: Consul removes the check by itself after a while.
            core.liveness.removed();
            self.attempt = Attempt::Due(now);
            return None;
        }
        if result.is_err() {
            core.sessions.record_lack();
        }
        let is_ill = |failure: &Failure| {
            matches!(
                failure.kind,
                FailureKind::CheckCritical | FailureKind::CheckPending
            )
        };
        if result.as_ref().err().is_none_or(is_ill) {
            // Keep the liveness check passing, which tells the store that this daemon is running:
            //
            // - The store creates a session only while that check passes, and getting a session
            //   takes several requests.
            // - If the session is refused because the service is unhealthy, other hosts can still
            //   see that this host is up.
            //
            // This is safe, because it extends no lease. An old session that is bound to the same
            // check still expires with its TTL.
            core.liveness.record_sign_of_life();
        }
        if self.registering {
            core.problems.record(StoreOperation::Living, &result);
            self.attempt =
                Attempt::Due(self.service_registered(core, now, sent.issued_at, &result));
            return None;
        }
        core.problems.record(StoreOperation::Joining, &result);
        self.attempt = match result {
            Ok(Answer::Created(session)) => {
                return Some(joined(core, now, session, Some(sent.issued_at)));
            }
            Ok(Answer::Found(Some(session))) if self.leftover.is_some() => {
                return Some(State::Resigning(Resigning::holding_nothing(session, now)));
            }
            // It is unknown when the store created this session.
            Ok(Answer::Found(Some(session))) => return Some(joined(core, now, session, None)),
            Ok(Answer::Found(None)) => {
                self.give_up_searching(core);
                Attempt::Due(now)
            }
            Ok(Answer::Lock(_) | Answer::Group(_) | Answer::LockDelay(_) | Answer::Done) => {
                Attempt::Due(now + self.backoff.next(&mut core.rng))
            }
            Err(failure) if failure.kind.is_about_check() => {
                if let FailureKind::CheckCritical | FailureKind::CheckRemoved = failure.kind {
                    // The service behind the VIP has failed or was stopped.
                    core.step_down_without_session(
                        now,
                        StepDownReason::Unhealthy((&failure).into()),
                    );
                }
                if let FailureKind::CheckMissing | FailureKind::CheckRemoved = failure.kind {
                    // The liveness check may be missing too, because Consul reports only the first
                    // missing check.
                    core.liveness.forget();
                }
                Attempt::Due(now + jitter(CHECK_PAUSE, &mut core.rng))
            }
            Err(failure) if failure.kind == FailureKind::Unavailable => {
                self.search(core);
                Attempt::Due(now + self.backoff.next(&mut core.rng))
            }
            // The store has refused the request, for example for lack of permission. If it was a
            // lookup of an old session, give that up: the old session expires with its TTL.
            Err(_) => {
                // The token may have regained its permissions by the next attempt, including those
                // for the liveness check.
                core.problems.enable_all();
                self.give_up_searching(core);
                Attempt::Due(now + self.backoff.next(&mut core.rng))
            }
        };
        None
    }

    /// Handles the response to the registration of the liveness check. Returns when to send the
    /// next request.
    fn service_registered(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        sent_at: Timestamp,
        result: &Result<Answer, Failure>,
    ) -> Timestamp {
        match result {
            Ok(_) => {
                core.liveness.registered(sent_at);
                now
            }
            Err(failure) if failure.is_final() => {
                core.problems.disable(Feature::Liveness, failure);
                now
            }
            Err(_) => now + self.backoff.next(&mut core.rng),
        }
    }

    /// Handles a request that got no response. If the request was to create a session, that session
    /// may exist, so it is looked up before another one is created.
    ///
    /// If the request was to find the previous process's session, it is retried. A lookup by name
    /// is given up after `SEARCHES` retries, because it lists all sessions and may always time out
    /// in a large cluster. The old session then expires with its TTL.
    fn search(&mut self, core: &mut MachineContext) {
        match &self.leftover {
            Some((_, None)) if self.searches >= SEARCHES => self.give_up_searching(core),
            Some(_) => self.searches += 1,
            None => self.unanswered = true,
        }
    }

    /// Stops looking in the store for a session that the previous process, or a timed-out
    /// `CreateSession` request, may have left there.
    ///
    /// The store may still apply a timed-out request later, and so create a session that no process
    /// renews. The next session therefore gets a new name, so that the two cannot be confused.
    fn give_up_searching(&mut self, core: &mut MachineContext) {
        if self.unanswered {
            core.sessions.use_name();
        }
        self.unanswered = false;
        self.leftover = None;
    }
}

fn joined(
    core: &mut MachineContext,
    now: Timestamp,
    session: SessionId,
    made_at: Option<Timestamp>,
) -> State {
    let name = core.sessions.next_name(&core.params.session_name);
    core.sessions.use_name();
    core.history.record_session(&session);
    core.problems.begin_session();
    core.health.recheck_drain();
    core.outbox.remember(SessionRecord::Live {
        name: name.clone(),
        session: session.clone(),
    });
    if core.departure.is_stopping() {
        return State::Resigning(Resigning::holding_nothing(session, now));
    }
    State::InSession(Session::new(core, name, session, made_at, now))
}
