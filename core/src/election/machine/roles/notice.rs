//! Pure: the datagrams with which two hosts speed up a handover. Neither proves anything.
//!
//! The last leader sends its successor a *notice*, because a watch would show the new lock later. In a large process, the
//! successor sends a *receipt* when it has the address. Only then is it the turn of another group to hand over: a
//! host that gave thousands of addresses up faster than the next one adds them would leave them on no host.
//!
//! A notice is accepted only from the session that is seen as the leader. That session never leads again, so a
//! replayed notice means nothing.

use core::time::Duration;

use crate::election::machine::MachineContext;
use crate::election::peer::{Datagram, Message};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

/// How often a handover notification is sent without an acknowledgement. The number is limited
/// because some networks let no datagram through.
const NOTICES: u32 = 3;
const NOTICE_PAUSE: Duration = Duration::from_millis(200);

/// A notice whose receipt has not come yet.
#[derive(Debug)]
pub(crate) struct Notice {
    successor: SessionId,
    sent: u32,
    /// When to send it again, or to give up.
    pub(crate) due: Timestamp,
}

impl Notice {
    /// Sends the notice again if that is due. Returns whether to go on waiting for the receipt.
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
        let notice = Datagram::new(now, own, &self.successor, Message::Given { group });
        core.outbox.send(contact, notice);
        self.sent += 1;
        self.due = now + NOTICE_PAUSE;
        true
    }

    pub(crate) fn is_answered_by(&self, core: &MachineContext, said: &Datagram) -> bool {
        said.from == self.successor && core.says_given(said, &self.successor)
    }

    /// Tells the next leader that the lock is now its own. Returns the notice if its receipt is waited for.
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
        (notice.repeat(core, now, own) && core.params.pacing.waits_for_receipt).then_some(notice)
    }
}
