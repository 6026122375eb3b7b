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
                    // The write to repair the overwritten lock has failed. It may have been
                    // conditional on a cached voter list that has since been deleted from the
                    // store. Give the watch time to update the cache before retrying.
                    self.not_before = self.not_before.max(now + WATCH_INTERVAL);
                }
                None
            }
            Request::Acquire { index, voters, .. } => {
                self.acquired(core, now, sent, index, voters, result)
            }
            // Our session holds the lock, but this host must rewrite the lock before it may lead,
            // and the store permanently refuses that write. Give up the session, so that another
            // host can get the lock.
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
        // Before it leads, this host must probe that no other host has the VIP, and then read the
        // lock. `cleared` identifies that read. If a slow store answers a later read first, accept
        // the later one instead, since it also followed the probe.
        //
        // Do so only if the original read is recent. After a system suspend, that read and its
        // probe may be far older than the read's timeout.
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
                // The store was restored from a snapshot, so a leader elected after the snapshot
                // may still have a lease. This host would have to wait unusually long for that
                // lease to expire, for example because it was not one of that leader's voters.
                // Another host may be ready sooner, so give up the session to free the lock.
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
            // Taking the lock normally deletes the voter list from the store, so drop our cached
            // copy. The exception is a leader that reacquires its own lock with a new session
            // (`Kept`). Its list stays in the store, even if its lease has expired meanwhile.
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

    /// Delays leading after the store was restored from a snapshot. Our session holds the lock, but
    /// another host, elected after the snapshot, may still have a lease on the VIP.
    ///
    /// This host will lead as soon as the delay ends, so that lease must be over by then. It
    /// therefore stops extending the lease, by no longer answering the other host's heartbeats with
    /// a promise not to take the lock.
    fn wait_for_forgotten_leader(&mut self, core: &mut MachineContext) {
        core.vouching.refuse();
        self.view = View::Unknown;
        self.not_before = core.history.forgotten_until();
        (self.held, self.lapse) = (None, None);
    }

    /// Handles a consistent read which shows that our session holds the lock. Normally this starts
    /// a lease, and this host leads.
    ///
    /// The read starts no lease if another host may have a takeover request in flight. In that
    /// case:
    ///
    /// - If this host still has a lease from its previous session, it keeps leading on that lease.
    /// - Otherwise it first writes to the lock, which makes the takeover request fail.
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
                // Count this response as late: if the store is as slow next time, the lease will
                // expire before it can be renewed.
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
