//! Pure: when a leader sends its heartbeats and its other datagrams.
//!
//! Invariant: this component only decides when datagrams are sent. A lost or late one extends no
//! lease.

use core::time::Duration;

use crate::election::candidate::Contact;
use crate::election::machine::Params;
use crate::election::pacing::Pacing;
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

/// The longest time from one heartbeat of a group to its next, while the process's UDP socket repeats it in
/// between. A group with a long lock-delay sends one for each confirm, and another if that is late.
pub const LONGEST_SPARSE_BEAT: Duration = Duration::from_millis(3400);

/// How many heartbeats a leader in a large process sends in a lock-delay while it needs the answers of its voters,
/// which it takes note of with each of them.
const BEATS_ON_VOTERS: u32 = 15;

#[derive(Debug, Default)]
pub(crate) struct HeartbeatSender {
    /// When the next heartbeat is due, if this host leads.
    beat_at: Timestamp,
    /// The session in the last heartbeat.
    led_as: Option<SessionId>,
    /// When to repeat that this leader wants to step down, if it does.
    give_way_at: Timestamp,
    /// Whether this leader needs the replies of its voters now, because the store is late.
    needs_voters: bool,
    /// The previous leader, if it waits to hear that this host leads.
    receipt_to: Option<Contact>,
}

impl HeartbeatSender {
    pub(crate) fn new(now: Timestamp) -> Self {
        Self {
            beat_at: now,
            give_way_at: now,
            ..Self::default()
        }
    }

    pub(crate) const fn due_at(&self) -> Timestamp {
        self.beat_at
    }

    /// Makes a heartbeat due, so that it is sent before anything that follows from the newest
    /// confirmation.
    pub(crate) fn beat_now(&mut self, now: Timestamp) {
        self.beat_at = self.beat_at.min(now);
    }

    /// Records whether this leader needs the replies of its voters from now on. Only a group of a
    /// large process has to know, because all others record each reply.
    pub(crate) fn rely_on_voters(&mut self, now: Timestamp, needs_them: bool, pacing: &Pacing) {
        let is_sparse = pacing.own_beat_interval.is_some();
        if is_sparse && !core::mem::replace(&mut self.needs_voters, needs_them) && needs_them {
            self.beat_now(now);
        }
    }

    /// If a heartbeat is due, schedules the next one and returns the heartbeat interval.
    pub(crate) fn poll(
        &mut self,
        now: Timestamp,
        own: &SessionId,
        params: &Params,
    ) -> Option<Duration> {
        let interval = params
            .options
            .peer_interval
            .filter(|_| now >= self.beat_at)?;
        // In a large process, the process's UDP socket repeats the heartbeat in between.
        let lock_delay = params.terms.lock_delay();
        let pause = match (params.pacing.own_beat_interval, self.needs_voters) {
            (None, _) => Duration::ZERO,
            (Some(usual), false) => usual.max((lock_delay / 3).min(LONGEST_SPARSE_BEAT)),
            (Some(usual), true) => usual.min(lock_delay / BEATS_ON_VOTERS),
        };
        self.beat_at = now + interval.max(pause);
        self.led_as = Some(own.clone());
        Some(interval)
    }

    /// Returns the session in whose name to send [`Message::GivingWay`](crate::election::peer::Message),
    /// if that is due. The groups of a large process do not share it, so they send it more rarely.
    pub(crate) fn poll_giving_way(&mut self, now: Timestamp, params: &Params) -> Option<SessionId> {
        let own = self.led_as.clone().filter(|_| now >= self.give_way_at)?;
        let pause = params
            .pacing
            .own_beat_interval
            .or(params.options.peer_interval);
        self.give_way_at = now + pause.unwrap_or_default();
        Some(own)
    }

    /// Records that the previous leader waits for an acknowledgement of its handover.
    pub(crate) const fn owe_receipt(&mut self, to: Contact) {
        self.receipt_to = Some(to);
    }

    pub(crate) const fn take_receipt(&mut self) -> Option<Contact> {
        self.receipt_to.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    #[test]
    fn heartbeat_is_due_once_per_interval_or_on_demand() {
        let (params, own) = (web1(), SessionId::new("ours"));
        let mut sender = HeartbeatSender::new(at(0));
        let interval = sender.poll(at(0), &own, &params).unwrap();
        assert_eq!(sender.due_at(), at(0) + interval);
        assert_eq!(sender.poll(at(1), &own, &params), None);
        sender.beat_now(at(1));
        assert_eq!(sender.poll(at(1), &own, &params), Some(interval));
    }
}
