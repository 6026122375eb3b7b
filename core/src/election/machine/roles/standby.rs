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
    /// The ID of the last store request that was sent right after a probe had found no other host
    /// with the VIP. If the response to this request shows that our session holds the lock, this
    /// host may lead without another probe.
    cleared: Option<OpId>,
    held: Option<HeldLock>,
    lapse: Option<Lapse>,
    not_before: Timestamp,
    backoff: Backoff,
    /// The abandoned lock that this standby is waiting for, and the start of the wait. A lock is
    /// abandoned if its leader has lost it without releasing it. The wait lasts for the lock-delay,
    /// and starts when a consistent read first shows that state.
    ///
    /// The whole state is stored, because the key's index does not identify it. After a restore
    /// from a snapshot, etcd may reuse that index when another leader loses the lock.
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
    /// How many consistent reads in a row have shown the lock as ours, but so slowly that too
    /// little of the lease was left to add the VIP.
    late: u32,
}

/// What a standby knows about the lock's state.
///
/// The knowledge may come from a watch, and then be stale. So before this host acts on it, it is
/// verified by a consistent read, or by the index check of the acquire.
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
    /// Another consistent read is needed, because the last one was sent without first probing the
    /// VIP. This host probes that no other host answers for the VIP, and then reads the lock again.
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

    /// Returns a fresh standby, which begins by reading the lock again. If `self` is already
    /// waiting out the lock-delay of an abandoned lock, the new standby continues that wait instead
    /// of restarting it.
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

    /// Clears `may_hold` if another session is known to hold the lock.
    ///
    /// This keeps a shutdown from releasing the lock without reading it first, which would be
    /// unsafe. A restore from a snapshot may have given the lock back to our session. Releasing it
    /// would then let a host add the VIP while the other leader still has it.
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

    /// If a leader with voters (peers that extend its lease) has lost the lock without releasing
    /// it, returns that leader's name, and when a consistent read first showed the loss.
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

    /// Returns the name of a leader that has lost its session, but whose lease this host is still
    /// extending by promising not to take the lock.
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
            // The lock has gone from held to free, but its index is unchanged. On etcd, this means
            // that another program held the lock and has exited. That leaves no trace: the lock
            // looks exactly as it did before the program took it. The program may still have the
            // VIP, so wait for a full lock-delay from now, even if the lock looks released.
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
            // This host still leads although its session has ended, and the watch shows a change of
            // the lock. A watch may be stale, so let a consistent read decide whether to stop
            // leading.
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
            // Ignore the watch's result, because the response to the request in flight is more
            // reliable. No change is lost: `hint` has the index that the watch saw, and a read that
            // returns an older index is repeated.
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
            // The watch shows one of two things. An old state suggests that the store was just
            // restored from a snapshot. A new state after a restore may allow this host to stop
            // waiting for the previous leader. A watch can be stale, so verify the state with a
            // consistent read first.
            _ if core.history.is_old(read) || core.history.is_over(state) => {
                self.view = View::Unknown
            }
            LockState::Abandoned { .. } if !self.waits_out(state) => self.view = View::Unknown,
            // Accept the watch's result without a consistent read. If it is stale and this host
            // tries to acquire the lock, the acquire fails its index check. Otherwise the state is
            // only displayed.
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

    /// Reads the key again, because a watch suggests that the store has gone back in time. The
    /// response to a read in flight may predate the restore, and is discarded.
    pub(crate) fn restored(&mut self, now: Timestamp) {
        self.invalidate(now);
        self.earlier.clear();
        self.hint = match self.in_flight {
            Some(_) => u64::MAX,
            None => 0,
        };
    }

    /// Reads the key again if a watch returns an unchanged index, but a state that differs from the
    /// known one.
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
