//! Pure: the status report that a daemon serves as JSON at `/status`.
//!
//! Field names are in kebab-case. Readers must ignore unknown fields: later versions add fields
//! under new names, and existing fields keep their meaning.

pub mod change;
pub(crate) mod checks;
pub mod counters;
pub(crate) mod hook_report;
pub(crate) mod host_health;
pub mod host_reasons;
pub mod hosts;
pub mod http;
pub(crate) mod leader;
mod metrics;
pub(crate) mod mistakes;
pub(crate) mod observed_hosts;
pub(crate) mod overview;
mod page;
mod page_context;
pub mod pause;
mod problems;
mod readiness;
pub mod registry;
pub(crate) mod reported;
mod roster;
pub mod routes;
pub mod serve;
pub(crate) mod since;
pub mod snapshot;
pub mod socket;
mod stalls;
pub mod takeover;
#[cfg(test)]
mod tests;
pub mod totals;
pub mod verdict;
pub(crate) mod why;

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};
use vip_store::history::Move;

/// How many role changes are kept per group; older ones are dropped.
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
    /// The last reload, if it was refused, in which case an earlier configuration is still active.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused_reload: Option<RefusedReload>,
    /// The groups in the order of the configuration.
    pub groups: Vec<GroupReport>,
}

/// A configuration reload that was refused, and so changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct RefusedReload {
    /// When the reload was refused.
    pub at: String,
    /// What is wrong with the new configuration.
    pub why: String,
}

/// The status of one group, as this daemon sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct GroupReport {
    /// The group's name, which is its trigger key in the store.
    pub group: String,
    /// The trigger value: the name of this host in the group.
    pub value: String,
    /// The role of this host in the group.
    pub role: Role,
    /// Since when this host has had this role.
    pub since: String,
    /// Why this host does not lead, as a sentence. `None` if and only if it leads.
    pub why: Option<String>,
    /// Machine-readable codes for the states that `why`, `no_voters` and `health` describe, such as
    /// `drained`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub why_codes: Vec<String>,
    /// Since when the current problem has kept this host from leading. A change in the problem's
    /// wording does not reset it. `None` if this host leads, or is simply a standby.
    pub why_since: Option<String>,
    /// The remaining time, in milliseconds, for which this host waits out a failed leader's
    /// lock-delay before it tries to take the lock.
    pub lock_delay_left_ms: Option<u64>,
    /// How many more milliseconds this host must wait before it may replace a leader that has
    /// disappeared.
    ///
    /// A leader can keep the VIP without the store for up to 10 minutes, as long as certain peers
    /// (its voters) reply to its heartbeats. A host that is not one of them cannot tell whether
    /// they still do, so it waits for that long. `vip-elector failover --force` ends the wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unlisted_wait_left_ms: Option<u64>,
    /// The address of another host that uses the same name (trigger value) as this one, such as a
    /// clone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub twin: Option<SocketAddr>,
    /// Set if the group has never had a leader and another machine already answers for its VIP.
    /// Describes that machine. While this is set, this host does not lead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub occupied: Option<String>,
    /// Describes the machine that still replies for a VIP although the store would let this host
    /// take over. While this is set, this host does not lead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_holder: Option<String>,
    /// Whether no machine on the VIP's network replies to this host.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cut_off: bool,
    /// Lists this host's VIPs and those of another host, as a sentence, if the two have no VIP in
    /// common.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mismatch: Option<String>,
    /// The hosts that extend this leader's lease, so that it keeps leading while the store is
    /// unreachable. `None` if this host does not lead or has no such voters.
    pub voters: Option<Vec<String>>,
    /// Why this leader has no voters, the hosts that would extend its lease during a store outage.
    pub no_voters: Option<String>,
    /// The names of the hosts with which this host cannot exchange heartbeats. A leader lists the
    /// candidates that do not reply. A standby lists the leader if no heartbeats arrive from it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub silent_hosts: Vec<String>,
    /// Since when this leader has relied on its voters alone to extend its lease, because the store
    /// is unreachable.
    pub on_voters_since: Option<String>,
    /// How long the other hosts would wait before taking over from this leader, in milliseconds.
    /// `None` on a standby, and without `--manage-vip`.
    pub lock_delay_ms: Option<u64>,
    /// Why fast takeover is unavailable. Without it, a failover is slower, because the lock-delay
    /// starts only once the leader's death has been detected. A standby reports only what its own
    /// kernel lacks for fast takeover.
    pub not_quick: Option<String>,
    /// Whether this host leads and also runs the store's raft leader. If such a host fails, the
    /// takeover must wait for a raft election.
    #[serde(default)]
    pub beside_raft_leader: bool,
    /// The leader's name (trigger value), as far as this host knows.
    pub leader: Option<String>,
    /// The names (trigger values) of the hosts that this host has seen in the group, including its
    /// own.
    #[serde(default)]
    pub hosts: Vec<String>,
    /// The ID of this host's session in the store.
    pub session: Option<String>,
    /// How long this host may keep leading without another confirmation from the store, in
    /// milliseconds. `None` on a standby.
    pub lease_left_ms: Option<u64>,
    /// The trigger key's `ModifyIndex` when this host was first seen holding the lock. It is higher
    /// than that of any earlier leader. `None` on a standby, and briefly until the key has been
    /// read.
    pub term: Option<u64>,
    /// Whether this host is a candidate, that is, registered in the store as fit to lead.
    pub candidate: bool,
    /// This host's priority among the candidates; higher is better.
    pub priority: i32,
    /// Whether this host considers itself fit to lead. `None` while its health is unknown.
    pub healthy: Option<bool>,
    /// This host's health as a sentence.
    pub health: String,
    /// Whether an operator has drained this host.
    #[serde(default)]
    pub drained: bool,
    /// The group's pause, if an operator has paused it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pause: Option<pause::PauseReport>,
    /// The group's VIPs, each with whether this host holds it. Empty without `--manage-vip`.
    pub addresses: Vec<Address>,
    /// Another machine that has recently claimed one of the VIPs that this host holds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conflict: Option<AddressConflict>,
    /// Set if probes of the leader's VIP go unanswered. On the leader, that means that at least one
    /// standby gets no reply. A standby reports only its own probes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unanswered: Option<UnansweredAddress>,
    /// Why Hetzner has not confirmed that it routes the VIP to this leader, as a sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unrouted: Option<String>,
    /// The latest changes of the role, newest last; at most [`TRANSITIONS`].
    pub transitions: Vec<Transition>,
    /// The leader changes seen in Patroni mode, newest last. In election mode, the history is kept
    /// in the store instead.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub moves: Vec<Move>,
    /// The current problem, if any, with this host's requests to the store.
    pub trouble: Option<String>,
    /// Optional features that do not work at present, by name, each with the reason.
    pub lost: BTreeMap<String, String>,
    /// Whether a failover would work. A daemon always fills this in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdict: Option<verdict::Verdict>,
    /// Further details of this host, which a command needs in order to compute its own verdict.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_report: Option<verdict::HostReport>,
    /// A copy of [`Report::refused_reload`], which a command adds when it reads the report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused_reload: Option<RefusedReload>,
    /// A copy of [`Report::version`], which a command adds when it reads the report. `None` inside
    /// the daemon.
    #[serde(skip)]
    pub version: Option<String>,
}

impl GroupReport {
    /// Returns this host's status message, together with flags such as `Drained` that let code act
    /// on it without parsing the text.
    ///
    /// On a non-leader, the message says why the host does not lead. On a leader, it is empty
    /// unless no peer would extend the lease during a store outage, and then says why.
    pub(crate) fn statement(&self) -> reported::Statement {
        let text = self.why.as_deref().or(self.no_voters.as_deref());
        reported::Statement::read(text.unwrap_or_default(), &self.why_codes)
    }

    /// Returns whether this host is a non-leader that shares its name with another host. In that
    /// case, finding our name in the lock does not mean that we lead.
    pub(crate) fn is_idle_twin(&self) -> bool {
        self.twin.is_some() && self.role != Role::Leader
    }
}

/// Returns a message saying that the host at `twin` has the same name as this one, and the remedy.
pub(crate) fn describe_twin(value: &str, twin: SocketAddr) -> (String, &'static str) {
    (
        format!("two hosts use the name {value}: this host and the host at {twin}"),
        mistakes::IF_SAME_NAME,
    )
}

/// Another machine that uses a VIP that this host holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct AddressConflict {
    /// The virtual IP.
    pub address: IpAddr,
    /// The MAC address of the other machine.
    pub mac: String,
    /// When the other machine last claimed the VIP.
    pub at: String,
}

impl AddressConflict {
    /// Returns a description of the conflict, and the remedy.
    pub(crate) fn describe(&self, group: &str) -> (String, String) {
        let Self {
            address,
            mac,
            at: _,
        } = self;
        (
            format!("another machine (MAC {mac}) also claims {address}"),
            format!(
                "remove the VIP from that machine; if it runs vip-elector, check that its trigger \
                 key is {group}, because hosts with different keys each elect their own leader"
            ),
        )
    }
}

/// A VIP that the leader holds, but that does not reply to other hosts' probes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct UnansweredAddress {
    /// The group's first VIP.
    pub address: IpAddr,
    /// Whether the group has more than one VIP. If so, the unresponsive VIP may be a different one
    /// than `address`.
    pub is_one_of_several: bool,
    /// How many standbys get no reply from the VIP. `None` in a standby's report, which is about
    /// its own probes only.
    pub silent: Option<usize>,
    /// How many standbys probe the VIP. `None` in a standby's report.
    pub asking: Option<usize>,
    /// Since when the probes have gone unanswered.
    pub since: String,
}

impl UnansweredAddress {
    /// Returns a description of the problem, and the remedy.
    pub(crate) fn describe(&self) -> (String, &'static str) {
        let who = match (self.silent, self.asking) {
            (Some(1), Some(1)) => "the standby gets".to_owned(),
            (Some(1), Some(asking)) => format!("1 of {asking} standbys gets"),
            (Some(silent), Some(asking)) => format!("{silent} of {asking} standbys get"),
            (_, _) => "this host gets".to_owned(),
        };
        let or_another = match self.is_one_of_several {
            true => " or another VIP of the group",
            false => "",
        };
        (
            format!("{who} no response from {}{or_another}", self.address),
            mistakes::IF_UNANSWERED,
        )
    }
}

/// A configured VIP, and whether this host holds it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Address {
    /// The virtual IP.
    pub address: IpAddr,
    /// The prefix length of the VIP's subnet.
    pub prefix: u8,
    /// The interface that the VIP is added to.
    pub interface: String,
    /// Whether the kernel has confirmed that the VIP is up on this host.
    pub held: bool,
}

/// One change of this host's role in a group.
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
    /// The host no longer takes part in the election.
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
