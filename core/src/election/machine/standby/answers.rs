//! What a standby makes of the answers to its requests.

use core::time::Duration;

use super::{Request, Standby, View};
use crate::election::backoff::jitter;
use crate::election::call::{Answer, Failure, FailureKind, OpId, Pending, VotersChange};
use crate::election::lease::Lease;
use crate::election::lock::{LockRead, LockState};
use crate::election::machine::MachineContext;
use crate::election::machine::leading::{Leading, ending_of};
use crate::election::machine::member::Next;
use crate::election::machine::tenure::Tenure;
use crate::election::machine::times::WATCH_PACE;
use crate::election::session::SessionId;
use crate::election::status::StoreOperation;
use crate::election::time::Timestamp;

/// The pause before an acquire is tried again that Consul refuses because of the lock-delay.
const LOCK_DELAY_PAUSE: Duration = Duration::from_millis(100);

/// How long a request may be under way. Later, a lock that is ours was handed to us, and was not acquired
/// by a request that nobody has answered.
const MAX_DELIVERY: Duration = Duration::from_secs(60);

impl Standby {
    pub(in crate::election::machine) fn completed(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        op: OpId,
        own: Option<&SessionId>,
        result: Result<Answer, Failure>,
    ) -> Option<Next> {
        if self
            .under_way
            .as_ref()
            .is_none_or(|(pending, _)| pending.op != op)
        {
            return None;
        }
        let (sent, request) = self.under_way.take()?;
        match request {
            Request::Proof => {
                core.note(StoreOperation::Reading, &result);
                self.proven(core, now, sent, own, result)
            }
            Request::Mark { .. } | Request::Free { .. } => {
                core.note(StoreOperation::Locking, &result);
                self.view = View::Unknown;
                self.pause_after(core, now, &result);
                if result.is_err() && matches!(request, Request::Mark { index: Some(_) }) {
                    // The list may be gone, which only the watch of the group can show.
                    self.not_before = self.not_before.max(now + WATCH_PACE);
                }
                None
            }
            Request::Acquire { index, voters, .. } => {
                core.note(StoreOperation::Locking, &result);
                self.acquired(core, now, sent, index, voters, result)
            }
        }
    }

    fn proven(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        sent: Pending,
        own: Option<&SessionId>,
        result: Result<Answer, Failure>,
    ) -> Option<Next> {
        let Ok(Answer::Lock(read)) = result else {
            core.peers.not_proven();
            self.not_before = now + self.backoff.next(&mut core.rng);
            return None;
        };
        if read.index < core::mem::take(&mut self.hint) {
            self.not_before = now;
            return None;
        }
        let has_gone_back = core.has_gone_back(now, sent.issued_at, &read);
        let LockRead { index, state, .. } = read;
        if has_gone_back {
            self.forget_ending(core);
            if let Some(by) = state.holder() {
                core.end_restored_session(now, own, by);
            }
        }
        let holds = own.is_some() && state.holder() == own;
        let ours = holds || core.is_left_to_us(&state);
        if has_gone_back || !ours {
            core.drop_carried(now, ending_of(&state));
        }
        if holds {
            if let Some((index, at)) = self.unanswered.take()
                && now < at + MAX_DELIVERY
            {
                core.record_acquire(now, index);
            }
            if core.forgotten_until() > now + core.longest_wait() {
                // Others need not wait for as long, but they need the lock.
                return Some(Next::SessionGone);
            }
            if now < core.forgotten_until() {
                self.view = View::Unknown;
                self.not_before = core.forgotten_until();
                return None;
            }
            return self.lead(core, now, sent, state.index(), is_guarded(&state));
        }
        if let LockState::Held { .. } = state {
            core.peers.proven(sent.issued_at);
            self.backoff.reset();
        }
        self.proven_at = Some(sent.issued_at);
        self.prove(core, now, state);
        Some(Next::Seen(index))
    }

    fn acquired(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        sent: Pending,
        index: u64,
        voters: VotersChange,
        result: Result<Answer, Failure>,
    ) -> Option<Next> {
        let Err(failure) = result else {
            self.may_hold = true;
            core.record_acquire(now, index);
            if now < core.forgotten_until() {
                self.view = View::Unknown;
                self.not_before = core.forgotten_until();
                return None;
            }
            // The lease may have run out while this host was taking its lock again. Its list is still in force.
            let is_guarded = matches!(voters, VotersChange::Kept { .. });
            return self.lead(core, now, sent, None, is_guarded);
        };
        self.delayed = failure.kind == FailureKind::LockDelayed;
        match failure.kind {
            FailureKind::SessionGone => return Some(Next::SessionGone),
            FailureKind::LockDelayed => {
                self.not_before = now + jitter(LOCK_DELAY_PAUSE, &mut core.rng);
            }
            FailureKind::Held | FailureKind::Changed => {
                self.view = View::Unknown;
                self.forget_ending(core);
            }
            FailureKind::Unavailable => {
                self.may_hold = true;
                self.unanswered = Some((index, sent.issued_at));
                self.view = View::Unknown;
                self.not_before = now + self.backoff.next(&mut core.rng);
            }
            FailureKind::CheckMissing
            | FailureKind::CheckCritical
            | FailureKind::CheckPending
            | FailureKind::Denied
            | FailureKind::Refused => {
                self.not_before = now + self.backoff.next(&mut core.rng);
            }
        }
        None
    }

    /// Leads on the strength of an acquire or a proof, unless its answer took so long that the
    /// address cannot be held on it.
    fn lead(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        sent: Pending,
        taken_at: Option<u64>,
        is_guarded: bool,
    ) -> Option<Next> {
        if core.carried.is_none() {
            core.judge_lapse(now, is_guarded);
            core.forget_list(is_guarded);
        }
        let lease = Lease::from_confirm(core.tenure_terms(), sent.issued_at, now);
        if let Some(carried) = core.carried.take() {
            core.forget_lock_index();
            return Some(Next::Lead(Leading::new(carried.tenure.renewed(lease))));
        }
        if lease.kernel_lifetime(now).is_some() {
            return Some(Next::Lead(Leading::new(Tenure::new(lease, taken_at))));
        }
        self.late = self.late.saturating_add(1);
        core.record_slow_answer(now.since(sent.issued_at));
        self.view = View::Unknown;
        self.not_before = now + self.backoff.next(&mut core.rng);
        None
    }

    fn pause_after(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        result: &Result<Answer, Failure>,
    ) {
        self.not_before = match result {
            Err(failure) if failure.kind != FailureKind::Changed => {
                now + self.backoff.next(&mut core.rng)
            }
            Ok(_) | Err(_) => now,
        };
    }
}

/// Returns whether a list of voters may guard a lock that is ours. Somebody may have written over its
/// mark.
const fn is_guarded(state: &LockState) -> bool {
    match state {
        LockState::Held {
            is_marked, list, ..
        } => list.is_some() || !*is_marked,
        LockState::Missing
        | LockState::Released { .. }
        | LockState::Abandoned { .. }
        | LockState::NotALock { .. } => false,
    }
}
