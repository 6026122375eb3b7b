//! Pure: the heartbeats that a leader sends.

use alloc::vec::Vec;
use core::time::Duration;

use super::cut_off::CUT_OFF_PACE;
use crate::election::machine::times::RECOVERY;
use crate::election::machine::{DeadlineReason, MachineContext};
use crate::election::peer::{Datagram, Message};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

/// The longest time from one heartbeat of a group to its next, while the process's UDP socket repeats it in
/// between. A group with a long lock-delay sends one for each confirm, and another if that is late.
pub const LONGEST_SPARSE_BEAT: Duration = Duration::from_millis(3400);

/// How many heartbeats a leader in a large process sends in a lock-delay while it needs the answers of its voters,
/// which it takes note of with each of them.
const BEATS_ON_VOTERS: u32 = 15;

impl MachineContext {
    /// Records whether this leader needs the answers of its voters from now on. Only a group of a large process has
    /// to know, because all others take note of each answer.
    pub(crate) fn rely_on_voters(&mut self, now: Timestamp, needs_them: bool) {
        if self.params.pacing.own_beat_interval.is_none() {
            return;
        }
        if !core::mem::replace(&mut self.peers.needs_voters, needs_them) && needs_them {
            self.peers.beat_now(now);
        }
    }

    /// Sends a heartbeat to all other hosts if one is due.
    pub(crate) fn beat(&mut self, now: Timestamp, own: &SessionId) {
        self.peers.hearing = None;
        self.peers.due = None;
        let Some(interval) = self.peer_interval() else {
            return;
        };
        if now < self.peers.beat_at {
            return;
        }
        // In a large process, the process's UDP socket repeats this heartbeat in between.
        let patience = self.tenure_terms().patience(interval);
        let question = match self.params.options.machine {
            Some(_) => now.sequence(),
            None => 0,
        };
        let message = Message::Heartbeat { patience, question };
        self.say_to_all(now, own, own, message);
        let lock_delay = self.params.terms.lock_delay();
        let pause = match (
            self.params.pacing.own_beat_interval,
            self.peers.needs_voters,
        ) {
            (None, _) => Duration::ZERO,
            (Some(usual), false) => usual.max((lock_delay / 3).min(LONGEST_SPARSE_BEAT)),
            (Some(usual), true) => usual.min(lock_delay / BEATS_ON_VOTERS),
        };
        self.peers.beat_at = now + interval.max(pause);
        self.peers.led_as = Some(own.clone());
        self.backing.asked_at = Some(now);
        if self.gives_way() && question != 0 {
            self.say_giving_way(now);
        }
    }

    /// Sends a heartbeat that asks for no vouch. Returns the time until the next one.
    pub(crate) fn beat_without_question(&mut self, now: Timestamp, own: &SessionId) -> Duration {
        let interval = self.peer_interval().unwrap_or(CUT_OFF_PACE);
        let (patience, question) = (self.tenure_terms().patience(interval), 0);
        self.say_to_all(now, own, own, Message::Heartbeat { patience, question });
        interval
    }

    /// Handles that voters vouch for this host although it does not lead. They take the heartbeats of the other groups
    /// of its last session for this one's. It first has time to lead again, as after a lease that has run out.
    pub(crate) fn decline_vouching(&mut self, now: Timestamp) {
        if self.params.pacing.shares_heartbeats && now >= self.peers.beat_at + RECOVERY {
            self.say_giving_way(now);
        }
    }

    /// Tells the voters not to vouch for this host if another one can lead. The groups of a large process do not share
    /// this datagram, so they send it more rarely.
    fn say_giving_way(&mut self, now: Timestamp) {
        let Some(own) = self
            .peers
            .led_as
            .clone()
            .filter(|_| now >= self.peers.give_way_at)
        else {
            return;
        };
        let pause = self
            .params
            .pacing
            .own_beat_interval
            .or(self.peer_interval());
        self.peers.give_way_at = now + pause.unwrap_or_default();
        let group = self.params.group;
        self.say_to_all(now, &own, &own, Message::GivingWay { group });
    }

    pub(crate) fn beat_deadline(&self) -> Option<(Timestamp, DeadlineReason)> {
        self.peer_interval()
            .map(|_| (self.peers.beat_at, DeadlineReason::Heartbeat))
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
            let datagram = Datagram {
                from: own.clone(),
                leader: leader.clone(),
                sequence: now.sequence(),
                message,
            };
            self.outbox.send(contact, datagram);
        }
    }
}
