//! Pure: the standby's role. A standby watches the lock, and acquires it when that is safe.

mod lapse;
mod requests;
mod responses;
mod takeover;
mod voter;
mod wait;

use alloc::borrow::ToOwned;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use self::lapse::Lapse;
use self::requests::Request;
use self::takeover::HeldLock;
use super::leading::Leading;
use super::member::Next;
use crate::election::backoff::Backoff;
use crate::election::call::{OpId, Pending};
use crate::election::lease::Lease;
use crate::election::lock::{ConfirmedLock, LockRead, LockState, NotALock};
use crate::election::machine::MachineContext;

use crate::election::machine::times::DELAY_AFTER_FLAP;
use crate::election::machine::voters::tenure::Tenure;
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::Holder;
use crate::election::time::Timestamp;

/// How many times in a row the store may confirm our lock too slowly, leaving too little of the
/// lease to hold the VIP. After that, this host gives the lock to another candidate.
const LATE_CONFIRMATIONS: u32 = 3;

#[derive(Debug, Default)]
pub(crate) struct Standby {
    view: View,
    in_flight: Option<(Pending, Request)>,
    /// Consistent reads that were sent before the request in `in_flight`, and are still in flight.
    /// The first successful response to any of the reads is used.
    earlier: Vec<Pending>,
    /// When the last consistent read was sent.
    requested_at: Option<Timestamp>,
    /// The last store request that was sent right after a probe had found the VIP unused. If its
    /// response shows that we hold the lock, this host may lead without probing again.
    cleared: Option<OpId>,
    held: Option<HeldLock>,
    lapse: Option<Lapse>,
    not_before: Timestamp,
    backoff: Backoff,
    /// The lock's state after its leader lost it without a release, and when a consistent read
    /// first showed that state. The wait for the lock-delay counts from then.
    ///
    /// Storing only the key's index would not be enough, because etcd reuses indexes after a
    /// restore from a snapshot.
    abandoned: Option<(Arc<LockState>, Timestamp)>,
    /// The index of a released lock, and when it was first seen.
    released: Option<(u64, Timestamp)>,
    /// The index of the lock, if it was held when it was last seen.
    held_at: Option<u64>,
    /// The send time of the last consistent read which showed that our session does not hold the
    /// lock.
    confirmed_at: Option<Timestamp>,
    /// Whether Consul has refused the last acquire because of its own lock-delay, and no consistent
    /// read has completed since.
    delayed: bool,
    /// The index that a watch has last returned. A consistent read with a lower index is out of
    /// date, and is repeated.
    hint: u64,
    /// Whether our session may hold the lock, for example because the store may have applied an
    /// acquire, or may still apply it.
    may_hold: bool,
    /// The last acquire that got no response, and that the store may still apply: the lock index
    /// that it expected, and when it was sent.
    unanswered: Option<(u64, Timestamp)>,
    /// Whether the previous process may have left the VIP up, and no read has shown yet that the
    /// VIP must be removed.
    adopted: bool,
    /// How many times in a row the store has confirmed our lock too late to hold the VIP. The lease
    /// counts from the request, so a slow response uses it up.
    late: u32,
}

/// What a standby knows about the lock.
///
/// A state that came from a watch may be stale. That is safe, because this host acts on it only
/// after a consistent read, or with a compare-and-swap on the lock's index.
#[derive(Debug, Default)]
enum View {
    #[default]
    Unknown,
    Known(LockState),
    /// Our session holds the lock, but this host needs one more successful store request before it
    /// may lead. The `Claim` says which request.
    Ours(Claim),
}

/// The request that is still needed to get a lease on a lock that our session already holds.
#[derive(Debug)]
enum Claim {
    /// A consistent read of the lock, which must be sent after a probe has found no other host with
    /// the VIP. The previous read does not count, because no probe preceded it.
    Confirmation,
    /// A compare-and-swap write to the lock at this index. A read is not enough, because a
    /// standby's request to take over the lock may already be in flight. The write makes that
    /// request fail.
    Write(u64),
}

impl Standby {
    /// Returns a standby that knows nothing, and starts by reading the key.
    pub(crate) fn unknown(now: Timestamp) -> Self {
        Self {
            not_before: now,
            ..Self::default()
        }
    }

    /// Returns a new standby, which starts by reading the lock. If `self` is waiting out the
    /// lock-delay after a leader has lost the lock, the new standby continues that wait instead of
    /// restarting it.
    pub(crate) fn waiting_on(&self, now: Timestamp) -> Self {
        Self {
            abandoned: self.abandoned.clone(),
            held_at: self.held_at,
            ..Self::unknown(now)
        }
    }

    /// Returns a standby that may still hold the lock, and starts by reading the key.
    pub(crate) fn in_doubt(now: Timestamp) -> Self {
        Self {
            may_hold: true,
            ..Self::unknown(now)
        }
    }

    /// Returns a standby that has adopted the session of the previous process, which may have been
    /// the leader.
    pub(crate) fn adopted(now: Timestamp) -> Self {
        Self {
            adopted: true,
            ..Self::in_doubt(now)
        }
    }

    /// Creates a standby that already knows the lock's `state`. The state must come from a
    /// consistent read, and show that our session does not hold the lock.
    pub(crate) fn seeing(core: &mut MachineContext, now: Timestamp, state: LockState) -> Self {
        let mut standby = Self::in_doubt(now);
        standby.record_confirmed_state(core, now, state);
        standby
    }

    /// Creates a standby that already knows the lock's state, from a consistent read that the
    /// daemon made during startup.
    ///
    /// The key may have changed since that read. That is safe: a watch will show the change, and an
    /// acquire with the old index fails.
    pub(crate) fn after(
        core: &mut MachineContext,
        ConfirmedLock { read, answered }: ConfirmedLock,
    ) -> Self {
        let mut standby = Self::unknown(answered);
        standby.record_confirmed_state(core, answered, read.state);
        standby
    }

    pub(crate) fn keeps_address(&self) -> bool {
        self.adopted
    }

    /// Clears `may_hold` if another session is known to hold the lock, so that this host does not
    /// try to release the lock when it shuts down.
    ///
    /// Such a release would normally just fail. But a restore from a snapshot may have given the
    /// lock back to our session. The release would then succeed, and let a third host add the VIP
    /// while the other leader still has it.
    pub(crate) fn record_successor(&mut self, own: &SessionId) {
        self.may_hold &= self.holder().is_none_or(|holder| holder.session == *own);
    }

    pub(crate) fn may_hold(&self) -> bool {
        let in_flight = self.in_flight.as_ref();
        self.may_hold || in_flight.is_some_and(|(_, request)| request.takes_lock())
    }

    /// Returns whether our session holds the lock, but the store's confirmations keep arriving too
    /// late for holding the VIP.
    pub(crate) fn confirmations_are_late(&self) -> bool {
        self.late >= LATE_CONFIRMATIONS
    }

    pub(crate) const fn sees_leader(&self) -> bool {
        matches!(self.view, View::Known(LockState::Held { .. }))
    }

    pub(crate) fn holder(&self) -> Option<Holder> {
        match &self.view {
            View::Known(LockState::Held { by, value, .. }) => Some(Holder {
                session: by.clone(),
                value: value.clone(),
            }),
            View::Known(_) | View::Unknown | View::Ours(_) => None,
        }
    }

    /// Returns the name of the leader that has lost the lock without releasing it, and when a
    /// consistent read first showed that. Returns `None` unless that leader had voters (peers that
    /// extend its lease).
    pub(crate) fn abandoned_by(&self) -> Option<(&str, Timestamp)> {
        let View::Known(LockState::Abandoned {
            list: Some(_),
            value,
            ..
        }) = &self.view
        else {
            return None;
        };
        Some((value, self.abandoned_since()?))
    }

    fn abandoned_since(&self) -> Option<Timestamp> {
        self.abandoned.as_ref().map(|(_, since)| *since)
    }

    fn waits_out(&self, state: &LockState) -> bool {
        matches!(&self.abandoned, Some((seen, _)) if **seen == *state)
    }

    pub(crate) fn is_confirmed_since(&self, then: Timestamp) -> bool {
        self.confirmed_at >= Some(then)
    }

    /// Returns the leader's name if it has lost its session, but this host still lets it keep the
    /// VIP. This host does so by promising, in replies to heartbeats, not to take the lock.
    pub(crate) fn vouches_for(&self, core: &MachineContext, now: Timestamp) -> Option<String> {
        let ((value, since), last) = (self.abandoned_by()?, core.vouching.last_at()?);
        (since < last && now < last + core.longest_wait()).then(|| value.to_owned())
    }

    pub(crate) fn not_a_lock(&self) -> Option<&Arc<NotALock>> {
        match &self.view {
            View::Known(LockState::NotALock { found, .. }) => Some(found),
            View::Known(_) | View::Unknown | View::Ours(_) => None,
        }
    }

    /// Returns whether this host has finished finding out who holds the lock.
    pub(crate) const fn knows_lock(&self) -> bool {
        matches!(self.view, View::Known(_))
    }

    /// Records the lock's state from a consistent read. If the lock is newly abandoned, this starts
    /// the wait for the lock-delay.
    fn record_confirmed_state(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        state: LockState,
    ) {
        let each = core
            .params
            .lease_params
            .keeps(Rule::EachAbandonmentWaitedOut);
        if let LockState::Abandoned { .. } = state
            && (self.abandoned.is_none() || each && !self.waits_out(&state))
        {
            self.abandoned = Some((Arc::new(state.clone()), now));
        }
        self.adopted = false;
        self.delayed = false;
        self.late = 0;
        self.know(core, now, state);
    }

    fn know(&mut self, core: &mut MachineContext, now: Timestamp, state: LockState) {
        let lets_others_go_first =
            core.flaps.hold_down().is_some() || core.connectivity.is_cut_off();
        if matches!(state, LockState::Released { .. }) && lets_others_go_first {
            // Let other hosts acquire the lock first, because this host has recently failed to hold
            // the VIP, or is cut off.
            core.flaps.delay_campaign(now + DELAY_AFTER_FLAP);
        }
        if let LockState::Released { index } = state
            && self.released.is_none_or(|(seen, _)| seen != index)
        {
            self.released = Some((index, now));
        }
        if let LockState::Held { by, .. } = &state {
            core.lock_delays.query(now, by);
            self.held_at = state.index();
        } else if self
            .held_at
            .take()
            .is_some_and(|at| Some(at) == state.index())
        {
            // The lock became free without a change of its index. On etcd, that happens when
            // another program held the lock and has exited. The program may still have the VIP, so
            // wait for a full lock-delay from now, even if the lock looks released.
            core.flaps.delay_campaign(now + core.longest_wait());
            if let Some((_, since)) = &mut self.abandoned {
                *since = now;
            }
        }
        self.lapse = None;
        self.see_holder(core, now, &state);
        core.old_holder
            .record_lock_state(now, &state, core.failover_times().slowest());
        core.vouching.see(&state);
        core.pause.record_lock(&state);
        self.view = View::Known(state);
    }

    /// Handles the result of a watch. The result may be out of date, so the lock may have changed
    /// again since.
    pub(crate) fn on_watch_result(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        own: Option<&SessionId>,
        read: &LockRead,
    ) -> Option<Next> {
        self.hint = read.index;
        let state = &read.state;
        if core.sessionless.is_some() && !matches!(&self.view, View::Known(known) if known == state)
        {
            // This host has lost its session, but is keeping the VIP for now. The change that the
            // watch shows could end that. A watch may be stale, so check with a consistent read.
            self.read_again(now);
            return None;
        }
        let ours = own.is_some() && state.holder() == own;
        if ours
            && !core
                .params
                .lease_params
                .keeps(Rule::HandedOverLockIsConfirmed)
        {
            let lease = Lease::from_confirm(core.params.lease_params, now, now);
            return Some(Next::Lead(Leading::new(Tenure::new(lease, None))));
        }
        if self.in_flight.is_some() {
            // Wait for the response to the request in flight, which is more reliable than a watch.
            // If that response is older than this watch result (`hint`), the lock is read again.
            return None;
        }
        let free = matches!(state, LockState::Released { .. });
        match state {
            // The key is already known to be missing, so do not read it again. If it has reappeared
            // meanwhile, our write that creates it simply fails.
            LockState::Missing if matches!(self.view, View::Known(LockState::Missing)) => {}
            // These states need a consistent read. If the lock seems to be ours, a leader has
            // handed it over, or the store has applied an acquire that got no response.
            LockState::Missing => self.view = View::Unknown,
            LockState::Held { .. } if ours => self.view = View::Unknown,
            // The store seems to have just been restored from a snapshot, or the lock has changed
            // since an earlier restore. Either affects how long this host must wait for the
            // previous leader. A watch can be stale, so check with a consistent read.
            _ if core.history.is_old(read) || core.history.is_over(state) => {
                self.view = View::Unknown
            }
            LockState::Abandoned { .. } if !self.waits_out(state) => self.view = View::Unknown,
            // A stale watch result is harmless for these states, so no consistent read is needed.
            // An acquire that is based on a stale index fails its compare-and-swap.
            LockState::Abandoned { .. }
            | LockState::Held { .. }
            | LockState::Released { .. }
            | LockState::NotALock { .. } => self.know(core, now, state.clone()),
        }
        if free || ours {
            // Another host has just written to the store, so the store works. Cancel any backoff.
            self.not_before = now;
        }
        None
    }

    /// Reads the key again at once, cancelling any backoff. Does nothing while a request is in
    /// flight.
    pub(crate) fn read_again(&mut self, now: Timestamp) {
        self.invalidate(now);
        if self.in_flight.is_none() {
            self.not_before = now;
        }
    }

    /// Forgets the lock's state, so that the key is read again after any backoff. Does nothing
    /// while a request is in flight.
    pub(crate) fn invalidate(&mut self, now: Timestamp) {
        if self.in_flight.is_none() {
            self.view = View::Unknown;
            self.not_before = self.not_before.max(now);
        }
    }

    /// Reads the lock again, because the store seems to have been restored from a snapshot.
    /// Responses to reads in flight are discarded, because they may predate the restore.
    pub(crate) fn restored(&mut self, now: Timestamp) {
        self.invalidate(now);
        self.earlier.clear();
        self.hint = match self.in_flight {
            Some(_) => u64::MAX,
            None => 0,
        };
    }

    /// Reads the lock again if `read` contradicts the known state. This is for watch results whose
    /// index has not changed.
    pub(crate) fn compare(&mut self, now: Timestamp, read: &LockRead) {
        if matches!(&self.view, View::Known(known) if *known != read.state) {
            self.invalidate(now);
        }
    }

    /// Forgets how long this standby has already waited to take the lock, because the lock has
    /// changed. If a restore from a snapshot later brings the old state of the lock back, the
    /// standby must wait for the full lock-delay again.
    fn discard_wait(&mut self, core: &MachineContext) {
        let lease_params = &core.params.lease_params;
        if lease_params.keeps(Rule::EachAbandonmentWaitedOut)
            && lease_params.keeps(Rule::RestoredStateIsWaitedOut)
        {
            self.abandoned = None;
            self.held = None;
        }
    }
}
