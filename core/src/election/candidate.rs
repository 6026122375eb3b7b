//! Pure: the hosts that may lead next, as each has entered itself below the trigger key.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use crate::election::session::SessionId;
use crate::election::voters::{MachineId, VotersRead};

/// A host that is healthy and ready to lead. Its entry is deleted when its session ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// Its trigger value.
    pub value: String,
    /// Its session, which holds the entry.
    pub session: SessionId,
    /// Its priority. Higher is better.
    pub priority: i32,
    /// How long Consul refuses the lock to others if this host's session dies while it leads.
    pub lock_delay: Duration,
    /// Where it receives heartbeats, if it does.
    pub contact: Option<Contact>,
    /// Its machine, if it vouches for a leader that the store does not answer.
    pub machine: Option<MachineId>,
    /// Which virtual IPs it would hold, if it says so.
    pub addresses: Option<AddressesId>,
}

/// How much lower the priority in its entry is while a host is [failing](super::health::Health::Failing). Configured ones
/// are within 1000 of zero, so such a host ranks last.
pub const DEMOTION: i32 = 10_000;

/// Returns whether the priority in an entry is that of such a host.
pub const fn is_demoted(priority: i32) -> bool {
    priority < -DEMOTION / 2
}

/// A host whose daemon runs, but that is no candidate. Its entry needs no session, so it may outlive the daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Its trigger value.
    pub value: String,
    /// The index of the entry's last change.
    pub index: u64,
    /// Where it receives heartbeats.
    pub contact: Contact,
    /// Its machine, if it vouches for a leader that the store does not answer.
    pub machine: Option<MachineId>,
}

/// A host that belongs to the group until an operator retires it, also while it is off.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownHost {
    /// Its trigger value.
    pub value: String,
    /// The index of the entry's last change.
    pub index: u64,
}

/// Stands for the virtual IPs of a group, whatever their order. Hosts with another number hold other addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AddressesId(pub u64);

/// Where a host receives heartbeats, and the secret that they are signed with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contact {
    /// A UDP address that the other hosts can reach.
    pub address: SocketAddr,
    /// The secret. Only those who may read the entry know it.
    pub secret: Secret,
}

/// The secret with which the heartbeats to one host are signed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Secret(pub [u8; 32]);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// The keys below the trigger key, as one read shows them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupRead {
    /// The index that the next blocking read continues from (`X-Consul-Index`). Never 0.
    pub index: u64,
    /// The candidates whose session holds their entry.
    pub candidates: Vec<Candidate>,
    /// The hosts that vouch for the leader and never lead, from the keys
    /// `<trigger key>/witnesses/<trigger value>`.
    pub witnesses: Vec<Candidate>,
    /// The other hosts of the group, from the keys `<trigger key>/members/<trigger value>`.
    pub members: Vec<Member>,
    /// All hosts that a leader has seen, from the keys `<trigger key>/hosts/<trigger value>`. No lease depends on them.
    pub known: Vec<KnownHost>,
    /// The request for another leader, if there is one.
    pub request: Option<Request>,
    /// The trigger values of the hosts that must not lead, from the keys
    /// `<trigger key>/drain/<trigger value>`.
    pub drained: Vec<String>,
    /// The hosts that vouch for the leader, from the key `<trigger key>/voters`.
    pub voters: Option<VotersRead>,
    /// The virtual IPs that these keys name.
    pub vips: NamedVips,
    /// The version of vip-elector in each candidate's and witness's entry that has one, by session.
    /// The text is not validated, and the election does not use it.
    pub versions: Vec<(SessionId, String)>,
    /// The content of the keys `<trigger key>/reports/<trigger value>`, by trigger value. The election never looks at it.
    /// A name with a slash is no host's, but marks a removed address.
    pub reports: Vec<(String, Arc<[u8]>)>,
}

impl GroupRead {
    /// How many candidates of a group are read at most, and how many witnesses.
    pub const MAX_CANDIDATES: usize = 256;
}

/// The virtual IPs of the hosts of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedVips {
    /// Those of each candidate, by its session.
    pub of_candidates: Vec<(SessionId, Arc<[IpAddr]>)>,
    /// Those of the leader that has written the list of voters.
    pub of_list: Arc<[IpAddr]>,
}

impl NamedVips {
    /// Returns those of the candidate with this session.
    pub fn of(&self, session: &SessionId) -> Arc<[IpAddr]> {
        let named = self.of_candidates.iter().find(|(of, _)| of == session);
        named.map(|(_, vips)| Arc::clone(vips)).unwrap_or_default()
    }
}

/// Returns whether two hosts both name their virtual IPs, and have none in common.
pub fn differ(one: &[IpAddr], other: &[IpAddr]) -> bool {
    !one.is_empty() && !other.is_empty() && !one.iter().any(|address| other.contains(address))
}

/// What a [`Request`] names instead of a host, to warn the leader that the store is about to lose its quorum. No trigger value
/// has a slash.
pub const QUORUM_ENDS: &str = "store/quorum-ends";

/// A request that another host should lead: the key `<trigger key>/switchover`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The raft index at which it was written.
    pub index: u64,
    /// The trigger value of the host that should lead, or `None` for the best candidate.
    pub to: Option<String>,
}
