//! Pure: the report that a daemon gives about itself, as JSON at `/status`.
//!
//! Names are in kebab-case. Readers must ignore fields that they do not know: later versions add
//! fields under new names, and existing fields keep their meaning.

pub mod board;
pub mod change;
pub(crate) mod checks;
pub mod counters;
pub mod hosts;
pub mod http;
pub(crate) mod leader;
mod metrics;
pub(crate) mod mistakes;
pub(crate) mod overview;
mod page;
mod page_context;
mod pauses;
mod problems;
mod readiness;
pub(crate) mod reported;
mod roster;
pub mod routes;
pub mod serve;
pub(crate) mod sight;
pub(crate) mod since;
pub mod snapshot;
pub mod socket;
pub mod takeover;
#[cfg(test)]
mod tests;
pub mod totals;
pub mod verdict;
pub(crate) mod why;
pub mod words;

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};
use vip_store::history::Move;

/// How many transitions of a group are reported; older ones are forgotten.
pub const TRANSITIONS: usize = 16;

/// The state of one daemon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Report {
    /// The daemon's version.
    pub version: String,
    /// The daemon's process id.
    pub pid: u32,
    /// When the daemon was started. Like every time in this report, it is in RFC 3339, in UTC with
    /// milliseconds.
    pub started_at: String,
    /// The last reload, if it was refused: an earlier configuration is still in force.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused_reload: Option<RefusedReload>,
    /// The groups in the order of the configuration.
    pub groups: Vec<GroupReport>,
}

/// A reload that has changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct RefusedReload {
    /// When it was refused.
    pub at: String,
    /// What is wrong with the new configuration.
    pub why: String,
}

/// One group, as this daemon takes part in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct GroupReport {
    /// The trigger key.
    pub group: String,
    /// The trigger value: the name of this host in the group.
    pub value: String,
    /// The role of this host in the group.
    pub role: Role,
    /// Since when this host has had this role.
    pub since: String,
    /// Why this host does not lead, as a sentence; `None` exactly while it leads.
    pub why: Option<String>,
    /// Codes for the states in `why`, `no_voters` and `health` that other processes act on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub why_codes: Vec<String>,
    /// Since when the current obstacle has kept this host from leading, even if its description has
    /// changed since. `None` where nothing is wrong and another host simply leads.
    pub why_since: Option<String>,
    /// How long this host will still wait for the lock-delay of a lost leader before it asks for
    /// the lock, in milliseconds.
    pub lock_delay_left_ms: Option<u64>,
    /// What is left of the long wait of a host that is no voter of a lost leader, in milliseconds.
    /// `vip-elector failover --force` ends it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unlisted_wait_left_ms: Option<u64>,
    /// The address of another host that uses this host's trigger value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub twin: Option<SocketAddr>,
    /// Which machine has answered for an address of a key that has never had a leader, as a sentence. This host waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub occupied: Option<String>,
    /// Which machine has answered for an address that the store would let this host take, as a sentence. This host waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_holder: Option<String>,
    /// Whether nobody answers this host on the network of the address.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cut_off: bool,
    /// The virtual IPs of this host and of others that have none in common with it, as a sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mismatch: Option<String>,
    /// The hosts that vouch for this leader, so that it keeps leading while Consul is silent. `None`
    /// if this host does not lead, or if none does.
    pub voters: Option<Vec<String>>,
    /// Why no host vouches for this leader.
    pub no_voters: Option<String>,
    /// The candidates that do not answer this leader's heartbeats, or the leader that this standby does not hear.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent_hosts: Vec<String>,
    /// Since when this leader stands on the word of its voters, because Consul is silent.
    pub on_voters_since: Option<String>,
    /// How long the other hosts wait before one of them takes over from this leader, in milliseconds. `None` on a
    /// standby, and without `--manage-vip`.
    pub lock_delay_ms: Option<u64>,
    /// Why that wait begins only when they have noticed its death. On a standby: why the kernel would make it so, if
    /// it led.
    pub not_quick: Option<String>,
    /// Whether this host leads and Consul's raft leader runs on it, too. If the host is lost, a takeover
    /// waits until Consul has another one.
    #[serde(default)]
    pub beside_raft_leader: bool,
    /// The trigger value of the leader, as far as this host knows.
    pub leader: Option<String>,
    /// The trigger values of the hosts that this host has seen in the group, and its own.
    #[serde(default)]
    pub hosts: Vec<String>,
    /// The Consul session that this host uses.
    pub session: Option<String>,
    /// How long this host may still lead without another answer from Consul, in milliseconds;
    /// `None` on a standby.
    pub lease_left_ms: Option<u64>,
    /// The `ModifyIndex` of the trigger key that proves to this host that it took the lock; it is
    /// higher than that of any earlier leader. `None` on a standby, and for the short time until
    /// the key has been read.
    pub term: Option<u64>,
    /// Whether this host is a candidate.
    pub candidate: bool,
    /// This host's priority among the candidates; higher is better.
    pub priority: i32,
    /// Whether this host considers itself fit to lead; `None` as long as it does not know.
    pub healthy: Option<bool>,
    /// This host's health as a sentence.
    pub health: String,
    /// Whether an operator has drained this host.
    #[serde(default)]
    pub drained: bool,
    /// The virtual IPs that this host holds as the leader; empty without `--manage-vip`.
    pub addresses: Vec<Address>,
    /// Another machine that has lately said that it has one of these addresses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conflict: Option<AddressConflict>,
    /// Who gets no answer from the leader's address: some standbys of this leader, or this standby.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unanswered: Option<UnansweredAddress>,
    /// Why Hetzner is not known to route the address to this leader, as a sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unrouted: Option<String>,
    /// The latest changes of the role, newest last; at most [`TRANSITIONS`].
    pub transitions: Vec<Transition>,
    /// The moves that a follower has seen, newest last. Those of an election are in the store.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<Move>,
    /// What currently goes wrong between this host and Consul.
    pub trouble: Option<String>,
    /// Optional features that do not work at present, by name, each with the reason.
    pub lost: BTreeMap<String, String>,
    /// Whether a failover would work. A daemon always fills this in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdict: Option<verdict::Verdict>,
    /// What a command needs beside the other fields to make its own verdict.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_report: Option<verdict::HostReport>,
    /// What [`Report::refused_reload`] says. Readers of the report add it here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused_reload: Option<RefusedReload>,
    /// A copy of [`Report::version`], which a command adds when it reads the report. `None` inside
    /// the daemon.
    #[serde(skip)]
    pub version: Option<String>,
}

impl GroupReport {
    /// Returns why this host does not lead or, if it leads, why it has no voters.
    pub(crate) fn statement(&self) -> reported::Statement {
        let text = self.why.as_deref().or(self.no_voters.as_deref());
        reported::Statement::read(text.unwrap_or_default(), &self.why_codes)
    }

    /// Returns whether a leader with this host's trigger value would be another host.
    pub(crate) fn is_idle_twin(&self) -> bool {
        self.twin.is_some() && self.role != Role::Leader
    }
}

/// Returns as a sentence that the host at `twin` uses this host's trigger value, and what to do about it.
pub(crate) fn twin_words(value: &str, twin: SocketAddr) -> (String, &'static str) {
    (
        format!("two hosts use the name {value}: this one, and the one at {twin}"),
        mistakes::IF_SAME_NAME,
    )
}

/// Another machine that uses an address of this host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct AddressConflict {
    /// The virtual IP.
    pub address: IpAddr,
    /// The MAC address of the other machine.
    pub mac: String,
    /// When that machine was last heard.
    pub at: String,
}

impl AddressConflict {
    /// Returns the conflict as a sentence, and what to do about it.
    pub(crate) fn words(&self, group: &str) -> (String, String) {
        let Self {
            address,
            mac,
            at: _,
        } = self;
        (
            format!("another machine says that it has {address}, too: the one with the MAC {mac}"),
            format!(
                "take the address off there; if that machine runs vip-elector, compare its trigger key with {group}: hosts \
                 with different keys do not know of each other"
            ),
        )
    }
}

/// An address that its leader holds, and that does not answer other hosts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct UnansweredAddress {
    /// The virtual IP, or the first one of the group.
    pub address: IpAddr,
    /// Whether the group has others. One of those may be the one that does not answer.
    pub is_one_of_several: bool,
    /// How many standbys get no answer. `None` on a standby: this host gets none.
    pub silent: Option<usize>,
    /// How many standbys ask.
    pub asking: Option<usize>,
    /// Since when this has been so.
    pub since: String,
}

impl UnansweredAddress {
    /// Returns what is wrong as a sentence, and what to do about it.
    pub(crate) fn words(&self) -> (String, &'static str) {
        let who = match (self.silent, self.asking) {
            (Some(1), Some(1)) => "the standby gets".to_owned(),
            (Some(1), Some(asking)) => format!("1 of {asking} standbys gets"),
            (Some(silent), Some(asking)) => format!("{silent} of {asking} standbys get"),
            (_, _) => "this host gets".to_owned(),
        };
        let or_another = match self.is_one_of_several {
            true => " or another address of the group",
            false => "",
        };
        (
            format!("{who} no answer from {}{or_another}", self.address),
            mistakes::IF_UNANSWERED,
        )
    }
}

/// A virtual IP on this host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Address {
    /// The virtual IP.
    pub address: IpAddr,
    /// The prefix length of the address's network.
    pub prefix: u8,
    /// The interface that the address is added to.
    pub interface: String,
    /// Whether the kernel has confirmed that the address is up.
    pub held: bool,
}

/// One change of the role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Transition {
    /// When the role changed.
    pub at: String,
    /// The role before.
    pub from: Role,
    /// The role after.
    pub to: Role,
    /// The reason, as a sentence.
    pub reason: String,
}

/// The role of a host in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// The host is getting a session.
    Joining,
    /// The host has a session and does not lead.
    Standby,
    /// The host holds the lock.
    Leader,
    /// The host is giving up the lock or the session.
    Resigning,
    /// The host no longer takes part.
    Stopped,
}

impl Role {
    /// All roles.
    pub(crate) const ALL: [Self; 5] = [
        Self::Joining,
        Self::Standby,
        Self::Leader,
        Self::Resigning,
        Self::Stopped,
    ];

    /// Returns the name of the role in reports and metrics.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Joining => "joining",
            Self::Standby => "standby",
            Self::Leader => "leader",
            Self::Resigning => "resigning",
            Self::Stopped => "stopped",
        }
    }
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}
