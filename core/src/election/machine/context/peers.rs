//! Pure: sends this host's heartbeats, passes received datagrams to the components, and deposes a
//! leader whose heartbeats have stopped.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::MachineContext;

use crate::election::candidate::{Candidate, Contact};
use crate::election::machine::heartbeats::connectivity::CUT_OFF_INTERVAL;

use crate::election::machine::heartbeats::monitor::{HeartbeatMonitor, Verdict};
use crate::election::machine::times::RECOVERY;
use crate::election::machine::{Action, DeadlineReason};
use crate::election::peer::{Datagram, Message};
use crate::election::session::SessionId;
use crate::election::status::{Feature, Holder};
use crate::election::time::Timestamp;

impl MachineContext {
    /// Sends a heartbeat that only shows that this host is alive. Unlike a normal one, it does not
    /// ask the peers to promise not to take the lock. Returns the time until the next heartbeat.
    pub(crate) fn beat_without_vouch_request(
        &mut self,
        now: Timestamp,
        own: &SessionId,
    ) -> Duration {
        let interval = self
            .params
            .options
            .peer_interval
            .unwrap_or(CUT_OFF_INTERVAL);
        if self.is_deaf(now) {
            self.send_to_all(now, own, own, Message::LeaderQuery);
            return interval;
        }
        let (heartbeat_timeout, vouch_request_id) =
            (self.tenure_params().heartbeat_timeout(interval), 0);
        self.send_to_all(
            now,
            own,
            own,
            Message::Heartbeat {
                heartbeat_timeout,
                vouch_request: vouch_request_id,
            },
        );
        interval
    }

    /// Sends a message about `leader` to the other hosts of the group. `Message::LeaderQuery` goes
    /// only to candidates and witnesses.
    pub(crate) fn send_to_all(
        &mut self,
        now: Timestamp,
        own: &SessionId,
        leader: &SessionId,
        message: Message,
    ) {
        let audience = self.group.datagram_receivers(now, own);
        // Skip the leader, and any entry that this host's previous session has left behind.
        let mut contacts: Vec<_> = audience
            .filter(|candidate| {
                candidate.session != *leader && candidate.value != self.params.value
            })
            .filter_map(|candidate| candidate.contact)
            .collect();
        if message != Message::LeaderQuery {
            // Also send to the hosts that cannot lead at present, and to peers that may still
            // extend our lease although their entry in the store has disappeared.
            let members = self.group.members().iter();
            let members = members.filter(|member| member.value != self.params.value);
            for contact in members
                .map(|member| member.contact)
                .chain(self.voter_support.contacts())
            {
                if !contacts.contains(&contact) {
                    contacts.push(contact);
                }
            }
        }
        for contact in contacts {
            let datagram = Datagram::new(now, own, leader, message);
            self.outbox.send(contact, datagram);
        }
    }

    /// Sends a heartbeat to all other hosts if one is due. A leader does so even if it has lost the
    /// permission to read the candidate entries, because the standbys would end the session of a
    /// leader whose heartbeats stop. A deaf leader sends a query instead.
    pub(crate) fn beat(&mut self, now: Timestamp, own: &SessionId) {
        self.listener.stop();
        let Some(interval) = self.heartbeats.poll(now, own, &self.params) else {
            return;
        };
        if self.is_deaf(now) {
            return self.send_to_all(now, own, own, Message::LeaderQuery);
        }
        let heartbeat_timeout = self.tenure_params().heartbeat_timeout(interval);
        let vouch_request_id = self.params.options.machine.map_or(0, |_| now.sequence());
        self.send_to_all(
            now,
            own,
            own,
            Message::Heartbeat {
                heartbeat_timeout,
                vouch_request: vouch_request_id,
            },
        );
        self.voter_support.record_heartbeat(now);
        if self.should_step_down() && vouch_request_id != 0 {
            self.announce_step_down(now);
        }
    }

    /// Returns whether this leader has stopped receiving, and sends queries instead of heartbeats.
    /// Peers answer a query only if its sender has a session and a candidate entry.
    pub(crate) fn is_deaf(&self, now: Timestamp) -> bool {
        let is_own = |entry: &Candidate| entry.value == self.params.value;
        self.voter_support.is_deaf(now, &self.params)
            && self.sessionless.is_none()
            && self.group.held_entries().any(is_own)
    }

    pub(crate) fn beat_deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        self.params.options.peer_interval?;
        Some((self.heartbeats.due_at(), DeadlineReason::Heartbeat))
    }

    /// Tells the peers that this host no longer leads this group, so that they stop extending its
    /// lease.
    ///
    /// Peers normally notice that because the heartbeats stop. But if several groups share their
    /// heartbeats, those continue for the other groups, so an explicit message is needed.
    ///
    /// The message is sent only after a grace period (`RECOVERY`). A leader whose lease has expired
    /// may still hold the lock, and can resume leading within that time.
    pub(crate) fn decline_vouching(&mut self, now: Timestamp) {
        if self.params.pacing.shares_heartbeats && now >= self.heartbeats.due_at() + RECOVERY {
            self.announce_step_down(now);
        }
    }

    /// Tells the peers that this leader wants to step down. If another host can lead, the peers
    /// then stop extending this leader's lease. That lets the VIP move even if this leader cannot
    /// reach the store to hand over.
    fn announce_step_down(&mut self, now: Timestamp) {
        if let Some(own) = self.heartbeats.poll_step_down(now, &self.params) {
            let group = self.params.group;
            self.send_to_all(now, &own, &own, Message::SteppingDown { group });
        }
    }

    /// Monitors the heartbeats of `holder`, the leader that this standby sees in the lock. If they
    /// stop, asks the other candidates and then deposes the leader. `is_known` is `false` while the
    /// standby is still reading who holds the lock.
    pub(crate) fn listen(
        &mut self,
        now: Timestamp,
        own: &SessionId,
        is_known: bool,
        holder: Option<Holder>,
    ) {
        let interval = self.params.options.peer_interval;
        let Some(interval) = interval.filter(|_| self.has_candidates()) else {
            return self.listener.stop();
        };
        if !is_known {
            return self.listener.pause();
        }
        let Some(leader) = holder.filter(|holder| holder.session != *own) else {
            return self.listener.stop();
        };
        let session = leader.session.clone();
        if self.listener.listens_to() != Some(&session) {
            self.connectivity.meet_leader(now);
            if self.listener.listen_to(now, leader) {
                self.old_holder.hear_leader();
            }
        }
        let is_listed = self.last_list_with_us().is_some();
        let has_entry = self.group.by_session(own).is_some();
        let lease_params = &self.params.lease_params;
        match self
            .listener
            .evaluate(now, interval, is_listed, has_entry, lease_params)
        {
            Verdict::Wait(_) => {}
            Verdict::Query { first } => {
                if first {
                    let monitor = self.listener.monitor();
                    let leader = monitor.and_then(HeartbeatMonitor::leader_host);
                    // Wait only briefly for replies to the probe. They must be in before the
                    // heartbeat timeout expires, when this standby decides whether the leader is
                    // dead.
                    let within = interval * 3 / 2;
                    self.outbox.push(Action::ProbeNeighbours { leader, within });
                }
                self.send_to_all(now, own, &session, Message::LeaderQuery);
            }
            Verdict::TimedOut {
                queried_at: asked_at,
                ..
            } => {
                if self.may_depose() && self.listener.is_ready_to_depose(now, asked_at) {
                    self.listener.depose(now, &mut self.outbox);
                }
            }
        }
        self.listener.schedule(now, interval, self.may_depose());
    }

    fn may_depose(&self) -> bool {
        let is_for_voters = |leader| self.history.is_for_voters_to_take(leader, &self.group);
        !self.listener.is_deposing()
            && self.stands()
            && !self.is_barred_by_pause()
            && self.problems.allows(Feature::PeerWatch)
            && !self.listener.listens_to().is_some_and(is_for_voters)
    }

    /// Handles a datagram from another host. Ignores a datagram that is outdated, or does not apply
    /// to the current state.
    pub(crate) fn handle_datagram(
        &mut self,
        now: Timestamp,
        came: (Timestamp, SocketAddr),
        own: Option<&SessionId>,
        received: Datagram,
    ) {
        let Some(interval) = self.params.options.peer_interval else {
            return;
        };
        let is_about_us = own == Some(&received.leader);
        match received.message {
            Message::SteppingDown { .. } if is_about_us => {
                self.connectivity
                    .record_request_for_lock(now, received.from);
            }
            // `Machine::step` has already handled these messages.
            Message::HandedOver { .. } | Message::SteppingDown { .. } => {}
            Message::Heartbeat { .. } => {
                self.old_holder.meet(came.1.ip());
                if self.listener.last_followed() == Some(&received.leader) {
                    self.old_holder.hear_leader();
                }
                // A heartbeat shows that this host can receive, but not that it can send. So
                // consider this host connected only if the leader's VIP also answers its probes.
                if self.listener.record_heartbeat(came, received)
                    && self.reachability.address_answers(self.listener.leader()) == Some(true)
                {
                    self.connectivity.record_connected();
                }
            }
            Message::ProbeReport { group, silence } => {
                // A standby that is configured with different VIPs has not probed ours, so ignore
                // what it says about their reachability.
                let requester = self.group.by_session(&received.from);
                let differs =
                    requester.is_some_and(|requester| self.params.has_other_addresses(requester));
                if is_about_us && group == self.params.group && !differs {
                    self.reachability.record_report(now, received, silence);
                }
            }
            Message::VipLost { group } => {
                if is_about_us && group == self.params.group {
                    self.reachability.record_loss(&received);
                }
            }
            Message::LeaderQuery => {
                if is_about_us {
                    self.connectivity.record_doubt();
                }
                if let Some(own) = own
                    && let Some((contact, reply)) =
                        self.listener.reply(now, came.1, own, received, &self.group)
                {
                    self.outbox.send(contact, reply);
                }
            }
            Message::LeaderHeard { query, .. } if is_about_us => {
                let sent_at = Timestamp::from_sequence(query);
                self.roll_call
                    .record_answer((&received.from, came.1), sent_at);
                self.voter_support.record_query_answer(now);
            }
            Message::LeaderHeard { query, ago } => {
                if let Some(monitor) = self.listener.monitor_of(&received.leader) {
                    monitor.answered(now, query, ago, interval);
                }
            }
        }
    }

    /// Records that this host now receives datagrams at another UDP address. Until the leader
    /// learns of that, its heartbeats go to the old address, so their absence is ignored.
    pub(crate) fn moved(&mut self, now: Timestamp, contact: Option<Contact>) {
        self.identity.set_contact(contact);
        if contact.is_some() && self.params.options.machine.is_some() {
            // A clone of this machine may have used the new UDP address until now, and may have
            // promised the leader not to take the lock. The leader cannot tell the clone from this
            // host, so this host must keep that promise too.
            self.vouching.promise(now);
            self.review_group();
        }
        self.listener.require_new_heartbeat(now);
    }

    /// Returns whether `received` is a valid notification that the leader has handed the lock to
    /// our session `own`.
    ///
    /// Normally, the sender must be the leader that this host is monitoring. This stops replays:
    /// once the next leader is known, the old leader's session is never monitored again.
    ///
    /// In a process with many groups, any candidate is accepted as the sender, because this host
    /// may learn of a new leader seconds late.
    pub(crate) fn accept_handover_notification(
        &mut self,
        own: Option<&SessionId>,
        received: &Datagram,
    ) -> bool {
        if !own.is_some_and(|own| self.is_handover_notification(received, own)) {
            return false;
        }
        let sender = self.group.by_session(&received.from);
        let sender = sender.filter(|_| self.params.pacing.waits_for_acknowledgement);
        if let Some(contact) = sender.and_then(|sender| sender.contact) {
            self.heartbeats.owe_acknowledgement(contact);
        }
        sender.is_some() || self.listener.listens_to() == Some(&received.from)
    }

    /// Acknowledges a handover once this host leads and holds the VIP, if the previous leader is
    /// waiting for that.
    pub(crate) fn acknowledge_handover(&mut self, now: Timestamp, own: &SessionId) {
        let has_address = self.vip.desired().is_none() || self.vip.is_held();
        if has_address && let Some(contact) = self.heartbeats.take_acknowledgement() {
            let group = self.params.group;
            let acknowledgement = Datagram::new(now, own, own, Message::HandedOver { group });
            self.outbox.send(contact, acknowledgement);
        }
    }

    pub(crate) fn is_handover_notification(&self, received: &Datagram, to: &SessionId) -> bool {
        let group = self.params.group;
        received.message == Message::HandedOver { group } && received.leader == *to
    }
}
