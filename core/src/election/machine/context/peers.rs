//! Pure: sends this host's heartbeats, passes received datagrams to the components, and deposes a
//! leader that has gone silent.

use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use super::MachineContext;

use crate::election::candidate::Contact;
use crate::election::machine::heartbeats::connectivity::CUT_OFF_PACE;

use crate::election::machine::heartbeats::monitor::{HeartbeatMonitor, Verdict};
use crate::election::machine::times::RECOVERY;
use crate::election::machine::{Action, DeadlineReason};
use crate::election::peer::{Datagram, Message};
use crate::election::session::SessionId;
use crate::election::status::{Feature, Holder};
use crate::election::time::Timestamp;

impl MachineContext {
    /// Sends a heartbeat that asks for no vouch. Returns the time until the next one.
    pub(crate) fn beat_without_question(&mut self, now: Timestamp, own: &SessionId) -> Duration {
        let interval = self.params.options.peer_interval.unwrap_or(CUT_OFF_PACE);
        let (patience, question) = (self.tenure_terms().patience(interval), 0);
        self.say_to_all(now, own, own, Message::Heartbeat { patience, question });
        interval
    }

    /// Sends a message about `leader` to all other candidates.
    pub(crate) fn say_to_all(
        &mut self,
        now: Timestamp,
        own: &SessionId,
        leader: &SessionId,
        message: Message,
    ) {
        let audience = self.group.datagram_receivers(now, own);
        // An entry of this host's last session is not another host.
        let mut contacts: Vec<_> = audience
            .filter(|candidate| {
                candidate.session != *leader && candidate.value != self.params.value
            })
            .filter_map(|candidate| candidate.contact)
            .collect();
        if message != Message::Question {
            // A leader speaks to all members, and to voters whose entry has gone.
            let members = self.group.members().iter();
            let members = members.filter(|member| member.value != self.params.value);
            for contact in members
                .map(|member| member.contact)
                .chain(self.backing.contacts())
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

    /// Sends a heartbeat to all other hosts if one is due. A leader does so even if it may no longer
    /// read the candidates, because they would end the session of a leader that falls silent.
    pub(crate) fn beat(&mut self, now: Timestamp, own: &SessionId) {
        self.listener.stop();
        let Some(interval) = self.heartbeats.poll(now, own, &self.params) else {
            return;
        };
        let patience = self.tenure_terms().patience(interval);
        let question = self.params.options.machine.map_or(0, |_| now.sequence());
        self.say_to_all(now, own, own, Message::Heartbeat { patience, question });
        self.backing.record_heartbeat(now);
        if self.gives_way() && question != 0 {
            self.say_giving_way(now);
        }
    }

    pub(crate) fn beat_deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        self.params.options.peer_interval?;
        Some((self.heartbeats.due_at(), DeadlineReason::Heartbeat))
    }

    /// Handles voters that vouch for this host although it does not lead. They take the heartbeats of
    /// the other groups of its last session for this group's. The host first has time to lead again, as
    /// after a lease that has run out.
    pub(crate) fn decline_vouching(&mut self, now: Timestamp) {
        if self.params.pacing.shares_heartbeats && now >= self.heartbeats.due_at() + RECOVERY {
            self.say_giving_way(now);
        }
    }

    /// Tells the voters not to vouch for this host if another one can lead.
    fn say_giving_way(&mut self, now: Timestamp) {
        if let Some(own) = self.heartbeats.poll_giving_way(now, &self.params) {
            let group = self.params.group;
            self.say_to_all(now, &own, &own, Message::GivingWay { group });
        }
    }

    /// Listens to the leader that this standby sees in the key, and acts if that leader is silent.
    /// `is_known` is false while the standby is still finding out who holds the lock.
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
        let terms = &self.params.terms;
        match self
            .listener
            .evaluate(now, interval, is_listed, has_entry, terms)
        {
            Verdict::Wait(_) => {}
            Verdict::Ask { first } => {
                if first {
                    let monitor = self.listener.monitor();
                    let leader = monitor.and_then(HeartbeatMonitor::leader_host);
                    // Replies that come later are of no use.
                    let within = interval * 3 / 2;
                    self.outbox.push(Action::AskNeighbours { leader, within });
                }
                self.say_to_all(now, own, &session, Message::Question);
            }
            Verdict::Silent { asked_at, .. } => {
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
            && self.problems.allows(Feature::PeerWatch)
            && !self.listener.listens_to().is_some_and(is_for_voters)
    }

    /// Handles a datagram from another host. It is ignored if it is old, or does not fit the current
    /// state.
    pub(crate) fn heard(
        &mut self,
        now: Timestamp,
        came: (Timestamp, SocketAddr),
        own: Option<&SessionId>,
        said: Datagram,
    ) {
        let Some(interval) = self.params.options.peer_interval else {
            return;
        };
        let is_about_us = own == Some(&said.leader);
        match said.message {
            // Those that matter have been handled already.
            Message::Given { .. } | Message::GivingWay { .. } => {}
            Message::Heartbeat { .. } => {
                self.old_holder.meet(came.1.ip());
                if self.listener.last_followed() == Some(&said.leader) {
                    self.old_holder.hear_leader();
                }
                // A heartbeat shows only that the port receives. A reply shows that it sends too.
                if self.listener.record_heartbeat(came, said)
                    && self.reachability.address_answers(self.listener.leader()) == Some(true)
                {
                    self.connectivity.record_connected();
                }
            }
            Message::Asked { group, silence } => {
                // A standby with other VIPs has probed those.
                let asker = self.group.by_session(&said.from);
                let differs = asker.is_some_and(|asker| self.params.has_other_addresses(asker));
                if is_about_us && group == self.params.group && !differs {
                    self.reachability.record_told(now, said, silence);
                }
            }
            Message::Question => {
                if is_about_us {
                    self.connectivity.record_doubt();
                }
                if let Some(own) = own
                    && let Some((contact, reply)) =
                        self.listener.reply(now, came.1, own, said, &self.group)
                {
                    self.outbox.send(contact, reply);
                }
            }
            Message::Heard { question, ago } => {
                if let Some(monitor) = self.listener.hearing_of(&said.leader) {
                    monitor.answered(now, question, ago, interval);
                }
            }
        }
    }

    /// Records that this host receives datagrams at another address from now on. Until the leader
    /// knows that, its heartbeats go to the old one.
    pub(crate) fn moved(&mut self, now: Timestamp, contact: Option<Contact>) {
        self.identity.set_contact(contact);
        if contact.is_some() && self.params.options.machine.is_some() {
            // A clone may have had this address until now, and have vouched from it.
            self.vouching.promise(now);
            self.review_group();
        }
        self.listener.require_new_heartbeat(now);
    }

    /// Returns whether the last leader says that it has given the lock to `own`. Its session never leads again,
    /// so the same datagram means nothing once another leader is seen. What a large process knows of its leaders may be
    /// seconds old, so there the notice of any candidate counts.
    pub(crate) fn accept_notice(&mut self, own: Option<&SessionId>, said: &Datagram) -> bool {
        if !own.is_some_and(|own| self.says_given(said, own)) {
            return false;
        }
        let sender = self.group.by_session(&said.from);
        let sender = sender.filter(|_| self.params.pacing.waits_for_receipt);
        if let Some(contact) = sender.and_then(|sender| sender.contact) {
            self.heartbeats.owe_receipt(contact);
        }
        sender.is_some() || self.listener.listens_to() == Some(&said.from)
    }

    /// Tells the last leader that this host leads and has the address, if it waits for that.
    pub(crate) fn send_receipt(&mut self, now: Timestamp, own: &SessionId) {
        let has_address = self.vip.order().is_none() || self.vip.is_held();
        if has_address && let Some(contact) = self.heartbeats.take_receipt() {
            let group = self.params.group;
            let receipt = Datagram::new(now, own, own, Message::Given { group });
            self.outbox.send(contact, receipt);
        }
    }

    pub(crate) fn says_given(&self, said: &Datagram, to: &SessionId) -> bool {
        let group = self.params.group;
        said.message == Message::Given { group } && said.leader == *to
    }
}
