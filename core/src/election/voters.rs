//! Pure: the hosts that vouch for a leader while the store is silent.
//!
//! # The argument
//!
//! Beside the lock, the store has a list of *voters*: hosts that the leader relies on. To vouch is
//! to promise: *I do not ask for this lock before the lock-delay D has passed from now.* A leader
//! whose voters all vouch may act, although the store does not answer. Whoever wants the lock finds
//! one of these cases:
//!
//! - It is a voter. It asks for the lock D after it last vouched. The leader's lease counts from
//!   when the leader *sent* the question that was answered, and is shorter than D.
//! - It is no voter. It waits for [`UNLISTED_WAIT`] from its first proof that nobody holds the lock.
//!   A leader never acts for that long without a proof that it holds the lock.
//! - It does not know about voters: another program, such as the Go vip-elector. The lock is *guarded*
//!   then: it carries a mark that those do not take for a lock.
//!
//! If the list is *direct*, a voter does not wait for the leader's session to end: it takes the lock from the leader.
//! `machine/roles/standby/takeover.rs` has the argument.
//!
//! A host that acquires the lock does so only if the lock, and with it the list, is still as it was
//! when the host judged its case. So a leader has to count with every list that may be in force:
//! the last one that a proof has shown, and those that it has sent since.
//!
//! A voter must be the very machine that has vouched. A clone has its name and its machine id, so the list
//! also has the address that the leader sends its questions to.
//!
//! # Deliberate choices
//!
//! - An acquire deletes the list instead of writing one, except within a tenure. The leader relies on none until a proof
//!   shows its own.
//! - A leader without voters removes the guard, so that a returning host waits only for D. Only if it is warned that the
//!   store is about to lose its quorum, it lists itself alone (`machine/voters/support/alone.rs`).
//! - The last leader waits for D like a voter, which is safe without knowing which process led.
//! - Proofs and lists are not saved, so a restart while the store is unavailable costs the address.
//! - A list counts even beside an unguarded lock, because the guard may have been overwritten.
//! - The raft leader's host need not be listed beside a witness, which frees the lock for it.
//! - Twins do not turn vouching off, because their addresses tell them apart.
//! - Candidate entries without a session are not deleted. Nobody reads them, and each name has at most one.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::net::SocketAddr;
use core::num::NonZero;
use core::time::Duration;

/// How long a host that is not on the list waits after a leader was lost. This is also how long a
/// leader rides out a silent store.
pub const UNLISTED_WAIT: Duration = Duration::from_secs(600);

/// How long a host goes on vouching for a leader that has lost the lock and takes itself for well, although
/// another host could lead. A Consul agent that was restarted may take two minutes to tell its servers that
/// the leader's check passes, and there is no session until then.
pub(crate) const LOYALTY: Duration = Duration::from_secs(150);

/// Tells a host from its replacement, which has the same trigger value. A clone may have the same one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MachineId(pub u64);

/// The form in which hosts write the id to the store: 16 hexadecimal digits.
impl fmt::Display for MachineId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for MachineId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A host of a group: its trigger value, its machine and its address.
#[derive(Clone, Debug, Eq, PartialOrd, Ord)]
pub struct Host {
    /// The trigger value.
    pub value: String,
    /// The machine.
    pub machine: MachineId,
    /// Where the host receives heartbeats, which is all that distinguishes it from a clone. `None`
    /// in a list that version 0.2 left in the store; no host counts as a voter by such an entry.
    pub address: Option<SocketAddr>,
}

impl PartialEq for Host {
    /// A leader looks for each voter among all hosts, with each heartbeat of each group. The number tells most of
    /// them apart, and sooner than the name.
    fn eq(&self, other: &Self) -> bool {
        self.machine == other.machine && self.address == other.address && self.value == other.value
    }
}

/// What a leader may expect of a host that vouches for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterKind {
    /// The store's own leader runs on that host, too. If the host is lost, the store is silent.
    BesideStoreLeader,
    /// It answers only some of the heartbeats, because its process has many groups or is about to stop.
    Seldom,
    /// It answers each heartbeat.
    Prompt,
}

/// The number of a list of voters. A guarded lock carries the number of the list that is in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListNumber(pub NonZero<u32>);

/// A list of voters, as it stands beside the lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voters {
    /// Its number.
    pub number: ListNumber,
    /// The lock-delay of the leader that wrote it.
    pub lock_delay: Duration,
    /// Whether a voter may take the lock from a leader that still holds it.
    pub is_direct: bool,
    /// For how long that leader may act without a proof, so that a host which is not on the list has to wait.
    pub unlisted_wait: Duration,
    /// The leader, and the hosts that it relies on.
    pub hosts: Vec<Host>,
}

/// A list of voters as a read has shown it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VotersRead {
    /// The index of its last change.
    pub index: u64,
    /// The list.
    pub voters: Voters,
    /// Since when the leader leads that has written it, in RFC 3339. Only for people.
    pub since: Option<Arc<String>>,
}

impl Voters {
    /// Returns whether the host that receives heartbeats at `address` is on the list. Its port may have changed.
    pub fn lists(
        &self,
        value: &str,
        machine: Option<MachineId>,
        address: Option<SocketAddr>,
    ) -> bool {
        let is_there = |listed: SocketAddr| address.is_some_and(|own| own.ip() == listed.ip());
        self.hosts.iter().any(|host| {
            host.value == value
                && Some(host.machine) == machine
                && host.address.is_some_and(is_there)
        })
    }

    /// Returns whether a host is on the list, or a clone of it.
    pub fn names(&self, value: &str, machine: Option<MachineId>) -> bool {
        let is_host = |host: &Host| host.value == value && Some(host.machine) == machine;
        self.hosts.iter().any(is_host)
    }
}
