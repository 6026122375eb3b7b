//! Pure: the datagrams with which two hosts speed up a handover. Neither proves anything.
//!
//! The last leader sends its successor a *notice*, because a watch would show the new lock later. In a large process, the
//! successor sends a *receipt* when it has the address. Only then is it the turn of another group to hand over: a
//! host that gave thousands of addresses up faster than the next one adds them would leave them on no host.
//!
//! A notice is accepted only from the session that is seen as the leader. That session never leads again, so a
//! replayed notice means nothing.

use core::time::Duration;

use super::MachineContext;
use crate::election::candidate::Contact;
use crate::election::peer::{Datagram, Message};
use crate::election::session::SessionId;
use crate::election::time::Timestamp;

/// How often a handover notification is sent without an acknowledgement. The number is limited
/// because some networks let no datagram through.
const NOTICES: u32 = 3;
const NOTICE_PAUSE: Duration = Duration::from_millis(200);

/// A notice whose receipt has not come yet.
#[derive(Debug)]
pub(super) struct Notice {
    successor: SessionId,
    sent: u32,
    /// When to send it again, or to give up.
    pub(super) due: Timestamp,
}

impl Notice {
    /// Sends the notice again if that is due. Returns whether to go on waiting for the receipt.
    pub(super) fn repeat(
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
        core.say_given(now, contact, own, &self.successor);
        self.sent += 1;
        self.due = now + NOTICE_PAUSE;
        true
    }

    pub(super) fn is_answered_by(&self, core: &MachineContext, said: &Datagram) -> bool {
        said.from == self.successor && core.says_given(said, &self.successor)
    }
}

impl MachineContext {
    /// Tells the next leader that the lock is now its own. Returns the notice if its receipt is waited for.
    pub(super) fn notify_successor(
        &mut self,
        now: Timestamp,
        own: &SessionId,
        to: &SessionId,
    ) -> Option<Notice> {
        self.params.options.peer_interval?;
        let mut notice = Notice {
            successor: to.clone(),
            sent: 0,
            due: now,
        };
        (notice.repeat(self, now, own) && self.params.pacing.waits_for_receipt).then_some(notice)
    }

    /// Returns whether the last leader says that it has given the lock to `own`. Its session never leads again,
    /// so the same datagram means nothing once another leader is seen. What a large process knows of its leaders may be
    /// seconds old, so there the notice of any candidate counts.
    pub(super) fn accept_notice(&mut self, own: Option<&SessionId>, said: &Datagram) -> bool {
        if !own.is_some_and(|own| self.says_given(said, own)) {
            return false;
        }
        let sender = self.group.by_session(&said.from);
        let sender = sender.filter(|_| self.params.pacing.waits_for_receipt);
        self.receipt_to = sender.and_then(|sender| sender.contact).or(self.receipt_to);
        sender.is_some() || self.listens_to() == Some(&said.from)
    }

    /// Tells the last leader that this host leads and has the address, if it waits for that.
    pub(super) fn send_receipt(&mut self, now: Timestamp, own: &SessionId) {
        let has_address = self.vip.order().is_none() || self.vip.is_held();
        if let Some(contact) = self.receipt_to.take_if(|_| has_address) {
            self.say_given(now, contact, own, own);
        }
    }

    fn says_given(&self, said: &Datagram, to: &SessionId) -> bool {
        let group = self.params.group;
        said.message == Message::Given { group } && said.leader == *to
    }

    fn say_given(&mut self, now: Timestamp, contact: Contact, own: &SessionId, to: &SessionId) {
        let datagram = Datagram {
            from: own.clone(),
            leader: to.clone(),
            sequence: now.sequence(),
            message: Message::Given {
                group: self.params.group,
            },
        };
        self.outbox.send(contact, datagram);
    }
}
