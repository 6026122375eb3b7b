//! Pure: the two datagrams that speed up a handover. Neither of them gives a lease.
//!
//! The old leader sends its successor a *notification*, which arrives sooner than the result of a
//! watch. In a process with many groups, the successor sends an *acknowledgement* once it has the
//! VIP. Only then may the next group hand over: if a host gave up thousands of VIPs faster than its
//! successor adds them, no host would serve them for a while.
//!
//! A notification is accepted only from the session that the successor sees as the leader. That
//! session never leads again, so a replayed notification has no effect.

use core::time::Duration;

use crate::election::machine::MachineContext;
use crate::election::peer::{Datagram, Message};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

/// How many times a handover notification is sent if no acknowledgement arrives. The number is
/// limited because some networks block all datagrams.
const NOTICES: u32 = 3;
const RESEND_INTERVAL: Duration = Duration::from_millis(200);

/// A handover notification that the successor has not acknowledged yet.
#[derive(Debug)]
pub(crate) struct HandoverNotification {
    successor: SessionId,
    sent: u32,
    /// When to resend the notification, or to stop waiting.
    pub(crate) due: Timestamp,
}

impl HandoverNotification {
    /// Resends the notification if that is due. Returns whether to keep waiting for the
    /// acknowledgement.
    pub(crate) fn repeat(
        &mut self,
        core: &mut MachineContext,
        now: Timestamp,
        own: &SessionId,
    ) -> bool {
        if now < self.due {
            return true;
        }
        let successor = core.group.by_session(&self.successor);
        let contact = successor.and_then(|candidate| candidate.contact);
        let Some(contact) = contact.filter(|_| self.sent < NOTICES) else {
            return false;
        };
        let group = core.params.group;
        let notice = Datagram::new(now, own, &self.successor, Message::HandedOver { group });
        core.outbox.send(contact, notice);
        self.sent += 1;
        self.due = now + RESEND_INTERVAL;
        true
    }

    pub(crate) fn is_answered_by(&self, core: &MachineContext, received: &Datagram) -> bool {
        received.from == self.successor && core.is_handover_notification(received, &self.successor)
    }

    /// Notifies the successor `to` that it now holds the lock. Returns the notification if this
    /// host has to wait for an acknowledgement.
    pub(crate) fn send(
        core: &mut MachineContext,
        now: Timestamp,
        own: &SessionId,
        to: &SessionId,
    ) -> Option<Self> {
        core.params.options.peer_interval?;
        let mut notice = Self {
            successor: to.clone(),
            sent: 0,
            due: now,
        };
        (notice.repeat(core, now, own) && core.params.pacing.waits_for_acknowledgement)
            .then_some(notice)
    }
}
