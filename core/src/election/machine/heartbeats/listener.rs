//! Pure: a standby monitors the leader's heartbeats, and deposes the leader (ends its session) if
//! they stop.
//!
//! Invariant: a false alarm costs a failover but never causes a split brain, because standbys wait
//! out the lease however a session ends. For clients, a false alarm is as bad as a crash. So a host
//! ends the leader's session only if all of these conditions hold:
//!
//! - This host has had a heartbeat from the leader in the current tenure. If heartbeats have never
//!   arrived, their absence proves nothing.
//! - Several heartbeats in a row are missing, for as long as a supervisor may need to restart the
//!   leader's daemon. They have also been missing for so long that the leader's kernel will have
//!   removed the VIP when the lock-delay ends
//!   ([`LeaseParams::heartbeat_timeout`](crate::election::lease::LeaseParams)).
//! - The voter list does not permit a fast takeover. If it does, the voters take the lock instead,
//!   and ending the session would restart their wait.
//! - This process was running for the whole time.
//! - No other candidate replies that it hears the leader. If no candidate replies at all, a probe
//!   must show that this host is not the one that is cut off ([`HeartbeatMonitor`]).
//! - A consistent read has shown the leader as the lock's holder since the heartbeats stopped. A
//!   host that is cut off from the store is cut off from the leader too, and its request would be
//!   applied only after the network has recovered.
//!
//! A host that has ended a session, or has lost the lock itself, ends no other session for a while.
//! Otherwise a flapping link would move the VIP back and forth.
//!
//! A leader that finds itself cut off is replaced without these conditions: see
//! [`connectivity`](super::connectivity).

use alloc::collections::BTreeMap;
use alloc::string::String;
use core::net::SocketAddr;
use core::time::Duration;

use super::monitor::{HeartbeatMonitor, Verdict};
use crate::election::call::{Answer, Call, Failure, FailureKind, OpId, Pending};
use crate::election::candidate::Contact;
use crate::election::lease::LeaseParams;
use crate::election::machine::outbox::Outbox;
use crate::election::machine::store_state::group::Group;
use crate::election::machine::{DeadlineReason, Params};
use crate::election::peer::{Datagram, Message, Neighbours};
use crate::election::rules::Rule;
use crate::election::session::SessionId;
use crate::election::status::Holder;
use crate::election::time::Timestamp;

/// For how long this host deposes no leader after it has deposed one, or has lost the lock itself.
const HOLD_OFF: Duration = Duration::from_secs(10);

/// The pause between two attempts to end the leader's session, and the timeout of one attempt.
///
/// These times are short so that a hanging request is retried soon. The failed host may also have
/// run Consul's Raft leader. Consul then elects a new one quickly, but leaves earlier requests
/// hanging for much longer.
const DEPOSE_PAUSE: Duration = Duration::from_millis(250);
const DEPOSE_TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Debug, Default)]
pub(crate) struct LeaderListener {
    heartbeat_monitor: Option<HeartbeatMonitor>,
    /// The session of the last leader that this host has followed.
    followed: Option<SessionId>,
    /// Whether the last heartbeat did not ask for a promise not to take the lock. A leader that
    /// normally asks for one stops asking when its lease has expired.
    had_no_vouch_request: bool,
    /// When the process's shared UDP socket last answered a heartbeat for this group. The socket
    /// can send such replies by itself, without running the state machine.
    answered_by_socket_at: Option<Timestamp>,
    /// Whether the last leader's heartbeats stopped while other machines were reachable, and have
    /// not resumed. Stays `false` if this host was cut off itself, because the missing heartbeats
    /// then say nothing about the leader.
    misses_heartbeats: bool,
    /// The last heartbeat that arrived before the store showed its sender as the leader. It is
    /// saved for when the store does, because the sender may die before its next heartbeat.
    early: Option<((Timestamp, SocketAddr), Datagram)>,
    /// When the missing heartbeats must be evaluated next. A much later call means that this
    /// process was paused, and could not have received heartbeats.
    due: Option<Timestamp>,
    not_before: Timestamp,
    /// The send time of the last consistent read that showed another host as the leader.
    confirmed_at: Timestamp,
    /// Whether a consistent read of the lock is needed.
    needs_read: bool,
    /// Whether a consistent read has failed since the last one that showed a leader.
    lost_store: bool,
    /// Other candidates ask this host whether it still hears the leader. This is the sequence
    /// number of the newest such query from each, to detect replays.
    queries: BTreeMap<SessionId, u64>,
    deposing: Option<(Pending, Holder, Duration)>,
}

impl LeaderListener {
    /// Returns whether a consistent read of the lock is needed, and clears that flag.
    pub(crate) fn wants_confirmation(&mut self) -> bool {
        core::mem::take(&mut self.needs_read)
    }

    /// Records that a consistent read, sent at `sent_at`, has shown another host as the leader.
    pub(crate) fn confirmed(&mut self, sent_at: Timestamp) {
        self.confirmed_at = sent_at;
        // If the store has only just become reachable again, the same outage may have blocked the
        // leader's heartbeats. So ask the other candidates again whether they hear the leader,
        // before declaring it dead.
        if core::mem::take(&mut self.lost_store)
            && let Some(heartbeat_monitor) = &mut self.heartbeat_monitor
        {
            heartbeat_monitor.forget_answers();
        }
    }

    /// Records that a consistent read of the lock has failed.
    pub(crate) fn not_confirmed(&mut self) {
        self.lost_store = true;
    }

    /// Records that the leader has written to its lock, which shows that it is alive.
    pub(crate) fn saw_write(&mut self, now: Timestamp) {
        if let Some(heartbeat_monitor) = &mut self.heartbeat_monitor {
            heartbeat_monitor.saw_write(now);
        }
    }

    /// Returns when the current leader's last heartbeat arrived.
    pub(crate) fn last_heartbeat_at(&self) -> Option<Timestamp> {
        self.heartbeat_monitor.as_ref()?.last_heartbeat_at()
    }

    /// Prevents this host from deposing any leader for the next `HOLD_OFF`.
    pub(crate) fn hold_off(&mut self, now: Timestamp) {
        self.not_before = now + HOLD_OFF;
    }

    /// Tracks the leader while this host has no session. The host still replies to heartbeats, but
    /// ignores missing ones.
    pub(crate) fn follow(&mut self, leader: Option<Holder>) {
        self.stop();
        if let Some(leader) = leader {
            self.followed = Some(leader.session);
        }
    }

    /// Returns the leader's name if no heartbeat has arrived from it for `time`. Returns `None` if
    /// the leader has published no UDP address.
    pub(crate) fn unheard_leader(
        &self,
        now: Timestamp,
        time: Duration,
        group: &Group,
    ) -> Option<String> {
        let heartbeat_monitor = self.heartbeat_monitor.as_ref()?;
        group
            .by_session(&heartbeat_monitor.leader().session)?
            .contact?;
        // An old last heartbeat is not enough evidence, because the process's shared UDP socket can
        // answer heartbeats without passing them on. So also check that the monitor has actually
        // noticed heartbeats missing.
        (heartbeat_monitor.is_missed() && heartbeat_monitor.silence(now) >= time)
            .then(|| heartbeat_monitor.leader().value.clone())
    }

    /// Returns whether the leader is using a shorter lease than usual, or `None` if no heartbeat
    /// has arrived.
    ///
    /// Heartbeats do not state the lease, but they do state the heartbeat timeout, which the leader
    /// derives from its lease. A timeout below this host's default therefore indicates a short
    /// lease.
    pub(crate) fn leader_has_short_lease(&self, params: &Params) -> Option<bool> {
        let announced = self.heartbeat_monitor.as_ref()?.heartbeat_timeout()?;
        Some(
            announced
                < params
                    .lease_params
                    .heartbeat_timeout(params.options.peer_interval?),
        )
    }

    pub(crate) fn listens_to(&self) -> Option<&SessionId> {
        let heartbeat_monitor = self.heartbeat_monitor.as_ref();
        heartbeat_monitor.map(|heartbeat_monitor| &heartbeat_monitor.leader().session)
    }

    /// Returns the session of the last leader that this host has followed. That leader may still
    /// lead after its session has ended, if its voters extend its lease.
    pub(crate) const fn last_followed(&self) -> Option<&SessionId> {
        self.followed.as_ref()
    }

    /// Asks the store to end the leader's session.
    pub(crate) fn depose(&mut self, now: Timestamp, outbox: &mut Outbox) {
        let Some(heartbeat_monitor) = &self.heartbeat_monitor else {
            return;
        };
        let (leader, silence) = (
            heartbeat_monitor.leader().clone(),
            heartbeat_monitor.silence(now),
        );
        self.misses_heartbeats |= heartbeat_monitor.is_missed();
        let call = Call::Depose(leader.session.clone());
        let pending = outbox.call(now, DEPOSE_TIMEOUT, call);
        self.deposing = Some((pending, leader, silence));
    }

    /// Records that the process was running and receiving datagrams until `now`.
    ///
    /// If the state machine is not called for a long time, it normally assumes that the process was
    /// frozen, and restarts the heartbeat timeout. This call prevents that restart.
    pub(crate) fn was_running(&mut self, now: Timestamp) {
        self.due = self.due.map(|due| due.max(now));
    }

    /// Stops monitoring heartbeats, because no other host leads.
    pub(crate) fn stop(&mut self) {
        (self.heartbeat_monitor, self.due) = (None, None);
    }

    /// Suspends the evaluation of missing heartbeats while it is unknown who leads.
    pub(crate) const fn pause(&mut self) {
        self.due = None;
    }

    /// Starts monitoring a new leader. Returns whether a heartbeat from that leader has already
    /// arrived.
    pub(crate) fn listen_to(&mut self, now: Timestamp, leader: Holder) -> bool {
        self.followed = Some(leader.session.clone());
        let heartbeat_monitor = self
            .heartbeat_monitor
            .insert(HeartbeatMonitor::new(leader, now));
        if let Some((came, announced)) = self.early.take()
            && announced.leader == heartbeat_monitor.leader().session
            && let Message::Heartbeat {
                heartbeat_timeout, ..
            } = announced.message
        {
            heartbeat_monitor.heartbeat(came, announced.sequence, heartbeat_timeout);
        }
        heartbeat_monitor.last_heartbeat_at().is_some()
    }

    /// Decides what to do about missing heartbeats. After [`Verdict::Query`], the caller must ask
    /// the other candidates whether they hear the leader.
    ///
    /// `is_listed` means that the leader has listed this host as one of its voters. `has_entry`
    /// means that this host is registered in the store as a candidate.
    pub(crate) fn evaluate(
        &mut self,
        now: Timestamp,
        interval: Duration,
        is_listed: bool,
        has_entry: bool,
        lease_params: &LeaseParams,
    ) -> Verdict {
        let Some(heartbeat_monitor) = &mut self.heartbeat_monitor else {
            return Verdict::Wait(None);
        };
        heartbeat_monitor.saw_list(is_listed);
        if self.due.is_some_and(|due| now > due + interval) {
            heartbeat_monitor.restart(now);
        }
        // Without a candidate entry, this host may be unknown to the leader and get no heartbeats.
        if !has_entry {
            heartbeat_monitor.require_new_heartbeat(now);
        }
        let verdict = heartbeat_monitor.verdict(now, interval);
        match verdict {
            Verdict::Wait(_) => {}
            Verdict::Query { first } => {
                heartbeat_monitor.record_query(now, now.sequence(), first);
                self.needs_read |= first;
            }
            Verdict::TimedOut { alone: true, .. }
                if lease_params.keeps(Rule::CutOffHostNeverDeposes) =>
            {
                heartbeat_monitor.restart(now);
                return Verdict::Wait(None);
            }
            Verdict::TimedOut { .. } => self.misses_heartbeats = true,
        }
        verdict
    }

    /// Returns whether this standby may now end the session of a leader whose heartbeats have
    /// stopped. Two conditions must hold:
    ///
    /// - This host is not pausing after an earlier attempt, or after losing the lock itself.
    /// - A consistent read, sent at or after `requested_at`, has shown that the leader still holds
    ///   the lock. `requested_at` is when the other candidates were asked about the leader.
    ///
    /// If only the read is missing, this function requests it.
    pub(crate) fn is_ready_to_depose(&mut self, now: Timestamp, requested_at: Timestamp) -> bool {
        if now >= self.not_before && !self.is_confirmed_since(requested_at) {
            (self.needs_read, self.not_before) = (true, now + DEPOSE_PAUSE);
        }
        now >= self.not_before
    }

    pub(crate) fn is_confirmed_since(&self, then: Timestamp) -> bool {
        self.confirmed_at >= then
    }

    pub(crate) const fn request_confirmation(&mut self) {
        self.needs_read = true;
    }

    pub(crate) const fn is_deposing(&self) -> bool {
        self.deposing.is_some()
    }

    /// Handles the store's response to this host's request to end the leader's session. Returns:
    ///
    /// - `None` if `op` is a different request.
    /// - `Some(None)` if the request has failed.
    /// - `Some(Some((leader, time)))` if the session is gone. `time` is how long the leader's
    ///   heartbeats had been missing.
    pub(crate) fn completed(
        &mut self,
        now: Timestamp,
        op: OpId,
        result: &Result<Answer, Failure>,
    ) -> Option<Option<(Holder, Duration)>> {
        let (_, leader, silence) = self.deposing.take_if(|(pending, ..)| pending.op == op)?;
        let is_gone = !matches!(result, Err(failure) if failure.kind != FailureKind::SessionGone);
        match is_gone {
            true => self.hold_off(now),
            false => self.not_before = self.not_before.max(now + DEPOSE_PAUSE),
        }
        Some(is_gone.then_some((leader, silence)))
    }

    /// Sets the timer for the next check of whether the leader's heartbeats have stopped.
    pub(crate) fn schedule(&mut self, now: Timestamp, interval: Duration, may_depose: bool) {
        let verdict = self
            .monitor()
            .map(|heartbeat_monitor| heartbeat_monitor.verdict(now, interval));
        self.due = verdict.and_then(|verdict| match verdict {
            Verdict::Wait(at) => at,
            Verdict::Query { .. } => Some(now),
            Verdict::TimedOut { .. } => may_depose.then(|| self.not_before.max(now)),
        });
    }

    pub(crate) fn deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        self.due.map(|at| (at, DeadlineReason::Silence))
    }

    /// Records that a heartbeat, which arrived at `at`, has already been answered. The reply was
    /// sent by the UDP socket that the process's groups share, instead of by this state machine.
    pub(crate) const fn record_delegated_vouch(&mut self, at: Timestamp) {
        self.answered_by_socket_at = Some(at);
    }

    /// Records a heartbeat. Returns whether it comes from the leader that this host is monitoring.
    pub(crate) fn record_heartbeat(
        &mut self,
        came: (Timestamp, SocketAddr),
        announced: Datagram,
    ) -> bool {
        let Message::Heartbeat {
            heartbeat_timeout,
            vouch_request: query_id,
        } = announced.message
        else {
            return false;
        };
        // A leader sends a request ID of zero if it does not ask this host to extend its lease. But
        // the process's shared UDP socket also zeroes the ID after it has answered a heartbeat
        // itself. So trust a zero only in a heartbeat that is newer than the socket's last answer.
        self.had_no_vouch_request = query_id == 0 && Some(came.0) > self.answered_by_socket_at;
        self.misses_heartbeats = false;
        if announced.from != announced.leader {
            return false;
        }
        let Some(heartbeat_monitor) = self.monitor_of(&announced.leader) else {
            self.early = Some((came, announced));
            return false;
        };
        heartbeat_monitor.heartbeat(came, announced.sequence, heartbeat_timeout);
        true
    }

    /// Returns the reply to a candidate that asks whether this host hears the leader.
    pub(crate) fn reply(
        &mut self,
        now: Timestamp,
        from: SocketAddr,
        own: &SessionId,
        announced: Datagram,
        group: &Group,
    ) -> Option<(Contact, Datagram)> {
        let last_heartbeat_at = self.monitor_of(&announced.leader)?.last_heartbeat_at()?;
        let is_new = self.queries.get(&announced.from) < Some(&announced.sequence);
        let mut contact = group
            .by_session(&announced.from)?
            .contact
            .filter(|_| is_new)?;
        // Reply to the datagram's source, because the sender's candidate entry may still have an
        // older address.
        contact.address = from;
        self.queries
            .retain(|session, _| group.by_session(session).is_some());
        self.queries.insert(announced.from, announced.sequence);
        let (query_id, ago) = (announced.sequence, now.since(last_heartbeat_at));
        let reply = Datagram::new(
            now,
            own,
            &announced.leader,
            Message::LeaderHeard {
                query: query_id,
                ago,
            },
        );
        Some((contact, reply))
    }

    /// Records which machines answer on the network of the VIP.
    pub(crate) fn record_neighbours(&mut self, now: Timestamp, neighbours: Neighbours) {
        match (neighbours, &mut self.heartbeat_monitor) {
            (Neighbours::Others(at), Some(heartbeat_monitor)) => {
                heartbeat_monitor.connected(at.min(now))
            }
            (Neighbours::LeaderHost, Some(heartbeat_monitor)) => heartbeat_monitor.host_answered(),
            (Neighbours::NoReplies | Neighbours::Alone, _) | (_, None) => {}
        }
    }

    /// Ignores missing heartbeats until a new one has arrived from the leader.
    pub(crate) fn require_new_heartbeat(&mut self, now: Timestamp) {
        if let Some(heartbeat_monitor) = &mut self.heartbeat_monitor {
            heartbeat_monitor.require_new_heartbeat(now);
        }
    }

    pub(crate) const fn monitor(&self) -> Option<&HeartbeatMonitor> {
        self.heartbeat_monitor.as_ref()
    }

    pub(crate) fn leader(&self) -> Option<&Holder> {
        self.monitor().map(HeartbeatMonitor::leader)
    }

    pub(crate) fn receives_heartbeats(&self) -> bool {
        self.monitor()
            .is_some_and(|heartbeat_monitor| !heartbeat_monitor.is_missed())
    }

    pub(crate) const fn had_no_vouch_request(&self) -> bool {
        self.had_no_vouch_request
    }

    pub(crate) const fn misses_heartbeats(&self) -> bool {
        self.misses_heartbeats
    }

    pub(crate) const fn has_lost_store(&self) -> bool {
        self.lost_store
    }

    /// Returns the heartbeat monitor, if `leader` is the leader that this host is monitoring.
    pub(crate) fn monitor_of(&mut self, leader: &SessionId) -> Option<&mut HeartbeatMonitor> {
        self.heartbeat_monitor
            .as_mut()
            .filter(|heartbeat_monitor| heartbeat_monitor.leader().session == *leader)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    fn heartbeat_monitor(interval: Duration) -> LeaderListener {
        let (mut listener, session) = (LeaderListener::default(), SessionId::new("theirs"));
        let message = Message::Heartbeat {
            heartbeat_timeout: interval * 6,
            vouch_request: 1,
        };
        let announced = Datagram {
            from: session.clone(),
            leader: session.clone(),
            sequence: 1,
            message,
        };
        listener.record_heartbeat((at(0), contact(2).address), announced);
        assert!(listener.listen_to(
            at(0),
            Holder {
                session,
                value: "web2".into()
            }
        ));
        listener.schedule(at(0), interval, true);
        listener
    }

    #[test]
    fn process_pause_restarts_heartbeat_timeout() {
        let interval = Duration::from_millis(50);
        let after = |millis| {
            heartbeat_monitor(interval).evaluate(
                at(millis),
                interval,
                false,
                true,
                &default_lease_params(),
            )
        };
        assert_eq!(after(200), Verdict::Query { first: true });
        assert_eq!(after(5000), Verdict::Wait(Some(at(5200))));
    }

    #[test]
    fn standby_reads_lock_consistently_before_deposing_silent_leader() {
        let mut listener = heartbeat_monitor(Duration::from_millis(50));
        assert!(!listener.is_ready_to_depose(at(300), at(200)) && listener.wants_confirmation());
        listener.confirmed(at(300));
        assert!(listener.is_ready_to_depose(at(550), at(200)));
        listener.hold_off(at(550));
        assert!(!listener.is_ready_to_depose(at(10_000), at(200)));
    }
}
