//! Pure: the keys in the store with which a group's hosts advertise themselves. They use the lock's
//! key (the trigger key) as their prefix.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::fmt;
use core::net::{IpAddr, SocketAddr};
use core::time::Duration;

use crate::election::lock::LockState;
use crate::election::pause::{PauseKeys, host_in};
use crate::election::session::SessionId;
use crate::election::voters::{MachineId, VotersRead};

/// The candidate entry of a host that is fit to lead. The entry is deleted when the host's session
/// ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The host's trigger value, which is its name in the group.
    pub value: String,
    /// The host's session. The store deletes this candidate's key when the session ends.
    pub session: SessionId,
    /// The host's priority. A host with a higher priority is preferred as leader.
    pub priority: i32,
    /// The host's lock-delay: how long other hosts must wait for the lock if this host fails while
    /// it leads.
    pub lock_delay: Duration,
    /// Where the host receives heartbeats, or `None` if it receives none.
    pub contact: Option<Contact>,
    /// The machine's ID, or `None` if the host cannot be a voter. Voters are peers that let the
    /// leader keep the VIP during a store outage, by promising not to take the lock.
    pub machine: Option<MachineId>,
    /// A fingerprint of the host's configured VIPs, if the entry states one.
    pub addresses: Option<AddressesId>,
}

/// The amount by which a host lowers the priority in its candidate entry while it is
/// [failing](super::health::Health::Failing). Configured priorities are within 1000 of zero, so a
/// failing host ranks below all others.
pub const DEMOTION: i32 = 10_000;

/// Returns whether the priority in a candidate entry has been lowered because that host's health
/// check fails.
pub const fn is_demoted(priority: i32) -> bool {
    priority < -DEMOTION / 2
}

/// The amount by which a host lowers the priority in its candidate entry while its vip-manager is
/// stopped. It is small enough that [`is_demoted`] does not mistake the result for a failing check.
/// So a host that only compares the numbers, as version 0.9 does, prefers every healthy host, and
/// reports no false cause.
const VIP_MANAGER_DEMOTION: i32 = 3_000;

/// The reasons for which a host has lowered the priority in its candidate entry. A greater value is
/// worse, so a stopped vip-manager outweighs a failing check.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Demotion {
    /// The host would not get the VIP, because its vip-manager is stopped.
    pub lacks_vip_manager: bool,
    /// The host's health check fails, with `health-mode: prefer`.
    pub is_failing: bool,
}

impl Demotion {
    /// Returns the reasons that the `priority` of a candidate entry encodes.
    pub const fn of(priority: i32) -> Self {
        let is_failing = is_demoted(priority);
        let if_passing = priority + if is_failing { DEMOTION } else { 0 };
        Self {
            lacks_vip_manager: if_passing < -VIP_MANAGER_DEMOTION / 2,
            is_failing,
        }
    }

    /// Returns the amount by which the configured priority is lowered.
    pub fn amount(self) -> i32 {
        i32::from(self.lacks_vip_manager) * VIP_MANAGER_DEMOTION
            + i32::from(self.is_failing) * DEMOTION
    }

    /// Returns whether the host publishes its configured priority.
    pub const fn is_none(self) -> bool {
        !self.lacks_vip_manager && !self.is_failing
    }
}

/// Returns the rank of a candidate whose entry has this `priority`. A greater rank is better.
/// Failovers, preemption and the operators' commands all order successors by it.
pub const fn rank(priority: i32) -> (Reverse<Demotion>, i32) {
    (Reverse(Demotion::of(priority)), priority)
}

/// The entry in the store of a host whose daemon runs but cannot lead, for example because the host
/// is drained. The entry is not bound to a session, so it may outlive the daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The host's trigger value, which is its name in the group.
    pub value: String,
    /// The index of the entry's last change.
    pub index: u64,
    /// Where the host receives heartbeats.
    pub contact: Contact,
    /// The machine's ID, or `None` if the host cannot be a voter. Voters are peers that let the
    /// leader keep the VIP during a store outage, by promising not to take the lock.
    pub machine: Option<MachineId>,
}

/// A host that is recorded as part of the group, even while it is off, until an operator retires
/// it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownHost {
    /// The host's trigger value, which is its name in the group.
    pub value: String,
    /// The index of the entry's last change.
    pub index: u64,
}

/// An order-independent fingerprint of a host's VIPs for one group. Hosts with different
/// fingerprints have different VIPs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AddressesId(pub u64);

/// Where a host receives heartbeats, and the secret that they are signed with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contact {
    /// A UDP address that the other hosts can reach.
    pub address: SocketAddr,
    /// The secret that signs heartbeats to this host. Only clients that may read the host's entry
    /// in the store know it.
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

/// The result of one read of all keys below the trigger key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupRead {
    /// The index that the next blocking read continues from (`X-Consul-Index`). Never 0.
    pub index: u64,
    /// The hosts that are fit to lead. An entry that no session holds is left out.
    pub candidates: Vec<Candidate>,
    /// The witnesses: hosts that never lead, but act as voters. They promise not to take the lock,
    /// so that the leader can keep the VIP while the store is down. Read from the keys
    /// `<trigger key>/witnesses/<trigger value>`.
    pub witnesses: Vec<Candidate>,
    /// The running hosts that are not candidates. Read from the keys
    /// `<trigger key>/members/<trigger value>`.
    pub members: Vec<Member>,
    /// All hosts that any leader of the group has seen, including those that are off now. Read from
    /// the keys `<trigger key>/hosts/<trigger value>`. The leader's lease never depends on this
    /// list.
    pub known: Vec<KnownHost>,
    /// The pending switchover request, if any.
    pub request: Option<Request>,
    /// The trigger values of the hosts that must not lead, from the keys
    /// `<trigger key>/drain/<trigger value>`.
    pub drained: Vec<String>,
    /// The list of the leader's voters, the peers whose promises not to take the lock extend the
    /// leader's lease. Read from the key `<trigger key>/voters`.
    pub voters: Option<VotersRead>,
    /// The VIPs that the group's hosts are configured with, as the candidates and the leader have
    /// published them in the store.
    pub vips: NamedVips,
    /// The version of vip-elector in each candidate's and witness's entry that has one, by session.
    /// The text is not validated, and the election does not use it.
    pub versions: Vec<(SessionId, String)>,
    /// The status reports from the keys `<trigger key>/reports/<trigger value>`, as pairs of a
    /// trigger value and the unparsed content. The state machine does not parse them. The daemon
    /// takes the hosts' MAC addresses from them, to tell whether a reply for a new VIP comes from a
    /// host of the group, which decides how long that VIP waits.
    pub reports: Vec<(String, Arc<[u8]>)>,
    /// Which VIPs the group serves, and which ones an operator has removed.
    pub vip_keys: VipKeys,
    /// Whether an operator has paused the group, and which hosts would ignore a pause.
    pub pause: PauseKeys,
}

impl GroupRead {
    /// The maximum number of candidates that are read per group. The same limit applies to
    /// witnesses.
    pub const MAX_CANDIDATES: usize = 256;

    /// Returns the only host that may take `lock`. Returns `None` if the group is not paused, or if
    /// the paused leader is unknown or drained.
    pub fn paused_leader<'a>(&'a self, lock: &'a LockState) -> Option<&'a str> {
        let is_drained = |host: &str| self.drained.iter().any(|drained| drained == host);
        let pause = self.pause.current.as_ref()?;
        pause.reserves_lock_for(host_in(lock), is_drained)
    }
}

/// The keys that the store has for individual VIPs of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VipKeys {
    /// Whether the group serves each VIP that has a VIP record, the key `<trigger key>/held/<IP>`.
    pub records: BTreeMap<IpAddr, bool>,
    /// The VIPs that an operator has removed, from the keys `<trigger key>/removed/<IP>`.
    pub tombstones: BTreeSet<IpAddr>,
}

/// The VIPs with which the hosts of a group are configured, according to the store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedVips {
    /// The VIPs of each candidate, keyed by the candidate's session.
    pub of_candidates: Vec<(SessionId, Arc<[IpAddr]>)>,
    /// The VIPs of the leader that wrote the voter list.
    pub of_list: Arc<[IpAddr]>,
}

impl NamedVips {
    /// Returns the VIPs of the candidate with this session, or an empty list if they are unknown.
    pub fn of(&self, session: &SessionId) -> Arc<[IpAddr]> {
        let named = self.of_candidates.iter().find(|(of, _)| of == session);
        named.map(|(_, vips)| Arc::clone(vips)).unwrap_or_default()
    }
}

/// Returns whether two hosts' lists of VIPs are both non-empty, and have no VIP in common.
pub fn differ(one: &[IpAddr], other: &[IpAddr]) -> bool {
    !one.is_empty() && !other.is_empty() && !one.iter().any(|address| other.contains(address))
}

/// A reserved host name for a switchover [`Request`]. A request with this target asks for no
/// handover, but warns the leader that the store is about to lose its quorum. No real host has this
/// name, because host names contain no slash.
pub const QUORUM_ENDS: &str = "store/quorum-ends";

/// A switchover request, which asks the leader to hand over. Stored in the key
/// `<trigger key>/switchover`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The store's index at which the request was written.
    pub index: u64,
    /// The trigger value of the host that should lead, or `None` for the best candidate.
    pub to: Option<String>,
}
