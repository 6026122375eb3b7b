//! Pure: handles the store's answers to a standby.

use core::time::Duration;

use super::requests::Request;
use super::{Claim, Standby, View};
use crate::election::backoff::jitter;
use crate::election::call::{Answer, Failure, FailureKind, OpId, Pending, VotersChange};
use crate::election::lease::Lease;
use crate::election::lock::{LockRead, LockState};
use crate::election::machine::roles::leading::{Leading, ending_of};
use crate::election::machine::roles::member::Next;
use crate::election::machine::times::WATCH_PACE;
use crate::election::machine::voters::tenure::Tenure;
use crate::election::machine::{CALL_TIMEOUT, MachineContext};
use crate::election::session::SessionId;
use crate::election::status::StoreOperation;
use crate::election::time::Timestamp;

/// The pause before an acquire is tried again that Consul refuses because of the lock-delay.
const LOCK_DELAY_PAUSE: Duration = Duration::from_millis(100);

/// How long a request may be under way. Later, a lock that is ours was handed to us, and was not acquired
/// by a request that nobody has answered.
const MAX_DELIVERY: Duration = Duration::from_secs(60);

impl Standby {
    pub(crate) fn completed(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        op: OpId,
        own: Option<&SessionId>,
        result: Result<Answer, Failure>,
    ) -> Option<Next> {
        if let Some(at) = self.earlier.iter().position(|sent| sent.op == op) {
            let sent = self.earlier.remove(at);
            if result.is_err() {
                core.problems.record(StoreOperation::Reading, &result);
                core.listener.not_proven();
                return None;
            }
            self.under_way = Some((sent, Request::Proof));
        }
        let (sent, request) = self.under_way.take_if(|(sent, _)| sent.op == op)?;
        let doing = match request == Request::Proof {
            true => StoreOperation::Reading,
            false => StoreOperation::Locking,
        };
        core.problems.record(doing, &result);
        if let (Request::TakeOver { holder, .. }, Ok(_)) = (&request, &result) {
            let silent_since = core.vouching.last_at().unwrap_or(sent.issued_at);
            core.notes.deposed = Some((holder.clone(), now.since(silent_since)));
        }
        match request {
            Request::Proof => self.proven(core, now, sent, own, result),
            Request::Mark { .. }
            | Request::Free { .. }
            | Request::TakeOver { session: None, .. } => {
                (self.view, self.not_before) = (View::Unknown, now);
                let kind = result.err()?.kind;
                if kind != FailureKind::Changed {
                    self.not_before = now + self.backoff.next(&mut core.rng);
                }
                if matches!(request, Request::Mark { index: Some(_) }) {
                    // The list may be gone, which only the watch of the group can show.
                    self.not_before = self.not_before.max(now + WATCH_PACE);
                }
                None
            }
            Request::Acquire { index, voters, .. } => {
                self.acquired(core, now, sent, index, voters, result)
            }
            // This host can never lead on this lock, and others need it.
            Request::Reclaim { .. } if result.as_ref().is_err_and(Failure::is_final) => {
                Some(Next::SessionGone)
            }
            Request::Reclaim { index, .. } | Request::TakeOver { index, .. } => {
                self.acquired(core, now, sent, index, VotersChange::Deleted, result)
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
        // What a watch has shown meanwhile was dropped, so the key is read again unless this answer tells.
        self.view = View::Unknown;
        let Ok(Answer::Lock(read)) = result else {
            core.listener.not_proven();
            self.not_before = now + self.backoff.next(&mut core.rng);
            return None;
        };
        // A slow store answers in any order. The question is as recent for this proof as for an earlier one that is still
        // under way. After a suspend, that one may be far beyond its timeout.
        let recent = now.before(CALL_TIMEOUT)..=sent.issued_at;
        let is_cleared =
            |proof: &Pending| Some(proof.op) == self.cleared && recent.contains(&proof.issued_at);
        if self.earlier.iter().any(is_cleared) {
            self.cleared = Some(sent.op);
        }
        self.earlier.clear();
        if read.index < core::mem::take(&mut self.hint) {
            self.not_before = now;
            return None;
        }
        let has_gone_back = core.record_proof(now, sent.issued_at, own, &read);
        let LockRead { index, state, .. } = read;
        if has_gone_back {
            self.forget_ending(core);
        }
        let holds = own.is_some() && state.holder() == own;
        let ours = holds || core.backing.is_left_to_us(now, &state, &core.params.value);
        if has_gone_back || !ours {
            core.drop_carried(now, ending_of(&state));
        }
        if holds {
            // It has gone from another session to ours without a request of ours.
            let is_handed_over = self.held.is_some() && self.unanswered.is_none();
            if is_handed_over {
                self.cleared = Some(sent.op);
            }
            if let Some((index, at)) = self.unanswered.take()
                && now < at + MAX_DELIVERY
            {
                core.history.record_acquire(now, index, core.wait_basis());
            }
            if core.history.forgotten_until() > now + core.longest_wait() {
                // Others need not wait for as long, but they need the lock.
                return Some(Next::SessionGone);
            }
            if now < core.history.forgotten_until() {
                self.wait_for_forgotten_leader(core);
                return None;
            }
            return self.holds(core, now, sent, &state);
        }
        if let LockState::Held { .. } = state {
            core.listener.proven(sent.issued_at);
            self.backoff.reset();
        }
        self.proven_at = Some(sent.issued_at);
        self.prove(core, now, state);
        self.prove_holder(core, now, sent);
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
            core.history.record_acquire(now, index, core.wait_basis());
            if now < core.history.forgotten_until() {
                self.wait_for_forgotten_leader(core);
                return None;
            }
            // The lease may have run out while this host was taking its lock again. Its list is still in force then.
            if !matches!(voters, VotersChange::Kept { .. }) {
                core.backing.forget_lists();
            }
            return self.lead(core, now, sent, None);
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
            | FailureKind::CheckRemoved
            | FailureKind::CheckPending
            | FailureKind::Denied
            | FailureKind::Refused => {
                self.not_before = now + self.backoff.next(&mut core.rng);
            }
        }
        None
    }

    /// Waits with a lock that is ours. This host will lead without asking for it, so it must not keep that leader going.
    fn wait_for_forgotten_leader(&mut self, core: &mut MachineContext) {
        core.vouching.refuse();
        self.view = View::Unknown;
        self.not_before = core.history.forgotten_until();
        (self.held, self.lapse) = (None, None);
    }

    /// Handles a proof that our session holds the lock.
    fn holds(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        sent: Pending,
        state: &LockState,
    ) -> Option<Next> {
        let (index, list) = (state.index()?, state.list());
        (self.may_hold, self.held) = (true, None);
        core.backing.observe(now, index, list);
        if core.backing.read_gives_lease(list, &core.params.terms) {
            return self.lead(core, now, sent, Some(index));
        }
        if let Some(carried) = core.carried.take() {
            return Some(Next::Lead(Leading::new(carried.tenure)));
        }
        self.view = View::Ours(Claim::Write(index));
        None
    }

    /// Leads on the strength of a write or a proof, unless its answer took so long that the
    /// address cannot be held on it.
    fn lead(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        sent: Pending,
        taken_at: Option<u64>,
    ) -> Option<Next> {
        core.backing.forget_lock_index(&core.params.terms);
        if let Some(mut tenure) = core.carried.take().map(|carried| carried.tenure) {
            tenure.prove(core.tenure_terms(), sent.issued_at, now);
            return Some(Next::Lead(Leading::new(tenure)));
        }
        core.backing.forget_mode();
        let lease = Lease::from_confirm(core.tenure_terms(), sent.issued_at, now);
        if core.vip.can_add(now, &lease) {
            if self.has_to_ask(core) && self.cleared != Some(sent.op) {
                (self.view, self.not_before) = (View::Ours(Claim::Proof), now);
                return None;
            }
            let mut leading = Leading::new(Tenure::new(lease, taken_at));
            if lease.left(now) <= now.since(sent.issued_at) {
                // The next answer has to be faster, or the lease ends before it.
                leading.late = self.late.saturating_add(1);
            }
            return Some(Next::Lead(leading));
        }
        self.late = self.late.saturating_add(1);
        (self.held, self.lapse) = (None, None);
        let limit = core.vip.longest_answer(&core.params.terms);
        let (store, took) = (core.params.words.store, now.since(sent.issued_at));
        core.problems.record_slow_answer(store, took, limit);
        self.view = View::Unknown;
        self.not_before = now + self.backoff.next(&mut core.rng);
        None
    }
}
