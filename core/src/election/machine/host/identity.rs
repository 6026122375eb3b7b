//! Pure: how other hosts reach this one, and whether it has a *twin*: another machine with the same
//! trigger value, such as a clone.
//!
//! Invariant: an entry that this host has left behind in the store is never mistaken for a twin.

use core::net::SocketAddr;
use core::time::Duration;

use crate::election::candidate::{Contact, GroupRead, Member};
use crate::election::machine::store_state::group::Group;
use crate::election::machine::store_state::history::History;
use crate::election::time::Timestamp;

/// How long this host keeps reporting a twin after last seeing it. A twin is another machine that
/// uses this host's name, such as a cloned VM.
const TWIN_LASTS: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct Identity {
    /// `None` if this host receives no datagrams.
    contact: Option<Contact>,
    /// Another host with our trigger value, and when it was last seen.
    twin: Option<(SocketAddr, Timestamp)>,
}

impl Identity {
    pub(crate) const fn new(contact: Option<Contact>) -> Self {
        Self {
            contact,
            twin: None,
        }
    }

    pub(crate) const fn contact(&self) -> Option<Contact> {
        self.contact
    }

    pub(crate) fn address(&self) -> Option<SocketAddr> {
        self.contact.map(|contact| contact.address)
    }

    pub(crate) const fn set_contact(&mut self, contact: Option<Contact>) {
        self.contact = contact;
    }

    pub(crate) fn twin(&self) -> Option<SocketAddr> {
        self.twin.map(|(address, _)| address)
    }

    /// Checks whether another machine, such as a clone, is registered in the store under this
    /// host's name. To ignore stale entries, this considers only those that a session holds, or
    /// that were written since the last read.
    pub(crate) fn detect_twin(
        &mut self,
        now: Timestamp,
        value: &str,
        read: &GroupRead,
        group: &Group,
        history: &History,
    ) {
        self.twin.take_if(|(_, seen)| now >= *seen + TWIN_LASTS);
        let Some(own) = self.contact else { return };

        let held = read.candidates.iter().chain(&read.witnesses);
        let held = held
            .filter(|entry| entry.value == value && !history.has_had(&entry.session))
            .filter_map(|entry| entry.contact);
        let is_new =
            |entry: &&Member| group.members_since().is_some() && !group.members().contains(entry);
        let written = read
            .members
            .iter()
            .filter(|entry| entry.value == value)
            .filter(is_new);
        let is_other =
            |entry: &Contact| entry.secret != own.secret && entry.address.ip() != own.address.ip();
        if let Some(twin) = held
            .chain(written.map(|entry| entry.contact))
            .find(is_other)
        {
            self.twin = Some((twin.address, now));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::candidate::Candidate;
    use crate::election::machine::tests::fixtures::*;

    #[test]
    fn other_machine_with_our_name_is_reported_for_30_seconds() {
        let (group, history) = (Group::default(), History::default());
        let mut identity = Identity::new(Some(contact(1)));
        let mut twin_after = |millis, contact| {
            let read = group_read(vec![Candidate {
                contact: Some(contact),
                ..voter(1)
            }]);
            identity.detect_twin(at(millis), "web1", &read, &group, &history);
            identity.twin()
        };
        let own_earlier_entry = Contact {
            secret: contact(9).secret,
            ..contact(1)
        };
        assert_eq!(twin_after(0, own_earlier_entry), None);
        assert_eq!(twin_after(0, contact(2)), Some(contact(2).address));
        assert_eq!(twin_after(30_000, contact(1)), None);
    }
}
