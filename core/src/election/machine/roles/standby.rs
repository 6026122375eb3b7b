//! Pure: watching the lock, and acquiring it when it is free.

mod answers;
mod lapse;
mod requests;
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
use crate::election::lock::{LockProof, LockRead, LockState, NotALock};
use crate::election::machine::MachineContext;

use crate::election::machine::times::DELAY_AFTER_SETBACK;
use crate::election::machine::voters::tenure::Tenure;
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::Holder;
use crate::election::time::Timestamp;

/// How many proofs in a row may come too late to hold the address before another host should try.
const LATE_PROOFS: u32 = 3;

#[derive(Debug, Default)]
pub(crate) struct Standby {
    view: View,
    under_way: Option<(Pending, Request)>,
    /// The proofs that were sent before that request, and may still be answered. The first answer counts.
    earlier: Vec<Pending>,
    /// When the last proof was sent.
    asked_at: Option<Timestamp>,
    /// The last request on which this host may lead without another question to the network.
    cleared: Option<OpId>,
    held: Option<HeldLock>,
    lapse: Option<Lapse>,
    not_before: Timestamp,
    backoff: Backoff,
    /// An abandoned lock, and when that state was first proven. Its index alone is not enough: a restored etcd may give
    /// it to the end of another tenure.
    abandoned: Option<(Arc<LockState>, Timestamp)>,
    /// The index of a released lock, and when it was first seen.
    released: Option<(u64, Timestamp)>,
    /// The index of the lock, if it was held when it was last seen.
    held_at: Option<u64>,
    /// When the last proof was asked for.
    proven_at: Option<Timestamp>,
    /// Whether the last acquire was refused because of the lock-delay, and nothing has been proven
    /// since.
    delayed: bool,
    /// The index of the last hint. A proof with a lower index is older, and proves nothing.
    hint: u64,
    /// Whether an acquire of ours may have been carried out, or may still be.
    may_hold: bool,
    /// The state of the lock that an acquire was based on whose answer is missing, and when it was sent.
    unanswered: Option<(u64, Timestamp)>,
    /// Whether the previous process may have left the address up, and nothing has shown yet that it
    /// must go.
    adopted: bool,
    /// How many proofs in a row have shown that the lock is ours, but came too late to hold the
    /// address.
    late: u32,
}

/// What is known of the lock: a proof, or a hint that a proof or the acquire will check.
#[derive(Debug, Default)]
enum View {
    #[default]
    Unknown,
    Known(LockState),
    /// Our session holds the lock, and this host leads once this request has succeeded.
    Ours(Claim),
}

/// What gives a lease on a lock that is ours already.
#[derive(Debug)]
enum Claim {
    /// Another proof, because the network was not asked before the last one.
    Proof,
    /// A write at this index, because of the list beside the lock.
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

    /// Returns a standby that knows nothing but since when this one has waited.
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

    /// Returns a standby that goes on with the session of the previous process, which may have led.
    pub(crate) fn adopted(now: Timestamp) -> Self {
        Self {
            adopted: true,
            ..Self::in_doubt(now)
        }
    }

    /// Returns a standby that starts from a proof that the lock is not ours.
    pub(crate) fn seeing(core: &mut MachineContext, now: Timestamp, state: LockState) -> Self {
        let mut standby = Self::in_doubt(now);
        standby.prove(core, now, state);
        standby
    }

    /// Returns a standby that starts from what was proven before the machine ran. If the key has changed
    /// since, a watch shows that, and an acquire fails.
    pub(crate) fn after(
        core: &mut MachineContext,
        LockProof { read, answered }: LockProof,
    ) -> Self {
        let mut standby = Self::unknown(answered);
        standby.prove(core, answered, read.state);
        standby
    }

    pub(crate) fn keeps_address(&self) -> bool {
        self.adopted
    }

    /// Once another holder was seen, a stop does not release the lock without a look at it: a restored store may have given
    /// it back to us, and the release would say that the address of that holder is off.
    pub(crate) fn notice_successor(&mut self, own: &SessionId) {
        self.may_hold &= self.holder().is_none_or(|holder| holder.session == *own);
    }

    pub(crate) fn may_hold(&self) -> bool {
        let under_way = self.under_way.as_ref();
        self.may_hold || under_way.is_some_and(|(_, request)| request.takes_lock())
    }

    /// Returns whether the lock is ours, but the proofs of that come too late to hold the address.
    pub(crate) fn proofs_come_too_late(&self) -> bool {
        self.late >= LATE_PROOFS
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

    /// Returns the trigger value of a leader with voters that has lost the lock, and since when that is known.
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

    pub(crate) fn is_proven_since(&self, then: Timestamp) -> bool {
        self.proven_at >= Some(then)
    }

    /// Returns the leader that this host vouches for although the leader's session has ended.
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

    /// Records a proof of the lock's state.
    fn prove(&mut self, core: &mut MachineContext, now: Timestamp, state: LockState) {
        let each = core.params.terms.keeps(Rule::EachEndingWaitedOut);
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
            // This host could not hold the address lately, or nobody could reach it here.
            core.flaps.delay_campaign(now + DELAY_AFTER_SETBACK);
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
            // Another program has led, which leaves no trace on etcd: the lock says only how the tenure before that has ended.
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

    /// Handles what a watch shows. That may be old, and somebody may have undone it since.
    pub(crate) fn on_watch_result(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        own: Option<&SessionId>,
        read: &LockRead,
    ) -> Option<Next> {
        self.hint = read.index;
        let state = &read.state;
        if core.carried.is_some() && !matches!(&self.view, View::Known(known) if known == state) {
            // Only a proof decides whether this host goes on leading.
            self.look_again(now);
            return None;
        }
        let ours = own.is_some() && state.holder() == own;
        if ours && !core.params.terms.keeps(Rule::HandedOverLockIsConfirmed) {
            let lease = Lease::from_confirm(core.params.terms, now, now);
            return Some(Next::Lead(Leading::new(Tenure::new(lease, None))));
        }
        if self.under_way.is_some() {
            // The answer that is under way says more. If it is a proof that turns out to be older
            // than this hint, the key is read again.
            return None;
        }
        let free = matches!(state, LockState::Released { .. });
        match state {
            // This is proven already. Marking the lock as abandoned will show whether it is still
            // missing.
            LockState::Missing if matches!(self.view, View::Known(LockState::Missing)) => {}
            // These states must be proven. If the lock seems to be ours, it was handed to us, or an
            // acquire of ours was never answered.
            LockState::Missing => self.view = View::Unknown,
            LockState::Held { .. } if ours => self.view = View::Unknown,
            // A proof of this begins or ends the wait for a leader that the store has forgotten.
            _ if core.history.is_old(read) || core.history.is_over(state) => {
                self.view = View::Unknown
            }
            LockState::Abandoned { .. } if !self.waits_out(state) => self.view = View::Unknown,
            // These need no proof now: an acquire checks the index, and the other states are only
            // shown.
            LockState::Abandoned { .. }
            | LockState::Held { .. }
            | LockState::Released { .. }
            | LockState::NotALock { .. } => self.know(core, now, state.clone()),
        }
        if free || ours {
            // Somebody has just been able to write, so there is no reason to pause any longer.
            self.not_before = now;
        }
        None
    }

    /// Reads the key again at once, without the pause that was planned.
    pub(crate) fn look_again(&mut self, now: Timestamp) {
        self.invalidate(now);
        if self.under_way.is_none() {
            self.not_before = now;
        }
    }

    /// Forgets what is known of the lock, so that the key is read again.
    pub(crate) fn invalidate(&mut self, now: Timestamp) {
        if self.under_way.is_none() {
            self.view = View::Unknown;
            self.not_before = self.not_before.max(now);
        }
    }

    /// Reads the key again, because it seems to have gone back in time. The answer to a request
    /// that is under way may show the key as it was before that, and does not count as a proof.
    pub(crate) fn restored(&mut self, now: Timestamp) {
        self.invalidate(now);
        self.earlier.clear();
        self.hint = match self.under_way {
            Some(_) => u64::MAX,
            None => 0,
        };
    }

    /// Reads the key again if a watch without news shows another state than is known.
    pub(crate) fn compare(&mut self, now: Timestamp, read: &LockRead) {
        if matches!(&self.view, View::Known(known) if *known != read.state) {
            self.invalidate(now);
        }
    }

    /// Forgets the abandoned lock that was seen, because something else has happened since. If
    /// the store brings that state back from a snapshot, it must be waited out anew.
    fn forget_ending(&mut self, core: &MachineContext) {
        let terms = &core.params.terms;
        if terms.keeps(Rule::EachEndingWaitedOut) && terms.keeps(Rule::RestoredStateIsWaitedOut) {
            self.abandoned = None;
            self.held = None;
        }
    }
}
