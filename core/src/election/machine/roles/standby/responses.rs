//! Pure: handles the store's responses to a standby's requests.

use core::time::Duration;

use super::requests::Request;
use super::{Claim, Standby, View};
use crate::election::backoff::jitter;
use crate::election::call::{Answer, Failure, FailureKind, OpId, Pending, VotersChange};
use crate::election::lease::Lease;
use crate::election::lock::{LockRead, LockState};
use crate::election::machine::roles::leading::{Leading, step_down_reason};
use crate::election::machine::roles::member::Next;
use crate::election::machine::times::WATCH_INTERVAL;
use crate::election::machine::voters::tenure::Tenure;
use crate::election::machine::{CALL_TIMEOUT, MachineContext};
use crate::election::session::SessionId;
use crate::election::status::StoreOperation;
use crate::election::time::Timestamp;

/// The pause before retrying an acquire that Consul has refused because of its own lock-delay.
const LOCK_DELAY_PAUSE: Duration = Duration::from_millis(100);

/// The longest time after which the store may still apply an acquire that got no response. If our
/// session gets the lock later than that, it is attributed to a handover.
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
                core.listener.not_confirmed();
                return None;
            }
            self.in_flight = Some((sent, Request::Confirmation));
        }
        let (sent, request) = self.in_flight.take_if(|(sent, _)| sent.op == op)?;
        let activity = match request == Request::Confirmation {
            true => StoreOperation::Reading,
            false => StoreOperation::Locking,
        };
        core.problems.record(activity, &result);
        if let (Request::TakeOver { holder, .. }, Ok(_)) = (&request, &result) {
            let silent_since = core.vouching.last_at().unwrap_or(sent.issued_at);
            core.notes.deposed = Some((holder.clone(), now.since(silent_since)));
        }
        match request {
            Request::Confirmation => self.confirmed(core, now, sent, own, result),
            Request::Mark { .. }
            | Request::Free { .. }
            | Request::TakeOver { session: None, .. } => {
                (self.view, self.not_before) = (View::Unknown, now);
                let kind = result.err()?.kind;
                if kind != FailureKind::Changed {
                    self.not_before = now + self.backoff.next(&mut core.rng);
                }
                if matches!(request, Request::Mark { index: Some(_) }) {
                    // The write that repairs an overwritten trigger key has failed, perhaps because
                    // it expected a voter list that has since been deleted. Before retrying, give
                    // the watch on the group's keys time to report such a deletion.
                    self.not_before = self.not_before.max(now + WATCH_INTERVAL);
                }
                None
            }
            Request::Acquire { index, voters, .. } => {
                self.acquired(core, now, sent, index, voters, result)
            }
            // Our session holds the lock, but this host may lead only after a write to the lock,
            // and the store permanently refuses that write. Give up the session, so that other
            // hosts can get the lock.
            Request::Reclaim { .. } if result.as_ref().is_err_and(Failure::is_final) => {
                Some(Next::SessionGone)
            }
            Request::Reclaim { index, .. } | Request::TakeOver { index, .. } => {
                self.acquired(core, now, sent, index, VotersChange::Deleted, result)
            }
        }
    }

    fn confirmed(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        sent: Pending,
        own: Option<&SessionId>,
        result: Result<Answer, Failure>,
    ) -> Option<Next> {
        // The known state of the lock may be outdated, because watch results were ignored while
        // this read was in flight. Forget it. If the code below does not get a new state from this
        // response, the key is read again.
        self.view = View::Unknown;
        let Ok(Answer::Lock(read)) = result else {
            core.listener.not_confirmed();
            self.not_before = now + self.backoff.next(&mut core.rng);
            return None;
        };
        // This host may lead only on a read that was sent after a probe found no other host with
        // the VIP. `cleared` identifies such a read, A. A slow store may answer a later read, B,
        // before A. B was also sent after the probe, so accept B in place of A. This requires that
        // A is recent: after a suspend, A and its probe may be far older than A's timeout.
        let recent = now.before(CALL_TIMEOUT)..=sent.issued_at;
        let is_cleared = |confirmation: &Pending| {
            Some(confirmation.op) == self.cleared && recent.contains(&confirmation.issued_at)
        };
        if self.earlier.iter().any(is_cleared) {
            self.cleared = Some(sent.op);
        }
        self.earlier.clear();
        if read.index < core::mem::take(&mut self.hint) {
            self.not_before = now;
            return None;
        }
        let has_gone_back = core.record_confirmation(now, sent.issued_at, own, &read);
        let LockRead { index, state, .. } = read;
        if has_gone_back {
            self.discard_wait(core);
        }
        let holds = own.is_some() && state.holder() == own;
        let ours = holds
            || core
                .voter_support
                .is_left_to_us(now, &state, &core.params.value);
        if has_gone_back || !ours {
            core.end_sessionless_tenure(now, step_down_reason(&state));
        }
        if holds {
            // The lock has passed from another session to ours without an acquire of ours, which is
            // a handover. The successor of a handover need not probe the VIP.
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
                // The store was restored from a snapshot. A leader elected after that snapshot may
                // still have a lease, and this host would have to wait unusually long for it to
                // end. Other hosts may have a shorter wait, so give up the session to free the lock
                // for them.
                return Some(Next::SessionGone);
            }
            if now < core.history.forgotten_until() {
                self.wait_for_forgotten_leader(core);
                return None;
            }
            return self.holds(core, now, sent, &state);
        }
        if let LockState::Held { .. } = state {
            core.listener.confirmed(sent.issued_at);
            self.backoff.reset();
        }
        self.confirmed_at = Some(sent.issued_at);
        self.record_confirmed_state(core, now, state);
        self.confirm_holder(core, now, sent);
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
            // The write that took the lock has normally deleted the voter list, so drop our copy of
            // it. `Kept` is the exception: a leader has taken its own lock back with a new session.
            // Its list stays in the store, even if its lease has expired meanwhile.
            if !matches!(voters, VotersChange::Kept { .. }) {
                core.voter_support.forget_lists();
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
                self.discard_wait(core);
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

    /// Postpones leading after the store was restored from a snapshot, although our session holds
    /// the lock. Another host, elected after the snapshot, may still have a lease.
    ///
    /// This host will lead as soon as the wait ends, so it must not extend that other host's lease
    /// any further. It therefore stops vouching.
    fn wait_for_forgotten_leader(&mut self, core: &mut MachineContext) {
        core.vouching.refuse();
        self.view = View::Unknown;
        self.not_before = core.history.forgotten_until();
        (self.held, self.lapse) = (None, None);
    }

    /// Handles a consistent read which shows that our session holds the lock. There are three
    /// cases:
    ///
    /// - Usually, the read starts a lease, and this host leads.
    /// - If another host's takeover may be in flight, the read starts no lease. A host that is
    ///   still leading after the loss of its previous session then continues on the lease that it
    ///   has.
    /// - Any other host in that situation must first write to the lock, which makes the takeover
    ///   fail.
    fn holds(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        sent: Pending,
        state: &LockState,
    ) -> Option<Next> {
        let (index, list) = (state.index()?, state.list());
        (self.may_hold, self.held) = (true, None);
        core.voter_support.observe(now, index, list);
        if core
            .voter_support
            .read_gives_lease(list, &core.params.lease_params)
        {
            return self.lead(core, now, sent, Some(index));
        }
        if let Some(sessionless) = core.sessionless.take() {
            return Some(Next::Lead(Leading::new(sessionless.tenure)));
        }
        self.view = View::Ours(Claim::Write(index));
        None
    }

    /// Starts to lead on a successful write or consistent read. The lease starts at the request's
    /// send time.
    ///
    /// Does not lead yet if the response was so slow that too little of the lease is left, or if
    /// this host has yet to probe that no other host answers for the VIP.
    fn lead(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        sent: Pending,
        taken_at: Option<u64>,
    ) -> Option<Next> {
        core.voter_support
            .forget_lock_index(&core.params.lease_params);
        if let Some(mut tenure) = core
            .sessionless
            .take()
            .map(|sessionless| sessionless.tenure)
        {
            tenure.confirm(core.tenure_params(), sent.issued_at, now);
            return Some(Next::Lead(Leading::new(tenure)));
        }
        core.voter_support.forget_mode();
        let lease = Lease::from_confirm(core.tenure_params(), sent.issued_at, now);
        if core.vip.can_add(now, &lease) {
            if self.must_probe(core) && self.cleared != Some(sent.op) {
                (self.view, self.not_before) = (View::Ours(Claim::Confirmation), now);
                return None;
            }
            let mut leading = Leading::new(Tenure::new(lease, taken_at));
            if lease.left(now) <= now.since(sent.issued_at) {
                // The lease will expire before the next confirmation, unless the store responds
                // faster next time.
                leading.late = self.late.saturating_add(1);
            }
            return Some(Next::Lead(leading));
        }
        self.late = self.late.saturating_add(1);
        (self.held, self.lapse) = (None, None);
        let limit = core.vip.longest_answer(&core.params.lease_params);
        let (store, took) = (core.params.nouns.store, now.since(sent.issued_at));
        core.problems.record_slow_answer(store, took, limit);
        self.view = View::Unknown;
        self.not_before = now + self.backoff.next(&mut core.rng);
        None
    }
}
