//! Pure: steps down in the only safe order: first removes the VIP, then gives up the lock, then
//! destroys the session.
//!
//! A session that reaches this role is **spent**: it never leads again, in any process. The reason
//! is that a release in flight may take effect at any later time. So the session is destroyed
//! whatever the store responds. Before the release is sent, the session is recorded on disk as
//! spent. If that fails, no release is sent. The session is destroyed at once instead, and all
//! hosts wait for the lock-delay.
//!
//! The session is also destroyed without a release if a busy kernel does not remove a VIP that the
//! fence has muted, because other groups could keep a shared session alive forever. The host then
//! only vouches for other leaders until the VIP is gone. A process that has started without the
//! fence does not end the session in this case, because its VIP still answers. Losing the fence
//! after the start is hazard H25.

mod requests;

use alloc::string::String;
use core::time::Duration;

use self::requests::Request;
use super::handover_notification::HandoverNotification;
use super::joining::Joining;
use super::session::Session;
use super::vacating::Vacating;
use crate::election::backoff::Backoff;
use crate::election::call::OpId;
use crate::election::machine::attempt::Attempt;
use crate::election::machine::step_down::HandoverPlan;
use crate::election::machine::{DeadlineReason, MachineContext, State};
use crate::election::pacing::Pacing;
use crate::election::peer::Datagram;
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::session_record::SessionRecord;
use crate::election::status::StepDownReason;
use crate::election::target::Blocker;
use crate::election::time::Timestamp;

/// How long a shutdown waits for Consul to deregister the daemon's liveness check. The wait can be
/// short, because Consul eventually removes the check by itself.
pub(crate) const DEREGISTER_TIMEOUT: Duration = Duration::from_millis(300);

/// The usual timeout of a handover or release in a process with several groups. The same duration
/// limits how long a resigning leader keeps sending heartbeats, and the timeout for withdrawing a
/// candidacy.
const MANY_TIMEOUT: Duration = Pacing::SEVERAL.handover_timeout;

/// How long a resigning leader waits for the kernel to remove the VIP, if nftables already drops
/// the VIP's packets. After this time, the leader destroys its session anyway.
///
/// This is long enough for a standby to complete a fast takeover, which would have to start over if
/// the session ended sooner. It is also shorter than the time limit for a shutdown.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(3);

/// How often a new group's first leader tries to reset the lock to `(vacant)`, after finding that
/// another machine uses the VIP. That value marks the group as never having had a leader.
///
/// Each attempt is a compare-and-swap, which can fail if a delayed write of the same leader changes
/// the lock's index.
const RETRACTIONS: u8 = 3;

#[derive(Debug)]
pub(crate) struct Resigning {
    pub(crate) session: SessionId,
    /// The session's name, which is written to disk when the session is marked as given up. Empty
    /// if there is no chance that the session holds the lock, because no such mark is needed then.
    name: String,
    /// Whether the session's candidate entry exists.
    registered: bool,
    /// Which host should get the lock.
    plan: HandoverPlan,
    /// The start of the tenure that is ending. `None` if this host was not leading.
    led_since: Option<Timestamp>,
    step: Step,
    backoff: Backoff,
    /// How many attempts to destroy the session have completed. Reset when the process begins to
    /// stop.
    tries: u32,
    hurried: bool,
    /// Until when this host keeps sending heartbeats, so that no standby ends a session that other
    /// groups share.
    heartbeats_until: Option<Timestamp>,
    /// Whether the store has applied the handover or the release.
    has_released: bool,
    /// Whether the session is being destroyed although the muted VIP may still be on the interface.
    is_address_stuck: bool,
    /// How many attempts are left to reset the lock to `(vacant)`. Zero in an ordinary step-down,
    /// which releases the lock instead.
    retractions: u8,
}

#[derive(Debug)]
enum Step {
    /// Waiting, since this instant, for the kernel to confirm that the VIP is gone, and for a
    /// killed hook to end.
    AddressOff(Timestamp),
    /// Waiting until a file on disk marks the session as given up, so that no later process leads
    /// with it.
    Spend(OpId),
    /// Waiting until vip-manager has removed the VIP.
    Vacate(Vacating),
    /// Waiting for the best candidate to answer the roll call.
    RollCall,
    /// Waiting for the store.
    Store(Request, Attempt),
    /// Waiting for the successor to acknowledge the handover.
    Acknowledgement(HandoverNotification),
    /// The session is gone, but the VIP is still on the interface. The host creates no new session
    /// meanwhile, because a host that cannot change its addresses must not get the lock again.
    Stuck,
}

impl Step {
    /// Returns the step that sends a request at `at`.
    const fn send(request: Request, at: Timestamp) -> Self {
        Self::Store(request, Attempt::Due(at))
    }
}

impl Resigning {
    /// Starts to give up a session that may hold the lock. The first step is to remove the VIP.
    pub(crate) fn holding_the_lock(
        session: &Session,
        plan: HandoverPlan,
        led_since: Option<Timestamp>,
        now: Timestamp,
    ) -> Self {
        Self {
            name: session.name.clone(),
            registered: session.candidacy.registered,
            heartbeats_until: Some(now + MANY_TIMEOUT),
            plan,
            led_since,
            step: Step::AddressOff(now),
            ..Self::holding_nothing(session.id.clone(), now)
        }
    }

    /// Starts to step down because another machine already uses the VIP of this new group.
    ///
    /// The lock is not released, but reset to `(vacant)`. The next leader then treats the group as
    /// new too, and probes until the VIP is unused. After a release, it would skip those probes.
    pub(crate) fn retracting(session: &Session, now: Timestamp) -> Self {
        Self {
            retractions: RETRACTIONS,
            ..Self::holding_the_lock(session, HandoverPlan::default(), None, now)
        }
    }

    /// Starts to give up a session that holds no lock, or that the store reports as gone. Only
    /// destroys the session.
    pub(crate) fn holding_nothing(session: SessionId, now: Timestamp) -> Self {
        Self {
            session,
            name: String::new(),
            registered: false,
            plan: HandoverPlan::default(),
            led_since: None,
            step: Step::send(Request::Destroy, now),
            backoff: Backoff::default(),
            tries: 0,
            hurried: false,
            has_released: false,
            is_address_stuck: false,
            heartbeats_until: None,
            retractions: 0,
        }
    }

    /// Starts to end the session of a standby that, as far as it knows, does not hold the lock.
    ///
    /// If the standby is a candidate, the leader may be handing the lock to it right now. Ending
    /// the session then would make all hosts wait for the lock-delay. So a candidate first
    /// unregisters, and then reads the lock to check that it has not received it.
    pub(crate) fn of_standby(session: &Session, now: Timestamp) -> Self {
        let mut resigning = Self::holding_nothing(session.id.clone(), now);
        if session.candidacy.registered {
            resigning.name.clone_from(&session.name);
            resigning.step = Step::send(Request::Withdraw, now);
        }
        resigning
    }

    pub(crate) fn deadline(&self, core: &MachineContext) -> Option<(Timestamp, DeadlineReason)> {
        let next = match &self.step {
            Step::AddressOff(since) => {
                removal_deadline(core, *since).map(|at| (at, DeadlineReason::Retry))
            }
            Step::Spend(_) | Step::RollCall | Step::Stuck => None,
            Step::Vacate(vacating) => vacating.deadline(),
            Step::Acknowledgement(notice) => Some((notice.due, DeadlineReason::Retry)),
            Step::Store(_, attempt) => attempt.deadline(DeadlineReason::Retry),
        };
        let beat = core
            .beat_deadline()
            .filter(|(at, _)| self.sends_heartbeats(core, *at));
        [next, beat].into_iter().flatten().min()
    }

    /// Returns whether this host should still send heartbeats at `at`, although it is resigning. It
    /// should in two cases:
    ///
    /// - The process has many groups, which share one session and give up their locks one by one.
    ///   If the heartbeats stopped, a standby would take this host for dead and end the session,
    ///   which the other groups still need. These heartbeats have a time limit, because this host
    ///   may be cut off.
    /// - This host is waiting for vip-manager to remove the VIP. That wait has its own time limit.
    fn sends_heartbeats(&self, core: &MachineContext, at: Timestamp) -> bool {
        let until = self.heartbeats_until.filter(|_| self.holds_the_lock());
        core.params.pacing.shares_heartbeats && until.is_some_and(|until| at < until)
            || matches!(self.step, Step::Vacate(_))
    }

    /// Returns whether the session still holds the lock, as far as this host knows.
    fn holds_the_lock(&self) -> bool {
        match &self.step {
            Step::AddressOff(_) | Step::Spend(_) | Step::Vacate(_) | Step::RollCall => true,
            Step::Store(request, _) => matches!(
                request,
                Request::HandOver(_) | Request::Retract(_) | Request::Release
            ),
            Step::Acknowledgement(_) | Step::Stuck => false,
        }
    }

    /// Returns whether this host was the leader when it began to resign.
    pub(crate) const fn has_led(&self) -> bool {
        self.led_since.is_some()
    }

    /// Returns whether this handover is still in progress, and so counts against the process's
    /// limit on concurrent handovers.
    ///
    /// It is finished once the store has applied it, and this host has stopped waiting for the
    /// successor's acknowledgement. Retries to destroy the session do not count.
    pub(crate) fn uses_permit(&self) -> bool {
        matches!(self.step, Step::Acknowledgement(_)) || !self.has_released && self.tries == 0
    }

    /// Proceeds to destroy the session if `datagram` is the successor's acknowledgement of the
    /// handover.
    pub(crate) fn handle_datagram(
        &mut self,
        core: &MachineContext,
        now: Timestamp,
        datagram: &Datagram,
    ) {
        if matches!(&self.step, Step::Acknowledgement(notice) if notice.is_answered_by(core, datagram))
        {
            self.step = Step::send(Request::Destroy, now);
        }
    }

    pub(crate) fn next_state(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
    ) -> Option<State> {
        let lease_params = core.params.lease_params;
        if let Step::AddressOff(_) = self.step
            && !core.hooks.hold_lock()
            && (core.vip.is_off() || !lease_params.keeps(Rule::ReleaseAfterVipRemoved))
        {
            self.step = if lease_params.keeps(Rule::SpentSessionNeverLeads) {
                Step::Spend(core.outbox.remember(SessionRecord::Spent {
                    name: self.name.clone(),
                    session: self.session.clone(),
                }))
            } else {
                self.give_away(core, now)
            };
        }
        if let Step::AddressOff(since) = self.step
            && removal_deadline(core, since).is_some_and(|at| at <= now)
        {
            self.is_address_stuck = true;
            self.step = Step::send(Request::Destroy, now);
        }
        if let Step::RollCall = self.step {
            self.step = self.give_away(core, now);
        }
        if matches!(self.step, Step::Stuck) && (core.vip.is_off() || core.departure.is_stopping()) {
            return Some(State::Joining(Joining::new(core, now)));
        }
        if core.departure.is_stopping() && !self.hurried {
            self.hurried = true;
            self.tries = 0;
            if let Step::Store(Request::Destroy, Attempt::Due(due)) = &mut self.step {
                *due = now;
            }
        }
        None
    }

    pub(crate) fn send(&mut self, core: &mut MachineContext, now: Timestamp) {
        if self.sends_heartbeats(core, now) {
            core.beat(now, &self.session);
        } else {
            // Heartbeats have ended, so clear their end time. If the process was frozen, an overdue
            // heartbeat may still be scheduled before that time. It would never be sent, and its
            // timer would keep firing.
            self.heartbeats_until = None;
        }
        if let Step::Acknowledgement(notice) = &mut self.step
            && !notice.repeat(core, now, &self.session)
        {
            self.step = Step::send(Request::Destroy, now);
        }
        if let Step::Vacate(vacating) = &mut self.step {
            vacating.send(core, now, &self.session);
            vacating.keep_session_alive(core, now, &self.session);
        }
        self.send_request(core, now);
    }

    /// Chooses how to give up the lock:
    ///
    /// - Normally, it is handed to the successor in one transaction, once that host has answered
    ///   the roll call.
    /// - If there is no suitable successor, it is released.
    /// - In a pause, it is handed over only for a switchover or a drain. Otherwise it is released,
    ///   or abandoned if that is the only way to leave this host's name in the store.
    /// - If this host is a new group's first leader and has found the VIP on another machine, the
    ///   lock is reset to `(vacant)`, which marks the group as new again.
    fn give_away(&self, core: &MachineContext, now: Timestamp) -> Step {
        if self.retractions > 0 && core.keeps(Rule::TenureIsRetracted) {
            return Step::send(Request::Retract(None), now);
        }
        let to = self.plan.to.as_deref();
        // A handover makes the successor add the VIP without checking that it is unused. So hand
        // over only if this host has held the VIP itself, and no other program has added a copy of
        // it here. Otherwise release the lock, which makes the next leader probe the VIP first.
        let was_refused = matches!(
            core.departure.reason(),
            Some(StepDownReason::Blocked(
                Blocker::Refused(_) | Blocker::HookFailed(_)
            ))
        );
        let has_held_vip =
            !was_refused && (self.led_since.is_some() || !core.probes_for_old_holder());
        let must_stay = core.current_pause().is_some()
            && !self.plan.requested
            && !core.is_drained()
            && core.keeps(Rule::PausePreventsHandover);
        if must_stay && self.has_led() && has_held_vip && core.only_lock_names_paused_leader() {
            return Step::send(Request::Destroy, now);
        }
        let may_hand_over = has_held_vip && !core.vip.has_foreign_copy() && !must_stay;
        let successor =
            (core.has_candidates() && may_hand_over).then(|| core.successor(&self.session, to));
        match successor.flatten() {
            Some(successor) if core.roll_call.awaits(&successor.session) => Step::RollCall,
            Some(successor) => Step::send(Request::HandOver(successor), now),
            None => Step::send(Request::Release, now),
        }
    }

    pub(crate) fn remembered(
        &mut self,
        core: &MachineContext,
        now: Timestamp,
        op: OpId,
        kept: bool,
    ) {
        if !matches!(self.step, Step::Spend(waiting) if waiting == op) {
            return;
        }
        let must_vacate = core.is_alongside_vip_manager() && !self.plan.has_vacated;
        // Releasing the lock tells the other hosts that they may add the VIP at once. So do not
        // release it soon after the store was restored from a snapshot: a leader that was elected
        // after the snapshot may still have the VIP.
        let may_release = kept && now >= core.history.forgotten_until();
        self.step = match (may_release, must_vacate) {
            (true, true) => Step::Vacate(Vacating::new(now, self.led_since.unwrap_or(now))),
            (true, false) => self.give_away(core, now),
            (false, _) => Step::send(Request::Destroy, now),
        };
    }

    pub(crate) fn address_checked(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        stays_for: Option<Duration>,
        is_seen: bool,
    ) {
        if let Step::Vacate(vacating) = &mut self.step
            && vacating.address_checked(now, stays_for)
        {
            core.vip.set_left_behind(is_seen);
            self.heartbeats_until = Some(now + MANY_TIMEOUT);
            self.step = self.give_away(core, now);
        }
    }
}

/// Returns when to stop waiting for the VIP's removal, which was requested at `since`. Giving up is
/// safe only if nftables drops the VIP's packets meanwhile. Otherwise this returns `None`.
fn removal_deadline(core: &MachineContext, since: Timestamp) -> Option<Timestamp> {
    let is_mute = core.params.lease_params.is_muted_until_gone();
    is_mute.then(|| since + core.queued_timeout(REMOVAL_TIMEOUT))
}
