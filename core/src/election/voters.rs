//! Pure: the voter list, which names the hosts that extend a leader's lease while the store is
//! unreachable.
//!
//! # The argument
//!
//! Next to the lock, the store has a list of *voters*, which are unrelated to Raft's. A voter
//! *vouches* by replying to the leader's heartbeat, and so promises not to request the lock until
//! the lock-delay D has passed. While all voters vouch, the leader may keep the VIP without the
//! store. Whoever wants the lock falls into one of three classes:
//!
//! - A voter requests the lock no earlier than D after it last vouched. The leader's lease counts
//!   from when the leader *sent* that heartbeat, and is shorter than D.
//! - An unlisted host waits for [`UNLISTED_WAIT`], counted from its first consistent read that
//!   shows the lock as free. A lease never lasts that long after the store last confirmed the
//!   leader's lock.
//! - A program that knows nothing of voters, such as the Go vip-elector, leaves the key alone.
//!   While a list is active, the lock is *guarded*: its flags contain the list's number, so such a
//!   program does not recognise it as a lock.
//!
//! If the list is *direct*, a voter takes the lock without waiting for the leader's session to end.
//! `machine/roles/standby/takeover.rs` has the argument for this fast takeover.
//!
//! An acquire succeeds only if the lock, and with it the list, is unchanged since the host chose
//! its wait. The leader must therefore satisfy every list that may be active: the last one that the
//! store has confirmed, and all that it has sent since.
//!
//! A host may act as a voter only if it is the very machine that has vouched. A clone has the same
//! name and machine id, so the list also has the address to which the leader sends its heartbeats.
//!
//! # Deliberate choices
//!
//! - An acquire deletes the list instead of writing one, except when a leader reacquires the lock
//!   during its tenure. The leader relies on no voters until the store has confirmed its own list.
//! - A leader without voters removes the guard, so that a returning host waits only for D. The
//!   exception is a leader that is warned that the store is about to lose its quorum: it writes a
//!   list that names only itself (`machine/voters/support/leader_only.rs`).
//! - The last leader's host waits for D like a voter. That is safe whichever process on that host
//!   led.
//! - Confirmations and lists are not saved to disk, so a leader that restarts while the store is
//!   unavailable loses the VIP.
//! - A list applies even if the lock is unguarded, because the guard may have been overwritten.
//! - If the group has a witness, the host that runs the store's raft leader need not be listed,
//!   because the witness frees the lock for that host.
//! - Two hosts with the same trigger value do not disable vouching, because their addresses
//!   distinguish them.
//! - Candidate entries without a session are not deleted. They are ignored, and there is at most
//!   one per name.
//! - `failover --force` can contact a lost leader only if a voter list has the leader's own
//!   address. It therefore cannot contact a leader that a restored store has forgotten (hazard
//!   H17).

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::net::SocketAddr;
use core::num::NonZero;
use core::time::Duration;

/// The longest time for which a leader keeps the VIP without the store, on its voters' promises
/// alone (the vouching limit). A host that is not a voter has promised nothing, so it must wait
/// this long after the leader has failed.
pub const UNLISTED_WAIT: Duration = Duration::from_secs(600);

/// How long peers keep extending the lease of a leader that has lost the lock, if that leader
/// considers itself healthy and another host could lead.
///
/// This lets the leader survive a restart of its Consul agent. The agent may take two minutes to
/// report the leader's health check as passing, and the leader cannot create a new session until
/// then.
pub(crate) const VOUCH_GRACE: Duration = Duration::from_secs(150);

/// Distinguishes a host from a replacement machine with the same trigger value. A clone may have
/// the same machine id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MachineId(pub u64);

/// Formats the id as hosts write it to the store: 16 hexadecimal digits.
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

/// The identity of a host on a voter list: its name, machine id and heartbeat address.
#[derive(Clone, Debug, Eq, PartialOrd, Ord)]
pub struct Host {
    /// The trigger value.
    pub value: String,
    /// The machine id.
    pub machine: MachineId,
    /// The address at which the host receives heartbeats. Only this distinguishes the host from a
    /// clone, which has the same name and machine id. `None` if version 0.2 wrote the list; no host
    /// then counts as this voter.
    pub address: Option<SocketAddr>,
}

impl PartialEq for Host {
    /// Compares the machine id first, because that is cheaper than comparing names, and it usually
    /// differs. Speed matters here: for every heartbeat of every group, a leader looks up each
    /// voter among all hosts.
    fn eq(&self, other: &Self) -> bool {
        self.machine == other.machine && self.address == other.address && self.value == other.value
    }
}

/// How reliably a leader can expect a voter to reply to heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoterKind {
    /// The voter's host also runs the store's raft leader, so the voter and the store would fail
    /// together.
    RunsStoreLeader,
    /// The leader cannot count on a reply to every heartbeat, because the voter's daemon runs many
    /// groups or is shutting down.
    Sparse,
    /// The voter replies to every heartbeat.
    Prompt,
}

/// The number that identifies one version of the voter list. The lock records the number of the
/// version that is active.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListNumber(pub NonZero<u32>);

/// The stored list of a leader's voters: the peers that let it keep the VIP during a store outage,
/// by repeatedly promising not to take the lock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Voters {
    /// The number that identifies this list. The lock records the same number while the list is
    /// active.
    pub number: ListNumber,
    /// The lock-delay of the leader that wrote the list.
    pub lock_delay: Duration,
    /// Whether the list permits a fast takeover, in which a voter takes the lock from a leader that
    /// still holds it.
    pub is_direct: bool,
    /// The vouching limit: how long the leader may keep the VIP without a confirmation from the
    /// store. A host that is not on the list must wait this long.
    pub unlisted_wait: Duration,
    /// The leader and its voters.
    pub hosts: Vec<Host>,
}

/// A voter list as read from the store, with its metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VotersRead {
    /// The store's index of the list's last change.
    pub index: u64,
    /// The list.
    pub voters: Voters,
    /// When the tenure of the leader that wrote the list began, in RFC 3339 format. Used only for
    /// display.
    pub since: Option<Arc<String>>,
}

impl Voters {
    /// Returns whether the list has a host with the name `value`, and with this machine id and IP
    /// address. The port is ignored, since it may have changed.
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

    /// Returns whether the list has a host with the name `value` and this machine id. The address
    /// is ignored, so a cloned machine matches too.
    pub fn names(&self, value: &str, machine: Option<MachineId>) -> bool {
        let is_host = |host: &Host| host.value == value && Some(host.machine) == machine;
        self.hosts.iter().any(is_host)
    }
}
