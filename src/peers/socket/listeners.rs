//! The hosts to which a leader has recently sent heartbeats.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use vip_base::lock::lock;
use vip_core::election::candidate::{Contact, Secret};
use vip_core::election::session::SessionId;
use vip_core::election::time::Timestamp;

use super::PeerSocket;
use crate::peers::wire::Key;
use crate::peers::wire::list::UnsignedPart;

/// How long a host stays listed after the last heartbeat sent to it. This exceeds every heartbeat
/// interval.
const RETENTION: Duration = Duration::from_secs(45);

/// The hosts that receive the heartbeats of a group's leader on this host.
#[derive(Clone, Debug)]
pub(crate) struct Listeners {
    socket: PeerSocket,
    inside: Arc<Mutex<ListenerState>>,
}

#[derive(Debug, Default)]
struct ListenerState {
    leader: Option<SessionId>,
    /// The receivers by address and secret, and when each was last sent a heartbeat. A host that
    /// has restarted with a new secret is listed twice for a while, and ignores what is signed with
    /// the old one.
    hosts: BTreeMap<(SocketAddr, Secret), Timestamp>,
}

impl Listeners {
    pub(crate) fn of(post: PeerSocket) -> Self {
        let inside = Arc::default();
        Self {
            socket: post,
            inside,
        }
    }

    /// Records that a heartbeat is sent.
    pub(super) fn record_heartbeat(&self, now: Timestamp, leader: &SessionId, contact: &Contact) {
        let mut inside = lock(&self.inside);
        if inside.leader.as_ref() != Some(leader) {
            inside.leader = Some(leader.clone());
        }
        inside.hosts.insert((contact.address, contact.secret), now);
    }

    /// Replaces the set of hosts to which this host sends the list of its VIP's TCP connections.
    ///
    /// This is for Patroni mode, which tracks its peers itself. In an election, `record_heartbeat`
    /// fills the set instead.
    pub(crate) fn replace(
        &self,
        now: Timestamp,
        sender: &SessionId,
        hosts: impl Iterator<Item = Contact>,
    ) {
        *lock(&self.inside) = ListenerState {
            leader: Some(sender.clone()),
            hosts: hosts
                .map(|host| ((host.address, host.secret), now))
                .collect(),
        };
    }

    /// Returns the session ID under which this host last sent heartbeats, and their recent
    /// recipients. Returns `None` if there are no recent recipients.
    pub(crate) fn now(&self, now: Timestamp) -> Option<(SessionId, Vec<Contact>)> {
        let mut inside = lock(&self.inside);
        inside.hosts.retain(|_, at| now.since(*at) < RETENTION);
        let hosts = inside.hosts.keys().map(|(address, secret)| Contact {
            address: *address,
            secret: *secret,
        });
        let hosts: Vec<_> = hosts.collect();
        let leader = inside.leader.clone()?;
        (!hosts.is_empty()).then_some((leader, hosts))
    }

    /// Sends one part of a list of client connections to `host`. It is dropped if it cannot be sent
    /// at once. Any thread may call this.
    pub(crate) fn send_list_part(&self, host: &Contact, part: &UnsignedPart) {
        let bytes = part.sign(&Key::new(&host.secret));
        self.socket.send(host.address, &bytes);
    }
}
