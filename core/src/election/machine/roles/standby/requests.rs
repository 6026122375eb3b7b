//! Pure: which request a standby sends next, and when.

use alloc::vec::Vec;

use super::{Claim, Standby, View};
use crate::election::call::{Call, Change, VotersChange};
use crate::election::lock::{LockState, VACANT};
use crate::election::machine::context::acquire_order::AFTER_ALL_RANKS;
use crate::election::machine::probes::old_holder::Clearance;
use crate::election::machine::times::MISMATCH_DELAY;
use crate::election::machine::{CALL_TIMEOUT, DeadlineReason, MachineContext};
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::Holder;
use crate::election::time::Timestamp;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Request {
    Confirmation,
    /// Recreates the lock after its key was found missing or overwritten. `index` is the key's
    /// modify index, or `None` if the key is missing.
    ///
    /// A previous leader may still have the VIP. So the lock is written as abandoned (free, but not
    /// released), which makes every host wait for the lock-delay before acquiring it. If the store
    /// still has that leader's list of voters, the lock is linked to the list again.
    Mark {
        index: Option<u64>,
    },
    Acquire {
        session: SessionId,
        index: u64,
        voters: VotersChange,
    },
    /// Rewrites a lock that our session already holds, and deletes the voter list, before this host
    /// starts a new lease.
    ///
    /// Another host may have a takeover request in flight. This write changes the lock's modify
    /// index, so that request will fail. A read would not stop it.
    Reclaim {
        session: SessionId,
        index: u64,
    },
    /// The fast takeover: takes the lock from a session that still holds it. If `session` is
    /// `None`, frees the lock for other hosts instead.
    TakeOver {
        holder: Holder,
        index: u64,
        session: Option<SessionId>,
    },
    /// Marks a lost leader's lock as released, so that other hosts can acquire it at once.
    ///
    /// This host sends the request if it cannot lead itself, but was one of the peers that extended
    /// the lost leader's lease. Only those peers know when the lease has ended. All other hosts
    /// would have to wait much longer.
    Free {
        index: u64,
    },
}

impl Request {
    pub(super) const fn takes_lock(&self) -> bool {
        let is_takeover = matches!(self, Self::TakeOver { session, .. } if session.is_some());
        is_takeover || matches!(self, Self::Acquire { .. })
    }
}

impl Standby {
    pub(crate) fn deadlines(
        &self,
        core: &MachineContext,
        own: Option<&SessionId>,
        into: &mut Vec<(Timestamp, DeadlineReason)>,
    ) {
        if let Some((at, reason, request)) = self.wanted(core, own) {
            into.extend(match self.clearance(core, at, &request) {
                None | Some(Clearance::Given) => Some((at, reason)),
                Some(Clearance::ProbeAt(at)) => Some((at, DeadlineReason::WaitedOut)),
                Some(Clearance::Awaited) => None,
            });
        }
        into.extend(self.beat_deadline(core).filter(|_| own.is_some()));
        into.extend(core.probe_deadline().filter(|_| self.waits_for_lock(own)));
    }

    const fn waits_for_lock(&self, own: Option<&SessionId>) -> bool {
        own.is_some() && matches!(self.view, View::Known(LockState::Abandoned { .. }))
    }

    pub(crate) fn send(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        own: Option<&SessionId>,
    ) {
        if let Some(own) = own {
            self.beat(core, now, own);
        }
        if self.waits_for_lock(own) {
            core.probe(now);
        }
        let Some((at, _, request)) = self.wanted(core, own) else {
            return;
        };
        let clearance = self.clearance(core, at, &request);
        match clearance {
            None | Some(Clearance::Given) if now >= at => {}
            Some(Clearance::ProbeAt(at)) if now >= at => return core.probe_for_old_holder(now),
            None | Some(_) => return,
        }
        let call = match request {
            Request::Confirmation => Call::Read,
            Request::Mark { index } => Call::Change(Change::MarkAbandoned {
                index,
                voters: core.voters_when_marked(),
            }),
            Request::Acquire {
                ref session,
                index,
                voters,
            } => Call::Change(Change::Acquire {
                session: session.clone(),
                index: if core.params.lease_params.keeps(Rule::AcquireChecksIndex) {
                    index
                } else {
                    0
                },
                voters,
            }),
            Request::Reclaim { ref session, index } => Call::Change(Change::SetVoters {
                session: session.clone(),
                index,
                voters: None,
            }),
            Request::TakeOver {
                ref holder,
                index,
                ref session,
            } => {
                self.forget_holder_confirmation();
                let entry = core.group.by_session(&holder.session);
                let entry = entry.filter(|entry| entry.value != core.params.value);
                let checks = core.params.lease_params.keeps(Rule::TakeoverChecksIndex);
                Call::Change(Change::TakeOver {
                    holder: holder.session.clone(),
                    entry: entry.map(|entry| entry.value.clone()),
                    index: if checks { index } else { 0 },
                    session: session.clone(),
                })
            }
            Request::Free { index } => Call::Change(Change::Free { index }),
        };
        if request == Request::Confirmation {
            self.requested_at = Some(now);
            self.earlier
                .extend(self.in_flight.take().map(|(sent, _)| sent));
        } else {
            self.earlier.clear();
        }
        let timeout = core.queued_timeout(CALL_TIMEOUT);
        let sent = core.outbox.call(now, timeout, call);
        self.cleared = clearance.map(|_| sent.op).or(self.cleared);
        self.in_flight = Some((sent, request));
    }

    /// Checks whether `request`, due at `at`, must wait for a network probe to show that no other
    /// host has the VIP. Returns `None` for requests that never need a probe, such as those that
    /// will not make this host add the VIP.
    fn clearance(
        &self,
        core: &MachineContext,
        at: Timestamp,
        request: &Request,
    ) -> Option<Clearance> {
        let lock = match &self.view {
            _ if self.has_address(core) || self.in_flight.is_some() => return None,
            View::Ours(_) => None,
            View::Known(lock) if request.takes_lock() => Some(lock),
            View::Known(_) | View::Unknown => return None,
        };
        Some(match core.probes_for_old_holder() {
            true => core.clearance(at, lock),
            false => Clearance::Given,
        })
    }

    pub(super) fn must_probe(&self, core: &MachineContext) -> bool {
        core.probes_for_old_holder() && !self.has_address(core)
    }

    /// Returns whether this host still has the VIP from before it lost its session or restarted. If
    /// so, it need not probe the network for another holder.
    fn has_address(&self, core: &MachineContext) -> bool {
        core.sessionless.is_some() || self.adopted && core.vip.is_inherited()
    }

    /// Returns the next request, with its due time and the reason for that time.
    fn wanted(
        &self,
        core: &MachineContext,
        own: Option<&SessionId>,
    ) -> Option<(Timestamp, DeadlineReason, Request)> {
        let urgent = || {
            let at = self.urgent_confirmation_at(core)?;
            Some((at, DeadlineReason::Silence, Request::Confirmation))
        };
        match &self.in_flight {
            Some((_, Request::Confirmation)) => return urgent(),
            Some(_) => return None,
            None => {}
        }
        let at = self.not_before;
        let retry = |request| Some((at, DeadlineReason::Retry, request));
        match &self.view {
            View::Unknown => urgent()
                .filter(|(urgent_at, ..)| *urgent_at < at)
                .or(retry(Request::Confirmation)),
            View::Ours(Claim::Confirmation) => retry(Request::Confirmation),
            View::Ours(Claim::Write(index)) => retry(Request::Reclaim {
                session: own?.clone(),
                index: *index,
            }),
            View::Known(LockState::Held { .. }) => self.takeover(core, own),
            View::Known(lock) => self.wanted_for_free_lock(core, own, lock),
        }
    }

    /// Decides what to send to the store while nobody holds the lock. Returns when to send it, what
    /// the delay is for, and the request.
    fn wanted_for_free_lock(
        &self,
        core: &MachineContext,
        own: Option<&SessionId>,
        lock: &LockState,
    ) -> Option<(Timestamp, DeadlineReason, Request)> {
        let at = self.not_before;
        let retry = |request| Some((at, DeadlineReason::Retry, request));
        let can_hold = own.is_some() && core.may_take_lock();
        let acquire = |index: &u64, voters| {
            Some(Request::Acquire {
                session: own?.clone(),
                index: *index,
                voters,
            })
        };
        match lock {
            // This host's session has ended, but it still has the VIP, because its peers have
            // promised not to take the lock. As long as they keep renewing those promises,
            // reacquire the lock at once, and keep the stored list of those peers.
            LockState::Abandoned {
                index,
                list: Some(number),
                ..
            } if core.sessionless.is_some() => {
                core.sessionless
                    .as_ref()
                    .filter(|sessionless| sessionless.is_vouched)?;
                let voters = VotersChange::Kept {
                    number: *number,
                    index: None,
                };
                retry(acquire(index, voters)?)
            }
            LockState::Missing if own.is_some() && core.prepares_to_lead() => {
                retry(Request::Mark { index: None })
            }
            LockState::Released { index } if can_hold => {
                let at = at
                    .max(core.flaps.campaign_after())
                    .max(core.history.forgotten_until());
                let released = self.released.filter(|_| core.is_outvoted());
                let at = released.map_or(at, |(_, since)| at.max(since + MISMATCH_DELAY));
                let at = match self.released.filter(|_| !core.demotion().is_none()) {
                    Some((_, since)) => at.max(core.ranked_acquire_at(own?, since, false)),
                    None => at,
                };
                let voters = core.voters_when_taken(false, true);
                Some((at, DeadlineReason::Retry, acquire(index, voters)?))
            }
            // The lock's flags normally point to a second key, which lists the leader's voters.
            // That key exists but the pointer is gone, so someone has overwritten the lock. Restore
            // the pointer before starting to wait for the lock.
            LockState::Abandoned {
                index, list: None, ..
            } if core.has_lost_guard() => retry(Request::Mark {
                index: Some(*index),
            }),
            LockState::NotALock { index, .. }
                if core.history.was_lock(&core.params.lease_params) || core.has_lost_guard() =>
            {
                retry(Request::Mark {
                    index: Some(*index),
                })
            }
            // Acquire the abandoned lock once the previous leader's lease has certainly expired.
            //
            // There is one exception: a host that is configured with the wrong VIPs should let
            // others lead. If it was one of the previous leader's voters, it releases the lock for
            // them instead (next arm). Otherwise hosts that were not voters would have to wait much
            // longer.
            LockState::Abandoned { index, list, value }
                if can_hold && !(core.is_outvoted() && core.voters_of(*list).is_some()) =>
            {
                let free_at = self.waited_out(core, *list).max(core.unused_at()?);
                let free_at = core.after_last_leader(value, *list, free_at);
                let acquire_at = core.ranked_acquire_at(own?, free_at, value == VACANT);
                let at = at.max(core.flaps.campaign_after()).max(acquire_at);
                let voters = core.voters_when_taken(list.is_some(), false);
                Some((at, DeadlineReason::WaitedOut, acquire(index, voters)?))
            }
            // This host is not going to lead, so release the lock for the others once the previous
            // leader's lease has expired. This host knows when that is, because it was one of the
            // peers that extended the lease. Hosts that were not would have to wait much longer.
            //
            // The VIP must be off this host first, because this host may itself be the previous
            // leader.
            LockState::Abandoned { index, list, value }
                if core.voters_of(*list).is_some()
                    && core.vip.is_off()
                    && !core.hooks.hold_lock()
                    && !core.only_lock_names_paused_leader() =>
            {
                // The voters that can lead go first.
                let free_at = core.after_last_leader(value, *list, self.waited_out(core, *list));
                let at = free_at + AFTER_ALL_RANKS;
                let free = Request::Free { index: *index };
                Some((at.max(self.not_before), DeadlineReason::WaitedOut, free))
            }
            LockState::Missing
            | LockState::Held { .. }
            | LockState::Released { .. }
            | LockState::Abandoned { .. }
            | LockState::NotALock { .. } => None,
        }
    }
}
