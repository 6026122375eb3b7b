//! Pure: collects the actions of the current step, and gives each request its ID.
//!
//! Invariant: an ID is never used twice, so a late or repeated response matches no other request.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::time::Duration;

use super::Action;
use crate::election::call::{Call, OpId, Pending};
use crate::election::candidate::Contact;
use crate::election::hook::Hook;
use crate::election::lease::LeaseParams;
use crate::election::peer::Datagram;
use crate::election::rules::Rule;
use crate::election::session_record::SessionRecord;
use crate::election::time::Timestamp;

#[derive(Debug)]
pub(crate) struct Outbox {
    last_op: u64,
    /// The ID that all requests of each kind share. Always `None` in production, where IDs are
    /// unique. The simulation reuses IDs on purpose, to show that the protocol fails without
    /// [`Rule::StaleAnswersDropped`].
    ids_by_kind: Option<BTreeMap<String, OpId>>,
    actions: Vec<Action>,
}

impl Outbox {
    pub(crate) fn new(lease_params: &LeaseParams) -> Self {
        Self {
            last_op: 0,
            ids_by_kind: (!lease_params.keeps(Rule::StaleAnswersDropped)).then(BTreeMap::new),
            actions: Vec::new(),
        }
    }

    pub(crate) fn push(&mut self, action: Action) {
        self.actions.push(action);
    }

    /// Queues a store request for the driver to send.
    pub(super) fn call(&mut self, now: Timestamp, timeout: Duration, call: Call) -> Pending {
        let mut op = self.next_op();
        if let Some(ids) = &mut self.ids_by_kind {
            op = *ids.entry(call.to_string()).or_insert(op);
        }
        self.actions.push(Action::Call { op, call, timeout });
        Pending { op, issued_at: now }
    }

    /// Queues a session record for the driver to write to disk, for the next process.
    pub(super) fn remember(&mut self, session_record: SessionRecord) -> OpId {
        let op = self.next_op();
        self.actions.push(Action::Remember {
            op,
            record: session_record,
        });
        op
    }

    /// Queues a hook for the driver to start.
    pub(super) fn run_hook(&mut self, hook: Hook) -> OpId {
        let op = self.next_op();
        self.actions.push(Action::RunHook { op, hook });
        op
    }

    /// Queues a datagram for the driver to send to another host.
    pub(super) fn send(&mut self, contact: Contact, datagram: Datagram) {
        self.actions.push(Action::Send { contact, datagram });
    }

    pub(super) fn take(&mut self) -> Vec<Action> {
        core::mem::take(&mut self.actions)
    }

    fn next_op(&mut self) -> OpId {
        self.last_op += 1;
        OpId(self.last_op)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::machine::tests::fixtures::*;

    #[test]
    fn store_requests_and_disk_writes_get_distinct_operation_ids() {
        let mut outbox = Outbox::new(&default_lease_params());
        let first = outbox.call(at(0), Duration::ZERO, Call::Read).op;
        let record = outbox.remember(SessionRecord::Nothing);
        assert_eq!(outbox.take().len(), 2);
        let second = outbox.call(at(0), Duration::ZERO, Call::Read).op;
        assert!(first < record && record < second);
        assert_eq!(only_request(&outbox.take()), second);
    }
}
