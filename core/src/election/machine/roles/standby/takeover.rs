//! Pure: taking the lock from a leader that still holds it, under a direct list.
//!
//! # The argument
//!
//! A voter sends the takeover no earlier than the list's lock-delay D after the later of two instants: when it last
//! vouched, and when it first saw the lock at its present index. The store carries it out only if the lock still has
//! that index. So the leader's last successful write, and its last read of a list that is not direct, were sent before
//! the second instant. The last question that all voters have answered was sent before the first. The lease counts
//! from one of these, and is shorter than D. Once it has run out, only a write brings it back, and then the takeover
//! fails.
//!
//! No session ends, so the store's own lock-delay is no second safeguard.

use core::time::Duration;

use super::requests::Request;
use super::{Standby, View};
use crate::election::call::Pending;
use crate::election::lock::LockState;
use crate::election::machine::context::acquire_order::AFTER_ALL_RANKS;
use crate::election::machine::times::WAIT_EXTRA;
use crate::election::machine::{CALL_TIMEOUT, DeadlineReason, MachineContext};
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::Holder;
use crate::election::time::Timestamp;
use crate::election::voters::ListNumber;

/// For how many heartbeats a voter listens after the store has answered. If the whole network was silent, the leader
/// is then heard first.
const LISTENS: u32 = 2;

/// The pause between two proofs while the address may be on no host. A request that was sent into a silence may hang
/// for long after it.
const URGENT_PACE: Duration = Duration::from_millis(100);

/// The pause grows with the outage, and is this part of it.
const URGENT_SHARE: u32 = 32;

/// A lock that another session holds.
#[derive(Debug)]
pub(super) struct HeldLock {
    by: SessionId,
    index: u64,
    list: Option<ListNumber>,
    /// When an answer first showed this index.
    since: Timestamp,
    /// When the first proof was sent with which the voter began to listen, and when it was answered.
    proof: Option<(Timestamp, Timestamp)>,
}

impl HeldLock {
    /// Returns the lock-delay of its list, if that is direct and names this host.
    fn lock_delay(&self, core: &MachineContext) -> Option<Duration> {
        let voters = core.voters_of(self.list)?;
        let is_direct = voters.is_direct || !core.params.terms.keeps(Rule::TakeoverNeedsDirectList);
        (is_direct && core.history.was_held_beside(self.list) && core.carried.is_none())
            .then(|| core.lock_delay_of(voters))
    }

    /// Returns when the holder's lease is certainly over, unless it writes.
    fn lease_over_at(&self, core: &MachineContext) -> Option<Timestamp> {
        let keeps = |rule| core.params.terms.keeps(rule);
        let vouched = core.vouching.last_at();
        let from = match (keeps(Rule::TakeoverWaitsForIndex), vouched) {
            (false, Some(vouched)) => vouched,
            (_, Some(vouched)) if keeps(Rule::TakeoverWaitsForVouch) => self.since.max(vouched),
            (_, _) => self.since,
        };
        Some((from + self.lock_delay(core)? + WAIT_EXTRA).max(core.history.forgotten_until()))
    }

    fn look_at(&self, core: &MachineContext) -> Option<Timestamp> {
        Some(self.lease_over_at(core)?.before(listening(core)))
    }

    /// Returns when the store has answered, since this host began to look.
    fn proven_at(&self, core: &MachineContext) -> Option<Timestamp> {
        let (sent, answered) = self.proof?;
        (sent >= self.look_at(core)?).then_some(answered)
    }
}

fn listening(core: &MachineContext) -> Duration {
    core.params.options.peer_interval.unwrap_or_default() * LISTENS
}

impl Standby {
    /// Records who holds the lock, as an answer shows it that comes now.
    pub(super) fn see_holder(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        state: &LockState,
    ) {
        let LockState::Held {
            by,
            index,
            list,
            is_marked,
            ..
        } = state
        else {
            self.held = None;
            return;
        };
        let before = self.held.as_ref().filter(|held| held.by == *by);
        if before.is_some_and(|held| held.index == *index) {
            return;
        }
        if before.is_some() && *is_marked {
            core.listener.saw_write(now);
        }
        self.held = Some(HeldLock {
            by: by.clone(),
            index: *index,
            list: *list,
            since: now,
            proof: None,
        });
    }

    /// Records that a proof has shown the holder.
    pub(super) fn prove_holder(&mut self, core: &MachineContext, now: Timestamp, sent: Pending) {
        if let Some(held) = &mut self.held
            && held.proven_at(core).is_none()
        {
            held.proof = Some((sent.issued_at, now));
        }
    }

    /// Makes the next takeover begin with a proof again.
    pub(super) fn forget_holder_proof(&mut self) {
        if let Some(held) = &mut self.held {
            held.proof = None;
        }
    }

    /// Returns when to ask for a proof at the latest, whether others are under way or have failed. `None` unless this
    /// host has to take over, or to get its own lease back.
    pub(super) fn urgent_proof_at(&self, core: &MachineContext) -> Option<Timestamp> {
        let unproven = self
            .held
            .as_ref()
            .filter(|held| held.proven_at(core).is_none());
        let lapsed = self.lapse.as_ref().map(|lapse| lapse.since);
        let since = lapsed.or_else(|| unproven?.look_at(core))?;
        Some(match self.asked_at.filter(|at| *at >= since) {
            Some(at) => at + (at.since(since) / URGENT_SHARE).clamp(URGENT_PACE, CALL_TIMEOUT),
            None => since,
        })
    }

    /// Returns the next step towards a takeover, if the lock is held beside a direct list that names this host.
    pub(super) fn takeover(
        &self,
        core: &MachineContext,
        own: Option<&SessionId>,
    ) -> Option<(Timestamp, DeadlineReason, Request)> {
        let (View::Known(LockState::Held { value, .. }), Some(held)) = (&self.view, &self.held)
        else {
            return None;
        };
        let over_at = held.lease_over_at(core).filter(|_| own != Some(&held.by))?;
        let Some(proven_at) = held.proven_at(core) else {
            let at = self.urgent_proof_at(core)?;
            return Some((at, DeadlineReason::Silence, Request::Proof));
        };
        // A leader that is heard without asking for a vouch has lost its lease, and is about to write.
        let grace = match core.listener.heard_at() > core.vouching.last_at() {
            true => held.lock_delay(core)?,
            false => listening(core),
        };
        let free_at = over_at.max(proven_at + grace);
        let is_candidate = |own: &&SessionId| {
            core.may_lead() && !core.is_outvoted() && core.group.by_session(own).is_some()
        };
        let session = own.filter(is_candidate);
        // The list has the leader, too.
        let is_only_voter = core
            .voters_of(held.list)
            .is_some_and(|list| list.hosts.len() <= 2);
        let at = match session {
            Some(own) => core
                .turn_at(own, free_at, false)
                .max(core.flaps.campaign_after()),
            None if core.vip.is_off() && is_only_voter => free_at,
            // The voters that can lead go first.
            None if core.vip.is_off() => free_at + AFTER_ALL_RANKS,
            None => return None,
        };
        let request = Request::TakeOver {
            holder: Holder {
                session: held.by.clone(),
                value: value.clone(),
            },
            index: held.index,
            session: session.cloned(),
        };
        Some((at.max(self.not_before), DeadlineReason::WaitedOut, request))
    }
}
