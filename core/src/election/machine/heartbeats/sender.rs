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

/// In a process with many groups, the longest time before a group's state machine produces a new
/// heartbeat. In between, the process's shared UDP socket resends the previous one, so peers still
/// get heartbeats at the normal rate.
///
/// A new heartbeat is also produced whenever the store confirms the lock. So with a long
/// lock-delay, this limit is reached only if the store is late.
pub const LONGEST_SPARSE_BEAT: Duration = Duration::from_millis(3400);

/// How many heartbeats a leader sends per lock-delay while the store is late and only its peers'
/// replies extend its lease. Applies in a process with many groups, where a leader processes those
/// replies only once per heartbeat.
const BEATS_ON_VOTERS: u32 = 15;

#[derive(Debug, Default)]
pub(crate) struct HeartbeatSender {
    /// When the next heartbeat is due, if this host leads.
    beat_at: Timestamp,
    /// The session named in the last heartbeat that this host has sent.
    led_as: Option<SessionId>,
    /// When this leader may next tell its voters that it wants to step down.
    step_down_at: Timestamp,
    /// Whether this leader's lease currently depends on its voters' replies, because the store's
    /// confirmation is late.
    needs_voters: bool,
    /// The previous leader, if it is waiting for this host to acknowledge a handover.
    acknowledge_to: Option<Contact>,
}

impl HeartbeatSender {
    pub(crate) fn new(now: Timestamp) -> Self {
        Self {
            beat_at: now,
            step_down_at: now,
            ..Self::default()
        }
    }

    pub(crate) const fn due_at(&self) -> Timestamp {
        self.beat_at
    }

    /// Schedules the next heartbeat for now. The leader calls this before it extends the VIP's
    /// lifetime in the kernel. Standbys estimate from the last heartbeat when a dead leader's VIP
    /// expires, so each extension must be preceded by a heartbeat.
    pub(crate) fn beat_now(&mut self, now: Timestamp) {
        self.beat_at = self.beat_at.min(now);
    }

    /// Records whether the store is late in confirming the lock, so that only the peers' replies to
    /// heartbeats extend the leader's lease.
    ///
    /// In a process with many groups, a group normally saves work by producing new heartbeats less
    /// often. It must speed up while its lease depends on the replies. In other processes, this
    /// call has no effect.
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
        // In a process with many groups, save work by producing new heartbeats less often. Peers
        // see no gap, because the process's UDP socket keeps resending the previous heartbeat.
        let lock_delay = params.lease_params.lock_delay();
        let pause = match (params.pacing.own_beat_interval, self.needs_voters) {
            (None, _) => Duration::ZERO,
            (Some(usual), false) => usual.max((lock_delay / 3).min(LONGEST_SPARSE_BEAT)),
            (Some(usual), true) => usual.min(lock_delay / BEATS_ON_VOTERS),
        };
        self.beat_at = now + interval.max(pause);
        self.led_as = Some(own.clone());
        Some(interval)
    }

    /// Returns the session on whose behalf to send
    /// [`Message::SteppingDown`](crate::election::peer::Message), if that message is due. A process
    /// with many groups sends it less often, because each group needs a datagram of its own.
    pub(crate) fn poll_step_down(&mut self, now: Timestamp, params: &Params) -> Option<SessionId> {
        let own = self.led_as.clone().filter(|_| now >= self.step_down_at)?;
        let pause = params
            .pacing
            .own_beat_interval
            .or(params.options.peer_interval);
        self.step_down_at = now + pause.unwrap_or_default();
        Some(own)
    }

    /// Records that the previous leader waits for an acknowledgement of its handover.
    pub(crate) const fn owe_acknowledgement(&mut self, to: Contact) {
        self.acknowledge_to = Some(to);
    }

    pub(crate) const fn take_acknowledgement(&mut self) -> Option<Contact> {
        self.acknowledge_to.take()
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
