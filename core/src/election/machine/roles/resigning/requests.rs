//! Pure: the store requests of a host that resigns, and the step that follows each response.

use alloc::string::String;

use super::{DEREGISTER_TIMEOUT, MANY_TIMEOUT, Resigning, Step};
use crate::election::call::{Answer, Call, Change, Failure, FailureKind, OpId, Successor};
use crate::election::machine::roles::handover_notification::HandoverNotification;
use crate::election::machine::roles::joining::Joining;
use crate::election::machine::roles::session::Session;
use crate::election::machine::{CALL_TIMEOUT, LOW_PRIORITY_DELAY, MachineContext, State};
use crate::election::rules::Rule;
use crate::election::session_record::SessionRecord;
use crate::election::status::{Outcome, StoreOperation};
use crate::election::time::Timestamp;

/// How many times a process that is stopping tries to destroy its session.
const STOPPING_TRIES: u32 = 2;

#[derive(Debug)]
pub(super) enum Request {
    /// Deletes the candidate entry, so that no leader can hand over to this session any more.
    Withdraw,
    /// Reads the lock, to find out whether a leader handed over to this session before it withdrew.
    ReadLock,
    HandOver(Successor),
    Release,
    /// Resets the lock to `(vacant)`, meaning "never had a leader". This takes two requests. The
    /// first, `Retract(None)`, is a read that gets the lock's index. The second,
    /// `Retract(Some(index))`, is a compare-and-swap on that index.
    Retract(Option<u64>),
    Destroy,
    /// Removes the liveness check of a process that is stopping.
    Deregister,
}

impl Resigning {
    /// Sends the request of the current step, if it has one that is due.
    pub(super) fn send_request(&mut self, core: &mut MachineContext, now: Timestamp) {
        let Step::Store(request, attempt) = &mut self.step else {
            return;
        };
        let pacing = &core.params.pacing;
        let timeout = match request {
            Request::Withdraw | Request::ReadLock => core
                .queued_timeout(pacing.withdraw_timeout)
                .min(MANY_TIMEOUT),
            Request::HandOver(_) | Request::Release | Request::Retract(_) => {
                core.queued_timeout(pacing.handover_timeout)
            }
            Request::Destroy => self.backoff.attempt_timeout(CALL_TIMEOUT / 2),
            Request::Deregister => DEREGISTER_TIMEOUT,
        };
        let (session, registered) = (self.session.clone(), self.registered);
        let voters = core.voters_when_taken(true, false);
        attempt.send_if_due(&mut core.outbox, now, timeout, || match request {
            Request::Withdraw => Call::Change(Change::UnregisterCandidate(session)),
            Request::ReadLock | Request::Retract(None) => Call::Read,
            Request::HandOver(successor) => Call::Change(Change::HandOver {
                session,
                registered,
                successor: successor.clone(),
                requested: self.plan.requested,
            }),
            Request::Release => Call::Change(Change::Release {
                session,
                registered,
            }),
            Request::Retract(index) => Call::Change(Change::MarkAbandoned {
                index: *index,
                voters,
            }),
            Request::Destroy => Call::DestroySession(session),
            Request::Deregister => Call::DeregisterLivenessCheck,
        });
    }

    pub(crate) fn completed(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        op: OpId,
        result: Result<Answer, Failure>,
    ) -> Option<State> {
        let destroy = Step::send(Request::Destroy, now);
        if let Step::Vacate(vacating) = &mut self.step
            && !vacating.completed(core, now, op, &result)
        {
            // The write that tells vip-manager to remove the VIP has failed. Destroy the session
            // instead of releasing the lock. The next leader must then wait for the lock-delay,
            // which gives vip-manager time to remove the VIP here.
            self.step = destroy;
            return None;
        }
        let Step::Store(request, attempt) = &self.step else {
            return None;
        };
        attempt.answered_by(op)?;
        let failure = result.as_ref().err().map(|failure| failure.kind);
        self.step = match request {
            Request::Withdraw if failure == Some(FailureKind::Unavailable) => destroy,
            Request::Withdraw => Step::send(Request::ReadLock, now),
            Request::ReadLock => {
                let own_index = self.own_lock_index(core, &result);
                self.heartbeats_until = own_index.map(|_| now + MANY_TIMEOUT);
                own_index.map_or(destroy, |_| Step::AddressOff(now))
            }
            Request::Retract(_) => match self.own_lock_index(core, &result) {
                Some(index) => Step::send(Request::Retract(Some(index)), now),
                None if failure.is_some() && self.retractions > 1 => {
                    self.retractions -= 1;
                    Step::send(Request::Retract(None), now)
                }
                None => destroy,
            },
            Request::HandOver(_) | Request::Release => {
                core.problems.record(StoreOperation::Locking, &result);
                self.has_released = result.is_ok();
                let leads_again = result.is_err() && !core.keeps(Rule::SpentSessionNeverLeads);
                if leads_again && !core.departure.is_stopping() {
                    // Only the simulation gets here. It breaks a safety rule on purpose, by reusing
                    // a session after a failed attempt to give up the lock. The session needs no
                    // name, because without that rule it is not marked on disk as given up.
                    let session = Session::adopted(core, String::new(), self.session.clone(), now);
                    return Some(State::InSession(session));
                }
                self.after_release(core, now, failure)
            }
            Request::Destroy => {
                core.problems.record(StoreOperation::Leaving, &result);
                let is_gone = failure.is_none_or(|kind| kind == FailureKind::SessionGone);
                return self.after_destroying(core, now, is_gone);
            }
            // If this has failed, Consul removes the check by itself after a while.
            Request::Deregister => return Some(State::Stopped(Outcome::Stopped)),
        };
        None
    }

    /// Returns the index of the lock if a read shows that this session holds it.
    fn own_lock_index(
        &self,
        core: &MachineContext,
        result: &Result<Answer, Failure>,
    ) -> Option<u64> {
        let Ok(Answer::Lock(read)) = result else {
            return None;
        };
        let is_ours = read.state.holder() == Some(&self.session) && !core.history.is_old(read);
        read.state.index().filter(|_| is_ours)
    }

    /// Returns the step that follows the response to a handover or a release.
    fn after_release(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        failure: Option<FailureKind>,
    ) -> Step {
        let destroy_later = Step::send(Request::Destroy, now + LOW_PRIORITY_DELAY);
        match (&self.step, failure) {
            (Step::Store(Request::HandOver(successor), _), None) => {
                core.notes.handed_to = Some(successor.value.clone());
                HandoverNotification::send(core, now, &self.session, &successor.session)
                    .map_or(destroy_later, Step::Acknowledgement)
            }
            (_, None) => destroy_later,
            // The store has rejected the handover, so release the lock instead. `Unavailable` is
            // excluded, because the store may then have applied the handover, or may still do so.
            (Step::Store(Request::HandOver(_), _), Some(kind))
                if kind != FailureKind::Unavailable =>
            {
                Step::send(Request::Release, now)
            }
            // The token may have lost its permission for the candidate entry, but not for the lock.
            // Retry without deleting the entry.
            (_, Some(FailureKind::Denied)) if self.registered => {
                self.registered = false;
                Step::send(Request::Release, now)
            }
            // Destroying the session also frees the lock, but the next leader must then wait for
            // the lock-delay.
            (_, Some(_)) => Step::send(Request::Destroy, now),
        }
    }

    /// Handles the response to the request that destroys the session.
    fn after_destroying(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        is_gone: bool,
    ) -> Option<State> {
        self.tries += 1;
        if !is_gone {
            core.sessions.record_lack();
            // The liveness check can expire during the retries. Consul's servers may learn that
            // only after they have created the next session, and would then end that session. So
            // register the check again first.
            core.liveness.forget();
        }
        self.step = match (is_gone, core.departure.is_stopping()) {
            (true, true) => {
                core.outbox.remember(SessionRecord::Nothing);
                if !core.liveness.may_exist() {
                    return Some(State::Stopped(Outcome::Stopped));
                }
                Step::send(Request::Deregister, now)
            }
            (true, false) if self.is_address_stuck => {
                core.sessions.record_lack();
                Step::Stuck
            }
            (true, false) => return Some(State::Joining(Joining::new(core, now))),
            (false, true) if self.tries >= STOPPING_TRIES => {
                return Some(State::Stopped(Outcome::SessionLeft));
            }
            (false, _) => Step::send(Request::Destroy, now + self.backoff.next(&mut core.rng)),
        };
        None
    }
}
