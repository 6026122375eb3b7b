//! Pure: the fast takeover, in which a standby takes the lock while the old leader's session still
//! holds it. Only one of the leader's voters may do so, and only if the leader has permitted it by
//! marking its list of voters as *direct*.
//!
//! # The argument
//!
//! A voter sends the takeover only when the list's lock-delay D has passed since both of these
//! instants:
//!
//! - *v*, when the voter last promised the leader not to take the lock;
//! - *i*, when the voter first saw the lock's current index.
//!
//! The store applies the takeover only if the lock still has that index. The leader's lease is
//! shorter than D, and starts when the leader sent one of three requests:
//!
//! - its last successful write to the lock, which was before *i*;
//! - its last read of the lock under a list that was not direct, which was also before *i*;
//! - the last heartbeat that all voters have answered with a promise, which was before *v*.
//!
//! So the lease has expired. Only a write can revive it, and a write makes the takeover fail.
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

/// How many heartbeat intervals a standby waits between reading the lock and taking it from a
/// silent leader. After an outage of the whole network, this gives a leader that is still alive
/// time to get a heartbeat through.
const LISTENS: u32 = 2;

/// The shortest pause between two consistent reads while possibly no host has the VIP. The reads
/// overlap, because a request that was sent during an outage may hang long after the outage has
/// ended.
const URGENT_INTERVAL: Duration = Duration::from_millis(100);

/// The pause between those reads grows with the outage: it is the outage's duration divided by this
/// number.
const URGENT_SHARE: u32 = 32;

/// A lock that another session holds.
#[derive(Debug)]
pub(super) struct HeldLock {
    by: SessionId,
    index: u64,
    list: Option<ListNumber>,
    /// When a response of the store first showed this index.
    since: Timestamp,
    /// The send time and the response time of the consistent read that must precede the takeover.
    confirmation: Option<(Timestamp, Timestamp)>,
    /// The send time and the duration of the slowest read since the leader fell silent.
    slowest_read: Option<(Timestamp, Duration)>,
}

impl HeldLock {
    /// Returns how long this host must wait before it takes the lock away from a silent leader
    /// whose session is still alive. Returns `None` unless all of these are true:
    ///
    /// - The leader's stored list of voters names this host, and allows such a takeover.
    /// - This host has seen the leader hold the lock while that list was in effect.
    /// - This host is not itself still leading after the loss of its session.
    fn lock_delay(&self, core: &MachineContext) -> Option<Duration> {
        let voters = core.voters_of(self.list)?;
        let is_direct =
            voters.is_direct || !core.params.lease_params.keeps(Rule::TakeoverNeedsFastList);
        (is_direct && core.history.was_held_under(self.list) && core.sessionless.is_none())
            .then(|| core.lock_delay_of(voters))
    }

    /// Returns the time by which the lock holder's lease has certainly expired, provided that the
    /// lock's index does not change. That is one lock-delay after the later of two events:
    ///
    /// - This host last promised the leader not to take the lock.
    /// - This host first saw the lock's current index.
    ///
    /// Returns `None` if this host may not use the fast takeover.
    fn lease_over_at(&self, core: &MachineContext) -> Option<Timestamp> {
        let keeps = |rule| core.params.lease_params.keeps(rule);
        let vouched = core.vouching.last_at();
        let from = match (keeps(Rule::TakeoverWaitsForIndex), vouched) {
            (false, Some(vouched)) => vouched,
            (_, Some(vouched)) if keeps(Rule::TakeoverWaitsForVouch) => self.since.max(vouched),
            (_, _) => self.since,
        };
        Some((from + self.lock_delay(core)? + WAIT_EXTRA).max(core.history.forgotten_until()))
    }

    /// Returns when to send the read that precedes the takeover. If the store is slow, that is
    /// early enough for the response to arrive during the wait.
    fn read_at(&self, core: &MachineContext) -> Option<Timestamp> {
        let head_start = self.read_time(core) * 2;
        Some(
            self.lease_over_at(core)?
                .before(listening(core) + head_start),
        )
    }

    /// Returns the longest time that a read has taken since this host's last promise to the leader.
    fn read_time(&self, core: &MachineContext) -> Duration {
        self.slowest_read
            .filter(|(sent_at, _)| Some(*sent_at) > core.vouching.last_at())
            .map_or(Duration::ZERO, |(_, took)| took)
    }

    /// Before a takeover, a standby must check the lock once more with a consistent read. Returns
    /// the time at which the response to that read arrived. Returns `None` if there has been no
    /// such read, or if it was sent too early (before `read_at`).
    fn confirmed_at(&self, core: &MachineContext) -> Option<Timestamp> {
        let (sent, answered) = self.confirmation?;
        (sent >= self.read_at(core)?).then_some(answered)
    }
}

fn listening(core: &MachineContext) -> Duration {
    core.params.options.peer_interval.unwrap_or_default() * LISTENS
}

impl Standby {
    /// Records the lock's holder from a response that has just arrived. A new holder or index
    /// restarts the wait for a fast takeover.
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
            confirmation: None,
            slowest_read: None,
        });
    }

    /// Records that a consistent read has shown the lock as held by another session.
    pub(super) fn confirm_holder(&mut self, core: &MachineContext, now: Timestamp, sent: Pending) {
        let Some(held) = &mut self.held else { return };
        let took = now.since(sent.issued_at);
        if took > held.read_time(core) {
            held.slowest_read = Some((sent.issued_at, took));
        }
        if held.confirmed_at(core).is_none() {
            held.confirmation = Some((sent.issued_at, now));
        }
    }

    /// Returns whether the read that precedes a fast takeover has been answered, and only the wait
    /// remains. Another read would then delay the takeover.
    pub(crate) fn is_about_to_take_over(&self, core: &MachineContext, now: Timestamp) -> bool {
        let due_at = |held: &HeldLock| {
            Some(
                held.lease_over_at(core)?
                    .max(held.confirmed_at(core)? + listening(core)),
            )
        };
        self.held.as_ref().and_then(due_at) >= Some(now)
    }

    /// Forces the lock to be read again before the next takeover attempt.
    pub(super) fn forget_holder_confirmation(&mut self) {
        if let Some(held) = &mut self.held {
            held.confirmation = None;
        }
    }

    /// Returns the time of the next consistent read of the lock while the VIP may be down. That is
    /// the case if this host is about to take over from a silent leader, or if its own lease has
    /// just expired. Returns `None` otherwise.
    ///
    /// These reads are urgent, so they are sent even if earlier ones are still in flight or have
    /// failed. But a store that is merely slow gets time to respond, because on etcd each read is a
    /// write to the raft log, behind which the takeover would queue.
    pub(super) fn urgent_confirmation_at(&self, core: &MachineContext) -> Option<Timestamp> {
        let unproven = self
            .held
            .as_ref()
            .filter(|held| held.confirmed_at(core).is_none());
        let lapsed = self.lapse.as_ref().map(|lapse| lapse.since);
        let since = lapsed.or_else(|| unproven?.read_at(core))?;
        let usual = unproven.map_or(Duration::ZERO, |held| held.read_time(core) * 2);
        let pause = |at: Timestamp| usual.max(at.since(since) / URGENT_SHARE);
        Some(match self.requested_at.filter(|at| *at >= since) {
            Some(at) => at + pause(at).clamp(URGENT_INTERVAL, CALL_TIMEOUT),
            None => since,
        })
    }

    /// Returns the next request of a fast takeover: first a consistent read, then the takeover
    /// itself. Returns `None` unless the lock's voter list permits a fast takeover and names this
    /// host.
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
        if core.is_barred_by_pause() {
            return None;
        }
        let Some(confirmed_at) = held.confirmed_at(core) else {
            let at = self.urgent_confirmation_at(core)?;
            return Some((at, DeadlineReason::Silence, Request::Confirmation));
        };
        // Check whether the leader is alive but has lost its lease. Such a leader keeps sending
        // heartbeats, but stops asking us to reply, so its last heartbeat is newer than our last
        // reply. Before taking over, give it one lock-delay to regain its lease by writing to the
        // lock. A read that was sent early must not shorten that time.
        let grace_ends_at = match core.listener.last_heartbeat_at() > core.vouching.last_at() {
            true => {
                let usual = over_at.before(listening(core)) + held.read_time(core);
                confirmed_at.max(usual) + held.lock_delay(core)?
            }
            false => confirmed_at + listening(core),
        };
        // Safety rests on `over_at` alone. The grace time may end sooner, because it depends on
        // this host's heartbeat interval, which is unrelated to the leader's lock-delay.
        let free_at = over_at.max(grace_ends_at);
        let is_candidate = |own: &&SessionId| {
            core.may_lead() && !core.is_outvoted() && core.group.by_session(own).is_some()
        };
        let session = own.filter(is_candidate);
        // The list of voters includes the leader itself, so with two entries, this host is the only
        // other one.
        let is_only_voter = core
            .voters_of(held.list)
            .is_some_and(|list| list.hosts.len() <= 2);
        let at = match session {
            None if core.only_lock_names_paused_leader() => return None,
            Some(own) => core
                .ranked_acquire_at(own, free_at, false)
                .max(core.flaps.campaign_after()),
            None if core.vip.is_off() && is_only_voter => free_at,
            // This host cannot lead, so its request only frees the lock. Delay it, so that a host
            // that can lead gets to take the lock first.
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
